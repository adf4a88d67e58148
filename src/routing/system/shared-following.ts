/**
 * Tells all members of a cluster that one of them, the follower, replicates from a Redis server, the source (REPLICAOF,
 * dispatch/following.ts). Every member has to know, because every member runs the source's commands, expires keys and serves
 * clients.
 *
 * One register names the follower. Each node keeps a durable copy of the register's value, so that it knows the
 * follower as soon as it starts.
 *
 * ```
 * REPLICAOF   every member supports it ─▶ the register is set ─▶ every member reads it, stores it, and answers
 * meanwhile   the follower tells all members to read it, every second; a member whose copy is set reads it every second
 * NO ONE      the register is cleared ─▶ the reachable members read it
 * ```
 *
 * Invariant: no data from the source is written before every member has durably stored the follower's name. In a
 * cluster that follows no source, this class sends no messages.
 *
 * The register is the shared value "following" (dispatch/shared/). It holds the JSON of a `FollowingMember`, and is absent
 * or empty if the cluster follows no source.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { must } from '../../util/assert.ts';
import { EMPTY, textOf, utf8 } from '../../util/bytes.ts';
import { allSupport, type ClusterView } from '../../cluster/cluster-view.ts';
import type { DurableValues } from '../../schema/durable-values.ts';
import { machineOf } from '../../cluster/machines.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import { messageOf, sleep } from '../../env/env.ts';
import { type FollowClaims, type FollowingMember, LEASE_MS } from '../../dispatch/following.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method, type Method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { CommandError } from '../../commands/errors.ts';
import type { Server } from '../../dispatch/server-state.ts';
import type { SharedValue, SharedChange } from '../../dispatch/shared/shared-value.ts';

const NAME = 'following';

/** How long another member may take to read and store which node follows the Redis server. */
const ANSWER_MS = 5_000;

/** How long another shard may take to apply what it has received, before it is promoted. */
const PROMOTE_MS = 600_000;

/** The answer that confirms a request. Any other answer is the reason for a failure, or empty. */
const DONE = '\u0001';
const wireResult = wire.last<string>({ encode: utf8, decode: (bytes) => textOf(bytes) });

export const FOLLOWER_PING = method({
  name: 'FOLLOWER_PING',
  number: 27,
  tag: 0,
  since: '9acbb08',
  needs: 'following',
  route: 'member → follower',
  purpose: 'check that the member that runs REPLICAOF is alive',
  timeoutMs: ANSWER_MS,
  request: wire.nothing,
  answer: wireResult,
});

export const FOLLOWER_READ = method({
  name: 'FOLLOWER_READ',
  number: 27,
  tag: 1,
  since: '9acbb08',
  needs: 'following',
  route: 'follower → all',
  purpose: 'read again which member runs REPLICAOF',
  timeoutMs: ANSWER_MS,
  request: wire.nothing,
  answer: wireResult,
});

export const FOLLOWER_PROMOTE = method({
  name: 'FOLLOWER_PROMOTE',
  number: 27,
  tag: 2,
  since: '9acbb08',
  needs: 'following',
  route: 'shard → follower on the same machine',
  purpose: 'run REPLICAOF NO ONE',
  timeoutMs: PROMOTE_MS,
  request: wire.nothing,
  answer: wireResult,
});

export interface SharedFollowingOptions {
  readonly server: Server;
  readonly view: ClusterView;
  readonly values: DurableValues;
  readonly peers: Pick<Peers, 'ask'>;
}

export class SharedFollowing implements FollowClaims {
  private readonly options: SharedFollowingOptions;
  private readonly value: SharedValue<FollowingMember | undefined>;
  private stored: Promise<void> = Promise.resolve();
  private readonly life = new Lifetime();

  constructor(options: SharedFollowingOptions) {
    this.options = options;
    const { following, shared } = options.server;
    this.value = shared.define({
      name: NAME,
      encode: encodeMember,
      decode: decodeMember,
      isAnnounced: false,
      // This node may miss the message that following has ended.
      isPolled: () => following.member !== undefined,
    });
    this.value.onRead.listen((member) => {
      if (this.life.isOver || JSON.stringify(member) === JSON.stringify(following.member)) return;
      following.setMember(member);
      this.stored = options.values.setValue(NAME, encodeMember(member));
      // `read` reports the failure to those who rely on the stored copy.
      this.stored.catch(() => undefined);
    });
    if (options.view.isShared) following.setMember(decodeMember(options.values.getValue(NAME)));
    options.view.onTopology(() => {
      const { member } = following;
      if (member === undefined) return;
      // A new member must learn that the cluster replicates from a Redis server (REPLICAOF) before it gets slots.
      if (member.name === this.ownName) void this.askOthers();
      else void this.read().catch(() => undefined);
    });
  }

  async claim(needsAll: boolean): Promise<void> {
    if (needsAll) this.requireAllMembers();
    let wasFree = false;
    const follower = await this.change((member) => {
      wasFree ||= member === undefined;
      return this.isBusy(member) ? member : this.own(member?.isPartial === true);
    });
    this.requireOwn(follower);
    try {
      await this.read();
      await (needsAll ? this.askAll() : this.askOthers());
    } catch (error) {
      if (wasFree) await this.release().catch(() => undefined);
      throw error;
    }
  }

  async renew(copy: { readonly isPartial: boolean }): Promise<boolean> {
    const member = await this.read();
    if (member?.name !== this.ownName) return false;
    if (member.isPartial === copy.isPartial) {
      void this.askOthers();
      return true;
    }
    const follower = await this.change((found) => (found?.name === this.ownName ? this.own(copy.isPartial) : found));
    await this.askOthers();
    return follower?.name === this.ownName;
  }

