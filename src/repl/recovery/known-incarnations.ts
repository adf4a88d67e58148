/**
 * Remembers the latest *incarnation* (process lifetime) of each other member. If a member's data directory is replaced
 * by an older copy, this node can then warn it before it votes (roll-call.ts).
 *
 * A running node regularly persists a *clock ceiling*, a timestamp that its clock will not exceed (hlc.ts). An
 * incarnation is recognised by the ceilings that it persisted. An intact data directory has the newest of them, and a
 * directory that lacks the newest ceiling is an older copy.
 *
 * ```
 * INCARNATION request   u64 the ceiling found in the directory, or 0 | u64 the id of this incarnation | u64 its newest ceiling
 *               | u8 1 if the sender already knows that it must recover
 * answer        u8 1 if a later incarnation of the sender is known here, else 0
 *               | u64 that incarnation, or 0 | u8 1 if the sender's process ended after its last progress report
 *               | that report (write-progress.ts), if there is one
 * ```
 *
 * Earlier releases write and read only the first byte of the answer.
 *
 * The incarnations are persisted in the engine under the name "known-runs", each as `identity (20 bytes) | u64 id of
 * the incarnation | u64 newest ceiling`.
 *
 * Invariant: this node stores a member's new incarnation durably before it answers that no later incarnation is known.
 * If that write fails, the node answers anyway and keeps the incarnation only in memory.
 */

import { SharedWrite } from '../../util/shared-write.ts';
import { readU64, writeU64 } from '../../util/big-endian.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import type { DurableValues } from '../../schema/durable-values.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import type { Log } from '../../env/env.ts';
import { STAMPS_PER_MS } from '../../keyspace/versions/hlc.ts';
import { decodeProgress, type Progress } from './write-progress.ts';
import { priority } from '../../cluster/frame.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

const KNOWN_INCARNATIONS = 'known-runs';

const IDENTITY_BYTES = 20;
const ENTRY_BYTES = IDENTITY_BYTES + 16;

const REQUEST_BYTES = 25;

/**
 * Each member regularly reports its clock ceiling, an upper bound on its timestamps (hlc.ts). This node writes a
 * reported ceiling to disk only once it is this far ahead of the stored one.
 */
const LAG_MS = 60_000;

/**
 * The most members whose latest incarnation (process lifetime) this node remembers. Beyond this limit, it forgets the
 * members whose latest incarnation it learned of longest ago.
 */
const MAX_INCARNATIONS = 4_096;

/** What a node reports about its current incarnation (process lifetime). The numbers are HLC timestamps (hlc.ts). */
export interface Incarnation {
  /**
   * The clock ceiling (a persisted upper bound on the node's timestamps) that the node found in its data directory at
   * startup.
   */
  readonly before: number;
  /** The id of the incarnation. */
  readonly first: number;
  readonly newest: number;
  /** Whether the node already knows that it may have lost writes, and recovers them before it votes. */
  readonly isRecovering: boolean;
}

interface KnownIncarnation {
  readonly first: number;
  newest: number;
}

export class KnownIncarnations {
  private readonly values: DurableValues;
  private readonly log: Log;
  private readonly incarnations = new Map<NodeName, KnownIncarnation>();
  /** For each member, the newest upper bound on its clock (clock ceiling, hlc.ts) that this node has stored on disk. */
  private readonly written = new Map<NodeName, number>();
  /** Runs that arrive during a write share the next one, because all members report theirs when a cluster starts. */
  private readonly writes = new SharedWrite(() => this.write());

  constructor(options: { values: DurableValues; log: Log }) {
    this.values = options.values;
    this.log = options.log;
    const bytes = this.values.getValue(KNOWN_INCARNATIONS) ?? new Uint8Array(0);
    for (let at = 0; at + ENTRY_BYTES <= bytes.length; at += ENTRY_BYTES) {
      const name = Buffer.from(bytes.subarray(at, at + IDENTITY_BYTES)).toString('hex');
      const known = { first: readU64(bytes, at + IDENTITY_BYTES), newest: readU64(bytes, at + IDENTITY_BYTES + 8) };
      this.incarnations.set(name, known);
      this.written.set(name, known.newest);
    }
  }

