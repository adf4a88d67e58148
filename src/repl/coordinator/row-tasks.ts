/** What a coordinator does with a row: changes and reads, and how several changes become one. */

import type { MemberId } from '../../cluster/member.ts';
import type { Receipted } from '../lineage/link-recorder.ts';
import type { ChangeOutcome } from '../register/register-deps.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/** Makes the whole state from a delta against this node's copy. Throws `Miss`. */
export type Whole = (state: Uint8Array) => Uint8Array;

/**
 * What a reader or a change needs of a collection whose elements are cells.
 *
 * ```
 * none    its head: the state may be a reference, an empty delta (keyspace/state/row-delta.ts), to any owner's copy
 * here    a reference to this node's copy; looking at elements may throw `Miss`
 * whole   all elements, in the state
 * ```
 */
export type ElementsNeeded = 'none' | 'here' | 'whole';

/** The same as far as owners can tell. */
export type ElementsSent = Exclude<ElementsNeeded, 'here'>;

/**
 * A change of one row. `nextState` may be called several times, on whatever state is found; the task keeps its reply
 * itself. `ballot` is the version of this change: that of the result, or a later one if its ballot is old.
 */
export interface RowTask extends Receipted {
  readonly elements: ElementsNeeded;
  /**
   * It changes nothing and wants the state that belongs to the outcome's version, so it runs after all others in its
   * batch. (Otherwise a hint could pair the version with the state from before another change of the same batch, and
   * give an owner another state under that version than the others have.)
   */
  readonly looks?: boolean;
  /**
   * The new state; the same bytes: nothing changes. `whole`: turns a delta into the whole state. May throw `Miss` unless
   * it is given whole states: it is then run again.
   */
  nextState(state: Uint8Array | undefined, ballot: Version, whole: Whole): Uint8Array | undefined;
  /** Has another owner run it, in place of `done`: this node does not have the row's elements yet. */
  passOn?(): void;
  /** The nodes of its clients that may be told the outcome as learners (learner-reply.ts). */
  readonly learners?: readonly MemberId[];
  /**
   * If the learner accepts this version, the outcome is `done` with the reply of the last `nextState`. `home`: it is a version not of the
   * row, but of the journal in this slot (journal/). May be called again.
   */
  tellLearner?(version: Version, learner: MemberId, home?: number): void;
  /**
   * Called once. If the outcome is `done`, the reply is that of the last `nextState`, and `version` is the row's version
   * now.
   */
  done(outcome: ChangeOutcome<undefined>): void;
}

/** A read or a direct change that may be part of a series: requests in one message that take effect in their order. */
export interface SeriesTask {
  /** The task behind which it wants to join a series. While this is set, it begins in no other way. */
  readonly follows?: object | undefined;
}

/** A read that may be part of a series (read-groups.ts). */
export interface SeriesRead extends SeriesTask {
  /** Whether it has used the outcome that it was given, and will not read again. */
  readonly isAnswered: boolean;
  /** In place of an outcome: the read has joined a series, but its order is not certain. */
  collided(): void;
}

/** A change that any owner may make (fast-path.ts). */
export interface DirectTask extends RowTask, SeriesTask {
  /** `nextState` makes the same of any state that has no lock, and need not be given one. */
  readonly isBlind?: boolean;
  /** In place of `done`: it, or an earlier change of its series, has collided with another change, and nothing has happened. */
  collided(): void;
}

/** `too-large`: the collection is too large to be sent whole, which this reader wants. */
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

/** The outcome of a read that has found this state. Owners send a reference in place of what is too large for a message. */
export function readOutcome(version: Version, state: Uint8Array | undefined, elements: ElementsSent): ReadOutcome {
  return elements === 'whole' && isDelta(state) ? { kind: 'too-large' } : { kind: 'done', version, state };
}

const NOBODY: readonly MemberId[] = [];

/** As `RowTask.learners`; 0: there is none. */
export function onlyLearner(learner: MemberId): readonly MemberId[] {
  return learner === 0 ? NOBODY : [learner];
}

export function learnersOf({ learners }: RowTask): readonly MemberId[] {
  return learners ?? NOBODY;
}

/** Tasks keep their replies themselves. */
const ONE_REPLY = [undefined] as const;

/** Runs tasks one after another, those that only look last. Throws `Miss`. */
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

/** A no-op change by which a read learns what the row is. */
export class Settle implements RowTask {
  readonly elements = 'none';
  readonly looks = true;
  private readonly reader: ReadDone;
  /** Reads again; false: it is too late. */
  private readonly again: () => boolean;
  /** Made here after another node has opened a journal, it would have that closed. */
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
    // This node's copy of a large collection may have changed by now; but the owners agree on it again.
    const isTold = outcome.kind === 'done' && !isDelta(this.state);
    if (isTold) this.reader({ kind: 'done', version: outcome.version, state: this.state });
    else if ((outcome.kind !== 'uncertain' && outcome.kind !== 'done') || !this.again())
      this.reader({ kind: outcome.kind === 'overloaded' ? 'overloaded' : 'no-quorum' });
  }
}

/**
 * A change of a series that the register core has taken over. The core runs a change again if its proposal was not chosen,
 * which could be out of order. So the second run changes nothing, and the task is told that it has collided.
 */
export class RunOnce implements RowTask {
  readonly elements = 'none';
  private readonly change: RowTask;
  private readonly task: DirectTask;
  private readonly ended: () => void;
  private isVoid = false;

  /** `change`: the task, or what wraps it; it has run already. `ended` is called before either hears of the outcome. */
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
