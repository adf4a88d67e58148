/**
 * Serves the requests that other nodes forward (bus method FORWARD). The first byte gives the type of a request:
 *
 * ```
 * 1  a command or an EXEC on one key               codecs/forward-codec.ts, which also has the answers
 * 2  one step of two-phase commit                  repl/transactions/row-op.ts
 * 3  a whole transaction                           codecs/transaction-codec.ts
 * 4  a learner asks if a version was chosen        repl/coordinator/learner-reply.ts
 * 5  a read of a large collection                  forwarded-reads.ts
 * 6  an envelope around type 1, 3 or 8             repl/forwarding/tracked-request.ts
 * 8  a parcel of commands for a lease              relay/parcel-codec.ts
 * ```
 *
 * The requests that a node forwards in one tick arrive as one batch.
 *
 * Invariant: a request that may have waited at this node for a long time is not started. Its client may already have
 * received `-UNCERTAIN`, read the key, and acted on seeing that the write did not happen.
 */

import { pooledCopy, utf8 } from '../util/bytes.ts';
import { type Forwarder, UNKNOWN_COMMAND } from '../repl/forwarding/forward.ts';
import type { Answer, Arrival } from '../cluster/bus.ts';
import type { ArrivedBatch } from '../cluster/bus-batch.ts';
import { METHOD_FAILED } from '../cluster/bus-method.ts';
import { DamagedError } from '../util/byte-cursor.ts';
import type { Publisher } from '../dispatch/effects/publisher.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import { decodeQuestion, QUESTION_FORMAT, type NotChosen, UNCERTAIN } from '../repl/coordinator/learner-reply.ts';
import {
  encodePostponed,
  ENVELOPE_BYTES,
  isTracked,
  readTracked,
  type TrackedRequest,
} from '../repl/forwarding/tracked-request.ts';
import { slotOfRow } from '../keyspace/rows/row-name.ts';
import { PHASE_TIMEOUT_MS } from '../repl/register/register-limits.ts';
import { ROW_OP_FORMAT } from '../repl/transactions/row-op-codec.ts';
import type { Args } from '../commands/args.ts';
import type { AnyCommand, Client, ClientContext } from '../dispatch/client.ts';
import type { ClusterTransactions } from './cluster-transactions.ts';
import { decodeForward, NOT_BEGUN, type ForwardedCommand, type ForwardedRequest } from './codecs/forward-codec.ts';
import { SEVERAL_FORMAT } from './codecs/transaction-codec.ts';
import { type ForwardedReads, READ_FORMAT } from './forwarded-reads.ts';
import type { RowCommand, RowHandler } from './row-handler.ts';
import { type ServedDeps, ForwardedChange } from './forwarded-change.ts';
import type { CommandTable } from '../commands/table.ts';
import { route, type RouteView } from './route.ts';
import type { TransactionRunner } from './transaction-runner.ts';
import { QUORUM } from '../repl/coordinator/level.ts';
import { PARCEL_FORMAT } from './relay/parcel-codec.ts';
import type { CommandRelay } from './relay/relay.ts';

export interface ForwardServerOptions {
  readonly handler: RowHandler;
  readonly publisher: Publisher;
  readonly transactions: ClusterTransactions;
  readonly standIn: Client;
  readonly coordinator: Coordinator;
  readonly forwarder: Forwarder;
  readonly routeView: RouteView;
  readonly relay: CommandRelay;
  readonly runner: TransactionRunner;
  readonly forwardedReads: ForwardedReads;
  readonly table: CommandTable<ClientContext>;
  /** Whether this node knows a topology. */
  isMember(): boolean;
}

export class ForwardServer implements ServedDeps {
  readonly handler: RowHandler;
  readonly publisher: Publisher;
  readonly transactions: ClusterTransactions;
  readonly standIn: Client;
  readonly notChosen: NotChosen;
  readonly forwarder: Forwarder;
  private readonly options: ForwardServerOptions;
  /** The number of forwarded single-key writes in flight. */
  private underway = 0;
  /** The requests that are held back while this node stops. Undefined during normal operation. */
  private held: Answer[] | undefined = undefined;
  private isRetired = false;

