/**
 * Runs in which features meet (`--combined`). Each seed draws a set of workloads, a sequence of episodes (episodes.ts) and the
 * faults that go on in the background, for three or five nodes. Some seeds run linked centres instead (../link/).
 */

import { noFaults } from '../disk.ts';
import { Prng } from '../prng.ts';
import type { Ingredient } from './combined-mutants.ts';
import { calmNetwork } from './network-faults.ts';
import { collections, type CompanyName, drawLargeValues, type EpisodeName, type Swarm, workloads } from './swarm.ts';
import { type Setting, settingOf } from '../link/scene.ts';

/** The share of the seeds that have each company, except for those below and those of `drawLargeValues`. */
const COMPANY_CHANCES = {
  tallies: 0.55,
  pipelines: 0.4,
  listings: 0.25,
  marks: 0.2,
  scripts: 0.2,
  accounts: 0.15,
  tokens: 0.1,
  queues: 0.1,
  streams: 0.1,
  flushes: 0.12,
  policies: 0.35,
  queries: 0.12,
  cache: 0.15,
} as const satisfies Partial<Record<CompanyName, number>>;

/** The share of the seeds in which keys are ordered, those of the other companies too. */
const RANGES_CHANCE = 0.35;
const DELETIONS_CHANCE = 0.25;
const FILTERS_CHANCE = 0.1;
const VECTORS_CHANCE = 0.15;
const CHANGES_CHANCE = 0.25;
const ONE_SERVER_CHANCE = 0.2;
const REWRITES_CHANCE = 0.3;
const SPREAD_CHANCE = 0.3;
const HEALING_CHANCE = 0.25;
const CLOCKS_CHANCE = 0.25;
const MISTAKE_CHANCE = 0.15;
/** The share of the seeds with five nodes. */
const GATHERING_CHANCE = 0.6;

export function hasLinkedCentres(seed: number): boolean {
  return new Prng(seed).split('shape').chance(0.2);
}

/** A run of linked centres lasts a simulated minute and more, so these have less load than those of `npm run suite -- sim:links`. */
export function drawLinkedCentres(seed: number): Setting {
  const random = new Prng(seed).split('combined centres');
  return {
    ...settingOf(seed),
    hasCluster: random.chance(0.15),
    hasLargeSet: random.chance(0.1),
    thinkMs: random.pick([500, 1_000]),
    compareSeconds: random.pick([0, 0, 10]),
    runMs: 25_000,
  };
}

export function nodesOfCombination(seed: number): number {
  return new Prng(seed).split('nodes').pick([3, 5]);
}

export function hasLongWrites(seed: number): boolean {
  return new Prng(seed).split('long writes').chance(REWRITES_CHANCE);
}

