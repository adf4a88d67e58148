/**
 * Faults that take several steps. Their machines, order and timing are drawn from the seed, and they happen while clients work
 * and the faults of trouble.ts go on. An episode ends when every node votes again, which is itself a check. So only one replica
 * at a time has lost writes, and no acknowledged write may be missing, unless the swarm says `losesWrites`.
 */

import type { Node } from '../../../src/node/node.ts';
import { FORMER_SILENCE_MS } from '../../../src/repl/topology/healing-core.ts';
import { must } from '../../../src/util/assert.ts';
import { foundingModule } from '../../../src/wiring/founding.ts';
import type { SimDisk } from '../disk.ts';
import type { Life } from '../event-loop.ts';
import type { Prng } from '../prng.ts';
import { Backups } from './backups.ts';
import type { ClockMistakes } from './clock-mistakes.ts';
import { OUTAGE_MS, type StatusWatch } from './status-watch.ts';
import type { Company } from './company.ts';
import { keyName } from './client.ts';
import { hasJournalFor, idOf, isSettled, memberOf, replicasOf, topologyOf, votesOnAll } from './inside.ts';
import type { Ending, Machine, MachineWorld } from './machine.ts';
import { calmNetwork } from './network-faults.ts';
import type { Swarm } from './swarm.ts';
import { ADMINISTERING, Talker, type TalkerWorld } from './talker.ts';
import { TALLY_TAG } from './tallies-company.ts';
import type { Trouble } from './trouble.ts';

export interface EpisodesWorld extends TalkerWorld, MachineWorld {
  readonly companies: readonly Company[];
  readonly machines: readonly Machine[];
  readonly swarm: Swarm;
  readonly clocks: ClockMistakes;
  readonly status: StatusWatch;
}

/** The replicas of one busy slot, in random order. */
type Replicas = readonly [Machine, Machine, Machine];

/** The longest that a node may take to start, to stop or to recover. */
const PATIENCE_MS = 40_000;

/** Longer than any request timeout of the simulation. */
const ABANDONED_MS = 5_000;
const STEP_MS = 20;

/** Nodes notice within this time that a peer is unreachable. */
const DETECTION_MS = 700;

/** Long enough for the status to be checked once. */
const LONG_OUTAGE_MS = OUTAGE_MS + 9_000;

/** Less than any node keeps in reserve. */
const LAST_BYTES = 1_500_000;

export class Episodes {
  /** Episodes that have run, and those whose main fault met an open journal. */
  readonly counts = { episodes: 0, withJournal: 0 };
  private readonly world: EpisodesWorld;
  private readonly trouble: Trouble;
  private readonly random: Prng;
  private readonly life: Life;
  /** The hash tag of the slot that the current episode is about. */
  private tag = '';
  private readonly client: Talker;
  private readonly backups: Backups;

  constructor(world: EpisodesWorld, trouble: Trouble, random: Prng) {
    this.world = world;
    this.trouble = trouble;
    this.random = random;
    this.life = world.loop.life();
    this.client = new Talker(world, { name: 'weak', random: random.split('weak') });
    this.backups = new Backups(world);
  }

  /** Requires: all nodes serve. */
  async run(): Promise<void> {
    for (const name of this.world.swarm.episodes) {
      const replicas = this.drawReplicas();
      this.disturb();
      await this.sleep(200, 900);
      this.world.note(`episode ${name}: {${this.tag}} at ${replicas.map((machine) => machine.name).join(' ')}`);
      this.counts.episodes++;
      await this[name](replicas);
      await this.recover(`after the episode ${name}`);
    }
    await this.sleep(100, 300);
  }

  // --- the episodes ------------------------------------------------------------------------------------------------

