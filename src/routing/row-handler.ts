/**
 * Runs command handlers on given states instead of the local store. A write runs on the state that its proposal builds
 * on, and a read on the state that the replicas have returned.
 *
 * Invariant: handlers are synchronous, so all share one view. Each run replaces the view's contents.
 */

import { retryMs } from '../background/retry.ts';
import { pushAll } from '../util/arrays.ts';
import { copyInto } from '../util/bytes.ts';
import { DamagedError } from '../util/byte-cursor.ts';
import { EngineError, isCorruption } from '../engine/engine-error.ts';
import { type Env, sleep } from '../env/env.ts';
import { recurringText } from '../util/recurring-text.ts';
import { tombstoneOf, GivenRows, markOfState, stateAfter } from '../keyspace/state/given-rows.ts';
import type { Keyspace } from '../keyspace/rows/keyspace.ts';
import { budget } from '../util/budget.ts';
import { Miss } from '../keyspace/rows/miss.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import type { Writes } from '../repl/transactions/row-op.ts';
import { isSendable } from '../keyspace/state/row-delta.ts';
import { isDelta, MAX_STATE_BYTES, newRowState } from '../keyspace/state/row-state.ts';
import { MAX_INLINE_BYTES, rowType } from '../keyspace/rows/head.ts';
import type { Guess } from '../repl/transactions/row-guesses.ts';
import type { Lacking } from '../repl/transactions/transaction-run.ts';
import type { Version } from '../keyspace/versions/version.ts';
import { type GivenCells, WholeDatabase } from '../keyspace/rows/row-source.ts';
import { CellsElsewhere, GivenView } from '../keyspace/state/given-view.ts';
import { scanToUpload, stateToUpload, type Upload } from '../keyspace/state/row-upload.ts';
import type { Elements } from '../keyspace/cells/elements.ts';
import { isRowChanged, type Row, type RowMark } from '../keyspace/rows/row.ts';
import type { Args } from '../commands/args.ts';
import { AskingForParts, type LockedWork } from './long-work.ts';
import { traceable } from '../repl/lineage/traceable.ts';
import type { AnyCommand, Client, ClientContext } from '../dispatch/client.ts';
import type { Following } from '../dispatch/following.ts';
import { asFault, checkArguments, checkReply, HandlerFault } from '../dispatch/handler-faults.ts';
import type { CommandObserver } from '../dispatch/observe/observer.ts';
import { CommandError } from '../commands/errors.ts';
import { DAMAGED_ROW, IN_PARTS, NO_QUORUM, NOT_WHOLE, notAtomic, OTHER_ROWS } from '../commands/errors-cluster.ts';
import { ErrorReply, NULL_ARRAY, OK, ownBytes, type Reply } from '../commands/reply.ts';
import { NO_NOTES, type Note } from '../dispatch/pubsub/notify-events.ts';
import { expiredNote, type NotifyFeed } from '../dispatch/pubsub/notify-feed.ts';
import { WholeWanted } from '../dispatch/scripts/script-wholes.ts';
import { inOneGo } from '../commands/sliced.ts';
import { hasStreams, StreamedBulk } from '../commands/streamed-bulk.ts';
import { LargeValues } from './large-values.ts';
import { NO_UPLOADS } from './value-transfers.ts';
import { type RowPolicies, NO_ROW_POLICIES } from '../keyspace/state/row-policies.ts';
import { isPlainKey } from './plain-keys.ts';
import { WatchedStreams } from './watched-streams.ts';

/** A command with its arguments and the logical database that it runs in. */
export interface RowCommand {
  readonly command: AnyCommand;
  readonly args: Args;
  readonly database: number;
  /** Whether the reply of a read may be streamed (commands/streamed-bulk.ts). */
  readonly mayStream?: boolean;
  /** The snapshots of large collections on which a read runs. */
  readonly cells?: GivenCells | undefined;
}

