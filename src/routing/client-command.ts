/**
 * A single-key command from one of this node's clients, from its start to its reply.
 *
 * ```
 * read    read the key at its level (row-reader.ts), then run the handler; an expired key is deleted by a write
 * write   take the path that route() chooses (route.ts), and run the handler as part of the proposal
 * ```
 *
 * That is if the command runs alone. In a pipeline, a batch may run it instead (pipeline/). A write at a level above
 * `quorum` is confirmed with further replicas before the client is answered (level-runner.ts).
 *
 * Invariant: the command ends exactly once, in `finish`, which hands the reply to the connection.
 */

import { isCorruption, isStorageError } from '../engine/engine-error.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import type { FoundHere, RowRead, RowReader } from '../repl/reads/row-reader.ts';
import type { DirectTask } from '../repl/coordinator/row-tasks.ts';
import type { Forwarder, ForwardTask } from '../repl/forwarding/forward.ts';
import { modifiedOf } from '../keyspace/state/given-rows.ts';
import { endsExpired, type Level, levelText, QUORUM } from '../repl/coordinator/level.ts';
import type { LevelRunner } from '../repl/eventual/level-runner.ts';
import type { SessionToken } from '../repl/eventual/session-token.ts';
import { type OwnRun, withRun } from '../repl/forwarding/own-runs.ts';
import { slotOfRow, type RowName } from '../keyspace/rows/row-name.ts';
import type { ChangeOutcome } from '../repl/register/register-deps.ts';
import { deletedRowState, isDelta, isLockedState } from '../keyspace/state/row-state.ts';
import { type Version, ZERO_VERSION } from '../keyspace/versions/version.ts';
import { isLoaded, Miss } from '../keyspace/rows/miss.ts';
import type { Args } from '../commands/args.ts';
import type { AnyCommand, Client } from '../dispatch/client.ts';
import { isStandIn } from '../dispatch/no-connection.ts';
import type { Publisher } from '../dispatch/effects/publisher.ts';
import { errorTextOf, failedRun, onlyRun, type Ran, Run } from '../dispatch/effects/run.ts';
import type { ServerStats } from '../dispatch/observe/server-stats.ts';
import { ByteReader } from '../util/byte-cursor.ts';
import type { RequestWaits } from '../dispatch/observe/request-waits.ts';
import type { ClusterLevels } from '../dispatch/cluster/cluster-levels.ts';
import type { ClusterTransactions } from './cluster-transactions.ts';
import {
  failureText,
  NOT_STORED,
  notEverywhere,
  OTHER_ROWS,
  readFailureText,
  type Failure,
} from '../commands/errors-cluster.ts';
import { encodeForward, outcomeOnRow } from './codecs/forward-codec.ts';
import { PendingReply, whenSettled } from '../dispatch/pending-reply.ts';
import { ErrorReply, ownBytes, SimpleString } from '../commands/reply.ts';
import { asksForParts } from './large-values.ts';
import type { TransferDeps } from './write-in-parts.ts';
import { discardStreams } from '../commands/streamed-bulk.ts';
import { readInSlices } from './long-read.ts';
import { findOwnOutcome } from './own-outcome.ts';
import type { PendingRunner } from './pending-run.ts';
import type { Order } from '../dispatch/cluster/client-cluster.ts';
import type { Lines, OrderedCommand } from './pipeline/pipeline-order.ts';
import { MAX_VALUE_BYTES } from '../repl/batch/batch-message.ts';
import { DamagedCopy, errorOf, type RowCommand, type RowHandler } from './row-handler.ts';
import { type CommandWrite, type Route, route, type RouteView } from './route.ts';
import type { MemberId } from '../cluster/member.ts';
import type { WriteTask } from '../repl/eventual/write-run.ts';
import type { ScriptTraits } from '../dispatch/scripts/script-traits.ts';
import type { ClusterView } from '../cluster/cluster-view.ts';
import { needsOf } from './codecs/run-codec.ts';

/** How many times a replica that is behind retries a read of a large collection before it goes to the coordinator. */
const MAX_TRIES = 3;

const NOT_RUN = new Run();

