/**
 * Ends a migration without losing a write:
 *
 * ```
 * wait for the target ─► close the source ─► wait for lag 0 ─► compare ─► check the source again ─► REPLICAOF NO ONE
 *                        └────────────────── a failure here reopens the source ─────────────────┘
 * ```
 *
 * At no moment do both sides take writes. So the source stays closed if it is not known whether the target was promoted.
 */

import { formatHostPort } from '../../config/cluster-options.ts';
import { type Env, messageOf, monotonicMs, sleep } from '../../env/env.ts';
import { compareServers, summaryOf } from '../../migration/compare.ts';
import { EVERYTHING } from '../../migration/file-import.ts';
import type { ClusterShard } from '../../migration/follow/source-shards.ts';
import { RemoteDataset } from '../../migration/remote-dataset.ts';
import type { ServerAddress } from '../../migration/remote-server.ts';
import { NodeError, NodeConnection } from '../backup/node-connection.ts';
import { fieldsIn, numberIn } from '../status/node-facts.ts';
import { backlogOf, checkFollows, type Goal, type Info } from './backlog.ts';
import { type CloseMethod, WriteGate } from './write-gate.ts';

const POLL_MS = 20;

/** Other clients connect too, so the next connection need not get the next shard. */
const CONNECTIONS_PER_SHARD = 20;

export interface CutoverDeps {
  readonly env: Pick<Env, 'clock' | 'timers' | 'network'>;
  readonly print: (line: string) => void;
  /** Called often, with a line that replaces the last one. */
  readonly progress: (line: string) => void;
  /** Aborted when the operator interrupts the program. */
  readonly signal: AbortSignal;
}

export interface CutoverRequest {
  readonly source: ServerAddress;
  readonly target: ServerAddress;
  readonly closeWith: CloseMethod;
  /** `all` keys, `none`, or so many of each database. */
  readonly compare: 'all' | 'none' | number;
  /** For each wait for the target. */
  readonly timeoutMs: number;
  /** The command line that reopens the source, for messages. */
  readonly reopenCommand: string;
}

/** Resolves when the target is promoted. Rejects with an error that also says in what state the two sides are left. */
export async function cutOver(request: CutoverRequest, deps: CutoverDeps): Promise<void> {
  const cutover = new Cutover(request, deps);
  try {
    await cutover.run();
  } finally {
    cutover.disconnect();
  }
}

/** Reopens every master of the source. Rejects if one of them may still be closed. */
export async function reopen(source: ServerAddress, shards: readonly ClusterShard[], deps: CutoverDeps): Promise<void> {
  const failures: string[] = [];
  for (const gate of gatesOf(source, shards, deps)) {
    try {
      await gate.reopen();
      deps.print(`${gate.connection.address} is open to writes`);
    } catch (error) {
      failures.push(messageOf(error));
    } finally {
      gate.connection.close();
    }
  }
  if (failures.length > 0) throw new Error(`not every master was reopened:\n${failures.join('\n')}`);
}

function gatesOf(source: ServerAddress, shards: readonly ClusterShard[], { env }: CutoverDeps): WriteGate[] {
  return shards.map((shard) => new WriteGate(new NodeConnection(env, shard, source), shard));
}

async function infoOf(connection: NodeConnection): Promise<Info> {
  return fieldsIn(String(await connection.read('INFO')));
}

/** Rejects as soon as the operator interrupts, so that a target that hangs does not keep the source closed. */
function unlessAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(new Error('interrupted'));
    signal.addEventListener('abort', abort);
    void work.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort));
  });
}

class Cutover {
  private readonly request: CutoverRequest;
  private readonly deps: CutoverDeps;
  private target: NodeConnection;
  private gates: readonly WriteGate[] = [];
  private hasBegunToClose = false;

  constructor(request: CutoverRequest, deps: CutoverDeps) {
    this.request = request;
    this.deps = deps;
    this.target = new NodeConnection(deps.env, request.target, request.target);
  }

  async run(): Promise<void> {
    try {
      await this.prepare();
    } catch (error) {
      throw await this.abandon(error);
    }
    await this.promote();
  }

  disconnect(): void {
    this.target.close();
    for (const { connection } of this.gates) connection.close();
  }

  /** Everything before the promotion. */
  private async prepare(): Promise<void> {
    const { source, closeWith } = this.request;
    const { print, signal } = this.deps;
    const shards = await this.findMasters();
    this.gates = gatesOf(source, shards, this.deps);
    await this.findFollower();
    const before = await this.goal();
    checkFollows(before, [source, ...shards]);
    // Most of the backlog is applied while the application can still write.
    await this.catchUp({ ...before, rounds: 1 });
    print(`${this.target.address} follows ${this.gates.map(({ connection }) => connection.address).join(', ')}`);

    if (closeWith !== 'none') {
      print(`closing the source; if this program is killed, reopen it with: ${this.request.reopenCommand}`);
      this.hasBegunToClose = true;
      for (const gate of this.gates) print(`${gate.connection.address} is closed: ${await gate.close(closeWith)}`);
    }
    await this.catchUp(await this.goal());
    print('the lag is 0');
    await this.compare();

    const mastersOf = (all: readonly ClusterShard[]): string => all.map(formatHostPort).sort().join();
    if (mastersOf(await this.findMasters()) !== mastersOf(shards))
      throw new Error('the masters of the source have changed');
    const after = await this.goal();
    for (const [i, { address, info }] of after.masters.entries()) {
      if (info.get('run_id') !== before.masters[i]?.info.get('run_id')) throw new Error(`${address} has restarted`);
    }
    checkFollows(after, [source, ...shards]);
    for (const gate of this.gates) await gate.checkClosed();
    // Keys that expire are deleted on a closed source too.
    await this.catchUp({ ...after, rounds: 1 });
    signal.throwIfAborted();
  }