  /**
   * Handles the INCARNATION request with which a member checks whether its data directory was rolled back. If this node
   * knows a incarnation (process lifetime) of the member that is later than that directory, `answer` gets the id of
   * that incarnation. Otherwise `answer` gets 0.
   */
  take(name: NodeName, incarnation: Incarnation, answer: (laterIncarnation: number) => void): void {
    const known = this.incarnations.get(name);
    if (
      known !== undefined &&
      known.first !== incarnation.first &&
      known.newest > incarnation.before &&
      !incarnation.isRecovering
    ) {
      answer(known.first);
      return;
    }
    if (known?.first === incarnation.first) known.newest = Math.max(known.newest, incarnation.newest);
    else {
      this.incarnations.delete(name);
      this.incarnations.set(name, { first: incarnation.first, newest: incarnation.newest });
    }
    const isNew = known?.first !== incarnation.first;
    const durable = this.written.get(name) ?? 0;
    if (!isNew && incarnation.newest - durable < LAG_MS * STAMPS_PER_MS) {
      answer(0);
      return;
    }
    this.writes.request().then(
      () => answer(0),
      (error: unknown) => {
        // Answer although the write has failed. This node still remembers the peer's incarnation in memory until it
        // restarts.
        this.log.warn('failed to record the latest run of a peer; a rollback of its data directory may go unnoticed', {
          node: name,
          reason: String(error),
        });
        answer(0);
      },
    );
  }

  private async write(): Promise<void> {
    for (const name of this.incarnations.keys()) {
      if (this.incarnations.size <= MAX_INCARNATIONS) break;
      this.incarnations.delete(name);
    }
    const bytes = new Uint8Array(this.incarnations.size * ENTRY_BYTES);
    let at = 0;
    const stored = new Map<NodeName, number>();
    for (const [name, { first, newest }] of this.incarnations) {
      bytes.set(Buffer.from(name, 'hex'), at);
      writeU64(bytes, at + IDENTITY_BYTES, first);
      writeU64(bytes, at + IDENTITY_BYTES + 8, newest);
      stored.set(name, newest);
      at += ENTRY_BYTES;
    }
    await this.values.setValue(KNOWN_INCARNATIONS, bytes);
    for (const [name, newest] of stored) this.written.set(name, newest);
  }
}

export function encodeIncarnation({ before, first, newest, isRecovering }: Incarnation): Uint8Array {
  const bytes = new Uint8Array(REQUEST_BYTES);
  writeU64(bytes, 0, before);
  writeU64(bytes, 8, first);
  writeU64(bytes, 16, newest);
  bytes[24] = Number(isRecovering);
  return bytes;
}

/** Throws `DamagedError`. */
export function decodeIncarnation(bytes: Uint8Array): Incarnation {
  const [before, first, newest] = [0, 8, 16].map((at) => readU64(bytes, at)) as [number, number, number];
  const isValid = bytes.length === REQUEST_BYTES && [before, first, newest].every((each) => Number.isSafeInteger(each));
  if (!isValid) throw new DamagedError('malformed RUN request');
  return { before, first, newest, isRecovering: bytes[24] === 1 };
}

/** What a member has seen of this node's earlier incarnations (process lifetimes). */
export interface Witnessed {
  /**
   * The id of an earlier incarnation of this node whose clock had advanced further than the data directory shows, which
   * proves a rollback. The value is 0 if the member knows no such incarnation.
   */
  readonly laterIncarnation: number;
  readonly progress: Progress | undefined;
  /** Whether the member saw this node's process end after this node had sent the report in `progress`. */
  readonly hasEnded: boolean;
}

export function encodeIncarnationAnswer(
  laterIncarnation: number,
  { report, hasEnded }: { readonly report: Uint8Array; readonly hasEnded: boolean },
): Uint8Array {
  return new ByteWriter()
    .u8(Number(laterIncarnation !== 0))
    .u64(laterIncarnation)
    .u8(Number(hasEnded))
    .raw(report)
    .finish();
}

/** Decodes the answer to RUN. `witnessed` is undefined if the answer comes from an earlier release or is malformed. */
export function decodeIncarnationAnswer(bytes: Uint8Array): {
  readonly isLater: boolean;
  readonly witnessed?: Witnessed;
} {
  const isLater = bytes[0] === 1;
  if (bytes.length <= 1) return { isLater };
  try {
    const reader = new ByteReader(bytes.subarray(1));
    const [laterIncarnation, hasEnded] = [reader.u64(), reader.u8() === 1];
    const progress = reader.left === 0 ? undefined : decodeProgress(reader.raw(reader.left));
    return { isLater, witnessed: { laterIncarnation, hasEnded, progress } };
  } catch (error) {
    if (error instanceof DamagedError) return { isLater };
    throw error;
  }
}

export const INCARNATION = method({
  name: 'INCARNATION',
  number: 34,
  since: 'f7e18b6',
  route: 'starting node → members; later → neighbours',
  purpose: 'detect a restored older data directory',
  priority: priority.CONTROL,
  request: { encode: encodeIncarnation, decode: decodeIncarnation },
  answer: wire.rest,
});
