/** A replica alone on a bench: a view that is set by hand, a clock that stands still, any store. */

import { latin1 } from '../../src/util/bytes.ts';
import type { ClusterView } from '../../src/cluster/cluster-view.ts';
import type { Member, MemberId } from '../../src/cluster/member.ts';
import type { Replicas } from '../../src/cluster/replicas.ts';
import {
  applyChanges,
  foundTopology,
  type SlotEntry,
  type Topology,
  type TopologyChange,
} from '../../src/cluster/topology.ts';
import type { Store } from '../../src/engine/store.ts';
import type { Timers } from '../../src/env/env.ts';
import { Hlc } from '../../src/keyspace/versions/hlc.ts';
import { KeyspaceState } from '../../src/keyspace/rows/keyspace-state.ts';
import { type RowName, slotOfRow } from '../../src/keyspace/rows/row-name.ts';
import type { ReplicaAnswer, ReplicaRequest } from '../../src/repl/register/replica-message.ts';
import { Replica } from '../../src/repl/replica/replica.ts';
import { headKey } from '../../src/keyspace/rows/row-key.ts';
import { decodeRowState, encodeRowState, type RowState } from '../../src/keyspace/state/row-state.ts';
import { rowType } from '../../src/keyspace/rows/head.ts';
import { ZERO_VERSION, type Version } from '../../src/keyspace/versions/version.ts';
import { silent } from '../support/silent-log.ts';
import { Hooks } from '../../src/util/hooks.ts';
import { testEnv } from '../support/test-jobs.ts';
import { SteadyDelays } from '../support/steady-delays.ts';

/** Wall clock of the bench in ms. */
export const BENCH_MS = 1_000_000;

/** Timers of the real loop, for waits that the tests only need to end. */
export const realTimers: Timers = {
  after(_delayMs, callback) {
    setImmediate(callback);
    return { cancel() {} };
  },
  every() {
    return { cancel() {} };
  },
  atTickEnd(callback) {
    setImmediate(callback);
  },
};

export function memberOf(number: number): Omit<Member, 'id'> {
  const identity = number.toString(16).padStart(40, '0');
  const port = 7000 + number;
  return { identity, host: '127.0.0.1', port, busPort: port + 10_000, weight: 1, rack: '', dataCentre: '' };
}

/** A cluster of three in which member 1 owns every slot. */
export function threeMembers(): Topology {
  return applyChanges(foundTopology('c'.repeat(32), memberOf(1), 3), [
    { kind: 'add-member', member: memberOf(2) },
    { kind: 'add-member', member: memberOf(3) },
  ]);
}

export class BenchView extends SteadyDelays implements ClusterView {
  topology: Topology | undefined;
  self: MemberId;
  private readonly listeners = new Set<(next: Topology, previous: Topology | undefined) => void>();

  constructor(topology: Topology | undefined, self: MemberId = 1) {
    super();
    this.topology = topology;
    this.self = self;
  }

  get isShared(): boolean {
    return (this.topology?.members.length ?? 0) > 1;
  }

  change(...changes: TopologyChange[]): void {
    this.set(applyChanges(this.topology as Topology, changes));
  }

  set(next: Topology): void {
    const previous = this.topology;
    this.topology = next;
    for (const listener of this.listeners) listener(next, previous);
  }

  replicas(slot: number): Replicas {
    return ((this.topology as Topology).slots[slot] as SlotEntry).replicas;
  }
  nameOf(id: MemberId): string {
    return memberOf(id).identity;
  }
  supports(): boolean {
    return true;
  }
  isHealthy(_id: MemberId): boolean {
    return true;
  }
  remoteRttMs(): number {
    return 0;
  }
  rttMs(): number {
    return 0;
  }
  learn(): void {}
  onTopology(listener: (next: Topology, previous: Topology | undefined) => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }
}

export function benchClock(wallMs: () => number = () => BENCH_MS): Hlc {
  return new Hlc({ wallMs, ceiling: 0, persist: () => undefined });
}

export function benchReplica(
  store: Store,
  view: BenchView,
  state = new KeyspaceState(),
  hlc = benchClock(),
  hooks = new Hooks(),
): Replica {
  return new Replica({
    hooks,
    env: testEnv({ timers: realTimers, log: silent }),
    store,
    state,
    hlc,
    promisedBefore: ZERO_VERSION,
    view,
  });
}

export function rowOf(key: string, database = 0): RowName {
  return Buffer.from(headKey(database, Buffer.from(key))).toString('latin1');
}

export function stringState(value: string, modified: Version, expiresAtMs = 0): Uint8Array {
  const state: RowState = { type: rowType.STRING, expiresAtMs, modified, value: Buffer.from(value) };
  return encodeRowState(state);
}

/** Three members that all own these rows' slots. */
export function sharedBy(rows: readonly RowName[]): Topology {
  const slots = [...new Set(rows.map(slotOfRow))];
  const moves = slots.map((slot) => ({ slot, to: [1, 2, 3] }));
  return applyChanges(threeMembers(), [
    { kind: 'start-moves', moves },
    { kind: 'finish-moves', slots },
  ]);
}

export function textOf(state: Uint8Array | undefined): string {
  return state === undefined ? '' : latin1(decodeRowState(state).value);
}

/** A ballot `count` counts after the bench's moment. */
export function ballot(count: number, actor = 2): Version {
  return { stamp: BENCH_MS * 2048 + 1_000 + count, actor };
}

export function ask(
  replica: Replica,
  request: ReplicaRequest<Uint8Array>,
  epoch = 1_000,
): Promise<ReplicaAnswer<Uint8Array>> {
  return new Promise((resolve) => replica.ask(request, epoch, resolve));
}

/** The answer, which must be there at once. */
export function askNow(
  replica: Replica,
  request: ReplicaRequest<Uint8Array>,
  epoch = 1_000,
): ReplicaAnswer<Uint8Array> {
  let told: ReplicaAnswer<Uint8Array> | undefined;
  replica.ask(request, epoch, (answer) => {
    told = answer;
  });
  if (told === undefined) throw new Error('no answer at once');
  return told;
}
