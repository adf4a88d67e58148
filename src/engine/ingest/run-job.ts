/** Writes a sorted run as one SSTable, with a blob file for its large values, in the flush thread. */

import type { Disk } from '../../env/env.ts';
import { type OutputOptions, TableOutput } from '../compaction/table-output.ts';
import { toWire, type WireTable } from '../compaction/table-wire.ts';
import { kind } from '../log/record.ts';
import { RangeTombstones } from '../table/range-tombstones.ts';
import type { SortedRun } from './sorted-run.ts';

/** The SSTable gets the first of these file numbers. */
export const RUN_NUMBERS = 2;

export type RunJob = { readonly kind: 'run' } & Pick<SortedRun, 'bytes' | 'offsets' | 'count'> &
  Pick<OutputOptions, 'directory' | 'firstNumber' | 'format' | 'createdMs'>;

export interface RunResult {
  readonly kind: 'run';
  readonly added: readonly WireTable[];
}

export function writeRun(
  job: RunJob,
  disk: Disk,
  rules: Partial<Pick<OutputOptions, 'prefix' | 'headerBytes'>>,
): RunResult {
  const { prefix, headerBytes } = rules;
  const tombstones = RangeTombstones.NONE;
  const output = new TableOutput({
    ...job,
    disk,
    numbers: RUN_NUMBERS,
    tableBytes: Infinity,
    tombstones,
    prefix,
    headerBytes,
  });
  try {
    addRecords(job, output);
    return { kind: 'run', added: output.finish(() => false).map(toWire) };
  } catch (error) {
    output.abandon();
    throw error;
  }
}

/** Sequence 0 makes the records older than all others, as those in the last level must be. */
function addRecords({ bytes, offsets, count }: RunJob, output: TableOutput): void {
  for (let at = 0; at < 2 * count; at += 2) {
    const keyEnd = offsets[at + 1] as number;
    output.add(bytes, offsets[at] as number, keyEnd, kind.PUT, 0, bytes, keyEnd, offsets[at + 2] as number);
  }
}
