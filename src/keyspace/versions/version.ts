/**
 * Kvorum's only version type: an HLC stamp and the actor (node) that issued it. It serves as ballot, last-write-wins
 * timestamp, dot of a sibling, and session token.
 *
 * On the bus and on disk it is u64 stamp, u32 actor, big-endian (12 bytes), so the bytes sort like the versions.
 *
 * Versions are immutable and unique. Two versions of one node differ in their stamp, also across restarts (hlc.ts).
 * Those of two nodes differ in their actor.
 */

import { readU32, writeU32 } from '../../util/big-endian.ts';
import { readStamp, writeStamp } from '../rows/row-key.ts';

export interface Version {
  /** HLC stamp: milliseconds × 2048 + counter, a safe integer. */
  readonly stamp: number;
  /** The node: the first four bytes of its identity. */
  readonly actor: number;
}

/** The version of a row that was never written. It is below every issued version. */
export const ZERO_VERSION: Version = { stamp: 0, actor: 0 };

const MAX_ACTOR = 0xffff_ffff;

export const VERSION_BYTES = 12;

/** Negative, 0 or positive: by stamp, then by actor. */
export function compareVersions(a: Version, b: Version): number {
  return a.stamp === b.stamp ? a.actor - b.actor : a.stamp - b.stamp;
}

export function equalVersions(a: Version, b: Version): boolean {
  return a.stamp === b.stamp && a.actor === b.actor;
}

export function maxVersion(a: Version, b: Version): Version {
  return compareVersions(a, b) < 0 ? b : a;
}

/** The highest version with this stamp. */
export function ceilingVersion(stamp: number): Version {
  return { stamp, actor: MAX_ACTOR };
}

export function isCeiling({ actor }: Version): boolean {
  return actor === MAX_ACTOR;
}

/** The actor of the node with this identity, 40 hex digits. */
export function actorOf(identity: string): number {
  return Number.parseInt(identity.slice(0, 8), 16) || 1;
}

/**
 * Returns the second actor of a node, for the dots of its pending writes (pending-siblings.ts). They reach a row later
 * than the dots that the node issues as a coordinator, so they need an entry of their own in the row's vector.
 */
export function pendingActorOf(actor: number): number {
  return (actor ^ 0x8000_0000) >>> 0;
}

/** Whether the nodes with these identities could issue the same version or dot. */
export function actorsClash(a: string, b: string): boolean {
  return actorOf(a) === actorOf(b) || actorOf(a) === pendingActorOf(actorOf(b));
}

export function writeVersion(target: Uint8Array, at: number, version: Version): void {
  writeStamp(target, at, version.stamp);
  writeU32(target, at + 8, version.actor);
}

export function readVersion(source: Uint8Array, at: number): Version {
  return { stamp: readStamp(source, at), actor: readU32(source, at + 8) };
}

/** A mutable version, which hot paths reuse to avoid allocating. */
export interface VersionCell {
  stamp: number;
  actor: number;
}

/** Like `readVersion`, but fills an existing object. */
export function readVersionInto(cell: VersionCell, source: Uint8Array, at: number): void {
  cell.stamp = readStamp(source, at);
  cell.actor = readU32(source, at + 8);
}

/** For logs and test output. */
export function versionText(version: Version): string {
  return `${version.stamp}.${version.actor}`;
}
