/** REPLICAOF: makes this node, and in a cluster all of it, follow a Redis, a Valkey, or the masters of a Redis Cluster. */

import { join, resolve } from 'node:path';
import type { Args } from '../../commands/args.ts';
import { CommandError } from '../../commands/errors.ts';
import { ErrorReply, type Reply } from '../../commands/reply.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import { messageOf, monotonicMs, type Timer, type TlsIdentity, tickEnd } from '../../env/env.ts';
import type { Client } from '../../dispatch/client.ts';
import type { Dispatcher } from '../../dispatch/dispatch.ts';
import { type FollowClaims, LEASE_MS } from '../../dispatch/following.ts';
import type { Server } from '../../dispatch/server-state.ts';
import type { MigrateRequest, TransferControl } from '../../dispatch/transfer-control.ts';
import { migrateKeys } from '../migrate.ts';
import type { ServerAddress } from '../remote-server.ts';
import type { DirectiveCheck } from './directives.ts';
import type { FollowDeps } from './follow-deps.ts';
import { appliedOffset, followFields } from './follow-fields.ts';
import { type FollowState, StateFile } from './follow-state.ts';
import { clearData, Follower } from './follower.ts';
import { type Endpoint, impatient, SourceConnections } from './source-connections.ts';
import { worksWhileLoading } from '../../dispatch/refusals.ts';

const LOADING = 'LOADING Kvorum is loading the dataset in memory';

const LINKED = 'REPLICAOF is not allowed while this centre is linked with others; see KV.LINK LIST';

const TICK_MS = 1_000;

export interface TransferParts {
  readonly server: Server;
  readonly dispatcher: Pick<Dispatcher, 'execute' | 'table'>;
  readonly directives: DirectiveCheck;
  /** Returns the TLS identity for the source under `tls-replication`, or undefined for a plain connection. */
  readonly tls: () => TlsIdentity | undefined;
}

export class ReplicaOf implements TransferControl {
  private readonly parts: TransferParts;
  private readonly deps: FollowDeps;
  private readonly file: StateFile;
  private follower: Follower | undefined = undefined;
  private isClaimed = false;
  private isConfirming = false;
  private leaseUntilMs = 0;
  private ticker: Timer | undefined = undefined;
  /** When the link was last seen up. */
  private upAtMs = 0;
  /** Changes of the role run one after another. */
  private changing: Promise<unknown> = Promise.resolve();

  /** If the last run followed a source, the node is a replica from here on: nothing may expire before `resume`. */
  constructor(parts: TransferParts) {
    this.parts = parts;
    const { server, dispatcher } = parts;
    const directory = resolve(server.config.get('dir'));
    this.deps = {
      server,
      dispatcher,
      directory: join(directory, 'replication'),
      nowMs: () => monotonicMs(server.env.clock),
      timeoutSeconds: () => server.config.get('repl-timeout'),
    };
    this.file = new StateFile(server.env.disk, join(directory, 'replicaof.json'));
    try {
      const state = this.file.read();
      if (state !== undefined) this.become(state);
    } catch (error) {
      server.env.log.error('cannot read replicaof.json: this node follows no source', { reason: messageOf(error) });
    }
  }

  /** Goes on following after a restart. */
  resume(): void {
    const { follower } = this;
    if (follower === undefined) return;
    this.parts.server.env.log.info('resuming replication from the source of REPLICAOF', { ...follower.source });
    this.start(follower);
  }

  follow(host: string, port: number): Promise<void> {
    return this.change(async () => {
      const { follower: before } = this;
      const isSame = before?.source.host === host && before.source.port === port;
      if (isSame && !before.isHalted) return;
      await this.refuseIfLinked();
      // A mistyped address must show before anything is given up.
      await this.checkSource({ host, port });
      const { claims } = this;
      await claims?.claim(true);
      try {
        // A link may have been added meanwhile.
        await this.refuseIfLinked();
      } catch (error) {
        if (before === undefined) await claims?.release();
        throw error;
      }
      await before?.abort();
      const state = {
        host,
        port,
        isPartial: before?.isPartial === true,
        isClaimed: claims !== undefined,
        isCompared: true,
      };
      this.start(this.become(state));
    });
  }

  leave(): Promise<void> {
    return this.change(async () => {
      const { follower } = this;
      if (follower !== undefined) {
        await this.promote(follower);
        return;
      }
      if (this.parts.server.following.member === undefined || (await this.claims?.promoteShard()) === true) return;
      // The member that follows may be gone for good.
      const wasPartial = await this.claims?.takeOver();
      if (wasPartial === true) await this.clearPartial();
      await this.claims?.release();
    });
  }

