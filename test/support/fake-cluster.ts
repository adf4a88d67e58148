/**
 * A cluster in one process under virtual time: real dispatchers, coordinators, forwarders and codecs around replicas
 * that keep their rows in a map, and a bus that delays, loses and refuses what the test says.
 */

import { allCommands } from '../../src/admin/all-commands.ts';
import { Args } from '../../src/commands/args.ts';
import { Client } from '../../src/dispatch/client.ts';
import { RunningWrites } from '../../src/routing/running-writes.ts';
import { tickEnd } from '../../src/env/env.ts';
import { LongAnswers } from '../../src/routing/long-answers.ts';
import { RemoteStreams } from '../../src/routing/remote-streams.ts';
import { ClusterRunner } from '../../src/routing/cluster-runner.ts';
import { whenSettled } from '../../src/dispatch/pending-reply.ts';
import { Dispatcher } from '../../src/dispatch/dispatch.ts';
import { NO_CONNECTION } from '../../src/dispatch/no-connection.ts';
import { AfterPending, PendingReply } from '../../src/dispatch/pending-reply.ts';
import type { Reply } from '../../src/commands/reply.ts';
import type { Server } from '../../src/dispatch/server-state.ts';
import { busMethod } from '../../src/cluster/bus-method.ts';
import type { Asker, Ended } from '../../src/cluster/bus-batch.ts';
import type { BusOutcome, Outgoing } from '../../src/cluster/bus-core.ts';
import { MAX_FRAME_BYTES, messageType, type Message } from '../../src/cluster/frame.ts';
import type { ClusterView } from '../../src/cluster/cluster-view.ts';
import type { MemberId } from '../../src/cluster/member.ts';
import type { Replicas } from '../../src/cluster/replicas.ts';
import type { Policy } from '../../src/schema/policy.ts';
import { SLOT_COUNT } from '../../src/schema/slot.ts';
import type { SlotEntry, Topology } from '../../src/cluster/topology.ts';
import type { Env } from '../../src/env/env.ts';
import { Acceptor } from '../../src/repl/register/acceptor.ts';
import { Coordinator } from '../../src/repl/coordinator/coordinator.ts';
import { Forwarder } from '../../src/repl/forwarding/forward.ts';
import type { RowType } from '../../src/keyspace/rows/head.ts';
import type { KeepHint } from '../../src/repl/coordinator/missed-writes.ts';
import { Ledger } from '../../src/repl/eventual/ledger.ts';
import { LevelRunner } from '../../src/repl/eventual/level-runner.ts';
import { Hlc } from '../../src/keyspace/versions/hlc.ts';
import { Keyspace } from '../../src/keyspace/rows/keyspace.ts';
import { KeyspaceState } from '../../src/keyspace/rows/keyspace-state.ts';
import { decodeRequest, encodeAnswer } from '../../src/repl/register/replica-codec.ts';
import { isMarkRow, type RowName, slotOfRow } from '../../src/keyspace/rows/row-name.ts';
import type { ReplicaAnswer, ReplicaRequest } from '../../src/repl/register/replica-message.ts';
import { PromiseTable } from '../../src/repl/register/promise-table.ts';
import type { Held } from '../../src/repl/register/register-deps.ts';
import { decodeRowState } from '../../src/keyspace/state/row-state.ts';
import {
  ANY_DATABASE,
  decodeCountRequest,
  decodeListRequest,
  encodeCounts,
  encodeList,
  type SlotRange,
  COUNT,
  LIST,
} from '../../src/repl/replica/slot-list.ts';
import { decodeMarks, EVERY_DATABASE } from '../../src/keyspace/state/slot-marks.ts';
import { compareVersions, equalVersions, type Version, ZERO_VERSION } from '../../src/keyspace/versions/version.ts';
import { EventLoop } from '../sim/event-loop.ts';
import { Prng } from '../sim/prng.ts';
import { bareServer } from './bare-server.ts';
import { MemoryStore } from './memory-store.ts';
import type { RequestHandler } from '../../src/cluster/bus.ts';
import { Peers } from '../../src/cluster/peers.ts';
import { type FeatureAgreement, FEATURE_AGREEMENT } from '../../src/keyspace/rows/features.ts';
import { CLUSTER_PEERS } from '../../src/dispatch/node-services.ts';
import { SCRIPT_FETCH } from '../../src/dispatch/scripts/script-exchange.ts';
import { Hooks } from '../../src/util/hooks.ts';
import { withJobs } from '../../src/background/scheduler.ts';
import { ClusterRegisters, REREAD } from '../../src/wiring/shared-values/cluster-registers.ts';
import { SHARED_REGISTERS } from '../../src/dispatch/shared/shared-store.ts';
import { SteadyDelays } from './steady-delays.ts';