/** States of rows by their names. */
export type States = ReadonlyMap<RowName, Uint8Array | undefined>;

/** What the commands of a transaction have produced. */
export interface RanRows {
  readonly replies: readonly Reply[];
  readonly writes: Writes;
  /** The new values that are too large for one message, and must be uploaded to their replicas (large-values.ts). */
  readonly uploads: ReadonlyMap<RowName, Upload>;
}

/** How the commands of a transaction run. */
export interface RowsOptions {
  /** Returns a speculative state for a key that the transaction has not locked (repl/transactions/row-guesses.ts). */
  readonly guess?: Guess | undefined;
  /** The elements of the large collections that this node lacks. The caller must discard an incomplete run. */
  readonly cells?: GivenCells | undefined;
  /**
   * Fetches the elements of a large value whose state was passed in without them. It is set only for a transaction that
   * can move values which are too large for one message (large-values.ts).
   */
  readonly fetch?: ((row: RowName) => Promise<void>) | undefined;
  /** It is set together with `fetch`. */
  readonly longWork?: LockedWork | undefined;
  /** If set, all commands get the error IN_PARTS unless each has run just as it would alone. */
  readonly isOptional?: boolean;
  /** The client of each command, if they are not all of one. */
  readonly clients?: readonly Client[] | undefined;
  /** If it returns true for the number of commands that have run, the others are left out. */
  readonly endsAfter?: ((count: number) => boolean) | undefined;
}

/**
 * The smallest state of a collection whose read may be spread over several ticks. A smaller state has too few elements
 * to need that.
 */
export const MIN_LARGE_BYTES = 8192;

function hasLarge(states: States): boolean {
  for (const state of states.values()) {
    if (state !== undefined && (state.length >= MIN_LARGE_BYTES || isDelta(state))) return true;
  }
  return false;
}

/**
 * Thrown if elements of a large collection are in a damaged SSTable of this node. The exception discards the whole
 * attempt, since an ordinary command error would let the rest of an EXEC commit. A read then gets the elements from
 * other replicas. A write is retried until the SSTable is repaired or the deadline passes.
 */
export class DamagedCopy extends Miss {}

/** Converts an exception to an error reply, if the command or its data caused it. Returns undefined otherwise. */
export function errorOf(thrown: unknown): ErrorReply | undefined {
  if (thrown instanceof CommandError) return thrown.reply;
  return thrown instanceof DamagedError ? new ErrorReply(DAMAGED_ROW) : undefined;
}

/** Returns the state that `SET key value` produces, without options or policies (see `RowHandler.isPlainSet`). */
export function plainState({ bytes, starts, ends }: Args, modified: Version): Uint8Array {
  const start = starts[2] as number;
  const end = ends[2] as number;
  const state = newRowState({ type: rowType.STRING, expiresAtMs: 0, modified }, end - start);
  copyInto(state, state.length - (end - start), bytes, start, end);
  return state;
}

/** The parts of the server that `RowHandler` needs. */
export interface HandlingServer {
  readonly env: Pick<Env, 'clock' | 'timers' | 'log'>;
  readonly keyspace: Keyspace;
  readonly notify: NotifyFeed;
  readonly following: Following;
  readonly observer: Pick<CommandObserver, 'worked'>;
}

export class RowHandler {
  readonly view: GivenView;
  readonly large: LargeValues;
  readonly given: GivenRows;
  readonly watchedStreams: WatchedStreams;
  /** Set if the last command queried a whole database, as KEYS in a script does. This node cannot answer that alone. */
  wanted: WholeWanted | undefined = undefined;
  /** The key's new state, after `runOnRow` or `runAll` has been called with a ballot. */
  state: Uint8Array | undefined = undefined;
  private readonly policies: RowPolicies;
  private readonly asksForParts: AskingForParts;
  /**
   * The keyspace notifications and other messages that commands have produced since `begin`. They are published once
   * the commands have taken effect.
   */
  notes: readonly Note[] = NO_NOTES;
  /**
   * Whether the last command threw an exception, in which case its changes are discarded. It stays false for a script
   * that writes and then returns an error.
   */
  private threw = false;
  /**
   * Set after an unexpected exception in a handler (handler-faults.ts). The changes of all commands since `begin` are
   * then discarded, and this error is the reply.
   */
  private fault: ErrorReply | undefined = undefined;
  /** The total size of all replies since `begin`. */
  private replyBytes = 0;
  readonly server: HandlingServer;