  /** The node stops. */
  async stop(): Promise<void> {
    this.ticker?.cancel();
    await this.changing;
    this.ticker?.cancel();
    const { follower } = this;
    if (follower === undefined) return;
    await follower.finish(false);
    // The log is written at the end of the tick, and must have everything up to the places.
    await tickEnd(this.parts.server.env.timers);
    const { places } = follower;
    if (places !== undefined) this.file.write({ ...this.stateOf(follower), streams: places });
  }

  fields(): ReturnType<TransferControl['fields']> {
    const { follower } = this;
    if (follower !== undefined) return followFields(follower, this.deps.nowMs(), this.upAtMs);
    const { member } = this.parts.server.following;
    if (member === undefined) return undefined;
    return [
      ['role', 'master'],
      ['following_node', member.address],
    ];
  }

  role(): Reply | undefined {
    const { follower } = this;
    if (follower === undefined) return undefined;
    const feeds = follower.stream?.feeds ?? [];
    const state = follower.isUp ? 'connected' : feeds.some(({ isLinked }) => isLinked) ? 'sync' : 'connect';
    const [first] = feeds;
    return ['slave', follower.source.host, follower.source.port, state, first ? appliedOffset(first) : -1];
  }

  refusal(args: Args): ErrorReply | undefined {
    const { follower } = this;
    if (!(follower === undefined ? this.parts.server.following.member?.isPartial : follower.isPartial))
      return undefined;
    const command = this.parts.dispatcher.table.resolve(args);
    if (command === undefined || worksWhileLoading(command)) return undefined;
    return command.name === 'replicaof' || command.name === 'slaveof' ? undefined : new ErrorReply(LOADING);
  }

  migrate(client: Client, request: MigrateRequest): Promise<Reply> {
    const { server, dispatcher } = this.parts;
    return migrateKeys(server, dispatcher, { ...request, ownDatabase: client.database }, this.parts.tls());
  }

  /** Undefined while this node has its data alone. */
  private get claims(): FollowClaims | undefined {
    const { following, rows } = this.parts.server;
    return rows?.isShared === true ? following.claims : undefined;
  }

  /** Runs `work` after the changes before it. Rejects with an error for the client. */
  private change(work: () => Promise<void>): Promise<void> {
    const done = this.changing.then(work).catch((error: unknown) => {
      throw new CommandError(`ERR ${messageOf(error).replaceAll(/\s+/g, ' ')}`);
    });
    this.changing = done.catch(() => undefined);
    return done;
  }

  /** The copy begins with FLUSHALL, which a linked centre refuses. */
  private async refuseIfLinked(): Promise<void> {
    if ((await this.parts.server.links?.hasPeers()) === true) throw new Error(LINKED);
  }

  private async checkSource(source: Endpoint): Promise<void> {
    const connections = new SourceConnections(impatient(this.deps), this.addressOf(source));
    try {
      const masters = await connections.masters();
      // In both cases the copy would begin by deleting the data that it is meant to read.
      if (await this.isOwn(connections, source))
        throw new Error(`${formatHostPort(source)} is this node, or a member of its cluster`);
      if (await this.isFollower(connections, source))
        throw new Error(`${formatHostPort(source)} follows this server; two servers cannot follow each other`);
      await this.parts.directives.compare(connections, masters, true);
    } finally {
      connections.close();
    }
  }

  private async isOwn(connections: SourceConnections, at: Endpoint): Promise<boolean> {
    const { server } = this.parts;
    const [id] = await connections.pipeline(at, 0, [['CLUSTER', 'MYID']]);
    const [info] = await connections.pipeline(at, 0, [['INFO', 'server']]);
    const isMember = server.cluster?.topology?.members.some(({ identity }) => identity === String(id)) === true;
    return isMember || String(info).includes(`run_id:${server.runId}`);
  }

  private async isFollower(connections: SourceConnections, source: Endpoint): Promise<boolean> {
    const [info] = await connections.pipeline(source, 0, [['INFO', 'replication']]);
    const field = (name: string): string => new RegExp(`^${name}:(.*)$`, 'm').exec(String(info))?.[1] ?? '';
    if (field('role') !== 'slave') return false;
    if ((await this.parts.server.followers?.isFollower(field('master_replid'), source)) === true) return true;
    // One that has not been accepted yet is known only by its master's address, which may be another server's and down.
    const master = { host: field('master_host'), port: Number(field('master_port')) };
    return field('master_link_status') === 'down' && (await this.isOwn(connections, master).catch(() => false));
  }

