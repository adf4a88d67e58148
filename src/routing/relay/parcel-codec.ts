/**
 * A *parcel* has the requests that one node relays to one lease in one tick. A request has the next *steps* of one
 * connection, and a step has the commands that are atomic together. The bus method is FORWARD; numbers are big-endian.
 *
 * ```
 * parcel    u8 format (8) | u32 origin | u8 flags: 1 it is the learner, 2 compact, 4 another member is | [u32 that member]
 *           u32 ms left | name of one key | requests, to the end
 * request   u8 flags: 1 RESP3, 2 transaction, 4 waits for locks | u16 watched keys, each: name | versions
 *           u16 steps, each: u16 commands, as in codecs/forward-codec.ts
 * answer    u8 1 | version of the round | count of keys, each: name | [u8 1 if it has that version, else 0] | version
 *             for each request: u8 why it stopped | u8 16 | count of steps | the runs of each (codecs/run-codec.ts)
 *           u8 2 no quorum, 3 uncertain, 4 overloaded, 8 no such lease
 * ```
 *
 * Only the answer to a compact parcel has its byte in brackets, and it leaves out a version that equals the round's.
 * Decoding malformed bytes throws `DamagedError`.
 */

import type { MemberId } from '../../cluster/member.ts';
import type { Ran } from '../../dispatch/effects/run.ts';
import type { Client } from '../../dispatch/client.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { RowMark } from '../../keyspace/rows/row.ts';
import { putVersion, takeVersion } from '../../keyspace/versions/version-codec.ts';
import { equalVersions, type Version } from '../../keyspace/versions/version.ts';
import type { WorkOutcome } from '../../repl/lease/round-work.ts';
import { readName } from '../../repl/register/row-writes.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { pooledCopy } from '../../util/bytes.ts';
import { type ForwardedCommand, readCommand, readMarks, writeCommandTo, writeMarks } from '../codecs/forward-codec.ts';
import { ARRAY_TAG } from '../codecs/reply-codec.ts';
import { indexAmong, readRan, type RunContext, writeRan } from '../codecs/run-codec.ts';
import type { MarkedRows } from '../codecs/transaction-codec.ts';
import type { RowCommand } from '../row-handler.ts';

export const PARCEL_FORMAT = 8;
const flag = { RESP3: 1, TRANSACTION: 2, WAITS: 4 } as const;
const parcelFlag = { LEARNER: 1, COMPACT: 2, OTHER_LEARNER: 4 } as const;
const CHOSEN = 1;
const FAILURES = { 'no-quorum': 2, uncertain: 3, overloaded: 4, unleased: 8 } as const;
/** After `again` the remaining steps may be relayed again. After `declined` the next one must take another path. */
const STOPS = ['done', 'again', 'declined'] as const;

export type Step = readonly RowCommand[];
export type Stop = (typeof STOPS)[number];
export type ParcelFailure = Exclude<WorkOutcome, 'chosen'>;

export interface Request {
  readonly client: Client;
  readonly steps: readonly Step[];
  /** The keys that its only step watches. */
  readonly watched: MarkedRows | undefined;
  /** Whether it would need a transaction without the lease. */
  readonly isTransaction: boolean;
  /** Otherwise a locked key makes the leaseholder decline it at once. */
  readonly waitsForLocks: boolean;
}

export interface Parcel {
  readonly origin: MemberId;
  /** The replica that gets the answer along with the entry, or 0. */
  readonly learner: MemberId;
  /** Whether its origin gets the effects of the commands with their replies. */
  readonly isCompact: boolean;
  readonly leftMs: number;
  readonly row: RowName;
  readonly requests: readonly Request[];
}

export interface Result {
  /** The result of each step that has run. */
  readonly steps: Ran[];
  stop: Stop;
}

export interface ParcelAnswer {
  readonly version: Version;
  /** The keys that the commands have used. Those that were written have the version of the round. */
  readonly versions: ReadonlyMap<RowName, Version>;
  readonly results: readonly Result[];
}

export interface ParcelReceiver {
  /** Throws `DamagedError` if the command is unknown. */
  resolve(command: ForwardedCommand): RowCommand;
  standIn(isResp3: boolean): Client;
}

export function commandsIn(steps: readonly Step[]): number {
  let count = 0;
  for (const { length } of steps) count += length;
  return count;
}

const scratch = new ByteWriter();