/** What a command needs from the node. `ClusterRunner` implements it. */
export interface RunDeps {
  readonly coordinator: Coordinator;
  readonly forwarder: Forwarder;
  readonly handler: RowHandler;
  readonly reader: RowReader;
  readonly levelRunner: LevelRunner;
  readonly pending: PendingRunner | undefined;
  readonly transactions: ClusterTransactions;
  readonly levels: ClusterLevels;
  readonly lines: Lines;
  readonly traits: ScriptTraits;
  readonly routeView: RouteView;
  readonly view: ClusterView;
  readonly transfers: TransferDeps;
  readonly server: { readonly publisher: Publisher; readonly stats: ServerStats; readonly waits: RequestWaits };
  /** Counts the writes of this node's clients that are not answered yet. */
  readonly writes: { underWay: number };
  readonly self: number;
  /** Returns the deadline of a command that starts now, on the coordinator's clock. */
  deadlineMs(): number;
  /** Resolves when other commands have run. */
  readonly rest: () => Promise<void>;
  /** Whether a majority of the key's replicas is healthy. */
  hasMajority(row: RowName): boolean;
  /** Whether the command is known not to write, for example a script with the flag `no-writes`. */
  onlyReads(call: RowCommand): boolean;
  /** The same, or whether it is a script whose source names no write. */
  seemsToRead(call: RowCommand): boolean;
  /** Forwards the read to the key's coordinator. Resolves to undefined if this node is the coordinator. */
  readAtCoordinator(run: ClientCommand): Promise<Run | undefined>;
  /**
   * Runs the command as a transaction. With `isInParts`, that can fetch and upload values which are too large for one
   * message (large-values.ts). Never rejects.
   */
  runAsTransaction(run: ClientCommand, isInParts: boolean): Promise<Run>;
}