  /**
   * The shards of a machine share its client port, and only one of them follows the source. The tool connects again until
   * it gets that one, because the shards' own ports may not be reachable from here.
   */
  private async findFollower(): Promise<void> {
    const { target } = this.request;
    for (let connections = 1; ; connections++) {
      const info = fieldsIn(String(await this.target.read('INFO', 'replication', 'shard')));
      const shards = numberIn(info, 'shard_count');
      if (!info.has('following_node') || shards < 2 || connections >= CONNECTIONS_PER_SHARD * shards) return;
      this.target.close();
      this.target = new NodeConnection(this.deps.env, target, target);
    }
  }

  private async findMasters(): Promise<ClusterShard[]> {
    const dataset = await RemoteDataset.open(this.deps.env.network, this.request.source);
    dataset.close();
    if (dataset.isKvorum && this.request.closeWith !== 'none') {
      throw new Error(
        'the source is a Kvorum, which this tool cannot close: stop all writers, and give --close-with none',
      );
    }
    return dataset.shards;
  }

  /** What the target needs in order to have every write that the source has taken until now. */
  private async goal(): Promise<Goal> {
    const masters = await Promise.all(
      this.gates.map(async ({ connection }) => ({ address: connection.address, info: await infoOf(connection) })),
    );
    const target = { address: this.target.address, info: await infoOf(this.target) };
    // The round that is in progress may have passed a key before its last write.
    return { masters, target, rounds: numberIn(target.info, 'rounds') + 2 };
  }

  private async catchUp(goal: Goal): Promise<void> {
    const { env, signal, progress } = this.deps;
    const { timeoutMs } = this.request;
    for (const startMs = monotonicMs(env.clock); ; await sleep(env.timers, POLL_MS)) {
      signal.throwIfAborted();
      const backlog = backlogOf(goal, await unlessAborted(infoOf(this.target), signal));
      if (backlog === undefined) return;
      if (monotonicMs(env.clock) - startMs > timeoutMs) {
        throw new Error(`${this.target.address} has not caught up within ${timeoutMs / 1000} s: ${backlog}`);
      }
      progress(`waiting for ${this.target.address}: ${backlog}`);
    }
  }

  private async compare(): Promise<void> {
    const { compare } = this.request;
    const { env, print, progress, signal } = this.deps;
    if (compare === 'none') return;
    const opened: RemoteDataset[] = [];
    const close = (): void => opened.forEach((dataset) => dataset.close());
    signal.addEventListener('abort', close);
    try {
      for (const address of [this.request.source, this.request.target]) {
        opened.push(await RemoteDataset.open(env.network, address));
      }
      signal.throwIfAborted();
      const [source, target] = opened as [RemoteDataset, RemoteDataset];
      const asked = { filter: EVERYTHING, sample: compare === 'all' ? undefined : compare };
      const advance = (keys: number): void => progress(`comparing: ${keys.toLocaleString('en')} keys`);
      const compared = await compareServers({ ...asked, source, target, env, tell: print, advance });
      print(summaryOf(compared, asked));
      if (compared.different > 0) throw new Error('the target differs from the source');
    } finally {
      signal.removeEventListener('abort', close);
      close();
    }
  }

  private async promote(): Promise<void> {
    const { address } = this.target;
    try {
      await this.target.callDisk('REPLICAOF', 'NO', 'ONE');
    } catch (error) {
      const wasRefused = error instanceof NodeError && error.isAnswer;
      const info = wasRefused ? await infoOf(this.target).catch(() => undefined) : undefined;
      if (info?.get('role') === 'slave') throw await this.abandon(error);
      throw new Error(
        `${messageOf(error)}\nIt is not known whether ${address} was promoted, so the source was not reopened. ` +
          `If ROLE there says master, the cut-over is complete. If it says slave, run this command again.`,
        { cause: error },
      );
    }
    this.deps.print(`${address} is promoted and accepts writes: point your applications at it now`);
    if (!this.hasBegunToClose) return;
    this.deps.print('The source stays closed to writes until it restarts, or until you reopen it with:');
    this.deps.print(`    ${this.request.reopenCommand}`);
  }

  /** Reopens what this run has closed, and returns the error to report. Requires that the target was not promoted. */
  private async abandon(cause: unknown): Promise<Error> {
    const reason = this.deps.signal.aborted ? 'interrupted' : messageOf(cause);
    if (!this.hasBegunToClose) return new Error(`${reason}\nNothing was changed.`, { cause });
    const closed: string[] = [];
    for (const gate of this.gates) {
      if (gate.wasClosed) closed.push(`${gate.connection.address} was closed by an earlier run`);
      await gate.undo().catch((error: unknown) => closed.push(messageOf(error)));
    }
    const state =
      closed.length === 0
        ? 'the source takes writes again.'
        : `THE SOURCE MAY STILL BE CLOSED (${closed.join('; ')}). Reopen it with: ${this.request.reopenCommand}`;
    return new Error(`${reason}\nThe target was not promoted, and ${state}`, { cause });
  }
}
