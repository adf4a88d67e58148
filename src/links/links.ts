/** Assembles the links of one node, runs their periodic work, and carries out KV.LINK. */

import { Lifetime } from '../background/lifetime.ts';
import { CommandError } from '../commands/errors.ts';
import { formatHostPort, type HostPort } from '../config/cluster-options.ts';
import { isCommandFailure } from '../dispatch/command-failure.ts';
import { syncStore } from '../engine/store.ts';
import { messageOf, monotonicMs, sleep, type Timer, type TlsIdentity, stampMs } from '../env/env.ts';
import { readUnsentKey } from '../keyspace/linked/link-index.ts';
import { type CentreId, CENTRE_LOADER } from '../keyspace/rows/centre.ts';
import type { KeyspaceState } from '../keyspace/rows/keyspace-state.ts';
import { slotOfHead } from '../keyspace/rows/row-key.ts';
import type { Hlc } from '../keyspace/versions/hlc.ts';
import type { CentreStatus, LinkControl } from '../dispatch/link-control.ts';
import type { LinkedRows } from './linked-rows.ts';
import type { Server } from '../dispatch/server-state.ts';
import { latin1 } from '../util/bytes.ts';
import { type Beat, type CentreRecord, NO_BEAT, type Peer, withPeer } from './centre-record.ts';
import { Channel } from './channel.ts';
import { nextGeneration, withPolicies } from './floor-core.ts';
import { Greetings } from './greetings.ts';
import { lastBeat, withBeat } from './history.ts';
import type { LinkDeps } from './link-deps.ts';
import { statusOf } from './link-status.ts';
import { Refusal } from './messages.ts';
import { type LinkShare, LINK_STATUS, LINK_ROUND } from './node-requests.ts';
import { PeerLink } from './peer-link.ts';
import { Receiver } from './receiver.ts';
import { type RecordChange, RecordStore } from './record-store.ts';
import { forget } from './roster.ts';
import { WatermarkPoll } from './watermark-poll.ts';
import type { Site } from './site.ts';
import { answerHere, LINK_COMPARE } from './trees.ts';
import { UnsentRows } from './unsent-rows.ts';
import { WriteRules } from './write-rules.ts';
import { SLOT_COUNT } from '../schema/slot.ts';
import type { Peers } from '../cluster/peers.ts';
import { Failed } from '../cluster/rpc.ts';

const TICK_MS = 100;

/** The pause between rounds. While all nodes answer, a new generation takes its first steps in every tick instead. */
const ROUND_MS = 1_000;

/** A node reads the record itself if no round has brought it a newer one for this long. */
const REFRESH_MS = 2_000;

/** While rows flow, a single node beats this often. A restored backup that lacks less than this may go unnoticed. */
const BUSY_BEAT_MS = 100;

const STATUS_TIMEOUT_MS = 1_000;

/** How long KV.LINK ADD waits for the link to be up. */
const START_MS = 3_000;

/** How many marks for a forgotten centre are cleared in one tick. */
const CLEARED_PER_TICK = 1_024;

export interface LinksOptions {
  readonly server: Server;
  readonly rows: LinkedRows;
  readonly state: KeyspaceState;
  readonly site: Site;
  readonly hlc: Hlc;
  /** Returns the certificates for connections to other centres, if they use TLS. May throw. */
  tls(): TlsIdentity | undefined;
}

export class Links implements LinkControl {
  readonly receiver: Receiver;
  readonly writes: WriteRules;
  private readonly deps: LinkDeps;
  private readonly poll: WatermarkPoll;
  private readonly peers = new Map<CentreId, PeerLink>();
  private timer: Timer | undefined = undefined;
  private ticking: Promise<void> | undefined = undefined;
  private runId: number | undefined = undefined;
  private isCounting = false;
  private readonly life = new Lifetime();
  private changedMs = -Infinity;
  private roundMs = -Infinity;
  private beatMs = -Infinity;
  private lastFailure = '';

  constructor(options: LinksOptions) {
    const { server, rows, state, site, hlc } = options;
    const { env, keyspace, config } = server;
    const records = new RecordStore(server, site);
    const unsent = new UnsentRows({ store: keyspace.store, timers: env.timers, rows });
    this.deps = {
      server,
      state,
      site,
      records,
      greetings: new Greetings(server, site, records),
      rows,
      unsent,
      dial: async (address) =>
        await Channel.open({ env, address, secrets: config.secrets('link-secret'), tls: options.tls() }),
      secure: () => this.secure(),
    };
    this.receiver = new Receiver(this.deps);
    this.writes = new WriteRules(this.deps, this.peers);
    this.poll = new WatermarkPoll({
      ...this.deps,
      hlc,
      incarnation: () => this.incarnation,
      stateOf: (peer) => this.peers.get(peer)?.connection.state ?? 'starting',
      hasCompared: (peer, generation) => this.peers.get(peer)?.comparison.hasCompared(generation) === true,
    });
    server.hooks.provide(CENTRE_LOADER, () => records.load());
    records.onChange.listen((record) => this.follow(record));
    unsent.onMarked.listen((peer, head, since) => this.peers.get(peer)?.sender.marked(latin1(head), since));
  }