  /** A majority of the replicas, or every machine, loses power. */
  private async outage(replicas: Replicas): Promise<void> {
    const { random } = this;
    const { machines, swarm } = this.world;
    const struck = random.pick([replicas.slice(0, 2), replicas, machines]);
    const mayLose = swarm.losesWrites || swarm.appendfsync === 'always';
    this.countJournal(replicas);
    for (const machine of struck) machine.end(mayLose ? 'power cut' : 'power cut after a flush');
    for (const machine of random.shuffle([...struck])) {
      await this.sleep(5, 250);
      machine.start();
    }
    if (random.chance(0.4)) await this.interrupt(replicas[0], replicas[1]);
  }

  /** One replica loses power, and under `everysec` the writes of its last second. */
  private async powerCut(replicas: Replicas): Promise<void> {
    const [victim, witness, absent] = replicas;
    if (this.random.chance(0.8)) absent.end('killed');
    await this.sleep(500, 1_200);
    this.countJournal(replicas);
    victim.end('power cut');
    await this.sleep(5, 200);
    victim.start();
    for (let left = this.random.below(3); left > 0; left--) await this.interrupt(victim, witness);
    await this.replace(witness, absent);
  }

  /** The disk of one replica is put back to a snapshot, while the nodes that saw its later writes are reachable. */
  private async snapshot(replicas: Replicas): Promise<void> {
    const [victim, witness, absent] = replicas;
    if (this.random.chance(0.8)) absent.end('killed');
    await this.sleep(0, 600);
    const image = victim.disk.image();
    const { lives } = absent;
    const wasDown = !absent.isUp;
    await this.sleep(1, this.random.pick([30, 400, 400, 1_500, 12_000]));
    const sawNothing = wasDown && absent.lives === lives;
    await this.calm(this.world.machines.filter((machine) => machine !== absent || !sawNothing));
    this.countJournal(replicas);
    victim.end(this.random.pick(['killed', 'power cut']));
    victim.restore(image);
    victim.start();
    await this.until(() => victim.node !== undefined, `${victim.name} does not start from a snapshot`);
    await this.sleep(DETECTION_MS, 2 * DETECTION_MS);
    if (this.random.chance(0.3)) await this.interrupt(victim, witness);
    await this.replace(witness, absent);
  }

  /** Nodes are stopped cleanly, one at a time or together, some of them just after they have started. */
  private async stops(replicas: Replicas): Promise<void> {
    const { random } = this;
    this.countJournal(replicas);
    for (let left = random.between(1, 3); left > 0; left--) {
      const stopped = random.shuffle([...replicas]).slice(0, random.pick([1, 1, 2, 3]));
      await Promise.all(stopped.map((machine) => this.restart(machine)));
      await this.sleep(0, random.pick([20, 400]));
    }
  }

  /** Only one replica is left. Writes at weak levels must succeed, must be readable there, and must survive. */
  private async minority(replicas: Replicas): Promise<void> {
    const { random, world } = this;
    const lost: readonly Machine[] = replicas.slice(1);
    await this.recover('before two replicas are lost');
    await this.sleep(0, 400);
    this.countJournal(replicas);
    for (const machine of lost) {
      if (random.chance(0.5)) machine.end('killed');
      else this.isolate(machine);
    }
    await this.sleep(DETECTION_MS, DETECTION_MS);
    const { client } = this;
    const { name: target } = random.pick(world.machines.filter((machine) => !lost.includes(machine)));
    const key = `{${this.tag}}weak`;
    const value = `one${this.counts.episodes}`;
    // At `available` the hints alone may be enough, so only the write at `one` must be visible.
    const attempts = await this.expect(client, target, ['KV.WITH', 'available', 'SET', key, 'hinted'], 'OK');
    // An attempt that the client gave up may take effect until its request times out, and would overwrite the next write.
    if (attempts > 1) await this.sleep(ABANDONED_MS, ABANDONED_MS);
    await this.expect(client, target, ['KV.WITH', 'one', 'SET', key, value], 'OK');
    for (const level of ['one', 'available']) await this.expect(client, target, ['KV.WITH', level, 'GET', key], value);
    await this.recover('after two replicas were lost');
    for (const { name } of replicas) await this.expect(client, name, ['GET', key], value);
  }

