/**
 * The proof of the floor, as pure functions from a centre's record to its next record. watermark-poll.ts gathers the
 * evidence. See docs/design/links.md.
 *
 * The metadata of a deletion (a *cut*) may be removed once no centre can send the deleted entry again. No step relies on
 * elapsed time. Each of these stamps follows the previous one:
 *
 * ```
 * promised  no node of this centre will give a change a stamp up to this one
 * clean     and every change of this centre up to this stamp has reached every peer
 * agreed    all centres are clean up to this stamp, so every state read here from now on has all cuts up to it
 * floor     all centres have agreed to this stamp; a state that was read under a lower agreement is refused
 * garbage   every node of this centre enforces this floor, so cuts up to it are removed
 * ```
 *
 * A change of the links or policies begins a new *generation*, in which `clean` starts again from 0:
 *
 * ```
 * announced  every node has read the record of the generation, and had issued no stamp above `announcedStamp`
 * settled    every write that began before that has ended, so all later ones are marked for the present peers
 * compared   after that, every node has compared its rows with every peer, and has marked those that differ
 * ```
 * So a new centre is filled, and the last changes of a forgotten one have spread, before the floor rises again.
 *
 * Invariants: garbage ≤ floor ≤ agreed ≤ promised, and clean ≤ promised. compared ≤ settled ≤ announced ≤ generation.
 */

import type { CentreId } from '../keyspace/rows/centre.ts';
import { maxOf, minOf } from '../util/arrays.ts';
import { assert } from '../util/assert.ts';
import type { CentreRecord, Progress } from './centre-record.ts';

/** What one node says in a round, after it has read the record and promised to issue no stamp up to the fence. */
export interface NodeReport {
  /** The newest stamp that the node has issued. */
  readonly stamp: number;
  /** The stamp of the oldest transaction that it runs or holds a lock of, or Infinity. */
  readonly oldestLock: number;
  /** For each peer for which it has unsent rows, the stamp of the oldest change. */
  readonly oldestUnsent: ReadonlyMap<CentreId, number>;
  /** The generation for which it has compared its rows with every peer. */
  readonly compared: number;
}

export interface Round {
  /** The record as it was before the nodes were asked. */
  readonly base: CentreRecord;
  readonly fence: number;
  /** One from every node of the centre. */
  readonly reports: readonly NodeReport[];
}

/** Returns the fence for a round. `wanted` is a stamp far enough in the past to hinder no write. */
export function fenceFor({ progress }: CentreRecord, wanted: number): number {
  return Math.max(wanted, progress.announcedStamp);
}

/** A new policy may link keys that are already stored, which only a comparison finds. */
export function withPolicies(record: CentreRecord, policies: string): CentreRecord {
  return policies === record.policies ? record : nextGeneration({ ...record, policies });
}

export function nextGeneration(record: CentreRecord): CentreRecord {
  return withProgress(record, { generation: record.progress.generation + 1, clean: 0 });
}

/**
 * Gives up the floor of a centre that has no peers and is about to get one. Its floor says nothing about the cuts of
 * other centres, and no message under the old floor can arrive, because all former peers are forgotten.
 */
export function withoutFloor(record: CentreRecord): CentreRecord {
  assert(record.peers.length === 0, 'only a centre without peers lowers its floor');
  return withProgress(record, { agreed: 0, floor: 0, garbage: 0 });
}

/** Applies a round in which every node of this centre has answered. */
export function afterRound(record: CentreRecord, { base, fence, reports }: Round): CentreRecord {
  const { progress } = record;
  const { generation } = progress;
  const before = base.progress;
  assert(reports.length > 0, 'a centre has a node');
  if (before.generation !== generation) return record;
  const next = { ...progress, promised: Math.max(progress.promised, fence) };
  next.garbage = Math.max(progress.garbage, before.floor);
  const oldestLock = minOf(reports.map((report) => report.oldestLock));
  // Each step needs a round that began after the previous step was recorded.
  if (before.announced < generation) {
    if (progress.announced < generation) next.announcedStamp = maxOf(reports.map(({ stamp }) => stamp));
    next.announced = generation;
  } else if (before.settled < generation) {
    assert(fence >= progress.announcedStamp, 'the fence covers the writes that did not know this generation');
    if (oldestLock > progress.announcedStamp) next.settled = generation;
  } else if (before.compared < generation) {
    if (reports.every(({ compared }) => compared === generation)) next.compared = generation;
  } else {
    const oldestUnsent = minOf(reports.map((report) => minOf(report.oldestUnsent.values())));
    next.clean = Math.max(progress.clean, Math.min(fence, oldestLock - 1, oldestUnsent - 1));
  }
  const peers = next.settled === generation ? record.peers.map((peer) => ({ ...peer, isReady: true })) : record.peers;
  return withProgress({ ...record, peers }, next);
}

/** Applies the records that peers have sent. They may be of any age, and some may be missing. */
export function afterGreetings(record: CentreRecord, heard: ReadonlyMap<CentreId, CentreRecord>): CentreRecord {
  const { promised, clean } = record.progress;
  let { agreed, floor } = record.progress;
  const records = record.peers.flatMap(({ id }) => heard.get(id) ?? []);
  const others = records.filter((other) => hasSameCentres(record, other)).map(({ progress }) => progress);
  // A peer's floor has been proven without this centre only if this one is new, and so has no older cuts to wait for.
  // It must adopt that floor, or the peer would refuse its rows for ever.
  agreed = Math.max(agreed, Math.min(promised, maxOf(others.map((other) => other.floor))));
  if (others.length === record.peers.length) {
    const proven = minOf([clean, ...others.map((other) => other.clean)]);
    agreed = Math.max(agreed, proven);
    floor = Math.max(floor, minOf([agreed, ...others.map((other) => other.agreed)]));
  }
  return withProgress(record, { agreed, floor });
}

/** Whether both records name the same centres as linked, and the same as forgotten. */
export function hasSameCentres(a: CentreRecord, b: CentreRecord): boolean {
  return centresText(a) === centresText(b);
}

function centresText({ id, peers, forgotten }: CentreRecord): string {
  return [[id, ...peers.map((peer) => peer.id)], forgotten].map((ids) => ids.toSorted((a, b) => a - b)).join('/');
}

function withProgress(record: CentreRecord, change: Partial<Progress>): CentreRecord {
  const progress = { ...record.progress, ...change };
  const { garbage, floor, agreed, promised, clean, compared, settled, announced, generation } = progress;
  assert(garbage <= floor && floor <= agreed, 'garbage is removed only below a floor that was agreed');
  assert(agreed <= promised && clean <= promised, 'a centre agrees only to stamps that it no longer issues');
  assert(
    compared <= settled && settled <= announced && announced <= generation,
    'a generation takes its steps in order',
  );
  return { ...record, progress };
}
