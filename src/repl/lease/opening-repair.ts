/**
 * Repairs the few rows that have kept a lease from opening, while the writes to its slots stay queued.
 *
 * Writes that collide or are outbid leave a replica behind until anti-entropy finds it. A busy cluster without a lease
 * makes new differences faster than that, so it would never get one. The repair is made of ordinary no-op writes, and
 * the rows are compared again afterwards. So nothing here matters for safety.
 */

import type { MemberId } from '../../cluster/member.ts';
import { monotonicMs } from '../../env/env.ts';
import { journalRowOf, type RowName } from '../../keyspace/rows/row-name.ts';
import type { RowTask } from '../coordinator/row-tasks.ts';
import { lateOf, tallyOf } from '../register/quorum.ts';
import type { Span } from '../replica/span.ts';
import { type LeaseDeps, limitMs } from './lease-deps.ts';

/** A no-op write that passes the lease's queue. */
export class OpeningRepair implements RowTask {
  readonly elements = 'none';
  readonly looks = true;
  readonly isFence: boolean;
  readonly done: () => void;

  /** With `skipsLate`, a majority is enough, as it is for a repair in the lease's rounds. */
  constructor(done: () => void, skipsLate: boolean) {
    this.isFence = skipsLate;
    this.done = done;
  }

  nextState(state: Uint8Array | undefined): Uint8Array | undefined {
    return state;
  }
}

/** Resolves to the rows in which these replicas differ from this node, or to undefined if each differs in too many. */
export async function rowsToRepair(
  deps: LeaseDeps,
  { home, ranges }: Span,
  members: readonly MemberId[],
): Promise<ReadonlySet<RowName> | undefined> {
  const timeoutMs = limitMs(deps, home, 'repairMs');
  const answers = await Promise.all(members.map((member) => deps.differences(member, ranges, timeoutMs)));
  const found = answers.filter((rows) => rows !== undefined);
  return found.length === 0 ? undefined : new Set(found.flat().filter((row) => row !== journalRowOf(home)));
}

/** Resolves when the writes have ended, or have taken too long. Requires: the journal is closed. */
export function repairRows(deps: LeaseDeps, { home }: Span, rows: ReadonlySet<RowName>): Promise<void> {
  const { env, coordinator, view } = deps;
  const skipsLate = lateOf(view, tallyOf(view.replicas(home))) !== 0;
  const timeoutMs = limitMs(deps, home, 'repairMs');
  const deadlineMs = monotonicMs(env.clock) + timeoutMs;
  const writes = Array.from(
    rows,
    (row) => new Promise<void>((done) => coordinator.submit(row, new OpeningRepair(done, skipsLate), deadlineMs)),
  );
  return new Promise((resolve) => {
    const timer = env.timers.after(timeoutMs, resolve);
    void Promise.all(writes).then(() => resolve(timer.cancel()));
  });
}
