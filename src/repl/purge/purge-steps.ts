/**
 * Carries out, at one member, the steps of a tombstone purge. The node that drives the purge (purge.ts) sends the steps
 * to every member, because even a member that is not a replica of the slots may store hints for them.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import { distinctReplicas } from '../../cluster/replicas.ts';
import type { Env } from '../../env/env.ts';
import { ceilingVersion } from '../../keyspace/versions/version.ts';
import type { HashTrees } from '../replica/hash-trees.ts';
import type { Replica } from '../replica/replica.ts';
import { ownsAll } from '../replica/replica-endpoint.ts';
import { type SlotRange, slotRanges } from '../replica/slot-list.ts';
import type { GoneRows } from './gone-rows.ts';
import { type PurgeRequest, type StepAnswer, stepAnswer } from './purge.ts';
import type { PurgeWatermarks } from './purge-watermarks.ts';

export interface PurgeStepsDeps {
  readonly env: Pick<Env, 'log'>;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'replicas'> & { readonly epoch: number };
  readonly replica: Replica;
  readonly floors: PurgeWatermarks;
  readonly trees: Pick<HashTrees, 'changedInBulk'>;
  readonly gone: Pick<GoneRows, 'add'>;
  /** Whether this node stores a hint for one of the slots with a timestamp at or below the purge watermark `floor`. */
  hasHints(floor: number, slots: readonly SlotRange[]): boolean;
  /** Whether hints, repairs or copies of large collections are still due to arrive at this node. */
  isBehind(): boolean;
  /** Makes all earlier writes of this node durable. */
  flush(): Promise<void>;
}

export class PurgeSteps {
  private readonly deps: PurgeStepsDeps;

  constructor(deps: PurgeStepsDeps) {
    this.deps = deps;
  }

  /**
   * Carries out one step of a purge (FENCE, FLOOR or PURGE; see purge.ts), provided that this node has the same
   * topology epoch as the node that drives the purge.
   */
  async take({ step, floor, slots }: PurgeRequest, epoch: number): Promise<StepAnswer> {
    const { env, view, replica, floors, trees, gone, hasHints, flush } = this.deps;
    if (view.epoch !== epoch) return stepAnswer.NOT_NOW;
    // This node is a replica of all slots of a request or of none, so the first slot of each range tells which.
    const isReplica = slots.some(({ from }) => distinctReplicas(view.replicas(from)).includes(view.self));
    const mayAnswer = (): boolean => !isReplica || ownsAll(replica, view.topology, slots, epoch);
    if (!mayAnswer()) return stepAnswer.NOT_NOW;
    try {
      if (step === 'fence') {
        floors.fence(slots, floor);
        if (hasHints(floor, slots)) return stepAnswer.HAS_HINTS;
        if (!(await this.refuseBallots(slots, floor, isReplica))) return stepAnswer.NOT_NOW;
      } else if (step === 'purge') {
        if (!(await floors.enforce(slots, floor))) return stepAnswer.NOT_NOW;
        if (!isReplica) return stepAnswer.DONE;
        for (const { from, end } of slots) for (let slot = from; slot < end; slot++) trees.changedInBulk(slot);
        gone.add(slots);
      } else if (!floors.hasAgreed(slots, floor)) {
        // The replicas have been compared and found to agree. The compared rows must survive a power failure, so flush
        // them before the watermark is stored.
        if (isReplica) await flush();
        if (mayAnswer()) await floors.agree(slots, floor);
      }
      return mayAnswer() ? stepAnswer.DONE : stepAnswer.NOT_NOW;
    } catch (error) {
      env.log.warn('a step of the tombstone purge failed; it will be retried', { reason: String(error) });
      return stepAnswer.NOT_NOW;
    }
  }

  /**
   * Adopts the purge watermarks that the other replicas reported while this node recovered slots. `reported` maps each
   * slot to its watermark.
   */
  async adopt(reported: ReadonlyMap<number, number>): Promise<void> {
    const { floors, trees } = this.deps;
    const byFloor = new Map<number, number[]>();
    for (const [slot, floor] of reported) {
      const slots = byFloor.get(floor);
      if (slots === undefined) byFloor.set(floor, [slot]);
      else slots.push(slot);
    }
    for (const [floor, slots] of byFloor) {
      const ranges = slotRanges(slots.sort((a, b) => a - b));
      await floors.agree(ranges, floor);
      await floors.enforce(ranges, floor);
      for (const slot of slots) trees.changedInBulk(slot);
    }
  }

  /**
   * Makes this node refuse all writes to `slots` with a ballot at or below the purge watermark `floor`, so that a
   * delayed write cannot resurrect a deleted key. Returns false if this node cannot promise that yet.
   */
  private async refuseBallots(slots: readonly SlotRange[], floor: number, isReplica: boolean): Promise<boolean> {
    const { replica, isBehind } = this.deps;
    if (!replica.refuseUpTo(slots, ceilingVersion(floor))) return false;
    if (!isReplica) return true;
    return !isBehind() && (await replica.journals.fence(slots, ceilingVersion(floor)));
  }
}
