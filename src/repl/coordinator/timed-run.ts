/** What the reads, writes and confirmations of level-run.ts have in common. */

/** Wait before owners are asked again. */
export const RETRY_MS = 10;

/** How long a run waits for an owner before that owner counts as unreachable. */
export const WRITE_PHASE_MS = 1_000;

/** Something that waits for a time. */
export interface Run {
  readonly deadlineMs: number;
  dueMs: number;
  /** `dueMs` has come. */
  wake(nowMs: number): void;
  isOver: boolean;
}