  constructor(options: ForwardServerOptions) {
    this.options = options;
    this.handler = options.handler;
    this.publisher = options.publisher;
    this.transactions = options.transactions;
    this.standIn = options.standIn;
    this.forwarder = options.forwarder;
    this.notChosen = options.coordinator.notChosen;
  }

  readonly serve = (arrival: Arrival, answer: Answer): void => {
    if (arrival.isDelayed) {
      answer(NOT_BEGUN);
      return;
    }
    // The payload is valid only during the call.
    const payload = pooledCopy(arrival.message.payload);
    this.serveRequest(arrival, payload, 0, payload.length, answer);
  };

  /** Serves a batch of requests. */
  readonly serveAll = (arrival: Arrival, batch: ArrivedBatch): void => {
    if (arrival.isDelayed) {
      batch.answerAll(NOT_BEGUN);
      return;
    }
    const payload = pooledCopy(arrival.message.payload);
    for (let place = 0; place < batch.count; place++) {
      const answer: Answer = (said, method) => batch.answer(place, said, method);
      this.serveRequest(arrival, payload, batch.start(place), batch.end(place), answer);
    }
  };

  /** The number of writes and transactions in flight at this node, including those that other nodes have forwarded. */
  get pending(): number {
    const { coordinator, transactions } = this.options;
    return this.underway + coordinator.pending + transactions.protocol.pending;
  }

  /**
   * Begins a shutdown: newly forwarded writes are held back until `retire` is called. If they were declined at once,
   * they would go to the next replica, whose higher ballots would preempt the writes that are still in flight here.
   * Steps of two-phase commits are still served, because other nodes wait for them.
   */
  finish(): void {
    this.held ??= [];
  }

  /**
   * Declines the requests that `finish` has held back, and all future ones, so that their senders try the next replica.
   */
  retire(): void {
    this.isRetired = true;
    const held = this.held ?? [];
    this.held = [];
    for (const answer of held) answer(NOT_BEGUN);
  }

  /**
   * If this node is stopping, holds back or declines the request and returns true. Returns false if the request should
   * be served. A node that got an early reply may always ask whether its version was chosen (`QUESTION_FORMAT`).
   */
  private isRefusedWhileStopping(format: number, answer: Answer): boolean {
    if (this.held === undefined || format === QUESTION_FORMAT) return false;
    if (this.isRetired) answer(NOT_BEGUN);
    else if (format === ROW_OP_FORMAT) return false;
    else this.held.push(answer);
    return true;
  }

  postponement(): Uint8Array {
    return encodePostponed(this.options.coordinator.newestStamp);
  }

  submit(run: ForwardedChange): void {
    this.options.coordinator.submit(run.row, run, run.deadlineMs);
  }

  release(): void {
    this.underway--;
  }

  /** Serves the forwarded request in payload[first, end). The caller must not change those bytes afterwards. */
  private serveRequest(arrival: Arrival, payload: Uint8Array, first: number, end: number, answer: Answer): void {
    const { coordinator, isMember } = this.options;
    const tracked = isTracked(payload, first, end) ? readTracked(payload, first) : undefined;
    const start = tracked === undefined ? first : first + ENVELOPE_BYTES;
    if (!coordinator.isReady || !isMember()) {
      answer(NOT_BEGUN);
      return;
    }
    if (this.isRefusedWhileStopping(payload[start] as number, answer)) return;
    if (tracked !== undefined && this.transactions.outcomes?.edges.admit(tracked.id) !== true) {
      answer(this.postponement());
      return;
    }
    try {
      this.dispatch(arrival, payload.subarray(start, end), tracked, answer);
    } catch (thrown) {
      if (!(thrown instanceof DamagedError)) throw thrown;
      answer(utf8(thrown.message), METHOD_FAILED);
    }
  }

