/** The tasks that callers give to the coordinator, writes and reads of one row, and how a batch of writes is run. */

import type { MemberId } from '../../cluster/member.ts';
import type { Receipted } from '../lineage/link-recorder.ts';
import type { ChangeOutcome } from '../register/register-deps.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/** Expands a delta against this node's copy into the complete state. Throws `Miss`. */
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

/** The same choice as a remote replica sees it, for which `here` has no meaning. */
export type ElementsSent = Exclude<ElementsNeeded, 'here'>;

/**
 * A write of one row. `nextState` may be called several times, on different states, and the task stores its own reply.
 * `ballot` is the write's modification version: the proposal's ballot, or a fresh stamp if that is old.
 */
export interface RowTask extends Receipted {
  readonly elements: ElementsNeeded;
  /**
   * Marks a no-op write, which returns the state of the chosen version. It runs last in its batch. Otherwise a hint
   * could pair that version with an intermediate state, and replicas would store different states under one version.
   */
  readonly looks?: boolean;
  /**
   * Returns the new state, or the same array if nothing changes. `whole` expands a delta. Unless `elements` is `whole`,
   * this may throw `Miss`, and is then called again after the data has been loaded.
   */
  nextState(state: Uint8Array | undefined, ballot: Version, whole: Whole): Uint8Array | undefined;
  /** Called instead of `done` if another replica should run the write, because this node lacks the row's elements. */
  passOn?(): void;
  /** The clients' nodes that may get an early reply as Paxos learners (learner-reply.ts). */
  readonly learners?: readonly MemberId[];
  /**
   * Requests an early reply. Once the learner accepts `version`, the write has succeeded with the reply of the last
   * `nextState`. If `home` is given, the version is that of the journal in this home slot. This may be called more
   * than once.
   */
  tellLearner?(version: Version, learner: MemberId, home?: number): void;
  /**
   * Called once. If the outcome is `done`, the reply of the last `nextState` is valid, and `version` is the row's new
   * version.
   */
  done(outcome: ChangeOutcome<undefined>): void;
}

/** A read or a fast-path write that may join a series: adjacent requests in one message that take effect in order. */
export interface SeriesTask {
  /** The task that this one must directly follow in a series. While this is set, the task starts in no other way. */
  readonly follows?: object | undefined;
}

/** A read that may be part of a series (read-groups.ts). */
export interface SeriesRead extends SeriesTask {
  /** Whether the task has used its outcome and will not read again. */
  readonly isAnswered: boolean;
  /** Called instead of an outcome if the read joined a series but its order could not be guaranteed. */
  collided(): void;
}

/** A write that any replica may propose on the fast path (fast-path.ts). */
export interface DirectTask extends RowTask, SeriesTask {
  /** Whether this is a blind write: `nextState` ignores any unlocked state, so the state need not be read. */
  readonly isBlind?: boolean;
  /** Called instead of `done` if this write, or an earlier one of its series, collided and it had no effect. */
  collided(): void;
}

/** `too-large`: the reader asked for all elements, but the collection does not fit into a message. */
export type ReadFailure = 'no-quorum' | 'overloaded' | 'too-large';

export type RowChange<R> = (
  state: Uint8Array | undefined,
  ballot: Version,
) => { readonly state: Uint8Array | undefined; readonly reply: R };

export type ReadOutcome =
  | { readonly kind: 'done'; readonly version: Version; readonly state: Uint8Array | undefined }
  | { readonly kind: ReadFailure };

/** Called once. */
export type ReadDone = (outcome: ReadOutcome) => void;

/** Builds a read's outcome. A replica sends a reference instead of a collection that is too large for a message. */
export function readOutcome(version: Version, state: Uint8Array | undefined, elements: ElementsSent): ReadOutcome {
  return elements === 'whole' && isDelta(state) ? { kind: 'too-large' } : { kind: 'done', version, state };
}

const NO_LEARNERS: readonly MemberId[] = [];

/** Returns a value for `RowTask.learners` with this one member, or with none if it is 0. */
export function onlyLearner(learner: MemberId): readonly MemberId[] {
  return learner === 0 ? NO_LEARNERS : [learner];
}

export function learnersOf({ learners }: RowTask): readonly MemberId[] {
  return learners ?? NO_LEARNERS;
}

/** Tasks store their own replies, so `RegisterCore` only gets placeholders. */
const ONE_REPLY = [undefined] as const;

/** Runs a batch of writes in order, with no-op writes last. Throws `Miss`. */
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
  const given = whole(state);
  const after = task.nextState(given, ballot, whole);
  return after === given ? state : after;
}

/** A no-op write that completes a read whose replicas disagreed. */
export class NoOpWrite implements RowTask {
  readonly elements = 'none';
  readonly looks = true;
  private readonly reader: ReadDone;
  /** Repeats the read. Returns false if the deadline has passed. */
  private readonly again: () => boolean;
  /**
   * Sends the write to the row's new coordinator. Proposing it here would revoke a lease that another node now holds.
   */
  readonly passOn: () => void;
  private state: Uint8Array | undefined = undefined;

  constructor(reader: ReadDone, again: () => boolean, passOn: () => void) {
    this.reader = reader;
    this.again = again;
    this.passOn = passOn;
  }

  nextState(state: Uint8Array | undefined): Uint8Array | undefined {
    this.state = state;
    return state;
  }

  done(outcome: ChangeOutcome<undefined>): void {
    // A reference may be stale by now, so the read is repeated. The replicas agree again, so that should succeed.
    const isTold = outcome.kind === 'done' && !isDelta(this.state);
    if (isTold) this.reader({ kind: 'done', version: outcome.version, state: this.state });
    else if ((outcome.kind !== 'uncertain' && outcome.kind !== 'done') || !this.again())
      this.reader({ kind: outcome.kind === 'overloaded' ? 'overloaded' : 'no-quorum' });
  }
}

/**
 * Wraps a write of a series that `RegisterCore` has taken over. That class runs a write again if its proposal was not
 * chosen, which could break the order of the series. So the second run changes nothing, and the task gets `collided`.
 */
export class RunOnce implements RowTask {
  readonly elements = 'none';
  private readonly change: RowTask;
  private readonly task: DirectTask;
  private readonly ended: () => void;
  private isVoid = false;

  /**
   * `change` is the task or its wrapper, and has already run once. `ended` is called before the outcome is reported.
   */
  constructor(change: RowTask, task: DirectTask, ended: () => void) {
    this.change = change;
    this.task = task;
    this.ended = ended;
  }

  nextState(state: Uint8Array | undefined): Uint8Array | undefined {
    this.isVoid = true;
    return state;
  }

  passOn(): void {
    this.ended();
    this.task.collided();
  }

  done(outcome: ChangeOutcome<undefined>): void {
    this.ended();
    if (this.isVoid && outcome.kind === 'done') this.task.collided();
    else this.change.done(outcome);
  }
}

export class ChangeOf<R> implements RowTask {
  readonly elements: ElementsSent;
  private readonly change: RowChange<R>;
  private readonly answer: (outcome: ChangeOutcome<R>) => void;
  private reply: R | undefined = undefined;

  constructor(change: RowChange<R>, answer: (outcome: ChangeOutcome<R>) => void, elements: ElementsSent) {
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
