/**
 * The requests of a batch to a replica, and their answers (docs/design/batches.md). Big-endian; a version is u64 stamp,
 * u32 actor, and a name or a state follows its length as u32.
 *
 * ```
 * CLAIM    u8 style: 0 look, 1 direct, 2 hold, 3 share, 4 catch up | version id | u32 lifetime in ms | u8 lingers
 *          u32 items, each:
 *            name | u8 flags: 1 exclusive, 2 has a version, 4 has a state, 8 wants the state, 16 wants it whole
 *            [u64 stamp of the ballot] [version] [state]
 *          [version rank | u8 takes large values | mark]
 * answer   u8 at once | u64 the replica's newest stamp | u32 reserved items, each: u32 index | for each item:
 *            u8: 0 same, 1 refused, 2 busy, 3 version, 4 version of an absent row, 5 version and state | [version] [state]
 *          [u8 still | mark]
 * COMMIT   version id | u8 flags: 1 lingers, 2 in doubt | u32 writes, each: u32 index of the item | state
 * answer   for each item, u8 1 if its claim was held and its write is accepted, else 0
 * ```
 *
 * A mark is u32 process, u64 writes. The styles from 3 on, and the fields with a mark, need the capability `shared-reads`.
 * A direct CLAIM is answered like a COMMIT. An empty answer says that the replica has written nothing. Decoding throws
 * `DamagedError`, and copies the states.
 */

import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { isInSystem, isRowName, type RowName } from '../../keyspace/rows/row-name.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { pooledCopy, Viewer } from '../../util/bytes.ts';
import { putVersion, takeVersion } from '../../keyspace/versions/version-codec.ts';
import { busMethod } from '../../cluster/bus-method.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import type { WriteMark } from './write-marks.ts';

/**
 * `look` reads rows without claiming them. `hold` reads and claims them until the COMMIT. `direct` is `hold` and COMMIT in
 * one request, which a replica takes only if it has the versions that the proposer has. `share` is `look` with claims
 * that keep the rows still, and `catch-up` is a further request of such a batch.
 */
const STYLES = ['look', 'direct', 'hold', 'share', 'catch-up'] as const;
export type BatchStyle = Exclude<ClaimRequest['style'], 'catch-up'>;

/** The longest state that a batch reads or writes, and the most bytes of states in one of its messages. */
export const MAX_VALUE_BYTES = 256 * 1024;
export const MAX_BATCH_BYTES = 4 * 1024 * 1024;

export interface ClaimItem {
  readonly row: RowName;
  /** Set for an exclusive claim: the ballot under which the row may be written. */
  readonly ballot: Version | undefined;
  /** The version whose state the proposer has, or with which the replica must catch up. */
  readonly have: Version | undefined;
  /** What a replica with another version sends. Unless it is `whole`, a large collection is only a reference. */
  readonly wants: 'version' | 'state' | 'whole';
  /** In a direct request, the state to write. */
  readonly value: Uint8Array | undefined;
}

export interface ClaimRequest {
  readonly style: (typeof STYLES)[number];
  /** Names the batch, and orders it among those that want the same rows. */
  readonly id: Version;
  /** How long the claims may keep other requests waiting. */
  readonly lifetimeMs: number;
  /** For a direct request, as in `CommitRequest`. */
  readonly lingers: boolean;
  readonly items: readonly ClaimItem[];
  readonly reading?: Reading | undefined;
}

/** The terms of a batch that only reads. */
export interface Reading {
  /** Orders the batch among others, in place of its id. */
  readonly rank: Version;
  /** Whether one value may take all of `MAX_BATCH_BYTES`. */
  readonly takesLarge: boolean;
  /** The replica's mark that the proposer had when the batch started. */
  readonly since: WriteMark;
}

export interface OtherVersion {
  readonly version: Version;
  readonly hasState: boolean;
  readonly state: Uint8Array | undefined;
}

/**
 * `same`: the replica has the proposer's version. `refused`: it does not vote. `busy`: the row must be left to commands
 * that run alone, whatever the other replicas say.
 */
