/** The interface behind KV.REPAIR: the state of this node's anti-entropy and purge, and an operator's controls. */

import type { SlotRange } from '../replica/slot-list.ts';

export interface RangeReport {
  readonly slots: SlotRange;
  /**
   * The time since the slots were last compared with all other replicas. It is undefined if that has not happened since
   * this node started.
   */
  readonly ageMs: number | undefined;
  readonly rowsDiffered: number;
  /** What blocks the comparison, as `<node id> <reason>`. */
  readonly waitsFor: readonly string[];
}

export interface RepairReport {
  readonly isPaused: boolean;
  /**
   * The time since the least recently compared range of slots was compared. A range that was never compared counts from
   * the start of the node.
   */
  readonly oldestMs: number;
  /** The progress of KV.REPAIR START, or undefined if no request is pending. */
  readonly asked:
    | { readonly done: number; readonly total: number; readonly elapsedMs: number; readonly leftMs: number | undefined }
    | undefined;
  /** Totals since this node started: rows that were found to differ, and rows that were repaired. */
  readonly rowsDiffered: number;
  readonly rowsBrought: number;
  /** The number of tombstones removed since this node started, and the members that block the purge. */
  readonly rowsPurged: number;
  readonly purgeWaitsFor: readonly string[];
  readonly ranges: readonly RangeReport[];
}

export interface RepairControl {
  /** The figures for INFO. */
  metrics(): Readonly<Record<string, number>>;
  report(): RepairReport;
  /** Requests a comparison of these slots ahead of the periodic pass, and ends a pause. */
  begin(slots: readonly SlotRange[]): void;
  /** Cancels the request made by `begin`. The periodic pass continues. */
  cancel(): void;
  /** Pauses or resumes the manual and periodic comparisons. Comparisons after missed writes are never paused. */
  pause(isPaused: boolean): void;
}