/** One way, in ms, when nothing else is asked for. */
const DELAY_MS = 0.5;

const NEVER: Held<Uint8Array> = { version: ZERO_VERSION, value: undefined };

export class FakeReplica {
  readonly rows = new Map<RowName, Held<Uint8Array>>();
  asked = 0;
  private readonly acceptor: Acceptor;

  constructor(hlc: Hlc) {
    this.acceptor = new Acceptor({ promises: new PromiseTable({ promisedBefore: ZERO_VERSION }), clock: hlc });
  }

  held(row: RowName): Held<Uint8Array> {
    return this.rows.get(row) ?? NEVER;
  }

  private flush(row: RowName, state: Uint8Array): void {
    for (const { database, mark } of decodeMarks(decodeRowState(state).value)) {
      for (const [name, held] of this.rows) {
        const isIn = database === EVERY_DATABASE || name.charCodeAt(2) === database;
        if (!isIn || isMarkRow(name) || slotOfRow(name) !== slotOfRow(row)) continue;
        if (compareVersions(held.version, mark) < 0) this.rows.set(name, { version: mark, value: undefined });
      }
    }
  }

  answer(request: ReplicaRequest<Uint8Array>): ReplicaAnswer<Uint8Array> {
    this.asked++;
    const held = this.held(request.row);
    if (request.kind === 'read') {
      return { kind: 'held', version: held.version, value: request.digest ? undefined : held.value };
    }
    if (request.kind === 'prepare') {
      const verdict = this.acceptor.prepare(request.row, request.ballot, held.version);
      if (verdict.kind !== 'promise') return verdict;
      const value = equalVersions(held.version, request.have) ? undefined : held.value;
      return { kind: 'promised', version: held.version, value };
    }
    const verdict = this.acceptor.accept(request.row, request.ballot, request.next, held.version);
    if (verdict.kind === 'apply') {
      if (isMarkRow(request.row)) this.flush(request.row, request.value as Uint8Array);
      this.rows.set(request.row, { version: request.ballot, value: request.value });
    }
    return verdict.kind === 'apply' || verdict.kind === 'repeat' ? { kind: 'accepted' } : verdict;
  }
}

/** What a replica answers to LIST and COUNT. */
function listed(replica: FakeReplica, method: number, payload: Uint8Array): Uint8Array {
  // Rows under a mark have no value here, and are left out as by a real replica.
  const names = [...replica.rows.keys()]
    .filter((name) => !isMarkRow(name) && replica.held(name).value !== undefined)
    .sort();
  const inSlots = (name: RowName, slots: readonly SlotRange[]): boolean =>
    slots.some(({ from, end }) => slotOfRow(name) >= from && slotOfRow(name) < end);
  const typeOf = (name: RowName): number => replica.held(name).value?.[1] ?? 0;
  if (method === COUNT.number) {
    const { slots, database, bySlot } = decodeCountRequest(payload);
    const live = new Map<number, number>();
    for (const name of names) {
      const isIn = database === ANY_DATABASE || name.charCodeAt(2) === database;
      if (isIn && typeOf(name) !== 0) live.set(slotOfRow(name), (live.get(slotOfRow(name)) ?? 0) + 1);
    }
    const counts = slots.flatMap(({ from, end }) =>
      Array.from({ length: end - from }, (_, i) => live.get(from + i) ?? 0),
    );
    return encodeCounts(counts, bySlot);
  }
  const { slots, database, limit, after } = decodeListRequest(payload);
  const wanted = names.filter(
    (name) => name.charCodeAt(2) === database && inSlots(name, slots) && (after === undefined || name > after),
  );
  const rows = wanted.slice(0, limit).map((name) => {
    const { version, value } = replica.held(name);
    const expiresAtMs = value === undefined ? 0 : decodeRowState(value).expiresAtMs;
    return { name, type: typeOf(name) as RowType, version, expiresAtMs };
  });
  return encodeList({ rows, complete: rows.length === wanted.length });
}

