/**
 * Moves the writes from a source to the target that follows it, without losing one. Either side may be Kvorum.
 *
 * ```
 * wait for the target ─► close the source ─► wait for lag 0 ─► compare ─► check the source again ─► REPLICAOF NO ONE ─► follow back
 *                        └────────────────── a failure here reopens the source ─────────────────┘
 * ```
 *
 * At no moment do both sides take writes. So the source stays closed if it is not known whether the target was promoted.
 */

import { formatHostPort } from '../../config/cluster-options.ts';
import { type Env, messageOf, monotonicMs, sleep } from '../../env/env.ts';
import { compareServers, summaryOf } from '../../migration/compare.ts';
import { EVERYTHING } from '../../migration/file-import.ts';
import { mastersOf } from '../../migration/follow/source-shards.ts';
import { RemoteDataset } from '../../migration/remote-dataset.ts';
import type { ServerAddress } from '../../migration/remote-server.ts';
import { NodeError, NodeConnection } from '../backup/node-connection.ts';
import { leftOutOf, rejectionOf } from '../status/followers.ts';
import { fieldsIn, numberIn } from '../status/node-facts.ts';
import { backlogOf, checkFollows, checkTakesWrites, type Goal, type Info, type Server, type Sides } from './backlog.ts';
import { FollowBack } from './follow-back.ts';
import { checkIsFollower, followerBacklogOf, followerIn } from './follower-backlog.ts';
import { checkAllThere, checkClosable, checkPaused, storesClosure, unsettledOf } from './kvorum-writes.ts';
import { kvorumServersOf, type SourceServer } from './source-servers.ts';
import { serverAt, TargetCheck } from './target-check.ts';
import { type CloseMethod, WriteGate } from './write-gate.ts';

const POLL_MS = 20;

/** The source is closed once the target needs less time than this to catch up, or after so many tries. */
const NEARLY = { ms: 500, tries: 10 };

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
  /** Whether the source is to follow the promoted target. */
  readonly followsBack: boolean;
  /** Whether to promote a follower that cannot hold everything. */
  readonly acceptsLeftOut: boolean;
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

/** Reopens every server of the source. Rejects if one of them may still be closed. */
export async function reopen(source: ServerAddress, deps: CutoverDeps): Promise<void> {
  const { network } = deps.env;
  const servers = (await kvorumServersOf(network, source)) ?? (await mastersOf(network, source));
  const gates = gatesOf(source, servers.length > 0 ? servers : [{ ...source, has: () => true }], deps);
  const failures = await failuresAt(gates, async (gate) => {
    await gate.reopen().finally(() => gate.connection.close());
    deps.print(`${gate.connection.address} is open to writes`);
  });
  if (failures.length > 0) throw new Error(`not every master was reopened:\n${failures.join('\n')}`);
}

function gatesOf(source: ServerAddress, servers: readonly SourceServer[], { env }: CutoverDeps): WriteGate[] {
  return servers.map((server) => new WriteGate(new NodeConnection(env, server, source), server));
}

