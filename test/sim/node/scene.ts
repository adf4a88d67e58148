/**
 * One run: machines with the product on them, clients, the faults of a seed, then healing, then the checks.
 *
 * First phase, safety: everything that the swarm options allow goes wrong, and clients note what they see. Second phase,
 * healing: all machines run, nothing goes wrong; every key must be answered at every node, and the checks judge what the
 * clients saw.
 */

import type { Node } from '../../../src/node/node.ts';
import { taggedWord } from './key-tag.ts';
import { setImmediate as realTurn } from 'node:timers/promises';
import { must } from '../../../src/util/assert.ts';
import { Prng } from '../prng.ts';
import { keyName, readingOf, SimClient } from './client.ts';
import { thresholds } from '../../../src/repl/lease/lease-demand.ts';
import { gatherLimits } from '../../../src/features/gathering/limits.ts';
import { formationOf, type Formation } from './formation.ts';
import { HintWriter } from './hint-writer.ts';
import { History, type Outcome } from './history.ts';
import { askOnce } from './ask-once.ts';
import { engineOf } from './inside-repair.ts';
import { differingRows, rowsBrought, rowsToCopy } from './equality.ts';
import { heldBy, idOf, isSettled, memberOf, replicasOf, suspectSlotsOf, topologyOf } from './inside.ts';
import { calmNetwork } from './network-faults.ts';
import type { Operation, ReplyText } from './operation.ts';
import { AccountsCompany } from './accounts-company.ts';
import type { Company } from './company.ts';
import { MarksCompany } from './marks-company.ts';
import { PipelinesCompany } from './pipelines-company.ts';
import { QueriesCompany } from './queries-company.ts';
import { QueuesCompany } from './queues-company.ts';
import { ScriptsCompany } from './scripts-company.ts';
import { SessionClient } from './session-client.ts';
import { argumentsOf, machineName } from './setting.ts';
import { SimCluster } from './sim-cluster.ts';
import { StreamsCompany } from './streams-company.ts';
import { drawSwarm, type CompanyName, type Swarm } from './swarm.ts';
import { Talker } from './talker.ts';
import { TokensCompany } from './tokens-company.ts';
import { Purging } from './purging.ts';
import { Episodes } from './episodes.ts';
import { FiltersCompany } from './filters-company.ts';
import { ChangesCompany } from './changes-company.ts';
import { VectorsCompany } from './vectors-company.ts';
import { CompactionsCompany } from './compactions-company.ts';
import { DeletionsCompany } from './deletions-company.ts';
import { FlushesCompany } from './flushes-company.ts';
import { RangesCompany } from './ranges-company.ts';
import { ListingsCompany } from './listings-company.ts';
import { ChurnCompany } from './churn-company.ts';
import { PiecesCompany } from './pieces-company.ts';
import { TalliesCompany } from './tallies-company.ts';
import { Trouble } from './trouble.ts';
import { CACHE_DIRECTIVES, CacheCompany } from './cache-company.ts';
import { PoliciesCompany } from './policies-company.ts';
import { MasterWatch } from './master-watch.ts';
import { BroadcastsCompany } from './broadcasts-company.ts';
import { CallLog } from './call-log.ts';
import { FailingNodes, WARM_UP_MS } from './failing-nodes.ts';
import { type Offence, offencesOf, type Outage } from './one-failure.ts';
import { ServicesCompany } from './services-company.ts';
import { OneServerCompany } from './one-server-company.ts';
import { FEW_AT_ONCE, RewritesCompany } from './rewrites-company.ts';
import { ClockMistakes, YEAR_MS } from './clock-mistakes.ts';
import { DeadlinesCompany } from './deadlines-company.ts';
import { StatusWatch } from './status-watch.ts';
import { abandonedCells } from './abandoned-cells.ts';

export interface SceneOptions {
  readonly seed: number;
  readonly nodes: number;
  readonly swarm?: Partial<Swarm>;
  /** Hears every event as it happens. */
  readonly onNote?: (line: string) => void;
}

