/**
 * REPLICAOF: makes this node, and in a cluster all of it, follow a Redis, a Valkey, or the masters of a Redis Cluster.
 *
 * Who is followed stands in `DIR/replicaof.json`, so it outlives a restart; after a clean stop also up to where
 * everything is applied, so that the stream is taken up there. After a crash nobody knows that, and it begins anew.
 */

import { localSink } from '../local-sink.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import { join, resolve } from 'node:path';
import { slotOf } from '../../cluster/slot.ts';
import type { Args } from '../../commands/args.ts';
import { CommandError } from '../../commands/errors.ts';
import { ErrorReply, type Reply } from '../../commands/reply.ts';
import { monotonicMs, type TlsIdentity, messageOf, sleep } from '../../env.ts';
import { COMMON } from '../../rdb/format.ts';
import type { Client } from '../../run/client.ts';
import type { Dispatcher } from '../../run/dispatch.ts';
import { isWrite } from '../../commands/command.ts';
import type { Server } from '../../run/server-state.ts';
import type { MigrateRequest, TransferControl } from '../../run/transfer-control.ts';
import { outcomeOf, wordsOf } from '../command-stream.ts';
import { EVERYTHING, FileImport } from '../file-import.ts';
import { LocalStream } from '../local-stream.ts';
import { migrateKeys } from '../migrate.ts';
import { type ServerAddress } from '../remote-server.ts';
import type { RowOptions } from '../row-sink.ts';
import { followFields } from './follow-fields.ts';
import type { FollowWorld } from './follow-world.ts';
import { RoundsFollower } from './rounds.ts';
import { ShardFollower } from './shard-follower.ts';
import type { StreamPlace } from './source-link.ts';
import { type ClusterShard, mastersOf } from './source-shards.ts';

const STATE_FILE = 'replicaof.json';

/** Between two tries to reach a source after a restart. */
const RETRY_MS = 1_000;

/** What the file has. */
interface Saved {
  readonly host: string;
  readonly port: number;
  /** A copy was being loaded: what is here is a part of it. */
  readonly isPartial?: boolean;
  readonly places?: readonly { readonly host: string; readonly port: number; readonly place: StreamPlace }[];
}

const READ_ONLY = "READONLY You can't write against a read only replica.";
const LOADING = 'LOADING Kvorum is loading the dataset in memory';

export interface TransferParts {
  readonly server: Server;
  readonly dispatcher: Pick<Dispatcher, 'execute' | 'table'>;
  /** How to reach a source with `tls-replication`; undefined: without TLS. */
  readonly tls: () => TlsIdentity | undefined;
}

export class Transfer implements TransferControl {
  private readonly parts: TransferParts;
  private readonly world: FollowWorld;
  private source: ServerAddress | undefined = undefined;
  private shards: ShardFollower[] = [];
  /** The slots of each master of a Redis Cluster; empty: there is only one source. */
  private slots = new Map<string, ClusterShard>();
  private rounds: RoundsFollower | undefined = undefined;
  /** Everything from before this node followed is gone. */
  private isFlushed = false;

  constructor(parts: TransferParts) {
    this.parts = parts;
    const { server, dispatcher } = parts;
    this.world = {
      server,
      dispatcher,
      directory: join(resolve(server.config.get('dir')), 'replication'),
      nowMs: () => monotonicMs(server.env.clock),
      load: (options) => this.load(options),
    };
  }

  /** Goes on following after a restart. */
  resume(): void {
    const saved = this.readState();
    if (saved === undefined) return;
    const { log } = this.parts.server.env;
    log.info('this node is a replica, and goes on following its source', { host: saved.host, port: saved.port });
    // If this run ends in a crash, the places are worth nothing.
    const { host, port, isPartial = false } = saved;
    this.writeState({ host, port, isPartial });
    this.begin(saved).catch((error: unknown) => log.error('the source cannot be followed', { reason: String(error) }));
  }

  async follow(host: string, port: number): Promise<void> {
    if (this.source?.host === host && this.source.port === port) return;
    const address = this.addressOf(host, port);
    // Whoever mistypes an address should hear of it before anything is given up.
    const shards = await mastersOf(this.parts.server.env.network, address).catch((error: unknown) => {
      throw new CommandError(`ERR ${messageOf(error)}`);
    });
    await this.end(false);
    this.writeState({ host, port });
    this.isFlushed = false;
    this.open(address, shards, []);
  }

