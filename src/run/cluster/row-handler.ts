/**
 * Runs handlers on given states instead of rows in the store: for a coordinator, on the state that a row's owners
 * have sent; for the client's node, on what it has read.
 *
 * Invariant: handlers are synchronous, so one view serves all; its content is replaced by the next run.
 */

import { pushAll } from '../../util/arrays.ts';
import { copyInto } from '../../util/bytes.ts';
import { DamagedError } from '../../cluster/byte-cursor.ts';
import { EngineError, isCorruption } from '../../engine/engine-error.ts';
import { type Env, sleep } from '../../env/env.ts';
import { recurringText } from '../../util/recurring-text.ts';
import { tombstoneOf, GivenRows, markOfState, stateAfter } from '../../keyspace/state/given-rows.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import { heapGuard } from '../../keyspace/rows/heap-guard.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Writes } from '../../repl/transactions/row-op.ts';
import { isSendable } from '../../keyspace/state/row-delta.ts';
import { isDelta, MAX_STATE_BYTES, newRowState } from '../../keyspace/state/row-state.ts';
import { MAX_INLINE_BYTES, rowType } from '../../keyspace/rows/head.ts';
import type { Guess } from '../../repl/transactions/row-guesses.ts';
import type { Lacking } from '../../repl/transactions/transaction-run.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { WholeDatabase } from '../../keyspace/rows/row-source.ts';
import { View } from '../../keyspace/rows/view.ts';
import { isRowChanged, type Row, type RowMark } from '../../keyspace/rows/row.ts';
import type { Args } from '../../commands/args.ts';
import type { AnyCommand, Client, ClientContext } from '../client.ts';
import type { Following } from '../following.ts';
import { asFault, checkArguments, checkReply, HandlerFault } from '../handler-faults.ts';
import type { CommandObserver } from '../observe/observer.ts';
import { CommandError } from '../../commands/errors.ts';
import { DAMAGED_ROW, NO_QUORUM, NOT_WHOLE, notAtomic, OTHER_ROWS, TOO_LARGE } from '../../commands/errors-cluster.ts';
import { ErrorReply, NULL_ARRAY, OK, ownBytes, type Reply } from '../../commands/reply.ts';
import { NO_NOTES, type Note } from '../pubsub/notify-events.ts';
import { expiredNote, type NotifyFeed } from '../pubsub/notify-feed.ts';
import { WholeWanted } from '../scripts/script-wholes.ts';
import { inOneGo } from '../../commands/sliced.ts';

/** A command with its words and the logical database that it runs in. */
export interface RowCommand {
  readonly command: AnyCommand;
  readonly args: Args;
  readonly database: number;
}

/** States of rows by their names. */
export type States = ReadonlyMap<RowName, Uint8Array | undefined>;

/** A collection whose whole state is shorter has too few elements for slices. */
const MIN_LARGE_BYTES = 8192;

function hasLarge(states: States): boolean {
  for (const state of states.values()) {
    if (state !== undefined && (state.length >= MIN_LARGE_BYTES || isDelta(state))) return true;
  }
  return false;
}

/** How long a run waits that has met a damaged table. */
const DAMAGED_AGAIN_MS = 50;

/**
 * Elements of a large collection are in a damaged table of this node. That is no error of a command, beside which the rest of an EXEC
 * would be committed: the run is void. A read gets them from other owners; a change is repeated until the table has healed or its time is up.
 */
export class DamagedCopy extends Miss {}

/** The reply to a command that threw this while it read; undefined: it is no matter of the command or its rows. */
export function errorOf(thrown: unknown): ErrorReply | undefined {
  if (thrown instanceof CommandError) return thrown.reply;
  return thrown instanceof DamagedError ? new ErrorReply(DAMAGED_ROW) : undefined;
}

/** The state that a plain SET with these words makes (`RowHandler.isPlainSet`). */
export function plainState({ bytes, starts, ends }: Args, modified: Version): Uint8Array {
  const start = starts[2] as number;
  const end = ends[2] as number;
  const state = newRowState({ type: rowType.STRING, expiresAtMs: 0, modified }, end - start);
  copyInto(state, state.length - (end - start), bytes, start, end);
  return state;
}

