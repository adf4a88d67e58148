/** Timeouts and the timer interface shared by the operations at levels other than `quorum` (eventual/). */

/** How long an operation waits for a replica before it treats that replica as unreachable. */
export const WRITE_PHASE_MS = 1_000;

/** A read or write in progress that must be woken at `dueMs`, to retry or to time out. */
export interface Run {
  readonly deadlineMs: number;
  dueMs: number;
  /** Called when `dueMs` has been reached. */
  wake(nowMs: number): void;
  isOver: boolean;
}