export class FakeNode {
  readonly id: MemberId;
  readonly replica: FakeReplica;
  readonly hlc: Hlc;
  readonly server: Server;
  readonly dispatcher: Dispatcher;
  readonly coordinator: Coordinator;
  readonly forwarder: Forwarder;
  readonly commands: ClusterRunner;
  readonly view: FakeView;
  readonly agreement: FeatureAgreement;
  /** The handlers of all methods but REPLICA and FORWARD. */
  readonly handlers = new Map<number, RequestHandler>();
  /** Its clients, made by `client`. */
  private readonly clients: Client[] = [];
  private readonly cluster: FakeCluster;

  constructor(cluster: FakeCluster, id: MemberId, random: Prng) {
    this.cluster = cluster;
    this.id = id;
    const { loop } = cluster;
    const skewMs = cluster.weather?.skewMs(id) ?? 0;
    const clock = { ...loop.clock, wallMs: () => loop.clock.wallMs() + skewMs };
    const env: Env = withJobs({
      clock,
      timers: loop.life(),
      random: { next: () => random.next(), bytes: (length: number) => new Uint8Array(length) },
      disk: undefined as unknown as Env['disk'],
      network: undefined as unknown as Env['network'],
      threads: undefined as unknown as Env['threads'],
      log: { debug: () => {}, info: () => {}, warn: () => {}, error: () => {} },
    });
    this.hlc = new Hlc({ wallMs: () => clock.wallMs(), ceiling: 0, persist: () => {} });
    this.replica = new FakeReplica(this.hlc);
    this.view = new FakeView(cluster, id);
    const { replica, hlc, view } = this;
    const asked = {
      ask: (request: ReplicaRequest<Uint8Array>, _epoch: number, answer: (a: ReplicaAnswer<Uint8Array>) => void) => {
        loop.post(0, () => answer(replica.answer(request)));
      },
      held: (row: RowName) => replica.held(row),
      answerNow: () => undefined,
      answerPlain: () => undefined,
      isDurable: () => true,
      whenDurable: (_sequence: number, run: () => void) => run(),
      baseFor: () => undefined,
      fetchBase: () => undefined,
      proposals: { promise: () => undefined, conclude: () => undefined },
      claims: { hiding: () => undefined },
      refusesAll: () => false,
      whole: (_row: RowName, state: Uint8Array) => state,
    };
    const bus = { request: this.request.bind(this), ask: this.ask.bind(this), sendTogether: () => false };
    const keepHint: KeepHint = (target, row, version, state) => cluster.hints.push({ target, row, version, state }) > 0;
    const hooks = new Hooks();
    this.coordinator = new Coordinator({
      env,
      hooks,
      view,
      bus,
      replica: asked,
      hlc,
      actor: id * 65_536 + 1,
      keepHint,
    });
    this.forwarder = new Forwarder({
      env,
      hooks,
      view,
      bus,
      replica: {
        acceptedAt: (row, version) => (equalVersions(replica.held(row).version, version) ? 0 : undefined),
        whenDurable: (_sequence, run) => run(),
      },
      mayCoordinate: (slot) => this.coordinator.mayCoordinate(slot),
    });
    const keyspace = new Keyspace({ store: new MemoryStore(), state: new KeyspaceState(), hlc, actor: id, hooks });
    // The fake replicas store whole states, so they stand for a release without values in parts.
    this.agreement = {
      has: (feature) => feature !== 'string-pieces',
      obstacle: () => 'a member runs an earlier release',
      add: () => Promise.resolve(),
    };
    hooks.provide(FEATURE_AGREEMENT, this.agreement);
    this.server = bareServer({ env, keyspace });
    this.dispatcher = new Dispatcher(this.server, allCommands(this.server));
    this.server.setCommands(this.dispatcher.table.rows);
    const { coordinator, forwarder } = this;
    const peers = this.newPeers(env);
    hooks.provide(CLUSTER_PEERS, peers);
    this.commands = new ClusterRunner({
      host: this.dispatcher.clusterDeps(),
      peers,
      view,
      coordinator,
      forwarder,
      levelRunner: new LevelRunner({
        env,
        view,
        coordinator,
        hlc,
        actor: id * 65_536 + 1,
        ledger: new Ledger(),
        keepHint,
        whenKept: (run) => run(),
        centreOf: (member) => cluster.centres[member] ?? '',
      }),
      transfers: {
        env,
        view,
        nowMs: () => coordinator.nowMs(),
        limit: () => Infinity,
        keyspace: this.server.keyspace,
        running: new RunningWrites({ env, peers, requestTimeoutMs: () => cluster.requestTimeoutMs }),
        requestTimeoutMs: () => cluster.requestTimeoutMs,
        rest: () => tickEnd(env.timers),
        losses: () => '',
        adopt: () => Promise.resolve(false),
        peers,
        fetch: () => Promise.resolve(false),
        fetched: () => undefined,
      },
      streams: new RemoteStreams({ jobs: env.jobs, self: () => id, firstNumber: 0, peers }),
      longAnswers: new LongAnswers({
        timers: env.timers,
        view: { hasLaggingDisk: () => false, onLateness: () => undefined },
        self: () => id,
        firstNumber: 0,
        peers,
      }),
      changePolicies: async (change) => {
        cluster.policies = change(cluster.policies);
      },
      requestTimeoutMs: () => cluster.requestTimeoutMs,
    });
    hooks.provide(SHARED_REGISTERS, new ClusterRegisters(this.commands, view, peers));
    peers.serve(REREAD, () => this.server.shared.reread().then(() => null));
  }