  /** All members but one are drained and removed while their clients work. Then their machines join again, empty. */
  private async shrink([survivor]: Replicas): Promise<void> {
    const { machines, companies, swarm } = this.world;
    await this.recover('before the cluster shrinks');
    const leaving = machines.filter((machine) => machine !== survivor);
    const ids = leaving.map(({ node }) => must(idOf(node), 'it serves'));
    await this.order(survivor, ['KV.REBALANCE', 'APPLY', 'REPLICAS', '1', ...ids.flatMap((id) => ['WEIGHT', id, '0'])]);
    const hasAll = ({ node }: Machine): boolean => {
      const slots = (node && topologyOf(node)?.slots) ?? [];
      return slots.every(
        ({ replicas }) => [...replicas.current, ...replicas.incoming].join() === `${memberOf(node as Node)}`,
      );
    };
    await this.until(() => hasAll(survivor), 'the members are not drained');
    for (const id of ids) {
      for (const company of id === ids.at(-1) ? companies : []) company.prolong();
      const isGone = (): boolean =>
        topologyOf(survivor.node as Node)?.members.every((it) => it.identity !== id) === true;
      await this.order(survivor, ['CLUSTER', 'FORGET', id], isGone);
    }
    await this.sleep(0, this.random.pick([5, 300]));
    for (const machine of leaving) machine.end('killed');
    if (this.random.chance(0.5)) survivor.end('killed');
    await this.serve(survivor);
    await this.sleep(200, 900);
    for (const machine of leaving) {
      machine.loseDisk();
      machine.start();
    }
    const nodes = (): (Node | undefined)[] => machines.map(({ node }) => node);
    await this.until(() => isSettled(nodes(), machines.length), 'the cluster does not grow again');
    await this.setReplicas(survivor, swarm.replicas);
  }

  /** Every member becomes a replica of every slot while the clients work, and then the added replicas are dropped. */
  private async spread([member]: Replicas): Promise<void> {
    const { machines, swarm } = this.world;
    if (machines.length === swarm.replicas) return;
    await this.recover('before the slots spread');
    if (swarm.ingests === true)
      await this.until(
        () => member.node?.storage.engine.formats.request() === true,
        'the feature large-store stays off',
      );
    for (const replicas of [machines.length, swarm.replicas]) await this.setReplicas(member, replicas);
  }

  /** The cluster is backed up while its clients work. The restored copy must show one moment, and all earlier writes. */
  private async backup([member]: Replicas): Promise<void> {
    const { client, world } = this;
    await this.recover('before a backup');
    const marker = `{${this.tag}}backup${this.counts.episodes}`;
    await this.expect(client, member.name, ['SET', marker, 'before'], 'OK');
    await this.order(member, ['KV.POLICY', 'SET', marker, 'LEVEL', 'all']);
    const copy = await this.backups.copy(member.name);
    await this.serve(copy);
    const reader = new Talker({ ...world, targets: [copy.name] }, { name: `reader of ${marker}`, random: this.random });
    if ((await reader.askSurely([['GET', marker]])) !== 'before') world.violation('a backup lacks an earlier write');
    if ((await reader.askSurely([['KV.POLICY', 'GET', marker]])) === null) world.violation('a backup lacks a policy');
    for (const company of world.companies) await company.auditCopy(reader);
    copy.end('killed');
  }

  /**
   * A replica returns with an empty disk, and no operator helps. Its old disk may reappear in place of the new one, before or
   * after the old member is gone. Once the machine is ready, any other may fail.
   */
  private async lostDisk([victim, witness, other]: Replicas): Promise<void> {
    const { random } = this;
    await this.recover('before a disk is lost');
    const ending = random.pick<Ending>(['killed', 'power cut after a flush']);
    const old = this.wipe(victim, ending);
    this.disturb();
    const returns = random.pick(['never', 'early', 'late']);
    if (returns === 'late') await this.untilHealed([victim]);
    else await this.sleep(0, 1.5 * FORMER_SILENCE_MS);
    const { returnedDisks, swarm } = this.world;
    if (returnedDisks && returns === 'early' && ending !== 'killed' && swarm.appendfsync !== 'always')
      returnedDisks.count++;
    if (returns === 'never') victim.end('killed');
    else await this.bringBack(victim, old);
    await this.untilHealed([victim]);
    other.end('killed');
    await this.expect(this.client, witness.name, ['SET', `{${this.tag}}healed`, 'yes'], 'OK');
  }

