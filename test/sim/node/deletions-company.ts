/**
 * Clients write keys under prefixes, in a database of their own, and delete each prefix once. A key that was written after
 * the reply must exist in the end. One whose writes were all acknowledged before the request must be gone.
 */

import { Company, elementsOf, MEETING_MS, numberOf } from './company.ts';
import { ADMINISTERING, type Talker } from './talker.ts';

const SELECT = ['SELECT', '5'];
const KEYS_IN_PREFIX = 12;
const MAX_POLLS = 100;

interface Prefix {
  readonly text: string;
  phase: 'filling' | 'asked' | 'accepted';
  readonly written: Set<string>;
  /** For each key, the writes that may have got a timestamp after the request. */
  readonly doubts: Map<string, number>;
  readonly kept: Set<string>;
}

export class DeletionsCompany extends Company {
  /** The checks of other keys look at database 0 only. */
  readonly keys = [];
  private readonly prefixes = Array.from({ length: 3 }, (_, i): Prefix => ({
    text: `tenant${i}:`,
    phase: 'filling',
    written: new Set(),
    doubts: new Map(),
    kept: new Set(),
  }));

  override async prepare(checker: Talker): Promise<void> {
    if (this.random.chance(0.5)) await checker.askSurely([['KV.POLICY', 'SET', 'tenant', 'ORDERED']], ADMINISTERING);
    else await checker.sleep(MEETING_MS);
  }

  async finish(checker: Talker): Promise<void> {
    const isRunning = async (): Promise<boolean> =>
      elementsOf(await checker.askSurely([['KV.DELPREFIX', 'STATUS']])).some((each) =>
        elementsOf(each).includes('running'),
      );
    for (let polls = 0; await isRunning(); polls++) {
      if (polls === MAX_POLLS) throw new Error('a deletion does not end though nothing goes wrong');
      await checker.sleep(200);
    }
    for (const { phase, written, doubts, kept } of this.prefixes) {
      for (const key of written) {
        const exists = numberOf(await checker.askSurely([SELECT, ['EXISTS', key]])) === 1;
        if (!exists && (phase === 'filling' || kept.has(key))) this.world.violation(`${key} was deleted wrongly`);
        if (exists && phase === 'accepted' && doubts.get(key) === 0) this.world.violation(`${key} was not deleted`);
      }
    }
    checker.move();
  }

  protected async turn(talker: Talker): Promise<void> {
    const prefix = this.random.pick(this.prefixes);
    if (prefix.phase === 'filling' && prefix.written.size > 2 && this.random.chance(0.2)) {
      prefix.phase = 'asked';
      if ((await talker.ask([SELECT, ['KV.DELPREFIX', 'START', prefix.text]], ADMINISTERING)).kind !== 'done') return;
      prefix.phase = 'accepted';
    }
    await this.write(talker, prefix);
  }

  private async write(talker: Talker, prefix: Prefix): Promise<void> {
    const { phase, doubts } = prefix;
    // Half of the keys are left alone after the request. The others are written once after the reply, so that no later write hides a loss.
    const keys = Array.from({ length: this.random.pick([1, 1, 2]) }, () => {
      const index = this.random.below(phase === 'filling' ? KEYS_IN_PREFIX : KEYS_IN_PREFIX / 2);
      return `${prefix.text}${index}${this.world.swarm.tag}`;
    });
    if (keys.some((key) => prefix.kept.has(key))) return;
    for (const key of keys) doubts.set(key, (doubts.get(key) ?? 0) + 1);
    const told = await talker.ask([SELECT, [keys.length === 1 ? 'SET' : 'MSET', ...keys.flatMap((key) => [key, 'v'])]]);
    if (told.kind !== 'done') return;
    for (const key of keys) {
      prefix.written.add(key);
      if (phase === 'accepted') prefix.kept.add(key);
      // A transaction may be applied to its keys after its reply.
      if (prefix.phase === 'filling' && keys.length === 1) doubts.set(key, (doubts.get(key) as number) - 1);
    }
  }
}