  private newPeers(env: Env): Peers {
    const bus = {
      request: (to: string, outgoing: Outgoing, ended: Ended) => this.cluster.askMember(this.id, to, outgoing, ended),
      onRequest: (method: number, handler: RequestHandler) => void this.handlers.set(method, handler),
      notice: () => undefined,
      onNotice: () => undefined,
      capabilitiesOf: () => undefined,
    };
    // No member has this identity, so that the node's requests to itself take the same way as the others.
    const peers = new Peers({ env, identity: '', cluster: { bus, view: this.view, heard: () => undefined } });
    this.server.scripts.exchange.serve(peers);
    for (const method of [LIST, COUNT]) {
      peers.serveBytes(method, ({ message }, answer) => answer(listed(this.replica, method.number, message.payload)));
    }
    return peers;
  }

  /** Client number `i` of this node. */
  client(i = 0): Client {
    const { server } = this;
    this.clients[i] ??= new Client({ id: i + 1, server, connection: NO_CONNECTION, nowMs: 0, authenticated: true });
    return this.clients[i];
  }

  /** What the dispatcher says at once. */
  execute(words: readonly (string | Uint8Array)[], client = this.client()): ReturnType<Dispatcher['execute']> {
    return this.dispatcher.execute(client, Args.of(...words));
  }

  /** The reply, once it is there. */
  async reply(words: readonly (string | Uint8Array)[], client = this.client()): Promise<Reply> {
    const reply = this.execute(words, client);
    if (reply instanceof AfterPending) throw new Error('this command must wait for those before it');
    if (reply instanceof PendingReply) return await whenSettled(reply);
    return await reply;
  }

  private ask<T>(to: string, outgoing: Outgoing, asker: Asker<T>, about: T): void {
    this.request(to, outgoing, (outcome) => asker.ended(outcome, about));
  }