  /** Two replicas return with empty disks. With five replicas both are replaced. Otherwise none is, until an old disk is back. */
  private async twoLostDisks(replicas: Replicas): Promise<void> {
    const { machines, swarm } = this.world;
    const witness = replicas[2];
    await this.recover('before two disks are lost');
    if (machines.length === 5 && this.random.chance(0.5)) {
      await this.setReplicas(witness, 5);
      const voters = must(topologyOf(witness.node as Node), 'a member').voters.current;
      const bystander = machines.find(({ node }) => !voters.includes(memberOf(node as Node)));
      const victims = [must(bystander, 'not all vote'), this.random.pick(machines.filter((it) => it !== bystander))];
      for (const victim of victims) this.wipe(victim, 'killed');
      await this.untilHealed(victims);
      await this.setReplicas(witness, swarm.replicas);
      return;
    }
    const victims = [replicas[0], replicas[1]] as const;
    const old = this.wipe(victims[0], 'killed');
    this.wipe(victims[1], 'killed');
    await this.sleep(0, 2 * FORMER_SILENCE_MS);
    if (victims.some(isReady)) this.world.violation('an empty node is ready, although its slots lack a majority');
    victims[0].end('killed');
    victims[0].mount(old);
    await this.untilHealed(victims);
  }

  /** Another program fills the disks of two replicas, or of all machines. Writes resume when it has gone. */
  private async fullDisks(replicas: Replicas): Promise<void> {
    const { machines, status } = this.world;
    await this.recover('before the disks fill');
    const mends = this.random.pick([replicas.slice(0, 2), machines]).map((machine) => {
      machine.disk.capacityBytes = machine.disk.usedBytes + LAST_BYTES;
      return status.note('full disk', machine);
    });
    await this.outlast();
    for (const mend of mends) mend();
    for (const { disk } of machines) disk.capacityBytes = Infinity;
    await this.expect(this.client, replicas[0].name, ['SET', `{${this.tag}}room`, 'again'], 'OK');
  }

  /** All machines stop, and a bare majority returns, one of them with a wrong clock. No node can tell the time. */
  private async disputedClocks([wrong]: Replicas): Promise<void> {
    const { machines, clocks, status } = this.world;
    await this.recover('before the clocks disagree');
    for (const machine of machines) machine.end('killed');
    const correct = clocks.step(wrong, clocks.drawStepMs());
    const others = this.random.shuffle(clocks.groups().filter((group) => !group.includes(wrong)));
    for (const machine of [...clocks.groupOf(wrong), ...others.slice(0, others.length / 2).flat()]) machine.start();
    // A mistake in the background may correct the clock at any time.
    const mend = this.world.swarm.wrongClocks === undefined ? status.note('wrong clock', wrong) : undefined;
    await this.outlast();
    mend?.();
    if (this.random.chance(0.5)) await this.recover('with a wrong clock');
    correct();
  }

  /**
   * The founder starts without its volume while another replica is down, so that its slots stop. Then it gets its
   * volume back, or goes on without. Clients stay away until the others have noticed it, since it would serve them.
   */
  private async missingVolume([founder, absent]: Replicas): Promise<void> {
    const { status } = this.world;
    await this.recover('before a volume is missing');
    const { args } = founder;
    absent.end('killed');
    founder.args = args.toSpliced(args.indexOf('--join'), 2);
    founder.host.admitsClients = false;
    const old = this.wipe(founder, 'killed');
    const isClaimed = ({ node }: Machine): boolean =>
      node !== undefined &&
      (node.modules.partsOf(foundingModule)?.founding.dispute !== undefined || topologyOf(node)?.members.length !== 1);
    await this.until(() => isClaimed(founder), `${founder.name} is not claimed`);
    founder.host.admitsClients = true;
    const mend = status.note('missing volume', founder);
    await this.outlast();
    mend();
    founder.args = args;
    if (this.random.chance(0.5)) await this.bringBack(founder, old);
    await this.untilHealed([founder]);
  }

