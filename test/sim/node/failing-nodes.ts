/** Makes one node or link at a time fail, and lets it recover before the next one does. */

import type { CellsAhead } from '../../../src/keyspace/cells/cells-ahead.ts';
import { distinctReplicas } from '../../../src/cluster/replicas.ts';
import type { Topology } from '../../../src/cluster/topology.ts';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { must } from '../../../src/util/assert.ts';
import type { Life } from '../event-loop.ts';
import type { Prng } from '../prng.ts';
import type { Company } from './company.ts';
import { clusterOf, memberOf, rowOf, topologyOf, votesOnAll } from './inside.ts';
import type { Ending, Machine } from './machine.ts';
import { isLinkFailure, type Outage } from './one-failure.ts';
import { BACKLOG, BACKLOG_LENGTH } from './services-company.ts';
import { areReady } from './sim-cluster.ts';
import { Stalls } from './stalls.ts';
import type { FailureName } from './swarm.ts';
import type { TroubleWorld } from './trouble.ts';

interface FailingWorld extends TroubleWorld {
  readonly companies: readonly Company[];
  /** The nodes that clients move to. A victim is taken out, or all clients would soon be waiting for it. */
  readonly targets: string[];
  violation(what: string): void;
}

/** The nodes have this long to meet before the clients start. */
export const WARM_UP_MS = 1_000;
/** A node that is ready again counts as healthy after this time. */
const SETTLING_MS = 1_000;
const PATIENCE_MS = 40_000;
const STEP_MS = 10;

export class FailingNodes {
  readonly outages: Outage[] = [];
  private readonly world: FailingWorld;
  private readonly random: Prng;
  private readonly life: Life;
  /** How often the backlog's slot has begun to move to each machine. */
  private readonly arrivals = new Map<Machine, number>();
  /** The whole copies of the backlog that each machine has begun. Long writes of other keys make copies by design. */
  private readonly copies = new Map<Machine, CellsAhead[]>();

  /** Each function returns once it has removed its fault. */
  private readonly faults: Readonly<Record<FailureName, (victim: Machine) => Promise<void>>> = {
    none: () => this.last(),
    kill: (victim) => this.bury(victim, 'killed'),
    powerCut: (victim) => this.bury(victim, 'power cut'),
    crash: async (victim) => {
      victim.end('killed');
      await this.sleep(5, 200);
      victim.start();
    },
    restart: async (victim) => {
      victim.stop();
      await this.until(() => !victim.isUp, `${victim.name} does not stop`);
      await this.sleep(5, 500);
      victim.start();
    },
    pause: async (victim) => {
      victim.pause();
      await this.last();
      victim.resume();
    },
    stutter: async (victim) => {
      for (let left = 8; left > 0; left--) {
        victim.pause();
        await this.sleep(30, 300);
        victim.resume();
        await this.sleep(2, 50);
      }
    },
    slowNetwork: (victim) => {
      const { network } = this.world;
      const lagUs = this.random.pick([20_000, 60_000, 150_000]);
      return this.impair(victim, (other) => {
        network.lag(victim.name, other, lagUs);
        network.lag(other, victim.name, lagUs);
      });
    },
    slowDisk: async ({ disk }) => {
      const { faults } = disk;
      disk.faults = { ...faults, slowness: this.random.pick([20, 60]) };
      await this.last();
      disk.faults = faults;
      // An fsync that has begun can take seconds more, and the next failure must not overlap it.
      const untilMs = disk.busyUntilUs / 1000;
      await this.until(() => this.nowMs >= untilMs, 'the disk does not finish its operations');
    },
    cutOut: (victim) => this.impair(victim, (other) => this.world.network.cut(victim.name, other)),
    cutIn: (victim) => this.impair(victim, (other) => this.world.network.cut(other, victim.name)),
    flapping: async (victim) => {
      for (let left = 6; left > 0; left--) {
        for (const other of this.peersOf(victim)) this.cutBothWays(victim, other);
        await this.sleep(30, 200);
        this.world.network.mendAll();
        await this.sleep(50, 700);
      }
    },
    resets: async (victim) => {
      for (let left = 10; left > 0; left--) {
        for (const other of this.peersOf(victim)) this.world.network.resetBetween(victim.host, other.host);
        await this.sleep(20, 400);
      }
    },
    cutInDuringJoin: async (victim) => {
      const { machines } = this.world;
      const joiner = machines.at(-1) as Machine;
      joiner.start();
      await this.until(() => joiner.node !== undefined && topologyOf(joiner.node) !== undefined, 'no node joins');
      await this.sleep(0, 1_500);
      await this.faults.cutIn(victim);
      await this.until(() => areReady(machines), 'the join does not end');
    },
    cutLink: (victim) => this.impairOneLink(victim, (other) => this.cutBothWays(victim, other)),
    cutLinkOneWay: (victim) => this.impairOneLink(victim, (other) => this.world.network.cut(victim.name, other.name)),
    stalls: async () => {
      const stalls = new Stalls(this.world, this.random);
      await this.sleep(3_000, 5_000);
      stalls.end();
    },
  };

