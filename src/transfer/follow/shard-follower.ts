/**
 * Follows one source: takes its RDB file, then applies its stream. Receiving and applying go on side by side, and a cut
 * link is taken up where it was.
 *
 * Invariant: after an error in what a full synchronization has brought nothing more is applied; it begins anew.
 */

import { formatHostPort } from '../../config/cluster-options.ts';
import { latin1 } from '../../bytes.ts';
import { sleep, messageOf } from '../../env.ts';
import { AofReader } from '../../rdb/aof-reader.ts';
import { FileWindow } from '../../rdb/file-window.ts';
import type { Outcome } from '../command-stream.ts';
import { LocalStream } from '../local-stream.ts';
import { type ServerAddress } from '../remote-server.ts';
import type { FollowWorld } from './follow-world.ts';
import { NoReplication, SourceLink, type StreamPlace } from './source-link.ts';
import { Spool } from './spool.ts';

const RETRY_MS = 1_000;
const ACKNOWLEDGE_MS = 1_000;

/** How often all commands under way are awaited, to know what is applied. */
const DRAIN_MS = 200;

/** Replies that leave open whether the command was run, or that it may succeed later: what follows may be wrong. */
const BROKEN = /^(?:UNCERTAIN|NOQUORUM|CLUSTERDOWN|TRYAGAIN|MISCONF|LOADING|BUSY|OOM|ERR too many requests)/;

/** Errors that are logged one by one. */
const MOST_LINES = 100;

export type Phase = 'connecting' | 'receiving' | 'loading' | 'following';

/** Another synchronization has begun, or this one must. */
class Superseded extends Error {}

export class ShardFollower {
  readonly address: ServerAddress;
  phase: Phase = 'connecting';
  isLinked = false;
  /** When something came last, and when the link was lost, in ms of the monotonic clock. */
  lastReadMs: number;
  downSinceMs: number;
  link: SourceLink | undefined = undefined;
  /** Bytes of the RDB file that were loaded. */
  loadedBytes = 0;
  loadStartMs = 0;
  refused = 0;
  /** Set if the source does not let itself be replicated. */
  readonly onRefused: (reason: string) => void;
  private readonly world: FollowWorld;
  private readonly name: string;
  private spool: Spool;
  /** Where the spool begins in the stream; undefined: there is no whole file yet. */
  private place: StreamPlace | undefined;
  private hasFile = false;
  /** The offset up to which everything is applied. */
  private applied = 0;
  private isInTransaction = false;
  private round = 0;
  private isStopped = false;
  private applying: Promise<void> = Promise.resolve();
  private running: Promise<void> = Promise.resolve();

  constructor(options: {
    readonly world: FollowWorld;
    readonly address: ServerAddress;
    readonly name: string;
    readonly place: StreamPlace | undefined;
    readonly onRefused: (reason: string) => void;
  }) {
    const { world, place } = options;
    this.world = world;
    this.address = options.address;
    this.name = options.name;
    this.onRefused = options.onRefused;
    this.spool = this.newSpool();
    this.lastReadMs = this.downSinceMs = world.nowMs();
    if (place === undefined) return;
    this.place = place;
    this.applied = place.offset;
    this.hasFile = true;
    this.phase = 'following';
  }

  get received(): number {
    return (this.place?.offset ?? 0) + this.spool.written;
  }

  get appliedOffset(): number {
    return this.applied;
  }

  start(): void {
    if (this.hasFile) this.applying = this.apply(this.round);
    this.running = this.run();
  }

  /** Stops receiving; resolves with where it is when all that was received is applied. */
  async stop(drains: boolean): Promise<StreamPlace | undefined> {
    this.isStopped = true;
    this.link?.close();
    await this.running;
    if (!drains) this.round++;
    this.spool.wake();
    await this.applying;
    this.spool.close();
    const isWhole = this.phase === 'following' && !this.isInTransaction && this.applied === this.received;
    return isWhole && this.place !== undefined ? { id: this.place.id, offset: this.applied } : undefined;
  }

  private newSpool(): Spool {
    return new Spool(this.world.server.env.disk, this.world.directory, this.name);
  }

  private async run(): Promise<void> {
    const { env } = this.world.server;
    let said = '';
    for (let attempt = 0; !this.isStopped; attempt++) {
      const link = this.newLink(attempt % 2 === 1);
      this.link = link;
      try {
        await link.open(
          this.hasFile && this.place !== undefined ? { id: this.place.id, offset: this.received } : undefined,
        );
        this.isLinked = true;
        if (said !== '')
          env.log.info('the source of this replica is reached again', { source: formatHostPort(this.address) });
        said = '';
        const beat = env.timers.every(ACKNOWLEDGE_MS, () => link.acknowledge(this.applied));
        await link.ended.finally(() => beat.cancel());
      } catch (error) {
        if (this.isStopped) break;
        const reason = messageOf(error);
        if (error instanceof NoReplication) {
          this.onRefused(reason);
          return;
        }
        if (this.isLinked) this.downSinceMs = this.world.nowMs();
        this.isLinked = false;
        if (reason !== said)
          env.log.warn('the link to the source of this replica is down; it is tried again', { reason });
        said = reason;
      } finally {
        link.close();
      }
      if (!this.hasFile) this.phase = 'connecting';
      await sleep(env.timers, RETRY_MS);
    }
    this.isLinked = false;
  }