export interface SceneResult {
  readonly seed: number;
  readonly swarm: Swarm;
  /** Depends on everything that happened: two runs of a seed have the same one. */
  readonly digest: string;
  readonly violations: readonly string[];
  /** The failures of single nodes, and what the clients of the others noticed. Each offence is a violation too. */
  readonly outages: readonly Outage[];
  readonly offences: readonly Offence[];
  /** Keys whose history was too long a search; they count neither as right nor as wrong. */
  readonly undecided: number;
  /** Rows that replicas lacked, and got because they were compared. */
  readonly repaired: number;
  readonly operations: number;
  /** Answered, of clients at level session. */
  readonly sessionOperations: number;
  /** Of companies, on several keys together; and those of them that were answered. */
  readonly togetherOperations: number;
  readonly togetherAnswered: number;
  readonly answered: number;
  readonly unknown: number;
  /** Episodes that ran, and those that met an open journal. */
  readonly episodes: number;
  readonly episodesWithJournal: number;
  readonly clockSteps: number;
  /** The outages for which `kvorum status` was asked. */
  readonly statusChecks: number;
  readonly segmentMerges: number;
  readonly crashes: number;
  readonly pauses: number;
  readonly cuts: number;
  readonly injected: number;
  readonly fatals: number;
  readonly misses: number;
  readonly ingested: number;
  /** How often the rebalancer began to gather slots. */
  readonly gatherings: number;
  readonly events: number;
  readonly virtualMs: number;
  /** The last things that happened. */
  readonly notes: readonly string[];
}

const companyOf = {
  marks: MarksCompany,
  accounts: AccountsCompany,
  tokens: TokensCompany,
  queues: QueuesCompany,
  streams: StreamsCompany,
  scripts: ScriptsCompany,
  pipelines: PipelinesCompany,
  tallies: TalliesCompany,
  listings: ListingsCompany,
  ranges: RangesCompany,
  deletions: DeletionsCompany,
  filters: FiltersCompany,
  vectors: VectorsCompany,
  changes: ChangesCompany,
  compactions: CompactionsCompany,
  flushes: FlushesCompany,
  pieces: PiecesCompany,
  churn: ChurnCompany,
  rewrites: RewritesCompany,
  deadlines: DeadlinesCompany,
  queries: QueriesCompany,
  policies: PoliciesCompany,
  cache: CacheCompany,
  services: ServicesCompany,
  broadcasts: BroadcastsCompany,
  'one-server': OneServerCompany,
} as const satisfies Readonly<Record<CompanyName, unknown>>;

/** Within this the product must serve at first, and again once nothing goes wrong. */
const FORMING_MS = 20_000;
const HEALING_MS = 20_000;
const SETTLING_MS = 30_000;
/** A change that was never decided is given up within this, and an idle member asked what it keeps for others. */
const GIVING_UP_MS = 11_000;
/** All rows have come to all their replicas within this. */
const EQUAL_MS = 60_000;
/** A node that nobody lets in asks one member after the other, each for up to ten seconds. */
const ENTERING_MS = 60_000;
const FORGET_TRIES = 40;
const FORGET_TIMEOUT_MS = 20_000;
const STEP_MS = 20;
/** A final read may be answered with an error while nodes find one another again. */
const FINAL_TRIES = 200;
const FINAL_PAUSE_MS = 50;

const USUAL_GATHERING = { ...gatherLimits };
/** With these limits a few transactions are enough, and groups change from window to window. */
const EAGER_GATHERING = { windowMs: 150, windows: 2, steadyWindows: 2, minPerSecond: 0, maxStrayShare: 1 };

/** The rebalancer gathers nothing before its first plan. */
const FIRST_PLAN_MS = 3_300;

const SHOWN_NOTES = 120;
const FNV_START = 0x811c9dc5;
const FNV_PRIME = 0x01000193;