  // --- steps -------------------------------------------------------------------------------------------------------

  /** Waits until the status has been checked. The outage may also spare the key with which that is found out. */
  private async outlast(): Promise<void> {
    const { loop, status } = this.world;
    const [checks, untilUs] = [status.checks, loop.nowUs + LONG_OUTAGE_MS * 1000];
    while (status.checks === checks && loop.nowUs < untilUs) await this.sleep(200, 200);
  }

  /** Restarts the machine with an empty disk, and returns the old one. */
  private wipe(machine: Machine, ending: Ending): SimDisk {
    const { disk } = machine;
    machine.end(ending);
    machine.loseDisk();
    machine.start();
    return disk;
  }

  /** Runs the machine on its old disk. If that turns out to be no member any more, the machine gets its new disk again. */
  private async bringBack(machine: Machine, old: SimDisk): Promise<void> {
    const { disk } = machine;
    machine.end('killed');
    machine.mount(old);
    const isOutside = (): boolean => machine.node !== undefined && memberOf(machine.node) === 0;
    await this.calm(this.world.machines);
    await this.until(() => isOutside() || this.isHealed([machine]), `the old disk of ${machine.name} finds no place`);
    // The last change that the new disk proposed may still have been on its way.
    await this.sleep(200, 2_000);
    if (!isOutside()) return;
    if (isReady(machine)) this.world.violation(`${machine.name} is ready on a disk that was replaced`);
    machine.end('killed');
    machine.mount(disk);
  }

  private isHealed(victims: readonly Machine[]): boolean {
    const nodes = this.world.machines.map(({ node }) => node);
    return victims.every(isReady) && isSettled(nodes, nodes.length);
  }

  private async untilHealed(victims: readonly Machine[]): Promise<void> {
    await this.calm(this.world.machines);
    await this.until(() => this.isHealed(victims), `${victims.map(({ name }) => name).join(' and ')} are not replaced`);
  }

  private async setReplicas(member: Machine, replicas: number): Promise<void> {
    const { machines } = this.world;
    await this.order(member, ['KV.REBALANCE', 'APPLY', 'REPLICAS', String(replicas)]);
    const nodes = (): (Node | undefined)[] => machines.map(({ node }) => node);
    await this.until(() => isSettled(nodes(), machines.length), `the slots do not get ${replicas} replicas`);
  }

  /** Stops a node cleanly soon after its start, often while a node that it needs does not answer. */
  private async interrupt(machine: Machine, needed: Machine): Promise<void> {
    await this.serve(machine);
    await this.sleep(0, this.random.pick([10, 150, 600]));
    if (this.random.chance(0.6)) needed.pause();
    await this.sleep(0, 200);
    await this.restart(machine);
    needed.resume();
  }

  /** The replica that has all writes gives way to one that may have missed them, so quorums depend on the third. */
  private async replace(leaving: Machine, coming: Machine): Promise<void> {
    if (this.random.chance(0.2)) return;
    leaving.end('killed');
    coming.start();
    await this.sleep(600, 1_500);
  }

  private async restart(machine: Machine): Promise<void> {
    await this.serve(machine);
    const { life } = machine;
    machine.stop();
    await this.until(() => !life.alive, `${machine.name} does not stop`);
    await this.sleep(1, 100);
    machine.start();
  }

  private async serve(machine: Machine): Promise<void> {
    await this.until(() => {
      machine.start();
      return machine.node !== undefined;
    }, `${machine.name} does not start`);
  }

