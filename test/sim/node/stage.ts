/** A formed cluster on which nothing goes wrong by itself, for directed schedules. */

import { pushAll } from '../../../src/util/arrays.ts';
import { must } from '../../../src/util/assert.ts';
import type { Node } from '../../../src/node/node.ts';
import { askOnce } from './ask-once.ts';
import { formationOf } from './formation.ts';
import {
  clusterOf,
  forwardsOf,
  heldBy,
  isSettled,
  replicaCountsOf,
  replicasOf,
  memberOf,
  suspectSlotsOf,
  topologyOf,
  versionAt,
  type ReplicaCounts,
} from './inside.ts';
import type { ReplyText } from './operation.ts';
import type { RespClient, RespEvents } from './resp-client.ts';
import { argumentsOf, machineName } from './setting.ts';
import { SimCluster, areReady } from './sim-cluster.ts';
import type { Module } from '../../../src/kernel/module.ts';

const WAITING_MS = 20_000;
const STEP_MS = 10;
const ANSWER_MS = 10_000;
/** Less than any answer takes. */
const SHORT_MS = 0.05;

export class Stage extends SimCluster {
  /** `later`: machines with empty disks that are not started: nodes that join when they are. */
  static async open(options: {
    nodes: number;
    seed: number;
    appendfsync?: string;
    copyThreshold?: number;
    isDirect?: boolean;
    /** The default is false, because most scenarios cut or slow down a link in order to hold its messages back. */
    takesDetours?: boolean;
    hasSmallPieces?: boolean;
    /** Lets smaller writes count as long. */
    mostAtOnce?: number;
    later?: number;
    replicas?: number;
    /** So many successive nodes have joined as the shards of one machine. Each now listens for its clients itself. */
    shards?: number;
    requestTimeoutMs?: number;
    /** The data centre of each machine, the later ones included. */
    centres?: readonly string[];
    /** Further words for every machine's command line. */
    flags?: readonly string[];
    /** Returns the modules of a machine. */
    modules?: (index: number) => readonly Module[];
  }): Promise<Stage> {
    const { nodes, seed, later = 0, replicas = Math.min(nodes, 3), requestTimeoutMs = 1_000, centres } = options;
    const stage = new Stage(seed);
    const formation = nodes === 1 ? undefined : await formationOf({ nodes, replicas, centres, shards: options.shards });
    stage.loop.wallOffsetMs += formation?.ms ?? 0;
    const { appendfsync = 'always', copyThreshold = 1024 * 1024, isDirect = true, hasSmallPieces = false } = options;
    const setting = { nodes, replicas, appendfsync, requestTimeoutMs, copyThreshold, isDirect, hasSmallPieces };
    for (let index = 0; index < nodes + later; index++) {
      const args = argumentsOf({ ...setting, centres, index, seeds: [machineName((index + 1) % nodes)] });
      pushAll(args, options.flags ?? []);
      const name = machineName(index);
      const machine = stage.addMachine({
        name,
        args,
        image: formation?.images[index],
        modules: options.modules?.(index),
      });
      machine.takesDetours = options.takesDetours ?? false;
      if (options.mostAtOnce !== undefined) machine.limitAtOnce(options.mostAtOnce);
    }
    const first = stage.machines.slice(0, nodes);
    for (const machine of first) machine.start();
    await stage.until(() => areReady(first), 'the cluster starts', STEP_MS);
    return stage;
  }

  /** Keeps the disks from stalling for 100 ms now and then, for a scenario that counts on no timeout firing. */
  withFastDisks(): this {
    for (const { disk } of this.machines) disk.faults.slowness = 0.1;
    return this;
  }

  /** Lets time pass until it is so. Throws when it does not come to that. */
  async until(isSo: () => boolean, what: string, stepMs = SHORT_MS): Promise<void> {
    if (!(await this.reaches(isSo, { withinMs: WAITING_MS, stepMs })))
      throw new Error(`it never comes to this: ${what}`);
  }

