/**
 * One counter is increased in two ways: by transactions over two slots, which lock it, and by scripts that do not declare it,
 * which run in the journal of its slot. Other clients only WATCH it. Each increase also counts in a key of its own kind, so
 * the counter must always be the sum of those two.
 */

import { Company, elementsOf, numberOf, together } from './company.ts';
import type { RawReply, Talker } from './talker.ts';

export const TALLY_TAG = 'tally';

const TOTAL = `{${TALLY_TAG}}total`;
const BY_SCRIPTS = `{${TALLY_TAG}}scripts`;
const SPARE = [`{${TALLY_TAG}}x`, `{${TALLY_TAG}}y`] as const;
const BY_LOCKS = '{elsewhere}locks';

const UNDECLARED = `redis.call('INCR', KEYS[1]) return redis.call('INCR', '${TOTAL}')`;
const LOOK = together(['GET', TOTAL], ['GET', BY_SCRIPTS], ['GET', BY_LOCKS]);

export class TalliesCompany extends Company {
  readonly keys = [TOTAL, BY_SCRIPTS, BY_LOCKS, ...SPARE];
  /** The totals that increases were answered with. */
  private readonly totals = new Set<number>();

  async finish(checker: Talker): Promise<void> {
    const reply = await checker.askSurely(LOOK);
    this.audit(reply, 'at the end');
    const total = numberOf(elementsOf(reply)[0]);
    if (total < this.totals.size) this.world.violation(`the tally is ${total} after ${this.totals.size} increases`);
  }

  /** All clients act at the same moments, since their transactions must meet in one entry of the journal. */
  protected async turn(talker: Talker): Promise<void> {
    const { loop, swarm } = this.world;
    await talker.sleep(swarm.thinkMs - ((loop.nowUs / 1000) % swarm.thinkMs));
    const dice = this.random.next();
    if (dice < 0.35) await this.increase(talker, [['EVAL', UNDECLARED, '2', BY_SCRIPTS, SPARE[0]]]);
    else if (dice < 0.6) await this.increase(talker, together(['INCR', TOTAL], ['INCR', BY_LOCKS]));
    else if (dice < 0.95) await talker.ask([['WATCH', TOTAL], ...together(...SPARE.map((key) => ['SET', key, '1']))]);
    else {
      const told = await talker.ask(LOOK);
      if (told.kind === 'done') this.audit(told.reply, `seen by ${talker.name}`);
    }
  }

  private async increase(talker: Talker, commands: readonly (readonly string[])[]): Promise<void> {
    const told = await talker.ask(commands);
    if (told.kind !== 'done') return;
    const total = numberOf(Array.isArray(told.reply) ? told.reply[0] : told.reply);
    if (this.totals.has(total)) this.world.violation(`two increases of the tally were answered ${total}`);
    this.totals.add(total);
  }

  private audit(reply: RawReply, when: string): void {
    const [total = 0, byScripts = 0, byLocks = 0] = elementsOf(reply).map(numberOf);
    if (total === byScripts + byLocks) return;
    this.world.violation(`the tally is ${total}, but its parts are ${byScripts} and ${byLocks}, ${when}`);
  }
}
