/**
 * Carries out the effects of rebalancer-core.ts: it runs slot moves and changes the topology document. Every node has
 * an instance, but only the one on the lowest-numbered healthy voter acts. The core is stepped whenever the document
 * changes, and periodically.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { retryMs } from '../../background/retry.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Move, Topology } from '../../cluster/topology.ts';
import { monotonicMs, type Env } from '../../env/env.ts';
import type { Outlook } from './progress-core.ts';
import { bytesToCopy, planRebalance, type RebalancePlan, type SlotBytes, transfersLeft } from './rebalance-plan.ts';
import { type RebalancerEffect, RebalancerCore, type RebalancerLimits, rebalancerOf } from './rebalancer-core.ts';
import type { TopologyKeeper } from './topology-keeper.ts';
import { TopologyError, type TopologyRegister } from './topology-register.ts';

/** How often the rebalancer looks at the cluster, in order to notice changes in the members' health. */
export const LOOK_INTERVAL_MS = 250;

/** How long one change of the topology document may take. */
const CHANGE_TIMEOUT_MS = 10_000;

/**
 * The first batch of a plan holds what can be copied in `FIRST_BATCH_SECONDS`, at the operator's limit or at a rate that
 * even small keys reach. So empty slots all move at once. The core sizes the later batches by how long they take.
 */
const FIRST_BATCH_SECONDS = 10;
const SLOW_BYTES_PER_SECOND = 1024 * 1024;

/**
 * A moving slot has no direct writes and no wide lease. So while clients are served, the first batch is smaller,
 * and all are sized to take about this long.
 */
const SERVING_BATCH_MS = 1_000;
const SERVING_FIRST_BATCH_SECONDS = 4;

export interface RebalancerOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'log'>;
  readonly keeper: TopologyKeeper;
  readonly register: Pick<TopologyRegister, 'change'>;
  /**
   * Moves a slot from its current replicas to the incoming ones. Resolves when a majority of the incoming replicas
   * stores every row. Rejects if the move has failed, or if the topology document no longer lists the move. The
   * rebalancer retries a failed move.
   */
  runMove(slot: number): Promise<void>;
  /** Estimates the size of each slot. Never rejects. By default the sizes are unknown. */
  measure?(): Promise<SlotBytes>;
  /** Called after each look at the cluster, with undefined if another member is the rebalancer. */
  looked?(outlook: Outlook | undefined): void;
  readonly limits?: Partial<RebalancerLimits>;
}

export class Rebalancer {
  private readonly env: RebalancerOptions['env'];
  private readonly keeper: TopologyKeeper;
  private readonly register: RebalancerOptions['register'];
  private readonly runMove: (slot: number) => Promise<void>;
  private readonly measure: () => Promise<SlotBytes>;
  private readonly looked: (outlook: Outlook | undefined) => void;
  private readonly core: RebalancerCore;
  /** The document that the core last wanted a plan for. `moves` is undefined until that plan is ready. */
  private latest: { readonly topology: Topology; moves: readonly Move[] | undefined } | undefined = undefined;
  private slotBytes: SlotBytes = [];
  private firstSlots: number | undefined = undefined;
  private readonly ended: { slot: number; since: number; done: boolean }[] = [];
  private readonly stopListening: () => void;
  private readonly life = new Lifetime();

  constructor(options: RebalancerOptions) {
    this.env = options.env;
    this.keeper = options.keeper;
    this.register = options.register;
    this.runMove = (slot) => options.runMove(slot);
    this.measure = () => options.measure?.() ?? Promise.resolve([]);
    this.looked = (outlook) => options.looked?.(outlook);
    this.core = new RebalancerCore(options.limits);
    this.stopListening = this.keeper.onTopology(() => this.look());
    this.life.own(this.env.jobs.every({ name: 'rebalancer', intervalMs: LOOK_INTERVAL_MS }, () => this.look()));
  }

  /**
   * How many slots are moving, and how many are planned to move. Only the node that acts as the cluster's rebalancer
   * tracks this.
   */
  get progress(): { readonly moving: number; readonly planned: number } {
    return this.core.progress;
  }

  /** Whether this node is the rebalancer, and has found nothing to move. */
  get isBalanced(): boolean {
    return this.core.isBalanced;
  }

