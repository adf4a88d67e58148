/**
 * Follows a source that refuses PSYNC, as managed services do. Each round lists the keys of every master with SCAN, reads
 * them with DUMP, writes what differs, and deletes what is gone. So this node lags by up to a round, and does not show a
 * single moment of the source.
 */

import { equalBytes } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import { bytesOfWords, indexName } from '../index-words.ts';
import { type AskServer, remoteIndex, remoteIndexNames } from '../remote-indexes.ts';
import { RemoteError, type RemoteReply } from '../remote-server.ts';
import type { FollowDeps } from './follow-deps.ts';
import type { LocalCopy } from './local-copy.ts';
import { KeyCopier } from './key-copier.ts';
import type { Endpoint, SourceConnections } from './source-connections.ts';
import type { ClusterShard } from './source-shards.ts';

const KEYS_AT_ONCE = 500;

export class RoundsFollower {
  /** The number of complete rounds, and how long the last one took. */
  rounds = 0;
  lastSeconds = 0;
  /** Keys that the present round has read, or the last one. */
  keys = 0;
  /** The servers that the last round read. */
  sources: readonly Endpoint[] = [];
  private readonly deps: FollowDeps;
  private readonly connections: SourceConnections;
  private readonly copy: LocalCopy;
  private readonly copier: KeyCopier;
  private isCleared = false;
  /** The payload of FUNCTION DUMP that was restored last. */
  private functions: Uint8Array | undefined = undefined;
  /** The indexes that the source had in the last round. */
  private indexNames: readonly string[] = [];

  constructor(deps: FollowDeps, connections: SourceConnections, copy: LocalCopy) {
    this.deps = deps;
    this.connections = connections;
    this.copy = copy;
    this.copier = new KeyCopier(deps, connections);
  }

  /** Runs one round. Rejects if it fails. */
  async round(): Promise<void> {
    const { connections, copier } = this;
    const startMs = this.deps.nowMs();
    const masters = await connections.masters(this.sources);
    const sources = (this.sources = masters.length === 0 ? [connections.seed] : masters);
    copier.source.setMasters(masters);
    const [about] = await connections.pipeline(sources[0] as Endpoint, 0, [['INFO', 'kvorum']]);
    copier.isSourceKvorum = String(about).includes('kvorum_version');
    const databases: number[][] = [];
    for (const source of sources) databases.push(await this.databasesOf(source));
    if (!this.copy.isComplete && !this.isCleared) await this.copy.clear();
    this.isCleared = true;
    await this.copyFunctions(sources[0] as Endpoint);
    await this.copyIndexes(sources[0] as Endpoint);
    this.keys = 0;
    for (const [i, source] of sources.entries()) {
      for (const database of databases[i] ?? []) await this.copyDatabase(source, database);
    }
    for await (const { database, keys } of copier.localKeys()) await copier.removeMissing(database, keys);
    // A key that moved to a master which had been listed already was missed, so such a round does not count.
    if (masters.length > 0 && !isSameLayout(masters, await connections.masters(sources))) return;
    await this.copy.complete();
    this.rounds++;
    this.lastSeconds = (this.deps.nowMs() - startMs) / 1000;
  }

  private async databasesOf(source: Endpoint): Promise<number[]> {
    if (this.copier.isSourceKvorum) return await this.probeDatabases(source);
    const text = String(await this.connections.call(source, 0, ['INFO', 'keyspace']));
    // Database 0 is always listed, since a proxy may leave this section empty.
    return [...new Set([0, ...[...text.matchAll(/^db(\d+):/gm)].map(([, number]) => Number(number))])];
  }

  /** INFO at a node of Kvorum omits a database whose keys are all on other nodes. */
  private async probeDatabases(source: Endpoint): Promise<number[]> {
    const found = [0];
    for (let database = 1; ; database++) {
      const [selected, size] = await this.connections.pipeline(source, 0, [
        ['SELECT', database],
        ['DBSIZE'],
        ['SELECT', 0],
      ]);
      if (selected instanceof RemoteError) return found;
      if (size !== 0) found.push(database);
    }
  }

  private async copyFunctions(source: Endpoint): Promise<void> {
    const [payload] = await this.connections.pipeline(source, 0, [['FUNCTION', 'DUMP']]);
    // Servers before Redis 7 have no functions, and some services hide them.
    if (payload instanceof RemoteError || !(payload instanceof Buffer)) return;
    if (this.functions !== undefined && equalBytes(payload, this.functions)) return;
    await this.copier.run(0, ['FUNCTION', 'RESTORE', payload, 'FLUSH']);
    this.functions = payload;
  }

  private async copyIndexes(source: Endpoint): Promise<void> {
    const { indexes } = this.copy;
    const ask: AskServer = async (...words) =>
      (await this.connections.pipeline(source, 0, [bytesOfWords(words)]))[0] ?? null;
    const unlessRefused = async (what: string, work: () => Promise<void>): Promise<void> => {
      try {
        await work();
      } catch (error) {
        if (!(error instanceof RemoteError)) throw error;
        indexes.fail(`the source refuses to ${what}: ${error.message}`);
      }
    };
    await unlessRefused('list its indexes', async () => {
      const names = await remoteIndexNames(ask);
      for (const name of this.indexNames) if (!names.includes(name)) await indexes.drop(name);
      this.indexNames = names;
    });
    for (const name of this.indexNames) {
      await unlessRefused(`describe ${indexName(name)}`, async () => indexes.put(await remoteIndex(ask, name)));
    }
  }

  private async copyDatabase(source: Endpoint, database: number): Promise<void> {
    let cursor = '0';
    do {
      const reply = await this.connections.call(source, database, ['SCAN', cursor, 'COUNT', KEYS_AT_ONCE]);
      const [next, keys] = Array.isArray(reply) ? (reply as readonly RemoteReply[]) : [];
      if (!Array.isArray(keys)) throw new Error(`${formatHostPort(source)} did not answer SCAN with keys`);
      cursor = String(next);
      if (keys.length > 0) await this.copier.copy(database, keys as Buffer[], this.copy.isComplete);
      this.keys += keys.length;
    } while (cursor !== '0');
  }
}

function isSameLayout(before: readonly ClusterShard[], after: readonly ClusterShard[]): boolean {
  if (before.length !== after.length) return false;
  return before.every((master) => {
    const now = after.find(({ host, port }) => host === master.host && port === master.port);
    for (let slot = 0; slot < SLOT_COUNT; slot++) if (now?.has(slot) !== master.has(slot)) return false;
    return true;
  });
}