export async function runScene(options: SceneOptions): Promise<SceneResult> {
  const swarm = { ...drawSwarm(new Prng(options.seed).split('swarm'), options.nodes), ...options.swarm };
  const { nodes, replicas, joins, shards } = swarm;
  const formation = nodes === 1 ? undefined : await formationOf({ nodes: joins ? nodes - 1 : nodes, replicas, shards });
  const scene = new Scene(options, swarm, formation);
  thresholds.wide = swarm.hasWideJournals ? 2 : Infinity;
  thresholds.collisions = swarm.hasWideJournals ? 6 : Infinity;
  // Eventual writes must meet open leases here.
  thresholds.quietMs = 0;
  Object.assign(gatherLimits, USUAL_GATHERING, swarm.gathers === true ? EAGER_GATHERING : {});
  const unhandled = (reason: unknown): void => scene.threw(reason);
  process.on('unhandledRejection', unhandled);
  try {
    return await scene.run();
  } finally {
    process.off('unhandledRejection', unhandled);
  }
}

class Scene extends SimCluster {
  readonly mayTimeOut: boolean;
  private readonly options: SceneOptions;
  private readonly swarm: Swarm;
  private readonly clients: SimClient[] = [];
  private readonly sessions: SessionClient[] = [];
  private readonly companies: Company[] = [];
  private readonly hintWriters: HintWriter[] = [];
  private readonly checker: SimClient;
  /** Asks what companies want to know before and after. */
  private readonly auditor: Talker;
  private readonly history = new History();
  private readonly trouble: Trouble;
  private readonly episodes: Episodes;
  private readonly clocks: ClockMistakes;
  private readonly status: StatusWatch;
  private readonly purging: Purging;
  private readonly failing: FailingNodes;
  private readonly callLog = new CallLog(this.loop);
  private offences: readonly Offence[] = [];
  private digest = FNV_START;
  private undecided = 0;
  private repaired = 0;
  private gatherings = 0;
  private isOpen = false;

  constructor(options: SceneOptions, swarm: Swarm, formation: Formation | undefined) {
    const root = new Prng(options.seed);
    super(options.seed, { random: root.split('scene') });
    this.mayTimeOut = swarm.failures === undefined;
    this.options = options;
    this.swarm = swarm;
    this.loop.wallOffsetMs += formation?.ms ?? 0;
    for (let index = 0; index < swarm.nodes; index++) this.drawMachine(index, formation);
    const targets = this.machines.map(({ name }) => name);
    // It is a failure that starts the joining node.
    if (swarm.joins && swarm.failures !== undefined) targets.pop();
    const base = {
      loop: this.loop,
      network: this.network,
      history: this.history,
      swarm: this.swarm,
      machines: this.machines,
      targets,
      callLog: swarm.failures === undefined ? undefined : this.callLog,
      returnedDisks: { count: 0 },
      isOpen: () => this.isOpen,
      note: (event: string) => this.note(event),
      violation: (what: string) => this.violation(what),
    };
    this.clocks = new ClockMistakes(base, root.split('clocks'));
    this.status = new StatusWatch(base);
    const world = { ...base, clocks: this.clocks, status: this.status };
    for (let index = 0; index < this.swarm.clients; index++) {
      this.clients.push(new SimClient(world, { name: `c${index + 1}`, random: root.split(`client ${index}`) }));
    }
    for (let index = 0; index < swarm.sessions; index++) {
      const name = `s${index + 1}`;
      this.sessions.push(new SessionClient(world, { name, random: root.split(`session ${index}`) }));
    }
    const judged = swarm.losesWrites ? { ...world, violation: world.note } : world;
    for (const name of swarm.companies) {
      const random = root.split(`company ${name}`);
      this.companies.push(new companyOf[name](judged, { name, random, clients: random.between(2, 5) }));
    }
    for (let index = 0; index < swarm.hintWriters; index++) {
      const name = `h${index + 1}`;
      // A table that rots may have the only copy of a hint.
      const level = swarm.rots ? 'quorum' : 'available';
      this.hintWriters.push(new HintWriter(world, { name, random: root.split(name), level }));
    }
    this.auditor = new Talker(world, { name: 'auditor', random: root.split('auditor') });
    this.checker = new SimClient(world, { name: 'c99', random: root.split('checker') });
    this.trouble = new Trouble(world, root.split('trouble'));
    this.episodes = new Episodes(
      { ...world, random: root.split('copies'), companies: this.companies },
      this.trouble,
      root.split('episodes'),
    );
    this.failing = new FailingNodes({ ...world, companies: this.companies }, root.split('failures'));
    this.purging = new Purging(world, root.split('purging'));
  }

