/** What a run with one failing node at a time draws (`--combined --one-failure`), and how its clients' calls are judged. */

import { UNHEALTHY_MS } from '../../../src/cluster/bus-silence.ts';
import { noFaults } from '../disk.ts';
import { Prng } from '../prng.ts';
import type { Call } from './call-log.ts';
import { drawCombination, hasLongWrites } from './combination.ts';
import { calmNetwork } from './network-faults.ts';
import { type CompanyName, type FailureName, failures, type Swarm } from './swarm.ts';
import { mayMeetLongWrite } from './rewrites-company.ts';

/** Zones of one region: each way takes 2.25 ms, plus a jitter with a mean of 0.25 ms. */
const NETWORK = { ...calmNetwork(), baseUs: 2_250, jitterUs: 250 };
const ROUND_TRIP_MS = (2 * (NETWORK.baseUs + NETWORK.jitterUs)) / 1000;
const MAX_WAIT_MS = 50 * ROUND_TRIP_MS;

/** Each short absence of a node is a false alarm, which doubles the patience with it. Finding it late takes two patiences. */
const MAX_FLAPPING_WAIT_MS = MAX_WAIT_MS + 2 * UNHEALTHY_MS;

/** A long write takes a round trip for every few parts, and waits for earlier ones of its key. Reads of that key do not. */
const MAX_LONG_WRITE_MS = 2_000;

/** Every run has `services`, `broadcasts` and one of these. The other workloads administer the cluster, or expect refusals. */
const COMPANIES: readonly CompanyName[] = [
  'pipelines',
  'tallies',
  'accounts',
  'marks',
  'scripts',
  'queues',
  'streams',
  'listings',
];

/** One failure that has happened. */
export interface Outage {
  readonly name: FailureName;
  readonly victim: string;
  readonly startMs: number;
  /** When the fault was removed, or the process was started again. */
  readonly endMs: number;
  /** From then on the victim counts as healthy again. */
  readonly recoveredMs: number;
}

/** An error or a long wait that a client of a healthy node has seen. */
export interface Offence {
  /** What a summary counts it under. */
  readonly kind: string;
  readonly waitMs: number;
  readonly text: string;
}

/** `only` replaces the failures that the seed draws. */
export function drawOneFailure(seed: number, nodes: number, only?: FailureName): Partial<Swarm> {
  const random = new Prng(seed).split('one failure');
  const drawn = random.shuffle(failures.filter((name) => name !== 'none' && name !== 'stalls')).slice(0, 2);
  // The patience with a node that has flapped stays long for many seconds.
  if (drawn[0] === 'flapping') drawn.reverse();
  const chosen = drawn.map((name) => only ?? name);
  const joins = chosen.includes('cutInDuringJoin');
  const isLong = hasLongWrites(seed);
  return {
    ...drawCombination(seed),
    failures: chosen,
    joins,
    nodes: nodes + Number(joins),
    takesDetours: true,
    companies: [...(isLong ? (['rewrites'] as const) : []), 'services', 'broadcasts', random.pick(COMPANIES)],
    // Long writes switch uploads on. Under a lower threshold, each padded value would then be uploaded.
    ...(isLong ? { copyThreshold: 4_096 } : {}),
    network: NETWORK,
    disk: { ...noFaults(), slowness: 0.1 },
    thinkMs: 200,
    sticky: 0.9,
    requestTimeoutMs: 5_000,
    clientTimeoutMs: 6_000,
    // A write below quorum may stay uncertain.
    sessions: 0,
    hintWriters: 0,
    episodes: [],
    wrongClocks: undefined,
    losesWrites: false,
    purges: false,
    missChance: random.pick([0, 0, 0.02]),
  };
}

/** Whether only one link of the victim fails, so that its own clients must not notice either. */
export function isLinkFailure(name: FailureName): boolean {
  return name === 'cutLink' || name === 'cutLinkOneWay';
}

export function describeOutage({ name, victim, startMs, endMs, recoveredMs }: Outage): string {
  return `${name} of ${victim} from ${startMs.toFixed(0)} to ${endMs.toFixed(0)} ms, healthy at ${recoveredMs.toFixed(0)} ms`;
}

export function offencesOf(calls: readonly Call[], outages: readonly Outage[]): Offence[] {
  return calls.flatMap((call) => {
    const waitMs = call.endMs - call.startMs - call.blockMs;
    const error = call.reply === undefined ? 'no reply' : /^-[A-Z]+/.exec(call.reply)?.[0];
    if (error === undefined && waitMs <= (mayMeetLongWrite(call) ? MAX_LONG_WRITE_MS : MAX_WAIT_MS)) return [];
    const met = outages.filter(({ startMs, recoveredMs }) => call.endMs >= startMs && call.startMs <= recoveredMs);
    if (met.some((outage) => excuses(outage, call))) return [];
    const [outage] = met;
    if (outage?.name === 'flapping' && error === undefined && waitMs <= MAX_FLAPPING_WAIT_MS) return [];
    const when = outage === undefined ? 'no fault' : `${call.startMs < outage.endMs ? '' : 'after '}${outage.name}`;
    const kind = `${when}, ${call.client.replace(/\.?\d+$/, '')}, ${error ?? 'wait'}`;
    const timing = `from ${call.startMs.toFixed(1)} for ${waitMs.toFixed(0)} ms`;
    const exchange = `${call.text.slice(0, 200)} → ${call.reply?.slice(0, 100) ?? 'no reply'}`;
    return [{ kind, waitMs, text: `${when}: ${call.client} at ${call.node} ${timing}: ${exchange}` }];
  });
}

/**
 * A node that stops gracefully closes its connections, but must not answer with errors before that. While all nodes stall,
 * their clients may wait, but must get no error.
 */
function excuses({ name, victim, endMs }: Outage, call: Call): boolean {
  if (name === 'stalls') return call.reply?.startsWith('-') === false;
  if (isLinkFailure(name)) return false;
  if (victim === call.origin) return true;
  return victim === call.node && !(name === 'restart' && call.endMs < endMs && call.reply?.startsWith('-') === true);
}

/** Returns a line for each kind of offence. */
export function summarizeOffences(runs: readonly { seed: number; offences: readonly Offence[] }[]): string[] {
  const all = runs.flatMap(({ seed, offences }) => offences.map((offence) => ({ ...offence, seed })));
  return [...new Set(all.map(({ kind }) => kind))].sort().map((kind) => {
    const same = all.filter((offence) => offence.kind === kind);
    const worst = same.reduce((a, b) => (b.waitMs > a.waitMs ? b : a));
    return `${String(same.length).padStart(5)}  ${kind}: at most ${worst.waitMs.toFixed(0)} ms, in seed ${worst.seed}`;
  });
}
