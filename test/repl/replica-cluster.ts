/**
 * Whole replicas and coordinators over stores in memory, under virtual time: a bus that delays at random and can cut
 * members off, clocks that differ, topologies that arrive whenever they do. What runs in promises runs between events.
 */

import { copyOf } from '../../src/util/bytes.ts';
import { ArrivedBatch, type Asker, type Bundle } from '../../src/cluster/bus-batch.ts';
import type { BusOutcome, Outgoing } from '../../src/cluster/bus-core.ts';
import type { Answer, Arrival, RequestHandler } from '../../src/cluster/bus.ts';
import { messageType } from '../../src/cluster/frame.ts';
import type { MemberId } from '../../src/cluster/member.ts';
import type { Topology } from '../../src/cluster/topology.ts';
import type { Env, Timers } from '../../src/env/env.ts';
import { Coordinator } from '../../src/repl/coordinator/coordinator.ts';
import { Hlc } from '../../src/keyspace/versions/hlc.ts';
import { Hints } from '../../src/repl/handoff/hints.ts';
import { KeyspaceState } from '../../src/keyspace/rows/keyspace-state.ts';
import { ReplicaEndpoint } from '../../src/repl/replica/replica-endpoint.ts';
import { Replica } from '../../src/repl/replica/replica.ts';
import { ZERO_VERSION } from '../../src/keyspace/versions/version.ts';
import { Kernel } from '../sim/cluster/kernel.ts';
import type { Prng } from '../sim/prng.ts';
import { MemoryStore } from '../support/memory-store.ts';
import { BENCH_MS, BenchView, memberOf } from './replica-bench.ts';
import { silent } from '../support/silent-log.ts';
import { Peers } from '../../src/cluster/peers.ts';
import { testEnv } from '../support/test-jobs.ts';

/** Turns of the real loop after each virtual event, for promises that wait for one another. */
const SETTLE_TURNS = 20;

export interface TestClusterOptions {
  readonly members: number;
  readonly topology: Topology;
  readonly random: Prng;
  /** One way, in ms. */
  readonly delayMs?: number;
  readonly skewMs?: number;
}

export class TestCluster {
  readonly kernel = new Kernel();
  readonly random: Prng;
  readonly nodes: TestNode[] = [];
  readonly delayMs: number;
  readonly skewMs: number;
  /** Messages that were sent. */
  messages = 0;

  constructor(options: TestClusterOptions) {
    this.random = options.random;
    this.delayMs = options.delayMs ?? 0.5;
    this.skewMs = options.skewMs ?? 0;
    for (let id = 1; id <= options.members; id++) this.nodes.push(new TestNode(this, id, options.topology));
  }

  node(id: MemberId): TestNode {
    return this.nodes[id - 1] as TestNode;
  }

  /** Everybody hears of the document, each after a while of its own. */
  tell(topology: Topology, withinMs = 5): void {
    for (const node of this.nodes) {
      this.kernel.after(this.random.next() * withinMs, () => node.hear(topology));
    }
  }

  /** Runs until `done()`, or until nothing happens before `untilMs`. */
  async run(untilMs: number, done: () => boolean = () => false): Promise<void> {
    while (this.kernel.nowMs < untilMs && !done()) {
      this.kernel.run(untilMs, () => true);
      for (let i = 0; i < SETTLE_TURNS; i++) await Promise.resolve();
      if (this.nodes.some((node) => node.isBusy)) await new Promise((resolve) => setImmediate(resolve));
    }
  }

  delay(): number {
    return this.delayMs * (0.5 + this.random.next());
  }

  close(): void {
    for (const node of this.nodes) node.coordinator.close();
  }
}

export class TestNode {
  readonly id: MemberId;
  readonly store = new MemoryStore();
  readonly state = new KeyspaceState();
  readonly view: BenchView;
  readonly hlc: Hlc;
  readonly replica: Replica;
  readonly endpoint: ReplicaEndpoint;
  readonly coordinator: Coordinator;
  readonly hints: Hints;
  readonly peers: Peers;
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'random' | 'log'>;
  up = true;
  private readonly cluster: TestCluster;
  private readonly handlers = new Map<number, RequestHandler>();
  /** When the last message to each member arrives: a connection keeps their order. */
  private readonly arrivals = new Map<MemberId, number>();

  constructor(cluster: TestCluster, id: MemberId, topology: Topology) {
    this.cluster = cluster;
    this.id = id;
    const view = new (class extends BenchView {
      override isHealthy(other: MemberId): boolean {
        return cluster.node(other).up;
      }
    })(topology, id);
    this.view = view;
    const skewMs = cluster.skewMs * (cluster.random.next() - 0.5);
    const clock = {
      wallMs: () => Math.floor(BENCH_MS + cluster.kernel.nowMs + skewMs),
      monotonicUs: () => cluster.kernel.nowMs * 1_000,
    };
    const env = testEnv({ clock, timers: timersOf(cluster.kernel), random: cluster.random, log: silent });
    this.env = env;
    this.hlc = new Hlc({ wallMs: () => clock.wallMs(), ceiling: 0, persist: () => undefined });
    const { store, state, hlc } = this;
    this.replica = new Replica({ env, store, state, hlc, promisedBefore: ZERO_VERSION, view });
    this.endpoint = new ReplicaEndpoint({ env, replica: this.replica, store, state, view, heard: () => undefined });
    this.peers = new Peers({
      env,
      identity: memberOf(id).identity,
      cluster: {
        view,
        heard: () => undefined,
        bus: {
          request: this.request.bind(this),
          onRequest: (method, handler) => this.handlers.set(method, handler),
          notice: () => undefined,
          onNotice: () => undefined,
          capabilitiesOf: () => undefined,
        },
      },
    });
    this.endpoint.serve(this.peers, { onBatch: () => undefined });
    const bus = {
      request: this.request.bind(this),
      ask: this.ask.bind(this),
      sendTogether: this.sendTogether.bind(this),
    };
    this.coordinator = new Coordinator({
      env,
      view,
      bus,
      replica: this.replica,
      hlc,
      actor: id * 65_536 + 1,
      takesDirect: () => true,
      keepHint: (target, row, version, value) => this.hints.keep(target, row, version, value),
    });
    this.hints = new Hints({
      env,
      store,
      view,
      send: (to, request, answered) => this.coordinator.deliverHint(to, request, answered),
      settle: (row) =>
        this.coordinator.change(
          row,
          (value) => ({ state: value, reply: 0 }),
          1e12,
          () => undefined,
        ),
      bring: (_target, _hint, done) => done(true),
    });
  }

