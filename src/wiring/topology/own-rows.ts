/** Checks and clears a node's local data before it forms a cluster with other nodes. */

import type { Engine } from '../../engine/engine.ts';
import { EngineError } from '../../engine/engine-error.ts';
import type { Env } from '../../env/env.ts';
import { MAX_STATE_BYTES } from '../../keyspace/state/row-state.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import { DATABASES_KEY, FLUSH_KEY, type KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { localKey } from '../../keyspace/rows/row-key.ts';
import { findLargeRow } from '../../repl/topology/large-rows.ts';

/** Whether there is any key in any database, expired or not. */
export function hasRows({ counts }: KeyspaceState): boolean {
  for (let database = 0; database < 256; database++) if (counts.total(database) > 0) return true;
  return false;
}

export class OwnRows {
  private readonly env: Env;
  private readonly engine: Engine;
  private readonly state: KeyspaceState;
  private readonly keyspace: Keyspace;

  constructor(options: { env: Env; engine: Engine; state: KeyspaceState; server: { keyspace: Keyspace } }) {
    this.env = options.env;
    this.engine = options.engine;
    this.state = options.state;
    this.keyspace = options.server.keyspace;
  }

  exist(): boolean {
    return hasRows(this.state);
  }

  /** Returns the reason why this node's rows cannot be replicated, or undefined if they can. */
  async whyAlone(): Promise<string | undefined> {
    return this.whySwapped() ?? (await this.whyTooLarge());
  }

  /** Returns a reason if SWAPDB was used. Rows are named by physical database, and the mapping is not replicated. */
  whySwapped(): string | undefined {
    const swapped = [...this.state.databases].flatMap((place, database) => (place === database ? [] : [database]));
    if (swapped.length === 0) return undefined;
    return (
      `SWAPDB has exchanged databases ${swapped.join(', ')}, which other nodes cannot know: exchange them back, or start ` +
      'this node on a restored backup (kvorum backup --server, kvorum restore), which has them in their places'
    );
  }

  /** Returns a reason if a string is too large for other nodes to fetch. */
  private async whyTooLarge(): Promise<string | undefined> {
    const { engine, env, keyspace } = this;
    const large = await findLargeRow({ store: engine, timers: env.timers, keyspace }, MAX_STATE_BYTES);
    if (large === undefined) return undefined;
    const { key, database, bytes } = large;
    const limit = `more than the ${MAX_STATE_BYTES} that can pass between nodes`;
    return `key ${JSON.stringify(key.slice(0, 100))} of database ${database} has ${bytes} bytes, ${limit}; delete or shorten it; a string can also be written again, which stores it in pieces`;
  }

  /** Deletes all tombstones and flush markers, and undoes any SWAPDB. */
  async clear(): Promise<void> {
    const { engine, state } = this;
    // A node that refuses writes must fail here, and not join.
    if (engine.isFull) throw new EngineError('refused', 'the disk is full');
    // A flush would delay the join of a new node by the start of a thread.
    if (engine.lastSequence === 0 && engine.refusal === undefined) return;
    const batch = engine.newBatch();
    batch.deleteRange(Uint8Array.of(0, 0), localKey(''));
    batch.delete(FLUSH_KEY);
    batch.delete(DATABASES_KEY);
    engine.write(batch);
    state.flushMarks.fill(0);
    state.databases.set(state.databases.map((_, database) => database));
    await engine.flush();
    // The flush has discarded the first WAL, at which the cluster's archive would otherwise begin.
    await engine.retention.moveOrigin();
  }
}
