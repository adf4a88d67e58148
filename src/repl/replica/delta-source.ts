/**
 * Answers a replica that lacks some writes of a large collection with just their deltas. The asking side is
 * delta-fetches.ts.
 *
 * That replica may also have applied deltas that were not chosen. So it sends its latest ones along, and this replica
 * finds the *fork*, the newest version that both have passed through:
 *
 * ```
 *          ┌─ abandoned deltas ─▶ the version of the replica that asks
 * ─▶ fork ─┤
 *          └─ missed deltas ────▶ the version of this replica
 * ```
 *
 * The answer has the missed deltas, and *corrections*: this replica's value of each element that an abandoned delta has
 * touched. All other elements were equal at the fork, so the two together yield exactly this replica's version.
 */

import { Failed, method } from '../../cluster/rpc.ts';
import { lookup, type Store } from '../../engine/store.ts';
import { tickEnd, type Timers } from '../../env/env.ts';
import { CellElements } from '../../keyspace/cells/element-cells.ts';
import type { StagedElement } from '../../keyspace/cells/elements.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { type RowName, slotOfRow, wireRowName } from '../../keyspace/rows/row-name.ts';
import { changesOf, wholeLength } from '../../keyspace/state/row-delta.ts';
import { baseOf, decodeRowState, isDelta } from '../../keyspace/state/row-state.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import { copyOf, EMPTY } from '../../util/bytes.ts';
import { wire } from '../../util/wire.ts';
import { bytesOf, type DeltaLog, type KeptDelta, MAX_CHANGES, MAX_CHANGES_BYTES } from './delta-log.ts';
import type { ReplicaRows } from './replica-rows.ts';

/** How many corrections are read in one tick. */
const SLICE_ELEMENTS = 500;

/** The bytes of a correction besides its key and value. */
const CORRECTION_OVERHEAD = 10;

export interface DeltasRequest {
  readonly row: RowName;
  /** The answer must lead to this version or a newer one. */
  readonly wanted: Version;
  readonly have: Version;
  /** The last deltas that have led to `have`, newest first. */
  readonly latest: readonly Uint8Array[];
}

export interface MissedDeltas {
  readonly fork: Version;
  /** Oldest first. */
  readonly missed: readonly Pick<KeptDelta, 'version' | 'state'>[];
  readonly corrections: readonly StagedElement[];
}

/** `found` is undefined if the replica has the wanted version, but no deltas lead there within the limits. */
export interface DeltasAnswer {
  readonly found: MissedDeltas | undefined;
}

const version = wire.struct<Version>({ stamp: wire.u64, actor: wire.u32 });
const delta = wire.checked(wire.block, 'delta', isDelta);
const correction = wire.field<StagedElement>(
  (writer, { tag, key, value }) =>
    writer
      .u8(tag)
      .block(key)
      .block(value ?? EMPTY)
      .u8(Number(value !== undefined)),
  (reader) => {
    const [tag, key, value] = [reader.u8(), wire.block.read(reader), wire.block.read(reader)];
    return { tag, key, value: reader.u8() === 1 ? value : undefined, stored: true };
  },
);

export const DELTAS = method({
  name: 'DELTAS',
  number: 47,
  since: 'faebcdce',
  needs: 'corrections',
  route: 'replica → replica',
  purpose: 'fetch the missed writes of a large collection, and undo those that were not chosen',
  timeoutMs: 2_000,
  request: wire.struct<DeltasRequest>({ row: wireRowName, wanted: version, have: version, latest: wire.list(delta) }),
  answer: wire.struct<DeltasAnswer>({
    found: wire.optional(
      wire.struct<MissedDeltas>({
        fork: version,
        missed: wire.list(wire.struct({ version, state: delta })),
        corrections: wire.list(correction),
      }),
    ),
  }),
});

export interface DeltaSourceDeps {
  readonly timers: Timers;
  readonly store: Store;
  readonly rows: ReplicaRows;
  readonly deltas: DeltaLog | undefined;
  /** Whether this node is a replica of the slot, and is not recovering it. A lost element would count as deleted. */
  isIntact(slot: number): boolean;
  whenDurable(sequence: number, run: () => void): void;
}

const NOT_FOUND: DeltasAnswer = { found: undefined };

export class DeltaSource {
  private readonly deps: DeltaSourceDeps;

  constructor(deps: DeltaSourceDeps) {
    this.deps = deps;
  }

  /** Rejects with an `EngineError`. */
  async answer({ row, wanted, have, latest }: DeltasRequest): Promise<DeltasAnswer | Failed> {
    const { rows, deltas, store } = this.deps;
    while (rows.lookUpWhole(row) === lookup.MISS || !rows.readHere()) await rows.fetch(row);
    if (!this.deps.isIntact(slotOfRow(row))) return new Failed('this node has no intact replica of the key');
    const { held, sequence, stateRead: state } = rows;
    if (compareVersions(held, wanted) < 0) return new Failed('this replica has only an older version of the key');
    const cells = isDelta(state) ? decodeRowState(state).cells : undefined;
    const passed = [have, ...latest.map(baseOf)];
    const way = deltas?.pathFromAny(row, passed, held, MAX_CHANGES);
    if (state === undefined || cells === undefined || way === undefined) return NOT_FOUND;
    // Beyond half the size of the collection, copying it is cheaper.
    const roomBytes = Math.min(MAX_CHANGES_BYTES, wholeLength(state) / 2) - bytesOf(way.path);
    if (roomBytes < 0) return NOT_FOUND;
    const head = Buffer.from(row, 'latin1');
    const snapshot = store.snapshot();
    try {
      const elements = new CellElements(store, head, head.length, cells.generation, () => {}, undefined, snapshot);
      const corrections = await this.gather(touchedBy(latest.slice(0, way.from), elements), roomBytes);
      await new Promise<void>((resolve) => this.deps.whenDurable(sequence, resolve));
      return { found: corrections && { fork: passed[way.from] as Version, missed: way.path, corrections } };
    } finally {
      snapshot.release();
    }
  }

  /** Returns undefined if the elements take more than `roomBytes`. */
  private async gather(
    elements: AsyncIterable<StagedElement>,
    roomBytes: number,
  ): Promise<StagedElement[] | undefined> {
    const gathered: StagedElement[] = [];
    let bytes = 0;
    for await (const element of elements) {
      bytes += CORRECTION_OVERHEAD + element.key.length + (element.value?.length ?? 0);
      if (bytes > roomBytes) return undefined;
      if (gathered.push(element) % SLICE_ELEMENTS === 0) await tickEnd(this.deps.timers);
    }
    return gathered;
  }
}

/** Yields the present state of each element that one of the deltas has written or deleted. */
async function* touchedBy(deltas: readonly Uint8Array[], elements: CellElements): AsyncGenerator<StagedElement> {
  for (const { staged, dropped } of deltas.map(changesOf)) {
    for (const { tag, key } of staged) yield await loaded(() => correctionOf(tag, key, elements.find(tag, key)));
    for (const range of dropped) {
      const steps = elements.steps(range.tag, range);
      const next = (): StagedElement | false => steps.next() && correctionOf(range.tag, steps.key, steps.value);
      try {
        for (let element = await loaded(next); element !== false; element = await loaded(next)) yield element;
      } finally {
        steps.close();
      }
    }
  }
}

function correctionOf(tag: number, key: Uint8Array, value: Uint8Array | undefined): StagedElement {
  return { tag, key: copyOf(key), value: value && copyOf(value), stored: true };
}

async function loaded<T>(read: () => T): Promise<T> {
  for (;;) {
    try {
      return read();
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      await thrown.load();
    }
  }
}