  /** `copyThreshold` returns the value of `cluster-copy-threshold`. */
  constructor(
    server: HandlingServer,
    copyThreshold = (): number => Infinity,
    policies = NO_ROW_POLICIES,
    watchedStreams = new WatchedStreams(server.env.clock),
  ) {
    const { keyspace } = server;
    this.policies = policies;
    this.given = new GivenRows(policies);
    this.view = new GivenView(keyspace, keyspace.store, this.given);
    this.large = new LargeValues(keyspace.features, copyThreshold);
    this.asksForParts = new AskingForParts(keyspace.features);
    this.watchedStreams = watchedStreams;
    this.server = server;
  }

  /** Publishes the notifications of a run that has taken effect. */
  publish(notes: readonly Note[]): void {
    if (notes.length > 0) this.server.notify.publish(notes);
  }

  /** Whether the last run found an expired key that has to be deleted. */
  get metExpired(): boolean {
    if (this.server.following.isOn) return false;
    const { rows, rowCount } = this.view;
    for (let i = 0; i < rowCount; i++) if ((rows[i] as Row).expired) return true;
    return false;
  }

  /** Whether the commands since `begin` have changed a key. */
  get hasStaged(): boolean {
    return this.stagedRows > 0;
  }

  get stagedRows(): number {
    const { rows, rowCount } = this.view;
    let staged = 0;
    for (let i = 0; i < rowCount; i++) if ((rows[i] as Row).dirty) staged++;
    return staged;
  }

  /** Whether unrelated commands may share a view. Policies, links and some notifications are applied only at its end. */
  get maySpanClients(): boolean {
    const { keyspace, notify, following } = this.server;
    return !this.policies.shapesWrites && !keyspace.linkedKeys.isOn && !notify.isActive && !following.isOn;
  }

  /**
   * Resets the view for a new run of one or more commands. The caller then puts the keys' states into `given`, and
   * calls `reply` for each command.
   */
  begin(database: number, mayStream = false): void {
    this.given.clear();
    this.wanted = undefined;
    this.asksForParts.hasAsked = false;
    this.notes = NO_NOTES;
    this.fault = undefined;
    this.replyBytes = 0;
    budget.begin();
    this.view.begin(database, this.server.env.clock.wallMs());
    this.view.mayStream = mayStream;
  }

  /** Runs the handler on the given rows. Errors are returned as replies. Missing rows are listed in `given.missed`. */
  reply(command: AnyCommand, args: Args, context: ClientContext): Reply {
    const { notify, following } = this.server;
    this.view.expiryMs = following.expiryMs(context.client, command, this.view.nowMs);
    // An earlier command that was aborted by an exception may have left notifications behind.
    notify.clear();
    const before = notify.isActive ? notify.mark(this.view) : undefined;
    const reply = this.replyOf(command, args, context);
    if (before !== undefined) notify.collect(this.view, command, args, before);
    const told = notify.take();
    const { notes } = this;
    // Drop the notifications if the commands' changes are discarded, or if the commands will run again with more data.
    if (this.given.missed !== undefined || this.wanted !== undefined || this.fault !== undefined) this.notes = NO_NOTES;
    else if (notes.length > 0) pushAll(notes as Note[], told);
    else if (told.length > 0) this.notes = told;
    return reply;
  }