  private newLink(takesDiskless: boolean): SourceLink {
    const { server } = this.world;
    const { disk, network, log } = server.env;
    const path = `${this.world.directory}/${this.name}.rdb`;
    const heard = (): void => {
      this.lastReadMs = this.world.nowMs();
    };
    return new SourceLink({
      network,
      address: this.address,
      listeningPort: server.port,
      takesDiskless,
      events: {
        begins: (place) => {
          log.info('a full synchronization begins', { source: formatHostPort(this.address), offset: place.offset });
          this.round++;
          this.hasFile = false;
          this.phase = 'receiving';
          this.place = place;
          this.spool.close();
          this.spool = this.newSpool();
          if (disk.exists(path)) disk.unlink(path);
          return disk.open(path, 'create');
        },
        received: (bytes) => {
          heard();
          this.hasFile = true;
          const { round } = this;
          this.applying = this.applying.then(() => this.load(path, bytes, round));
        },
        continues: (id) => {
          heard();
          if (id !== undefined && this.place !== undefined) this.place = { ...this.place, id };
        },
        stream: (bytes) => {
          heard();
          this.spool.append(bytes);
        },
      },
    });
  }

  /** Puts the file's data in place of what is here, and then applies the stream. */
  private async load(path: string, bytes: number, round: number): Promise<void> {
    if (round !== this.round) return;
    const { server } = this.world;
    this.phase = 'loading';
    this.loadedBytes = 0;
    this.loadStartMs = this.world.nowMs();
    try {
      await this.world.load({
        path,
        bytes,
        source: this,
        advance: (length) => {
          if (round !== this.round) throw new Superseded('another one has begun');
          this.loadedBytes += length;
        },
      });
      server.env.disk.unlink(path);
    } catch (error) {
      if (round === this.round) this.beginAnew(error);
      return;
    }
    this.applied = this.place?.offset ?? 0;
    await this.apply(round);
  }

  /** Nothing of what is here can be trusted: the next link asks for everything. */
  private beginAnew(error: unknown): void {
    const reason = messageOf(error);
    this.world.server.env.log.error('this replica has to begin anew', { reason });
    this.round++;
    this.hasFile = false;
    this.phase = 'connecting';
    this.link?.close();
  }

  private async apply(round: number): Promise<void> {
    this.phase = 'following';
    const { spool } = this;
    const window = new FileWindow(2 ** 18);
    const reader = new AofReader(window);
    const { server, dispatcher } = this.world;
    const stream = new LocalStream(server, dispatcher);
    stream.client.isSource = true;
    const base = this.applied;
    let drainedMs = this.world.nowMs();
    const drain = async (): Promise<void> => {
      await stream.drain();
      if (round === this.round) this.applied = base + window.position;
      drainedMs = this.world.nowMs();
    };
    try {
      while (round === this.round) {
        const words = reader.next();
        if (words !== undefined) {
          const busy = this.command(stream, words, drain, round);
          if (busy !== undefined) await busy;
          if (this.world.nowMs() - drainedMs > DRAIN_MS) await drain();
        } else if (spool.read < spool.written) window.filled(spool.take(window.room()));
        else {
          await drain();
          if (spool.read < spool.written) continue;
          if (this.isStopped) return;
          await spool.whenMore();
        }
      }
    } catch (error) {
      if (round === this.round) this.beginAnew(error);
    }
  }

  private command(
    stream: LocalStream,
    words: readonly Uint8Array[],
    drain: () => Promise<void>,
    round: number,
  ): Promise<void> | undefined {
    const name = latin1(words[0] ?? new Uint8Array(0)).toUpperCase();
    if (name === 'PING') return undefined;
    if (name === 'REPLCONF') return drain().then(() => this.link?.acknowledge(this.applied));
    if (name === 'MULTI') this.isInTransaction = true;
    else if (name === 'EXEC') this.isInTransaction = false;
    return stream.send(undefined, words, ({ error }: Outcome) => {
      if (error === undefined || round !== this.round) return;
      if (BROKEN.test(error)) this.beginAnew(`${name} has failed: ${error}`);
      else this.noteError(name, words, error);
    });
  }

  /** The source has run it, so it should work here, too. */
  private noteError(name: string, words: readonly Uint8Array[], error: string): void {
    if (++this.refused > MOST_LINES) return;
    const key = words[1] === undefined ? '' : latin1(words[1]).slice(0, 100);
    this.world.server.env.log.error('a command of the source was refused: compare the data', { name, key, error });
  }
}