/** Works on all gates at once, so that a server that hangs does not hold up the others. */
async function failuresAt(gates: readonly WriteGate[], work: (gate: WriteGate) => Promise<void>): Promise<string[]> {
  const results = await Promise.allSettled(gates.map(work));
  return results.flatMap((result) => (result.status === 'rejected' ? [messageOf(result.reason)] : []));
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
  private readonly followBack: FollowBack | undefined;
  private readonly targetCheck: TargetCheck;
  private target: NodeConnection;
  private gates: readonly WriteGate[] = [];
  /** Whether the gates are those of all members of a Kvorum. */
  private isFromKvorum = false;
  private isToKvorum = true;
  private hasBegunToClose = false;
  /** Whether the source is still closed after a restart. */
  private staysClosed = false;

  constructor(request: CutoverRequest, deps: CutoverDeps) {
    this.request = request;
    this.deps = deps;
    this.target = new NodeConnection(deps.env, request.target, request.target);
    this.targetCheck = new TargetCheck(deps.env, request.target, deps.print);
    this.followBack = request.followsBack ? new FollowBack(deps.env, request) : undefined;
  }

  async run(): Promise<void> {
    try {
      await this.prepare();
    } catch (error) {
      throw await this.abandon(error);
    }
    await this.promote();
    if (this.followBack !== undefined) await this.turnRound(this.followBack);
    else if (this.hasBegunToClose) {
      const restart = this.staysClosed ? '' : 'until it restarts, or ';
      this.deps.print(`The source stays closed to writes ${restart}until you reopen it with:`);
      this.deps.print(`    ${this.request.reopenCommand}`);
    }
  }

  disconnect(): void {
    this.target.close();
    this.followBack?.close();
    for (const { connection } of this.gates) connection.close();
  }

  /** Everything before the promotion. */
  private async prepare(): Promise<void> {
    const { source, closeWith } = this.request;
    const { print, signal } = this.deps;
    this.isToKvorum = (await serverAt(this.target)).info.has('kvorum_version');
    const servers = await this.findServers();
    this.gates = gatesOf(source, servers, this.deps);
    if (this.isToKvorum) await this.findFollower();
    const before = await this.goal();
    this.checkPair(before, servers);
    if (this.isFromKvorum) checkClosable(servers, before.masters, closeWith);
    this.staysClosed = this.isFromKvorum && before.masters.every(storesClosure);
    await this.followBack?.check(this.target);
    await this.nearlyCatchUp();
    await this.checkLeftOut();
    await this.checkTarget();
    print(`${this.target.address} follows ${this.gates.map(({ connection }) => connection.address).join(', ')}`);

    if (closeWith !== 'none') await this.close(this.isFromKvorum ? 'pause' : closeWith);
    await this.settle();
    await this.catchUp(await this.goal());
    print('the lag is 0');
    await this.compare(await this.checkLeftOut());

    const textOf = (all: readonly SourceServer[]): string => all.map(formatHostPort).sort().join();
    if (textOf(await this.findServers()) !== textOf(servers)) throw new Error('the masters of the source have changed');
    const after = await this.goal();
    for (const [i, { address, info }] of after.masters.entries()) {
      if (info.get('run_id') !== before.masters[i]?.info.get('run_id')) throw new Error(`${address} has restarted`);
    }
    this.checkPair(after, servers);
    for (const gate of this.gates) await gate.checkClosed();
    await this.settle();
    // Keys that expire are deleted on a closed Redis too, and the target may have restarted.
    await this.catchUp({ ...(await this.goal()), rounds: 1 });
    await this.checkTarget();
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

  private async findServers(): Promise<SourceServer[]> {
    const { source, closeWith } = this.request;
    const { network } = this.deps.env;
    // A Kvorum reads another one through a single node, so the members matter only if they are to be closed.
    const members = this.isToKvorum && closeWith === 'none' ? undefined : await kvorumServersOf(network, source);
    this.isFromKvorum = members !== undefined;
    if (members !== undefined) {
      checkAllThere(members);
      return members;
    }
    const dataset = await RemoteDataset.open(network, source);
    dataset.close();
    if (dataset.isKvorum && closeWith !== 'none') throw new Error('the source has not named its members: try again');
    return dataset.shards;
  }

  private checkPair(sides: Sides, servers: readonly SourceServer[]): void {
    const machines = servers.flatMap(({ member }) => member?.machine?.address ?? []);
    const source = [...[this.request.source, ...servers].map(formatHostPort), ...machines];
    checkTakesWrites(sides, { source, target: [this.target.address] });
    if (this.isFromKvorum && !this.isToKvorum) checkIsFollower(sides, source);
    else checkFollows(sides, source);
  }

  /** The INFO of each server of the source. A shard of Kvorum describes only itself. */
  private masters(section = 'default'): Promise<Server[]> {
    const sections = this.isFromKvorum ? [section, 'shard'] : [];
    const asked = Promise.all(this.gates.map(({ connection }) => serverAt(connection, ...sections)));
    return unlessAborted(asked, this.deps.signal);
  }

  private async targetInfo(): Promise<Info> {
    return (await unlessAborted(serverAt(this.target), this.deps.signal)).info;
  }

  /** What the target needs in order to have every write that the source has taken until now. */
  private async goal(): Promise<Goal> {
    const masters = await this.masters();
    const atMs = monotonicMs(this.deps.env.clock);
    const target = { address: this.target.address, info: await this.targetInfo() };
    // The round that is in progress may have passed a key before its last write.
    return { masters, target, atMs, rounds: numberIn(target.info, 'rounds') + 2 };
  }

  /** Most of the backlog is applied while the application can still write. */
  private async nearlyCatchUp(): Promise<void> {
    for (let tries = 0; tries < NEARLY.tries; tries++) {
      await this.settle();
      const goal = await this.goal();
      await this.catchUp({ ...goal, rounds: 1 });
      if (monotonicMs(this.deps.env.clock) - goal.atMs < NEARLY.ms) return;
    }
  }

  private async close(method: Exclude<CloseMethod, 'none'>): Promise<void> {
    const { print, signal } = this.deps;
    signal.throwIfAborted();
    print(`closing the source; if this program is killed, reopen it with: ${this.request.reopenCommand}`);
    this.hasBegunToClose = true;
    for (const gate of this.gates) print(`${gate.connection.address} is closed: ${await gate.close(method)}`);
  }

  /** Waits until a majority of the replicas of Kvorum has every write. Rejects if a closed member was reopened. */
  private async settle(): Promise<void> {
    if (!this.isFromKvorum) return;
    await this.waitFor('the source', 'has not completed its writes', async () => {
      const members = await this.masters();
      if (this.hasBegunToClose) checkPaused(members, this.deps.env.clock.wallMs());
      return unsettledOf(members);
    });
  }

  private catchUp(goal: Goal): Promise<void> {
    const { address } = this.target;
    return this.waitFor(address, 'has not caught up', async () => {
      const info = await this.targetInfo();
      if (this.isToKvorum) return backlogOf(goal, info);
      const ageMs = monotonicMs(this.deps.env.clock) - goal.atMs;
      return followerBacklogOf({ masters: await this.masters('replication'), target: { address, info } }, ageMs);
    });
  }

  /** `lacking` describes what is still to be done, and returns undefined when nothing is. */
  private async waitFor(who: string, failure: string, lacking: () => Promise<string | undefined>): Promise<void> {
    const { env, signal, progress } = this.deps;
    const { timeoutMs } = this.request;
    for (const startMs = monotonicMs(env.clock); ; await sleep(env.timers, POLL_MS)) {
      signal.throwIfAborted();
      const lack = await lacking();
      if (lack === undefined) return;
      if (monotonicMs(env.clock) - startMs > timeoutMs) {
        throw new Error(`${who} ${failure} within ${timeoutMs / 1000} s: ${lack}`);
      }
      progress(`waiting for ${who}: ${lack}`);
    }
  }

  /** Returns the number of keys and indexes that the target cannot hold. Rejects unless the operator accepts them. */
  private async checkLeftOut(): Promise<number> {
    if (this.isToKvorum) return 0;
    const { address } = this.target;
    const follower = followerIn(await this.goal());
    if (follower === undefined) throw new Error(`${address} has lost its link to the source`);
    const rejection = rejectionOf(follower);
    if (rejection !== undefined) throw new Error(`${rejection.what}: ${rejection.remedy}`);
    if (follower.leftOut === 0) return 0;
    const lack = `${address} ${leftOutOf(follower)}`;
    if (!this.request.acceptsLeftOut) throw new Error(`${lack}\nGive --accept-left-out to promote it without them.`);
    if (this.hasBegunToClose) this.deps.print(lack);
    return follower.leftOut;
  }

  private checkTarget(): Promise<void> {
    return unlessAborted(this.targetCheck.run(this.target), this.deps.signal);
  }

  /** Up to `leftOut` keys and indexes may differ, if they are of a kind that not every follower can hold. */
  private async compare(leftOut: number): Promise<void> {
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
      const expectsLeftOut = leftOut > 0;
      const compared = await compareServers({ ...asked, source, target, env, expectsLeftOut, tell: print, advance });
      print(summaryOf(compared, asked));
      if (compared.different > Math.min(compared.leftOut, leftOut))
        throw new Error('the target differs from the source');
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
      const target = wasRefused ? await serverAt(this.target).catch(() => undefined) : undefined;
      if (target?.info.get('role') === 'slave') throw await this.abandon(error);
      throw new Error(
        `${messageOf(error)}\nIt is not known whether ${address} was promoted, so the source was not reopened. ` +
          `If ROLE there says master, the cut-over is complete. If it says slave, run this command again.`,
        { cause: error },
      );
    }
    if (!this.isToKvorum) await this.reopenTarget();
    this.deps.print(`${address} is promoted and accepts writes: point your applications at it now`);
  }

  /** An earlier cut-over may have closed this Redis, which did not matter while it was a replica. */
  private async reopenTarget(): Promise<void> {
    const gate = new WriteGate(this.target, { ...this.request.target, has: () => true });
    await gate.restoreSetting().catch((error: unknown) => {
      const state = `${this.target.address} is promoted, and the source stays closed`;
      throw new Error(`${messageOf(error)}\n${state}. Check min-replicas-to-write at the target.`, { cause: error });
    });
  }

  /** Requires that the target is promoted, so no failure here may let the source take a write. */
  private async turnRound(followBack: FollowBack): Promise<void> {
    const source = formatHostPort(this.request.source);
    const { address } = this.target;
    let state = this.hasBegunToClose ? 'stays closed, and may not follow it' : 'may not follow it';
    try {
      await followBack.begin();
      state = 'refuses writes, but has no copy of it yet';
      const failures = await failuresAt(this.gates, (gate) => gate.reopen());
      if (failures.length > 0) throw new Error(`${failures.join('; ')}\nRun ${this.request.reopenCommand}`);
      await followBack.untilAccepted(this.target, this.deps.signal);
    } catch (error) {
      const outcome = `The cut-over is complete, and ${address} takes the writes. The source ${state}.`;
      throw new Error(`${messageOf(error)}\n${outcome}`, { cause: error });
    }
    this.deps.print(`${source} now follows ${address} and refuses writes; kvorum status shows its copy and its lag`);
  }

  /** Reopens what this run has closed, and returns the error to report. Requires that the target was not promoted. */
  private async abandon(cause: unknown): Promise<Error> {
    const reason = this.deps.signal.aborted ? 'interrupted' : messageOf(cause);
    if (!this.hasBegunToClose) return new Error(`${reason}\nNothing was changed.`, { cause });
    const closed = [
      ...this.gates.flatMap(({ wasClosed, connection }) =>
        wasClosed ? [`${connection.address} was closed by an earlier run`] : [],
      ),
      ...(await failuresAt(this.gates, (gate) => gate.undo())),
    ];
    const state =
      closed.length === 0
        ? 'the source takes writes again.'
        : `THE SOURCE MAY STILL BE CLOSED (${closed.join('; ')}). Reopen it with: ${this.request.reopenCommand}`;
    return new Error(`${reason}\nThe target was not promoted, and ${state}`, { cause });
  }
}
