/**
 * Runs command handlers on given states instead of the local store. A write runs on the state that its proposal builds
 * on, and a read on the state that the replicas have returned.
 *
 * Invariants:
 * - Handlers are synchronous, so all share one view. `begin` replaces the view's contents.
 * - Commands that cannot take effect are dropped together with all their effects, by `dropped`.
 */

import { retryMs } from '../background/retry.ts';
import { copyInto } from '../util/bytes.ts';
import { DamagedError } from '../util/byte-cursor.ts';
import { EngineError, isCorruption } from '../engine/engine-error.ts';
import { type Env, sleep } from '../env/env.ts';
import { recurringText } from '../util/recurring-text.ts';
import { tombstoneOf, GivenRows, markOfState, modifiedOf, stateAfter } from '../keyspace/state/given-rows.ts';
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
import { scanAll } from '../keyspace/cells/element-scan.ts';
import { LeavesPath } from '../keyspace/cells/long-host.ts';
import type { LongWrite } from '../keyspace/cells/long-write.ts';
import { stateToUpload, type Upload } from '../keyspace/state/row-upload.ts';
import type { Elements } from '../keyspace/cells/elements.ts';
import { isRowChanged, type Row, type RowMark } from '../keyspace/rows/row.ts';
import type { Args } from '../commands/args.ts';
import { LongPaths } from './long-paths.ts';
import { traceable } from '../repl/lineage/traceable.ts';
import type { AnyCommand, Client } from '../dispatch/client.ts';
import type { Following } from '../dispatch/following.ts';
import { asFault, checkArguments, checkReply, HandlerFault } from '../dispatch/handler-faults.ts';
import type { Collector } from '../dispatch/effects/collector.ts';
import { type Ran, Run, runsOf } from '../dispatch/effects/run.ts';
import { CommandError } from '../commands/errors.ts';
import { DAMAGED_ROW, IN_PARTS, NO_QUORUM, NOT_WHOLE, OTHER_ROWS } from '../commands/errors-cluster.ts';
import { ErrorReply, NULL_ARRAY, OK, ownBytes, type Reply } from '../commands/reply.ts';
import { expiredNote, type NotifyFeed } from '../dispatch/pubsub/notify-feed.ts';
import { WholeWanted } from '../dispatch/scripts/script-wholes.ts';
import { hasStreams, StreamedBulk } from '../commands/streamed-bulk.ts';
import { LargeValues } from './large-values.ts';
import { NO_UPLOADS } from './write-in-parts.ts';
import { applyPolicyTtl, type RowPolicies, NO_ROW_POLICIES } from '../keyspace/state/row-policies.ts';
import { isPlainKey } from './plain-keys.ts';
import { WatchedStreams } from './watched-streams.ts';
import { TimeLimit } from './time-limit.ts';
import type { Machine } from '../dispatch/machine.ts';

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
  readonly ran: Ran;
  readonly writes: Writes;
  /** The new values that are too large for one message, and must be uploaded to their replicas (large-values.ts). */
  readonly uploads: ReadonlyMap<RowName, Upload>;
}

