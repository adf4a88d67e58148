/**
 * What this node remembers of the runs of other members, so that one whose data directory was replaced by an older copy
 * is told so before it votes (roll-call.ts).
 *
 * A run is known by the clock's ceilings that it has persisted. A directory that was left as it was has the newest of
 * them; one that lacks it is an older copy.
 *
 * ```
 * RUN request   u64 the ceiling found in the directory (0: none) | u64 the name of this run | u64 the newest one
 *               | u8 1: the node knows already that it may have forgotten something
 * answer        u8 1: a later run of this node is known here;  u8 0: none is
 *               | u64 that run (0: none) | u8 1: the asker's process ended after its last report
 *               | that report (write-progress.ts), if there is one
 * ```
 *
 * Earlier releases write and read only the first byte of the answer.
 *
 * Durable value "known-runs": repeated `identity (20 bytes) | u64 name of the run | u64 newest ceiling`.
 *
 * Invariant: a run is remembered durably before it is told that nothing later is known.
 */

import { readU64, writeU64 } from '../../cluster/big-endian.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../cluster/byte-cursor.ts';
import type { DurableValues } from '../../cluster/durable-values.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import type { Log } from '../../env/env.ts';
import { STAMPS_PER_MS } from '../../keyspace/versions/hlc.ts';
import { decodeProgress, type Progress } from './write-progress.ts';

const KNOWN_RUNS = 'known-runs';

const IDENTITY_BYTES = 20;
const ENTRY_BYTES = IDENTITY_BYTES + 16;

const REQUEST_BYTES = 25;

/** How far the ceiling that is remembered durably may lag behind the one that was told. */
const LAG_MS = 60_000;

/** Members that are remembered; beyond, those that were heard of first are forgotten. */
const MAX_RUNS = 4_096;

/** What a node says of its present run. Stamps, as in hlc.ts. */
export interface Run {
  /** The ceiling that it found in its directory. */
  readonly before: number;
  /** Names the run: about the first ceiling that it has persisted itself. */
  readonly first: number;
  readonly newest: number;
  /** It votes on nothing until it has got back what it may have forgotten. */
  readonly isRecovering: boolean;
}

interface KnownRun {
  readonly first: number;
  newest: number;
}

export class KnownRuns {
  private readonly values: DurableValues;
  private readonly log: Log;
  private readonly runs = new Map<NodeName, KnownRun>();
  /** The newest ceilings that are durable here. */
  private readonly written = new Map<NodeName, number>();

  constructor(options: { values: DurableValues; log: Log }) {
    this.values = options.values;
    this.log = options.log;
    const bytes = this.values.getValue(KNOWN_RUNS) ?? new Uint8Array(0);
    for (let at = 0; at + ENTRY_BYTES <= bytes.length; at += ENTRY_BYTES) {
      const name = Buffer.from(bytes.subarray(at, at + IDENTITY_BYTES)).toString('hex');
      const known = { first: readU64(bytes, at + IDENTITY_BYTES), newest: readU64(bytes, at + IDENTITY_BYTES + 8) };
      this.runs.set(name, known);
      this.written.set(name, known.newest);
    }
  }

  /** A member tells of its run. `answer` gets a later run that its directory lacks, or 0. */
  take(name: NodeName, run: Run, answer: (laterRun: number) => void): void {
    const known = this.runs.get(name);
    if (known !== undefined && known.first !== run.first && known.newest > run.before && !run.isRecovering) {
      answer(known.first);
      return;
    }
    if (known?.first === run.first) known.newest = Math.max(known.newest, run.newest);
    else {
      this.runs.delete(name);
      this.runs.set(name, { first: run.first, newest: run.newest });
    }
    const isNew = known?.first !== run.first;
    const durable = this.written.get(name) ?? 0;
    if (!isNew && run.newest - durable < LAG_MS * STAMPS_PER_MS) {
      answer(0);
      return;
    }
    this.write().then(
      () => answer(0),
      (error: unknown) => {
        // It is remembered as long as this process runs.
        this.log.warn('failed to store the state of a peer that is used to detect a rollback of its data directory', {
          node: name,
          reason: String(error),
        });
        answer(0);
      },
    );
  }

  private async write(): Promise<void> {
    for (const name of this.runs.keys()) {
      if (this.runs.size <= MAX_RUNS) break;
      this.runs.delete(name);
    }
    const bytes = new Uint8Array(this.runs.size * ENTRY_BYTES);
    let at = 0;
    const stored = new Map<NodeName, number>();
    for (const [name, { first, newest }] of this.runs) {
      bytes.set(Buffer.from(name, 'hex'), at);
      writeU64(bytes, at + IDENTITY_BYTES, first);
      writeU64(bytes, at + IDENTITY_BYTES + 8, newest);
      stored.set(name, newest);
      at += ENTRY_BYTES;
    }
    await this.values.setValue(KNOWN_RUNS, bytes);
    for (const [name, newest] of stored) this.written.set(name, newest);
  }
}

export function encodeRun({ before, first, newest, isRecovering }: Run): Uint8Array {
  const bytes = new Uint8Array(REQUEST_BYTES);
  writeU64(bytes, 0, before);
  writeU64(bytes, 8, first);
  writeU64(bytes, 16, newest);
  bytes[24] = Number(isRecovering);
  return bytes;
}

/** Throws `DamagedError`. */
export function decodeRun(bytes: Uint8Array): Run {
  const [before, first, newest] = [0, 8, 16].map((at) => readU64(bytes, at)) as [number, number, number];
  const isValid = bytes.length === REQUEST_BYTES && [before, first, newest].every((each) => Number.isSafeInteger(each));
  if (!isValid) throw new DamagedError('malformed RUN request');
  return { before, first, newest, isRecovering: bytes[24] === 1 };
}

/** What a member has seen of the asker's earlier runs. */
export interface Witnessed {
  /** A run whose clock came further than the asker's directory says; 0: none. */
  readonly laterRun: number;
  readonly progress: Progress | undefined;
  /** The member saw the asker's process end after that report. */
  readonly hasEnded: boolean;
}

export function encodeRunAnswer(
  laterRun: number,
  { report, hasEnded }: { readonly report: Uint8Array; readonly hasEnded: boolean },
): Uint8Array {
  return new ByteWriter()
    .u8(Number(laterRun !== 0))
    .u64(laterRun)
    .u8(Number(hasEnded))
    .raw(report)
    .finish();
}

/** `witnessed` is undefined for a member of an earlier release, and for an answer that is damaged. */
export function decodeRunAnswer(bytes: Uint8Array): { readonly isLater: boolean; readonly witnessed?: Witnessed } {
  const isLater = bytes[0] === 1;
  if (bytes.length <= 1) return { isLater };
  try {
    const reader = new ByteReader(bytes.subarray(1));
    const [laterRun, hasEnded] = [reader.u64(), reader.u8() === 1];
    const progress = reader.left === 0 ? undefined : decodeProgress(reader.raw(reader.left));
    return { isLater, witnessed: { laterRun, hasEnded, progress } };
  } catch (error) {
    if (error instanceof DamagedError) return { isLater };
    throw error;
  }
}
