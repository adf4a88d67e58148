/**
 * A simulated client that writes its own keys at level `available`, often where no replica can be reached, and deletes
 * them at `quorum`. In the end each key must be what its last acknowledged operation made of it, or one of unknown
 * outcome: nothing acknowledged is lost, though only a hint has it, and nothing that was deleted returns.
 */

import type { Prng } from '../prng.ts';
import { Talker, type TalkerWorld } from './talker.ts';

const KEYS = 3;

/** Stamps of two nodes may differ by half of this, and the newest one wins. */
const APART_MS = 550;

interface Key {
  readonly name: string;
  /** What may stand there: after the last acknowledged operation, and after those of unknown outcome. */
  last: string;
  readonly open: Set<string>;
}

const NOTHING = 'nothing';

export class HintWriter {
  /** Acknowledged writes. */
  written = 0;
  isIdle = true;
  private readonly world: TalkerWorld;
  private readonly random: Prng;
  private readonly talker: Talker;
  private readonly keys: readonly Key[];
  private serial = 0;

  private readonly level: string;

  /** `level`: of its writes; `available` if no hint can be lost. */
  constructor(world: TalkerWorld, options: { name: string; random: Prng; level: string }) {
    const { name, random, level } = options;
    this.level = level;
    this.world = world;
    this.random = random;
    this.talker = new Talker(world, options);
    this.keys = Array.from({ length: KEYS }, (_, i) => ({ name: `${name}-${i}`, last: NOTHING, open: new Set() }));
  }

  start(): void {
    void this.work();
  }

  private async work(): Promise<void> {
    this.isIdle = false;
    for (let at = 0; this.world.isOpen(); at = (at + 1) % KEYS) {
      await this.change(this.keys[at] as Key);
      await this.talker.sleep(APART_MS / KEYS);
      if (this.random.chance(0.5)) this.talker.move();
    }
    this.isIdle = true;
  }

  private async change(key: Key): Promise<void> {
    const isDeletion = this.random.chance(0.4);
    const value = isDeletion ? NOTHING : String(++this.serial);
    const words = isDeletion ? ['DEL', key.name] : ['KV.WITH', this.level, 'SET', key.name, value];
    const told = await this.talker.ask([words]);
    if (told.kind === 'unknown') key.open.add(value);
    // What only a hint has cannot be seen, and so not be deleted.
    if (told.kind !== 'done' || told.reply === 0) return;
    key.last = value;
    this.written++;
  }

  /** Requires: it is idle, and nothing goes wrong any more. */
  async finish(): Promise<void> {
    for (const { name, last, open } of this.keys) {
      const reply = await this.talker.askSurely([['GET', name]]);
      const found = reply === null ? NOTHING : String(reply);
      if (found === last || open.has(found)) continue;
      this.world.violation(`${name} is ${found}, and was made ${[last, ...open].join(', or perhaps ')}`);
    }
  }
}
