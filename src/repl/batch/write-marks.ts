/**
 * Tells whether a slot has been written at this replica since an earlier answer. A reader that had that answer before it
 * began then knows that the rows were already the same when it began, and need not read them again.
 */

import { SLOT_COUNT } from '../../schema/slot.ts';
import type { RowListener } from '../../keyspace/rows/keyspace-state.ts';
import type { Bytes } from '../../util/bytes.ts';

export interface WriteMark {
  /** Drawn at random when the process starts, because the count starts again. */
  readonly process: number;
  readonly writes: number;
}

/** Is older than every write of every replica. */
export const NO_MARK: WriteMark = { process: 0, writes: 0 };

export class WriteMarks implements RowListener {
  isListening = false;
  private readonly process: number;
  private readonly bySlot = new Float64Array(SLOT_COUNT).fill(1);
  private writes = 1;

  constructor(process: number) {
    this.process = process;
  }

  take(): WriteMark {
    this.isListening = true;
    return { process: this.process, writes: this.writes };
  }

  isUnwrittenSince(slot: number, { process, writes }: WriteMark): boolean {
    return process === this.process && (this.bySlot[slot] as number) <= writes;
  }

  wrote(key: Bytes, start: number): void {
    this.changedInBulk(((key[start] as number) << 8) | (key[start + 1] as number));
  }

  changedInBulk(slot: number): void {
    this.bySlot[slot] = ++this.writes;
  }
}
