/**
 * What one seed's run is like: which faults are on and how hard, the sizes, the clocks, the workload. Many seeds have
 * whole classes of faults off (Groce et al., "Swarm testing", 2012): a fault that is always on hides what only happens
 * without it.
 */

import { noFaults, type DiskFaults } from '../disk.ts';
import type { Prng } from '../prng.ts';
import { calmNetwork, type NetworkFaults } from './network-faults.ts';

/** What is asked for on a key; each key has one of these workloads. */
export const workloads = ['register', 'counter', 'log', 'expiring'] as const;
export const collections = ['hash', 'list', 'set', 'scores'] as const;
export type Workload = (typeof workloads)[number] | (typeof collections)[number];

/** What groups of clients do together on several keys. */
export const companies = ['marks', 'accounts', 'tokens', 'queues'] as const;
/** Drawn by themselves, so that seeds from before they came draw what they drew. */
const laterCompanies = ['streams', 'scripts'] as const;
/** Large strings, and collections with a long history. Also drawn by themselves. */
const largeCompanies = ['pieces', 'churn'] as const;
/** The last ones are drawn by combination.ts, one-failure.ts and query-swarm.ts only. */
export type CompanyName =
  | (typeof companies)[number]
  | (typeof laterCompanies)[number]
  | (typeof largeCompanies)[number]
  | 'pipelines'
  | 'tallies'
  | 'listings'
  | 'ranges'
  | 'flushes'
  | 'deletions'
  | 'filters'
  | 'vectors'
  | 'changes'
  | 'compactions'
  | 'queries'
  | 'policies'
  | 'services'
  | 'broadcasts'
  | 'one-server'
  | 'rewrites'
  | 'deadlines'
  | 'cache';

/** Faults that take several steps: see episodes.ts. */
export type EpisodeName =
  | 'outage'
  | 'powerCut'
  | 'snapshot'
  | 'stops'
  | 'minority'
  | 'shrink'
  | 'backup'
  | 'spread'
  | 'lostDisk'
  | 'twoLostDisks'
  | 'fullDisks'
  | 'disputedClocks'
  | 'missingVolume';

/** The ways in which a single node or link fails, and `stalls`, which hits all: see failing-nodes.ts. */
export const failures = [
  'none',
  'kill',
  'powerCut',
  'crash',
  'restart',
  'pause',
  'stutter',
  'slowNetwork',
  'slowDisk',
  'cutOut',
  'cutIn',
  'flapping',
  'resets',
  'cutInDuringJoin',
  'cutLink',
  'cutLinkOneWay',
  'stalls',
] as const;
export type FailureName = (typeof failures)[number];

/** Of the seeds so many have each of the later companies. */
const LATER_COMPANY_CHANCE = 0.2;

export interface Swarm {
  readonly nodes: number;
  readonly replicas: number;
  /** So many successive nodes are the shards of one machine. */
  readonly shards?: number;
  /** The last node joins while clients work and things go wrong. */
  readonly joins: boolean;
  readonly clients: number;
  /** Clients at level `session`, each with a key of its own. */
  readonly sessions: number;
  readonly keys: readonly Workload[];
  readonly companies: readonly CompanyName[];
  /** Put behind the keys of companies, so that they are in one slot; empty: they are in several. */
  readonly tag: string;
  /** One of all slots with the same replicas is opened soon: for the few transactions of a run it would not be. */
  readonly hasWideJournals: boolean;
  /** Bytes that elements of collections are longer by: with some, large collections stand in cells. */
  readonly padding: number;
  /** `cluster-copy-threshold` of the nodes: with a low one such collections are copied in parts. */
  readonly copyThreshold: number;
  /** Replicas make short changes themselves; else coordinators make all, as beside an earlier release. */
  readonly isDirect: boolean;
  /** Whether connections go round a cut link. Without that, as beside an earlier release, the protocols meet the cut. */
  readonly takesDetours: boolean;
  /** How long clients work, unless there are episodes: then they work until the last one has ended. */
  readonly runMs: number;
  readonly episodes: readonly EpisodeName[];
  /** If given, these are the only faults, and the clients of healthy nodes must not notice them. */
  readonly failures?: readonly FailureName[];
  /** A majority loses power under `everysec`. Replies are not judged then, but the cluster must recover. */
  readonly losesWrites: boolean;
  readonly thinkMs: number;
  readonly clientTimeoutMs: number;
  /** `request-timeout` of the nodes, in ms. */
  readonly requestTimeoutMs: number;
  /** Chance that a client goes on with the node it has. */
  readonly sticky: number;
  readonly appendfsync: 'always' | 'everysec';
  readonly network: NetworkFaults;
  readonly disk: DiskFaults;
  /** The chance that a lookup misses the cache: see cold-cache.ts. */
  readonly missChance: number;
  /** `blob-min-value-size` for a run whose nodes flush often, so that they read from blob files. */
  readonly blobValueBytes?: number | undefined;
  /** Whether a new replica ingests even the smallest run of rows. */
  readonly ingests?: boolean;
  /** Whether the rebalancer gathers slots after a few transactions. */
  readonly gathers?: boolean;
  /** Mean time between troubles. */
  readonly troubleMs: number;
  readonly kills: boolean;
  /** Lives are as short as a few ms. */
  readonly fastCrashes: boolean;
  readonly powerCuts: boolean;
  /** All machines lose power at once. */
  readonly blackouts: boolean;
  /** A process dies at some operation of its disk rather than between two events. */
  readonly crashPoints: boolean;
  readonly pauses: boolean;
  readonly pauseMs: number;
  readonly cuts: boolean;
  readonly cutMs: number;
  readonly lags: boolean;
  readonly resets: boolean;
  readonly fullDisks: boolean;
  /** A machine, one at most, comes back with an empty disk. */
  readonly losesDisk: boolean;
  /** Bits rot in the tables of one machine. */
  readonly rots: boolean;
  /** Deleted rows are removed all the time. */
  readonly purges: boolean;
  /** Only what is older than one of these, in ms, is removed. */
  readonly purgeMarginsMs: readonly number[];
  /** Clients whose writes may be in a hint alone: see hint-writer.ts. */
  readonly hintWriters: number;
  /** A machine that dies is away for up to this long. */
  readonly downMs: number;
  /** Wall clocks are wrong by up to this much. */
  readonly skewMs: number;
  /** Clocks run fast or slow by up to this share. */
  readonly drift: number;
  /** Clocks jump by up to this much; 0: never. */
  readonly jumpMs: number;
  /** Whose clocks are set wrong by a second to a year: see clock-mistakes.ts. */
  readonly wrongClocks?: 'minority' | 'any' | undefined;
}

