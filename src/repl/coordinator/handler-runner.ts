/**
 * Runs the handlers of writes at the row's coordinator. A write to a large collection runs on this node's copy of the
 * elements and is sent as a delta (keyspace/state/row-delta.ts). A replica that cannot apply the delta is sent the
 * complete state, or copies the collection in parts (replica/row-copies.ts).
 */

import { Lifetime } from '../../background/lifetime.ts';
import { priority } from '../../cluster/frame.ts';
import type { MemberId } from '../../cluster/member.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import type { Env } from '../../env/env.ts';
import { isSendable } from '../../keyspace/state/row-delta.ts';
import { baseOf, isDelta } from '../../keyspace/state/row-state.ts';
import { isInSystem, isJournalRow, slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest, ReplicaAnswer } from '../register/replica-message.ts';
import type { RegisterCore } from '../register/register-core.ts';
import { compareVersions, equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import type { CoordinatorOptions, CoordinatorReplica } from './coordinator-deps.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import { MAX_INLINE_BYTES, rowType } from '../../keyspace/rows/head.ts';
import type { MissedWrites } from './missed-writes.ts';
import { type ReplicaAsks, UNSENT } from './replica-asks.ts';
import { type RowTask, runTasks, type Whole } from './row-tasks.ts';

/**
 * The interval at which an ACCEPT is sent again to a replica that cannot accept it until it has copied a large
 * collection.
 */
const COPIER_POLL_MS = 10;

/** About the most bytes of whole collections that the writes of one proposal pack. */
const MAX_PACKED_BYTES = 64 * 1024;

type Request = AcceptRequest<Uint8Array>;
type Ran = ReturnType<typeof runTasks> | 'later' | 'moved' | 'behind' | 'elsewhere';

export interface HandlerRunnerOptions {
  readonly self: () => MemberId;
  readonly timers: Pick<Env['timers'], 'after'>;
  readonly replica: CoordinatorReplica;
  readonly copies: CoordinatorOptions['copies'];
  readonly asks: ReplicaAsks;
  readonly missed: MissedWrites;
  readonly edges: CoordinatorOptions['edges'];
  readonly core: () => Pick<RegisterCore<Uint8Array, RowTask, undefined>, 'mayStillAsk' | 'isUnderWay' | 'isOpen'>;
  /**
   * Whether another replica could act as the slot's coordinator in place of this node. This node needs one when it has
   * not yet copied the elements of a large collection in the slot.
   */
  hasStandIn(slot: number): boolean;
  /** Whether the slot is still moving to this member. */
  isNewReplica(member: MemberId, slot: number): boolean;
  /** Called when the data that the row's writes were waiting for is in memory. */
  loaded(row: RowName): void;
  ask(attempt: number, to: MemberId, request: Request): void;
  answered(attempt: number, to: MemberId, request: Request, answer: ReplicaAnswer<Uint8Array>): void;
}

export class HandlerRunner {
  private readonly options: HandlerRunnerOptions;
  private readonly life = new Lifetime();
  /** The row whose writes are running. */
  private row: RowName = '';
  private readonly whole: Whole = (state) => this.options.replica.whole(this.row, state);

  constructor(options: HandlerRunnerOptions) {
    this.options = options;
  }

  close(): void {
    this.life.end();
  }

  /**
   * Returns a function that expands this row's deltas into complete states. The function is shared, so it is valid only
   * until the next call of `wholeOf`.
   */
  wholeOf(row: RowName): Whole {
    this.row = row;
    return this.whole;
  }

  /**
   * Replaces a whole large collection by a reference to this node's copy, if that has reached the same version while the
   * PREPARE was waiting, as it does behind a claim. Each write would otherwise pack all elements again.
   */
  ownCopyOf(row: RowName, state: Uint8Array | undefined, version: Version): Uint8Array | undefined {
    if (!isWholeCollection(row, state)) return state;
    const held = this.options.replica.held(row);
    return held !== undefined && isDelta(held.value) && equalVersions(held.version, version) ? held.value : state;
  }

  mayPassOn(row: RowName, tasks: readonly RowTask[]): boolean {
    return tasks.every(canBePassedOn) && this.options.hasStandIn(slotOfRow(row));
  }

  /** Runs the writes on the row's state `value`. The caller proposes the resulting state to the replicas. */
  run(row: RowName, tasks: readonly RowTask[], value: Uint8Array | undefined, modified: Version): Ran {
    const ran = this.runOnCopy(row, tasks, value, modified);
    if (typeof ran === 'string') return ran;
    this.options.edges?.record({ row, ballot: modified, parent: modifiedOf(value), after: ran.value, tasks });
    return ran;
  }

  /**
   * Runs the writes on `value`. If `value` is a delta, and so lacks the collection's elements, they run on this node's
   * copy instead, which must have the delta's base version. `RegisterDeps.run` explains the string results.
   */
  private runOnCopy(row: RowName, tasks: readonly RowTask[], value: Uint8Array | undefined, modified: Version): Ran {
    const { replica, copies } = this.options;
    const whole = this.wholeOf(row);
    try {
      if (!isDelta(value)) return runTasks(tasks, value, modified, whole);
      const base = baseOf(value);
      const held = replica.held(row);
      if (held !== undefined && equalVersions(held.version, base)) return runTasks(tasks, held.value, modified, whole);
      const isOlder = copies !== undefined && held !== undefined && compareVersions(held.version, base) < 0;
      const have = isOlder && isDelta(held.value) && !copies.lacksSpace ? held.version : ZERO_VERSION;
      const isBehind = copies?.catchUp(row, have, base) !== undefined;
      // Even a write that needs no elements waits for the deltas, because the only replica with its base may fail.
      if (isOlder && have !== ZERO_VERSION && !isBehind) {
        copies.missed(row, have, value);
        if (copies.awaitDeltas(row, () => this.options.loaded(row))) return 'later';
      }
      if (tasks.every(needsNoElements)) return runTasks(tasks, value, modified, noElements);
      if (isBehind) return 'behind';
      const copied = copies?.at(row, base);
      if (copied !== undefined) return runTasks(tasks, copied.state, modified, whole);
      // This node has no copy of the row, perhaps because the slot has moved to other replicas.
      if (held === undefined && this.mayPassOn(row, tasks)) return 'elsewhere';
      if (!isOlder) return 'moved';
      copies.missed(row, have, value);
      if (this.mayPassOn(row, tasks)) return 'elsewhere';
      copies.want(row, base, () => this.options.loaded(row));
      return 'later';
    } catch (thrown) {
      // A `Miss` means that the handler must wait and run again. It can occur even if the write reads nothing from
      // disk, because a handler may wait for a cluster-wide feature to be enabled (keyspace/rows/features.ts).
      const readsCells = isDelta(value) || isJournalRow(row);
      if (!(thrown instanceof Miss) && !(isStorageError(thrown) && readsCells)) throw thrown;
      const loaded = (): void => this.options.loaded(row);
      // After a failed disk read, the writes are retried until they time out. No error is reported here, because
      // commands report their own storage errors.
      if (thrown instanceof Miss) thrown.load().then(loaded, loaded);
      return 'later';
    }
  }

  /**
   * Resends an ACCEPT to a replica that could not apply its delta, this time with the complete state from the local
   * copy. A collection larger than `RowCopies.resendLimit` is not sent: the replica copies it in parts
   * (replica/row-copies.ts).
   */
  sendWhole(attempt: number, to: MemberId, request: Request): void {
    const { copies, asks, missed, self } = this.options;
    const { row, ballot, next } = request;
    // A new replica takes a journal's entry once it has copied the collections in it. Any other may refuse it for good.
    const awaitsCopy = isJournalRow(row) && this.options.isNewReplica(to, slotOfRow(row));
    if (awaitsCopy || copies?.isCopied(request.value) === true) {
      this.askCopier(attempt, to, request);
      return;
    }
    asks.ask(self(), { kind: 'read', row, digest: false }, priority.CLIENT, (answer) => {
      const core = this.options.core();
      const isThere = answer.kind === 'held' && equalVersions(answer.version, ballot) && isSendable(answer.value);
      if (isThere && core.mayStillAsk(attempt)) {
        this.options.ask(attempt, to, { kind: 'accept', row, ballot, value: answer.value, next });
      } else if (isThere && !core.isUnderWay(attempt)) missed.late(to, row);
      // The complete state cannot be sent. The replica has accepted nothing, so this counts as a permanent refusal.
      else this.options.answered(attempt, to, request, UNSENT);
    });
  }

  /**
   * Resends the ACCEPT at intervals to a replica that is still copying a large collection, for as long as the attempt
   * lacks a majority. The replicas that have not answered yet may be late, or further behind.
   */
  private askCopier(attempt: number, to: MemberId, request: Request): void {
    const core = this.options.core();
    if (!core.isOpen(attempt) || !core.mayStillAsk(attempt)) {
      this.options.answered(attempt, to, request, UNSENT);
      return;
    }
    const { timers, replica, asks } = this.options;
    this.life.after(timers, COPIER_POLL_MS, () => {
      if (!core.mayStillAsk(attempt)) this.options.answered(attempt, to, request, UNSENT);
      else {
        // If possible, replace the delta by a reference to this node's copy of the collection, that is, its head and
        // version without elements. A reference makes the replica copy the collection in parts, even if the collection
        // is below that replica's own `RowCopies.resendLimit`.
        const held = isJournalRow(request.row) ? undefined : replica.held(request.row);
        const isHere = held !== undefined && equalVersions(held.version, request.ballot);
        const again = isHere ? { ...request, value: held.value } : request;
        asks.ask(to, again, priority.CLIENT, (answer) => {
          if (answer.kind === 'need') this.askCopier(attempt, to, request);
          else this.options.answered(attempt, to, request, answer);
        });
      }
    });
  }
}

/**
 * Each write of a whole large collection packs all its elements again. So only a few run on it. The others follow as
 * deltas, once the first proposal has brought this node's copy up to date.
 */
export function maxBatchOn(row: RowName, state: Uint8Array | undefined): number {
  return isWholeCollection(row, state) ? Math.ceil(MAX_PACKED_BYTES / (state?.length ?? 1)) : Infinity;
}

function isWholeCollection(row: RowName, state: Uint8Array | undefined): boolean {
  const isLarge = state !== undefined && state.length > MAX_INLINE_BYTES;
  return isLarge && state[1] !== rowType.STRING && !isDelta(state) && !isInSystem(row);
}

function canBePassedOn(task: RowTask): boolean {
  return task.passOn !== undefined;
}

function needsNoElements(task: RowTask): boolean {
  return task.elements === 'none';
}

/**
 * Replaces the function that loads a collection's elements, when all writes of a batch have declared that they need
 * none. If a write asks for the elements anyway, the `Miss` makes the batch run again later.
 */
function noElements(): never {
  throw new Miss(() => Promise.resolve());
}