  private request(to: string, outgoing: Outgoing, ended: (outcome: BusOutcome) => void): void {
    this.cluster.deliver(this, Number(to), outgoing, ended);
  }
}

/** A node's view: everybody is healthy that the test calls so. */
export class FakeView extends SteadyDelays implements ClusterView {
  readonly self: MemberId;
  isShared = true;
  hasJoined = true;
  readonly learned: { from: MemberId; epoch: number }[] = [];
  private readonly cluster: FakeCluster;

  constructor(cluster: FakeCluster, self: MemberId) {
    super();
    this.cluster = cluster;
    this.self = self;
  }

  get topology(): Topology | undefined {
    return this.hasJoined ? this.cluster.topology : undefined;
  }

  replicas(slot: number): Replicas {
    return (this.cluster.slots[slot] as SlotEntry).replicas;
  }

  nameOf(id: MemberId): string {
    return String(id);
  }

  isHealthy(id: MemberId): boolean {
    return id === this.self || !this.cluster.unhealthy.has(id);
  }

  /** The fake replicas answer only the plain LIST and COUNT, and no ANSWER_PART. */
  supports(_id: MemberId, capability: Parameters<ClusterView['supports']>[1]): boolean {
    return !['client-lists', 'count-sums', 'long-answers'].includes(capability);
  }

  remoteRttMs(): number {
    return 0;
  }

  rttMs(): number {
    return 2 * DELAY_MS;
  }

  learn(from: MemberId, epoch: number): void {
    this.learned.push({ from, epoch });
  }

  onTopology(): () => void {
    return () => undefined;
  }
}

/** What a simulation draws from its seed; without it every message takes the same time and arrives. */
export interface Weather {
  /** One way of a message, in ms. */
  delayMs(): number;
  /** Whether a message is lost, with its answer. */
  loses(): boolean;
  /** How far a node's wall clock is ahead. */
  skewMs(id: MemberId): number;
}

export class FakeCluster {
  readonly loop = new EventLoop();
  readonly nodes: FakeNode[] = [];
  /** Owner sets; they take turns by slot. */
  readonly replicas: readonly Replicas[];
  readonly slots: readonly SlotEntry[];
  readonly unhealthy = new Set<MemberId>();
  /** Nodes that take requests and answer nothing. */
  readonly silent = new Set<MemberId>();
  /** Nodes that nothing is sent to. */
  readonly unreachable = new Set<MemberId>();
  readonly methods: number[] = [];
  /** Writes that replicas missed. */
  readonly hints: { target: MemberId; row: RowName; version: Version; state: Uint8Array | undefined }[] = [];
  requestTimeoutMs = 5_000;
  readonly delayMs: number;
  readonly weather: Weather | undefined;
  policies: readonly Policy[] = [];
  /** Data centres of members. */
  readonly centres: Record<MemberId, string> = {};

  /** `nodes` members, numbered from 1; every slot has the same `replicas` replicas in turn. */
  constructor(options: { nodes?: number; replicas?: number; seed?: number; delayMs?: number; weather?: Weather } = {}) {
    const { nodes = 3, replicas = 3, seed = 1 } = options;
    this.delayMs = options.delayMs ?? DELAY_MS;
    this.weather = options.weather;
    const ids = Array.from({ length: nodes }, (_, i) => i + 1);
    this.replicas = ids.map((_, i) => ({
      current: ids.map((_id, j) => ids[(i + j) % nodes] as number).slice(0, replicas),
      incoming: [],
    }));
    const entries = this.replicas.map((each) => ({ replicas: each, since: 1 }));
    this.slots = Array.from({ length: SLOT_COUNT }, (_, slot) => entries[Math.floor(slot / 7) % nodes] as SlotEntry);
    for (const id of ids) this.nodes.push(new FakeNode(this, id, new Prng(seed * 100 + id)));
  }

  get topology(): Topology {
    const members = this.nodes.map(({ id }) => ({ id, identity: (id * 65_536 + 1).toString(16).padStart(8, '0') }));
    return { epoch: 1, members, slots: this.slots, policies: this.policies, features: [] } as unknown as Topology;
  }

