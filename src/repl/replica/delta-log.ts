/**
 * A log of the latest deltas of large collections (row-delta.ts) that this replica has received, whether it applied
 * them or not. A replica that has missed a few writes can catch up from them without copying all elements:
 *
 * ```
 * local version ── delta of B₁ ──▶ B₁ ── delta of B₂ ──▶ B₂
 * ```
 *
 * The latest applied deltas are also stored, each in the same batch as the version that it produces. Replicas can
 * therefore still catch up from each other after they have all restarted.
 *
 * ```
 * key     local row "delta" | u16 BE position
 * value   u64 BE stamp, u32 BE actor | u16 BE length, name of the row | delta
 * ```
 * The positions in the keys form a ring buffer. A stored record that does not contain a delta is ignored on loading.
 *
 * Invariants: the log is bounded, and drops its oldest deltas first. A delta's base is older than its version.
 */

import { copyOf, latin1 } from '../../util/bytes.ts';
import { readU16 } from '../../util/big-endian.ts';
import { lookup, type Store } from '../../engine/store.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import {
  compareVersions,
  equalVersions,
  maxVersion,
  readVersion,
  type Version,
  VERSION_BYTES,
  versionText,
  writeVersion,
  ZERO_VERSION,
} from '../../keyspace/versions/version.ts';
import type { Changes } from '../../keyspace/cells/cell-memory.ts';
import type { StagedElement } from '../../keyspace/cells/elements.ts';
import { changesOf } from '../../keyspace/state/row-delta.ts';
import { localKey } from '../../keyspace/rows/row-key.ts';
import { baseOf, isDelta } from '../../keyspace/state/row-state.ts';

/** The memory limit for the deltas of one row. `DeltaLog.maxBytes` is the limit for all rows. */
const MAX_ROW_BYTES = 16 * 1024 * 1024;
const DEFAULT_MAX_BYTES = 64 * 1024 * 1024;

/**
 * The most deltas to apply in one tick (about 20 ms). A replica that has missed more deltas fetches the whole
 * collection instead.
 */
export const MAX_CHANGES = 5_000;

/** The most bytes of deltas in one answer to a replica that is behind. */
export const MAX_CHANGES_BYTES = 4 * 1024 * 1024;

/** The estimated memory of a logged delta in addition to its bytes. */
const DELTA_OVERHEAD = 200;

/** While no replica lacks anything, `age` is called this often. A delta survives `KEPT_PERIODS` of these calls. */
export const AGING_MS = 10_000;
const KEPT_PERIODS = 6;

/** The most rows and deltas that one call of `age` visits, which takes a few milliseconds. */
const AGING_STEPS = 20_000;

/** The capacity of the on-disk ring buffer of deltas. A delta longer than `MAX_STORED_BYTES` is not stored there. */
const PLACES = 4_096;
const MAX_STORED_BYTES = 4 * 1024;

const PREFIX = localKey('delta');

export interface KeptDelta {
  readonly base: Version;
  readonly version: Version;
  readonly state: Uint8Array;
}

/** The deltas from `fork` to `to`, followed by the corrections, turn the version `from` into `to` (delta-source.ts). */
export interface Rewind {
  readonly from: Version;
  readonly fork: Version;
  readonly to: Version;
  readonly corrections: readonly StagedElement[];
}

export interface CatchUp {
  readonly changes: readonly Changes[];
  /** Whether they undo something. They then do not tell which elements have existed before, as the caches require. */
  readonly isRewound: boolean;
}

interface RowDeltas {
  /** The deltas by version, in order of arrival. */
  readonly deltas: Map<string, KeptDelta & { readonly period: number }>;
  /** The one that has arrived last. */
  latest: Uint8Array;
  newestBase: Version;
  rewind: Rewind | undefined;
  bytes: number;
}

export class DeltaLog {
  maxBytes = DEFAULT_MAX_BYTES;
  /** Ordered from the least to the most recently changed row. */
  private readonly rows = new Map<RowName, RowDeltas>();
  /** The estimated memory of the log. */
  bytes = 0;
  /** The position in the ring buffer at which the next delta is stored. */
  private place = 0;
  private period = 0;