const PURGE_MARGINS_MS = [5, 50, 300];
const DOWN_MS = 400;

/** No collection of a simulation is as large as this. */
const WHOLE = 1024 * 1024;

function maybe(random: Prng, chance: number, value: number): number {
  return random.chance(chance) ? value : 0;
}

function drawNetwork(random: Prng): NetworkFaults {
  const network = calmNetwork();
  network.baseUs = random.pick([20, 100, 100, 500, 2_000]);
  network.jitterUs = random.pick([0, 50, 300, 2_000]);
  network.grainUs = random.pick([1, 1, 100, 500]);
  network.callRetryMs = random.pick([100, 300, 1_000]);
  if (random.chance(0.25)) return network;
  network.stallChance = maybe(random, 0.6, random.next() * 0.05);
  network.stallMs = random.pick([5, 40, 200]);
  network.lateChance = maybe(random, 0.3, random.next() * 0.005);
  network.lateMs = random.pick([500, 1_500]);
  network.resetChance = maybe(random, 0.4, random.next() * 0.01);
  network.splitChance = maybe(random, 0.4, random.next() * 0.3);
  network.flipChance = maybe(random, 0.2, random.next() * 0.005);
  network.slowWriteChance = maybe(random, 0.2, random.next() * 0.1);
  return network;
}

function drawDisk(random: Prng, isDurable: boolean): DiskFaults {
  const disk = noFaults();
  disk.slowness = random.pick([0.05, 0.3, 1, 1, 5]);
  if (random.chance(0.7)) return disk;
  const rate = (): number => maybe(random, 0.4, random.pick([0.0005, 0.005]));
  disk.writeErrorChance = rate();
  disk.nameErrorChance = rate();
  if (isDurable) disk.syncErrorChance = rate();
  return disk;
}

/** Adds workloads on large values to `others` in some seeds, mostly with a threshold that makes them be uploaded. */
export function drawLargeValues(
  random: Prng,
  others: readonly CompanyName[],
): Pick<Swarm, 'companies' | 'copyThreshold'> | undefined {
  const drawn = largeCompanies.filter(() => random.chance(LATER_COMPANY_CHANCE));
  if (drawn.length === 0) return undefined;
  return { companies: [...others, ...drawn], copyThreshold: random.pick([0, 100, 500, WHOLE]) };
}

/** A run of `nodes` nodes under the faults that `random` draws. */
export function drawSwarm(random: Prng, nodes: number): Swarm {
  const drawn = drawFaults(random, nodes);
  const large = drawLargeValues(random.split('large values'), drawn.companies);
  // Uploads must survive slot moves, so these runs have more of them.
  const joins = drawn.joins || (nodes > 3 && large !== undefined && random.split('large joins').chance(0.4));
  const swarm = { ...drawn, ...large, joins };
  // What has rotted at one replica, and was on the lost disk of another, may be gone.
  return { ...swarm, rots: nodes > 2 && !swarm.losesDisk && random.split('rot').chance(0.3) };
}

