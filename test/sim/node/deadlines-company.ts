/**
 * Sessions and locks with a time to live, beside wrong clocks. While the clocks of a majority are right, every node tells
 * the right time left, and no lock has two holders. Once all are right again, a new key lives as long as it should.
 */

import { Company, numberOf } from './company.ts';
import type { Talker } from './talker.ts';

const SESSION_MS = [4_000, 60_000, 3_600_000, 30 * 86_400_000] as const;
const LOCK_MS = [1_000, 2_000] as const;
const LOCK = 'deadlines:lock';

/** The skews of right clocks, and the round trip in which a starting node has learned the time. The least step is 1 s. */
const TOLERANCE_MS = 500;

/** The time in which a cluster follows its corrected clocks, and more. */
const FOLLOWING_MS = 5_000;

/** After these, a replica may lack a key for a while, and say so at level `one`. */
const EMPTYING = ['lostDisk', 'twoLostDisks', 'missingVolume', 'shrink', 'spread'];

/** A write with a time to live took effect at some moment in this span. */
interface Lease {
  readonly fromMs: number;
  readonly untilMs: number;
  readonly ttlMs: number;
}

export class DeadlinesCompany extends Company {
  readonly keys = SESSION_MS.map((_, i) => `deadlines:session${i}`);
  private readonly sessions: Lease[] = [];
  private readonly grants: Lease[] = [];

  override async prepare(checker: Talker): Promise<void> {
    for (const [i, ttlMs] of SESSION_MS.entries()) this.sessions.push(await this.store(checker, i, ttlMs));
  }

  protected async turn(talker: Talker): Promise<void> {
    const { random } = this;
    // The turns should last as long as the faults do.
    await talker.sleep(random.between(0, 200));
    if (random.chance(0.4)) await this.lock(talker);
    else await this.read(talker, random.below(SESSION_MS.length), random.pick(['quorum', 'one']));
  }

  async finish(checker: Talker): Promise<void> {
    await checker.sleep(FOLLOWING_MS);
    const session = await this.store(checker, 0, 60_000);
    for (const target of this.world.targets) {
      checker.move(target);
      const askedMs = this.nowMs;
      this.judge(session, askedMs, numberOf(await checker.askSurely([['PTTL', this.keys[0] as string]])));
    }
    await checker.askSurely([['DEL', this.keys[0] as string]]);
  }

  private get nowMs(): number {
    return this.world.loop.nowUs / 1000;
  }

  private get isTimeKnown(): boolean {
    return this.world.loop.nowUs < (this.world.clocks?.outvotedUs ?? Infinity);
  }

  private async store(checker: Talker, index: number, ttlMs: number): Promise<Lease> {
    const fromMs = this.nowMs;
    await checker.askSurely([['KV.WITH', 'all', 'SET', this.keys[index] as string, 'v', 'PX', String(ttlMs)]]);
    return { fromMs, untilMs: this.nowMs, ttlMs };
  }

  private async read(talker: Talker, index: number, level: string): Promise<void> {
    const askedMs = this.nowMs;
    const [info, left] =
      (await talker.askAll([
        ['INFO', 'time'],
        ['KV.WITH', level, 'PTTL', this.keys[index] as string],
      ])) ?? [];
    if (left === undefined || !this.isTimeKnown) return;
    if (level === 'one') {
      // A node that has started without reaching another has only its own clock, and says so.
      if (!String(info).includes('clock_state:agreed')) return;
      if (numberOf(left) < 0 && this.world.swarm.episodes?.some((name) => EMPTYING.includes(name)) === true) return;
    }
    this.judge(this.sessions[index] as Lease, askedMs, numberOf(left));
  }

  private judge({ fromMs, untilMs, ttlMs }: Lease, askedMs: number, leftMs: number): void {
    const [leastMs, mostMs] = [fromMs + ttlMs - this.nowMs - TOLERANCE_MS, untilMs + ttlMs - askedMs + TOLERANCE_MS];
    if (leftMs < 0 ? leastMs <= 0 : leftMs >= leastMs && leftMs <= mostMs) return;
    this.world.violation(`a key with ${Math.round(leastMs + TOLERANCE_MS)} ms to live has the PTTL ${leftMs}`);
  }

  private async lock(talker: Talker): Promise<void> {
    const [fromMs, ttlMs] = [this.nowMs, this.random.between(...LOCK_MS)];
    const told = await talker.ask([['SET', LOCK, talker.name, 'NX', 'PX', String(ttlMs)]]);
    if (told.kind !== 'done' || told.reply !== 'OK' || !this.isTimeKnown) return;
    const grant = { fromMs, untilMs: this.nowMs, ttlMs };
    const isHeldAt = (held: Lease, other: Lease): boolean => other.untilMs < held.fromMs + held.ttlMs - TOLERANCE_MS;
    if (this.grants.some((other) => isHeldAt(other, grant) && isHeldAt(grant, other)))
      this.world.violation(`the lock was granted to ${talker.name} while another held it`);
    this.grants.push(grant);
  }
}