  /** Loads the deltas that this node stored before it restarted. Rejects with an `EngineError`. */
  async load(store: Store): Promise<void> {
    const found: {
      readonly place: number;
      readonly row: RowName;
      readonly version: Version;
      readonly state: Uint8Array;
    }[] = [];
    const cursor = store.cursor({ lower: PREFIX, upper: localKey('delta~') });
    try {
      for (;;) {
        const step = cursor.next();
        if (step === lookup.ABSENT) break;
        if (step === lookup.MISS) {
          await cursor.load();
          continue;
        }
        const { key, value } = cursor;
        const at = VERSION_BYTES + 2;
        const nameEnd = at + readU16(value, VERSION_BYTES);
        const state = copyOf(value.subarray(nameEnd));
        if (key.length !== PREFIX.length + 2 || state.length === 0 || !isDelta(state)) continue;
        const place = readU16(key, PREFIX.length);
        found.push({ place, row: latin1(value, at, nameEnd), version: readVersion(value, 0), state });
      }
    } finally {
      cursor.close();
    }
    found.sort((a, b) => compareVersions(a.version, b.version));
    for (const { row, version, state } of found) this.add(row, version, state);
    this.place = ((found.at(-1)?.place ?? -1) + 1) % PLACES;
  }

  /**
   * Returns the ring-buffer record that stores the delta `state`. The caller writes the record in the same batch as the
   * row's new version. Returns undefined if the delta is too long to be stored.
   */
  record(row: RowName, version: Version, state: Uint8Array): { key: Uint8Array; value: Uint8Array } | undefined {
    if (row.length + state.length > MAX_STORED_BYTES) return undefined;
    const key = Buffer.allocUnsafe(PREFIX.length + 2);
    key.set(PREFIX);
    key.writeUInt16BE(this.place, PREFIX.length);
    this.place = (this.place + 1) % PLACES;
    const at = VERSION_BYTES + 2;
    const value = Buffer.allocUnsafe(at + row.length + state.length);
    writeVersion(value, 0, version);
    value.writeUInt16BE(row.length, VERSION_BYTES);
    value.write(row, at, 'latin1');
    value.set(state, at + row.length);
    return { key, value };
  }

  /** Adds a copy of the delta `state`, which produces `version` of the row, to the in-memory log. */
  add(row: RowName, version: Version, state: Uint8Array): void {
    const base = baseOf(state);
    // A delta whose base equals its own version carries no change; it is sent only to announce that version. Such a
    // delta is not logged.
    if (compareVersions(base, version) >= 0) return;
    let kept = this.rows.get(row);
    const name = versionText(version);
    if (kept?.deltas.has(name) === true) return;
    const latest = copyOf(state);
    if (kept === undefined) kept = { deltas: new Map(), latest, newestBase: base, rewind: undefined, bytes: 0 };
    else this.rows.delete(row);
    this.rows.set(row, kept);
    kept.newestBase = maxVersion(kept.newestBase, base);
    kept.latest = latest;
    kept.deltas.set(name, { base, version, state: latest, period: this.period });
    this.grow(kept, state.length + DELTA_OVERHEAD);
    if (kept.bytes > MAX_ROW_BYTES) this.dropOldest(kept, () => kept.bytes > MAX_ROW_BYTES);
    for (const other of this.rows.keys()) {
      if (this.bytes <= this.maxBytes || other === row) break;
      this.forget(other);
    }
  }

  /**
   * Returns the deltas that lead from one version to another, oldest first. Returns undefined if one of them is missing
   * or if there are more than `limit`.
   */
  path(row: RowName, from: Version, to: Version, limit = Infinity): KeptDelta[] | undefined {
    return this.pathFromAny(row, [from], to, limit)?.path;
  }

  /** Like `path`, from the newest of `starts` that has one. `from` is its index. Requires: `starts` descend. */
  pathFromAny(
    row: RowName,
    starts: readonly Version[],
    to: Version,
    limit: number,
  ): { from: number; path: KeptDelta[] } | undefined {
    const deltas = this.rows.get(row)?.deltas;
    const path: KeptDelta[] = [];
    let at = to;
    for (const [from, start] of starts.entries()) {
      while (compareVersions(at, start) > 0) {
        const delta = deltas?.get(versionText(at));
        if (delta === undefined || path.length >= limit) return undefined;
        path.push(delta);
        at = delta.base;
      }
      if (equalVersions(at, start)) return { from, path: path.reverse() };
    }
    return undefined;
  }

