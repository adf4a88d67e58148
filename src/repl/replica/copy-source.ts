/**
 * Streams a large collection to another replica in parts, so that message size, memory and time per tick do not grow
 * with the collection. The receiving side is row-copies.ts.
 *
 * ```
 * open ─▶ this replica needs the wanted version, a newer one, or the unchanged upload with that id (uploads.ts)
 *           ─▶ if the peer has missed only a few deltas, it gets those; releases without DELTAS rely on that
 *           ─▶ otherwise a cursor is opened on a snapshot of the elements
 * next ─▶ the following elements; the cursor is closed after the last part, or when it has been idle too long
 *         with the capability `copy-ahead`, a peer may ask for a part before it has the one before
 *
 * COPY request   u8 1 open | oldest version wanted | version that the peer has, or zero | name of the row
 *                u8 2 next | u32 number of the copy | u32 number of the part, from 1
 *      answer    open: u8 1 deltas | each: version | u32 length, delta
 *                      u8 2 elements | u32 number of the copy | version | u32 length, state | part 0
 *                next: part
 *      part      u8 1 if it is the last | elements to the end, each: u8 tag | u32 length, key | u32 length, value
 * ```
 * A version is a u64 stamp and a u32 actor. The state is an empty delta (row-delta.ts). A request that cannot be served
 * is answered with METHOD_FAILED.
 *
 * Invariants:
 * - This replica sends a version only after the version is durable on its own disk.
 * - The number of open cursors is bounded, because each one keeps compacted SSTables from being deleted.
 */

