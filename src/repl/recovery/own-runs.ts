/**
 * Records how far this node's earlier runs (process lifetimes) wrote, according to its data directory. If another
 * member has a report of a higher sequence number (write-progress.ts), the directory is an older copy.
 *
 * The record is persisted in the engine under the name "own-runs", big-endian:
 * ```
 * u64 the oldest run that is checked | u8 number of runs, each: u64 run | u64 last sequence (0 for the newest run)
 *                                    | u32 for each member that the next run's recovery need not wait for
 * ```
 *
 * A run's last sequence number is recorded at the next start, and never changes afterwards. So an older copy of the
 * directory is still recognised even if a node was started on that copy, and stopped again before it reached any
 * member.
 */

import { ByteReader, ByteWriter } from '../../cluster/byte-cursor.ts';
import type { DurableValues } from '../../cluster/durable-values.ts';
import type { MemberId } from '../../cluster/member.ts';

const OWN_RUNS = 'own-runs';

const MAX_RUNS = 64;

export interface OwnRunsOptions {
  readonly values: DurableValues;
  /** The id of this run (process lifetime). Later runs have higher ids. */
  readonly run: number;
  /** The engine's last sequence number when this run started. */
  readonly sequence: number;
  /**
   * Whether this run recovers everything that earlier runs may have lost. If so, the earlier runs are no longer checked
   * for lost writes.
   */
  readonly isRecovering: boolean;
}

export class OwnRuns {
  /**
   * The members that this node's recovery need not wait for, because they took part in none of the writes that it has
   * lost. The previous process recorded them with `excuse`.
   */
  readonly excused: readonly MemberId[];
  private readonly options: OwnRunsOptions;
  private oldest = 0;
  /** For each earlier run (process lifetime) of this node, the last WAL sequence number that the data directory has. */
  private readonly ends = new Map<number, number>();

  /** Throws `DamagedError`. */
  constructor(options: OwnRunsOptions) {
    this.options = options;
    const excused: MemberId[] = [];
    const bytes = options.values.getValue(OWN_RUNS);
    if (bytes !== undefined) {
      const reader = new ByteReader(bytes);
      this.oldest = reader.u64();
      for (let left = reader.u8(); left > 0; left--) {
        const [run, end] = [reader.u64(), reader.u64()];
        this.ends.set(run, left === 1 ? options.sequence : end);
      }
      while (reader.left > 0) excused.push(reader.u32());
    }
    this.excused = excused;
    for (const run of this.ends.keys()) {
      if (this.ends.size < MAX_RUNS && !options.isRecovering) break;
      this.ends.delete(run);
      this.oldest = run + 1;
    }
    if (options.isRecovering) this.oldest = options.run;
  }

  /** Records the current run (process lifetime) on disk. Must be called before any member learns of the run. */
  begin(): Promise<void> {
    return this.excuse([]);
  }

  /**
   * Returns the last WAL sequence number that the data directory has from an earlier run (process lifetime) of this
   * node, or undefined for an unknown run.
   */
  endOf(run: number): number | undefined {
    return this.ends.get(run);
  }

  /**
   * Whether the data directory has lost writes. The argument is what another member knows: an earlier run (process
   * lifetime) of this node wrote up to the WAL sequence number `sequence`.
   */
  lacks({ run, sequence }: { readonly run: number; readonly sequence: number }): boolean {
    return run !== this.options.run && run >= this.oldest && sequence > (this.ends.get(run) ?? 0);
  }

  /** Records that, after the next restart, this node may recover its slots without waiting for these members. */
  excuse(members: readonly MemberId[]): Promise<void> {
    const writer = new ByteWriter().u64(this.oldest).u8(this.ends.size + 1);
    for (const [run, end] of this.ends) writer.u64(run).u64(end);
    writer.u64(this.options.run).u64(0);
    for (const member of members) writer.u32(member);
    return this.options.values.setValue(OWN_RUNS, writer.finish());
  }
}