  /** Nothing moves any more among these machines, which know of so many members that own something. */
  async settled(indices: readonly number[], members: number): Promise<void> {
    const isReady = (): boolean =>
      isSettled(
        indices.map((index) => this.machines[index]?.node),
        members,
      );
    await this.until(isReady, 'all is settled', STEP_MS);
  }

  /** What this machine's node has done as a replica so far. */
  replicaCounts(index: number): ReplicaCounts {
    return replicaCountsOf(this.nodeOf(index));
  }

  /** Members that this machine's node knows of, those that own nothing yet too. */
  members(index: number): number {
    return topologyOf(this.nodeOf(index))?.members.length ?? 0;
  }

  /** Slots that move by the document of this machine's node. */
  movingSlots(index: number): number {
    const slots = topologyOf(this.nodeOf(index))?.slots ?? [];
    return slots.filter(({ replicas }) => replicas.incoming.length > 0).length;
  }

  /** The reply of one command sent to the machine of this index. */
  ask(index: number, ...words: string[]): Promise<ReplyText | undefined> {
    return this.askAll(index, [words]);
  }

  /** A connection to the machine of this index that stays. */
  connect(index: number, events: RespEvents): RespClient {
    return this.connectTo(machineName(index), events);
  }

  /** As `ask`, without waiting: for commands that block. */
  begin(index: number, ...words: string[]): Promise<ReplyText | undefined> {
    return this.beginAll(index, [words]);
  }

  beginAll(
    index: number,
    commands: readonly (readonly string[])[],
    timeoutMs = ANSWER_MS,
  ): Promise<ReplyText | undefined> {
    return askOnce(this.operator, { target: machineName(index), commands, timeoutMs });
  }

  /** The last reply of several commands sent on one connection. */
  askAll(index: number, commands: readonly (readonly string[])[]): Promise<ReplyText | undefined> {
    return this.loop.settle(this.beginAll(index, commands));
  }

  /** Indices of the machines that own a key, the first replica first. */
  replicasOf(key: string): number[] {
    const up = this.machines.flatMap(({ node }, index) => (node === undefined ? [] : [index]));
    const byMember = new Map(up.map((index) => [memberOf(this.nodeOf(index)), index]));
    return replicasOf(this.nodeOf(0), key).map((id) => must(byMember.get(id), 'a replica is a machine'));
  }

  /** What this machine's node holds of a key. */
  held(index: number, key: string): Promise<string> {
    return this.loop.settle(heldBy(this.nodeOf(index), key));
  }

  /** Slots that this machine's node does not vote on, since it may have forgotten something. */
  recoveringSlots(index: number): number {
    return suspectSlotsOf(this.nodeOf(index));
  }

  /** Journals that are open at this machine's node. */
  openJournals(index: number): number {
    return clusterOf(this.nodeOf(index))?.replica.journals.opened.length ?? 0;
  }

  /** The version that this machine's node has of a key, voting or not. */
  versionAt(index: number, key: string): Promise<string> {
    return this.loop.settle(versionAt(this.nodeOf(index), key));
  }

  /** Until this machine's node has sent one more change to another node. */
  async forwards(index: number): Promise<void> {
    const before = forwardsOf(this.nodeOf(index));
    await this.until(() => forwardsOf(this.nodeOf(index)) > before, 'a change is forwarded');
  }

  /** No bytes pass between this machine and the others, one way or both. */
  isolate(index: number, ways: 'out' | 'in' | 'both'): void {
    for (const { name } of this.machines) {
      if (name === machineName(index)) continue;
      if (ways !== 'in') this.network.cut(machineName(index), name);
      if (ways !== 'out') this.network.cut(name, machineName(index));
    }
  }

  private nodeOf(index: number): Node {
    return must(this.machines[index]?.node, 'it serves');
  }
}