  async leave(): Promise<void> {
    if (this.source === undefined) return;
    const { log } = this.parts.server.env;
    const isPartial = this.shards.some(({ phase }) => phase === 'loading') || (this.isFlushed && !this.isWhole);
    await this.end(!isPartial);
    this.removeState();
    this.parts.server.following.setHere(false);
    if (isPartial) {
      log.warn('REPLICAOF NO ONE came before the data were complete: what had come is deleted');
      await this.clear(undefined);
    } else log.info('this node follows nobody any more, and takes writes');
  }

  /** The node stops. */
  async stop(): Promise<void> {
    const { source } = this;
    if (source === undefined) return;
    const { shards, isWhole: wasWhole } = this;
    const places = await this.end(true);
    const known = shards.flatMap(({ address: { host, port } }, i) => {
      const place = places[i];
      return place === undefined ? [] : [{ host, port, place }];
    });
    const { host, port } = source;
    const isWhole = known.length === shards.length && known.length > 0;
    this.writeState(isWhole ? { host, port, places: known } : { host, port, isPartial: this.isFlushed && !wasWhole });
  }

  fields(): ReturnType<TransferControl['fields']> {
    if (this.source === undefined) return undefined;
    return followFields({ source: this.source, shards: this.shards, rounds: this.rounds, nowMs: this.world.nowMs() });
  }

  role(): Reply | undefined {
    if (this.source === undefined) return undefined;
    const state = this.isWhole ? 'connected' : this.shards.some(({ isLinked }) => isLinked) ? 'sync' : 'connect';
    const offset = this.shards[0]?.appliedOffset ?? -1;
    return ['slave', this.source.host, this.source.port, state, offset];
  }

  refusal(args: Args): ErrorReply | undefined {
    if (this.source === undefined) return undefined;
    const command = this.parts.dispatcher.table.resolve(args);
    if (command === undefined) return undefined;
    if (this.isFlushed && !this.isWhole && !command.flags.includes('loading')) return new ErrorReply(LOADING);
    return isWrite(command) && command.name !== 'exec' ? new ErrorReply(READ_ONLY) : undefined;
  }

  migrate(_client: Client, request: MigrateRequest): Promise<Reply> {
    const { server, dispatcher } = this.parts;
    return migrateKeys(server, dispatcher, request, this.parts.tls());
  }

  /** All that the source had when this node began to follow has come. */
  private get isWhole(): boolean {
    if (this.rounds !== undefined) return this.rounds.rounds > 0;
    return this.shards.length > 0 && this.shards.every(({ phase }) => phase === 'following');
  }

  private addressOf(host: string, port: number): ServerAddress {
    const { config } = this.parts.server;
    const tls = this.parts.tls();
    const user = config.get('masteruser');
    return { host, port, user, password: config.get('masterauth'), ...(tls === undefined ? {} : { tls }) };
  }

  private async begin({ host, port, places = [], isPartial = false }: Saved): Promise<void> {
    const address = this.addressOf(host, port);
    // Writes of clients are refused from now on, whether the source answers or not.
    this.source = address;
    this.parts.server.following.setHere(true);
    this.isFlushed = isPartial;
    const { env } = this.parts.server;
    for (;;) {
      try {
        const shards = await mastersOf(env.network, address);
        if (this.source === address) this.open(address, shards, places);
        return;
      } catch {
        await sleep(env.timers, RETRY_MS);
        if (this.source !== address) return;
      }
    }
  }

  private open(address: ServerAddress, masters: readonly ClusterShard[], places: NonNullable<Saved['places']>): void {
    this.source = address;
    this.parts.server.following.setHere(true);
    const { disk } = this.parts.server.env;
    disk.makeDirectory(this.world.directory);
    // Of a run that has crashed.
    for (const name of disk.list(this.world.directory)) disk.unlink(join(this.world.directory, name));
    this.slots = new Map(masters.map((master) => [formatHostPort(master), master]));
    const all = masters.length === 0 ? [{ host: address.host, port: address.port }] : masters;
    this.shards = all.map(({ host, port }, i) => {
      const at = { ...address, host, port };
      return new ShardFollower({
        world: this.world,
        address: at,
        name: `source-${i + 1}`,
        place: places.find((each) => each.host === host && each.port === port)?.place,
        onRefused: (reason) => this.followByRounds(at, reason),
      });
    });
    for (const shard of this.shards) shard.start();
  }

