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
import type { View } from '../keyspace/rows/view.ts';
import type { Args } from '../commands/args.ts';
import type { AnyCommand, Client } from '../dispatch/client.ts';
import { isStandIn } from '../dispatch/no-connection.ts';
import { type CommandObserver, TOLD } from '../dispatch/observe/observer.ts';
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
import { encodeForward, outcomeOf } from './codecs/forward-codec.ts';
import { NO_NOTES, type Note } from '../dispatch/pubsub/notify-events.ts';
import { PendingReply } from '../dispatch/pending-reply.ts';
import { ErrorReply, OK, ownBytes, type Reply, SimpleString } from '../commands/reply.ts';
import { asksForParts } from './large-values.ts';
import type { TransferDeps } from './value-transfers.ts';
import { discardStreams } from '../commands/streamed-bulk.ts';
import { readInSlices } from './long-read.ts';
import { findOwnOutcome, type RowResult } from './own-outcome.ts';
import type { PendingRunner } from './pending-run.ts';
import type { Order } from '../dispatch/cluster/client-cluster.ts';
import type { Lines, OrderedCommand } from './pipeline/pipeline-order.ts';
import { MAX_VALUE_BYTES } from '../repl/batch/batch-message.ts';
import { DamagedCopy, errorOf, plainState, type RowCommand, type RowHandler } from './row-handler.ts';
import { type CommandWrite, type Route, route, type RouteView } from './route.ts';
import type { MemberId } from '../cluster/member.ts';
import type { WriteTask } from '../repl/eventual/write-run.ts';
import type { ScriptTraits } from '../dispatch/scripts/script-traits.ts';
import type { ClusterView } from '../cluster/cluster-view.ts';