  /** Call it once it is known whether this node is in a cluster. */
  start(): void {
    this.timer = this.deps.server.env.jobs.every({ name: 'links', intervalMs: TICK_MS }, () => this.tick());
    this.tick();
  }

  async stop(): Promise<void> {
    this.life.end();
    this.timer?.cancel();
    for (const link of this.peers.values()) link.connection.close();
    // A cluster may have no quorum, and then ends the work in progress itself when it closes.
    if (!this.deps.site.isShared) await this.ticking;
  }

  // --- KV.LINK -------------------------------------------------------------------------------------------------------

  async add(name: string, addresses: readonly HostPort[]): Promise<void> {
    const { server, records, greetings } = this.deps;
    const channel = await this.dialAny(name, addresses);
    let id: CentreId;
    try {
      const expected = (await records.refresh()).peers.find((peer) => peer.name === name)?.id ?? 0;
      const { other, isDirect } = await greetings.exchange(channel, expected, name);
      ({ id } = other.record);
      await greetings.accept(other, (record) => {
        if (record.peers.some((peer) => peer.name === name && peer.id !== id)) throw new Refusal('the name is in use');
        const given = addresses.map((address) => formatHostPort(address));
        return withPeer(record, id, { name, given, learned: isDirect ? other.addresses : [] });
      });
    } catch (error) {
      throw error instanceof CommandError ? error : cannotLink(name, error);
    } finally {
      channel.close();
    }
    server.env.log.info('added a link', { event: 'link', centre: name });
    await this.sharesOfAll();
    // A link starts only while all nodes are up. A script that goes on to stop a node should not get in between.
    const untilMs = this.nowMs() + START_MS;
    while (this.peers.get(id)?.connection.state === 'starting' && this.nowMs() < untilMs) {
      await sleep(server.env.timers, TICK_MS / 2);
    }
  }

  async forget(name: string): Promise<void> {
    await this.changeLink(name, (record, { id }) => forget(record, id));
    this.deps.server.env.log.warn('forgot a linked centre; it can only be linked again without its data', {
      event: 'link',
      centre: name,
    });
  }

  pause(name: string, isPaused: boolean): Promise<void> {
    return this.changeLink(name, (record, { id }) => withPeer(record, id, { isPaused }));
  }

  async compare(): Promise<void> {
    if (this.isInUse) await this.change(nextGeneration);
  }

  async recordPolicies(): Promise<void> {
    const { records, greetings } = this.deps;
    if (await this.hasPeers()) await records.change((record) => withPolicies(record, greetings.policies));
  }

  async hasPeers(): Promise<boolean> {
    return this.isInUse && (await this.deps.records.refresh()).peers.length > 0;
  }

  async status(): Promise<CentreStatus | undefined> {
    const { records } = this.deps;
    if (!this.isInUse) return undefined;
    await records.load();
    const { shares, isComplete } = await this.sharesOfAll();
    // An operator retires a centre when nothing is unsent or being compared, so a missing count must not look like that.
    return this.statusFrom(
      isComplete ? shares : shares.map((share) => ({ ...share, figures: { ...share.figures, comparing: 1 } })),
    );
  }

  ownStatus(): CentreStatus | undefined {
    return this.statusFrom(this.shares());
  }

  serve(peers: Peers): void {
    const { deps } = this;
    peers.serve(LINK_COMPARE, (items) => answerHere(deps, items));
    peers.serve(LINK_STATUS, (record) => {
      deps.records.adopt(record);
      return this.shares();
    });
    peers.serve(LINK_ROUND, async ({ record, epoch, fence }) => {
      deps.records.adopt(record);
      return (await this.poll.report(record, epoch, fence)) ?? new Failed('this node cannot take part now');
    });
  }

  private async dialAny(name: string, addresses: readonly HostPort[]): Promise<Channel> {
    let failure: unknown;
    for (const address of addresses) {
      try {
        return await this.deps.dial(address);
      } catch (error) {
        failure = error;
      }
    }
    throw cannotLink(name, failure);
  }

  private async changeLink(name: string, change: (record: CentreRecord, peer: Peer) => CentreRecord): Promise<void> {
    const record = this.isInUse ? await this.deps.records.refresh() : undefined;
    const peer = record?.peers.find((each) => each.name === name);
    if (peer === undefined) throw new CommandError(`ERR no linked centre is named '${name}'`);
    await this.change((present) => change(present, peer));
  }

  /** Resolves once the reachable nodes have the changed record. */
  private async change(change: RecordChange): Promise<void> {
    await this.deps.records.change(change);
    await this.sharesOfAll();
  }

  private statusFrom(shares: readonly LinkShare[]): CentreStatus | undefined {
    const { records, server } = this.deps;
    return records.known && statusOf(records.known, shares, stampMs(server.env.clock));
  }

  private shares(): LinkShare[] {
    return [...this.peers].map(([id, link]) => link.share(this.receiver.counts.get(id)));
  }

