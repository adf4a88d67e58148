/**
 * The large collections that a transaction has locked and this node lacks. Its commands run on the elements that have
 * been fetched so far (keyspace/cells/fetched-cells.ts), and what they write is a delta, as with a local copy.
 *
 * A collection is given up if the commands read much of it, or if no replica answers. The transaction then needs all of it
 * (`RowLocking.refetch`).
 */

import type { MemberId } from '../../cluster/member.ts';
import type { Peers } from '../../cluster/peers.ts';
import type { Store } from '../../engine/store.ts';
import { pageBytes } from '../../keyspace/cells/cell-questions.ts';
import { FetchedCells } from '../../keyspace/cells/fetched-cells.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { GivenCells } from '../../keyspace/rows/row-source.ts';
import { wholeLength } from '../../keyspace/state/row-delta.ts';
import { NO_GENERATION } from '../../keyspace/state/row-upload.ts';
import { referenceTo } from '../../keyspace/state/row-whole.ts';
import { sum } from '../../util/arrays.ts';
import { CELLS, type LockedCollection, MAX_CELLS_BYTES } from './cell-message.ts';

const MAX_ROUNDS = 32;

/** A transaction fetches up to this share of a collection in parts, but at least MIN_BYTES and at most MAX_BYTES. */
const MAX_SHARE = 1 / 4;
const MIN_BYTES = 1024 * 1024;
const MAX_BYTES = 32 * 1024 * 1024;

export interface RemoteDeps {
  readonly store: Store;
  readonly peers: Pick<Peers, 'ask'>;
  readonly random: () => number;
  /** Returns the other replicas that can answer CELLS, the row's coordinator first. */
  sourcesOf(row: RowName): readonly MemberId[];
}

interface Remote {
  readonly locked: LockedCollection;
  readonly cells: FetchedCells;
  bytesLeft: number;
  /** The replicas that are known to have the version. They are asked first, because each refusal costs a round trip. */
  holders: readonly MemberId[];
}

export class RemoteCollections implements GivenCells {
  private readonly deps: RemoteDeps;
  private readonly known = new Map<RowName, Remote | 'given-up'>();
  /** The collections of the current run. */
  private readonly given = new Map<RowName, Remote>();

  constructor(deps: RemoteDeps) {
    this.deps = deps;
  }

  beginRun(): void {
    this.given.clear();
  }

  /** Adds a collection to the run, and returns its state for the handlers. Returns undefined if it has been given up. */
  give(locked: LockedCollection, state: Uint8Array, holders: readonly MemberId[] = []): Uint8Array | undefined {
    const { row, lockedAt } = locked;
    const remote = this.known.get(row) ?? {
      locked,
      cells: new FetchedCells(this.deps.store, this.deps.random),
      bytesLeft: Math.min(MAX_BYTES, Math.max(MIN_BYTES, MAX_SHARE * wholeLength(state))),
      holders,
    };
    if (remote === 'given-up') return undefined;
    this.known.set(row, remote);
    this.given.set(row, remote);
    remote.cells.beginRun();
    // The state may list the changes of writes that shared the lock's ACCEPT. The replicas' cells include those.
    return referenceTo(state, lockedAt, NO_GENERATION);
  }

  get(row: RowName): FetchedCells | undefined {
    return this.given.get(row)?.cells;
  }

  get isIncomplete(): boolean {
    for (const { cells } of this.given.values()) if (cells.isIncomplete) return true;
    return false;
  }

  /** Fetches what the last run has lacked. */
  async fetch(): Promise<void> {
    const lacking = [...this.given.values()].filter(({ cells }) => cells.isIncomplete);
    await Promise.all(
      lacking.map(async (remote) => {
        if (!(await this.fetchOne(remote))) this.known.set(remote.locked.row, 'given-up');
      }),
    );
  }

  private async fetchOne(remote: Remote): Promise<boolean> {
    const { locked, cells, holders } = remote;
    const { questions } = cells;
    const isTooLong = sum(questions.map(({ lower, upper }) => lower.length + upper.length)) > MAX_CELLS_BYTES;
    if (cells.needsAll || cells.rounds >= MAX_ROUNDS || remote.bytesLeft <= 0 || isTooLong) return false;
    const sources = this.deps.sourcesOf(locked.row).toSorted((a, b) => +holders.includes(b) - +holders.includes(a));
    for (const source of sources) {
      const untilLate = source !== sources.at(-1);
      const answers = await this.deps.peers.ask(source, CELLS, { ...locked, questions }, { untilLate });
      if (answers === undefined) continue;
      remote.holders = [source];
      cells.learn(answers);
      remote.bytesLeft -= sum(answers.map(pageBytes));
      return answers.length > 0;
    }
    return false;
  }
}