/** `hasWrongClocks`: the seed has them, whatever it draws. */
export function drawCombination(seed: number, hasWrongClocks = false): Partial<Swarm> {
  const random = new Prng(seed).split('combination');
  const isDurable = random.chance(0.35);
  const kinds: EpisodeName[] = ['outage', 'snapshot', 'stops', 'minority', 'powerCut', 'shrink', 'backup'];
  const episodes = Array.from({ length: random.pick([1, 1, 2]) }, () => random.pick(kinds));
  // A write below quorum may be at one replica only, so these episodes may lose it.
  const forgets =
    episodes.includes('snapshot') || episodes.includes('shrink') || (!isDurable && episodes.includes('powerCut'));
  const losesWrites = !isDurable && episodes.includes('outage') && random.chance(0.4);
  const keepsWeakWrites = !forgets && !losesWrites;
  const names = Object.keys(COMPANY_CHANCES) as (keyof typeof COMPANY_CHANCES)[];
  const hasTrouble = random.chance(0.5);
  const drawn: CompanyName[] = names.filter((name) => random.chance(COMPANY_CHANCES[name]));
  if (new Prng(seed).split('ranges').chance(RANGES_CHANCE)) drawn.push('ranges');
  if (new Prng(seed).split('deletions').chance(DELETIONS_CHANCE)) drawn.push('deletions');
  if (new Prng(seed).split('filters').chance(FILTERS_CHANCE)) drawn.push('filters');
  if (new Prng(seed).split('vectors').chance(VECTORS_CHANCE)) drawn.push('vectors');
  if (new Prng(seed).split('changes').chance(CHANGES_CHANCE)) drawn.push('changes');
  if (new Prng(seed).split('one server').chance(ONE_SERVER_CHANCE)) drawn.push('one-server');
  // Its values are durable, and would fill a cache.
  if (hasLongWrites(seed) && !drawn.includes('cache')) drawn.push('rewrites');
  const gathers = nodesOfCombination(seed) === 5 && new Prng(seed).split('gathering').chance(GATHERING_CHANCE);
  // Gathering and these two episodes need transactions. Without a majority nothing is evicted, so a minority could not write.
  const needsAccounts = gathers || episodes.includes('shrink') || episodes.includes('backup');
  const companies = [...new Set([...drawn, ...(needsAccounts ? (['accounts'] as const) : [])])].filter(
    (name) => name !== 'cache' || !episodes.includes('minority'),
  );
  if (new Prng(seed).split('spread').chance(SPREAD_CHANCE)) episodes.push('spread');
  const healing = new Prng(seed).split('healing');
  if (healing.chance(HEALING_CHANCE)) episodes.push(healing.pick(['lostDisk', 'twoLostDisks']));
  const mistakes = new Prng(seed).split('mistakes');
  if (mistakes.chance(MISTAKE_CHANCE))
    episodes.splice(
      mistakes.below(episodes.length + 1),
      0,
      mistakes.pick(['fullDisks', 'disputedClocks', 'missingVolume']),
    );
  const heals = episodes.some((name) => ['lostDisk', 'twoLostDisks', 'missingVolume'].includes(name));
  const clocks = new Prng(seed).split('clocks');
  // A cluster that shrinks to one machine has no clock to spare.
  const wrongClocks = clocks.chance(0.5) || episodes.includes('shrink') ? 'any' : 'minority';
  const stepsClocks = clocks.chance(CLOCKS_CHANCE) || hasWrongClocks;
  if (stepsClocks || episodes.includes('disputedClocks')) companies.push('deadlines');
  return {
    ...(stepsClocks ? { wrongClocks } : {}),
    episodes,
    losesWrites,
    appendfsync: isDurable ? 'always' : 'everysec',
    companies,
    ...drawLargeValues(new Prng(seed).split('combined large values'), companies),
    keys: ['counter', random.pick(workloads), ...(random.chance(0.3) ? [random.pick(collections)] : [])],
    clients: 2,
    sessions: keepsWeakWrites ? random.pick([0, 0, 1]) : 0,
    hintWriters: keepsWeakWrites ? random.pick([0, 0, 1]) : 0,
    // Padded durable values alone could exceed the `maxmemory` of a cache.
    padding: random.pick([0, 0, 400, 1_500]) * Number(!companies.includes('cache')),
    thinkMs: random.pick([15, 30, 50]),
    clientTimeoutMs: random.pick([400, 1_500]),
    requestTimeoutMs: random.pick([300, 1_000]),
    ...(hasTrouble ? {} : { network: calmNetwork(), cuts: false, pauses: false, lags: false, resets: false }),
    troubleMs: random.pick([300, 1_000]),
    kills: hasTrouble && random.chance(0.5),
    powerCuts: hasTrouble && isDurable && random.chance(0.5),
    purges: random.chance(0.25),
    // Longer than a write below quorum takes.
    purgeMarginsMs: [1_200, 2_000],
    missChance: random.pick([0, 0, 0.02, 0.3]),
    blobValueBytes: new Prng(seed).split('blob files').pick([undefined, undefined, undefined, 16, 100]),
    ingests: new Prng(seed).split('ingestion').chance(0.75),
    ...(gathers ? { gathers, tag: '' } : {}),
    // A lost disk may have the only copy of a write below quorum.
    ...(heals ? { sessions: 0, hintWriters: 0 } : {}),
    // The plain runs have these faults. Beside an episode they could destroy the last copy of a write.
    disk: noFaults(),
    joins: false,
    fastCrashes: false,
    blackouts: false,
    crashPoints: false,
    fullDisks: false,
    losesDisk: false,
    rots: false,
    jumpMs: 0,
    drift: 0,
  };
}

/**
 * Three machines of two shards. A simulated shard has a host of its own and no supervisor. So these runs leave out what acts on a
 * whole machine: replacing or removing it, a copy for each member, and commands that cover its shards.
 */
export function drawWithShards(seed: number): Partial<Swarm> {
  const { episodes = [], companies = [], ...drawn } = drawCombination(seed);
  const ofMachines: readonly EpisodeName[] = ['spread', 'shrink', 'lostDisk', 'twoLostDisks', 'missingVolume'];
  return {
    ...drawn,
    shards: 2,
    episodes: episodes.filter((name) => !ofMachines.includes(name)),
    companies: companies.filter((name) => name !== 'one-server'),
  };
}

export function hasDrawn(seed: number, wanted: Ingredient): boolean {
  if (hasLinkedCentres(seed)) return wanted === 'linked centres';
  const { companies = [], episodes = [] } = drawCombination(seed);
  return [...companies, ...episodes].some((name) => name === wanted);
}
