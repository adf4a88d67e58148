/**
 * Scans the heads of the slots whose bytes are not known (keyspace/rows/row-sizes.ts): all slots after a start, and
 * later those that were flushed or repaired. A large collection whose head holds no size is measured once, and its
 * head is rewritten with the size. That changes neither its value nor its version, so each node does it on its own.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { copyOf } from '../../util/bytes.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { Found, lookup, type Store } from '../../engine/store.ts';
import { type Env, tickEnd } from '../../env/env.ts';
import { withEstimate } from '../../keyspace/cells/collection-size.ts';
import { CellElements } from '../../keyspace/cells/element-cells.ts';
import { elementLength, readCollectionHead } from '../../keyspace/cells/element-pack.ts';
import { ELEMENT } from '../../keyspace/cells/elements.ts';
import { FLAGS_AT, Head, headFlag, isAbsentType, readHead } from '../../keyspace/rows/head.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { databaseOfHead, SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import { lacksSize, RowSizes, sizeOfRow } from '../../keyspace/rows/row-sizes.ts';
import { visitRows } from '../../repl/replica/slot-walk.ts';

/** The records that are read in one tick, which takes about a millisecond. A slot counts as several. */
const RECORDS_PER_TICK = 1_000;
const RECORDS_PER_SLOT = 16;

/** The collections that are measured after one scan of a slot. The next scan finds the others. */
const MAX_UNSIZED = 1_024;

interface Unsized {
  readonly key: Uint8Array;
  readonly generation: number;
}

export interface SizeScanDeps {
  readonly env: Pick<Env, 'timers' | 'log'>;
  readonly store: Store;
  readonly state: KeyspaceState;
  /** Called when a scan has changed the total. */
  counted(): void;
}

export class SizeScan {
  readonly sizes = new RowSizes(() => void this.run());
  private readonly deps: SizeScanDeps;
  private running: Promise<void> | undefined = undefined;
  private readonly life = new Lifetime();
  private records = 0;
  private lastFailure = '';

  constructor(deps: SizeScanDeps) {
    this.deps = deps;
  }

  get isRunning(): boolean {
    return this.running !== undefined;
  }

  /** Resolves when all slots are scanned. */
  run(): Promise<void> {
    return (this.running ??= this.scanAll());
  }

  async stop(): Promise<void> {
    this.life.end();
    await this.running;
  }

  private async scanAll(): Promise<void> {
    const { env } = this.deps;
    // The caller may be in the middle of a write.
    await tickEnd(env.timers);
    // A slot that becomes unscanned meanwhile is added at the end of the set, so this loop reaches it too.
    for (const slot of this.sizes.unscanned) {
      if (this.life.isOver) break;
      try {
        await this.scan(slot);
      } catch (error) {
        if (!isStorageError(error)) throw error;
        if (error.message !== this.lastFailure) {
          env.log.warn('failed to count some stored data, which maxmemory will not bound', { reason: error.message });
        }
        this.lastFailure = error.message;
      }
    }
    this.running = undefined;
  }

  private async scan(slot: number): Promise<void> {
    const { env, store, state } = this.deps;
    const { sizes } = this;
    const found = new Map<number, number>();
    const unsized: Unsized[] = [];
    sizes.beginScan(slot);
    const hasRows = state.counts.ofSlot(slot) > 0;
    if (hasRows) {
      await visitRows({ store, state, timers: env.timers }, slot, (key, head) => {
        this.records++;
        const database = databaseOfHead(key);
        if (isAbsentType(head.type) || database === SYSTEM_DATABASE) return true;
        found.set(database, (found.get(database) ?? 0) + sizeOfRow(key.length, head));
        if (lacksSize(head) && unsized.length < MAX_UNSIZED) {
          unsized.push({ key: copyOf(key), generation: head.generation });
        }
        return !this.life.isOver;
      });
    }
    sizes.endScan(found);
    this.deps.counted();
    for (const collection of unsized) await this.measure(collection);
    if (unsized.length > 0) sizes.rescan(slot);
    if (this.isTickOver(hasRows ? RECORDS_PER_SLOT : 1)) await tickEnd(env.timers);
  }

  private isTickOver(records: number): boolean {
    this.records += records;
    if (this.records < RECORDS_PER_TICK) return false;
    this.records = 0;
    return true;
  }

  private async measure(collection: Unsized): Promise<void> {
    const { env, store } = this.deps;
    const { key, generation } = collection;
    const steps = new CellElements(store, key, key.length, generation, () => {}).everyStep({ rests: true });
    let bytes = 0;
    let count = 0;
    try {
      while (!this.life.isOver) {
        try {
          if (!steps.next()) break;
        } catch (thrown) {
          if (!(thrown instanceof Miss)) throw thrown;
          await thrown.load();
          continue;
        }
        bytes += elementLength(steps.key, steps.value);
        if (steps.tag === ELEMENT) count++;
        if (this.isTickOver(1)) await tickEnd(env.timers);
      }
    } finally {
      steps.close();
    }
    if (!this.life.isOver) await this.storeSize(collection, bytes, count);
  }

  /** The collection had `count` elements of `bytes` in all when it was measured, and may have changed since. */
  private async storeSize({ key, generation }: Unsized, bytes: number, count: number): Promise<void> {
    const { store } = this.deps;
    const found = new Found();
    let outcome;
    while ((outcome = store.get(key, key.length, found)) === lookup.MISS) await store.fetch(key);
    if (outcome === lookup.ABSENT) return;
    const head = new Head();
    readHead(head, found.bytes, found.start, found.end);
    if (head.generation !== generation || !lacksSize(head)) return;
    const growth = count === 0 ? 1 : readCollectionHead(found.bytes, head.valueStart).count / count;
    const record = withEstimate(found.bytes.subarray(found.start, found.end), bytes * growth);
    // WAL replay would otherwise count the row a second time.
    record[FLAGS_AT] = (record[FLAGS_AT] as number) & ~headFlag.BORN;
    const batch = store.newBatch();
    batch.put(key, record);
    store.write(batch);
  }
}