function drawFaults(random: Prng, nodes: number): Omit<Swarm, 'rots'> {
  // With everysec a power cut may lose what was acknowledged: that is what everysec says.
  const isDurable = random.chance(0.6);
  const crashes = random.chance(0.75);
  const jumpMs = maybe(random, 0.3, random.next() * 200);
  const mix = random.split('mix');
  const later = random.split('later');
  const journals = random.split('journals');
  const ofCollections = mix.chance(0.4) ? Array.from({ length: mix.between(1, 3) }, () => mix.pick(collections)) : [];
  return {
    nodes,
    replicas: Math.min(nodes, 3),
    hasWideJournals: journals.chance(0.6),
    joins: nodes > 3 && random.chance(0.15),
    clients: random.between(3, 8),
    sessions: random.pick([0, 0, 1, 2]),
    keys: [...Array.from({ length: random.between(2, 6) }, () => random.pick(workloads)), ...ofCollections],
    padding: mix.pick([0, 0, 150, 400]),
    copyThreshold: random.split('copies').pick([WHOLE, 0, 2_000]),
    isDirect: random.split('direct').chance(0.85),
    takesDetours: random.split('detours').chance(0.6),
    companies: [
      ...(mix.chance(0.5) ? new Set([mix.pick(companies), mix.pick(companies)]) : []),
      ...laterCompanies.filter(() => later.chance(LATER_COMPANY_CHANCE)),
    ],
    tag: random.split('tag').chance(0.5) ? '{one}' : '',
    runMs: random.pick([600, 1_200, 2_400]),
    thinkMs: random.pick([2, 8, 20]) * (0.5 + random.next()),
    clientTimeoutMs: random.pick([150, 400, 1_500]),
    requestTimeoutMs: random.pick([100, 300, 1_000]),
    sticky: random.pick([0, 0.5, 0.9, 1]),
    appendfsync: isDurable ? 'always' : 'everysec',
    network: drawNetwork(random),
    disk: drawDisk(random, isDurable),
    troubleMs: random.pick([30, 100, 300]),
    kills: crashes && random.chance(0.7),
    fastCrashes: crashes && random.chance(0.35),
    powerCuts: crashes && isDurable && random.chance(0.7),
    blackouts: crashes && isDurable && random.chance(0.15),
    crashPoints: crashes && isDurable && random.chance(0.4),
    pauses: random.chance(0.4),
    pauseMs: random.pick([20, 150, 700]),
    cuts: random.chance(0.6),
    cutMs: random.pick([50, 200, 900]),
    lags: random.chance(0.3),
    resets: random.chance(0.3),
    fullDisks: random.chance(0.08),
    losesDisk: nodes > 1 && crashes && random.chance(0.1),
    purges: nodes > 1 && random.split('purges').chance(0.6),
    purgeMarginsMs: PURGE_MARGINS_MS,
    hintWriters: 0,
    missChance: 0,
    episodes: [],
    losesWrites: false,
    downMs: DOWN_MS,
    skewMs: maybe(random, 0.6, random.next() * 100),
    drift: maybe(random, 0.4, random.next() * 0.01),
    jumpMs,
  };
}

/** All faults off; for directed schedules. */
export function calmSwarm(nodes: number): Swarm {
  return {
    nodes,
    replicas: Math.min(nodes, 3),
    joins: false,
    clients: 4,
    sessions: 1,
    keys: ['register', 'counter', 'log', 'expiring', ...collections],
    hasWideJournals: false,
    companies: [...companies, ...laterCompanies],
    tag: '',
    padding: 150,
    copyThreshold: WHOLE,
    isDirect: true,
    takesDetours: true,
    runMs: 1_000,
    thinkMs: 3,
    clientTimeoutMs: 1_000,
    requestTimeoutMs: 1_000,
    sticky: 0.5,
    appendfsync: 'always',
    network: calmNetwork(),
    disk: noFaults(),
    troubleMs: 100,
    kills: false,
    fastCrashes: false,
    powerCuts: false,
    blackouts: false,
    crashPoints: false,
    pauses: false,
    pauseMs: 0,
    cuts: false,
    cutMs: 0,
    lags: false,
    resets: false,
    fullDisks: false,
    losesDisk: false,
    rots: false,
    purges: nodes > 1,
    purgeMarginsMs: PURGE_MARGINS_MS,
    hintWriters: 0,
    missChance: 0,
    episodes: [],
    losesWrites: false,
    downMs: DOWN_MS,
    skewMs: 0,
    drift: 0,
    jumpMs: 0,
  };
}