  async run(): Promise<SceneResult> {
    try {
      this.note(`swarm ${JSON.stringify(this.swarm)}`);
      await this.form();
      if (this.violations.length === 0) {
        const masters = new MasterWatch(this);
        await this.live();
        await this.heal();
        this.offences = offencesOf(this.callLog.calls, this.failing.outages);
        await this.readFinally();
        const judged = this.swarm.losesWrites ? [] : this.companies;
        for (const company of judged) await this.loop.settle(company.finish(this.auditor));
        await this.converge();
        if (this.swarm.companies.includes('rewrites'))
          for (const left of await abandonedCells(this, 'long:')) this.violation(left);
        await masters.finish(this.swarm.failures && this.failing.outages);
        // What was deleted must not be back.
        if (this.swarm.purges) await this.readFinally();
        for (const writer of this.hintWriters) await this.loop.settle(writer.finish());
        if (!this.swarm.losesWrites) this.judge();
        await this.loop.settle(this.writeFinally());
      }
    } catch (error) {
      this.threw(error);
    }
    // Virtual time passes within one tick of the real loop, and rejections that nobody handles are told at its end.
    await realTurn();
    return this.result();
  }

  /** The product threw where nobody catches: in production its process would end. */
  threw(error: unknown): void {
    this.violation(`thrown: ${error instanceof Error ? (error.stack ?? error.message) : String(error)}`);
  }

  private drawMachine(index: number, formation: Formation | undefined): void {
    const { swarm, random } = this;
    const names = Array.from({ length: swarm.nodes }, (_, each) => machineName(each));
    const name = machineName(index);
    const machine = this.addMachine({
      name,
      args: argumentsOf({
        ...swarm,
        hasSmallPieces: swarm.companies.includes('pieces'),
        directives: {
          ...(swarm.companies.includes('cache') ? CACHE_DIRECTIVES : {}),
          ...(swarm.companies.includes('one-server') ? { 'emulate-standalone': 'yes' } : {}),
          ...(swarm.ingests === true ? { 'ingest-min-size': '1' } : {}),
          ...(swarm.blobValueBytes === undefined ? {} : { 'blob-min-value-size': String(swarm.blobValueBytes) }),
        },
        index,
        seeds: names.filter((each) => each !== name),
      }),
      skewMs: Math.round((random.next() * 2 - 1) * swarm.skewMs),
      drift: (random.next() * 2 - 1) * swarm.drift,
      image: formation?.images[index],
    });
    machine.takesDetours = swarm.takesDetours;
    machine.missChance = swarm.missChance;
    machine.usesBlobFiles = swarm.blobValueBytes !== undefined;
  }

  /** All machines come up while nothing goes wrong. */
  private async form(): Promise<void> {
    const { swarm } = this;
    const first = this.machines.slice(0, swarm.nodes - Number(swarm.joins));
    // The nodes measure round trips from their start.
    if (swarm.failures !== undefined) this.network.faults = { ...swarm.network };
    for (const machine of first) {
      machine.disk.faults = { ...machine.disk.faults, slowness: swarm.disk.slowness };
      machine.start();
    }
    await this.until(() => first.every(({ node }) => node !== undefined), FORMING_MS, 'the nodes do not start');
    if (swarm.failures !== undefined) await this.loop.advance(WARM_UP_MS);
    if (swarm.gathers === true) await this.loop.advance(FIRST_PLAN_MS);
    for (const company of this.companies) await this.loop.settle(company.prepare(this.auditor));
  }

