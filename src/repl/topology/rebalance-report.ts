/**
 * The progress of rebalancing, and the bus method REBALANCE that carries it. The rebalancer sends a report as a notice
 * to all members, and as the answer to an empty request. Big-endian:
 *
 * ```
 * u8 state | u64 epoch | u32 slots finished | u32 slots in all | u32 slots left
 * u64 bytes finished | u64 bytes moved | u64 bytes left | u64 bytes per second | u64 seconds left + 1, or 0 if unknown
 * u16 count, each: u32 member id that is waited for
 * ```
 * Decoding any other bytes throws a `DamagedError`.
 */

import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import { method, notice } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

/** In the state `waiting`, every remaining move needs a member that is down. */
const STATES = ['idle', 'planning', 'moving', 'waiting', 'paused'] as const;
export type RebalanceState = (typeof STATES)[number];

/** The counts begin anew when the layout changes. All numbers are integers. */
export interface RebalanceReport {
  readonly state: RebalanceState;
  /** The epoch of the topology document that the report describes. */
  readonly epoch: number;
  /** The slots whose moves have ended in the topology. */
  readonly slotsFinished: number;
  readonly slotsTotal: number;
  /** The slots that have yet to be copied, but at least 1 until all moves have ended. */
  readonly slotsLeft: number;
  /** The bytes that were copied for the finished slots. */
  readonly bytesFinished: number;
  /** The same, plus what has been copied for the slots that are moving. */
  readonly bytesMoved: number;
  readonly bytesLeft: number;
  readonly bytesPerSecond: number;
  readonly secondsLeft: number | undefined;
  /** The members that are down and should receive slots. */
  readonly waitsFor: readonly MemberId[];
}

export function encodeReport(report: RebalanceReport): Uint8Array {
  const writer = new ByteWriter().u8(STATES.indexOf(report.state)).u64(report.epoch);
  writer.u32(report.slotsFinished).u32(report.slotsTotal).u32(report.slotsLeft);
  writer.u64(report.bytesFinished).u64(report.bytesMoved).u64(report.bytesLeft).u64(report.bytesPerSecond);
  writer.u64((report.secondsLeft ?? -1) + 1).u16(report.waitsFor.length);
  for (const id of report.waitsFor) writer.u32(id);
  return writer.finish();
}

export function decodeReport(bytes: Uint8Array): RebalanceReport {
  const reader = new ByteReader(bytes);
  const state = STATES[reader.u8()];
  if (state === undefined) throw new DamagedError('unknown state of rebalancing');
  const [epoch, slotsFinished, slotsTotal, slotsLeft] = [reader.u64(), reader.u32(), reader.u32(), reader.u32()];
  const [bytesFinished, bytesMoved, bytesLeft] = [reader.u64(), reader.u64(), reader.u64()];
  const [bytesPerSecond, seconds] = [reader.u64(), reader.u64()];
  const waitsFor = Array.from({ length: reader.u16() }, () => reader.u32());
  reader.finish();
  const counts = { slotsFinished, slotsTotal, slotsLeft, bytesFinished, bytesMoved, bytesLeft, bytesPerSecond };
  return { state, epoch, ...counts, secondsLeft: seconds === 0 ? undefined : seconds - 1, waitsFor };
}

export const REBALANCE = method({
  name: 'REBALANCE',
  number: 104,
  since: '9acbb08',
  needs: 'steering',
  route: 'member → rebalancer',
  purpose: 'ask for the progress of rebalancing',
  request: wire.nothing,
  answer: { encode: encodeReport, decode: decodeReport },
});

export const REBALANCE_NEWS = notice({
  name: 'REBALANCE_NEWS',
  number: 104,
  since: '9acbb08',
  needs: 'steering',
  route: 'rebalancer → members',
  purpose: 'announce the progress of rebalancing',
  request: { encode: encodeReport, decode: decodeReport },
});