  /** Something in it waits for the real loop. */
  get isBusy(): boolean {
    return this.replica.slotsToDrop > 0;
  }

  hear(topology: Topology): void {
    if ((this.view.topology?.epoch ?? 0) < topology.epoch) this.view.set(topology);
  }

  ask<T>(to: string, outgoing: Outgoing, asker: Asker<T>, about: T): void {
    this.request(to, outgoing, (outcome) => asker.ended(outcome, about));
  }

  request(to: string, outgoing: Outgoing, ended: (outcome: BusOutcome) => void): void {
    const target = this.cluster.nodes.find((node) => memberOf(node.id).identity === to) as TestNode;
    if (!target.up || !this.up) {
      this.cluster.kernel.after(0.01, () => ended({ kind: 'unsent' }));
      return;
    }
    let open = true;
    const end = (outcome: BusOutcome): void => {
      if (open) ended(outcome);
      open = false;
    };
    const waitMs = Math.min(60_000, outgoing.deadlineMs - this.cluster.kernel.nowMs);
    this.cluster.kernel.after(waitMs, () => end({ kind: 'unknown' }));
    const answer: Answer = (payload, method = 0) => {
      const copy = copyOf(payload);
      target.send(this, () => end({ kind: 'answered', message: messageOf(method, 0, copy) }));
    };
    const payload = copyOf(outgoing.payload);
    this.send(target, () => {
      const message = messageOf(outgoing.method, outgoing.epoch, payload);
      const arrival: Arrival = { from: memberOf(this.id).identity, address: '', message, isDelayed: false };
      const handler = target.handlers.get(outgoing.method);
      handler?.(arrival, answer);
      // What the bus brings is valid only during the call.
      payload.fill(0xee);
    });
  }

  /** Requests that go as one are answered one by one, at once or later; the answers that are there together go together. */
  sendTogether(to: string, bundle: Bundle): boolean {
    const { kernel } = this.cluster;
    const target = this.cluster.nodes.find((node) => memberOf(node.id).identity === to) as TestNode;
    if (!target.up || !this.up) return false;
    kernel.after(0, () => {
      bundle.seal();
      if (bundle.count === 0) return;
      const payload = new Uint8Array(bundle.length);
      bundle.writePayload(payload, 0);
      kernel.after(bundle.deadlineMs - kernel.nowMs, () => bundle.ended({ kind: 'unknown' }));
      this.send(target, () => target.takeTogether(this, bundle, payload));
    });
    return true;
  }

  private takeTogether(from: TestNode, bundle: Bundle, payload: Uint8Array): void {
    const arrived = new ArrivedBatch(messageOf(bundle.method, bundle.epoch, payload), (_count, isFirst) => {
      if (isFirst) this.cluster.kernel.after(0, () => this.tellTogether(from, bundle, arrived));
    });
    const handler = this.handlers.get(bundle.method);
    for (let place = 0; place < arrived.count; place++) {
      const message = arrived.part(place);
      const arrival: Arrival = { from: memberOf(from.id).identity, address: '', message, isDelayed: false };
      handler?.(arrival, (said, method = 0) => arrived.answer(place, copyOf(said), method));
    }
  }

  private tellTogether(from: TestNode, bundle: Bundle, arrived: ArrivedBatch): void {
    arrived.tell((writer, isLast) => {
      const payload = new Uint8Array(writer.length);
      writer.writePayload(payload, 0);
      const message = messageOf(0, 0, payload);
      this.send(from, () => (isLast ? bundle.ended({ kind: 'answered', message }) : bundle.parts(message)));
    });
  }

  private send(to: TestNode, arrived: () => void): void {
    const { kernel } = this.cluster;
    this.cluster.messages++;
    const atMs = Math.max(kernel.nowMs + this.cluster.delay(), this.arrivals.get(to.id) ?? 0);
    this.arrivals.set(to.id, atMs);
    kernel.after(atMs - kernel.nowMs, () => {
      if (to.up && this.up) arrived();
    });
  }
}

function messageOf(method: number, epoch: number, payload: Uint8Array) {
  return { type: messageType.REQUEST, priority: 1, method, requestId: 1, timeLeftMs: 0, epoch, payload } as const;
}

function timersOf(kernel: Kernel): Timers {
  return {
    after(delayMs, callback) {
      let live = true;
      kernel.after(delayMs, () => {
        if (live) callback();
      });
      return {
        cancel() {
          live = false;
        },
      };
    },
    every: () => ({ cancel() {} }),
    atTickEnd(callback) {
      kernel.after(0, callback);
    },
  };
}
