/**
 * Serves one connection of a follower: the reply to PSYNC, the first copy unless it resumes, and then the stream.
 *
 * Invariant: the stored record has a checkpoint that the follower has confirmed. The bytes after it are not kept. A
 * follower that resumes gets other commands, which lead to the same keys, and so it gets a new replication id.
 */

import type { HostPort } from '../../config/cluster-options.ts';
import { mayReadAll } from '../../dispatch/acl/key-access.ts';
import type { Client } from '../../dispatch/client.ts';
import type { FollowerCounts, FollowerFacts, StreamOffset } from '../../dispatch/follower-control.ts';
import { isCommandFailure } from '../../dispatch/command-failure.ts';
import { messageOf, monotonicMs } from '../../env/env.ts';
import type { FeedDeps } from '../../features/change-feed/feed.ts';
import { FOLLOWER_SCOPE, type LogPlace, LogReader, LostPlace } from '../../features/change-feed/log-reader.ts';
import { bytesOf } from '../../util/bytes.ts';
import type { JobContext } from '../../util/jobs.ts';
import type { Abilities } from './abilities.ts';
import { ChangeStream, POLL_MS, type Round } from './change-stream.ts';
import { Confirmations, placeIn, type SentRound } from './confirmations.ts';
import { sendSized, sendUnsized } from './first-copy.ts';
import { Flushes } from './flushes.ts';
import { FollowerKeys, lossText } from './follower-keys.ts';
import { Disconnected, Output } from './output.ts';
import type { Checkpoint, FollowerRecord, Records } from './records.ts';
import { SourceReads } from './source-reads.ts';

const PING_MS = 1_000;

/** A change of the policies reaches all healthy members within this time. */
const SPREAD_MS = 2_000;

/** The offset at which a stream begins. Some tools take 0 for none, and do not acknowledge it. */
const FIRST_OFFSET = 1;

/** A tool that does not acknowledge its copy is taken to have read the end of it after this time. */
const READING_MS = 3_000;

export interface SessionDeps {
  readonly feed: FeedDeps;
  readonly records: Records;
  readonly counts: FollowerCounts;
}

export interface SessionStart {
  readonly client: Client;
  readonly address: HostPort;
  readonly abilities: Abilities;
  /** The commands that it may be sent, and is known to lack. */
  readonly lacking: readonly string[];
  readonly takesUnsizedFile: boolean;
  /** Whether it is neither Redis nor Valkey. */
  readonly isTool: boolean;
  /** It is stored already. */
  readonly record: FollowerRecord;
  /** Where the follower is, and the checkpoint before that if it may resume. */
  readonly from: StreamOffset;
  readonly checkpoint: Checkpoint | undefined;
}

export class Session {
  readonly start: SessionStart;
  private readonly deps: SessionDeps;
  private readonly job: JobContext;
  private readonly logs: LogReader;
  private readonly reads: SourceReads;
  private readonly flushes: Flushes;
  private readonly output: Output;
  private readonly keys: FollowerKeys;
  private readonly confirmations = new Confirmations();
  private rejected: readonly string[] = [];
  private isStreaming = false;
  private heard: { readonly bytes: number; readonly atMs: number };
  private pingedMs = 0;
  private failure: string | undefined = undefined;
  /** The last change of the record. Each waits for the one before it. */
  private saving: Promise<unknown> = Promise.resolve();

  constructor(deps: SessionDeps, start: SessionStart, job: JobContext) {
    this.deps = deps;
    this.start = start;
    this.job = job;
    const { feed, counts } = deps;
    const { server } = feed;
    this.logs = new LogReader(feed, FOLLOWER_SCOPE);
    this.reads = new SourceReads({ ...feed, job, abilities: start.abilities, onFailure: () => this.keepAlive() });
    this.flushes = new Flushes(server, this.reads, job);
    this.output = new Output({
      connection: start.client.connection,
      store: server.keyspace.store,
      job,
      counts,
      lacking: start.lacking,
      onLacking: (name) => this.reportRejection(name),
    });
    this.keys = new FollowerKeys((what) => this.reportLoss(what));
    this.heard = { bytes: 0, atMs: this.nowMs() };
  }