const PLAIN_GRANTS = ['same', 'refused', 'busy'] as const;
export type Grant = (typeof PLAIN_GRANTS)[number] | OtherVersion;

export interface ClaimAnswer {
  /** Whether the replica has read all rows at one moment. */
  readonly isAtOnce: boolean;
  /**
   * The exclusive items for whose rows another node holds an unused promise, or which must not pass their coordinator by.
   * In the style `share`, the items that are leased.
   */
  readonly reserved: readonly number[];
  readonly newestStamp: number;
  readonly grants: readonly Grant[];
  /** Whether no row has been written since the request's mark, and the present mark. */
  readonly stillness?: { readonly isStill: boolean; readonly mark: WriteMark } | undefined;
}

export interface CommitRequest {
  readonly id: Version;
  /** Keeps other nodes from writing the written rows until a second COMMIT, so that keyspace events stay in order. */
  readonly lingers: boolean;
  /** Other replicas may have accepted writes that this request lacks, so the claims must become promises. */
  readonly isInDoubt: boolean;
  readonly writes: readonly { readonly item: number; readonly value: Uint8Array }[];
}

const itemFlag = { EXCLUSIVE: 1, HAVE: 2, VALUE: 4, STATE: 8, WHOLE: 16 } as const;
const WANTS = { version: 0, state: itemFlag.STATE, whole: itemFlag.WHOLE } as const;
const grantCode = { VERSION: 3, ABSENT: 4, STATE: 5 } as const;

const scratch = new ByteWriter();
const viewer = new Viewer();

export function encodeClaim({ style, id, lifetimeMs, lingers, items, reading }: ClaimRequest): Uint8Array {
  const out = scratch.clear().u8(STYLES.indexOf(style));
  putVersion(out, id).u32(lifetimeMs).u8(Number(lingers)).u32(items.length);
  for (const { row, ballot, have, wants, value } of items) {
    const flags = (ballot ? itemFlag.EXCLUSIVE : 0) | (have ? itemFlag.HAVE : 0) | (value ? itemFlag.VALUE : 0);
    out.name(row).u8(flags | WANTS[wants]);
    if (ballot !== undefined) out.u64(ballot.stamp);
    if (have !== undefined) putVersion(out, have);
    if (value !== undefined) out.block(value);
  }
  if (reading !== undefined) putMark(putVersion(out, reading.rank).u8(Number(reading.takesLarge)), reading.since);
  return pooledCopy(out.written());
}

export function decodeClaim(payload: Uint8Array): ClaimRequest {
  const from = new ByteReader(payload);
  const style = STYLES[from.u8()];
  if (style === undefined) throw new DamagedError('CLAIM request has an unknown style');
  const id = takeVersion(from);
  const lifetimeMs = from.u32();
  const lingers = from.u8() === 1;
  const items: ClaimItem[] = [];
  const copy = style === 'direct' ? pooledCopy(payload) : undefined;
  for (let left = from.u32(); left > 0; left--) {
    const row = from.name();
    const flags = from.u8();
    if (!isRowName(row) || isInSystem(row)) throw new DamagedError('CLAIM request has an invalid key');
    const ballot = flags & itemFlag.EXCLUSIVE ? { stamp: from.u64(), actor: id.actor } : undefined;
    const have = flags & itemFlag.HAVE ? takeVersion(from) : undefined;
    const wants = flags & itemFlag.WHOLE ? 'whole' : flags & itemFlag.STATE ? 'state' : 'version';
    items.push({
      row,
      ballot,
      have,
      wants,
      value: flags & itemFlag.VALUE ? takeState(from, payload, copy) : undefined,
    });
  }
  if (from.left === 0) return { style, id, lifetimeMs, lingers, items };
  const reading = { rank: takeVersion(from), takesLarge: from.u8() === 1, since: takeMark(from) };
  from.finish();
  return { style, id, lifetimeMs, lingers, items, reading };
}