  private isolate({ name }: Machine): void {
    const { network, machines } = this.world;
    for (const other of machines) {
      if (other.name === name) continue;
      network.cut(name, other.name);
      network.cut(other.name, name);
    }
  }

  private disturb(): void {
    this.trouble.isHeld = false;
    this.world.network.faults = { ...this.world.swarm.network };
  }

  /** Ends the faults in the background, and waits until these machines serve. */
  private async calm(machines: readonly Machine[]): Promise<void> {
    const { network } = this.world;
    this.trouble.isHeld = true;
    network.faults = calmNetwork();
    network.mendAll();
    for (const machine of machines) machine.resume();
    await Promise.all(machines.map((machine) => this.serve(machine)));
  }

  private async recover(when: string): Promise<void> {
    const { machines } = this.world;
    await this.calm(machines);
    const isWhole = (): boolean => machines.every(({ node }) => node !== undefined && votesOnAll(node));
    await this.until(isWhole, `the cluster does not recover ${when}`);
  }

  /** Asks until the reply is the expected one. A node that has just started may have to wait for its clock. */
  private async expect(client: Talker, target: string, words: readonly string[], expected: string): Promise<number> {
    const untilUs = this.world.loop.nowUs + PATIENCE_MS * 1000;
    for (let attempts = 1; this.world.loop.nowUs < untilUs; attempts++) {
      client.move(target);
      const told = await client.ask([words]);
      if (told.kind === 'done' && told.reply === expected) return attempts;
      await this.sleep(200, 200);
    }
    throw new Error(`${words.join(' ')} is never answered ${expected} at ${target}`);
  }

  /** Repeats an operator's command until it succeeds, or turns out to have succeeded. */
  private async order({ name }: Machine, words: readonly string[], isDone = (): boolean => false): Promise<void> {
    for (const untilUs = this.world.loop.nowUs + PATIENCE_MS * 1000; !isDone(); await this.sleep(200, 200)) {
      if (this.world.loop.nowUs > untilUs) throw new Error(`${words.join(' ')} never succeeds at ${name}`);
      this.client.move(name);
      if ((await this.client.ask([words], ADMINISTERING)).kind === 'done') return;
    }
  }

  private drawReplicas(): Replicas {
    const { machines, swarm } = this.world;
    const tags = [keyName(must(swarm.keys[0], 'a key'), 0)];
    if (swarm.companies.includes('tallies')) tags.push(TALLY_TAG, TALLY_TAG, TALLY_TAG);
    if (swarm.tag !== '') tags.push(swarm.tag.slice(1, -1));
    this.tag = this.random.pick(tags);
    const nodes = machines.map(({ node }) => must(node, 'all nodes serve'));
    const replicas = replicasOf(must(nodes[0], 'a node'), this.tag);
    const [a, b, c] = this.random.shuffle(
      machines.filter((_, i) => replicas.includes(memberOf(must(nodes[i], 'a node')))),
    );
    return [must(a, 'a replica'), must(b, 'a replica'), must(c, 'a replica')];
  }

  private countJournal(replicas: Replicas): void {
    if (replicas.some(({ node }) => node !== undefined && hasJournalFor(node, this.tag))) this.counts.withJournal++;
  }

  private async until(isSo: () => boolean, failure: string): Promise<void> {
    const untilUs = this.world.loop.nowUs + PATIENCE_MS * 1000;
    for (let stepMs = 1; !isSo(); stepMs = Math.min(2 * stepMs, STEP_MS)) {
      if (this.world.loop.nowUs > untilUs) throw new Error(failure);
      await this.sleep(stepMs, stepMs);
    }
  }

  private sleep(minMs: number, maxMs: number): Promise<void> {
    return new Promise((resolve) => this.life.after(minMs + this.random.next() * (maxMs - minMs), resolve));
  }
}

function isReady({ node }: Machine): boolean {
  return node !== undefined && node.whyNotReady() === undefined;
}