  /**
   * Gives the reachable nodes this node's copy of the record, and returns their shares of the links. They are complete
   * unless a node that sends the rows of some slot has not answered.
   */
  private async sharesOfAll(): Promise<{ shares: LinkShare[]; isComplete: boolean }> {
    const { site, records } = this.deps;
    const record = await records.load();
    const others = site.nodes().filter(({ id }) => id !== site.self);
    const answers = await Promise.all(others.map(({ id }) => site.ask(id, LINK_STATUS, record, STATUS_TIMEOUT_MS)));
    const shares = [...this.shares(), ...answers.flatMap((each) => each ?? [])];
    const silent = new Set(others.flatMap(({ id }, i) => (answers[i] === undefined ? [id] : [])));
    let isComplete = true;
    for (let slot = 0; silent.size > 0 && slot < SLOT_COUNT; slot++)
      isComplete &&= !silent.has(site.coordinatorOf(slot));
    return { shares, isComplete };
  }

  sweep(): Promise<boolean> {
    return this.deps.rows.sweeper.sweep();
  }

  forgetRecord(): void {
    this.deps.records.forget();
  }

  // --- periodic work -------------------------------------------------------------------------------------------------

  private get isInUse(): boolean {
    return this.deps.records.known !== undefined || this.deps.server.keyspace.features.isOn('linked');
  }

  private get incarnation(): number {
    return (this.runId ??= Buffer.from(this.deps.server.env.random.bytes(4)).readUint32BE());
  }

  private follow(record: CentreRecord): void {
    const { deps, peers } = this;
    this.changedMs = this.nowMs();
    if (this.life.isOver) return;
    if (!this.isCounting) {
      this.isCounting = true;
      deps.state.onUnsent.listen(deps.unsent.listener);
      deps.unsent.countStored().catch((error: unknown) => this.noteFailure(error));
    }
    for (const [id, link] of peers) {
      if (record.peers.some((peer) => peer.id === id)) link.connection.leaveFormerAddress();
      else {
        link.connection.close();
        peers.delete(id);
      }
    }
    for (const { id } of record.peers) if (!peers.has(id)) peers.set(id, new PeerLink(deps, id));
  }

  private tick(): void {
    if (!this.isInUse || this.deps.server.restore?.isOn === true) return;
    for (const link of this.peers.values()) link.comparison.poll();
    this.writes.checkLag();
    this.ticking ??= this.work()
      .catch((error: unknown) => this.noteFailure(error))
      .finally(() => (this.ticking = undefined));
  }

  private async work(): Promise<void> {
    const { site, records } = this.deps;
    const isOutdated = this.nowMs() - this.changedMs > REFRESH_MS;
    if (isOutdated) this.changedMs = this.nowMs();
    const record = await (isOutdated ? records.refresh() : records.load());
    const isDue = this.nowMs() - this.roundMs >= ROUND_MS;
    const isStarting = record.progress.settled < record.progress.generation && this.poll.haveAllAnswered;
    if ((isDue || isStarting) && site.coordinatorOf(this.deps.records.slot) === site.self && !this.life.isOver) {
      this.roundMs = this.nowMs();
      await this.poll.lead(record);
    }
    for (const id of record.forgotten) if (!this.life.isOver) await this.clearMarks(id);
    this.lastFailure = '';
  }

  /** Clears some marks for a forgotten centre, which would otherwise keep their rows' cuts for ever. */
  private async clearMarks(peer: CentreId): Promise<void> {
    const { unsent, rows, site } = this.deps;
    if (unsent.count(peer) === 0 || (await unsent.oldest(peer)) === Infinity) return;
    const heads = (await unsent.page(peer, undefined, CLEARED_PER_TICK)).map((entry) => readUnsentKey(entry).head);
    const own = heads.filter((head) => site.coordinatorOf(slotOfHead(head)) === site.self);
    await Promise.all(own.map((head) => rows.clear(latin1(head), peer, 'always')));
  }

  private async secure(): Promise<Beat> {
    const { site, records, server } = this.deps;
    if (site.isShared) return records.known?.durableBeat ?? NO_BEAT;
    if (this.nowMs() - this.beatMs >= BUSY_BEAT_MS) {
      this.beatMs = this.nowMs();
      await records.change((record) => {
        const next = withBeat(record, this.incarnation);
        return { ...next, durableBeat: lastBeat(next) };
      });
    }
    await syncStore(server.keyspace.store);
    return records.known?.durableBeat ?? NO_BEAT;
  }

  /** Logs each reason once. The next tick tries again. */
  private noteFailure(error: unknown): void {
    if (this.life.isOver) return;
    if (!isCommandFailure(error)) throw error;
    if (error.message === this.lastFailure) return;
    this.lastFailure = error.message;
    this.deps.server.env.log.warn("failed to read or update the record of this centre's links", {
      reason: error.message,
    });
  }

  private nowMs(): number {
    return monotonicMs(this.deps.server.env.clock);
  }
}

function cannotLink(name: string, error: unknown): CommandError {
  return new CommandError(`ERR cannot link with ${name}: ${messageOf(error)}`);
}
