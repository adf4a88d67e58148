/**
 * Writes of levels below quorum that only a hint has, and that come too late: the hint's target has promised to refuse so old a
 * version, as every owner does when it starts, and when deleted rows are removed (purge.ts).
 *
 * ```
 * up to the slot's floor, not passed          it was delivered before: the hint is from an older copy of this node's data
 * no row, and a purge has passed this node    it may have been deleted later (weak-writes.ts): the write goes to the ledger
 * the row was written later                   the write has lost, as it would have if it had come in time
 * else                                        a change of the row makes the write, under a new version
 * ```
 *
 * What was written later is told by the modification version: a change that changes nothing, as repair and moves make them,
 * gives an older write a newer version.
 */

import { busMethod } from '../../cluster/bus-method.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Env } from '../../env/env.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { LateHint } from './hints.ts';
import type { Ledger } from '../eventual/ledger.ts';
import type { AskMember } from '../reads/row-lists.ts';
import { decodeRowState } from '../../keyspace/state/row-state.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import { ceilingVersion, compareVersions, type Version } from '../../keyspace/versions/version.ts';
import { decodeFloors, encodePurgeRequest } from '../purge/purge.ts';
import type { WeakWrites } from '../purge/weak-writes.ts';

const TIMEOUT_MS = 2_000;

export interface LateHintsOptions {
  readonly coordinator: Pick<Coordinator, 'changeHead' | 'nowMs'>;
  readonly env: Pick<Env, 'clock' | 'log'>;
  readonly weakWrites: Pick<WeakWrites, 'announce' | 'passed'>;
  readonly ledger: Ledger;
  readonly ask: AskMember;
  readonly view: Pick<ClusterView, 'topology' | 'self'>;
  /** The floor in force at this node. */
  floorOf(slot: number): number;
}

export class LateHints {
  private readonly options: LateHintsOptions;

  constructor(options: LateHintsOptions) {
    this.options = options;
  }

  /** `done` is called once; false: it has to be tried again. */
  bring(target: MemberId, hint: LateHint, done: (isDone: boolean) => void): void {
    const { ask, view, floorOf, weakWrites } = this.options;
    weakWrites.announce();
    const { passed } = weakWrites;
    if (passed === undefined) {
      done(false);
      return;
    }
    if (hint.version.stamp <= passed) {
      this.write(hint, passed, done);
      return;
    }
    const slot = slotOfRow(hint.row);
    const judge = (floor: number | undefined): void => {
      if (floor === undefined) done(false);
      else if (hint.version.stamp <= Math.max(floor, floorOf(slot))) done(true);
      else this.write(hint, passed, done);
    };
    if (target === view.self) {
      judge(0);
      return;
    }
    const payload = encodePurgeRequest({ step: 'floors', floor: 0, slots: [{ from: slot, end: slot + 1 }] });
    const request = { method: busMethod.PURGE, payload, epoch: view.topology?.epoch ?? 0, timeoutMs: TIMEOUT_MS };
    ask(target, request, (answer) => judge(answer?.length === 8 ? decodeFloors(answer)[0] : undefined));
  }

  private write(hint: LateHint, passed: number, done: (isDone: boolean) => void): void {
    const { row, version, state } = hint;
    const { coordinator } = this.options;
    const change = (found: Uint8Array | undefined): { state: Uint8Array | undefined; reply: Fate } => {
      const fate = fateOf(version, found, passed);
      return { state: fate === 'written' ? state : found, reply: fate };
    };
    coordinator.changeHead(row, change, coordinator.nowMs() + TIMEOUT_MS, (outcome) => {
      if (outcome.kind === 'done' && outcome.reply === 'passed') this.discard(hint, passed);
      done(outcome.kind === 'done' && outcome.reply !== 'locked');
    });
  }

  private discard({ row, version, state }: LateHint, passed: number): void {
    const { env, ledger } = this.options;
    if (ledger.has(row, version)) return;
    ledger.add({ row, version, newer: ceilingVersion(passed), level: 'hint', atMs: env.clock.wallMs(), state });
    env.log.warn('a write below quorum comes after deleted keys were removed, and its key may be one: see KV.LEDGER');
  }
}

type Fate = 'written' | 'lost' | 'locked' | 'passed';

/** What becomes of a write with this version where this state of the row is found. */
function fateOf(version: Version, found: Uint8Array | undefined, passed: number): Fate {
  if (found === undefined) return version.stamp <= passed ? 'passed' : 'written';
  const { modified, lock } = decodeRowState(found);
  if (compareVersions(modified, version) >= 0) return 'lost';
  return lock === undefined ? 'written' : 'locked';
}