  private followByRounds(address: ServerAddress, reason: string): void {
    if (this.rounds !== undefined || this.source === undefined) return;
    const { log } = this.parts.server.env;
    log.warn('the source does not let itself be replicated: its keys are read in rounds, so this node lags behind', {
      reason,
    });
    this.shards = [];
    this.rounds = new RoundsFollower(this.world, address);
    this.rounds.start();
  }

  private async end(drains: boolean): Promise<(StreamPlace | undefined)[]> {
    const { shards, rounds } = this;
    const places = await Promise.all(shards.map((shard) => shard.stop(drains)));
    await rounds?.stop();
    this.source = undefined;
    this.shards = [];
    this.rounds = undefined;
    return places;
  }

  private async load({ path, bytes, source, advance }: Parameters<FollowWorld['load']>[0]): Promise<void> {
    const { server } = this.parts;
    const { disk, log, clock } = server.env;
    const own = this.slots.get(formatHostPort(source.address));
    const isFirst = !this.isFlushed;
    this.isFlushed = true;
    const { source: followed } = this;
    if (followed !== undefined) this.writeState({ host: followed.host, port: followed.port, isPartial: true });
    await this.clear(isFirst ? undefined : own);
    const options: RowOptions = { replaces: true, isOfSource: true, tell: (what) => log.warn(what) };
    const importing: { current?: FileImport } = {};
    const sink = localSink(this.parts, options, { format: () => importing.current?.format ?? COMMON, isNew: false });
    importing.current = new FileImport({ disk, sink, filter: EVERYTHING, tell: options.tell, advance });
    const startMs = monotonicMs(clock);
    await importing.current.run({ path, files: [{ path, bytes, kind: 'rdb' }], isAppendOnly: false });
    const { written, expired, leftOut } = sink.counts;
    const seconds = (monotonicMs(clock) - startMs) / 1000;
    const isLast = this.shards.every(({ phase, address }) => phase === 'following' || address === source.address);
    if (isLast && followed !== undefined) this.writeState({ host: followed.host, port: followed.port });
    log.info('the data of the source are here; its stream follows', { keys: written, expired, leftOut, seconds });
  }

  /** Deletes everything, or what is in these slots. */
  private async clear(own: ClusterShard | undefined): Promise<void> {
    const { server, dispatcher } = this.parts;
    const stream = new LocalStream(server, dispatcher);
    stream.client.isSource = true;
    const run = async (words: readonly (string | Uint8Array)[]): Promise<void> => {
      const all = wordsOf(words);
      const { error } = await outcomeOf(stream, 0, all);
      if (error !== undefined) throw new Error(`${String(words[0])}: ${error}`);
    };
    if (own === undefined) {
      await run(['FLUSHALL']);
      await run(['FUNCTION', 'FLUSH']);
      return;
    }
    for await (const all of stream.keys(0)) {
      const keys = all.filter((key) => own.has(slotOf(key, 0, key.length)));
      if (keys.length > 0) await run(['UNLINK', ...keys]);
    }
  }

  private get statePath(): string {
    return join(resolve(this.parts.server.config.get('dir')), STATE_FILE);
  }

  private readState(): Saved | undefined {
    const { disk, log } = this.parts.server.env;
    if (!disk.exists(this.statePath)) return undefined;
    const file = disk.open(this.statePath, 'read');
    try {
      const bytes = new Uint8Array(file.size());
      file.readSync(bytes, 0);
      return JSON.parse(Buffer.from(bytes).toString('utf8')) as Saved;
    } catch (error) {
      log.error(`${STATE_FILE} cannot be read: this node follows nobody`, { reason: String(error) });
      return undefined;
    } finally {
      file.close();
    }
  }

  private writeState(saved: Saved): void {
    const { disk } = this.parts.server.env;
    const half = `${this.statePath}.tmp`;
    if (disk.exists(half)) disk.unlink(half);
    const file = disk.open(half, 'create');
    try {
      file.writeSync(Buffer.from(JSON.stringify(saved)), 0);
      file.syncSync();
    } finally {
      file.close();
    }
    disk.rename(half, this.statePath);
  }

  private removeState(): void {
    const { disk } = this.parts.server.env;
    if (disk.exists(this.statePath)) disk.unlink(this.statePath);
  }
}