export function encodeGrants({ isAtOnce, reserved, newestStamp, grants, stillness }: ClaimAnswer): Uint8Array {
  const out = scratch.clear().u8(Number(isAtOnce)).u64(newestStamp).u32(reserved.length);
  for (const item of reserved) out.u32(item);
  for (const grant of grants) {
    if (typeof grant === 'string') out.u8(PLAIN_GRANTS.indexOf(grant));
    else if (grant.state !== undefined) putVersion(out.u8(grantCode.STATE), grant.version).block(grant.state);
    else putVersion(out.u8(grant.hasState ? grantCode.ABSENT : grantCode.VERSION), grant.version);
  }
  if (stillness !== undefined) putMark(out.u8(Number(stillness.isStill)), stillness.mark);
  return pooledCopy(out.written());
}

export function decodeGrants(payload: Uint8Array, count: number): ClaimAnswer {
  const from = new ByteReader(payload);
  const isAtOnce = from.u8() === 1;
  const newestStamp = from.u64();
  const reserved: number[] = [];
  for (let left = from.u32(); left > 0; left--) reserved.push(from.u32());
  if (reserved.some((item) => item >= count)) throw new DamagedError('answer to CLAIM names an unknown item');
  const grants: Grant[] = [];
  while (grants.length < count) {
    const code = from.u8();
    if (code > grantCode.STATE) throw new DamagedError('answer to CLAIM has an unknown kind of item');
    if (code < grantCode.VERSION) grants.push(PLAIN_GRANTS[code] as Grant);
    else {
      const version = takeVersion(from);
      const state = code === grantCode.STATE ? takeState(from, payload) : undefined;
      grants.push({ version, hasState: code !== grantCode.VERSION, state });
    }
  }
  if (from.left === 0) return { isAtOnce, reserved, newestStamp, grants };
  const stillness = { isStill: from.u8() === 1, mark: takeMark(from) };
  from.finish();
  return { isAtOnce, reserved, newestStamp, grants, stillness };
}

function putMark(out: ByteWriter, { process, writes }: WriteMark): void {
  out.u32(process).u64(writes);
}

function takeMark(from: ByteReader): WriteMark {
  return { process: from.u32(), writes: from.u64() };
}

export function encodeCommit({ id, lingers, isInDoubt, writes }: CommitRequest): Uint8Array {
  const out = putVersion(scratch.clear(), id);
  out.u8(Number(lingers) | (Number(isInDoubt) << 1)).u32(writes.length);
  for (const { item, value } of writes) out.u32(item).block(value);
  return pooledCopy(out.written());
}

export function decodeCommit(payload: Uint8Array): CommitRequest {
  const from = new ByteReader(payload);
  const id = takeVersion(from);
  const flags = from.u8();
  const writes: CommitRequest['writes'][number][] = [];
  for (let left = from.u32(); left > 0; left--) writes.push({ item: from.u32(), value: takeState(from, payload) });
  from.finish();
  return { id, lingers: (flags & 1) !== 0, isInDoubt: (flags & 2) !== 0, writes };
}

/** A payload that consists mostly of states is copied once, as `copy`. */
function takeState(from: ByteReader, payload: Uint8Array, copy?: Uint8Array): Uint8Array {
  const length = from.u32();
  const start = from.take(length);
  return copy === undefined ? pooledCopy(payload, start, start + length) : viewer.view(copy, start, start + length);
}

export const CLAIM = method({
  name: 'CLAIM',
  number: busMethod.CLAIM,
  since: '53a3ffc2',
  needs: 'claims',
  route: "client's node → replica",
  purpose: 'read and claim the keys of a batch; in a direct batch, write them too',
  request: wire.rest,
  answer: wire.rest,
});

export const COMMIT = method({
  name: 'COMMIT',
  number: busMethod.COMMIT,
  since: '53a3ffc2',
  needs: 'claims',
  route: "client's node → replica",
  purpose: 'accept the writes of a batch, and release its claims',
  request: wire.rest,
  answer: wire.rest,
});