  private async live(): Promise<void> {
    const { swarm } = this;
    this.isOpen = true;
    this.network.faults = { ...swarm.network };
    for (const machine of this.machines) {
      machine.diskFaultsAtStart = { ...swarm.disk };
      machine.disk.faults = { ...swarm.disk };
      if (swarm.companies.includes('rewrites')) machine.limitAtOnce(FEW_AT_ONCE);
    }
    for (const client of this.clients) client.start();
    for (const company of this.companies) company.start();
    for (const writer of this.hintWriters) writer.start();
    // A write at level session may be on one disk only, and that one may be lost.
    if (!swarm.losesDisk) for (const session of this.sessions) session.start();
    if (swarm.joins && swarm.failures === undefined)
      this.loop.post(this.random.next() * swarm.runMs * 500, () => this.machines.at(-1)?.start());
    if (swarm.failures === undefined) this.trouble.start();
    if (swarm.purges) this.purging.start();
    if (swarm.episodes.length > 0) this.status.start();
    this.clocks.start();
    if (swarm.failures !== undefined) await this.loop.settle(this.failing.run(swarm.failures));
    else if (swarm.episodes.length > 0) await this.loop.settle(this.episodes.run());
    else await this.loop.advance(swarm.runMs);
  }

  private async heal(): Promise<void> {
    this.note('healing');
    this.isOpen = false;
    this.network.faults = calmNetwork();
    for (const machine of this.machines) {
      machine.heal();
      machine.start();
    }
    this.network.mendAll();
    const all = (): boolean => this.machines.every(({ node }) => node !== undefined);
    await this.until(all, HEALING_MS, 'not all nodes serve again');
    if (this.swarm.nodes > 1) await this.enter();
    if (this.swarm.losesDisk) await this.forgetLost();
    // What clients still wait for comes, or does not, within their deadline.
    await this.loop.advance(this.swarm.clientTimeoutMs + 1);
    await this.until(
      () => [...this.companies, ...this.hintWriters].every(({ isIdle }) => isIdle),
      SETTLING_MS,
      'a client hangs',
    );
    // A client gives up by itself, so a write that its node never ends would otherwise show only in a backup.
    const haveEnded = (): boolean => this.machines.every(({ node }) => (node?.server.rows?.writes.underWay ?? 0) === 0);
    await this.until(haveEnded, SETTLING_MS, 'a write never ends');
  }

  /** Nodes that were joining get in. */
  private async enter(): Promise<void> {
    for (const machine of this.machines) {
      const { name } = machine;
      const isIn = (): boolean => machine.node !== undefined && topologyOf(machine.node) !== undefined;
      await this.until(isIn, ENTERING_MS, `${name} does not get in`);
    }
  }

  /** The operator removes members whose disks were lost: their machines are there under new identities. */
  private async forgetLost(): Promise<void> {
    for (const { name, node } of this.machines) {
      const { loop, operator } = this;
      const topology = node === undefined ? undefined : topologyOf(node);
      const lost = (topology?.members ?? []).filter(({ host, identity }) => host === name && identity !== idOf(node));
      for (const { identity } of lost) {
        const target = this.machines.find((machine) => machine.name !== name)?.name ?? name;
        let reply: ReplyText | undefined;
        for (let tries = 0; tries < FORGET_TRIES && reply !== '+OK'; tries++) {
          const commands = [['CLUSTER', 'FORGET', identity]];
          reply = await loop.settle(askOnce(operator, { target, commands, timeoutMs: FORGET_TIMEOUT_MS }));
          this.note(`CLUSTER FORGET ${identity}: ${reply ?? 'no answer'}`);
          if (reply !== '+OK') await loop.advance(FINAL_PAUSE_MS * 10);
        }
        if (reply !== '+OK') this.violation(`the lost ${identity} cannot be forgotten: ${reply ?? 'no answer'}`);
      }
    }
  }

  /** Every key is answered at every node: what the clients were told must be what is there now. */
  private async readFinally(): Promise<void> {
    for (const machine of this.machines) {
      for (const [index, workload] of this.swarm.keys.entries()) {
        await this.readOnce(machine.name, keyName(workload, index), readingOf(workload));
      }
    }
  }

