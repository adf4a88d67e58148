/**
 * `npm run suite -- sim --nodes 5 --seed S --seeds N [--seconds T] [--keep] [--trace]`: whole nodes of the product under
 * virtual time. Prints, for each violation, the seed, all that was drawn from it and what happened last.
 */

import { setImmediate } from 'node:timers/promises';
import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import { runScene as runCentres } from '../link/scene.ts';
import {
  drawCombination,
  drawWithShards,
  drawLinkedCentres,
  hasDrawn,
  hasLinkedCentres,
  nodesOfCombination,
} from './combination.ts';
import type { Ingredient } from './combined-mutants.ts';
import type { Mutant } from './mutants.ts';
import { drawPurges } from './purge-swarm.ts';
import { runScene, type SceneOptions, type SceneResult } from './scene.ts';
import { schedules } from './schedules.ts';
import { describeOutage, drawOneFailure, summarizeOffences } from './one-failure.ts';
import type { FailureName, Swarm } from './swarm.ts';

interface OneFailureOptions {
  /** Combined runs in which one node at a time fails: one-failure.ts. */
  readonly oneFailure?: boolean;
  /** The only way in which it does. */
  readonly fault?: FailureName | undefined;
}

export interface NodeRunOptions extends OneFailureOptions {
  /** If left out, each seed draws three or five. */
  readonly nodes: number | undefined;
  readonly seed: number;
  readonly seeds: number;
  readonly seconds: number;
  /** Goes on after a failure. */
  readonly keep: boolean;
  /** Prints every event. */
  readonly trace: boolean;
  /** Runs about deleted rows: purge-swarm.ts. */
  readonly purges: boolean;
  /** Runs in which features meet: combination.ts. */
  readonly combined: boolean;
  /** Combined runs that all have wrong clocks: clock-mistakes.ts. */
  readonly clocks?: boolean;
  /** Runs in which each key has a single replica. */
  readonly oneCopy?: boolean;
  /** Combined runs on three machines of two shards. */
  readonly hasShards?: boolean;
}

const PROGRESS_MS = 10_000;

/** True: no violation. */
export async function runNodeSeeds(options: NodeRunOptions): Promise<boolean> {
  const { seed: first, seeds, seconds, keep, trace, combined, oneFailure = false } = options;
  const startMs = performance.now();
  let shownMs = startMs;
  let failures = 0;
  const results: SceneResult[] = [];
  const linked = { seeds: 0, acknowledged: 0 };
  for (let seed = first; seed < first + seeds && performance.now() - startMs < seconds * 1000; seed++) {
    if (combined && !oneFailure && options.clocks !== true && options.nodes === undefined && hasLinkedCentres(seed)) {
      const { wrong, acknowledged } = await runLinked(seed, trace);
      linked.seeds++;
      linked.acknowledged += acknowledged;
      if (wrong.length > 0) {
        failures++;
        console.log(`seed ${seed}: ${JSON.stringify(drawLinkedCentres(seed))}`);
        printViolations(wrong, `--slots ${SLOT_COUNT} --combined --seeds 1 --seed ${seed}`);
      }
    } else {
      const onNote = trace ? { onNote: (line: string) => console.log(line) } : {};
      const scene = sceneOf(seed, options);
      const result = await runScene({ ...scene, ...onNote });
      results.push({ ...result, notes: [] });
      if (result.violations.length > 0) {
        failures++;
        printFailure(result, `--nodes ${scene.nodes} --slots ${SLOT_COUNT}${modeOf(options)}`);
      } else if (seeds === 1) console.log({ ...result, notes: result.notes.length });
    }
    // What a WeakRef has seen is kept until the real event loop turns, which it never does within a run.
    await setImmediate();
    if (failures > 0 && !keep) break;
    if (performance.now() - shownMs > PROGRESS_MS) {
      shownMs = performance.now();
      console.log(`… ${results.length + linked.seeds} seeds, ${failures} failed`);
    }
  }
  for (const line of summarizeOffences(results)) console.log(line);
  printSummary(results, { first, failures, linked, seconds: (performance.now() - startMs) / 1000 });
  return failures === 0;
}

function modeOf({ combined, purges, oneCopy, oneFailure, fault, clocks, hasShards }: NodeRunOptions): string {
  if (hasShards === true) return ' --combined --shards';
  if (clocks === true) return ' --combined --clocks';
  if (oneFailure === true) return ` --combined --one-failure${fault === undefined ? '' : ` --fault ${fault}`}`;
  return combined ? ' --combined' : purges ? ' --purges' : oneCopy === true ? ' --one-copy' : '';
}

async function runLinked(seed: number, trace: boolean): Promise<{ wrong: readonly string[]; acknowledged: number }> {
  const result = await runCentres(seed, drawLinkedCentres(seed));
  if (trace) console.log(result.events.join('\n'));
  return result;
}

/**
 * No disk may lose anything, since no other replica has it. A node joins in every other run, so that slots move. Two runs
 * of three have pipelines, which run as chains, and one of those also transactions, scripts and clients that block.
 */
function oneCopy(seed: number, nodes: number): Partial<Swarm> {
  const swarm = { replicas: 1, losesDisk: false, rots: false, joins: nodes > 2 && seed % 2 === 0 };
  if (seed % 3 === 0) return swarm;
  const others = seed % 3 === 1 ? [] : (['accounts', 'tokens', 'queues', 'scripts'] as const);
  return { ...swarm, companies: ['pipelines', ...others], missChance: seed % 5 === 0 ? 0.05 : 0 };
}

