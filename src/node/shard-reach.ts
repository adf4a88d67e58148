/**
 * Whether clients can be expected to reach the shard ports that nobody has configured.
 *
 * A firewall or a container may let through only the port of clients. So the other members are asked to connect to the shard
 * port; if none of them can, clients are sent to the port of all clients, until one can.
 *
 * ```
 * this node ── REACH port ──▶ each member in reach ── connects to this node's host at that port
 *           ◀── 1 reached, 0 not ──
 * ```
 *
 * Closed ports are kept as the durable value `closed-shard-ports`, in decimal with blanks between them, so that a restart sends
 * nobody to them again.
 *
 * Invariant: a port counts as open until MIN_FAILURES rounds in a row have failed at every member that answered. Members of an
 * earlier release do not answer.
 */

import { EMPTY, textOf, utf8 } from '../util/bytes.ts';
import type { Answer, Arrival } from '../cluster/bus.ts';
import { busMethod } from '../cluster/bus-method.ts';
import { ByteReader, ByteWriter } from '../cluster/byte-cursor.ts';
import type { DurableValues } from '../cluster/durable-values.ts';
import type { MemberPorts } from '../cluster/member-ports.ts';
import type { ConnectionEvents, Env, Timer } from '../env/env.ts';
import type { MemberCalls } from './cluster-calls.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';

const CLOSED_PORTS = 'closed-shard-ports';

const LOOK_MS = 1_000;

/** How often an open port, and a closed one, is tried again, in looks. */
const OPEN_LOOKS = 60;
const CLOSED_LOOKS = 10;

const MIN_FAILURES = 2;

/** How long a member may take to connect; a firewall may not answer at all. */
const CONNECT_MS = 2_000;

/** How long to wait for a member's answer. */
const REACH_TIMEOUT_MS = CONNECT_MS + 1_000;

const NOTHING: ConnectionEvents = { onData() {}, onDrain() {}, onClose() {} };

const REACHED = Uint8Array.of(1);
const NOT_REACHED = Uint8Array.of(0);

export interface ShardReachOptions {
  readonly env: Pick<Env, 'timers' | 'network' | 'log'>;
  readonly values: DurableValues;
  readonly keeper: Pick<TopologyKeeper, 'topology'>;
  readonly calls: Pick<MemberCalls, 'askAll'>;
  /** The ports of this node; `mayGuess` is asked about those that nobody has configured. */
  ports(mayGuess: (port: number) => boolean): MemberPorts;
}

interface Trial {
  failures: number;
  isClosed: boolean;
  /** Looks until the next round. */
  rest: number;
}

export class ShardReach {
  private readonly options: ShardReachOptions;
  private readonly trials = new Map<number, Trial>();
  private timer: Timer | undefined = undefined;

  constructor(options: ShardReachOptions) {
    this.options = options;
    const closed = textOf(options.values.getValue(CLOSED_PORTS) ?? EMPTY).match(/\d+/g) ?? [];
    for (const port of closed) this.trials.set(Number(port), { failures: MIN_FAILURES, isClosed: true, rest: 0 });
  }

  /** The ports that other nodes are told. */
  told(): MemberPorts {
    return this.options.ports((port) => this.trials.get(port)?.isClosed !== true);
  }

  /** Call it when the ports are listened on. */
  start(): void {
    this.timer ??= this.options.env.timers.every(LOOK_MS, () => this.look());
  }

  close(): void {
    this.timer?.cancel();
    this.timer = undefined;
  }

  /** Method REACH: tries the port at the host of the member that asks. Throws `DamagedError`. */
  readonly serve = ({ message, from }: Arrival, answer: Answer): void => {
    const reader = new ByteReader(message.payload);
    const port = reader.u16();
    reader.finish();
    const { env, keeper } = this.options;
    const asker = keeper.topology?.members.find(({ identity }) => identity === from);
    if (asker === undefined || port === 0) {
      answer(NOT_REACHED);
      return;
    }
    env.network.connect({
      host: asker.host,
      port,
      timeoutMs: CONNECT_MS,
      onOpen(connection) {
        connection.destroy();
        answer(REACHED);
        return NOTHING;
      },
      onFail: () => answer(NOT_REACHED),
    });
  };

  private look(): void {
    const guessed: number[] = [];
    this.options.ports((port) => guessed.push(port) > 0);
    for (const port of guessed) {
      const trial = this.trials.get(port) ?? { failures: 0, isClosed: false, rest: 0 };
      this.trials.set(port, trial);
      if (trial.rest-- > 0) continue;
      // Until the answers are there.
      trial.rest = Number.POSITIVE_INFINITY;
      const question = new ByteWriter().u16(port).finish();
      void this.options.calls
        .askAll(busMethod.REACH, question, REACH_TIMEOUT_MS)
        .then((answers) => this.judge(port, trial, answers));
    }
  }

  private judge(port: number, trial: Trial, answers: readonly Uint8Array[]): void {
    trial.rest = 0;
    if (answers.length === 0) return;
    const isReached = answers.some((answer) => answer[0] === REACHED[0]);
    trial.failures = isReached ? 0 : trial.failures + 1;
    const isClosed = trial.failures >= MIN_FAILURES;
    if (isClosed || isReached) trial.rest = isClosed ? CLOSED_LOOKS : OPEN_LOOKS;
    if (isClosed === trial.isClosed || (!isClosed && !isReached)) return;
    trial.isClosed = isClosed;
    this.keep();
    const { log } = this.options.env;
    if (isClosed) {
      log.warn(
        'no other node reaches the port for clients of Redis Cluster: they use the one for all clients, and count keys several ' +
          'times; open it in firewall and container, or see cluster-shard-port',
        { port },
      );
    } else log.info('other nodes reach the port for clients of Redis Cluster', { port });
  }

  private keep(): void {
    const closed = [...this.trials].filter(([, { isClosed }]) => isClosed).map(([port]) => port);
    const { env, values } = this.options;
    values.setValue(CLOSED_PORTS, utf8(closed.join(' '))).catch((error: unknown) => {
      // The next life finds out by itself.
      env.log.warn('closed ports cannot be noted', { reason: String(error) });
    });
  }
}