/** How many times a replica that is behind retries a read of a large collection before it goes to the coordinator. */
const MAX_TRIES = 3;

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
  readonly server: { readonly observer: Pick<CommandObserver, 'after'>; readonly waits: RequestWaits };
  /** Counts the writes of this node's clients that are not answered yet. */
  readonly writes: { underWay: number };
  readonly self: number;
  /** Returns the deadline of a command that starts now, on the coordinator's clock. */
  deadlineMs(): number;
  /** Whether a majority of the key's replicas is healthy. */
  hasMajority(row: RowName): boolean;
  /** Whether the command is known not to write, for example a script with the flag `no-writes`. */
  onlyReads(call: RowCommand): boolean;
  /** The same, or whether it is a script whose source names no write. */
  seemsToRead(call: RowCommand): boolean;
  /** Adds the keys that a handler has looked up to the hit and miss statistics. */
  countHits(view?: View): void;
  /** Records an acknowledged write. `isWeak` means that a majority of replicas may lack it. */
  noteChange(client: Client, row: RowName, version: Version, isWeak: boolean): void;
  /** Forwards the read to the key's coordinator. Resolves to undefined if this node is the coordinator. */
  readAtCoordinator(run: ClientCommand): Promise<Reply | undefined>;
  /**
   * Runs the command as a transaction. With `isInParts`, that can fetch and upload values which are too large for one
   * message (large-values.ts). Never rejects.
   */
  runAsTransaction(run: ClientCommand, isInParts: boolean): Promise<Reply>;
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
  /** Time the handler ran here, in microseconds. */
  private workUs = 0;
  /** Whether a large read may run over several ticks (long-read.ts). */
  mayBeLong = false;
  /** Whether the caller accepts a streamed reply (commands/streamed-bulk.ts) from a read. */
  mayStream = false;
  private readonly deps: RunDeps;
  /** The reply from the handler's last run. */
  private result: Reply = null;
  /** Whether `result` has already been copied, so that it no longer points into memory that will be reused. */
  private isOwned = false;
  private modified: Version = ZERO_VERSION;
  /** The keyspace notifications and other messages that the handler's last run produced, to be published on success. */
  private notes: readonly Note[] = NO_NOTES;
  /** The key's state, if the last run found it locked by a transaction. */
  private locked: Uint8Array | undefined = undefined;
  /** Whether the last run was discarded, because its outcome could not be found after a failure (watched-streams.ts). */
  private needsTransaction = false;
  /**
   * The executions of the handler at this node that changed the key. If the outcome of the write is uncertain, the
   * key's recent history is searched for them.
   */
  private runs: OwnRun<RowResult> | undefined = undefined;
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
    if (error !== undefined) this.finish(new ErrorReply(error));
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

  end(reply: Reply, workUs: number): void {
    this.workUs = workUs;
    this.finish(reply);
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
    let reply: Reply;
    try {
      reply = deps.handler.runOnRow(this, this.client.context, this.row, undefined, ZERO_VERSION, true);
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      // The value needs a stored format that the cluster is still switching on. Try again when that is done.
      void thrown.load().then(() => this.overwrite());
      return;
    }
    const { level, client } = this;
    if (asksForParts(reply)) void this.runInParts();
    else if (reply instanceof ErrorReply) this.finish(reply);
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
    if (stored instanceof ErrorReply) this.finish(stored);
    else if (stored !== undefined) {
      deps.noteChange(this.client, row, stored.version, !stored.isMerged);
      this.finish(stored.reply);
    } else if (deps.hasMajority(row)) this.fallBack();
    else this.finish(new ErrorReply(NOT_STORED));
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
    const reply = await this.deps.runAsTransaction(this, isInParts);
    this.workUs = TOLD;
    this.finish(reply);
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
    const payload = encodeForward({
      isResp3: this.client.protocol === 3,
      isExec: false,
      leftMs: this.deadlineMs - deps.coordinator.nowMs(),
      learner: deps.forwarder.learnerFor(slotOfRow(this.row)),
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
    const reply = isLong ? null : this.timed(call, state);
    if (handler.metExpired && endsExpired(this.level)) {
      this.change();
      return;
    }
    if (this.startUs !== undefined && !isLong) deps.countHits();
    handler.publish(handler.notes);
    this.client.cluster.noteRead(this.row, modifiedOf(state), this.level !== QUORUM);
    if (isLong) void this.showInSlices(call, read);
    else this.finish(this.own(reply));
  }

  /** Whether the read is large enough to run over several ticks. Throws `Miss`. */
  private isLong(call: RowCommand, state: Uint8Array | undefined): boolean {
    if (this.command.isLong === undefined || state === undefined) return false;
    return this.deps.handler.isLong(call, new Map([[this.row, state]]));
  }

  private async showInSlices(call: RowCommand, { state, cells }: FoundHere): Promise<void> {
    const { coordinator } = this.deps;
    const startMs = coordinator.nowMs();
    let reply: Reply | undefined;
    let isDamaged = false;
    const snapshot = cells?.snapshot();
    try {
      const read = await readInSlices(
        this.deps.handler.server,
        call,
        this.client.context,
        new Map([[this.row, state]]),
      );
      if (cells?.isGone !== true && (read.isOfOneMoment || this.deps.reader.isHere(this.row, state))) {
        ({ reply } = read);
        if (this.startUs !== undefined) this.deps.countHits(read.view);
      } else discardStreams(read.reply);
    } catch (thrown) {
      reply = errorOf(thrown);
      isDamaged = isCorruption(thrown);
      if (thrown instanceof Miss) await thrown.load().catch(() => undefined);
      // After a local disk error the read is retried, since another replica may have the data.
      else if (reply === undefined && !isStorageError(thrown)) throw thrown;
    } finally {
      snapshot?.release();
    }
    // The measured time includes work for other clients between the slices, as it does on a standalone node.
    this.workUs += (coordinator.nowMs() - startMs) * 1000;
    if (isDamaged) this.readWhole();
    else if (reply === undefined) this.elsewhere();
    else this.finish(reply);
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
    const reply = await this.deps.readAtCoordinator(this);
    if (reply !== undefined) this.finish(reply);
    else if (this.tries === 0) this.read();
    else this.change();
  }

  /** Runs the handler and adds its duration to `workUs`. */
  private timed(call: RowCommand, state: Uint8Array | undefined, ballot?: Version): Reply {
    const { coordinator, handler } = this.deps;
    const startMs = coordinator.nowMs();
    const reply = handler.runOnRow(call, this.client.context, this.row, state, ballot);
    this.workUs += (coordinator.nowMs() - startMs) * 1000;
    // The reply may point to elements of a large collection in the engine's memory, which are valid only until the tick
    // ends. So such a reply is copied.
    this.isOwned = isDelta(state);
    return this.isOwned ? ownBytes(reply) : reply;
  }

  // --- DirectTask --------------------------------------------------------------------------------------------------

  nextState(state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined {
    this.locked = isLockedState(state) ? state : undefined;
    if (this.locked !== undefined) return state;
    const changed = this.runOn(state, ballot);
    this.needsTransaction = this.deps.handler.watchedStreams.needsTransaction(this.row, state, changed, ballot);
    const after = this.needsTransaction ? state : changed;
    const result = { reply: this.result, notes: this.notes };
    this.runs = withRun(this.runs, { row: this.row, ballot, before: state, after, result });
    return after;
  }

  private runOn(state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined {
    const { handler } = this.deps;
    if (this.isBlind) {
      this.result = OK;
      this.modified = ballot;
      this.notes = NO_NOTES;
      return plainState(this.args, ballot);
    }
    this.result = this.timed(this, state, ballot);
    this.modified = modifiedOf(handler.state);
    this.notes = handler.notes;
    return handler.state;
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
    else if (locked === undefined) {
      this.deps.handler.publish(this.notes);
      this.acknowledge(this.modified, this.own(this.result));
    } else if (this.tries > MAX_TRIES && this.deps.coordinator.nowMs() < this.deadlineMs) {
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
    else {
      this.deps.handler.publish(outcome.result.notes);
      this.acknowledge(outcome.modified, ownBytes(outcome.result.reply));
    }
  }

  /** Replies to a write that a majority has accepted. At a level above quorum, first waits for the further replicas. */
  private acknowledge(version: Version, reply: Reply): void {
    const { deps, row, level } = this;
    if (asksForParts(reply)) {
      void this.runInParts();
      return;
    }
    if (this.command.followsReferences === true && reply instanceof ErrorReply && reply.message === OTHER_ROWS) {
      void this.runAsTransaction(false);
      return;
    }
    deps.noteChange(this.client, row, version, false);
    const isEnough = level === QUORUM || this.command.access === 'read' || !deps.levels.isAbove(level, row);
    if (isEnough || reply instanceof ErrorReply) {
      this.finish(reply);
      return;
    }
    deps.levelRunner.confirm(row, level, version, this.deadlineMs, (confirmed) => {
      this.finish(confirmed ? reply : new ErrorReply(notEverywhere(levelText(level))));
    });
  }

  // --- WriteTask ---------------------------------------------------------------------------------------------------

  stateFor(version: Version): Uint8Array | undefined {
    const { handler } = this.deps;
    this.result = handler.runOnRow(this, this.client.context, this.row, undefined, version, true);
    // If the key expires at once, the handler returns no state. A tombstone is then written instead.
    this.notes = handler.notes;
    return handler.state ?? deletedRowState(version);
  }

  written(version: Version): void {
    this.deps.noteChange(this.client, this.row, version, true);
    this.deps.handler.publish(this.notes);
    this.finish(this.own(this.result));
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
    const outcome = outcomeOf(payload, start, end);
    if (outcome.kind !== 'done') {
      this.failed(outcome.kind);
      return;
    }
    if (outcome.messages !== undefined) this.deps.handler.publish(outcome.messages);
    this.acknowledge(outcome.version, outcome.reply);
  }

  failed(reason: Failure): void {
    if (reason === 'uncertain' && this.command.access === 'read' && this.deps.coordinator.nowMs() < this.deadlineMs) {
      this.tries = 0;
      this.read();
      return;
    }
    const isRead = this.command.access === 'read';
    this.finish(new ErrorReply(isRead ? readFailureText(reason) : failureText(reason)));
  }

  // --- the end -----------------------------------------------------------------------------------------------------

  private finish(reply: Reply): void {
    const { deps, client, command, startUs } = this;
    if (startUs === undefined) {
      this.settle(reply);
      return;
    }
    deps.lines.remove(this);
    if (command.access !== 'read') deps.writes.underWay--;
    deps.server.observer.after(client, command, this.args, startUs, reply, this.workUs);
    this.settle(reply);
  }

  /**
   * Copies the reply if it may refer to memory that will be reused. A reply that is a single byte string needs no copy,
   * because it points into the command's arguments or the key's state, which are not reused.
   */
  private own(reply: Reply): Reply {
    if (this.isOwned) return reply;
    if (typeof reply !== 'object' || reply === null || reply instanceof SimpleString) return reply;
    return reply instanceof Uint8Array ? reply : ownBytes(reply);
  }
}