  private addressOf({ host, port }: Endpoint): ServerAddress {
    const { config } = this.parts.server;
    const tls = this.parts.tls();
    const user = config.get('masteruser');
    return { host, port, user, password: config.get('masterauth'), ...(tls === undefined ? {} : { tls }) };
  }

  private become(state: FollowState): Follower {
    const follower: Follower = new Follower({
      deps: this.deps,
      address: () => this.addressOf(state),
      state,
      directives: this.parts.directives,
      changed: () => this.file.write(this.stateOf(follower)),
      confirm: () => this.confirm(follower),
      hasLease: () => this.claims === undefined || this.deps.nowMs() < this.leaseUntilMs,
    });
    this.follower = follower;
    this.isClaimed = state.isClaimed === true;
    this.upAtMs = this.deps.nowMs();
    this.parts.server.following.setHere(true);
    return follower;
  }

  private start(follower: Follower): void {
    // Without the places: if this run ends in a crash, they are wrong.
    this.file.write(this.stateOf(follower));
    this.ticker ??= this.parts.server.env.jobs.every({ name: 'following', intervalMs: TICK_MS }, () => this.tick());
    follower.start();
  }

  private stateOf({ source, isPartial, isComplete, isCompared }: Follower): FollowState {
    return { host: source.host, port: source.port, isPartial, isComplete, isCompared, isClaimed: this.isClaimed };
  }

  private tick(): void {
    const { follower } = this;
    if (follower === undefined) return;
    if (follower.isUp) this.upAtMs = this.deps.nowMs();
    if (this.claims === undefined || this.isConfirming) return;
    this.isConfirming = true;
    const done = (): void => {
      this.isConfirming = false;
    };
    // A failure shows again when the follower itself asks.
    this.change(() => this.confirm(follower)).then(done, done);
  }

  /** Rejects unless the cluster names this node as its follower. Also records there whether the data is partial. */
  private async confirm(follower: Follower): Promise<void> {
    const { claims } = this;
    if (claims === undefined || this.follower !== follower) return;
    if (!this.isClaimed) {
      // It began to follow before it had other members, or under an earlier release.
      await claims.claim(false);
      this.isClaimed = true;
      this.file.write(this.stateOf(follower));
    }
    const askedMs = this.deps.nowMs();
    if (await claims.renew(follower)) {
      this.leaseUntilMs = Math.max(this.leaseUntilMs, askedMs + LEASE_MS);
      return;
    }
    this.leaseUntilMs = 0;
    void this.change(async () => {
      if (this.follower !== follower) return;
      await follower.abort();
      this.resign();
      this.parts.server.env.log.warn('another member stopped following the source while this node was unreachable');
    }).catch(() => undefined);
    throw new Error('another member stopped following the source');
  }

  private async promote(follower: Follower): Promise<void> {
    const { log } = this.parts.server.env;
    const source = formatHostPort(follower.source);
    if (follower.isHalted) log.warn('this node was promoted before it had all data of its source', { source });
    else await this.finish(follower);
    try {
      if (follower.isPartial) await this.clearPartial();
      await this.claims?.release();
    } catch (error) {
      follower.halt(`REPLICAOF NO ONE has failed: ${messageOf(error)}`);
      throw error;
    }
    this.resign();
    log.info('this node no longer follows a Redis server, and accepts writes', { event: 'link' });
  }

  /** Applies everything that was received. Rejects if that fails, which the operator could not have seen before. */
  private async finish(follower: Follower): Promise<void> {
    const { stream } = follower;
    if (stream?.isUp === true) {
      await stream.watch();
      if (stream.cluster !== undefined && !stream.isUp) {
        throw new Error('the masters of the source have just changed; wait until master_link_status is up again');
      }
    }
    await follower.finish(true);
    if (!follower.isHalted) return;
    throw new Error(`${follower.failure}. This node is still a replica; REPLICAOF NO ONE again promotes it as it is`);
  }

  private async clearPartial(): Promise<void> {
    this.parts.server.env.log.warn('REPLICAOF NO ONE interrupted a full synchronization; deleting the partial copy');
    await clearData(this.deps);
  }

  private resign(): void {
    this.file.remove();
    this.follower = undefined;
    this.ticker?.cancel();
    this.ticker = undefined;
    this.parts.server.following.setHere(false);
  }
}
