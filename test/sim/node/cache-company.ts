/**
 * Clients fill an evictable prefix with several times `maxmemory`. A key of theirs shows its one value or nothing, and the
 * checks of all other workloads show that no durable key is evicted.
 */

import { Company, MEETING_MS, numberOf } from './company.ts';
import { ADMINISTERING, type Talker } from './talker.ts';

const VALUE_BYTES = 20_000;

/** Far more than the other workloads store. */
const MAX_MEMORY = 40 * VALUE_BYTES;

export const CACHE_DIRECTIVES = { eviction: 'yes', maxmemory: String(MAX_MEMORY), 'maxmemory-policy': 'allkeys-lru' };

export class CacheCompany extends Company {
  /** They may be evicted at any time, so the checks of other keys do not apply. */
  readonly keys = [];
  private readonly written: string[] = [];
  private serial = 0;

  override async prepare(checker: Talker): Promise<void> {
    await checker.sleep(MEETING_MS);
    await checker.askSurely([['KV.POLICY', 'SET', 'cache:', 'EVICTABLE']], ADMINISTERING);
  }

  async finish(checker: Talker): Promise<void> {
    // Each of five nodes stores three fifths of the keys.
    const most = (2 * MAX_MEMORY) / VALUE_BYTES;
    if (this.written.length <= most) return;
    await checker.sleep(3_000);
    const left = numberOf(await checker.askSurely([['EXISTS', ...this.written]]));
    if (left <= most) return;
    const info = String(await checker.askSurely([['INFO', 'memory', 'stats']]));
    const figures = info.match(/^\w*(?:evict|maxmemory)\w*:\S*/gm)?.join(' ');
    this.world.violation(
      `${left} of ${this.written.length} evictable keys are left, which exceeds maxmemory: ${figures}`,
    );
  }

  protected async turn(talker: Talker): Promise<void> {
    const { random, written } = this;
    if (written.length === 0 || random.chance(0.7)) {
      const key = `cache:${++this.serial}`;
      if ((await talker.ask([['SET', key, key.padStart(VALUE_BYTES + key.length, '.')]])).kind === 'done')
        written.push(key);
      return;
    }
    const key = random.pick(written);
    const told = await talker.ask([['GETRANGE', key, String(VALUE_BYTES), '-1']]);
    if (told.kind === 'done' && told.reply !== key && told.reply !== '')
      this.world.violation(`${key} ends with ${String(told.reply)}`);
  }
}