  /** Whether the read visits so many elements that it should run over several ticks (long-read.ts). Throws `Miss`. */
  isLong(call: RowCommand, states: States): boolean {
    const { command, database } = call;
    if (command.run === undefined) return true;
    if (command.isLong === undefined || !hasLarge(states)) return false;
    this.begin(database);
    this.given.cells = call.cells;
    for (const [row, state] of states) this.given.give(row, state);
    return this.isLongInView(call);
  }

  private isLongInView({ command, args }: RowCommand): boolean {
    try {
      return command.isLong?.(this.view, args) === true;
    } catch (thrown) {
      if (thrown instanceof Miss && this.given.missed === undefined) throw thrown;
      // The error can be ignored here. The command then runs in a single tick, hits the same error, and reports it.
      return false;
    }
  }

  private replyOf(command: AnyCommand, args: Args, context: ClientContext): Reply {
    this.threw = false;
    budget.isOn = true;
    try {
      checkArguments(args);
      const reply = this.runHandler(command, args, context);
      this.replyBytes = checkReply(reply, this.replyBytes);
      return reply;
    } catch (thrown) {
      this.threw = true;
      this.view.closeStreams();
      if (this.isVoid(thrown)) return null;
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
      budget.isOn = false;
    }
  }

  /** Whether the exception means nothing, because the run has read elements that are not fetched yet. */
  private isVoid(thrown: unknown): boolean {
    return this.given.cells?.isIncomplete === true && !(thrown instanceof Miss);
  }

  private runHandler(command: AnyCommand, args: Args, context: ClientContext): Reply {
    if (command.run !== undefined) return command.run(this.view, args, context) as Reply;
    const slices = command.runSliced?.(this.view, args, context);
    return slices === undefined ? new ErrorReply(notAtomic(command.name)) : inOneGo(slices);
  }

  /**
   * Handles an exception from a handler. For an unexpected exception, discards the changes of all commands since
   * `begin` and returns an error reply. An expected exception, such as `Miss`, is thrown again.
   */
  private abandon(thrown: unknown, command: string): ErrorReply {
    const fault = asFault(thrown, command, this.server.env.log);
    if (!(fault instanceof HandlerFault)) throw thrown;
    this.notes = NO_NOTES;
    return (this.fault = fault.reply);
  }

  private missIfDamaged(thrown: unknown): unknown {
    return isCorruption(thrown) ? new DamagedCopy(() => sleep(this.server.env.timers, retryMs.STEP)) : thrown;
  }

  /**
   * Runs one command on one row. If `ballot` is given, the row's new state is left in `this.state`. `isEventual` marks
   * an eventual write, which is not turned into an upload as long as it fits into one message.
   *
   * The state of a large collection may be a delta against this node's copy (keyspace/state/row-delta.ts). The call may
   * then throw `Miss`, and the caller must repeat it once the data is loaded.
   */
  runOnRow(
    call: RowCommand,
    context: ClientContext,
    row: RowName,
    state: Uint8Array | undefined,
    ballot?: Version,
    isEventual = false,
  ): Reply {
    if (ballot !== undefined && this.isPlainSet(call)) return this.runPlainSet(call.args, ballot);
    const mayStream =
      ballot === undefined
        ? call.mayStream === true
        : call.command.runs === undefined &&
          call.command.access !== 'read' &&
          this.large.isLongString(state, isEventual);
    this.begin(call.database, mayStream);
    this.given.cells = call.cells;
    this.given.give(row, state);
    this.allowLongWork(call);
    const reply = this.reply(call.command, call.args, context);
    this.state = state;
    if (this.needsParts) return this.inParts();
    if (this.wanted !== undefined) return new ErrorReply(OTHER_ROWS);
    if (ballot === undefined || this.threw) return reply;
    if (!(reply instanceof StreamedBulk)) return this.become(row, state, ballot, reply, isEventual);
    // The reply of a proposal may be kept or sent to another node, which a stream cannot be.
    reply.close();
    return this.inParts();
  }