  /** Returns the last deltas that have led to a version, newest first, as far as they are logged and within the limits. */
  leadingTo(row: RowName, version: Version, limits: { count: number; bytes: number }): Uint8Array[] {
    const deltas = this.rows.get(row)?.deltas;
    const states: Uint8Array[] = [];
    let bytes = 0;
    let delta = deltas?.get(versionText(version));
    while (delta !== undefined && states.length < limits.count && (bytes += delta.state.length) <= limits.bytes) {
      states.push(delta.state);
      delta = deltas?.get(versionText(delta.base));
    }
    return states;
  }

  /** Yields each row of the log with its latest delta. */
  *latest(): Iterable<[row: RowName, state: Uint8Array]> {
    for (const [row, { latest }] of this.rows) yield [row, latest];
  }

  /** Replaces the row's rewind. */
  addRewind(row: RowName, rewind: Rewind): void {
    const kept = this.rows.get(row);
    if (kept === undefined) return;
    this.dropRewind(row);
    kept.rewind = rewind;
    this.grow(kept, sizeOfRewind(rewind));
  }

  /** Returns the delta that produces the version to which the row's rewind leads. */
  endOfRewind(row: RowName): KeptDelta | undefined {
    const kept = this.rows.get(row);
    return kept?.rewind && kept.deltas.get(versionText(kept.rewind.to));
  }

  dropRewind(row: RowName): void {
    const kept = this.rows.size === 0 ? undefined : this.rows.get(row);
    if (kept?.rewind === undefined) return;
    this.grow(kept, -sizeOfRewind(kept.rewind));
    kept.rewind = undefined;
  }

  /** Returns the changes that turn one version into another, if the log has them and they fit into one tick. */
  catchUp(row: RowName, from: Version, to: Version): CatchUp | undefined {
    const decoded = (start: Version, end: Version): Changes[] | undefined =>
      this.path(row, start, end, MAX_CHANGES)?.map(({ state }) => changesOf(state));
    const changes = decoded(from, to);
    if (changes !== undefined) return { changes, isRewound: false };
    const rewind = this.rows.get(row)?.rewind;
    if (rewind === undefined || !equalVersions(rewind.from, from)) return undefined;
    const later = decoded(rewind.to, to);
    const missed = later && decoded(rewind.fork, rewind.to);
    if (later === undefined || missed === undefined) return undefined;
    return { changes: [...missed, { staged: rewind.corrections, dropped: [] }, ...later], isRewound: true };
  }

  /**
   * Returns the highest base version (the version that a delta applies to) among the row's logged deltas, or
   * `ZERO_VERSION` if the row has no logged delta.
   */
  newestBase(row: RowName): Version {
    return this.rows.get(row)?.newestBase ?? ZERO_VERSION;
  }

  /** Begins a period, and drops the deltas of old ones. Without that, the log of a healthy cluster would grow for hours, up to its limit. */
  age(): void {
    const oldest = ++this.period - KEPT_PERIODS;
    let steps = 0;
    for (const [row, kept] of this.rows) {
      this.dropOldest(kept, (period) => steps++ < AGING_STEPS && period < oldest);
      if (kept.deltas.size === 0) this.forget(row);
      if (steps >= AGING_STEPS) return;
    }
  }

  private dropOldest(kept: RowDeltas, isDue: (period: number) => boolean): void {
    for (const [name, { period, state }] of kept.deltas) {
      if (!isDue(period)) return;
      kept.deltas.delete(name);
      this.grow(kept, -state.length - DELTA_OVERHEAD);
    }
  }

  private forget(row: RowName): void {
    const kept = this.rows.get(row);
    if (kept === undefined) return;
    this.rows.delete(row);
    this.bytes -= kept.bytes;
  }

  private grow(kept: RowDeltas, bytes: number): void {
    kept.bytes += bytes;
    this.bytes += bytes;
  }
}

export function bytesOf(deltas: readonly KeptDelta[]): number {
  return deltas.reduce((sum, { state }) => sum + state.length, 0);
}

function sizeOfRewind({ corrections }: Rewind): number {
  return corrections.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0), 0);
}