/** `toSend` may replace the commands of a step. */
export function encodeParcel(parcel: Parcel, toSend: (step: Step) => Step): Uint8Array {
  const out = scratch.clear().compact(parcel.isCompact).u8(PARCEL_FORMAT).u32(parcel.origin);
  const { learner, origin } = parcel;
  const learning = learner === 0 ? 0 : learner === origin ? parcelFlag.LEARNER : parcelFlag.OTHER_LEARNER;
  out.u8(learning | (parcel.isCompact ? parcelFlag.COMPACT : 0));
  if (learning === parcelFlag.OTHER_LEARNER) out.u32(learner);
  out.u32(Math.max(0, Math.min(0xffff_ffff, Math.ceil(parcel.leftMs)))).name(parcel.row);
  for (const { client, steps, watched, isTransaction, waitsForLocks } of parcel.requests) {
    const protocol = client.protocol === 3 ? flag.RESP3 : 0;
    out.u8(protocol | (isTransaction ? flag.TRANSACTION : 0) | (waitsForLocks ? flag.WAITS : 0));
    out.u16(watched?.size ?? 0);
    if (watched !== undefined) for (const [row, marks] of watched) writeMarks(out.name(row), marks);
    out.u16(steps.length);
    for (const step of steps) {
      out.u16(step.length);
      for (const call of toSend(step)) writeCommandTo(out, call);
    }
  }
  return pooledCopy(out.written());
}

/** The arguments point into `payload`, which must not change while they are in use. */
export function decodeParcel(payload: Uint8Array, receiver: ParcelReceiver): Parcel {
  const from = new ByteReader(payload, 1);
  const requests: Request[] = [];
  const origin = from.u32();
  const kind = from.u8();
  const { isCompact } = from.compact((kind & parcelFlag.COMPACT) !== 0);
  const learner = (kind & parcelFlag.OTHER_LEARNER) !== 0 ? from.u32() : (kind & parcelFlag.LEARNER) !== 0 ? origin : 0;
  const parcel = { origin, learner, isCompact, leftMs: from.u32(), row: readName(from), requests };
  do {
    const flags = from.u8();
    if (flags >= 2 * flag.WAITS) throw new DamagedError('a relayed request has unknown flags');
    let watched: Map<RowName, readonly RowMark[]> | undefined;
    for (let left = from.u16(); left > 0; left--) (watched ??= new Map()).set(readName(from), readMarks(from));
    const steps: Step[] = [];
    for (let left = from.u16(); left > 0; left--) {
      const step: RowCommand[] = [];
      for (let calls = from.u16(); calls > 0; calls--) step.push(receiver.resolve(readCommand(from, payload)));
      steps.push(step);
    }
    requests.push({
      client: receiver.standIn((flags & flag.RESP3) !== 0),
      steps,
      watched,
      isTransaction: (flags & flag.TRANSACTION) !== 0,
      waitsForLocks: (flags & flag.WAITS) !== 0,
    });
  } while (from.left > 0);
  return parcel;
}

export function encodeParcelFailure(failure: ParcelFailure): Uint8Array {
  return Uint8Array.of(FAILURES[failure]);
}

export function encodeParcelAnswer({ version, versions, results }: ParcelAnswer, isCompact: boolean): Uint8Array {
  const out = putVersion(scratch.clear().compact(isCompact).u8(CHOSEN), version).count(versions.size);
  for (const [row, own] of versions) {
    const isOfRound = isCompact && equalVersions(own, version);
    out.name(row);
    if (isCompact) out.u8(Number(isOfRound));
    if (!isOfRound) putVersion(out, own);
  }
  const indexOf = indexAmong(versions);
  for (const { stop, steps } of results) {
    out.u8(STOPS.indexOf(stop)).u8(ARRAY_TAG).count(steps.length);
    for (const ran of steps) writeRan(out, ran, indexOf);
  }
  return pooledCopy(out.written());
}

/** Decodes the answer to a parcel of so many requests into new memory. */
export function decodeParcelAnswer(
  from: ByteReader,
  requests: number,
  stats: RunContext['stats'],
): ParcelAnswer | ParcelFailure {
  const kind = from.u8();
  if (kind !== CHOSEN) {
    const failure = (Object.keys(FAILURES) as ParcelFailure[]).find((each) => FAILURES[each] === kind);
    if (failure === undefined) throw new DamagedError('the answer to a parcel has an unknown type');
    return failure;
  }
  const version = takeVersion(from);
  const versions = new Map<RowName, Version>();
  for (let left = from.count(); left > 0; left--)
    versions.set(from.name(), from.isCompact && from.u8() === 1 ? version : takeVersion(from));
  const context = { keys: [...versions.keys()], stats };
  const results: Result[] = [];
  while (results.length < requests) {
    const stop = STOPS[from.u8()];
    if (stop === undefined || from.u8() !== ARRAY_TAG) throw new DamagedError('a relayed request has no valid result');
    const steps: Ran[] = [];
    for (let left = from.count(); left > 0; left--) steps.push(readRan(from, context));
    results.push({ steps, stop });
  }
  from.finish();
  return { version, versions, results };
}
