/**
 * Reads the keys that may match a search query. It uses the ordinary read path (repl/reads/row-reader.ts), which also
 * checks whether the transaction that has locked a key has committed, and repairs outdated replicas.
 *
 * The fields of a large hash are read from this node's copy if that has the right version. Otherwise the whole hash is
 * fetched from a replica.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import { readFailureText } from '../../commands/errors-cluster.ts';
import { CommandError } from '../../commands/errors.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import { isLoaded, Miss } from '../../keyspace/rows/miss.ts';
import { INDEXED_DATABASE } from '../../keyspace/rows/row-key.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { rowNameOf } from '../../keyspace/rows/row-namer.ts';
import { View } from '../../keyspace/rows/view.ts';
import { GivenRows, modifiedOf } from '../../keyspace/state/given-rows.ts';
import { type Level, QUORUM } from '../../repl/coordinator/level.ts';
import type { RowReader } from '../../repl/reads/row-reader.ts';
import { tallyOf } from '../../repl/register/quorum.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { bytesOf, copyOf } from '../../util/bytes.ts';
import type { Client } from '../../dispatch/client.ts';
import type { Inspect } from '../service/query-run.ts';
import { Pacer } from '../../util/budget.ts';
import { type Env, tickEnd } from '../../env/env.ts';
import { Computing } from '../../keyspace/rows/offload.ts';

/**
 * How many keys are read at the same time. The number is limited because the values may be large, and each is examined
 * in the tick in which it arrives.
 */
const READS_AT_ONCE = 128;

/**
 * How many times the read of one hash may restart to load a block from the local disk. After that, the whole hash is
 * fetched from a replica.
 */
const MAX_LOADS = 64;

export interface KeyReadsDeps {
  readonly env: Pick<Env, 'timers'>;
  readonly keyspace: Keyspace;
  readonly view: Pick<ClusterView, 'self' | 'replicas'>;
  readonly reader: RowReader;
  /** Returns the deadline of a read that starts now. */
  deadlineMs(): number;
}

export interface KeyReadsOptions {
  readonly client: Client;
  readonly level: Level;
  /** The query's wall-clock time. Keys and fields whose expiry time is not later than this count as expired. */
  readonly nowMs: number;
}

export class KeyReads {
  private readonly deps: KeyReadsDeps;
  private readonly options: KeyReadsOptions;
  private readonly given = new GivenRows();
  private readonly view: View;
  private readonly pacer = new Pacer();
  private resting: Promise<void> | undefined = undefined;

  constructor(deps: KeyReadsDeps, options: KeyReadsOptions) {
    this.deps = deps;
    this.options = options;
    this.view = new View(deps.keyspace, deps.keyspace.store, this.given);
  }

  /**
   * Reads the keys, and returns the result of `inspect` for each. Rejects with a `CommandError` if any key cannot be
   * read.
   */
  async read<R>(keys: readonly ByteText[], inspect: Inspect<R>): Promise<readonly R[]> {
    const results: R[] = [];
    for (let at = 0; at < keys.length; at += READS_AT_ONCE) {
      const deadlineMs = this.deps.deadlineMs();
      const reads = keys.slice(at, at + READS_AT_ONCE).map((key) => this.readKey(key, inspect, deadlineMs));
      for (const result of await Promise.all(reads)) results.push(result);
    }
    return results;
  }

  private async readKey<R>(key: ByteText, inspect: Inspect<R>, firstDeadlineMs: number): Promise<R> {
    let deadlineMs = firstDeadlineMs;
    const { keyspace, view, reader } = this.deps;
    const { client, level } = this.options;
    const row = rowNameOf(keyspace.physicalDatabase(INDEXED_DATABASE), bytesOf(key), 0, key.length);
    const session = client.cluster.sessionAt(level);
    let usesOwnCopy = tallyOf(view.replicas(slotOfRow(row))).bitOf(view.self) !== 0;
    for (let loads = 0; ; loads++) {
      const read = await reader.readLater(row, {
        level,
        elements: usesOwnCopy ? 'here' : 'whole',
        deadlineMs,
        session,
      });
      if (read.kind !== 'done' && read.kind !== 'elsewhere') throw new CommandError(readFailureText(read.kind));
      let state = read.kind === 'done' ? read.state : undefined;
      if (this.pacer.isDue) state &&= copyOf(state);
      while (this.pacer.isDue) await this.rest();
      if (read.kind === 'elsewhere' || !reader.isHere(row, state)) {
        if (!usesOwnCopy) throw new CommandError(readFailureText('too-large'));
        usesOwnCopy = false;
        continue;
      }
      client.cluster.noteRead(row, modifiedOf(state), level !== QUORUM);
      try {
        return this.inspectState(row, state, key, inspect);
      } catch (thrown) {
        if (thrown instanceof Computing) {
          await thrown.load();
          deadlineMs = this.deps.deadlineMs();
          continue;
        }
        const isOfDisk = thrown instanceof Miss || isStorageError(thrown);
        if (!isOfDisk || !usesOwnCopy) throw thrown;
        usesOwnCopy = thrown instanceof Miss && (await isLoaded(thrown)) && loads < MAX_LOADS;
      }
    }
  }

  /** Lets other clients run. Many keys arrive in one tick, and all of them wait for the same pause. */
  private rest(): Promise<void> {
    return (this.resting ??= tickEnd(this.deps.env.timers).then(() => {
      this.resting = undefined;
      this.pacer.resume();
    }));
  }

  /** Calls `inspect` with a view that holds the given state of the key. Throws `Miss`. */
  private inspectState<R>(row: RowName, state: Uint8Array | undefined, key: ByteText, inspect: Inspect<R>): R {
    const { given, view } = this;
    given.clear();
    given.give(row, state);
    view.begin(INDEXED_DATABASE, this.options.nowMs);
    return inspect(view, view.row(bytesOf(key)), key);
  }
}