/** The same for commands on one key. `state` is the one that they were given if they have changed nothing. */
export interface RanOnRow<R extends Ran> {
  readonly ran: R;
  readonly state: Uint8Array | undefined;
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
  readonly long?: LongWrite | undefined;
  /** See `LongPaths`. */
  readonly mayReadAtOnce?: boolean;
  /** If set, the commands end with the error IN_PARTS unless each has run just as it would alone. */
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

const NO_OPTIONS: RowsOptions = {};
const TOO_LONG_FOR_PATH = new ErrorReply(IN_PARTS);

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

/** Runs a plain SET (see `RowHandler.isPlainSet`) without the view, because it is by far the most frequent write. */
function runPlainSet({ bytes, starts, ends }: Args, modified: Version): RanOnRow<Run> {
  const start = starts[2] as number;
  const end = ends[2] as number;
  const state = newRowState({ type: rowType.STRING, expiresAtMs: 0, modified }, end - start);
  copyInto(state, state.length - (end - start), bytes, start, end);
  const ran = new Run(OK);
  ran.changes = 1;
  return { ran, state };
}

/** The parts of the server that `RowHandler` needs. */
export interface HandlingServer {
  readonly env: Pick<Env, 'clock' | 'timers' | 'log'>;
  readonly keyspace: Keyspace;
  readonly notify: NotifyFeed;
  readonly following: Following;
  readonly collector: Collector;
  readonly machine: Pick<Machine, 'cpu'>;
}

export class RowHandler {
  readonly view: GivenView;
  readonly large: LargeValues;
  readonly given: GivenRows;
  readonly watchedStreams: WatchedStreams;
  /** Set if the last command queried a whole database, as KEYS in a script does. This node cannot answer that alone. */
  wanted: WholeWanted | undefined = undefined;
  private readonly policies: RowPolicies;
  private readonly longPaths: LongPaths;
  private readonly timeLimit: TimeLimit;
  /**
   * Whether the last command threw an exception, in which case its changes are discarded. It stays false for a script
   * that writes and then returns an error.
   */
  private threw = false;
  /**
   * Set after an unexpected exception in a handler (handler-faults.ts), or if a command is too long for its path. The changes of all commands since `begin` are
   * then discarded, and this error is the reply.
   */
  private fault: ErrorReply | undefined = undefined;
  /** The total size of all replies since `begin`, and the time that their handlers took. */
  private replyBytes = 0;
  private workUs = 0;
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
    this.large = new LargeValues(keyspace, copyThreshold);
    this.timeLimit = new TimeLimit(server.machine, server.env.clock);
    this.longPaths = new LongPaths(keyspace, this.given, this.timeLimit);
    this.watchedStreams = watchedStreams;
    this.server = server;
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
    const { rows, rowCount } = this.view;
    for (let i = 0; i < rowCount; i++) if ((rows[i] as Row).dirty) return true;
    return false;
  }

  /** Whether unrelated commands may share a view. Policies, links and some notifications are applied only at its end. */
  get maySpanClients(): boolean {
    const { keyspace, notify, following } = this.server;
    return !this.policies.shapesWrites && !keyspace.linkedKeys.isOn && !notify.isActive && !following.isOn;
  }

  /**
   * Resets the view for a new run of one or more commands. The caller then puts the keys' states into `given`, and
   * calls `run` for each command.
   */
  begin(database: number, mayStream = false): void {
    this.given.clear();
    this.wanted = undefined;
    this.view.long = this.longPaths.write = undefined;
    this.fault = undefined;
    this.replyBytes = this.workUs = 0;
    budget.begin();
    this.view.begin(database, this.server.env.clock.wallMs());
    this.view.mayStream = mayStream;
  }

  /** Runs the handler on the given rows. Errors are returned as replies. Missing rows are listed in `given.missed`. */
  run(call: RowCommand, client: Client): Run {
    const { view } = this;
    const { following, env } = this.server;
    const run = new Run();
    const startUs = env.clock.monotonicUs();
    view.database = call.database;
    view.expiryMs = following.expiryMs(client, call.command, view.nowMs);
    run.reply = this.replyOf(run, call, client, startUs);
    this.workUs += run.workUs = env.clock.monotonicUs() - startUs;
    return this.fault === undefined ? run : this.dropped(this.fault);
  }

  /** Like `run`, for the commands of an EXEC. */
  runEach(calls: readonly RowCommand[], client: Client): Ran {
    const runs: Run[] = [];
    for (const call of calls) {
      const run = this.run(call, client);
      if (this.fault !== undefined) return run;
      runs.push(run);
    }
    return runs;
  }