  private allowLongWork({ command }: RowCommand, longWork?: LockedWork): void {
    if (command.spansTicks === true) this.view.longWork = longWork ?? this.asksForParts;
    else this.allowNestedWork(longWork);
  }

  /** Lets the commands of a script or an EXEC ask for time (long-work.ts). The caller must then check `needsParts`. */
  allowNestedWork(longWork?: LockedWork): void {
    this.view.longWork = (longWork ?? this.asksForParts).inside;
  }

  /** Whether all commands since `begin` must be discarded, and run as a transaction in parts. */
  get needsParts(): boolean {
    return this.asksForParts.hasAsked;
  }

  private inParts(): ErrorReply {
    this.notes = NO_NOTES;
    return new ErrorReply(IN_PARTS);
  }

  /**
   * Whether the command is a SET whose new state depends only on its arguments: no options, policies or notifications.
   */
  isPlainSet({ command, args }: RowCommand): boolean {
    if (command.isPlainWithTwo !== true || args.count !== 3 || args.length(2) > MAX_INLINE_BYTES) return false;
    return isPlainKey(this.server, !this.policies.shapesWrites, args);
  }

  /** Runs a plain SET without the view, because it is by far the most frequent write. */
  private runPlainSet(args: Args, modified: Version): Reply {
    this.state = plainState(args, modified);
    this.wanted = undefined;
    this.notes = NO_NOTES;
    return OK;
  }

  /** Applies the staged changes to `state`. Returns the reply, or an error if the new state cannot be built or sent. */
  private become(
    row: RowName,
    state: Uint8Array | undefined,
    ballot: Version,
    reply: Reply,
    isEventual = false,
  ): Reply {
    const large = this.sealLinkedRows() ?? this.large.toUpload(this.view, this.given, isEventual);
    if (large instanceof ErrorReply || large.length > 0) {
      this.notes = NO_NOTES;
      return large instanceof ErrorReply ? large : new ErrorReply(IN_PARTS);
    }
    let after: Uint8Array | undefined;
    try {
      after = this.after(row, state, ballot);
    } catch (thrown) {
      if (isWithoutStamps(thrown)) return new ErrorReply(NO_QUORUM);
      throw thrown;
    }
    if (after !== state && !isSendable(after)) {
      this.notes = NO_NOTES;
      return this.large.tooLarge();
    }
    this.state = after === state || this.watchedStreams.has(row) ? after : traceable(after, ballot);
    return reply;
  }

  /**
   * Runs the commands of an EXEC on their only key, and returns their replies. Returns a null array if the key has
   * changed since WATCH, or the error OTHER_ROWS if a command needs other keys. In those two cases nothing changes.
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
    this.allowNestedWork();
    const replies = this.replies(calls, client);
    if (this.fault !== undefined) return replies;
    if (this.needsParts) return this.inParts();
    if (this.wanted !== undefined || this.given.missed !== undefined) {
      this.notes = NO_NOTES;
      return new ErrorReply(OTHER_ROWS);
    }
    return this.become(row, state, ballot, replies);
  }

  /** Like `reply`, for the commands of an EXEC. */
  replies(calls: readonly RowCommand[], client: Client): Reply {
    const replies: Reply[] = [];
    for (const call of calls) {
      replies.push(this.observed(call, client));
      if (this.fault !== undefined) return this.fault;
    }
    return replies;
  }