import { latin1 } from '../../util/bytes.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { lookup, type Store } from '../../engine/store.ts';
import type { Env, Timer } from '../../env/env.ts';
import { CellElements } from '../../keyspace/cells/element-cells.ts';
import type { PackedElement } from '../../keyspace/cells/element-steps.ts';
import { isRowName, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import {
  compareVersions,
  readVersion,
  type Version,
  VERSION_BYTES,
  writeVersion,
} from '../../keyspace/versions/version.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { bytesOf, type DeltaLog, MAX_CHANGES, MAX_CHANGES_BYTES } from './delta-log.ts';
import type { ReplicaRows } from './replica-rows.ts';
import type { CompleteUpload, Uploads } from './uploads.ts';
import { wholeLength } from '../../keyspace/state/row-delta.ts';
import { INSTALLED } from '../../keyspace/state/row-lock.ts';
import { decodeRowState, isDelta, isLockedBy, lockOfState } from '../../keyspace/state/row-state.ts';
import { priority } from '../../cluster/frame.ts';
import { Failed, method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

/**
 * A collection is sent in parts. A part ends after this many elements or after `PART_BYTES` bytes, which is about two
 * milliseconds of work for the sender and for the receiver. Each part takes a round trip, and writes may wait for them all.
 */
const PART_ELEMENTS = 1_000;
const PART_BYTES = 256 * 1024;

const MAX_OPEN_COPIES = 16;

/**
 * The cursor over a collection that is being copied is closed if the peer asks for no further part within this time.
 */
const IDLE_MS = 10_000;

const OPEN = 1;
const NEXT = 2;
const CHANGES = 1;
const ELEMENTS = 2;

export type CopyRequest =
  | { readonly kind: 'open'; readonly row: RowName; readonly version: Version; readonly have: Version }
  | { readonly kind: 'next'; readonly copy: number; readonly part: number };

export interface CopyPart {
  readonly isLast: boolean;
  /** The keys and values of the elements point into the message's buffer. */
  readonly elements: readonly PackedElement[];
}

/**
 * The answer to a replica that has missed only a few writes of a collection: the deltas that lead from its version to
 * the wanted one, oldest first. They point into the message's buffer.
 */
export interface CopiedChanges {
  readonly changes: readonly { readonly version: Version; readonly state: Uint8Array }[];
}

export interface OpenedCopy extends CopyPart {
  readonly copy: number;
  readonly version: Version;
  /**
   * The collection's state without its elements, encoded as a delta with no changes (row-delta.ts). The state includes
   * a generation number, under which the sending node stores the cells. That number means nothing on the receiving
   * node.
   */
  readonly state: Uint8Array;
}

export function encodeCopyRequest(request: CopyRequest): Uint8Array {
  const writer = new ByteWriter();
  if (request.kind === 'next') return writer.u8(NEXT).u32(request.copy).u32(request.part).finish();
  writer.u8(OPEN).raw(versionBytes(request.version)).raw(versionBytes(request.have));
  return writer.raw(Buffer.from(request.row, 'latin1')).finish();
}

/** Throws `DamagedError`. */
export function decodeCopyRequest(payload: Uint8Array): CopyRequest {
  const reader = new ByteReader(payload);
  const kind = reader.u8();
  if (kind === NEXT) {
    const request = { kind: 'next', copy: reader.u32(), part: reader.u32() } as const;
    reader.finish();
    return request;
  }
  if (kind !== OPEN) throw new DamagedError('COPY request has an unknown kind');
  const version = versionOf(reader);
  const have = versionOf(reader);
  const row = latin1(reader.raw(reader.left));
  if (!isRowName(row)) throw new DamagedError('COPY request has an invalid row name');
  return { kind: 'open', row, version, have };
}

/** Throws `DamagedError`. */
function versionOf(reader: ByteReader): Version {
  const version = readVersion(reader.raw(VERSION_BYTES), 0);
  if (!Number.isSafeInteger(version.stamp)) throw new DamagedError('version timestamp exceeds 2^53');
  return version;
}

/** Throws `DamagedError`. */
export function decodeOpened(payload: Uint8Array): OpenedCopy | CopiedChanges {
  const reader = new ByteReader(payload);
  const kind = reader.u8();
  if (kind === CHANGES) {
    const changes: { version: Version; state: Uint8Array }[] = [];
    while (reader.left > 0) changes.push({ version: versionOf(reader), state: deltaOf(reader) });
    return { changes };
  }
  if (kind !== ELEMENTS) throw new DamagedError('COPY answer has an unknown kind');
  return { copy: reader.u32(), version: versionOf(reader), state: deltaOf(reader), ...readPart(reader) };
}

/** Throws `DamagedError`. */
function deltaOf(reader: ByteReader): Uint8Array {
  const state = reader.block();
  if (state.length === 0 || !isDelta(state)) throw new DamagedError('COPY answer does not contain a large collection');
  return state;
}

/** Throws `DamagedError`. */
export function decodePart(payload: Uint8Array): CopyPart {
  return readPart(new ByteReader(payload));
}

function readPart(reader: ByteReader): CopyPart {
  const isLast = reader.u8() === 1;
  const elements: PackedElement[] = [];
  while (reader.left > 0) elements.push({ tag: reader.u8(), key: reader.block(), value: reader.block() });
  return { isLast, elements };
}

function versionBytes(version: Version): Uint8Array {
  const bytes = new Uint8Array(VERSION_BYTES);
  writeVersion(bytes, 0, version);
  return bytes;
}

export interface SourceDeps {
  readonly timers: Env['timers'];
  readonly store: Store;
  readonly rows: ReplicaRows;
  readonly deltas: DeltaLog | undefined;
  readonly uploads?: Pick<Uploads, 'at'> | undefined;
  /**
   * Each transfer of a collection gets a number, and this node counts them from this value. The value must be above
   * every number that the node used before it restarted. Otherwise a peer that asks for the next part of an old
   * transfer could receive the elements of a different row.
   */
  readonly firstNumber: number;
  /** Whether this node is a replica of the slot, and has deleted any stale rows from an earlier time as its replica. */
  isThere(slot: number): boolean;
  whenDurable(sequence: number, run: () => void): void;
}

interface OpenCopy {
  readonly steps: ReturnType<CellElements['everyStep']>;
  /** The number of the next part to send. */
  part: number;
  idle: Timer;
  /** Resolves when the parts that were asked for so far have been read. */
  read: Promise<unknown>;
}

export class CopySource {
  private readonly deps: SourceDeps;
  private readonly shown = new Map<number, OpenCopy>();
  private last: number;

  constructor(deps: SourceDeps) {
    this.deps = deps;
    this.last = deps.firstNumber >>> 0;
  }

  /** Answers a COPY request. Rejects with an `EngineError`. */
  async answer(request: CopyRequest): Promise<Uint8Array | Failed> {
    return request.kind === 'open' ? await this.open(request) : await this.next(request);
  }

  close(): void {
    for (const copy of this.shown.keys()) this.end(copy);
  }

  private async open({
    row,
    version: wanted,
    have,
  }: Extract<CopyRequest, { kind: 'open' }>): Promise<Uint8Array | Failed> {
    const { rows, deltas, uploads } = this.deps;
    while (rows.lookUpWhole(row) === lookup.MISS || !rows.readHere()) await rows.fetch(row);
    if (!this.deps.isThere(slotOfRow(row))) return new Failed('this node is not a replica of the key');
    const { held: version, sequence, stateRead: state } = rows;
    const upload = uploads?.at(row, wanted);
    if (upload !== undefined && isUnchanged(upload, version, state))
      return await this.openElements(row, { ...upload, version: wanted, sequence: 0 });
    const generation = isDelta(state) ? decodeRowState(state).cells?.generation : undefined;
    if (state === undefined || generation === undefined) return new Failed('the key is not a large collection');
    if (compareVersions(version, wanted) < 0) return new Failed('this replica has only an older version of the key');
    const changes = have.stamp === 0 ? undefined : deltas?.path(row, have, version, MAX_CHANGES);
    // Send the missed deltas only if they are much smaller than the collection. Otherwise copying all elements is
    // faster than replaying the deltas.
    if (changes !== undefined && bytesOf(changes) <= Math.min(MAX_CHANGES_BYTES, wholeLength(state) / 2)) {
      await new Promise<void>((resolve) => this.deps.whenDurable(sequence, resolve));
      const writer = new ByteWriter().u8(CHANGES);
      for (const change of changes) writer.raw(versionBytes(change.version)).block(change.state);
      return writer.finish();
    }
    return await this.openElements(row, { version, state, generation, sequence });
  }

  /**
   * Starts sending a collection's elements: opens a cursor on them in this tick, and returns the first part once the
   * WAL is durable up to `sequence`.
   */
  private async openElements(
    row: RowName,
    {
      version,
      state,
      generation,
      sequence,
    }: { version: Version; state: Uint8Array; generation: number; sequence: number },
  ): Promise<Uint8Array | Failed> {
    const { store } = this.deps;
    if (this.shown.size >= MAX_OPEN_COPIES) return new Failed('too many collection copies are in progress');
    const head = Buffer.from(row, 'latin1');
    const steps = new CellElements(store, head, head.length, generation, () => {}).everyStep({ rests: true });
    this.last = (this.last + 1) >>> 0;
    const copy = this.last;
    const shown = { steps, part: 1, idle: this.idleTimer(copy), read: Promise.resolve() };
    this.shown.set(copy, shown);
    await new Promise<void>((resolve) => this.deps.whenDurable(sequence, resolve));
    const writer = new ByteWriter().u8(ELEMENTS).u32(copy).raw(versionBytes(version)).block(state);
    return await this.writePart(copy, shown, writer);
  }

  private async next({ copy, part }: Extract<CopyRequest, { kind: 'next' }>): Promise<Uint8Array | Failed> {
    const shown = this.shown.get(copy);
    if (shown?.part !== part) return new Failed('unknown copy or part number');
    shown.part++;
    shown.idle.cancel();
    shown.idle = this.idleTimer(copy);
    const write = (): Promise<Uint8Array | Failed> => this.writePart(copy, shown, new ByteWriter());
    // A part that follows a failed one fails too, since its cursor has lost elements.
    const written = shown.read.then(write);
    shown.read = written;
    return await written;
  }

  private async writePart(copy: number, { steps }: OpenCopy, writer: ByteWriter): Promise<Uint8Array | Failed> {
    const start = writer.length;
    writer.u8(0);
    for (let count = 0; count < PART_ELEMENTS && writer.length - start < PART_BYTES;) {
      // The idle timer may have closed the cursor during a slow disk read.
      if (!this.shown.has(copy)) return new Failed('the copy was cancelled');
      let isThere: boolean;
      try {
        isThere = steps.next();
      } catch (thrown) {
        if (!(thrown instanceof Miss)) throw thrown;
        await thrown.load();
        continue;
      }
      if (!isThere) {
        this.end(copy);
        const bytes = writer.finish();
        bytes[start] = 1;
        return bytes;
      }
      writer.u8(steps.tag).block(steps.key).block(steps.value);
      count++;
    }
    return writer.finish();
  }

  private idleTimer(copy: number): Timer {
    return this.deps.timers.after(IDLE_MS, () => this.end(copy));
  }

  private end(copy: number): void {
    const shown = this.shown.get(copy);
    if (shown === undefined) return;
    this.shown.delete(copy);
    shown.idle.cancel();
    shown.steps.close();
  }
}

/**
 * Whether the cells of an upload are known to be as they were uploaded, given the row's version and state on this replica.
 * An upload is kept for a while after its transaction has unlocked the row, and later writes change the same cells.
 */
function isUnchanged({ id, generation }: CompleteUpload, version: Version, state: Uint8Array | undefined): boolean {
  if (state === undefined || compareVersions(version, id) < 0) return true;
  if (!isLockedBy(state, id)) return false;
  return lockOfState(state).deadlineMs !== INSTALLED || decodeRowState(state).cells?.generation === generation;
}

export const COPY = method({
  name: 'COPY',
  number: 30,
  since: '967697f',
  route: 'replica → replica',
  purpose: 'fetch a large collection in parts',
  priority: priority.REPAIR,
  request: { encode: encodeCopyRequest, decode: decodeCopyRequest },
  answer: wire.rest,
});