  constructor(world: FailingWorld, random: Prng) {
    this.world = world;
    this.random = random;
    this.life = world.loop.life();
  }

  async run(names: readonly FailureName[]): Promise<void> {
    const { world } = this;
    for (const machine of world.machines) {
      this.countArrivals(machine);
      this.watchCopies(machine);
    }
    for (const name of names) {
      for (const company of world.companies) company.prolong();
      await this.sleep(400, 700);
      const victim = this.random.pick(world.machines.filter((machine) => world.targets.includes(machine.name)));
      const startMs = this.nowMs;
      world.note(`failure: ${name} of ${victim.name}`);
      if (!isLinkFailure(name)) world.targets.splice(world.targets.indexOf(victim.name), 1);
      await this.faults[name](victim);
      const endMs = this.nowMs;
      world.note(`the failure of ${victim.name} ends`);
      await this.until(() => isReady(victim), `${victim.name} does not become ready after ${name}`);
      await this.sleep(SETTLING_MS, SETTLING_MS);
      if (!isLinkFailure(name)) world.targets.push(victim.name);
      if (!world.swarm.joins) this.checkCopies(name);
      if (name !== 'none') this.outages.push({ name, victim: victim.name, startMs, endMs, recoveredMs: this.nowMs });
      // A node that was paused or cut off seems ready until it hears that it must catch up. The next failure waits for that too.
      await this.until(() => isReady(victim), `${victim.name} does not catch up after ${name}`);
    }
  }

  private countArrivals(machine: Machine): void {
    const { node } = machine;
    if (node === undefined) return;
    const slot = slotOfRow(rowOf(BACKLOG));
    const isReplicaIn = (topology: Topology | undefined): boolean =>
      topology !== undefined &&
      distinctReplicas(must(topology.slots[slot], 'a slot').replicas).includes(memberOf(node));
    clusterOf(node)?.keeper.onTopology((next, previous) => {
      if (isReplicaIn(next) && !isReplicaIn(previous))
        this.arrivals.set(machine, 1 + (this.arrivals.get(machine) ?? 0));
    });
  }

  private watchCopies(machine: Machine): void {
    const keyspace = machine.node?.server.keyspace;
    if (keyspace === undefined) return;
    const copies: CellsAhead[] = [];
    this.copies.set(machine, copies);
    const begin = keyspace.cellsAhead.bind(keyspace);
    keyspace.cellsAhead = (...args) => {
      const cells = begin(...args);
      if (Buffer.from(cells.head).includes(BACKLOG)) copies.push(cells);
      return cells;
    };
  }

  /**
   * A replica that is behind must fetch only what it lacks. One that has restarted may not know what it has applied last.
   * A node needs one whole copy each time that gathering moves the slot to it.
   */
  private checkCopies(failure: FailureName): void {
    for (const machine of this.world.machines) {
      const { name, lives } = machine;
      const needed = BACKLOG_LENGTH * (this.arrivals.get(machine) ?? 0);
      const copied = (this.copies.get(machine) ?? []).reduce((sum, { count }) => sum + count, 0);
      if (lives === 1 && copied >= needed + BACKLOG_LENGTH / 2)
        this.world.violation(`${name} has copied ${copied} elements after ${failure}`);
    }
  }

  private get nowMs(): number {
    return this.world.loop.nowUs / 1000;
  }

  private async bury(victim: Machine, ending: Ending): Promise<void> {
    victim.end(ending);
    await this.last();
    victim.start();
  }

  private async impair(victim: Machine, impairLink: (other: string) => void): Promise<void> {
    for (const other of this.peersOf(victim)) impairLink(other.name);
    await this.last();
    this.world.network.mendAll();
  }

  private async impairOneLink(victim: Machine, impairLink: (other: Machine) => void): Promise<void> {
    impairLink(this.random.pick(this.peersOf(victim)));
    await this.last();
    this.world.network.mendAll();
  }

  private cutBothWays(a: Machine, b: Machine): void {
    this.world.network.cut(a.name, b.name);
    this.world.network.cut(b.name, a.name);
  }

  private peersOf(victim: Machine): Machine[] {
    return this.world.machines.filter((other) => other !== victim && other.isUp);
  }

  /** A fault may end before the failure detector has noticed it, or long after. */
  private last(): Promise<void> {
    return this.sleep(300, this.random.pick([600, 1_500, 1_500, 4_000]));
  }

  private async until(isSo: () => boolean, failure: string): Promise<void> {
    for (const untilMs = this.nowMs + PATIENCE_MS; !isSo(); await this.sleep(STEP_MS, STEP_MS))
      if (this.nowMs > untilMs) throw new Error(failure);
  }

  private sleep(minMs: number, maxMs: number): Promise<void> {
    return new Promise((resolve) => this.life.after(minMs + this.random.next() * (maxMs - minMs), resolve));
  }
}

function isReady({ node }: Machine): boolean {
  return node !== undefined && node.whyNotReady() === undefined && votesOnAll(node);
}
