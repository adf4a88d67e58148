/**
 * The loop that evicts rows while this node stores more than it should: sample, choose, delete. It does a bounded
 * amount of work in each tick. In a cluster a deletion takes a round trip, so several batches may be in flight.
 */

import { latin1 } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import type { Config } from '../../config/config.ts';
import { type Env, monotonicMs, tickEnd, stampMs } from '../../env/env.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { sizeOfRow } from '../../keyspace/rows/row-sizes.ts';
import type { Evictable } from './evictable.ts';
import { hashOfHead, type KeyUses } from './key-uses.ts';
import { Sampler, type SamplerDeps } from './sampler.ts';
import { type Candidate, rankingOf, ranksByUse, type Victim, VictimChoice } from './victims.ts';
import { assert } from '../../util/assert.ts';

/** The rows of one sample. Among so many, the worst fifth are close to the worst fifth of all keys. */
const SAMPLE_ROWS = 640;

/** A higher `maxmemory-samples` has no further effect. Redis 8 has the same limit. */
const MAX_SAMPLES = 64;

/** The rows that are deleted in one tick, and those whose deletion may be in flight. */
const MAX_BATCH = 128;
const MAX_IN_FLIGHT = 1_024;

/** Victims that were not needed for this long are dropped, since better ones may exist by then. */
const VICTIM_LIFETIME_MS = 1_000;

const JOB = { name: 'eviction', priority: 'high' } as const;

export interface EvictorDeps extends SamplerDeps {
  readonly env: Pick<Env, 'clock' | 'random' | 'jobs'>;
  readonly config: Config;
  readonly uses: KeyUses;
  /** Returns the bytes that should be freed now, including those of deletions in flight. It may be negative. */
  wantedBytes(): number;
  /** Starts to delete the rows. Passes each victim to `done` once, whatever the outcome. */
  remove<V extends Victim>(victims: readonly V[], done: (victims: readonly V[]) => void): void;
  /** Whether writes wait for eviction, or soon will. It then ignores the background budget. */
  isAwaited(): boolean;
  /** Called when the loop has deleted rows, or has found that it cannot. */
  progressed(): void;
}

export class Evictor {
  private readonly deps: EvictorDeps;
  sampler: Sampler;
  private choice = new VictimChoice();
  /** The victims that are left from the last sample, the next one last. */
  private victims: Candidate[] = [];
  private sampledAtMs = 0;
  private readonly inFlight = new Set<RowName>();
  private inFlightBytes = 0;
  private isRunning = false;
  /** Ends the loop's wait for the budget. */
  private hurry: (() => void) | undefined = undefined;
  private loop = Promise.resolve();

  constructor(deps: EvictorDeps, rule: Evictable) {
    this.deps = deps;
    // Replicas that began at the same slot would choose the same victims.
    this.sampler = new Sampler(deps, rule, Math.floor(deps.env.random.next() * SLOT_COUNT));
  }

  /** Forgets what earlier samples have found, because the rule, the policy or this node's slots have changed. */
  restart(rule: Evictable): void {
    this.sampler = new Sampler(this.deps, rule, Math.floor(this.deps.env.random.next() * SLOT_COUNT));
    this.choice = new VictimChoice();
    this.victims = [];
  }

  /** Starts the loop if it has work. */
  wake(): void {
    if (this.isRunning && this.deps.isAwaited()) this.hurry?.();
    if (this.isRunning || !this.hasWork) return;
    this.isRunning = true;
    this.loop = this.run();
  }

  /** Resolves when the loop has ended. Requires: `wantedBytes` returns 0 from now on. */
  stopped(): Promise<void> {
    return this.loop;
  }

  private get hasWork(): boolean {
    if (this.inFlight.size >= MAX_IN_FLIGHT || this.sampler.isExhausted) return false;
    return this.deps.wantedBytes() > this.inFlightBytes;
  }

  private async run(): Promise<void> {
    const { deps } = this;
    do {
      const beganMs = monotonicMs(deps.env.clock);
      if (this.victims.length === 0 || monotonicMs(deps.env.clock) - this.sampledAtMs > VICTIM_LIFETIME_MS) {
        await this.sample();
      }
      // Without new victims the loop ends, and the end of a deletion in flight wakes it again.
      if (!this.removeBatch() && this.inFlight.size > 0) break;
      deps.progressed();
      await this.rest(monotonicMs(deps.env.clock) - beganMs);
    } while (this.hasWork);
    this.isRunning = false;
  }

  private rest(workedMs: number): Promise<void> {
    const { deps } = this;
    if (deps.isAwaited()) return tickEnd(deps.timers);
    return new Promise((resolve) => {
      this.hurry = resolve;
      void deps.env.jobs.pace(JOB, workedMs).then(resolve);
    });
  }

  private async sample(): Promise<void> {
    const { env, config, uses } = this.deps;
    const { sampler, inFlight } = this;
    const ranking = rankingOf(config.get('maxmemory-policy'));
    if (ranking === undefined) return;
    const inputs = { uses, env, stampMs: stampMs(env.clock) };
    const beganAtMs = monotonicMs(env.clock);
    const candidates: Candidate[] = [];
    await sampler.sample(SAMPLE_ROWS, (key, head) => {
      const row = latin1(key);
      if (inFlight.has(row)) return;
      const hash = hashOfHead(key, 0, key.length);
      const modified = { stamp: head.modifiedStamp, actor: head.modifiedActor };
      candidates.push({ row, modified, bytes: sizeOfRow(key.length, head), hash, rank: ranking(head, hash, inputs) });
    });
    if (sampler !== this.sampler) return;
    this.sampledAtMs = beganAtMs;
    this.victims = this.choice.choose(candidates, Math.min(config.get('maxmemory-samples'), MAX_SAMPLES));
  }

  /** Starts to delete as many victims as are needed. Returns false if there were none. */
  private removeBatch(): boolean {
    const { deps, victims, inFlight } = this;
    const nowMs = monotonicMs(deps.env.clock);
    const sparesUsed = ranksByUse(deps.config.get('maxmemory-policy'));
    const wantedBytes = deps.wantedBytes();
    const batch: Candidate[] = [];
    while (batch.length < MAX_BATCH && this.inFlightBytes < wantedBytes) {
      const victim = victims.pop();
      if (victim === undefined) break;
      if (sparesUsed && deps.uses.isUsedSince(victim.hash, this.sampledAtMs, nowMs)) continue;
      assert(!inFlight.has(victim.row), 'a row has at most one eviction in flight');
      batch.push(victim);
      inFlight.add(victim.row);
      this.inFlightBytes += victim.bytes;
    }
    if (batch.length > 0) deps.remove(batch, (ended) => this.ended(ended));
    return batch.length > 0;
  }

  private ended(victims: readonly Candidate[]): void {
    for (const { row, bytes } of victims) {
      const wasInFlight = this.inFlight.delete(row);
      assert(wasInFlight, 'the eviction of a row ends once');
      this.inFlightBytes -= bytes;
    }
    this.deps.progressed();
  }
}