function sceneOf(seed: number, options: NodeRunOptions): SceneOptions {
  const { nodes = nodesOfCombination(seed) } = options;
  if (options.oneCopy === true) return { seed, nodes, swarm: oneCopy(seed, nodes) };
  if (options.hasShards === true) return { seed, nodes, swarm: drawWithShards(seed) };
  if (options.oneFailure === true) return { seed, nodes, swarm: drawOneFailure(seed, nodes, options.fault) };
  if (options.combined) return { seed, nodes, swarm: drawCombination(seed, options.clocks) };
  return options.purges ? { seed, nodes, swarm: drawPurges(seed, nodes) } : { seed, nodes };
}

interface Hunt extends OneFailureOptions {
  readonly seed: number;
  readonly seeds: number;
  readonly seconds: number;
  /** Its schedule or swarm is run. Without it, the runs are those of combination.ts. */
  readonly mutant?: Mutant | undefined;
  readonly trace: boolean;
  readonly needs?: Ingredient | undefined;
  /** Overrides what a combined run has drawn. */
  readonly favoured?: Partial<Swarm> | undefined;
}

/** Runs seeds against a broken product until one notices. True: one did. */
export async function huntSeeds(options: Hunt): Promise<boolean> {
  const { seed: first, seeds, seconds, needs } = options;
  const startMs = performance.now();
  let seed = first;
  for (; seed < first + seeds && performance.now() - startMs < seconds * 1000; seed++) {
    if (needs !== undefined && options.oneFailure !== true && !hasDrawn(seed, needs)) continue;
    const wrong = await firstViolation(seed, options);
    await setImmediate();
    if (wrong === undefined) continue;
    console.log(`caught by seed ${seed}: ${wrong.split('\n')[0]}`);
    return true;
  }
  console.log(`not caught by seeds ${first} to ${seed - 1}`);
  return false;
}

/** Runs the mutant's directed schedule or its swarm. Without a mutant, it runs the seed's combination. */
async function firstViolation(seed: number, hunt: Hunt): Promise<string | undefined> {
  const { mutant, trace, favoured, oneFailure = false } = hunt;
  if (mutant?.schedule !== undefined) return await schedules[mutant.schedule](seed);
  if (mutant === undefined && !oneFailure && hasLinkedCentres(seed)) return (await runLinked(seed, trace)).wrong[0];
  const drawn = oneFailure ? drawOneFailure(seed, nodesOfCombination(seed), hunt.fault) : drawCombination(seed);
  const scene =
    mutant === undefined
      ? { seed, nodes: nodesOfCombination(seed), swarm: { ...drawn, ...favoured } }
      : { seed, nodes: mutant.nodes, swarm: mutant.swarm };
  const onNote = trace ? { onNote: (line: string) => console.log(line) } : {};
  return (await runScene({ ...scene, ...onNote })).violations[0];
}

function printFailure(result: SceneResult, words: string): void {
  console.log(`seed ${result.seed}: ${JSON.stringify(result.swarm)}`);
  const context = result.swarm.failures === undefined ? result.notes : result.outages.map(describeOutage);
  for (const line of context) console.log(line);
  printViolations(result.violations, `${words} --seeds 1 --seed ${result.seed}`);
}

function printViolations(violations: readonly string[], words: string): void {
  for (const violation of violations) console.log(`VIOLATION ${violation}`);
  console.log(`replay: npm run suite -- sim ${words} --trace`);
}

function printSummary(
  results: readonly SceneResult[],
  run: { first: number; failures: number; seconds: number; linked: { seeds: number; acknowledged: number } },
): void {
  const total = (pick: (result: SceneResult) => number): number =>
    results.reduce((sum, result) => sum + pick(result), 0);
  const { first, failures, seconds, linked } = run;
  const nodes = [...new Set(results.map(({ swarm }) => swarm.nodes))].sort((a, b) => a - b).join(' or ');
  console.log(
    `${results.length + linked.seeds} seeds of ${nodes} nodes from ${first}: ${failures} failed; ` +
      (linked.seeds === 0 ? '' : `${linked.seeds} of linked centres, with ${linked.acknowledged} changes; `) +
      `${total((r) => r.operations)} operations and ${total((r) => r.sessionOperations)} of sessions, ${total((r) => r.answered)} answered, ${total((r) => r.unknown)} unknown, ` +
      `${total((r) => r.togetherOperations)} on several keys, ${total((r) => r.togetherAnswered)} answered, ` +
      `${total((r) => r.undecided)} keys undecided, ${total((r) => r.repaired)} repaired; ${total((r) => r.crashes)} crashes, ${total((r) => r.pauses)} pauses, ` +
      `${total((r) => r.cuts)} cuts, ${total((r) => r.fatals)} failed disks, ${total((r) => r.injected)} faults, ${total((r) => r.misses)} cache misses; ` +
      `${total((r) => r.episodes)} episodes, ${total((r) => r.episodesWithJournal)} with a journal open; ${total((r) => r.ingested)} runs ingested; ` +
      `${total((r) => r.gatherings)} gatherings; ` +
      `${total((r) => r.clockSteps)} steps of clocks, ${total((r) => r.statusChecks)} outages explained; ` +
      `${total((r) => r.segmentMerges)} merges of segments; ` +
      `${total((r) => r.virtualMs)} ms virtual, ${total((r) => r.events)} events in ${seconds.toFixed(1)} s, ` +
      `${cpuSeconds().toFixed(1)} s of CPU`,
  );
}

/** Of this process so far: what a run costs, however busy the machine is. */
function cpuSeconds(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1e6;
}