  /** Every key can be written again: no lock or journal is left that would block it. */
  private async writeFinally(): Promise<void> {
    const { auditor } = this;
    for (const key of this.usedKeys) {
      auditor.move();
      await auditor.askSurely([['SET', key, 'final']]);
      auditor.move();
      if ((await auditor.askSurely([['GET', key]])) !== 'final') this.violation(`${key} does not keep its last write`);
    }
  }

  private get usedKeys(): readonly string[] {
    return [
      ...this.swarm.keys.map((workload, index) => keyName(workload, index)),
      ...this.companies.flatMap((company) => company.keys.map((key) => taggedWord(key, this.swarm.tag))),
    ];
  }

  private async readOnce(target: string, key: string, reading: Operation): Promise<void> {
    for (let tries = 0; tries < FINAL_TRIES; tries++) {
      const asked: { outcome?: Outcome } = {};
      this.checker.runAt(target, key, reading, (outcome) => {
        asked.outcome = outcome;
      });
      await this.until(() => asked.outcome !== undefined, 2 * this.swarm.clientTimeoutMs + STEP_MS, 'a client hangs');
      if (asked.outcome === 'done') return;
      await this.loop.advance(FINAL_PAUSE_MS);
    }
    this.violation(`${key} cannot be read at ${target} though nothing goes wrong any more`);
  }

  /** A centre with linked keys rewrites its own row periodically, so a difference must outlast one such write. */
  private async differences(nodes: readonly Node[]): Promise<string[]> {
    const first = await this.loop.settle(differingRows(nodes));
    if (first.length === 0 || !this.swarm.companies.includes('policies')) return first;
    await this.loop.advance(FINAL_PAUSE_MS);
    return await this.loop.settle(differingRows(nodes));
  }

  /**
   * Nothing moves any more; and once the nodes say that nobody lacks a row, all replicas of a slot hold the same rows,
   * and of the keys that clients used the same state.
   */
  private async converge(): Promise<void> {
    if (this.swarm.nodes === 1) return;
    const { loop } = this;
    const nodes = this.machines.map(({ node }) => must(node, 'all nodes serve'));
    await this.until(() => isSettled(nodes, nodes.length), SETTLING_MS, 'the topology does not settle');
    // What is under way when clients stop may still become a hint, or be given up.
    await loop.advance(GIVING_UP_MS);
    const untilUs = loop.nowUs + EQUAL_MS * 1000;
    while (loop.nowUs < untilUs && rowsToCopy(nodes) !== undefined) await loop.advance(FINAL_PAUSE_MS);
    if (this.swarm.rots) await this.mendTables();
    const left = rowsToCopy(nodes);
    if (left !== undefined) {
      this.violation(`some owners lack rows and do not get them: ${left}`);
      return;
    }
    this.repaired = rowsBrought(nodes);
    for (const row of await this.differences(nodes)) this.violation(`the owners of a row differ: ${row}`);
    if (this.swarm.purges) {
      if (!(await this.purging.finish())) this.violation(`deleted rows are not removed: ${this.purging.reasons}`);
      for (const row of await this.differences(nodes)) this.violation(`after a purge owners differ: ${row}`);
    }
    const byMember = new Map(nodes.map((node) => [memberOf(node), node]));
    for (const key of this.usedKeys) {
      const replicas = replicasOf(must(nodes[0], 'a node'), key).map((id) =>
        must(byMember.get(id), 'replicas are members'),
      );
      const held = await loop.settle(Promise.all(replicas.map((replica) => heldBy(replica, key))));
      if (new Set(held).size > 1) this.violation(`the owners of ${key} differ: ${held.join(' | ')}`);
    }
  }

