/**
 * Runs a long read of several keys once. It holds the keys only until it has a snapshot of each large collection of this
 * node, and a copy of each other one (docs/design/reads.md).
 */

import { Run } from '../dispatch/effects/run.ts';
import { isStorageError } from '../engine/engine-error.ts';
import type { SnapshotCells } from '../keyspace/cells/snapshot-cells.ts';
import { isLoaded, Miss } from '../keyspace/rows/miss.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import { isPast, modifiedOf } from '../keyspace/state/given-rows.ts';
import { wholeLength } from '../keyspace/state/row-delta.ts';
import { baseOf, isDelta } from '../keyspace/state/row-state.ts';
import { equalVersions } from '../keyspace/versions/version.ts';
import type { HeldKeys } from '../repl/reads/held-keys.ts';
import type { Client } from '../dispatch/client.ts';
import type { RunDeps } from './client-command.ts';
import { readInSlices } from './long-read.ts';
import { errorOf, type RowCommand, type States } from './row-handler.ts';

export interface SnapshotTerms {
  readonly rows: readonly RowName[];
  readonly deadlineMs: number;
  /** Whether the read may go to a node that has a collection above `cluster-copy-threshold`, instead of fetching it. */
  readonly mayForward: boolean;
}

export class SnapshotRead {
  private readonly runs: RunDeps;
  private readonly terms: SnapshotTerms;
  private readonly cells = new Map<RowName, SnapshotCells>();

  constructor(runs: RunDeps, terms: SnapshotTerms) {
    this.runs = runs;
    this.terms = terms;
  }

  /** Resolves to undefined if the read is not long after all, or has met an expired key or a fault. */
  async run(client: Client, call: RowCommand): Promise<Run | { lacked: RowName } | undefined> {
    const held = this.runs.transactions.newStillRows(this.terms.deadlineMs);
    if (held === undefined) return undefined;
    try {
      const states = await this.take(held);
      if (!(await held.release()) || states === undefined) return undefined;
      if (typeof states === 'string') return { lacked: states };
      const run = await this.runOn(states, client, { ...call, mayStream: false, cells: this.cells });
      if (run === undefined || [...this.cells.values()].some(({ isGone }) => isGone)) return undefined;
      for (const [row, state] of states) client.cluster.noteRead(row, modifiedOf(state), false);
      return run;
    } finally {
      for (const cells of this.cells.values()) cells.release();
    }
  }

  /** Resolves to the states, or to the key at whose coordinator the read should run. */
  private async take(held: HeldKeys): Promise<States | RowName | undefined> {
    const { runs, terms } = this;
    const found = await held.take(terms.rows);
    if (found === undefined) return undefined;
    for (const [row, state] of found) {
      if (isPast(state, runs.transactions.wallMs())) return undefined;
      if (!isDelta(state)) continue;
      if (held.remote.get(row) === undefined) {
        const own = runs.coordinator.history?.present(row);
        if (own !== undefined) this.cells.set(row, own.cells);
        if (own === undefined || !equalVersions(own.version, baseOf(state))) return undefined;
      } else if (terms.mayForward && wholeLength(state) > runs.transfers.limit()) return row;
    }
    return await held.takeWhole();
  }

  private async runOn(states: States, { context }: Client, call: RowCommand): Promise<Run | undefined> {
    const { runs, terms } = this;
    for (;;) {
      try {
        if (!runs.handler.isLong(call, states)) return undefined;
        return (await readInSlices(runs.handler.server, call, context, states)).run;
      } catch (thrown) {
        const error = errorOf(thrown);
        if (error !== undefined || isStorageError(thrown)) return error && new Run(error);
        if (!(thrown instanceof Miss)) throw thrown;
        if (!(await isLoaded(thrown)) || runs.coordinator.nowMs() >= terms.deadlineMs) return undefined;
      }
    }
  }
}