  close(): void {
    this.life.end();
    this.stopListening();
  }

  private look(): void {
    const { topology, self } = this.keeper;
    if (topology === undefined || self === 0 || this.life.isOver) {
      this.looked(undefined);
      return;
    }
    const { core, slotBytes, firstSlots } = this;
    const isHealthy = (id: MemberId): boolean => this.keeper.isHealthy(id);
    const batchTimeMs = this.env.jobs.isServing ? SERVING_BATCH_MS : undefined;
    const view = { topology, self, isHealthy, movesFor: this.movesFor, firstSlots, batchTimeMs };
    this.carryOut(core.step({ kind: 'look', view }, this.nowMs()));
    const plan = core.plannedMoves && { moves: core.plannedMoves, slotBytes };
    const isRebalancer = rebalancerOf(topology, isHealthy) === self;
    this.looked(
      isRebalancer
        ? { topology, isHealthy, plan, isBalanced: core.isBalanced, copiedSlots: core.copiedMoves }
        : undefined,
    );
  }

  private readonly movesFor = (topology: Topology): readonly Move[] | undefined => {
    if (this.latest?.topology !== topology) void this.plan(topology);
    return this.latest?.moves;
  };

  private async plan(topology: Topology): Promise<void> {
    const wanted: Rebalancer['latest'] = { topology, moves: undefined };
    this.latest = wanted;
    const { moves, slotBytes } = await planRebalance(topology, { env: this.env, measure: this.measure });
    if (this.latest !== wanted) return;
    wanted.moves = moves;
    this.slotBytes = slotBytes;
    const seconds = this.env.jobs.isServing ? SERVING_FIRST_BATCH_SECONDS : FIRST_BATCH_SECONDS;
    this.firstSlots = firstBatchOf(topology, { moves, slotBytes }, seconds);
    this.look();
  }

  private carryOut(effects: readonly RebalancerEffect[]): void {
    if (this.life.isOver) return;
    for (const effect of effects) {
      if (effect.kind === 'run') this.run(effect.slot, effect.since);
      else this.change(effect);
    }
  }

  private run(slot: number, since: number): void {
    const moved = (done: boolean): void => {
      if (this.ended.push({ slot, since, done }) === 1) this.env.timers.atTickEnd(() => this.reportEnded());
    };
    this.runMove(slot).then(
      () => moved(true),
      (error: unknown) => {
        this.env.log.debug('failed to move a slot; retrying', { slot, reason: String(error) });
        moved(false);
      },
    );
  }

  /** The slots of a batch end together, and the core decides once for all of them. */
  private reportEnded(): void {
    const ended = this.ended.splice(0);
    const nowMs = this.nowMs();
    ended.forEach(({ slot, since, done }, i) => {
      this.carryOut(this.core.step({ kind: 'moved', slot, since, done, hasMore: i + 1 < ended.length }, nowMs));
    });
  }

  private change({ plan }: Extract<RebalancerEffect, { kind: 'change' }>): void {
    const changed = (): void => this.carryOut(this.core.step({ kind: 'changed' }, this.nowMs()));
    this.register.change(plan, this.nowMs() + CHANGE_TIMEOUT_MS).then(changed, (error: unknown) => {
      const level = error instanceof TopologyError && error.code === 'no-quorum' ? 'warn' : 'error';
      this.env.log[level]('the rebalancer failed to change the topology; retrying', { reason: String(error) });
      this.life.after(this.env.timers, retryMs.UPKEEP, changed);
    });
  }

  private nowMs(): number {
    return monotonicMs(this.env.clock);
  }
}

function firstBatchOf(
  topology: Topology,
  { moves, slotBytes }: RebalancePlan,
  batchSeconds: number,
): number | undefined {
  if (slotBytes.length === 0) return undefined;
  const transfers = transfersLeft(topology, moves);
  const read = transfers.reduce((sum, { slot }) => sum + (slotBytes[slot] ?? 0), 0);
  const sent = bytesToCopy(transfers, slotBytes);
  const seconds = Math.max(read / SLOW_BYTES_PER_SECOND, sent / (topology.steering.limit || Infinity));
  return seconds === 0 ? Infinity : Math.ceil((transfers.length * batchSeconds) / seconds);
}