  node(id: MemberId): FakeNode {
    return this.nodes[id - 1] as FakeNode;
  }

  /** Runs a command at a node and waits for its reply. */
  run(id: MemberId, ...words: readonly (string | Uint8Array)[]): Promise<Reply> {
    return this.loop.settle(this.node(id).reply(words));
  }

  /** Carries a request outside the data path, which the weather does not affect. */
  askMember(from: MemberId, name: string, outgoing: Outgoing, ended: Ended): void {
    const to = this.topology.members.find(({ identity }) => identity === name)?.id ?? Number(name);
    const handler = this.node(to).handlers.get(outgoing.method);
    if (outgoing.method === SCRIPT_FETCH.number) this.methods.push(outgoing.method);
    if (handler === undefined || this.unreachable.has(to) || this.silent.has(to)) {
      this.loop.post(10_000, () => ended({ kind: 'unknown' }));
      return;
    }
    this.loop.post(2 * this.delayMs * 1000, () => {
      handler(
        { from: String(from), address: '', isDelayed: false, message: messageOf(outgoing) },
        (answer, method = 0) => {
          const payload = Uint8Array.from(answer);
          ended({ kind: 'answered', message: messageOf({ ...outgoing, method, payload }) });
          payload.fill(0xee);
        },
      );
    });
  }

  deliver(from: FakeNode, to: MemberId, outgoing: Outgoing, ended: (outcome: BusOutcome) => void): void {
    const { loop } = this;
    let isOver = false;
    const end = (outcome: BusOutcome): void => {
      if (!isOver) ended(outcome);
      isOver = true;
    };
    if (this.unreachable.has(to)) {
      loop.post(10, () => end({ kind: 'unsent' }));
      return;
    }
    this.methods.push(outgoing.method);
    // A copy each way, which is spoilt when the call is over: nobody may hold on to what the bus brings.
    const payload = Uint8Array.from(outgoing.payload);
    const { weather } = this;
    const wayUs = (): number => (weather?.delayMs() ?? this.delayMs) * 1000;
    if (weather?.loses() !== true)
      loop.post(wayUs(), () => {
        if (this.silent.has(to) || this.unreachable.has(to)) return;
        this.serve(from, this.node(to), { ...outgoing, payload }, (answer, method = 0) => {
          const back = Uint8Array.from(answer);
          if (weather?.loses() === true || this.unreachable.has(from.id)) return;
          // As the bus does.
          if (answer.length >= MAX_FRAME_BYTES / 2) return;
          loop.post(wayUs(), () => {
            end({ kind: 'answered', message: messageOf({ ...outgoing, method, payload: back }) });
            back.fill(0xee);
          });
        });
        payload.fill(0xee);
      });
    loop.post(Math.max(0, outgoing.deadlineMs * 1000 - loop.nowUs), () => end({ kind: 'unknown' }), true);
  }

  private serve(
    from: FakeNode,
    to: FakeNode,
    outgoing: Outgoing,
    answer: (payload: Uint8Array, method?: number) => void,
  ): void {
    if (outgoing.method === busMethod.REPLICA) {
      const request = ownedRequest(decodeRequest(outgoing.payload));
      answer(encodeAnswer(to.replica.answer(request) as Exclude<ReplicaAnswer<Uint8Array>, { kind: 'unsent' }>));
    } else if (outgoing.method === busMethod.FORWARD) {
      to.commands.forwardServer.serve(
        { from: String(from.id), address: '', message: messageOf(outgoing), isDelayed: false },
        answer,
      );
    } else throw new Error(`method ${outgoing.method}`);
  }
}

function ownedRequest(request: ReplicaRequest<Uint8Array>): ReplicaRequest<Uint8Array> {
  return request.kind === 'accept' && request.value !== undefined
    ? { ...request, value: Uint8Array.from(request.value) }
    : request;
}

function messageOf(outgoing: Outgoing): Message {
  const { method, priority, epoch, payload } = outgoing;
  return { type: messageType.REQUEST, priority, method, requestId: 1, timeLeftMs: 0, epoch, payload };
}