  /** What has rotted is found, and heals. */
  private async mendTables(): Promise<void> {
    for (const machine of this.machines) await this.loop.settle(engineOf(machine).scrub());
    const isWhole = (): boolean => this.machines.every((machine) => engineOf(machine).damagedTables.length === 0);
    await this.until(isWhole, SETTLING_MS, 'damaged tables do not heal');
    const nodes = this.machines.map(({ node }) => must(node, 'all nodes serve'));
    const isBack = (): boolean => nodes.every((node) => suspectSlotsOf(node) === 0) && rowsToCopy(nodes) === undefined;
    await this.until(isBack, EQUAL_MS, 'a healed node lacks rows');
  }

  private judge(): void {
    const steps = this.clocks.outvotedUs === Infinity ? 0 : YEAR_MS;
    const spread = steps + this.swarm.skewMs + this.swarm.jumpMs * 20 + (this.swarm.drift * this.loop.nowUs) / 1000;
    for (const [index, workload] of this.swarm.keys.entries()) {
      const { violation, undecided } = this.history.judge(keyName(workload, index), 2 * spread + 1);
      if (violation !== undefined) this.violation(violation);
      this.undecided += Number(undecided);
    }
  }

  /** Lets time pass until `ready`, at most `withinMs`. */
  private async until(ready: () => boolean, withinMs: number, failure: string): Promise<void> {
    const untilUs = this.loop.nowUs + withinMs * 1000;
    let stepMs = 1;
    while (this.loop.nowUs < untilUs && !ready()) {
      await this.loop.advance(stepMs);
      stepMs = Math.min(2 * stepMs, STEP_MS);
    }
    if (!ready()) this.violation(failure);
  }

  override note(event: string): void {
    const line = `${(this.loop.nowUs / 1000).toFixed(3).padStart(10)} ${event}`;
    this.options.onNote?.(line);
    if (event.includes('gathering slots that')) this.gatherings++;
    this.events.push(line);
    if (this.events.length > 4 * SHOWN_NOTES) this.events.splice(0, 2 * SHOWN_NOTES);
    let { digest } = this;
    for (let i = 0; i < line.length; i++) digest = Math.imul(digest ^ line.charCodeAt(i), FNV_PRIME);
    this.digest = digest;
  }

  override violation(what: string): void {
    if (this.violations.includes(what)) return;
    super.violation(what);
    this.note(`VIOLATION ${what}`);
  }

  private result(): SceneResult {
    const sum = (counts: Readonly<Record<string, number>>): number =>
      Object.values(counts).reduce((total, count) => total + count, 0);
    return {
      seed: this.options.seed,
      swarm: this.swarm,
      digest: (this.digest >>> 0).toString(16).padStart(8, '0'),
      violations: [...this.violations, ...this.offences.map(({ text }) => text)],
      outages: this.failing.outages,
      offences: this.offences,
      undecided: this.undecided,
      repaired: this.repaired,
      operations: this.history.size,
      sessionOperations: this.sessions.reduce((total, { answered }) => total + answered, 0),
      togetherOperations: this.companies.reduce((total, { asked }) => total + asked, 0),
      togetherAnswered: this.companies.reduce((total, { answered }) => total + answered, 0),
      answered: this.history.count('done'),
      unknown: this.history.count('unknown'),
      episodes: this.episodes.counts.episodes,
      episodesWithJournal: this.episodes.counts.withJournal,
      clockSteps: this.clocks.steps,
      statusChecks: this.status.checks,
      segmentMerges: this.machines.reduce((sum, { segmentMerges }) => sum + segmentMerges, 0),
      crashes: this.trouble.crashes,
      pauses: this.trouble.pauses,
      cuts: this.trouble.cuts,
      injected: sum(this.network.injected) + this.machines.reduce((total, { disk }) => total + sum(disk.injected), 0),
      fatals: this.machines.reduce((total, { fatals }) => total + fatals, 0),
      ingested: this.machines.reduce((total, { ingestedRuns }) => total + ingestedRuns, 0),
      gatherings: this.gatherings,
      misses: this.machines.reduce((total, { misses }) => total + misses, 0),
      events: this.loop.eventCount,
      virtualMs: Math.round(this.loop.nowUs / 1000),
      notes: this.events.slice(-SHOWN_NOTES),
    };
  }
}