export class ClientCommand
  extends PendingReply
  implements CommandWrite, DirectTask, ForwardTask, OrderedCommand, WriteTask
{
  readonly elements = 'here';
  readonly client: Client;
  readonly command: AnyCommand;
  /** A copy of the arguments, because the connection reuses its buffer. */
  readonly args: Args;
  readonly database: number;
  readonly row: RowName;
  deadlineMs: number;
  level: Level = QUORUM;
  /**
   * Set when the fast path has declined the write, or when the write has collided with another write on the fast path.
   */
  isFastPathDeclined = false;
  /** The route that the command took last, for KV.EXPLAIN. Undefined if it has not been routed. */
  lastRoute: Route | undefined = undefined;
  /**
   * When the command arrived. Undefined if this command is part of another one, and so is not counted in the
   * statistics.
   */
  private startUs: number | undefined = undefined;
  needs: ForwardTask['needs'] = undefined;
  /** Whether a large read may run over several ticks (long-read.ts). */
  mayBeLong = false;
  /** Whether the caller accepts a streamed reply (commands/streamed-bulk.ts) from a read. */
  mayStream = false;
  private readonly deps: RunDeps;
  /** The handler's last run. Once the command has ended, the run that counts. */
  result = NOT_RUN;
  private modified: Version = ZERO_VERSION;
  /** The key's state, if the last run found it locked by a transaction. */
  private locked: Uint8Array | undefined = undefined;
  /** Whether the last run was discarded, because its outcome could not be found after a failure (watched-streams.ts). */
  private needsTransaction = false;
  /**
   * The executions of the handler at this node that changed the key. If the outcome of the write is uncertain, the
   * key's recent history is searched for them.
   */
  private runs: OwnRun<Run> | undefined = undefined;
  /** How many reads have found that this node's copy does not have the newest version. */
  private tries = 0;
  /** Whether the key has been read from disk for the fast path. */
  private hasFetched = false;

  constructor(deps: RunDeps, client: Client, command: AnyCommand, args: Args, row: RowName, deadlineMs: number) {
    super();
    this.deps = deps;
    this.client = client;
    this.command = command;
    this.args = args.copy();
    this.database = client.database;
    this.row = row;
    this.deadlineMs = deadlineMs;
  }

  /**
   * Starts the command on behalf of another command, such as an MSET, without regard to the pipeline order. It runs at
   * the level that the client or a policy asks for.
   */
  start(): void {
    this.level = this.deps.levels.levelOf(this.client, this.row, this.isRead);
    this.run();
  }

  /** Starts a client's command that arrived at `startUs`, as soon as the pipeline order allows it. */
  startInOrder(startUs: number, order: Order): void {
    const { deps, client, isRead } = this;
    this.startUs = startUs;
    this.mayBeLong = true;
    this.mayStream = client.connection.takesStreams === true;
    if (!isRead) deps.writes.underWay++;
    this.level = deps.levels.levelOf(client, this.row, isRead);
    deps.lines.add(this, order);
  }

  /**
   * Starts the command as a read or as a write. A caller that has just read the monotonic clock passes it as `nowMs`.
   */
  private run(nowMs?: number): void {
    const { deps, row, level } = this;
    const { levels } = deps;
    const error = levels.levelErrorFor(level, row);
    if (error !== undefined) this.finish(failedRun(error));
    else if (!this.isRead) this.followRoute(nowMs);
    // A quorum read here would only find out again that the key is a large collection of other nodes.
    else if (level === QUORUM && deps.reader.wasElsewhere(row) && !deps.transactions.hasCopy(row))
      void this.readAtCoordinator();
    else this.read();
  }

  get kind(): 'command' {
    return 'command';
  }

  get isRead(): boolean {
    return this.command.access === 'read';
  }

  // --- OrderedCommand ----------------------------------------------------------------------------------------------

  begin(hasWaited: boolean): void {
    if (!hasWaited) {
      this.run((this.startUs as number) / 1_000);
      return;
    }
    const { deps } = this;
    deps.server.waits.note('queue', this.client.id, this.startUs as number);
    // Time spent waiting for earlier commands does not count against the timeout, so the deadline is renewed. It is not
    // renewed if no majority is reachable, because each command of a pipeline would then wait for a full timeout.
    if (this.level !== QUORUM || deps.hasMajority(this.row)) this.deadlineMs = deps.deadlineMs();
    if (this.deadlineMs <= deps.coordinator.nowMs()) this.failed('no-quorum');
    else this.run();
  }

  get rows(): readonly RowName[] {
    return [this.row];
  }

  get batching(): OrderedCommand['batching'] {
    const { level, command, args } = this;
    if (level !== QUORUM || command.run === undefined || args.byteLength >= MAX_VALUE_BYTES) return 'none';
    return this.isOnWatchedStream ? 'transaction' : 'claims';
  }

  /** Whether this is a consumer group command on a stream that a client has lately watched. */
  private get isOnWatchedStream(): boolean {
    return this.deps.handler.watchedStreams.expectsTransaction(this.row, this.command);
  }

  end(ran: Ran): void {
    this.finish(onlyRun(ran));
  }

  // --- ways to run -------------------------------------------------------------------------------------------------

  get session(): SessionToken | undefined {
    return this.client.cluster.sessionAt(this.level);
  }

  get needsNoReplica(): boolean {
    return this.command.siblings !== undefined && this.deps.levels.keepsSiblings(this.row);
  }

  read(): void {
    this.deps.reader.read(this.row, this, (read) => this.found(read));
  }

  /** Makes an eventual write: sends the new value to the replicas without reading the old one. */
  private overwrite(): void {
    const { deps } = this;
    // Run the handler once without using its result, so that invalid arguments are found before anything is sent.
    let run: Run;
    try {
      run = deps.handler.runOnRow(this, this.client, this.row, undefined, ZERO_VERSION, true).ran;
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      // The value needs a stored format that the cluster is still switching on. Try again when that is done.
      void thrown.load().then(() => this.overwrite());
      return;
    }
    const { level, client } = this;
    if (asksForParts(run.reply)) void this.runInParts();
    else if (run.reply instanceof ErrorReply) this.finish(run);
    // The session may have seen a stamp from a node whose clock is ahead. The new write must get a higher stamp, so
    // advance this node's clock first, and fail if that is not possible.
    else if (level.name === 'session' && !deps.levelRunner.follow(client.cluster.session.highest))
      this.failed('no-quorum');
    else deps.levelRunner.write(this.row, this.level, this, this.deadlineMs);
  }

  /** Stores a KV.SET or KV.DEL at this node, which merges it into the key's register as soon as it can. */
  private async writePending(): Promise<void> {
    const { deps, row } = this;
    const stored = await (deps.pending as PendingRunner).write(this).catch((thrown: unknown) => {
      const error = errorOf(thrown);
      if (error === undefined) throw thrown;
      return error;
    });
    if (stored instanceof ErrorReply) this.finish(new Run(stored));
    else if (stored !== undefined) {
      const run = new Run(stored.reply);
      run.changes = 1;
      this.client.cluster.noteWrite(row, stored.version, !stored.isMerged);
      this.finish(run);
    } else if (deps.hasMajority(row)) this.fallBack();
    else this.finish(failedRun(NOT_STORED));
  }

  /**
   * Starts the command as a write, and allows the fast path again. A read also calls this, for example to delete an
   * expired key.
   */
  change(): void {
    this.isFastPathDeclined = false;
    this.followRoute();
  }

  /**
   * Starts the write on the path that `route` chooses. A caller that has just read the monotonic clock passes it as
   * `nowMs`.
   */
  private followRoute(nowMs?: number): void {
    const { coordinator, routeView } = this.deps;
    const { path, forwardTo } = (this.lastRoute = route(this, routeView));
    switch (path) {
      case 'eventual':
        this.overwrite();
        return;
      case 'pending':
        void this.writePending();
        return;
      case 'fast-path':
        if (!coordinator.changeDirectly(this.row, this, this.deadlineMs, nowMs)) this.fetchOrFallBack();
        return;
      case 'coordinator':
      case 'lease':
        if (forwardTo === undefined) this.runHere();
        // A forwarded write gives its key a new version, which would make a WATCH of the stream fail.
        else if (this.isOnWatchedStream) void this.runAsTransaction(false);
        else this.forward(forwardTo);
        return;
      case 'two-phase-commit':
        void this.runInParts();
    }
  }

  /**
   * Runs the command as a transaction that sends large values in several messages. Requires: the write has had no
   * effect so far.
   */
  private runInParts(): Promise<void> {
    return this.runAsTransaction(true);
  }

  private async runAsTransaction(isInParts: boolean): Promise<void> {
    this.finish(await this.deps.runAsTransaction(this, isInParts));
  }

  /**
   * Handles a write that the fast path has declined. If the key was merely not in memory, the write tries again once it
   * has been read. The coordinator would have to read it too, and would then need two more round trips.
   */
  private fetchOrFallBack(): void {
    const fetched = this.hasFetched ? undefined : this.deps.coordinator.fetchForDirect(this.row);
    if (fetched === undefined) {
      this.fallBack();
      return;
    }
    this.hasFetched = true;
    void this.deps.server.waits.during('disk', this.client.id, fetched).then(() => this.followRoute());
  }

  /** Routes the write again, without the fast path. Requires: the write has had no effect so far. */
  private fallBack(): void {
    this.isFastPathDeclined = true;
    this.followRoute();
  }

  private forward(target: MemberId): void {
    const { deps } = this;
    this.needs = needsOf(deps.view, target);
    const payload = encodeForward({
      isResp3: this.client.protocol === 3,
      isExec: false,
      isCompact: this.needs !== undefined,
      leftMs: this.deadlineMs - deps.coordinator.nowMs(),
      learner: deps.forwarder.learnerFor(slotOfRow(this.row), this.recovery === 'row' ? target : undefined),
      row: this.row,
      marks: [],
      commands: [this],
    });
    deps.forwarder.forward(target, this.row, payload, this, this.deadlineMs);
  }

  // --- reading -----------------------------------------------------------------------------------------------------

  private found(read: RowRead): void {
    try {
      if (read.kind === 'done') this.show(read);
      else if (read.kind === 'elsewhere') this.elsewhere();
      else this.failed(read.kind);
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      if (thrown instanceof DamagedCopy) this.readWhole();
      else void this.showWhenLoaded(read, thrown);
    }
  }

  /** Runs the handler again on the same snapshot. Without one, the key may have changed, and is read again. */
  private async showWhenLoaded(read: RowRead, miss: Miss): Promise<void> {
    const cells = read.kind === 'done' ? read.cells : undefined;
    const snapshot = cells?.snapshot();
    const isReady =
      (await this.deps.server.waits.during('disk', this.client.id, isLoaded(miss))) && cells?.isGone === false;
    if (isReady && this.deps.coordinator.nowMs() < this.deadlineMs) this.found(read);
    else this.read();
    snapshot?.release();
  }

  private readWhole(): void {
    const { row, level, deadlineMs, session } = this;
    this.deps.reader.read(row, { level, elements: 'whole', deadlineMs, session }, (read) => this.found(read));
  }

  private show(read: FoundHere): void {
    const { deps, command, args, database, mayStream } = this;
    const { handler } = deps;
    const { state, cells } = read;
    const call =
      cells === undefined ? this : { command, args, database, mayStream, cells: new Map([[this.row, cells]]) };
    const isLong = this.mayBeLong && this.isLong(call, state);
    const run = isLong ? undefined : handler.runOnRow(call, this.client, this.row, state).ran;
    if (handler.metExpired && endsExpired(this.level)) {
      this.change();
      return;
    }
    this.client.cluster.noteRead(this.row, modifiedOf(state), this.level !== QUORUM);
    if (run === undefined) {
      void this.showInSlices(call, read);
      return;
    }
    if (isDelta(state)) run.reply = ownBytes(run.reply);
    this.finish(isDelta(state) ? run : owned(run));
  }

  /** Whether the read is large enough to run over several ticks. Throws `Miss`. */
  private isLong(call: RowCommand, state: Uint8Array | undefined): boolean {
    if (this.command.isLong === undefined || state === undefined) return false;
    return this.deps.handler.isLong(call, new Map([[this.row, state]]));
  }

  private async showInSlices(call: RowCommand, { state, cells }: FoundHere): Promise<void> {
    let run: Run | undefined;
    let isDamaged = false;
    const snapshot = cells?.snapshot();
    try {
      const read = await readInSlices(
        this.deps.handler.server,
        call,
        this.client.context,
        new Map([[this.row, state]]),
      );
      if (cells?.isGone !== true && (read.isOfOneMoment || this.deps.reader.isHere(this.row, state))) ({ run } = read);
      else discardStreams(read.run.reply);
    } catch (thrown) {
      const error = errorOf(thrown);
      run = error && new Run(error);
      isDamaged = isCorruption(thrown);
      if (thrown instanceof Miss) await thrown.load().catch(() => undefined);
      // After a local disk error the read is retried, since another replica may have the data.
      else if (run === undefined && !isStorageError(thrown)) throw thrown;
    } finally {
      snapshot?.release();
    }
    if (isDamaged) this.readWhole();
    else if (run === undefined) this.elsewhere();
    else this.finish(run);
  }

  /**
   * Handles a read of a large collection of which this node has no current copy. A replica retries a few times, and
   * then the read goes to the key's coordinator.
   */
  private elsewhere(): void {
    const { transactions, coordinator } = this.deps;
    const mayRetry = ++this.tries <= MAX_TRIES && transactions.hasCopy(this.row);
    if (mayRetry && coordinator.nowMs() < this.deadlineMs) this.read();
    else if (isStandIn(this.client)) this.change();
    else void this.readAtCoordinator();
  }

  private async readAtCoordinator(): Promise<void> {
    const run = await this.deps.readAtCoordinator(this);
    if (run !== undefined) this.finish(run);
    else if (this.tries === 0) this.read();
    else this.change();
  }

  // --- DirectTask --------------------------------------------------------------------------------------------------

  nextState(state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined {
    this.locked = isLockedState(state) ? state : undefined;
    if (this.locked !== undefined) return state;
    const { handler } = this.deps;
    const { ran: result, state: changed } = handler.runOnRow(this, this.client, this.row, state, ballot);
    this.result = result;
    this.modified = modifiedOf(changed);
    this.needsTransaction = handler.watchedStreams.needsTransaction(this.row, state, changed, ballot);
    const after = this.needsTransaction ? state : changed;
    this.runs = withRun(this.runs, { row: this.row, ballot, before: state, after, result });
    return after;
  }

  passOn(): void {
    this.fallBack();
  }

  get isBlind(): boolean {
    return this.deps.handler.isPlainSet(this);
  }

  collided(): void {
    this.fallBack();
  }

  done(outcome: ChangeOutcome<undefined>): void {
    const { locked } = this;
    if (outcome.kind === 'uncertain' && !this.isRead) void this.findOutcome();
    else if (outcome.kind !== 'done') this.failed(outcome.kind);
    else if (locked === undefined && this.needsTransaction) void this.runAsTransaction(false);
    else if (locked === undefined) this.acknowledge(this.modified, owned(this.result));
    else if (this.tries > MAX_TRIES && this.deps.coordinator.nowMs() < this.deadlineMs) {
      // The command is a read that was run as a write, and has found the key locked. Restart it as a read, which does
      // not wait for locks. If it waited, one transaction after another could starve it.
      this.tries = 0;
      this.read();
    } else {
      const again = (): void => this.change();
      this.deps.transactions.whenUnlocked(this.row, locked, this.deadlineMs, again, (reason) => this.failed(reason));
    }
  }

  private async findOutcome(): Promise<void> {
    const outcome = await findOwnOutcome(this.deps, this.recovery === 'read' ? undefined : this.runs, this.deadlineMs);
    this.runs = undefined;
    if (outcome === 'again') this.collided();
    else if (typeof outcome === 'string') this.failed(outcome);
    else this.acknowledge(outcome.modified, owned(outcome.result));
  }

  /** Replies to a write that a majority has accepted. At a level above quorum, first waits for the further replicas. */
  private acknowledge(version: Version, run: Run): void {
    const { deps, row, level } = this;
    const { reply } = run;
    if (asksForParts(reply)) {
      void this.runInParts();
      return;
    }
    if (this.command.followsReferences === true && errorTextOf(run) === OTHER_ROWS) {
      void this.runAsTransaction(false);
      return;
    }
    deps.server.publisher.announce(run);
    this.client.cluster.noteWrite(row, version, false);
    const isEnough = level === QUORUM || this.command.access === 'read' || !deps.levels.isAbove(level, row);
    if (isEnough || reply instanceof ErrorReply) {
      this.finish(run);
      return;
    }
    deps.levelRunner.confirm(row, level, version, this.deadlineMs, (confirmed) => {
      if (!confirmed) run.reply = new ErrorReply(notEverywhere(levelText(level)));
      this.finish(run);
    });
  }

  // --- WriteTask ---------------------------------------------------------------------------------------------------

  stateFor(version: Version): Uint8Array | undefined {
    const { ran, state } = this.deps.handler.runOnRow(this, this.client, this.row, undefined, version, true);
    this.result = ran;
    // If the key expires at once, the handler returns no state. A tombstone is then written instead.
    return state ?? deletedRowState(version);
  }

  written(version: Version): void {
    this.client.cluster.noteWrite(this.row, version, true);
    this.deps.server.publisher.announce(this.result);
    this.finish(owned(this.result));
  }

  // --- ForwardTask -------------------------------------------------------------------------------------------------

  get recovery(): ForwardTask['recovery'] {
    // A read goes through the forwarder only if it runs as a write, for example to delete an expired key. If the answer
    // is lost, the forwarder must not resend it as a write. Returning undefined makes the forwarder call `failed`,
    // which restarts the command as a read.
    if (this.isRead) return undefined;
    return this.deps.onlyReads(this) ? 'read' : 'row';
  }

  runHere(): void {
    this.deps.coordinator.submit(this.row, this, this.deadlineMs);
  }

  answered(payload: Uint8Array, start: number, end: number): void {
    const from = new ByteReader(payload, start, end).compact(this.needs !== undefined);
    const outcome = outcomeOnRow(from, { keys: [this.row], stats: this.deps.server.stats.commands }, false);
    if (outcome.kind === 'done') this.acknowledge(outcome.version, onlyRun(outcome.result));
    else this.failed(outcome.kind);
  }

  failed(reason: Failure): void {
    if (reason === 'uncertain' && this.command.access === 'read' && this.deps.coordinator.nowMs() < this.deadlineMs) {
      this.tries = 0;
      this.read();
      return;
    }
    const { deps, isRead } = this;
    if (reason === 'no-quorum' && !isRead && deps.transfers.running.hasDelayed(this.rows, this.deadlineMs)) {
      this.deadlineMs = deps.deadlineMs();
      this.change();
      return;
    }
    this.finish(failedRun(isRead ? readFailureText(reason) : failureText(reason)));
  }

  // --- the end -----------------------------------------------------------------------------------------------------

  /** Resolves when a command that runs on behalf of another one has ended. The caller publishes the run. */
  async whenEnded(): Promise<Run> {
    await whenSettled(this);
    return this.result;
  }

  private finish(run: Run): void {
    const { deps, client, command, startUs } = this;
    this.result = run;
    if (startUs === undefined) {
      this.settle(run.reply);
      return;
    }
    if (command.access !== 'read') deps.writes.underWay--;
    const served = deps.server.publisher.finish(client, this, run, startUs);
    if (served === undefined) this.answer();
    else void served.then(() => this.answer());
  }

  private answer(): void {
    this.deps.lines.remove(this);
    this.settle(this.result.reply);
  }
}

/**
 * Copies the reply if it may refer to memory that will be reused. A reply that is a single byte string needs no copy,
 * because it points into the command's arguments or the key's state, which are not reused.
 */
function owned(run: Run): Run {
  const { reply } = run;
  const isPlain = typeof reply !== 'object' || reply instanceof SimpleString || reply instanceof Uint8Array;
  if (!isPlain) run.reply = ownBytes(reply);
  return run;
}