  get facts(): FollowerFacts {
    const { offset, completeAtMs } = this.confirmations;
    const { named, others } = this.keys.losses;
    const indexes = this.indexLosses();
    return {
      ...this.start.address,
      id: this.start.record.id,
      offset: offset ?? 0,
      sentOffset: this.output.offset,
      isOnline: offset !== undefined,
      silentSeconds: Math.floor((this.nowMs() - this.heard.atMs) / 1000),
      copiedKeys: this.keys.copied,
      lagMs: completeAtMs === undefined ? -1 : Math.ceil(this.nowMs() - completeAtMs),
      leftOut: named.length + others + indexes.length,
      leftOutText: [...named.map(lossText), ...indexes].join('; '),
      rejected: this.rejected,
    };
  }

  /** Resolves when the connection has ended. */
  async run(): Promise<void> {
    const { log } = this.deps.feed.server.env;
    const follower = this.start.record.address;
    try {
      await this.stream((await this.resume()) ?? (await this.copy()));
    } catch (error) {
      if (error instanceof LostPlace) this.confirmations.forget();
      const isExpected =
        error instanceof Disconnected ||
        error instanceof LostPlace ||
        isCommandFailure(error) ||
        this.job.signal.aborted;
      const reason = this.failure ?? messageOf(error);
      log[isExpected ? 'warn' : 'error']('a follower is disconnected', { event: 'link', follower, reason });
    }
    this.start.client.connection.close();
    await this.save({ finalOffset: this.output.offset }).catch((error: unknown) => {
      log.warn('the place of a follower could not be stored', { follower, reason: messageOf(error) });
    });
  }

  acknowledge(offset: number): void {
    if (this.isStreaming) this.confirmations.acknowledge(offset);
  }

  /** Called every second. It ends a connection that must not go on, and stores the follower's place. */
  async tick(): Promise<void> {
    const { config, following } = this.deps.feed.server;
    const { client } = this.start;
    // Until it has loaded its copy, a follower shows that it is alive by reading, or with empty lines.
    const { bytesIn, bytesOut } = client.connection.counters();
    const bytes = bytesIn + (this.confirmations.offset === undefined ? bytesOut : 0);
    if (bytes !== this.heard.bytes) this.heard = { bytes, atMs: this.nowMs() };
    if (this.nowMs() - this.heard.atMs > config.get('repl-timeout') * 1000) this.end('it was silent for repl-timeout');
    else if (!mayReadAll(client, 'psync')) this.end('its user may no longer read all keys');
    else if (following.isOn) this.end('this server now follows a source itself');
    else if (!this.deps.records.isRecording) this.end('the nodes no longer keep the changes for it');
    else if (client.connection.isOpen) await this.save({});
  }

  end(reason: string): void {
    this.failure ??= reason;
    this.start.client.connection.close();
  }

  /** Returns the place at which the stream goes on, or undefined if the follower has missed more than the logs supply. */
  private async resume(): Promise<LogPlace | undefined> {
    const { logs, reads, flushes, output } = this;
    const { checkpoint, from, record } = this.start;
    await flushes.readAll(this.deps.feed.peers);
    if (checkpoint?.flushDigest !== flushes.digest) return undefined;
    const place = placeIn(checkpoint);
    try {
      await reads.retrying(async () => logs.next(place, await logs.rosterFor(place), 1));
    } catch (error) {
      if (error instanceof LostPlace) return undefined;
      throw error;
    }
    output.offset = from.offset;
    this.keys.resumeWith(checkpoint.losses);
    this.rejected = checkpoint.rejected ?? [];
    await this.storeStart(place);
    await output.write(bytesOf(`+CONTINUE ${record.id}\r\n`));
    this.isStreaming = true;
    this.deps.counts.resumed++;
    this.logEvent('a follower has resumed');
    return place;
  }

  /** Returns the place at which the stream begins. */
  private async copy(): Promise<LogPlace> {
    const { reads, keys, output } = this;
    const { counts, feed } = this.deps;
    const { record, from, abilities, takesUnsizedFile } = this.start;
    counts.copies++;
    if (from.id !== '?') counts.notResumed++;
    const place = await this.firstPlace();
    output.offset = FIRST_OFFSET;
    await output.write(bytesOf(`+FULLRESYNC ${record.id} ${FIRST_OFFSET}\r\n`));
    this.logEvent('sending all keys to a follower');
    for (const loss of this.indexLosses()) this.reportLoss(loss);
    const send = takesUnsizedFile ? sendUnsized : sendSized;
    await send({ server: feed.server, reads, keys, output, abilities, beforeEnd: () => this.storeStart(place) });
    this.isStreaming = true;
    // Commands right behind the file's mark would hide it from the follower.
    if (takesUnsizedFile) await this.untilAcknowledged();
    this.logEvent('a follower has all keys, and now gets their changes', { keys: keys.copied });
    return place;
  }

