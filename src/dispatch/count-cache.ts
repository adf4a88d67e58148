/**
 * Stores the result of PFCOUNT in the HyperLogLog's header, as Redis does.
 *
 * PFCOUNT stays a read: it needs no majority for a write, and works on a full disk and while following a source. The
 * header is updated afterwards by a separate write, which may be left out and whose outcome no client learns.
 */

import { Args } from '../commands/args.ts';
import { CommandError } from '../commands/errors.ts';
import { CACHE_COUNT, cacheCount } from '../commands/strings/hyperloglog.ts';
import { type Env, monotonicMs, sleep } from '../env/env.ts';
import type { Keyspace } from '../keyspace/rows/keyspace.ts';
import { Miss } from '../keyspace/rows/miss.ts';
import type { Client, DataServer } from './client.ts';
import type { SharedRows } from './cluster/shared-rows.ts';
import { standInFor } from './no-connection.ts';
import type { Pause } from './pause.ts';

/** Writing 12 kB costs more than counting again, so a node does it only so often. */
const MAX_WRITES_PER_SECOND = 100;

/** The client's next command waits for the write, but no longer than this. */
const MAX_DELAY_MS = 50;

/** What it needs of the server. */
interface CountingServer extends DataServer {
  readonly env: Env;
  readonly keyspace: Keyspace;
  readonly rows: SharedRows | undefined;
  readonly pause: Pick<Pause, 'mode'>;
  readonly busy: { readonly isOn: boolean };
}

export class CountCache {
  private readonly server: CountingServer;
  private secondEndsMs = 0;
  private writes = 0;

  constructor(server: CountingServer) {
    this.server = server;
  }

  /** PFCOUNT has found that the header of this key is stale. */
  request(client: Client, key: Uint8Array): void {
    // The write would abort the client's own transaction.
    if (client.watched.length > 0) return;
    if (client.afterRead !== undefined || !this.mayWriteAgain()) return;
    const { env } = this.server;
    const { database } = client;
    const words = Args.of('pfdebug', CACHE_COUNT, key);
    const written = Promise.resolve()
      .then(() => this.write(client, database, words))
      .catch((error: unknown) =>
        env.log.debug('failed to store the cached cardinality of a HyperLogLog', { reason: String(error) }),
      );
    client.afterRead = Promise.race([written, sleep(env.timers, MAX_DELAY_MS)]).then(() => {
      client.afterRead = undefined;
    });
  }

  private mayWriteAgain(): boolean {
    const nowMs = monotonicMs(this.server.env.clock);
    if (nowMs >= this.secondEndsMs) [this.secondEndsMs, this.writes] = [nowMs + 1000, 0];
    return ++this.writes <= MAX_WRITES_PER_SECOND;
  }

  private async write(client: Client, database: number, words: Args): Promise<void> {
    const { server } = this;
    const { keyspace, rows, following, pause, busy } = server;
    if (following.isOn || pause.mode !== 'none' || busy.isOn || keyspace.store.refusal !== undefined) return;
    if (rows?.isShared === true) {
      // At a level below quorum the newest write wins, and this one must not displace a client's.
      if (rows.levels.isAlwaysQuorum(client))
        await rows.runUncounted(standInFor(server, { isResp3: false, database }), words);
      return;
    }
    const view = keyspace.newView();
    view.begin(database, server.env.clock.wallMs());
    try {
      cacheCount(view, words);
      keyspace.commit(view);
    } catch (thrown) {
      if (!(thrown instanceof Miss || thrown instanceof CommandError)) throw thrown;
    }
  }
}
