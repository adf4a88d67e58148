/**
 * How many rows this node lacks in slots that are on their way to it or not compared yet: what another owner of each slot
 * counts, less what this one has. An estimate for operators, from counts that owners keep in memory; it is taken again
 * every second while there are such slots. Rows of which only a newer version is missing do not show in it.
 */

import { busMethod } from '../../cluster/bus-method.ts';
import { DamagedError } from '../../cluster/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Env, Timer } from '../../env/env.ts';
import type { AskMember } from '../reads/row-lists.ts';
import { ANY_DATABASE, decodeCounts, encodeCountRequest, slotRanges } from '../owner/slot-list.ts';

const TICK_MS = 1_000;
const TIMEOUT_MS = 900;

export interface RowDeficitOptions {
  readonly timers: Pick<Env['timers'], 'every'>;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'isHealthy'>;
  readonly ask: AskMember;
  /** The slots in question, ascending. */
  slots(): readonly number[];
}

export class RowDeficit {
  private readonly options: RowDeficitOptions;
  private readonly timer: Timer;
  private isAsking = false;
  /** As of the last count. */
  total = 0;

  constructor(options: RowDeficitOptions) {
    this.options = options;
    this.timer = options.timers.every(TICK_MS, () => {
      if (!this.isAsking) void this.count();
    });
  }

  close(): void {
    this.timer.cancel();
  }

  private async count(): Promise<void> {
    this.isAsking = true;
    const parts = await Promise.all([...this.byOwner()].map(([owner, slots]) => this.lackingOf(owner, slots)));
    this.total = parts.reduce((sum, part) => sum + part, 0);
    this.isAsking = false;
  }

  /** The slots in question by another owner, in reach, that can count them. */
  private byOwner(): Map<MemberId, number[]> {
    const { view, slots } = this.options;
    const byOwner = new Map<MemberId, number[]>();
    for (const slot of slots()) {
      const owners = view.topology?.slots[slot]?.owners.current ?? [];
      const other = owners.find((id) => id !== view.self && view.isHealthy(id));
      if (other === undefined) continue;
      const known = byOwner.get(other);
      if (known === undefined) byOwner.set(other, [slot]);
      else known.push(slot);
    }
    return byOwner;
  }

  private async lackingOf(owner: MemberId, slots: readonly number[]): Promise<number> {
    const [there, here] = await Promise.all([this.ask(owner, slots), this.ask(this.options.view.self, slots)]);
    if (there === undefined) return 0;
    // A slot that is still being emptied of old rows is not counted here.
    return there.reduce((sum, count, at) => sum + Math.max(0, count - (here?.[at] ?? 0)), 0);
  }

  /** Live rows of each slot; undefined: the owner did not tell. */
  private ask(owner: MemberId, slots: readonly number[]): Promise<readonly number[] | undefined> {
    const { options } = this;
    const payload = encodeCountRequest({ slots: slotRanges(slots), database: ANY_DATABASE, bySlot: true });
    const epoch = options.view.topology?.epoch ?? 0;
    return new Promise((resolve) => {
      options.ask(owner, { method: busMethod.COUNT, payload, epoch, timeoutMs: TIMEOUT_MS }, (answered) => {
        try {
          resolve(answered === undefined ? undefined : decodeCounts(answered, true));
        } catch (thrown) {
          if (!(thrown instanceof DamagedError)) throw thrown;
          resolve(undefined);
        }
      });
    });
  }
}