  /** A member that has yet to hear of the first follower would count as one that has lost entries. */
  private async firstPlace(): Promise<LogPlace> {
    const untilMs = this.nowMs() + SPREAD_MS;
    for (;;) {
      const place = await this.reads.retrying(() => this.logs.start());
      const answered = place.witnesses?.length ?? 0;
      if (answered > this.deps.feed.peers.others().length || this.nowMs() > untilMs) return place;
      await this.job.sleep(POLL_MS);
    }
  }

  private async untilAcknowledged(): Promise<void> {
    for (let sentMs = this.nowMs(); this.confirmations.offset === undefined;) {
      if (this.output.check() > 0) sentMs = this.nowMs();
      if (this.start.isTool && this.nowMs() - sentMs > READING_MS) return;
      await this.job.sleep(POLL_MS);
    }
  }

  /** Must precede the bytes with which the follower adopts its new id, since the connection may break right after them. */
  private storeStart(place: LogPlace): Promise<void> {
    this.confirmations.startAt(this.sentRound({ place, completeAtMs: undefined }, this.output.offset));
    return this.reads.retrying(() => this.save({}));
  }

  private async stream(place: LogPlace): Promise<never> {
    const { job, logs, reads, flushes, keys, output } = this;
    const { server } = this.deps.feed;
    const { abilities } = this.start;
    const stream = new ChangeStream({ server, job, logs, reads, flushes, keys, output, abilities }, place);
    // The follower need not acknowledge the pings behind this offset.
    let changesEnd = output.offset;
    for (;;) {
      const { offset } = output;
      const round = await stream.round();
      if (output.offset > offset) {
        changesEnd = output.offset;
        output.add(['REPLCONF', 'GETACK', '*']);
      }
      this.confirmations.sent(this.sentRound(round, changesEnd));
      await this.keepAlive();
      await (round.hasMore ? job.rest() : job.sleep(POLL_MS));
    }
  }

  /** Must be called between commands. */
  private async keepAlive(): Promise<void> {
    if (this.isStreaming && this.nowMs() - this.pingedMs >= PING_MS) {
      this.pingedMs = this.nowMs();
      this.output.add(['PING']);
    }
    await this.output.flush();
  }

  private sentRound({ place, completeAtMs }: Omit<Round, 'hasMore'>, offset: number): SentRound {
    return {
      place,
      completeAtMs,
      offset,
      flushDigest: this.flushes.digest,
      losses: this.keys.losses,
      rejected: this.rejected,
    };
  }

  private save(end: Pick<FollowerRecord, 'finalOffset'>): Promise<void> {
    const saved = this.saving.then(() => {
      const { record, from } = this.start;
      const { checkpoint, offset } = this.confirmations;
      const seenMs = this.deps.feed.server.env.clock.wallMs();
      // A follower that has acknowledged anything has given up its earlier id.
      const obsolete = offset === undefined ? undefined : from.id;
      return this.deps.records.renew({ ...record, ...end, ...(checkpoint && { checkpoint }), seenMs }, obsolete);
    });
    this.saving = saved.catch(() => undefined);
    return saved;
  }

  private indexLosses(): string[] {
    return this.deps.feed.server.indexCatalog
      .saved()
      .map(({ name }) => `index ${JSON.stringify(name)}: no index is copied`);
  }

  private reportLoss(what: string): void {
    this.deps.feed.server.env.log.warn('a follower lacks some data', { follower: this.start.record.address, what });
  }

  private reportRejection(command: string): void {
    if (this.rejected.includes(command)) return;
    this.rejected = [...this.rejected, command];
    const fields = { event: 'link', follower: this.start.record.address, command };
    this.deps.feed.server.env.log.warn('a follower was sent a command that it lacks, so it misses writes', fields);
  }

  private logEvent(message: string, fields = {}): void {
    this.deps.feed.server.env.log.info(message, { event: 'link', follower: this.start.record.address, ...fields });
  }

  private nowMs(): number {
    return monotonicMs(this.deps.feed.server.env.clock);
  }
}
