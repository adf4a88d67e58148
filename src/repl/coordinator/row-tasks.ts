/**
 * The writes and reads of one row that callers give to the coordinator, and the function that runs a batch of writes.
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Receipted } from '../lineage/edge-recorder.ts';
import type { ChangeOutcome } from '../register/register-deps.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';
import { lacksCells } from '../../keyspace/state/row-upload.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/**
 * Applies a large collection's delta to this node's copy, and returns the complete state with all elements. Throws
 * `Miss` if they must first be read from disk.
 */
export type Whole = (state: Uint8Array) => Uint8Array;

/**
 * How much of a large collection a read or a write needs.
 *
 * ```
 * none    only its head: the state may be a reference (an empty delta, see row-delta.ts) to any replica's copy
 * here    a reference to this node's copy; reading elements may throw `Miss`
 * whole   all elements, in the state
 * ```
 */
export type ElementsNeeded = 'none' | 'here' | 'whole';

/**
 * How much of a large collection a request asks a replica to send. `here` is excluded, because it refers to the
 * requesting node's own copy.
 */
export type ElementsSent = Exclude<ElementsNeeded, 'here'>;

/**
 * A write of one row. The proposer calls `nextState` to compute the row's new state, and calls it again on another
 * state if it has to retry. The task itself stores the client's reply from the last call. The `ballot` that `nextState`
 * gets is the version to record as the row's modification time: the proposal's ballot, or a fresh version if that
 * ballot is old.
 */
export interface RowTask extends Receipted {
  readonly elements: ElementsNeeded;
  /**
   * Marks a no-op write, which returns the row's chosen version and its state. All writes of a batch share one version,
   * so a no-op write runs last, in order to see the state that really has that version. If it returned an intermediate
   * state, a hint made from the result would leave replicas with different states under one version.
   */
  readonly looks?: boolean;
  /** Whether such a no-op write only has to outbid earlier proposals, and need not hear from every replica. */
  readonly isFence?: boolean;
  /** Whether this write of a journal had better fail than wait for a late replica, if a prompt one cannot accept it. */
  readonly isImpatient?: boolean;
  /**
   * Returns the new state, or the same array if nothing changes. The function `whole` expands a delta into the complete
   * state. Unless `elements` is `'whole'`, this method may throw `Miss`, and is then called again after the data has
   * been loaded.
   */
  nextState(state: Uint8Array | undefined, ballot: Version, whole: Whole): Uint8Array | undefined;
  /**
   * Called instead of `done` if another replica should run the write, because this node has not yet copied the elements
   * of the collection, or because another node holds a lease on the row.
   */
  readonly passOn?: (() => void) | undefined;
  /**
   * The replicas that forwarded this write to this node. They can be sent the reply before the write is chosen, and
   * pass it to their client once they have accepted the proposal themselves (learner-reply.ts).
   */
  readonly learners?: readonly MemberId[];
  /**
   * Asks the task to send an early reply to `learner`, the replica that forwarded the write. Once the learner accepts
   * `version`, the write has succeeded, with the reply of the last `nextState`. Under a lease, `home` is the slot of
   * the lease's journal and `version` is a version of that journal. This may be called more than once.
   */
  tellLearner?(version: Version, learner: MemberId, home?: number): void;
  /**
   * Called once with the write's outcome. If the outcome is `done`, the reply of the last `nextState` is valid, and the
   * outcome's `version` is the row's new version.
   */
  done(outcome: ChangeOutcome<undefined>): void;
}

/** What a proposer calls so that blocked clients hear of its writes (feeds/row-interest.ts). */
export interface WriteInterest {
  watched(row: RowName, task: RowTask): RowTask;
  noteChosen(row: RowName, task: RowTask, state: Uint8Array | undefined): void;
  noteChange(row: RowName, state: Uint8Array | undefined): void;
}

/** A write that any replica may propose on the fast path (fast-path.ts). */
export interface DirectTask extends RowTask {
  /**
   * Whether this is a blind write: unless a transaction has locked the row, `nextState` ignores the old state. The old
   * value then need not be read.
   */
  readonly isBlind?: boolean;
  /** Whether the write removes a transaction's lock. No other direct write may start on a locked row. */
  readonly unlocks?: boolean;
  /** Called instead of `done` if this write had no effect because it collided with another write of the row. */
  collided(): void;
}

/**
 * Why a read failed. `too-large` means that the reader asked for all elements, but the collection does not fit into a
 * message.
 */
export type ReadFailure = 'no-quorum' | 'overloaded' | 'too-large';