/** What handlers on given states need of the server. */
export interface HandlingServer {
  readonly env: Pick<Env, 'clock' | 'timers' | 'log'>;
  readonly keyspace: Keyspace;
  readonly notify: NotifyFeed;
  readonly following: Following;
  readonly observer: Pick<CommandObserver, 'worked'>;
}

export class RowHandler {
  readonly view: View;
  readonly given = new GivenRows();
  /** What the last run asked about a whole database, which this node cannot answer. */
  wanted: WholeWanted | undefined = undefined;
  /** After a run with a ballot: the new state of the row. */
  state: Uint8Array | undefined = undefined;
  /** Time to live, in ms, for a row that is written without a deadline; 0: none. */
  ttlMsOf: ((row: RowName) => number) | undefined = undefined;
  /** Returns a new dot if the row's policy keeps siblings. */
  dotOf: ((row: RowName) => Version | undefined) | undefined = undefined;
  /** Events since `begin`, to be published when the command is done. */
  notes: readonly Note[] = NO_NOTES;
  /** The last command threw, so its changes are void. An error returned by a script that has written does not count. */
  private threw = false;
  /** The error that has made the whole run void (handler-faults.ts). */
  private fault: ErrorReply | undefined = undefined;
  /** Of all replies since `begin`. */
  private replyBytes = 0;
  readonly server: HandlingServer;

  constructor(server: HandlingServer) {
    const { keyspace } = server;
    this.view = new View(keyspace, keyspace.store, this.given);
    this.server = server;
  }

  /** The changes are made: publishes what was noted. */
  publish(notes: readonly Note[]): void {
    if (notes.length > 0) this.server.notify.publish(notes);
  }

  /** Whether the last run met a row past its deadline that has to be deleted. */
  get metExpired(): boolean {
    if (this.server.following.isOn) return false;
    const { rows, rowCount } = this.view;
    for (let i = 0; i < rowCount; i++) if ((rows[i] as Row).expired) return true;
    return false;
  }

  /** Begins a run over several rows: fill `given`, then call `reply` for each command. */
  begin(database: number): void {
    this.given.clear();
    this.wanted = undefined;
    this.notes = NO_NOTES;
    this.fault = undefined;
    this.replyBytes = 0;
    heapGuard.begin();
    this.view.begin(database, this.server.env.clock.wallMs());
  }

  /** The handler's reply over the given rows. Errors are replies; if a row was missing, see `given.missed`. */
  reply(command: AnyCommand, args: Args, context: ClientContext): Reply {
    const { notify, following } = this.server;
    this.view.expiryMs = following.expiryMs(context.client, command, this.view.nowMs);
    // Left by a run that was abandoned.
    notify.clear();
    const before = notify.isActive ? notify.mark(this.view) : undefined;
    const reply = this.replyOf(command, args, context);
    if (before !== undefined) notify.collect(this.view, command, args, before);
    const told = notify.take();
    const { notes } = this;
    // It will run again with more rows, or not at all.
    if (this.given.missed !== undefined || this.wanted !== undefined || this.fault !== undefined) this.notes = NO_NOTES;
    else if (notes.length > 0) pushAll(notes as Note[], told);
    else if (told.length > 0) this.notes = told;
    return reply;
  }

  /**
   * Whether a read of rows in these states visits so much that it is made in slices (long-read.ts). Throws `Miss`.
   */
  isLong({ command, args, database }: RowCommand, states: States): boolean {
    if (command.run === undefined) return true;
    if (command.isLong === undefined || !hasLarge(states)) return false;
    this.begin(database);
    for (const [row, state] of states) this.given.give(row, state);
    try {
      return command.isLong(this.view, args);
    } catch (thrown) {
      if (thrown instanceof Miss && this.given.missed === undefined) throw thrown;
      // In one turn it will meet the same, and say so.
      return false;
    }
  }

  private replyOf(command: AnyCommand, args: Args, context: ClientContext): Reply {
    this.threw = false;
    heapGuard.isOn = true;
    try {
      checkArguments(args);
      const reply = this.runHandler(command, args, context);
      this.replyBytes = checkReply(reply, this.replyBytes);
      return reply;
    } catch (thrown) {
      this.threw = true;
      if (thrown instanceof WholeDatabase) return new ErrorReply(NOT_WHOLE);
      if (thrown instanceof WholeWanted) {
        this.wanted = thrown;
        return new ErrorReply(NOT_WHOLE);
      }
      if (isWithoutStamps(thrown)) return new ErrorReply(NO_QUORUM);
      const error = errorOf(thrown);
      if (error !== undefined) return error;
      if (this.given.missed !== undefined) return new ErrorReply(OTHER_ROWS);
      return this.abandon(this.missIfDamaged(thrown), command.name);
    } finally {
      heapGuard.isOn = false;
    }
  }

