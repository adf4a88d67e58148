/**
 * The request that a chained batch passes from node to node, and the answer that comes back (docs/design/batches.md).
 * Big-endian; a name, a state or a part follows its length as u32.
 *
 * ```
 * CHAIN    u64 id | u64 expiry | u8 flags: 1 RESP3, 2 compact | u16 cut
 *          for the receiver and each node behind it: u32 member | part
 * part     items, each: u16 position | u16 index of the key | command, as in forward-codec.ts
 *                   or: u16 position | u16 0 | name of a row whose state is wanted
 * answer   u16 cut | for each part, the last one first, and each of its items before the cut:
 *            [u8 hit | u32 µs] | version | run (run-codec.ts), whose reply for a state is its bytes or null
 * ```
 *
 * The items are compact if all nodes of the chain have the capability `effects`. The answer then lacks the fields in brackets.
 * An empty answer says that the receiver has written nothing, and does not know what the nodes behind it have done.
 * Decoding throws `DamagedError`.
 */

import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Args } from '../../commands/args.ts';
import { Run } from '../../dispatch/effects/run.ts';
import { isInSystem, isRowName, type RowName } from '../../keyspace/rows/row-name.ts';
import { type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { putVersion, takeVersion } from '../../keyspace/versions/version-codec.ts';
import { pooledCopy } from '../../util/bytes.ts';
import type { AnyCommand } from '../../dispatch/client.ts';
import { readCommand, writeCommandTo } from '../codecs/forward-codec.ts';
import { ONLY_KEY, readRun, type RunContext, writeRun } from '../codecs/run-codec.ts';
import type { RowCommand } from '../row-handler.ts';
import { busMethod } from '../../cluster/bus-method.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

/** A command on one key, or one key of a read of several, with its result. */
export class ChainItem {
  /** The index of its command in the batch. */
  readonly position: number;
  readonly row: RowName;
  /** Undefined if the item only fetches the row's state, which is then the reply of its run. */
  readonly call: RowCommand | undefined;
  readonly keyAt: number;
  readonly writes: boolean;
  run = new Run();
  modified: Version = ZERO_VERSION;

  constructor(position: number, row: RowName, call: RowCommand | undefined, keyAt: number) {
    this.position = position;
    this.row = row;
    this.call = call;
    this.keyAt = keyAt;
    this.writes = call !== undefined && call.command.access !== 'read';
  }
}

/** The items on the keys of one node, in the order sent. */
export interface Part {
  readonly member: MemberId;
  readonly items: ChainItem[];
}

export interface ChainRequest {
  /** As for a forwarded write (tracked-request.ts). Both are 0 if the batch writes nothing at other nodes. */
  readonly id: number;
  readonly expiry: number;
  readonly isResp3: boolean;
  readonly isCompact: boolean;
  /** The position of the first command that does not run. */
  readonly cut: number;
  /** The encoded parts of the nodes that the batch has not reached yet. */
  readonly rest: Uint8Array;
}

export interface ItemResolver {
  commandOf(args: Args): AnyCommand | undefined;
  rowAt(database: number, args: Args, keyAt: number): RowName;
}

const flag = { RESP3: 1, COMPACT: 2 } as const;

const scratch = new ByteWriter();

export function encodeParts(parts: readonly Part[], isCompact: boolean): Uint8Array {
  const out = scratch.clear().compact(isCompact);
  for (const { member, items } of parts) {
    const start = out.u32(member).u32(0).length;
    items.forEach(writeItem);
    out.patchU32(start - 4, out.length - start);
  }
  return pooledCopy(out.written());
}

function writeItem({ position, row, call, keyAt }: ChainItem): void {
  scratch.u16(position).u16(keyAt);
  if (call === undefined) scratch.name(row);
  else writeCommandTo(scratch, call);
}

/** Returns the node to which the request goes next, or undefined at the end of the chain. */
export function nextMember({ rest }: ChainRequest): MemberId | undefined {
  return rest.length === 0 ? undefined : new ByteReader(rest).u32();
}

export function encodeChain({ id, expiry, isResp3, isCompact, rest }: ChainRequest, cut: number): Uint8Array {
  const flags = (isResp3 ? flag.RESP3 : 0) | (isCompact ? flag.COMPACT : 0);
  return pooledCopy(scratch.clear().u64(id).u64(expiry).u8(flags).u16(cut).raw(rest).written());
}

/** Returns the receiver's items, and the request without them. Both point into `payload`. */
export function decodeChain(payload: Uint8Array, resolver: ItemResolver): [ChainItem[], ChainRequest] {
  const from = new ByteReader(payload);
  const id = from.u64();
  const expiry = from.u64();
  const flags = from.u8();
  const isResp3 = (flags & flag.RESP3) !== 0;
  const isCompact = (flags & flag.COMPACT) !== 0;
  const cut = from.u16();
  from.u32();
  const part = from.block();
  const items: ChainItem[] = [];
  for (const reader = new ByteReader(part).compact(isCompact); reader.left > 0;)
    items.push(readItem(reader, part, resolver));
  return [items, { id, expiry, isResp3, isCompact, cut, rest: from.raw(from.left) }];
}

function readItem(from: ByteReader, part: Uint8Array, resolver: ItemResolver): ChainItem {
  const position = from.u16();
  const keyAt = from.u16();
  if (keyAt === 0) {
    const row = from.name();
    if (!isRowName(row) || isInSystem(row)) throw new DamagedError('CHAIN request has an invalid key');
    return new ChainItem(position, row, undefined, 0);
  }
  const { args, database } = readCommand(from, part);
  const command = resolver.commandOf(args);
  if (command === undefined || keyAt >= args.count) throw new DamagedError('CHAIN request has an invalid command');
  return new ChainItem(position, resolver.rowAt(database, args, keyAt), { command, args, database }, keyAt);
}

/** Returns the start of an answer. */
export function encodeCut(cut: number): Uint8Array {
  return Uint8Array.of(cut >> 8, cut);
}

/** Returns undefined if the answer leaves the outcome unknown. */
export function cutOf(answer: Uint8Array): number | undefined {
  return answer.length < 2 ? undefined : new ByteReader(answer).u16();
}

/** Appends the results of a node to the answer of those behind it. */
export function withResults(answer: Uint8Array, items: readonly ChainItem[], isCompact: boolean): Uint8Array {
  const cut = cutOf(answer) ?? 0;
  const out = scratch.clear().compact(isCompact).raw(answer);
  for (const { position, modified, run } of items) {
    if (position >= cut) continue;
    if (!isCompact) out.u8(run.hits).u32(run.workUs);
    writeRun(putVersion(out, modified), run, ONLY_KEY);
  }
  return pooledCopy(out.written());
}

/** Fills in the results of the items before the cut. */
export function takeResults(from: ByteReader, parts: readonly Part[], stats: RunContext['stats']): void {
  const cut = from.u16();
  const take = (item: ChainItem): void => {
    if (item.position >= cut) return;
    const isHit = from.isCompact ? undefined : from.u8() === 1;
    const workUs = from.isCompact ? 0 : from.u32();
    item.modified = takeVersion(from);
    const run = (item.run = readRun(from, { keys: [item.row], stats }));
    if (isHit === undefined) return;
    run.workUs = workUs;
    run[item.writes ? 'changes' : isHit ? 'hits' : 'misses'] = 1;
  };
  for (const { items } of parts.toReversed()) items.forEach(take);
  from.finish();
}

export const CHAIN = method({
  name: 'CHAIN',
  number: busMethod.CHAIN,
  since: '53a3ffc2',
  needs: 'claims',
  route: "client's node or replica → replica",
  purpose: 'run commands of a batch at the only replica of their keys',
  request: wire.rest,
  answer: wire.rest,
});
