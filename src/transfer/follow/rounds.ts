/**
 * Follows a server that does not let itself be replicated, as managed services do: in rounds its keys are read by SCAN
 * and DUMP, what differs is written here, and what is gone there is deleted here. So this node is behind by up to a
 * round, and shows no single moment.
 */

import { sleep, messageOf } from '../../env.ts';
import { COMMON } from '../../rdb/format.ts';
import { restoreValue } from '../../rdb/payload.ts';
import { valueText } from '../../rdb/value-text.ts';
import { outcomeOf, wordsOf } from '../command-stream.ts';
import { EVERYTHING } from '../file-import.ts';
import { LocalStream } from '../local-stream.ts';
import { databasesOf, forEachKey, keysOf, readKeys, remoteLibraries, type RemoteKey } from '../remote-keys.ts';
import { RemoteServer, type ServerAddress } from '../remote-server.ts';
import { RowCommands } from '../row-commands.ts';
import { rowsOf } from '../row-parts.ts';
import type { FollowWorld } from './follow-world.ts';

const PAUSE_MS = 1_000;

export class RoundsFollower {
  readonly address: ServerAddress;
  /** Complete rounds, and how long the last one took. */
  rounds = 0;
  lastSeconds = 0;
  keys = 0;
  failure: string | undefined = undefined;
  private readonly world: FollowWorld;
  private isStopped = false;
  private running: Promise<void> = Promise.resolve();

  constructor(world: FollowWorld, address: ServerAddress) {
    this.world = world;
    this.address = address;
  }

  start(): void {
    this.running = this.run();
  }

  /** Ends with the round that is under way. */
  async stop(): Promise<void> {
    this.isStopped = true;
    await this.running;
  }

  private async run(): Promise<void> {
    const { env } = this.world.server;
    while (!this.isStopped) {
      const startMs = this.world.nowMs();
      try {
        const source = await RemoteServer.connect(env.network, this.address);
        try {
          await this.round(source);
        } finally {
          source.close();
        }
        this.rounds++;
        this.lastSeconds = (this.world.nowMs() - startMs) / 1000;
        this.failure = undefined;
      } catch (error) {
        const reason = messageOf(error);
        if (reason !== this.failure)
          env.log.warn('a round over the keys of the source has failed; the next one begins', { reason });
        this.failure = reason;
      }
      await sleep(env.timers, PAUSE_MS);
    }
  }

  private async round(source: RemoteServer): Promise<void> {
    const { server, dispatcher } = this.world;
    const { env } = server;
    const stream = new LocalStream(server, dispatcher);
    stream.client.isSource = true;
    const options = { replaces: true, isOfSource: true, tell: (what: string) => env.log.warn(what) };
    const sink = new RowCommands({ stream, env, options, format: () => COMMON });
    for (const code of await remoteLibraries(source)) await sink.library(code);
    const databases = new Set(await databasesOf(source));
    this.keys = 0;
    for (let database = 0; database < server.config.get('databases'); database++) {
      if (databases.has(database)) {
        await source.call('SELECT', String(database));
        for await (const keys of keysOf(source, EVERYTHING)) await this.copy(source, stream, sink, database, keys);
      } else if (server.keyspace.size(server.keyspace.physicalDatabase(database)) === 0) continue;
      await this.deleteOthers(source, stream, database, databases.has(database));
    }
    await sink.drain();
  }

  private async copy(
    source: RemoteServer,
    stream: LocalStream,
    sink: RowCommands,
    database: number,
    keys: readonly Uint8Array[],
  ): Promise<void> {
    const theirs = await readKeys(source, keys, () => this.world.server.env.clock.wallMs());
    this.keys += keys.length;
    for (const row of theirs) {
      const { key, payload, expiresAtMs } = row;
      if (payload === null || (await this.isSame(stream, database, row))) continue;
      const value = restoreValue(payload);
      if (value === undefined)
        throw new Error(`the payload of ${JSON.stringify(Buffer.from(key).toString())} cannot be read`);
      for (const part of rowsOf({ database, key, expiresAtMs, value })) await sink.row(part);
    }
    await sink.drain();
  }

  private async isSame(
    stream: LocalStream,
    database: number,
    { key, payload, expiresAtMs }: RemoteKey,
  ): Promise<boolean> {
    const ours = await stream.ask(database, [Buffer.from('DUMP'), key]);
    if (!(ours instanceof Uint8Array) || payload === null) return false;
    const deadline = Number(await stream.ask(database, [Buffer.from('PEXPIRETIME'), key]));
    const [a, b] = [restoreValue(ours), restoreValue(payload)];
    if (a === undefined || b === undefined || valueText(a) !== valueText(b)) return false;
    return Math.abs(Math.max(deadline, 0) - expiresAtMs) < PAUSE_MS;
  }

  private async deleteOthers(
    source: RemoteServer,
    stream: LocalStream,
    database: number,
    exists: boolean,
  ): Promise<void> {
    for await (const keys of stream.keys(database)) {
      const known = exists ? await forEachKey(source, keys, (key) => ['EXISTS', key]) : keys.map(() => 0);
      const gone = keys.filter((_, i) => known[i] === 0);
      if (gone.length > 0) await outcomeOf(stream, database, wordsOf(['UNLINK', ...gone]));
    }
  }
}
