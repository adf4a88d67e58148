/**
 * Lists the keys of the whole cluster (SCAN, KEYS), by merging the lists of a quorum of each slot's replicas.
 *
 * A replica's list includes tombstones, and the highest version of each row wins. Lists have a size limit, so the
 * merged result ends where the first truncated list ends. If only some replicas list a row, the others may have
 * removed it for a FLUSHALL or FLUSHDB, so the slot's flush marker is read.
 *
 * The result has every row that was committed at a quorum before the call and still exists. It is not a snapshot: each
 * slot and replica is read at a different moment, and SCAN promises no more than that.
 */

import { markRowOf, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { EVERY_DATABASE } from '../../keyspace/state/slot-marks.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { ReadOutcome } from '../coordinator/row-tasks.ts';
import { marksOf } from '../replica/flush-core.ts';
import { hasSlot, type ListedRow, type RowList, type SlotRange } from '../replica/slot-list.ts';
import { ROUND_TIMEOUT_MS, type SlotQuorums } from './slot-quorums.ts';

export interface ListOptions {
  readonly slots: readonly SlotRange[];
  /** The number under which the database is stored. After SWAPDB it may differ from the number that clients select. */
  readonly database: number;
  readonly limit: number;
  readonly after: RowName | undefined;
}

export interface MergedRows {
  /** The live rows, sorted by name. */
  readonly rows: readonly ListedRow[];
  /** The position at which the next call continues, or undefined if there are no more rows. */
  readonly after: RowName | undefined;
}

export class RowLists {
  private readonly quorums: SlotQuorums;
  private readonly coordinator: Pick<Coordinator, 'read' | 'nowMs'>;

  constructor(quorums: SlotQuorums, coordinator: RowLists['coordinator']) {
    this.quorums = quorums;
    this.coordinator = coordinator;
  }

  /** Lists the live rows of the slots. Returns undefined if some slot had no quorum. */
  async list(options: ListOptions): Promise<MergedRows | undefined> {
    const answers = await this.quorums.lists(options);
    if (answers === undefined) return undefined;
    const { rows: merged, after } = mergeLists(answers.map(({ plain }) => plain));
    const doubted = new Set<number>();
    for (const { row, lists } of merged) {
      const slot = slotOfRow(row.name);
      let asked = 0;
      for (const { ranges } of answers) if (hasSlot(ranges, slot)) asked++;
      if (lists !== asked) doubted.add(slot);
    }
    const rows = merged.map(({ row }) => row);
    if (doubted.size === 0) return { rows, after };
    const reads = [...doubted].map(async (slot) => [slot, await this.flushMarks(slot, options.database)] as const);
    const marks = new Map(await Promise.all(reads));
    if ([...marks.values()].includes(undefined)) return undefined;
    const isUnflushed = ({ name, version }: ListedRow): boolean =>
      (marks.get(slotOfRow(name)) ?? []).every((mark) => compareVersions(version, mark) > 0);
    return { rows: rows.filter(isUnflushed), after };
  }

  /** Returns the slot's flush markers that apply to the database, or undefined if they cannot be read. */
  private async flushMarks(slot: number, database: number): Promise<Version[] | undefined> {
    const { coordinator } = this;
    const read = await new Promise<ReadOutcome>((resolve) =>
      coordinator.read(markRowOf(slot), 'whole', coordinator.nowMs() + ROUND_TIMEOUT_MS, resolve),
    );
    if (read.kind !== 'done') return undefined;
    const marks = marksOf(read.state).filter((each) => each.database === database || each.database === EVERY_DATABASE);
    return marks.map(({ mark }) => mark);
  }
}

/**
 * A row in the highest version that any replica has listed, and the number of replicas that listed it in any version.
 */
interface MergedRow {
  row: ListedRow;
  lists: number;
}

/**
 * Merges the replicas' lists, keeping the highest version of each row. Returns the live rows, sorted by name. If any
 * list was truncated, the result ends at the earliest truncation, which is returned as `after`.
 */
function mergeLists(lists: readonly RowList[]): { readonly rows: MergedRow[]; readonly after: RowName | undefined } {
  let frontier: RowName | undefined;
  for (const { rows, complete } of lists) {
    const last = rows.at(-1)?.name;
    if (!complete && last !== undefined && (frontier === undefined || last < frontier)) frontier = last;
  }
  const best = new Map<RowName, MergedRow>();
  for (const { rows } of lists) {
    for (const row of rows) {
      if (frontier !== undefined && row.name > frontier) break;
      const known = best.get(row.name);
      if (known === undefined) best.set(row.name, { row, lists: 1 });
      else {
        known.lists++;
        if (compareVersions(row.version, known.row.version) > 0) known.row = row;
      }
    }
  }
  const rows = [...best.values()].filter(({ row }) => row.type !== 0);
  rows.sort((a, b) => (a.row.name < b.row.name ? -1 : 1));
  return { rows, after: frontier };
}
