/**
 * Runs KV.SET and KV.DEL at the levels `one` and `available` as pending writes, which need no other node, and shows
 * pending writes to reads at those levels. See docs/design/siblings.md.
 *
 * ```
 * read     Read the key from the replicas that are reachable, if any, and merge the pending writes into the result.
 * write    Read likewise, to check the key's type and the limits. Store the write durably (pending-writes.ts).
 *            If a majority seems reachable, wait briefly until the write has been merged. Reply.
 * ```
 */

import type { ClusterView } from '../cluster/cluster-view.ts';
import type { MemberId } from '../cluster/member.ts';
import type { Args } from '../commands/args.ts';
import type { CommandRow } from '../commands/command.ts';
import { CommandError, WRONG_TYPE } from '../commands/errors.ts';
import type { Reply } from '../commands/reply.ts';
import type { Timers } from '../env/env.ts';
import type { Features } from '../keyspace/rows/features.ts';
import { rowType, shownType } from '../keyspace/rows/head.ts';
import { type RowName, slotOfRow } from '../keyspace/rows/row-name.ts';
import { decodeRowState, isLiveState, NEVER_WRITTEN } from '../keyspace/state/row-state.ts';
import { siblingsOfState, stateOfSiblings } from '../keyspace/state/sibling-state.ts';
import { encodeContext } from '../keyspace/versions/causal-context.ts';
import { type PendingSiblings, pendingWrite } from '../keyspace/versions/pending-siblings.ts';
import { mergeSiblings } from '../keyspace/versions/siblings.ts';
import { pendingActorOf, type Version, ZERO_VERSION } from '../keyspace/versions/version.ts';
import type { ElementsSent, ReadDone, ReadOutcome } from '../repl/coordinator/row-tasks.ts';
import type { LevelRunner } from '../repl/eventual/level-runner.ts';
import type { PendingWrites } from '../repl/handoff/pending-writes.ts';
import type { PendingReads, ReadOptions } from '../repl/reads/row-reader.ts';
import { copyOf } from '../util/bytes.ts';
import { checkGrowth, contextArgument } from './sibling-write.ts';

/**
 * How long the read before a write waits for a replica. A client's read waits longer only if another replica still
 * seems reachable by then. The failure detector needs less than this to notice a partition.
 */
const READ_WAIT_MS = 1_000;

/** How long a write that is already durable waits to be merged. */
const MERGE_WAIT_MS = 500;

export interface PendingRunDeps {
  readonly timers: Pick<Timers, 'after'>;
  readonly view: ClusterView;
  readonly features: Features;
  readonly levelRunner: LevelRunner;
  readonly writes: PendingWrites;
  hasMajority(row: RowName): boolean;
  /** Whether some member last announced a release that cannot merge siblings, or `preserve-downgrade`. */
  isHeldBack(): boolean;
}

/** A KV.SET or KV.DEL. */
export interface SiblingCall extends ReadOptions {
  readonly row: RowName;
  readonly args: Args;
  readonly command: Pick<CommandRow, 'siblings'>;
}

export interface StoredWrite {
  readonly reply: Reply;
  /** The version of the write that merged it. If it is still pending, a version that is below that one. */
  readonly version: Version;
  readonly isMerged: boolean;
}

export class PendingRunner implements PendingReads {
  private readonly deps: PendingRunDeps;

  constructor(deps: PendingRunDeps) {
    this.deps = deps;
  }

  /**
   * Whether a write of the row may be stored here. The merge needs a feature that all members must support. A node that
   * has restarted in a partition cannot know whether they do, and assumes it rather than refuse all writes.
   */
  accepts(row: RowName): boolean {
    const { features, hasMajority, isHeldBack } = this.deps;
    if (features.isAvailable('sibling-merges')) return true;
    return !features.isHeld && !hasMajority(row) && !isHeldBack();
  }

  metrics(): Readonly<Record<string, number>> {
    return this.deps.writes.metrics();
  }

  has(row: RowName): boolean {
    return this.deps.writes.pendingOf(row) !== undefined;
  }

