/**
 * Finds the linked rows whose garbage the floor has passed, and has each tidied by an ordinary write
 * (links/crdt/garbage.ts). In a cluster, each slot is swept by the node that also expires its keys.
 */

import { latin1 } from '../util/bytes.ts';
import { garbageIndex } from '../keyspace/linked/link-index.ts';
import { DueWalk, type Ended } from '../keyspace/rows/deadline-index.ts';
import type { Keyspace } from '../keyspace/rows/keyspace.ts';
import { slotOfHead } from '../keyspace/rows/row-key.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import { msOfStamp } from '../keyspace/versions/hlc.ts';
import type { Hooked } from '../util/hooks.ts';
import { type SweptSlots, SWEPT_SLOTS } from '../dispatch/link-control.ts';

/** The number of index entries that one sweep looks at. */
const SWEPT_ROWS = 200;

/** Limits concurrent writes, so that they leave capacity for clients. */
const MAX_IN_FLIGHT = 256;

export class LinkSweeper {
  private readonly sweepsHook: Hooked<SweptSlots>;
  private readonly keyspace: Keyspace;
  private readonly tidy: (row: RowName) => Promise<unknown>;
  private readonly walk: DueWalk;
  private readonly inFlight = new Set<RowName>();

  /** `tidy` must not reject. */
  constructor(keyspace: Keyspace, tidy: (row: RowName) => Promise<unknown>) {
    this.sweepsHook = keyspace.hooks.use(SWEPT_SLOTS);
    this.keyspace = keyspace;
    this.tidy = tidy;
    this.walk = new DueWalk({ store: keyspace.store, state: keyspace.state, index: garbageIndex, most: SWEPT_ROWS });
  }

  private get sweeps(): SweptSlots | undefined {
    return this.sweepsHook.provider;
  }

  /** Starts to tidy some rows. Returns true if more are due. Rejects with an `EngineError`. */
  async sweep(): Promise<boolean> {
    const floorMs = msOfStamp(this.keyspace.centre.garbageFloor);
    if (floorMs === 0) return false;
    return await this.walk.sweep(
      floorMs,
      () => true,
      (key) => this.start(key),
    );
  }

  private start(key: Uint8Array): Ended {
    const { inFlight } = this;
    if (inFlight.size >= MAX_IN_FLIGHT) return 'stop';
    const row = latin1(key);
    if (inFlight.has(row) || this.sweeps?.(slotOfHead(key)) === false) return 'on';
    inFlight.add(row);
    void this.tidy(row).then(() => inFlight.delete(row));
    return 'on';
  }
}