  /**
   * Runs the commands of a transaction. Returns copies of their replies and the new states of the keys. If the commands
   * first need further keys or data from disk, returns what they lack instead. The new states carry `ballot` as a
   * placeholder version, which is replaced when they are written. Throws `WholeWanted` if a script queries a whole
   * database.
   */
  runRows(
    calls: readonly RowCommand[],
    client: Client,
    states: States,
    ballot: Version,
    options: RowsOptions = {},
  ): RanRows | Lacking {
    try {
      return this.ranRows(calls, client, states, ballot, options);
    } catch (thrown) {
      this.view.closeStreams();
      if (this.isVoid(thrown)) return { load: () => Promise.resolve() };
      const { fetch } = options;
      if (thrown instanceof CellsElsewhere && fetch !== undefined) return { load: () => fetch(thrown.row) };
      const missed = this.missIfDamaged(thrown);
      if (!(missed instanceof Miss)) throw thrown;
      const { load } = missed;
      // An error while loading can be ignored here, because the commands will hit it again when they are retried.
      return { load: () => load().catch(() => undefined) };
    }
  }

  private ranRows(
    calls: readonly RowCommand[],
    client: Client,
    states: States,
    ballot: Version,
    { guess, cells, fetch, longWork, isOptional = false, clients, endsAfter }: RowsOptions,
  ): RanRows | { readonly missed: ReadonlySet<RowName> } {
    const only = fetch !== undefined && calls.length === 1 ? calls[0] : undefined;
    this.begin(calls[0]?.database ?? 0, only?.mayStream === true && only.command.runs === undefined);
    const { view, given } = this;
    for (const [row, state] of states) given.give(row, state);
    given.guess = guess;
    given.cells = cells;
    const replies: Reply[] = [];
    const refused = (error?: ErrorReply): RanRows =>
      this.refused(calls, isOptional || error === undefined ? new ErrorReply(IN_PARTS) : error);
    for (const call of calls) {
      const isRead = call.command.access === 'read';
      if (isOptional) view.mayStream = call.command.runs === undefined;
      view.database = call.database;
      if (isOptional && this.isLongInView(call)) return refused();
      if (calls.length === 1 || isOptional) this.allowLongWork(call, calls.length === 1 ? longWork : undefined);
      else this.allowNestedWork(longWork);
      replies.push(this.observed(call, clients?.[replies.length] ?? client));
      if (this.needsParts) return refused();
      if (this.wanted !== undefined) throw this.wanted;
      if (given.missed !== undefined) {
        view.closeStreams();
        return { missed: given.missed };
      }
      const { fault } = this;
      if (fault !== undefined) return refused(fault);
      // A write that throws may have staged changes, which cannot be discarded without those of the others.
      if (isOptional && (hasStreams(replies.at(-1)) || (this.threw && !isRead && calls.length > 1))) return refused();
      if (endsAfter?.(replies.length) === true) break;
    }
    const writes = new Map<RowName, Uint8Array | undefined>();
    if (calls.length === 1 && this.threw) return { replies: replies.map(ownBytes), writes, uploads: NO_UPLOADS };
    const large = this.sealLinkedRows() ?? this.large.toUpload(view, given);
    if (large instanceof ErrorReply) return refused(large);
    if (large.length > 0 && fetch === undefined) return refused();
    const uploads = large.length === 0 ? NO_UPLOADS : uploadsOf(large, calls);
    let bytes = 0;
    for (let i = 0; i < view.rowCount; i++) {
      const row = view.rows[i] as Row;
      if (!row.dirty && !row.expired) continue;
      const name = recurringText(row.head, 0, row.headLength);
      const before = given.stateOf(name);
      const after = this.afterRow(row, name, before, ballot, uploads.has(name));
      if (after === before) continue;
      writes.set(name, after);
      bytes += after?.length ?? 0;
    }
    if (bytes > MAX_STATE_BYTES) return refused(this.large.tooLarge());
    return { replies: replies.map(ownBytes), writes, uploads };
  }

  /** Discards the changes of a transaction, and gives each of its commands this error. */
  private refused(calls: readonly RowCommand[], error: ErrorReply): RanRows {
    this.view.closeStreams();
    this.notes = NO_NOTES;
    return { replies: calls.map(() => error), writes: new Map(), uploads: NO_UPLOADS };
  }