  read(row: RowName, { level, deadlineMs }: ReadOptions, elements: ElementsSent, done: ReadDone): void {
    const { view, levelRunner, writes } = this.deps;
    // These writes may be merged and forgotten during the read, after the replica has answered.
    const atStart = writes.pendingOf(row);
    const show = (version: Version, state: Uint8Array | undefined): void => {
      done({
        kind: 'done',
        version,
        state: withPending(state, writes.pendingOf(row) ?? atStart, levelRunner.wallMs()),
      });
    };
    const reachable = (): MemberId[] => view.replicas(slotOfRow(row)).current.filter((id) => view.isHealthy(id));
    const ask = (untilMs: number): void =>
      levelRunner.read(row, level, elements, untilMs, (outcome) => {
        if (outcome.kind === 'done') show(outcome.version, outcome.state);
        else if (outcome.kind !== 'no-quorum') done(outcome);
        else if (untilMs < deadlineMs && reachable().some((id) => id !== view.self)) ask(deadlineMs);
        else show(ZERO_VERSION, undefined);
      });
    if (reachable().length === 0) show(ZERO_VERSION, undefined);
    else ask(this.briefDeadline(deadlineMs));
  }

  private briefDeadline(deadlineMs: number): number {
    const { view, levelRunner } = this.deps;
    return Math.min(deadlineMs, levelRunner.nowMs() + READ_WAIT_MS + 2 * view.remoteRttMs());
  }

  /**
   * Makes a pending write. Resolves to undefined, having changed nothing, if this node cannot store it. Rejects with a
   * `CommandError` if the command is invalid.
   */
  async write(call: SiblingCall): Promise<StoredWrite | undefined> {
    const { features, levelRunner, writes } = this.deps;
    const { row, args } = call;
    const name = Buffer.from(row, 'latin1');
    const context = contextArgument(args, name);
    // An earlier release would ignore the record, so the manifest must keep it from opening the directory.
    try {
      await features.list('sibling-merges');
    } catch {
      return undefined;
    }
    const options = { level: call.level, elements: 'none', deadlineMs: this.briefDeadline(call.deadlineMs) } as const;
    const read = await new Promise<ReadOutcome>((resolve) => this.read(row, options, 'none', resolve));
    if (read.kind !== 'done') return undefined;
    const state = read.state === undefined ? NEVER_WRITTEN : decodeRowState(read.state);
    const before = siblingsOfState(state, levelRunner.wallMs());
    if (before === undefined && shownType(state.type) !== rowType.STRING) throw new CommandError(WRONG_TYPE);
    // The dot must be above a flush marker that the read has found, or the write would count as flushed.
    levelRunner.follow(read.version);
    const issued = levelRunner.tryVersion();
    if (before === undefined || issued === undefined) return undefined;
    const dot = { stamp: issued.stamp, actor: pendingActorOf(issued.actor) };
    const value = call.command.siblings === 'set' ? copyOf(args.at(3)) : undefined;
    const write = pendingWrite(dot, context, value);
    const after = mergeSiblings(before, write.siblings);
    checkGrowth(before, { ...after, dots: writes.recordWith(row, write).siblings.dots });
    const outcome = await this.store(row, write);
    if (outcome === 'refused') return undefined;
    const reply =
      value === undefined ? after.values.length : encodeContext({ vector: context.vector, dots: [dot] }, name);
    return { reply, version: outcome ?? dot, isMerged: outcome !== undefined };
  }

  /** Resolves once the write is durable: to the version that has merged it, or to undefined if it is still pending. */
  private store(row: RowName, write: PendingSiblings): Promise<Version | undefined | 'refused'> {
    const { timers, view, levelRunner, writes } = this.deps;
    return new Promise((resolve) => {
      const end = (version?: Version): void => {
        timer.cancel();
        levelRunner.whenKept(() => resolve(version));
      };
      const timer = timers.after(MERGE_WAIT_MS + 4 * view.remoteRttMs(), end);
      if (writes.add(row, write, end)) return;
      timer.cancel();
      resolve('refused');
    });
  }
}

/** Returns the state that a row would have with these writes merged. A row of another type is left as it is. */
function withPending(
  bytes: Uint8Array | undefined,
  pending: PendingSiblings | undefined,
  nowMs: number,
): Uint8Array | undefined {
  if (pending === undefined) return bytes;
  const state = bytes === undefined ? NEVER_WRITTEN : decodeRowState(bytes);
  const siblings = siblingsOfState(state, nowMs);
  if (siblings === undefined) return bytes;
  // `mergePending` would make the vector cover earlier writes of this node, which a stale replica may not have shown.
  const merged = mergeSiblings(siblings, pending.siblings);
  return stateOfSiblings(merged, state.modified, isLiveState(state, nowMs) ? state.expiresAtMs : 0);
}