  /**
   * Starts a forwarded request according to its first byte. Throws `DamagedError`, without having started anything, if
   * the request is malformed.
   */
  private dispatch(arrival: Arrival, payload: Uint8Array, tracked: TrackedRequest | undefined, answer: Answer): void {
    const { from, message } = arrival;
    switch (payload[0]) {
      case PARCEL_FORMAT:
        this.options.relay.serve(payload, answer, tracked);
        break;
      case ROW_OP_FORMAT:
        this.transactions.steps.serve(payload, message.epoch, answer, (slot) =>
          this.options.relay.leases?.advertise(slot, from),
        );
        break;
      case QUESTION_FORMAT:
        this.answerLearner(decodeQuestion(payload), answer);
        break;
      case READ_FORMAT:
        this.options.forwardedReads.serve(payload, (commands) => this.resolve(commands), answer);
        break;
      case SEVERAL_FORMAT:
        this.options.runner.serve(payload, (commands) => this.resolve(commands), answer, tracked);
        break;
      default:
        this.serveWrite(arrival, decodeForward(payload), tracked, answer);
    }
  }

  /** Starts a command or an EXEC on one key. */
  private serveWrite(
    { from, message }: Arrival,
    request: ForwardedRequest,
    tracked: TrackedRequest | undefined,
    answer: Answer,
  ): void {
    const { coordinator } = this.options;
    const { row } = request;
    const calls = this.resolve(request.commands);
    if (calls === undefined) {
      answer(utf8(UNKNOWN_COMMAND), METHOD_FAILED);
      return;
    }
    this.options.relay.leases?.advertise(slotOfRow(row), from);
    if (!this.forwarder.takesForwarded(slotOfRow(row), message.epoch)) {
      answer(NOT_BEGUN);
      return;
    }
    // A proposal for an expired write would change nothing, but would outbid the node that has taken over.
    if (tracked !== undefined && this.forwarder.outcomes?.edges.hasPassed(tracked.expiry) === true) {
      answer(this.postponement());
      return;
    }
    const deadlineMs = coordinator.nowMs() + request.leftMs;
    const run = new ForwardedChange(this, { request, calls, deadlineMs, tracked, answer });
    this.underway++;
    if (coordinator.isWriting(row)) this.options.relay.leases?.starter.noteCollision(slotOfRow(row));
    // A forwarded write is never forwarded again. If another node holds the lease on the key, this node declines the
    // write, and the sender chooses another target.
    if (!this.isForFastPath(run) || !coordinator.changeDirectly(row, run, deadlineMs)) this.submit(run);
  }

  private isForFastPath({ row, single }: ForwardedChange): boolean {
    if (single === undefined) return false;
    const { command, args } = single;
    // Every forwarded write can be routed as level `quorum`. For a higher level, the client's node waits for the
    // further replicas itself. Eventual writes are never forwarded.
    const write = { kind: 'command', row, command, args, level: QUORUM, isFastPathDeclined: false } as const;
    return route(write, this.options.routeView).path === 'fast-path';
  }

  /**
   * Tells a node that got an early reply (learner-reply.ts) whether the version in that reply was chosen. This node
   * first makes a no-op write of the key, which needs a quorum. Once the no-op write has run, the proposal of that
   * version has ended, so its outcome is either known or known to be uncertain.
   */
  private answerLearner({ row, version }: ReturnType<typeof decodeQuestion>, answer: Answer): void {
    const { coordinator } = this.options;
    const deadlineMs = coordinator.nowMs() + 2 * PHASE_TIMEOUT_MS;
    coordinator.changeHead(row, noOpWrite, deadlineMs, ({ kind }) => {
      const isKnown = kind === 'done' || kind === 'uncertain';
      answer(isKnown ? this.notChosen.answerOf(version.stamp) : UNCERTAIN);
    });
  }

  /** Looks the command up. Returns undefined if it is unknown or does not work on keys. */
  private commandOf(args: Args): AnyCommand | undefined {
    const command = this.options.table.resolve(args);
    return command?.access === 'none' ? undefined : command;
  }

  private resolve(commands: readonly ForwardedCommand[]): RowCommand[] | undefined {
    const calls: RowCommand[] = [];
    for (const { args, database } of commands) {
      const command = this.commandOf(args);
      if (command === undefined) return undefined;
      calls.push({ command, args, database });
    }
    return calls;
  }
}

function noOpWrite(state: Uint8Array | undefined): {
  readonly state: Uint8Array | undefined;
  readonly reply: undefined;
} {
  return { state, reply: undefined };
}