  /**
   * Runs one command of an EXEC or a transaction, and records its duration at this node. The client's node cannot
   * measure the duration, since it may be another node.
   */
  private observed({ command, args, database }: RowCommand, client: Client): Reply {
    const { env, observer } = this.server;
    const startUs = env.clock.monotonicUs();
    this.view.database = database;
    const reply = this.reply(command, args, client.context);
    observer.worked(client, command, args, env.clock.monotonicUs() - startUs);
    return reply;
  }

  /** Derives the entries of the linked rows that the commands have changed. Returns an error if that is refused. */
  private sealLinkedRows(): ErrorReply | undefined {
    const { view } = this;
    try {
      for (let i = 0; i < view.rowCount; i++) {
        const row = view.rows[i] as Row;
        if (row.link === undefined) continue;
        this.applyTtl(row);
        this.server.keyspace.sealLinked(view, row);
      }
      return undefined;
    } catch (thrown) {
      const error = isWithoutStamps(thrown) ? new ErrorReply(NO_QUORUM) : errorOf(thrown);
      if (error === undefined) throw this.missIfDamaged(thrown);
      return error;
    }
  }

  /** Gives a key that was created or overwritten without a deadline that of its policy. */
  private applyTtl(row: Row): void {
    const { policies } = this;
    if (!policies.shapesWrites || !row.live || !row.isNew || row.expiresAtMs !== 0) return;
    const ttlMs = row.link?.isSealed === true ? 0 : policies.ttlMsOf(recurringText(row.head, 0, row.headLength));
    if (ttlMs > 0) row.expiresAtMs = this.view.nowMs + ttlMs;
  }

  /** Returns the new state of the only given row. */
  private after(name: RowName, state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined {
    const { rows, rowCount } = this.view;
    for (let i = 0; i < rowCount; i++) {
      const after = this.afterRow(rows[i] as Row, name, state, ballot);
      if (after !== state) return after;
    }
    return state;
  }

  /** Returns the new state of a row. Any command that finds an expired key deletes it and publishes `expired`. */
  private afterRow(
    row: Row,
    name: RowName,
    state: Uint8Array | undefined,
    ballot: Version,
    isUploaded = false,
  ): Uint8Array | undefined {
    const { view } = this;
    if (!row.dirty) {
      const { following, notify } = this.server;
      if (!row.expired || state === undefined || following.isOn) return state;
      if (notify.isActive) this.notes = [expiredNote(view, row), ...this.notes];
      return tombstoneOf(state);
    }
    this.applyTtl(row);
    if (isUploaded)
      return stateToUpload(
        { type: row.storedType, expiresAtMs: row.expiresAtMs, modified: ballot },
        row.elements as Elements,
      );
    view.detach(row);
    return stateAfter(view, row, state, ballot, this.policies.dotOf(name));
  }
}

/** An upload refers to a command's argument instead of copying it only if the value has at least this many bytes. */
const MIN_SHARED_BYTES = 64;

/**
 * Returns a function for each row that opens a scan over the elements to upload. The elements point into the commands'
 * arguments where possible, instead of being copied.
 */
function uploadsOf(rows: readonly Row[], calls: readonly RowCommand[]): ReadonlyMap<RowName, Upload> {
  const buffers = new Set(calls.map(({ args }) => args.bytes.buffer));
  const isArgument = (bytes: Uint8Array): boolean => bytes.length >= MIN_SHARED_BYTES && buffers.has(bytes.buffer);
  return new Map(
    rows.map(({ head, headLength, elements }) => [
      recurringText(head, 0, headLength),
      () => scanToUpload(elements as Elements, isArgument),
    ]),
  );
}

/**
 * Whether the exception means that the HLC refused to issue a timestamp, because it could not write its next upper
 * bound to disk.
 */
function isWithoutStamps(thrown: unknown): boolean {
  return thrown instanceof EngineError && thrown.code === 'refused';
}