  /** Takes the place of all runs since `begin`. Only their time is left, for the slow log. */
  dropped(error: ErrorReply | string): Run {
    this.view.closeStreams();
    const run = new Run(typeof error === 'string' ? new ErrorReply(error) : error);
    run.workUs = this.workUs;
    return run;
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

  private replyOf(run: Run, { command, args }: RowCommand, { context }: Client, startUs: number): Reply {
    this.threw = false;
    budget.isOn = true;
    try {
      this.view.long?.checkTime?.(startUs);
      checkArguments(args);
      const reply = this.server.collector.run(run, this.view, command, args, context, 'queues') as Reply;
      this.replyBytes = checkReply(reply, this.replyBytes);
      return reply;
    } catch (thrown) {
      this.threw = true;
      this.view.closeStreams();
      if (thrown instanceof LeavesPath) return (this.fault = TOO_LONG_FOR_PATH);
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

  /**
   * Handles an exception from a handler. For an unexpected exception, discards the changes of all commands since
   * `begin` and returns an error reply. An expected exception, such as `Miss`, is thrown again.
   */
  private abandon(thrown: unknown, command: string): ErrorReply {
    const fault = asFault(thrown, command, this.server.env.log);
    if (!(fault instanceof HandlerFault)) throw thrown;
    return (this.fault = fault.reply);
  }

  private missIfDamaged(thrown: unknown): unknown {
    return isCorruption(thrown) ? new DamagedCopy(() => sleep(this.server.env.timers, retryMs.STEP)) : thrown;
  }

  /**
   * Runs one command on one row, as a write if `ballot` is given. `isEventual` marks an eventual write, which is not
   * turned into an upload as long as it fits into one message.
   *
   * The state of a large collection may be a delta against this node's copy (keyspace/state/row-delta.ts). The call may
   * then throw `Miss`, and the caller must repeat it once the data is loaded.
   */
  runOnRow(
    call: RowCommand,
    client: Client,
    row: RowName,
    state: Uint8Array | undefined,
    ballot?: Version,
    isEventual = false,
  ): RanOnRow<Run> {
    if (ballot !== undefined && this.isPlainSet(call)) return runPlainSet(call.args, ballot);
    const mayStream =
      ballot === undefined
        ? call.mayStream === true
        : call.command.runs === undefined &&
          call.command.access !== 'read' &&
          this.large.isLongString(state, isEventual);
    this.begin(call.database, mayStream);
    this.given.cells = call.cells;
    this.given.isEventual = isEventual;
    this.given.give(row, state);
    // The caller of a plain read has asked `isLong`.
    if (ballot !== undefined) this.watchLength();
    const ran = this.run(call, client);
    // The reply of a proposal may be kept or sent to another node, which a stream cannot be.
    const error = this.obstacle() ?? (ballot !== undefined && ran.reply instanceof StreamedBulk ? IN_PARTS : undefined);
    if (error !== undefined) return { ran: this.dropped(error), state };
    if (this.threw) ran.dropChanges();
    return ballot === undefined || this.threw ? { ran, state } : this.become(row, state, ballot, ran, isEventual);
  }

  /** Returns the error that drops commands on one key, if there is one. */
  private obstacle(): ErrorReply | string | undefined {
    if (this.fault !== undefined) return this.fault;
    return this.wanted !== undefined || this.given.missed !== undefined ? OTHER_ROWS : undefined;
  }

  /** Keeps a long command from running in one tick (long-paths.ts). The caller must then check `needsParts`. */
  watchLength({ long, mayReadAtOnce = false }: RowsOptions = NO_OPTIONS): void {
    const { longPaths } = this;
    longPaths.write = long;
    longPaths.mayReadAtOnce = mayReadAtOnce;
    this.view.long = longPaths;
    this.timeLimit.clear();
  }

  /** Whether all commands since `begin` must be discarded, and run as a transaction in parts. */
  get needsParts(): boolean {
    return this.fault === TOO_LONG_FOR_PATH;
  }

  /**
   * Whether the command is a SET whose new state depends only on its arguments: no options, policies or notifications.
   */
  isPlainSet({ command, args }: RowCommand): boolean {
    if (command.isPlainWithTwo !== true || args.count !== 3 || args.length(2) > MAX_INLINE_BYTES) return false;
    return isPlainKey(this.server, !this.policies.shapesWrites, args);
  }

  /** Applies the staged changes to `state`, or drops the commands if the new state cannot be built or sent. */
  private become<R extends Ran>(
    row: RowName,
    state: Uint8Array | undefined,
    ballot: Version,
    ran: R,
    isEventual = false,
  ): RanOnRow<R | Run> {
    const large = this.sealLinkedRows() ?? this.large.toUpload(this.view, this.given, isEventual);
    if (large instanceof ErrorReply) return { ran: this.dropped(large), state };
    if (large.length > 0) return { ran: this.dropped(IN_PARTS), state };
    let after: Uint8Array | undefined;
    try {
      after = this.after(row, state, ballot, ran);
    } catch (thrown) {
      if (isWithoutStamps(thrown)) return { ran: this.dropped(NO_QUORUM), state };
      throw thrown;
    }
    if (after !== state && !isSendable(after)) return { ran: this.dropped(this.large.tooLarge()), state };
    // The elements of a large collection are in the engine's memory, which is valid only until the tick ends.
    if (isDelta(state)) ownReplies(ran);
    return { ran, state: after === state || this.watchedStreams.has(row) ? after : traceable(after, ballot) };
  }

  /**
   * Runs the commands of an EXEC on their only key. They end with a null array if the key has changed since WATCH, and with
   * the error OTHER_ROWS if one needs other keys.
   */
  runAll(
    calls: readonly RowCommand[],
    marks: readonly RowMark[],
    client: Client,
    row: RowName,
    state: Uint8Array | undefined,
    ballot: Version,
  ): RanOnRow<Ran> {
    this.begin(calls[0]?.database ?? 0);
    this.given.give(row, state);
    if (marks.length > 0) {
      const now = markOfState(state, this.view.nowMs);
      if (marks.some((then) => isRowChanged(then, now))) return { ran: new Run(NULL_ARRAY), state };
    }
    this.watchLength();
    const ran = this.runEach(calls, client);
    const error = this.obstacle();
    return error === undefined ? this.become(row, state, ballot, ran) : { ran: this.dropped(error), state };
  }

  /**
   * Runs the commands of a transaction. Returns their runs, whose replies are copies, and the new states of the keys. If the commands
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
    options: RowsOptions,
  ): RanRows | { readonly missed: ReadonlySet<RowName> } {
    const { guess, cells, fetch, isOptional = false, clients, endsAfter } = options;
    const only = fetch !== undefined && calls.length === 1 ? calls[0] : undefined;
    this.begin(calls[0]?.database ?? 0, only?.mayStream === true && only.command.runs === undefined);
    const { view, given } = this;
    for (const [row, state] of states) given.give(row, state);
    given.guess = guess;
    given.cells = cells;
    this.watchLength(options);
    const runs: Run[] = [];
    const refused = (error?: ErrorReply): RanRows => ({
      ran: this.dropped(isOptional || error === undefined ? IN_PARTS : error),
      writes: new Map(),
      uploads: NO_UPLOADS,
    });
    for (const call of calls) {
      const isRead = call.command.access === 'read';
      if (isOptional) view.mayStream = call.command.runs === undefined;
      view.database = call.database;
      if (isOptional && this.isLongInView(call)) return refused();
      const run = this.run(call, clients?.[runs.length] ?? client);
      runs.push(run);
      if (this.wanted !== undefined) throw this.wanted;
      if (given.missed !== undefined) {
        view.closeStreams();
        return { missed: given.missed };
      }
      const { fault } = this;
      if (fault !== undefined) return refused(fault);
      // A write that throws may have staged changes, which cannot be discarded without those of the others.
      if (isOptional && (hasStreams(run.reply) || (this.threw && !isRead && calls.length > 1))) return refused();
      if (endsAfter?.(runs.length) === true) break;
    }
    const writes = new Map<RowName, Uint8Array | undefined>();
    if (calls.length === 1 && this.threw) {
      runs[0]?.dropChanges();
      return { ran: ownReplies(runs), writes, uploads: NO_UPLOADS };
    }
    const large = this.sealLinkedRows() ?? this.large.toUpload(view, given);
    if (large instanceof ErrorReply) return refused(large);
    if (large.length > 0 && fetch === undefined) return refused();
    const uploads = large.length === 0 ? NO_UPLOADS : uploadsOf(view, large, calls);
    let bytes = 0;
    for (let i = 0; i < view.rowCount; i++) {
      const row = view.rows[i] as Row;
      if (!row.dirty && !row.expired) continue;
      const name = recurringText(row.head, 0, row.headLength);
      const before = given.stateOf(name);
      const after = this.afterRow(row, name, before, ballot, runs, uploads.has(name));
      if (after === before) continue;
      writes.set(name, after);
      bytes += after?.length ?? 0;
    }
    if (bytes > MAX_STATE_BYTES) return refused(this.large.tooLarge());
    return { ran: ownReplies(runs), writes, uploads };
  }

  /** Derives the entries of the linked rows that the commands have changed. Returns an error if that is refused. */
  private sealLinkedRows(): ErrorReply | undefined {
    const { view } = this;
    try {
      for (let i = 0; i < view.rowCount; i++) {
        const row = view.rows[i] as Row;
        if (row.link === undefined) continue;
        applyPolicyTtl(this.policies, row, view.nowMs);
        this.server.keyspace.sealLinked(view, row);
      }
      return undefined;
    } catch (thrown) {
      const error = isWithoutStamps(thrown) ? new ErrorReply(NO_QUORUM) : errorOf(thrown);
      if (error === undefined) throw this.missIfDamaged(thrown);
      return error;
    }
  }

  /** Returns the new state of the only given row. */
  private after(name: RowName, state: Uint8Array | undefined, ballot: Version, ran: Ran): Uint8Array | undefined {
    const { rows, rowCount } = this.view;
    for (let i = 0; i < rowCount; i++) {
      const after = this.afterRow(rows[i] as Row, name, state, ballot, ran);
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
    ran: Ran,
    isUploaded = false,
  ): Uint8Array | undefined {
    const { view } = this;
    if (!row.dirty) {
      const { following, notify } = this.server;
      if (!row.expired || state === undefined || following.isOn) return state;
      if (notify.isActive) runsOf(ran)[0]?.addFirstNote(expiredNote(view, row));
      return tombstoneOf(state);
    }
    applyPolicyTtl(this.policies, row, view.nowMs);
    if (isUploaded) {
      const modified = row.isSeen ? ballot : modifiedOf(state);
      return stateToUpload({ type: row.storedType, expiresAtMs: row.expiresAtMs, modified }, row.elements as Elements);
    }
    view.detach(row);
    return stateAfter(view, row, state, ballot, this.policies.dotOf(name));
  }
}

/** Copies the replies, so that they refer to no memory that will be reused. */
export function ownReplies<R extends Ran>(ran: R): R {
  for (const run of runsOf(ran)) run.reply = ownBytes(run.reply);
  return ran;
}

/** An upload refers to a command's argument instead of copying it only if the value has at least this many bytes. */
const MIN_SHARED_BYTES = 64;

/**
 * Returns the upload of each row. Its elements point into the commands'
 * arguments where possible, instead of being copied.
 */
function uploadsOf(view: GivenView, rows: readonly Row[], calls: readonly RowCommand[]): ReadonlyMap<RowName, Upload> {
  const buffers = new Set(calls.map(({ args }) => args.bytes.buffer));
  const isArgument = (bytes: Uint8Array): boolean => bytes.length >= MIN_SHARED_BYTES && buffers.has(bytes.buffer);
  return new Map(
    rows.map((row) => {
      const elements = row.elements as Elements;
      const isAsWritten = row.isWrittenAhead && elements.staged.length + elements.dropped.length === 0;
      const upload = {
        open: () => scanAll(elements, { isLasting: isArgument, rests: true }),
        cells: isAsWritten ? view.cellsAheadOf(row) : undefined,
      };
      return [recurringText(row.head, 0, row.headLength), upload];
    }),
  );
}

/**
 * Whether the exception means that the HLC refused to issue a timestamp, because it could not write its next upper
 * bound to disk.
 */
function isWithoutStamps(thrown: unknown): boolean {
  return thrown instanceof EngineError && thrown.code === 'refused';
}