  private runHandler(command: AnyCommand, args: Args, context: ClientContext): Reply {
    if (command.run !== undefined) return command.run(this.view, args, context) as Reply;
    const slices = command.runSliced?.(this.view, args, context);
    return slices === undefined ? new ErrorReply(notAtomic(command.name)) : inOneGo(slices);
  }

  /** Makes the run void and returns its error, if the exception is unexpected. Throws it again otherwise. */
  private abandon(thrown: unknown, command: string): ErrorReply {
    const fault = asFault(thrown, command, this.server.env.log);
    if (!(fault instanceof HandlerFault)) throw thrown;
    this.notes = NO_NOTES;
    return (this.fault = fault.reply);
  }

  private missIfDamaged(thrown: unknown): unknown {
    return isCorruption(thrown) ? new DamagedCopy(() => sleep(this.server.env.timers, DAMAGED_AGAIN_MS)) : thrown;
  }

  /**
   * Runs one command on one row. The state of a large collection may be a delta against this node's copy
   * (keyspace/state/row-delta.ts): the run may then throw `Miss`, and must be repeated. With a ballot, `state` becomes the
   * row's new state.
   */
  runOnRow(
    call: RowCommand,
    context: ClientContext,
    row: RowName,
    state: Uint8Array | undefined,
    ballot?: Version,
  ): Reply {
    if (ballot !== undefined && this.isPlainSet(call)) return this.runPlainSet(call.args, ballot);
    this.begin(call.database);
    this.given.give(row, state);
    const reply = this.reply(call.command, call.args, context);
    this.state = state;
    if (this.wanted !== undefined) return new ErrorReply(OTHER_ROWS);
    return ballot === undefined || this.threw ? reply : this.become(row, state, ballot, reply);
  }

  /** Whether the new state depends on nothing but the words: neither on the row nor on policies, and nobody hears of it. */
  isPlainSet({ command, args }: RowCommand): boolean {
    if (command.isPlainWithTwo !== true || args.count !== 3 || args.length(2) > MAX_INLINE_BYTES) return false;
    return this.ttlMsOf === undefined && this.dotOf === undefined && !this.server.notify.isActive;
  }

  /** By far the most frequent change, without a view. */
  private runPlainSet(args: Args, modified: Version): Reply {
    this.state = plainState(args, modified);
    this.wanted = undefined;
    this.notes = NO_NOTES;
    return OK;
  }

  /**
   * Sets `state` to the row's state after the staged changes; returns the reply, or the error if there can be no such
   * state.
   */
  private become(row: RowName, state: Uint8Array | undefined, ballot: Version, reply: Reply): Reply {
    let after: Uint8Array | undefined;
    try {
      after = this.after(row, state, ballot);
    } catch (thrown) {
      if (isWithoutStamps(thrown)) return new ErrorReply(NO_QUORUM);
      throw thrown;
    }
    if (after !== state && !isSendable(after)) {
      this.notes = NO_NOTES;
      return new ErrorReply(TOO_LARGE);
    }
    this.state = after;
    return reply;
  }

  /**
   * Runs the commands of an EXEC on their one row. Returns a null array if a mark of WATCH no longer holds, or the
   * error OTHER_ROWS if a command needs other rows; nothing changes then.
   */
  runAll(
    calls: readonly RowCommand[],
    marks: readonly RowMark[],
    client: Client,
    row: RowName,
    state: Uint8Array | undefined,
    ballot: Version,
  ): Reply {
    this.begin(calls[0]?.database ?? 0);
    this.given.give(row, state);
    this.state = state;
    const { view } = this;
    if (marks.length > 0) {
      const now = markOfState(state, view.nowMs);
      if (marks.some((then) => isRowChanged(then, now))) return NULL_ARRAY;
    }
    const replies: Reply[] = [];
    for (const call of calls) {
      replies.push(this.observed(call, client));
      if (this.fault !== undefined) return this.fault;
    }
    if (this.wanted !== undefined || this.given.missed !== undefined) {
      this.notes = NO_NOTES;
      return new ErrorReply(OTHER_ROWS);
    }
    return this.become(row, state, ballot, replies);
  }

