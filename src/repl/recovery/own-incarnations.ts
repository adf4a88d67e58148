/**
 * Records how far this node's earlier incarnations (process lifetimes) wrote, according to its data directory. If
 * another member has a report of a higher sequence number (write-progress.ts), the directory is an older copy.
 *
 * The record is persisted in the engine under the name "own-runs", big-endian:
 * ```
 * u64 the oldest incarnation that is checked | u8 number of incarnations, each: u64 incarnation | u64 last sequence (0 for the newest incarnation)
 *                                    | u32 for each member that the next incarnation's recovery need not wait for
 * ```
 *
 * An incarnation's last sequence number is recorded at the next start, and never changes afterwards. So an older copy
 * of the directory is still recognised even if a node was started on that copy, and stopped again before it reached any
 * member.
 */

import { ByteReader, ByteWriter } from '../../util/byte-cursor.ts';
import type { DurableValues } from '../../schema/durable-values.ts';
import type { MemberId } from '../../cluster/member.ts';

const OWN_INCARNATIONS = 'own-runs';

const MAX_INCARNATIONS = 64;

export interface OwnIncarnationsOptions {
  readonly values: DurableValues;
  /** The id of this incarnation (process lifetime). Later incarnations have higher ids. */
  readonly incarnation: number;
  /** The engine's last sequence number when this incarnation started. */
  readonly sequence: number;
  /**
   * Whether this incarnation recovers everything that earlier incarnations may have lost. If so, the earlier
   * incarnations are no longer checked for lost writes.
   */
  readonly isRecovering: boolean;
}

/** Returns the id of the last incarnation that has used this data directory, or 0. Throws `DamagedError`. */
export function lastIncarnationIn(values: DurableValues): number {
  const bytes = values.getValue(OWN_INCARNATIONS);
  if (bytes === undefined) return 0;
  const reader = new ByteReader(bytes);
  reader.u64();
  let last = 0;
  for (let left = reader.u8(); left > 0; left--) [last] = [reader.u64(), reader.u64()];
  return last;
}

export class OwnIncarnations {
  /**
   * The members that this node's recovery need not wait for, because they took part in none of the writes that it has
   * lost. The previous process recorded them with `excuse`.
   */
  readonly excused: readonly MemberId[];
  private readonly options: OwnIncarnationsOptions;
  private oldest = 0;
  /**
   * For each earlier incarnation (process lifetime) of this node, the last WAL sequence number that the data directory
   * has.
   */
  private readonly ends = new Map<number, number>();

  /** Throws `DamagedError`. */
  constructor(options: OwnIncarnationsOptions) {
    this.options = options;
    const excused: MemberId[] = [];
    const bytes = options.values.getValue(OWN_INCARNATIONS);
    if (bytes !== undefined) {
      const reader = new ByteReader(bytes);
      this.oldest = reader.u64();
      for (let left = reader.u8(); left > 0; left--) {
        const [incarnation, end] = [reader.u64(), reader.u64()];
        this.ends.set(incarnation, left === 1 ? options.sequence : end);
      }
      while (reader.left > 0) excused.push(reader.u32());
    }
    this.excused = excused;
    for (const incarnation of this.ends.keys()) {
      if (this.ends.size < MAX_INCARNATIONS && !options.isRecovering) break;
      this.ends.delete(incarnation);
      this.oldest = incarnation + 1;
    }
    if (options.isRecovering) this.oldest = options.incarnation;
  }

  /**
   * Records the current incarnation (process lifetime) on disk. Must be called before any member learns of the
   * incarnation.
   */
  begin(): Promise<void> {
    return this.excuse([]);
  }

  /**
   * Returns the last WAL sequence number that the data directory has from an earlier incarnation (process lifetime) of
   * this node, or undefined for an unknown incarnation.
   */
  endOf(incarnation: number): number | undefined {
    return this.ends.get(incarnation);
  }

  /**
   * Whether the data directory has lost writes. The argument is what another member knows: an earlier incarnation
   * (process lifetime) of this node wrote up to the WAL sequence number `sequence`.
   */
  lacks({ incarnation, sequence }: { readonly incarnation: number; readonly sequence: number }): boolean {
    return (
      incarnation !== this.options.incarnation &&
      incarnation >= this.oldest &&
      sequence > (this.ends.get(incarnation) ?? 0)
    );
  }

  /** Records that, after the next restart, this node may recover its slots without waiting for these members. */
  excuse(members: readonly MemberId[]): Promise<void> {
    const writer = new ByteWriter().u64(this.oldest).u8(this.ends.size + 1);
    for (const [incarnation, end] of this.ends) writer.u64(incarnation).u64(end);
    writer.u64(this.options.incarnation).u64(0);
    for (const member of members) writer.u32(member);
    return this.options.values.setValue(OWN_INCARNATIONS, writer.finish());
  }
}
