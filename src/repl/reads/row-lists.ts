/**
 * Lists the keys of the whole cluster (SCAN, KEYS), by merging the lists of a quorum of each slot's replicas.
 *
 * The highest version of each row wins. Lists have a size limit, so the merged result ends where the first truncated
 * list ends. The replicas first list only their live rows, which is enough if they all name the same ones. Otherwise
 * they are asked again, for their tombstones too. If some then still lack a row, they may have removed it for a FLUSHALL
 * or FLUSHDB, so the slot's flush marker is read.
 *
 * The result has every row that was committed at a quorum before the call and still exists. It is not a snapshot: each
 * slot and replica is read at a different moment, and SCAN promises no more than that.
 */

import { rowType } from '../../keyspace/rows/head.ts';
import { markRowOf, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { EVERY_DATABASE } from '../../keyspace/state/slot-marks.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { ReadOutcome } from '../coordinator/row-tasks.ts';
import { marksOf } from '../replica/flush-core.ts';
import { hasSlot, type ListedRow, type ListRequest, type RowList, type SlotRange } from '../replica/slot-list.ts';
import { ROUND_TIMEOUT_MS, type SlotQuorums, type SlotsAnswer } from './slot-quorums.ts';

export interface ListOptions {
  readonly slots: readonly SlotRange[];
  /** The number under which the database is stored. After SWAPDB it may differ from the number that clients select. */
  readonly database: number;
  readonly limit: number;
  readonly after: RowName | undefined;
  /** Whether the replicas are known to disagree, so that their tombstones are needed at once. */
  readonly isDisputed?: boolean;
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
    const { isDisputed = false } = options;
    let merged = await this.merged({ ...options, deleted: isDisputed });
    if (!isDisputed && merged !== undefined && merged.doubted.size > 0)
      merged = await this.merged({ ...options, deleted: true });
    if (merged === undefined) return undefined;
    const { rows, after, doubted } = merged;
    if (doubted.size === 0) return { rows, after };
    const reads = [...doubted].map(async (slot) => [slot, await this.flushMarks(slot, options.database)] as const);
    const marks = new Map(await Promise.all(reads));
    if ([...marks.values()].includes(undefined)) return undefined;
    const isUnflushed = ({ name, version }: ListedRow): boolean =>
      (marks.get(slotOfRow(name)) ?? []).every((mark) => compareVersions(version, mark) > 0);
    return { rows: rows.filter(isUnflushed), after };
  }

  private async merged(request: ListRequest): Promise<MergedLists | undefined> {
    const answers = await this.quorums.lists(request);
    return answers && mergeLists(answers);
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

interface MergedLists extends MergedRows {
  /** The slots with a live row that some of the replicas have not listed in any version. */
  readonly doubted: ReadonlySet<number>;
}

/** A replica's answer, and the index of its next row. */
interface Reading {
  readonly rows: readonly ListedRow[];
  readonly ranges: readonly SlotRange[];
  at: number;
}

/** Keeps the highest version of each row. If any list was truncated, the result ends at the earliest truncation. */
function mergeLists(answers: readonly SlotsAnswer<RowList>[]): MergedLists {
  let after: RowName | undefined;
  for (const { plain } of answers) {
    const last = plain.rows.at(-1)?.name;
    if (!plain.complete && last !== undefined && (after === undefined || last < after)) after = last;
  }
  const readings = answers.map(({ plain: { rows }, ranges }): Reading => ({ rows, ranges, at: 0 }));
  const rows: ListedRow[] = [];
  const doubted = new Set<number>();
  for (let row = nextRow(readings); row !== undefined; row = nextRow(readings)) {
    const slot = slotOfRow(row.name);
    let isMissing = false;
    for (const reading of readings) {
      if (reading.rows[reading.at]?.name === row.name) reading.at++;
      else isMissing ||= hasSlot(reading.ranges, slot);
    }
    if (row.type !== rowType.DELETED) {
      rows.push(row);
      if (isMissing) doubted.add(slot);
    }
    if (row.name === after) break;
  }
  return { rows, after, doubted };
}

/** Returns the highest version of the first unread row. */
function nextRow(readings: readonly Reading[]): ListedRow | undefined {
  let first: ListedRow | undefined;
  for (const { rows, at } of readings) {
    const row = rows[at];
    if (row === undefined) continue;
    if (
      first === undefined ||
      (row.name === first.name ? compareVersions(row.version, first.version) > 0 : row.name < first.name)
    )
      first = row;
  }
  return first;
}