  /**
   * Runs the commands of a transaction on several rows. Returns copies of their replies and the new states of the
   * rows; or what is missing: further rows, or data on disk of this node's copies. Throws `WholeWanted`. The states
   * have the version `ballot`, which is replaced when the rows are written. `guess`: for rows that are not given.
   */
  runRows(
    calls: readonly RowCommand[],
    client: Client,
    states: States,
    ballot: Version,
    guess?: Guess,
  ): { readonly replies: readonly Reply[]; readonly writes: Writes } | Lacking {
    try {
      return this.ranRows(calls, client, states, ballot, guess);
    } catch (thrown) {
      const missed = this.missIfDamaged(thrown);
      if (!(missed instanceof Miss)) throw thrown;
      const { load } = missed;
      // A read error will show again in the next run.
      return { load: () => load().catch(() => undefined) };
    }
  }

  private ranRows(
    calls: readonly RowCommand[],
    client: Client,
    states: States,
    ballot: Version,
    guess: Guess | undefined,
  ): { readonly replies: readonly Reply[]; readonly writes: Writes } | { readonly missed: ReadonlySet<RowName> } {
    this.begin(calls[0]?.database ?? 0);
    const { view, given } = this;
    for (const [row, state] of states) given.give(row, state);
    given.guess = guess;
    const replies: Reply[] = [];
    for (const call of calls) {
      replies.push(this.observed(call, client));
      if (this.wanted !== undefined) throw this.wanted;
      if (given.missed !== undefined) return { missed: given.missed };
      const { fault } = this;
      if (fault !== undefined) return { replies: calls.map(() => fault), writes: new Map() };
    }
    const writes = new Map<RowName, Uint8Array | undefined>();
    if (calls.length === 1 && this.threw) return { replies: replies.map(ownBytes), writes };
    let bytes = 0;
    for (let i = 0; i < view.rowCount; i++) {
      const row = view.rows[i] as Row;
      if (!row.dirty && !row.expired) continue;
      const name = recurringText(row.head, 0, row.headLength);
      const before = given.stateOf(name);
      const after = this.afterRow(row, name, before, ballot);
      if (after === before) continue;
      writes.set(name, after);
      bytes += after?.length ?? 0;
    }
    if (bytes > MAX_STATE_BYTES) {
      this.notes = NO_NOTES;
      return { replies: calls.map(() => new ErrorReply(TOO_LARGE)), writes: new Map() };
    }
    return { replies: replies.map(ownBytes), writes };
  }

  /** As `reply`, for one of several commands. The client's node may be another one, and hears nothing of the time it took. */
  private observed({ command, args, database }: RowCommand, client: Client): Reply {
    const { env, observer } = this.server;
    const startUs = env.clock.monotonicUs();
    this.view.database = database;
    const reply = this.reply(command, args, client.context);
    observer.worked(client, command, args, env.clock.monotonicUs() - startUs);
    return reply;
  }

  /** The new state of the only row given. */
  private after(name: RowName, state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined {
    const { rows, rowCount } = this.view;
    for (let i = 0; i < rowCount; i++) {
      const after = this.afterRow(rows[i] as Row, name, state, ballot);
      if (after !== state) return after;
    }
    return state;
  }

  /** The new state of a row. Any command that meets a row past its deadline deletes it, and reports that. */
  private afterRow(row: Row, name: RowName, state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined {
    const { view, ttlMsOf } = this;
    if (!row.dirty) {
      const { following, notify } = this.server;
      if (!row.expired || state === undefined || following.isOn) return state;
      if (notify.isActive) this.notes = [expiredNote(view, row), ...this.notes];
      return tombstoneOf(state);
    }
    if (ttlMsOf !== undefined && row.live && row.replaced && row.expiresAtMs === 0) {
      const ttlMs = ttlMsOf(name);
      if (ttlMs > 0) row.expiresAtMs = view.nowMs + ttlMs;
    }
    return stateAfter(view, row, state, ballot, this.dotOf?.(name));
  }
}

/** Whether there is no stamp for a new dot, since the disk does not take the clock's next ceiling. */
function isWithoutStamps(thrown: unknown): boolean {
  return thrown instanceof EngineError && thrown.code === 'refused';
}
