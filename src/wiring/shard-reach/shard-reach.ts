/**
 * Checks whether clients can be expected to reach a shard port that was chosen automatically.
 *
 * A firewall or a container may expose only the ordinary client port. So this node asks its neighbours to connect to
 * its shard port. While none of them can, clients are sent to the ordinary port.
 *
 * ```
 * this node ── REACH port ──▶ each reachable neighbour ── connects to this node's host at that port
 *           ◀── 1 reached, 0 not ──
 * ```
 *
 * Closed ports are stored as the durable value `closed-shard-ports` (decimal, separated by spaces), so that they are
 * not advertised again after a restart.
 *
 * Invariant: a port counts as open until MIN_FAILURES consecutive rounds have failed at every member that answered.
 * Members of release 967697f do not answer.
 */

import { EMPTY, textOf, utf8 } from '../../util/bytes.ts';
import type { DurableValues } from '../../schema/durable-values.ts';
import type { MemberPorts } from '../../cluster/member-ports.ts';
import type { ConnectionEvents, Env, Timer } from '../../env/env.ts';
import type { TopologyKeeper } from '../../repl/topology/topology-keeper.ts';
import { method } from '../../cluster/rpc.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import { wire } from '../../util/wire.ts';

const CLOSED_PORTS = 'closed-shard-ports';

const POLL_MS = 1_000;

/** How often an open and a closed port are tested again, in multiples of POLL_MS. */
const OPEN_POLLS = 60;
const CLOSED_POLLS = 10;

const MIN_FAILURES = 2;

/** How long a member may try to connect. A firewall may drop the attempt silently. */
const CONNECT_MS = 2_000;

/** How long to wait for a member's answer. */
const REACH_TIMEOUT_MS = CONNECT_MS + 1_000;

const NOTHING: ConnectionEvents = { onData() {}, onDrain() {}, onClose() {} };

export const REACH = method({
  name: 'REACH',
  number: 33,
  since: 'f7e18b6',
  route: 'member → neighbours',
  purpose: 'test whether its shard port is reachable',
  timeoutMs: REACH_TIMEOUT_MS,
  request: wire.u16,
  answer: wire.flag,
});

export interface ShardReachOptions {
  readonly env: Pick<Env, 'timers' | 'jobs' | 'network' | 'log'>;
  readonly values: DurableValues;
  readonly keeper: Pick<TopologyKeeper, 'topology'>;
  /** Resolves to whether each neighbour that answers could connect to the port. */
  askNeighbours(port: number): Promise<readonly boolean[]>;
  /** Returns this node's ports. It calls `mayGuess` for each shard port that was chosen automatically. */
  ports(mayGuess: (port: number) => boolean): MemberPorts;
}

interface Trial {
  failures: number;
  isClosed: boolean;
  /** The number of polls to skip before the next test. */
  pollsLeft: number;
}

export class ShardReach {
  private readonly options: ShardReachOptions;
  private readonly trials = new Map<number, Trial>();
  private timer: Timer | undefined = undefined;

  constructor(options: ShardReachOptions) {
    this.options = options;
    const closed = textOf(options.values.getValue(CLOSED_PORTS) ?? EMPTY).match(/\d+/g) ?? [];
    for (const port of closed) this.trials.set(Number(port), { failures: MIN_FAILURES, isClosed: true, pollsLeft: 0 });
  }

  /** Returns the ports that this node advertises. */
  told(): MemberPorts {
    return this.options.ports((port) => this.trials.get(port)?.isClosed !== true);
  }

  /** Starts testing. Call it once the ports are open. */
  start(): void {
    this.timer ??= this.options.env.jobs.every({ name: 'shard-reach', intervalMs: POLL_MS }, () => this.poll());
  }

  close(): void {
    this.timer?.cancel();
    this.timer = undefined;
  }

  /** Handles REACH: connects to the given port of the sender's host. */
  connects(from: NodeName, port: number): Promise<boolean> {
    const { env, keeper } = this.options;
    const asker = keeper.topology?.members.find(({ identity }) => identity === from);
    if (asker === undefined || port === 0) return Promise.resolve(false);
    return new Promise((answer) => {
      env.network.connect({
        host: asker.host,
        port,
        timeoutMs: CONNECT_MS,
        onOpen(connection) {
          connection.destroy();
          answer(true);
          return NOTHING;
        },
        onFail: () => answer(false),
      });
    });
  }

  private poll(): void {
    const guessed: number[] = [];
    this.options.ports((port) => guessed.push(port) > 0);
    for (const port of guessed) {
      const trial = this.trials.get(port) ?? { failures: 0, isClosed: false, pollsLeft: 0 };
      this.trials.set(port, trial);
      if (trial.pollsLeft-- > 0) continue;
      // Start no other test of this port until the answers arrive.
      trial.pollsLeft = Number.POSITIVE_INFINITY;
      void this.options.askNeighbours(port).then((answers) => this.judge(port, trial, answers));
    }
  }

  private judge(port: number, trial: Trial, answers: readonly boolean[]): void {
    trial.pollsLeft = 0;
    if (answers.length === 0) return;
    const isReached = answers.includes(true);
    trial.failures = isReached ? 0 : trial.failures + 1;
    const isClosed = trial.failures >= MIN_FAILURES;
    if (isClosed || isReached) trial.pollsLeft = isClosed ? CLOSED_POLLS : OPEN_POLLS;
    if (isClosed === trial.isClosed || (!isClosed && !isReached)) return;
    trial.isClosed = isClosed;
    this.keep();
    const { log } = this.options.env;
    if (isClosed) {
      log.warn(
        'no other node can reach the shard port; Redis Cluster clients will use the ordinary port and count keys ' +
          'several times; open it in the firewall or container, or see cluster-shard-port',
        { port },
      );
    } else log.info('other nodes can reach the shard port again', { port });
  }

  private keep(): void {
    const closed = [...this.trials].filter(([, { isClosed }]) => isClosed).map(([port]) => port);
    const { env, values } = this.options;
    values.setValue(CLOSED_PORTS, utf8(closed.join(' '))).catch((error: unknown) => {
      // The next run will test the port again.
      env.log.warn('failed to store the list of unreachable shard ports', { reason: String(error) });
    });
  }
}
