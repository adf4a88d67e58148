/**
 * The wire format of a forwarded transaction (bus method FORWARD). Numbers are big-endian.
 *
 * ```
 * request   u8 format (3) | u8 flags: 1 RESP3, 2 learner, 4 optional, 8 has an EXEC, 16 yields, 32 compact
 *           u32 ms left until the client's deadline
 *           [u32 the origin's member number]     only with the learner flag, which only earlier releases set
 *           u16 keys, each: u32 length, row name | watched versions, as in forward-codec.ts
 *           u16 commands, as in forward-codec.ts
 * answer    as in forward-codec.ts. The reply in "done" is a pair: a flat list with the name, stamp and actor of each
 *           written key (the version under which it was locked), and the runs of the transaction (run-codec.ts)
 *           u8 8: it has yielded to a lease, without effect
 * ```
 *
 * If the reply would be too long to send, the receiver writes nothing and declines the request. The client's node then
 * ends up running the transaction itself.
 *
 * A message is valid if and only if its format and flags are known, its lengths fit, and no bytes remain. Otherwise
 * decoding throws `DamagedError`.
 */

import { bytesOf, pooledCopy } from '../../util/bytes.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { MAX_CARRIED_BYTES } from '../../cluster/frame.ts';
import { recurringText } from '../../util/recurring-text.ts';
import { isRowName, type RowName } from '../../keyspace/rows/row-name.ts';
import { type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import type { RowMark } from '../../keyspace/rows/row.ts';
import {
  beginAnswer,
  type ForwardedCommand,
  MAX_FORWARDED_COMMANDS,
  readCommand,
  readMarks,
  writeCommandTo,
  writeMarks,
} from './forward-codec.ts';
import type { Reply } from '../../commands/reply.ts';
import { MAX_RECEIPT_REPLY_BYTES } from '../../repl/lineage/edge.ts';
import type { Ran } from '../../dispatch/effects/run.ts';
import { ARRAY_TAG, readReplyValue, writeReplyValue } from './reply-codec.ts';
import { indexAmong, ranBytes, readRan, type RunContext, writeRan } from './run-codec.ts';

/** The first byte of a forwarded transaction. */
export const SEVERAL_FORMAT = 3;

const flag = { RESP3: 1, LEARNER: 2, OPTIONAL: 4, EXEC: 8, YIELDS: 16, COMPACT: 32 } as const;
export const YIELDED = Uint8Array.of(8);

export type MarkedRows = ReadonlyMap<RowName, readonly RowMark[]>;

export interface ForwardedTransaction {
  readonly isResp3: boolean;
  readonly isCompact: boolean;
  readonly leftMs: number;
  readonly rows: MarkedRows;
  readonly commands: readonly ForwardedCommand[];
  /** See `Request` in transaction-runner.ts. The receiver must have the capability `claims`. */
  readonly isOptional?: boolean;
  /** Likewise, with the capability `shared-reads`. */
  readonly hasExec?: boolean;
  /** Whether the origin would rather relay it to a lease, if there is one. That needs the capability `parcels`. */
  readonly yields?: boolean;
}

/** The outcome of a transaction: its runs, and the rows written, with the versions under which they were locked. */
export interface TransactionReply {
  readonly ran: Ran;
  readonly written: ReadonlyMap<RowName, Version>;
}

export function isForwardable(rows: MarkedRows, commands: number): boolean {
  return rows.size > 0 && rows.size <= 0xffff && commands <= MAX_FORWARDED_COMMANDS;
}

export function encodeTransaction(transaction: ForwardedTransaction): Uint8Array {
  const {
    isResp3,
    isCompact,
    leftMs,
    rows,
    commands,
    isOptional = false,
    hasExec = false,
    yields = false,
  } = transaction;
  const out = new ByteWriter().compact(isCompact);
  out
    .u8(SEVERAL_FORMAT)
    .u8(
      (isResp3 ? flag.RESP3 : 0) |
        (isCompact ? flag.COMPACT : 0) |
        (yields ? flag.YIELDS : 0) |
        (isOptional ? flag.OPTIONAL : 0) |
        (hasExec ? flag.EXEC : 0),
    );
  out.u32(Math.max(0, Math.min(0xffff_ffff, Math.ceil(leftMs))));
  out.u16(rows.size);
  for (const [row, marks] of rows) writeMarks(out.name(row), marks);
  out.u16(commands.length);
  for (const command of commands) writeCommandTo(out, command);
  return out.written();
}

/**
 * Decodes a forwarded transaction. The arguments of its commands point into `payload`, so `payload` must not change
 * while they are in use. Throws `DamagedError`.
 */
export function decodeTransaction(payload: Uint8Array): Required<ForwardedTransaction> {
  const from = new ByteReader(payload);
  if (from.u8() !== SEVERAL_FORMAT) throw new DamagedError('forwarded transaction has an unknown format');
  const flags = from.u8();
  if (flags >= 2 * flag.COMPACT) throw new DamagedError('forwarded transaction has unknown flags');
  const { isCompact } = from.compact((flags & flag.COMPACT) !== 0);
  const leftMs = from.u32();
  if ((flags & flag.LEARNER) !== 0) from.u32();
  const rows = new Map<RowName, readonly RowMark[]>();
  for (let left = from.u16(); left > 0; left--) {
    const row = from.name();
    if (!isRowName(row)) throw new DamagedError('forwarded transaction has an invalid key');
    rows.set(row, readMarks(from));
  }
  const commands: ForwardedCommand[] = [];
  for (let left = from.u16(); left > 0; left--) commands.push(readCommand(from, payload));
  from.finish();
  if (!isForwardable(rows, commands.length)) throw new DamagedError('forwarded transaction has no keys');
  const isOptional = (flags & flag.OPTIONAL) !== 0;
  return {
    isResp3: (flags & flag.RESP3) !== 0,
    isCompact,
    leftMs,
    rows,
    commands,
    isOptional,
    yields: (flags & flag.YIELDS) !== 0,
    hasExec: (flags & flag.EXEC) !== 0,
  };
}

/** An upper bound on the encoded size of a written key, without its name. */
const WRITTEN_BYTES = 32;

/** Whether the runs and the written rows fit into one answer. */
export function fitsInAnswer(ran: Ran, written: Iterable<RowName>, needsReceipt: boolean): boolean {
  let bytes = ranBytes(ran);
  for (const row of written) bytes += WRITTEN_BYTES + row.length;
  return bytes <= (needsReceipt ? MAX_RECEIPT_REPLY_BYTES : MAX_CARRIED_BYTES);
}

export function encodeTransactionReply({ ran, written }: TransactionReply, isCompact: boolean): Uint8Array {
  const versions: Reply[] = [];
  for (const [row, { stamp, actor }] of written) versions.push(bytesOf(row), stamp, actor);
  const out = beginAnswer(ZERO_VERSION, isCompact).u8(ARRAY_TAG).count(2);
  writeReplyValue(out, versions);
  writeRan(out, ran, indexAmong(written));
  return pooledCopy(out.written());
}

/** Reads what `encodeTransactionReply` has written behind the version. Throws `DamagedError`. */
export function readTransactionReply(from: ByteReader, stats: RunContext['stats']): TransactionReply {
  const list = from.u8() === ARRAY_TAG && from.count() === 2 ? readReplyValue(from) : undefined;
  if (!Array.isArray(list)) throw new DamagedError('malformed reply to a forwarded transaction');
  const versions = list as readonly Reply[];
  const written = new Map<RowName, Version>();
  for (let i = 0; i < versions.length; i += 3) {
    const [row, stamp, actor] = versions.slice(i, i + 3);
    if (!(row instanceof Uint8Array) || typeof stamp !== 'number' || typeof actor !== 'number') {
      throw new DamagedError('reply to a forwarded transaction has a malformed key version');
    }
    written.set(recurringText(row, 0, row.length), { stamp, actor });
  }
  return { ran: readRan(from, { keys: [...written.keys()], stats }), written };
}