  async promoteShard(): Promise<boolean> {
    const { view, peers } = this.options;
    const name = (await this.read())?.name;
    const members = view.topology?.members ?? [];
    const [own, follower] = [this.ownName, name].map((each) => members.find(({ identity }) => identity === each));
    if (own === undefined || follower === undefined || own === follower) return false;
    if (machineOf(own) !== machineOf(follower) || !view.isHealthy(follower.id)) return false;
    const answer = await peers.ask(follower.identity, FOLLOWER_PROMOTE, null);
    if (answer !== undefined && answer !== DONE) throw new Error(answer);
    return answer !== undefined;
  }

  async takeOver(): Promise<boolean> {
    const member = await this.read();
    // Do not take over from a follower that still answers a ping. It is only slow, and would lose the data that it has
    // received from the Redis server.
    const isOther = member !== undefined && member.name !== this.ownName;
    if (isOther && (await this.ask(member.name, FOLLOWER_PING))) throw new Error(busyText(member));
    const follower = await this.change((found) => (!found || this.isBusy(found) ? found : this.own(found.isPartial)));
    this.requireOwn(follower);
    // The previous follower may be partitioned away but still running. It may go on writing for up to `LEASE_MS`, so
    // wait that long.
    if (isOther) await sleep(this.options.server.env.timers, LEASE_MS);
    return follower?.isPartial === true;
  }

  async release(): Promise<void> {
    await this.change((member) => (member?.name === this.ownName ? undefined : member));
    await Promise.all([this.read(), this.askOthers()]);
  }

  serve(peers: Peers): void {
    peers.serve(FOLLOWER_PING, () => DONE);
    peers.serve(FOLLOWER_READ, () =>
      this.read().then(
        () => DONE,
        () => '',
      ),
    );
    peers.serve(FOLLOWER_PROMOTE, () =>
      must(this.options.server.transfer, 'a node that serves the bus can follow')
        .leave()
        .then(
          () => DONE,
          (error: unknown) => messageOf(error).replace(/^ERR /, ''),
        ),
    );
  }

  close(): void {
    this.life.end();
  }

  private get ownName(): string {
    const { view } = this.options;
    return view.nameOf(view.self);
  }

  private own(isPartial: boolean): FollowingMember {
    const { view } = this.options;
    const entry = view.topology?.members.find(({ id }) => id === view.self);
    return { name: this.ownName, address: entry === undefined ? '' : formatHostPort(entry), isPartial };
  }

  /** Whether `member`, which follows the Redis server, is a node other than this one and is reachable. */
  private isBusy(member: FollowingMember | undefined): boolean {
    const { view } = this.options;
    const id = view.topology?.members.find(({ identity }) => identity === member?.name)?.id;
    return id !== undefined && id !== view.self && view.isHealthy(id);
  }

  /** Has every other member read the register, and rejects unless all of them confirm it. */
  private async askAll(): Promise<void> {
    const silent = await this.askOthers(true);
    if (silent.length > 0) throw missingMembers(silent);
  }

  /** Throws unless every member is reachable and has the capability `following`. */
  private requireAllMembers(): void {
    const { view } = this.options;
    const missing = (view.topology?.members ?? []).filter(({ id }) => !allSupport(view, 'following', [id]));
    if (missing.length > 0) throw missingMembers(missing.map((member) => formatHostPort(member)));
  }

  /** Has the other members read the register, and returns the addresses of those that did not confirm it. */
  private async askOthers(includesUnhealthy = false): Promise<string[]> {
    const { view } = this.options;
    const members = view.topology?.members ?? [];
    const others = members.filter(({ id }) => id !== view.self && (includesUnhealthy || view.isHealthy(id)));
    const isDone = await Promise.all(others.map(({ identity }) => this.ask(identity, FOLLOWER_READ)));
    return others.filter((_, i) => isDone[i] !== true).map((member) => formatHostPort(member));
  }

  /** Sends the request to one member, and returns whether that member confirmed it. */
  private async ask(name: string, asked: Method<null, string>): Promise<boolean> {
    return (await this.options.peers.ask(name, asked, null)) === DONE;
  }

  /**
   * Reads at quorum which member follows the Redis server, and stores the result durably on this node. Rejects if there
   * is no quorum.
   */
  private async read(): Promise<FollowingMember | undefined> {
    const member = await this.value.read().catch(explainFailure);
    if (this.life.isOver) throw new Error(NO_QUORUM);
    await this.stored;
    return member;
  }

  private change(next: SharedChange<FollowingMember | undefined>): Promise<FollowingMember | undefined> {
    return this.value.change(next).catch(explainFailure);
  }

  private requireOwn(follower: FollowingMember | undefined): void {
    if (follower !== undefined && follower.name !== this.ownName) throw new Error(busyText(follower));
  }
}

const NO_QUORUM = 'too few members are reachable to agree on which of them follows a source';

function explainFailure(thrown: unknown): never {
  throw thrown instanceof CommandError ? new Error(NO_QUORUM) : thrown;
}

function busyText({ address }: FollowingMember): string {
  return `the cluster follows its source through the member at ${address}; send REPLICAOF there`;
}

function encodeMember(member: FollowingMember | undefined): Uint8Array {
  return member === undefined ? EMPTY : utf8(JSON.stringify(member));
}

function decodeMember(bytes: Uint8Array | undefined): FollowingMember | undefined {
  if (bytes === undefined || bytes.length === 0) return undefined;
  return JSON.parse(Buffer.from(bytes).toString('utf8')) as FollowingMember;
}

function missingMembers(addresses: readonly string[]): Error {
  return new Error(`REPLICAOF needs every member, but ${addresses.join(', ')} is down or runs an earlier release`);
}
