/**
 * The part of the topology document with which an operator steers rebalancing (docs/design/topology.md). It is stored
 * only with the feature `steering`. Big-endian:
 *
 * ```
 * u8 paused | u64 limit | positions as configured | u8 replicas of the earlier layout, or 0 | its positions, unless 0
 *
 * positions = u16 count, each: u32 member id, f64 weight, text rack
 * ```
 */

import { type ByteReader, type ByteWriter, DamagedError } from '../util/byte-cursor.ts';
import type { Member } from './member.ts';
import type { Scatter } from './scatter.ts';

/** The properties of a member that decide its share of the slots, and that can change while it runs. */
export type Position = Pick<Member, 'id' | 'weight' | 'rack'>;

/** The inputs of placement that an operator can change. A topology document is also its own layout. */
export interface Layout {
  readonly replicas: number;
  readonly members: readonly Position[];
  readonly scatter: Scatter;
}

export interface Steering {
  /** While this is set, no slot moves. */
  readonly isPaused: boolean;
  /** The most bytes per second that all moves together may copy, or 0 for no limit. */
  readonly limit: number;
  /**
   * For each member whose position an operator has changed, the position that its configuration gave it. A restart with
   * that same configuration must not undo the operator's change.
   */
  readonly configured: readonly Position[];
  /** The layout to which a cancelled rebalance returns. It is undefined while the cluster is balanced. */
  readonly earlier: Layout | undefined;
}

export const NOT_STEERED: Steering = { isPaused: false, limit: 0, configured: [], earlier: undefined };

export function positionOf({ id, weight, rack }: Position): Position {
  return { id, weight, rack };
}

/** Returns a text that is equal for two layouts if and only if they have the same factor, weights, racks and scatter. */
export function layoutText({ replicas, members, scatter }: Layout): string {
  return JSON.stringify([replicas, members.map(positionOf), scatter.width, [...scatter.places]]);
}

export function writeSteering(writer: ByteWriter, { isPaused, limit, configured, earlier }: Steering): void {
  writePositions(writer.u8(Number(isPaused)).u64(limit), configured);
  writer.u8(earlier?.replicas ?? 0);
  if (earlier !== undefined) writePositions(writer, earlier.members);
}

/** `scatter` is that of the earlier layout, which is stored elsewhere. Throws `DamagedError`. */
export function readSteering(reader: ByteReader, scatter: Scatter): Steering {
  const [isPaused, limit, configured] = [reader.u8() !== 0, reader.u64(), readPositions(reader)];
  const replicas = reader.u8();
  const earlier = replicas === 0 ? undefined : { replicas, members: readPositions(reader), scatter };
  return { isPaused, limit, configured, earlier };
}

function writePositions(writer: ByteWriter, positions: readonly Position[]): void {
  writer.u16(positions.length);
  for (const { id, weight, rack } of positions) writer.u32(id).f64(weight).text(rack);
}

function readPositions(reader: ByteReader): Position[] {
  return Array.from({ length: reader.u16() }, () => ({
    id: reader.u32(),
    weight: readWeight(reader),
    rack: reader.text(),
  }));
}

/** Throws `DamagedError`. */
export function readWeight(reader: ByteReader): number {
  const weight = reader.f64();
  if (!(weight >= 0 && weight <= Number.MAX_SAFE_INTEGER)) throw new DamagedError('invalid member weight');
  return weight;
}
