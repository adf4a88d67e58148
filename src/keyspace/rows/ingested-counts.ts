/**
 * Tells WAL replay how ingested rows have changed the counts, since their heads are not in the WAL. The batch that commits
 * them puts the local row "ingested". It repeats, for consecutive live rows that agree in these fields:
 *
 * ```
 * u8 database | u16 BE slot | f64 BE deadline, or 0 | u32 BE rows
 * ```
 */

import { ByteReader, ByteWriter } from '../../util/byte-cursor.ts';
import type { RowCounts } from './row-counts.ts';
import { localKey } from './row-key.ts';

export const INGESTED_KEY: Uint8Array = localKey('ingested');

export class IngestedCounts {
  private readonly groups: { database: number; slot: number; deadlineMs: number; rows: number }[] = [];

  add(database: number, slot: number, deadlineMs: number): void {
    const last = this.groups.at(-1);
    if (last?.database === database && last.slot === slot && last.deadlineMs === deadlineMs) last.rows++;
    else this.groups.push({ database, slot, deadlineMs, rows: 1 });
  }

  encode(): Uint8Array {
    const writer = new ByteWriter();
    for (const { database, slot, deadlineMs, rows } of this.groups)
      writer.u8(database).u16(slot).f64(deadlineMs).u32(rows);
    return writer.finish();
  }
}

export function replayIngested(counts: RowCounts, value: Uint8Array): void {
  for (const reader = new ByteReader(value); reader.left > 0;) {
    const [database, slot, deadlineMs, rows] = [reader.u8(), reader.u16(), reader.f64(), reader.u32()];
    counts.add(database, slot, rows);
    if (deadlineMs !== 0) for (let i = 0; i < rows; i++) counts.expiring.note(database, 0, deadlineMs);
  }
}
