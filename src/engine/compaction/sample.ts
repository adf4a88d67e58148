/**
 * Reads the records at given positions of tables, in the thread, for the estimate of dead bytes (dead-space.ts). A
 * position is a byte of the file, so a record is found in proportion to the space that it takes. Positions beyond the
 * file's end count the bytes to which the table refers in blob files.
 */

import { copyOf, EMPTY, equalBytes } from '../../util/bytes.ts';
import type { Disk } from '../../env/env.ts';
import { isCorruption } from '../engine-error.ts';
import type { BlockCursor } from '../table/block-reader.ts';
import { RangeTombstones } from '../table/range-tombstones.ts';
import { TableScan } from '../table/scan.ts';
import { OWN_BLOCK_BYTES } from '../table/writer.ts';
import { type Filter, RecordSieve } from './record-sieve.ts';
import type { WireTable } from './table-wire.ts';
import { BYTES_BY_BLOCK, Reference } from '../blob/reference.ts';
import { kind as recordKind } from '../log/record.ts';
import { VarintReader } from '../varint.ts';

/**
 * How much one job reads of values that have a block of their own. Beyond this, such a record is known by its key in
 * the index alone, and the filter does not see it.
 */
const LARGE_VALUES_BYTES = 32 << 20;

export interface SampleJob {
  readonly kind: 'sample';
  readonly directory: string;
  /** The offsets in each table ascend. */
  readonly tables: readonly { readonly table: WireTable; readonly offsets: readonly number[] }[];
  readonly snapshots: readonly number[];
  readonly filterState: unknown;
}

export interface SampledRecord {
  readonly key: Uint8Array;
  /** Whether a compaction of its table alone would drop it, once it has reached the bottom level. */
  readonly isDead: boolean;
}

export interface SampleResult {
  readonly kind: 'sample';
  /** For each table of the job. An offset outside the data blocks has no record, and a damaged table has none at all. */
  readonly records: readonly (readonly SampledRecord[])[];
}

interface WeighedRecord extends SampledRecord {
  /** The bytes of the keys and values in its block, up to and including its own. */
  readonly end: number;
  /** The same for the bytes in blob files. */
  readonly blobEnd: number;
}

export function runSample(job: SampleJob, disk: Disk, filter: Filter | undefined): SampleResult {
  const budget = { bytes: LARGE_VALUES_BYTES };
  const records = job.tables.map(({ table, offsets }) => {
    const tombstones = new RangeTombstones(table.fragments);
    const sieve = new RecordSieve({ snapshots: job.snapshots, tombstones, bottommost: true, filter });
    let scan: TableScan | undefined;
    try {
      scan = new TableScan(disk, job.directory, table, { readsFilter: false });
      const inTable = offsets.filter((offset) => offset < table.bytes);
      const inBlobs = offsets.slice(inTable.length).map((offset) => offset - table.bytes);
      return [...sampleTable(scan, inTable, sieve, budget), ...sampleReferences(scan, inBlobs, sieve)];
    } catch (error) {
      // Readers, compactions and the scrub report damage.
      if (isCorruption(error)) return [];
      throw error;
    } finally {
      scan?.close();
    }
  });
  return { kind: 'sample', records };
}

function sampleTable(
  scan: TableScan,
  offsets: readonly number[],
  sieve: RecordSieve,
  budget: { bytes: number },
): SampledRecord[] {
  const sampled: SampledRecord[] = [];
  let blockOffset = -1;
  let records: readonly WeighedRecord[] = [];
  for (const offset of offsets) {
    const block = scan.skipTo(offset);
    if (block === undefined) break;
    if (block.offset !== blockOffset) {
      blockOffset = block.offset;
      const cost = block.length >= OWN_BLOCK_BYTES ? block.length : 0;
      if (cost > 0 && budget.bytes <= 0) records = [{ key: block.indexKey, isDead: false, end: 1, blobEnd: 0 }];
      else records = weigh(scan.readAlone(block), sieve);
      budget.bytes -= cost;
    }
    const at = ((offset - block.offset) / block.length) * (records.at(-1)?.end ?? 0);
    const record = records.find(({ end }) => end > at);
    if (record !== undefined) sampled.push({ key: record.key, isDead: record.isDead });
  }
  return sampled;
}

function sampleReferences(scan: TableScan, offsets: readonly number[], sieve: RecordSieve): SampledRecord[] {
  const byBlock = new VarintReader(scan.tail.properties.get(BYTES_BY_BLOCK) ?? EMPTY);
  let ordinal = -1;
  let start = 0;
  let end = 0;
  return offsets.flatMap((offset) => {
    for (; end <= offset; ordinal++) {
      start = end;
      end += byBlock.number();
    }
    const record = weigh(scan.readAlone(scan.blockAt(ordinal)), sieve).find(({ blobEnd }) => start + blobEnd > offset);
    return record === undefined ? [] : [{ key: record.key, isDead: record.isDead }];
  });
}

function weigh(cursor: BlockCursor, sieve: RecordSieve): WeighedRecord[] {
  const records: WeighedRecord[] = [];
  while (cursor.next()) {
    const { keyBytes, keyStart, keyEnd, kind, sequence, block: valueBytes, valueStart, valueEnd } = cursor;
    const key = copyOf(keyBytes.subarray(keyStart, keyEnd));
    const last = records.at(-1);
    const record = { keyBytes, keyStart, keyEnd, kind, sequence, valueBytes, valueStart, valueEnd };
    const isDead = !sieve.keeps(record, last !== undefined && equalBytes(last.key, key)) || sieve.filtered;
    const blobBytes = kind === recordKind.REFERENCE ? new Reference().read(valueBytes, valueStart).length : 0;
    const end = (last?.end ?? 0) + key.length + valueEnd - valueStart;
    records.push({ key, isDead, end, blobEnd: (last?.blobEnd ?? 0) + blobBytes });
  }
  return records;
}