export type RowChange<R> = (
  state: Uint8Array | undefined,
  ballot: Version,
) => { readonly state: Uint8Array | undefined; readonly reply: R };

export type ReadOutcome =
  | { readonly kind: 'done'; readonly version: Version; readonly state: Uint8Array | undefined }
  | { readonly kind: ReadFailure };

/** Receives the outcome of a read. It is called once. */
export type ReadDone = (outcome: ReadOutcome) => void;

/**
 * Builds a read's outcome. If a collection is too large for a message, a replica sends only a reference to its copy.
 * For a reader that needs all elements, the outcome is then `too-large`.
 */
export function readOutcome(version: Version, state: Uint8Array | undefined, elements: ElementsSent): ReadOutcome {
  return elements === 'whole' && isDelta(state) ? { kind: 'too-large' } : { kind: 'done', version, state };
}

const NO_LEARNERS: readonly MemberId[] = [];

/**
 * Returns a list for `RowTask.learners` that holds only `learner`. The list is empty if `learner` is 0, which stands
 * for no member.
 */
export function onlyLearner(learner: MemberId): readonly MemberId[] {
  return learner === 0 ? NO_LEARNERS : [learner];
}

export function learnersOf({ learners }: RowTask): readonly MemberId[] {
  return learners ?? NO_LEARNERS;
}

/**
 * The list of replies for a batch of one write. `RegisterCore` expects one reply per write, but each task stores its
 * own, so the list holds only a placeholder.
 */
const ONE_REPLY = [undefined] as const;

/**
 * Runs a batch of writes of one row in order, with no-op writes last. Throws `Miss` if a handler needs data that is not
 * in memory.
 */
export function runTasks(
  tasks: readonly RowTask[],
  value: Uint8Array | undefined,
  ballot: Version,
  whole: Whole,
): { value: Uint8Array | undefined; replies: readonly undefined[] } {
  if (tasks.length === 1) return { value: runTask(tasks[0] as RowTask, value, ballot, whole), replies: ONE_REPLY };
  let state = value;
  for (const task of tasks) if (task.looks !== true) state = runTask(task, state, ballot, whole);
  for (const task of tasks) if (task.looks === true) runTask(task, state, ballot, whole);
  return { value: state, replies: tasks.map(() => undefined) };
}

function runTask(task: RowTask, state: Uint8Array | undefined, ballot: Version, whole: Whole): Uint8Array | undefined {
  if (task.elements !== 'whole' || !isDelta(state)) return task.nextState(state, ballot, whole);
  // The state's elements are not readable here, because an earlier write of this batch has installed a large value that
  // a transaction uploaded in parts. That transaction still locks the row, so this task will not read them.
  if (lacksCells(state)) return task.nextState(state, ballot, whole);
  const given = whole(state);
  const after = task.nextState(given, ballot, whole);
  return after === given ? state : after;
}

export type NoOpDone = (outcome: Parameters<ReadDone>[0] | { readonly kind: 'uncertain' }) => void;

/** A no-op write, which brings a row to a quorum. */
export class NoOpWrite implements RowTask {
  readonly elements = 'none';
  readonly looks = true;
  private readonly ended: NoOpDone;
  /**
   * Called if another node should make this no-op write, and sends it to the row's current coordinator. That node may
   * now hold a lease on the slot, which a proposal from this node would revoke.
   */
  readonly passOn: () => void;
  private state: Uint8Array | undefined = undefined;

  constructor(ended: NoOpDone, passOn: () => void) {
    this.ended = ended;
    this.passOn = passOn;
  }

  nextState(state: Uint8Array | undefined): Uint8Array | undefined {
    this.state = state;
    return state;
  }

  done(outcome: ChangeOutcome<undefined>): void {
    const { state } = this;
    this.ended(outcome.kind === 'done' ? { kind: 'done', version: outcome.version, state } : outcome);
  }
}

export class ChangeOf<R> implements RowTask {
  readonly elements: ElementsNeeded;
  private readonly change: RowChange<R>;
  private readonly answer: (outcome: ChangeOutcome<R>) => void;
  private reply: R | undefined = undefined;

  constructor(change: RowChange<R>, answer: (outcome: ChangeOutcome<R>) => void, elements: ElementsNeeded) {
    this.elements = elements;
    this.change = change;
    this.answer = answer;
  }

  nextState(state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined {
    const result = this.change(state, ballot);
    this.reply = result.reply;
    return result.state;
  }

  done(outcome: ChangeOutcome<undefined>): void {
    if (outcome.kind !== 'done') this.answer(outcome);
    else this.answer({ kind: 'done', reply: this.reply as R, version: outcome.version });
  }
}
