/** Deletes victims on a standalone node. In a cluster that is a replicated write (cluster-eviction.ts). */

import { isStorageError } from '../../engine/engine-error.ts';
import { type Env, sleep } from '../../env/env.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { databaseOfHead, keyOfHead } from '../../keyspace/rows/row-key.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { equalVersions } from '../../keyspace/versions/version.ts';
import type { RowTraits } from './evictable.ts';
import type { Victim } from './victims.ts';

/** The pause after a failed deletion, without which the evictor would spin while the store refuses writes. */
const FAILURE_PAUSE_MS = 10;

/** What the deletion of a victim needs from the node's `Eviction`. */
export interface RemovalHost {
  /** Whether the live row with this head key may be evicted at this moment. */
  mayEvict(head: Uint8Array, row: RowTraits): boolean;
  /** Called once for each row that this node has evicted. */
  evicted(head: Uint8Array): void;
}

export class LocalRemoval {
  private readonly keyspace: Keyspace;
  private readonly env: Pick<Env, 'clock' | 'timers'>;
  private readonly host: RemovalHost;
  private readonly view: View;

  /** `host.mayEvict` must be false once the node shares its rows. */
  constructor(keyspace: Keyspace, env: Pick<Env, 'clock' | 'timers'>, host: RemovalHost) {
    this.keyspace = keyspace;
    this.env = env;
    this.host = host;
    this.view = keyspace.newView();
  }

  /** A victim that cannot be deleted now is left to a later sample. */
  async remove(victims: readonly Victim[]): Promise<void> {
    try {
      const missed = victims.filter((victim) => !this.tryToRemove(victim));
      await Promise.all(missed.map(({ row }) => this.keyspace.store.fetch(Buffer.from(row, 'latin1'))));
      if (missed.every((victim) => this.tryToRemove(victim))) return;
    } catch (error) {
      if (!isStorageError(error)) throw error;
    }
    await sleep(this.env.timers, FAILURE_PAUSE_MS);
  }

  /** Returns false if the row is not in memory, or a long write or a paused script holds it. */
  private tryToRemove(victim: Victim): boolean {
    const { keyspace, view, host } = this;
    const head = Buffer.from(victim.row, 'latin1');
    view.begin(0, this.env.clock.wallMs());
    try {
      const row = view.row(keyOfHead(head), keyspace.logicalDatabase(databaseOfHead(head)));
      if (!equalVersions(row.mark, victim.modified) || !host.mayEvict(head, row.before)) return true;
      if (row.expired) keyspace.expire(head, row.before);
      if (!row.live) return true;
      view.remove(row);
      keyspace.commit(view);
    } catch (thrown) {
      if (thrown instanceof Miss) return false;
      throw thrown;
    }
    host.evicted(head);
    return true;
  }
}
