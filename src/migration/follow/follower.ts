/**
 * Follows one source for as long as REPLICAOF is in force, and decides what happens after an error.
 *
 * ```
 * PSYNC ── refused ──────────────▶ rounds, until the source accepts PSYNC
 *       ── an error that may pass ▶ a new copy
 *       ── cannot be applied ─────▶ stopped, until the operator acts
 * ```
 */

import { join } from 'node:path';
import { formatHostPort } from '../../config/cluster-options.ts';
import { messageOf } from '../../env/env.ts';
import { outcomeOf, wordsOf } from '../command-stream.ts';
import type { ServerAddress } from '../remote-server.ts';
import type { DirectiveCheck } from './directives.ts';
import { CannotApply, failureOf, type FollowDeps, NoReplication, sourceStream, Wakeup } from './follow-deps.ts';
import type { LocalCopy } from './local-copy.ts';
import type { FollowState, SavedPlace } from './follow-state.ts';
import { IndexCopier } from './index-copier.ts';
import { RoundsFollower } from './rounds.ts';
import { type Endpoint, SourceConnections } from './source-connections.ts';
import { acceptsPsync } from './source-feed.ts';
import { StreamFollower } from './stream-follower.ts';

/** The pause after an error, and between two rounds. */
const PAUSE_MS = 1_000;

/** How often a source that has refused PSYNC is asked again. */
const PROBE_MS = 5_000;

export interface FollowerOptions {
  readonly deps: FollowDeps;
  /** With the credentials that are configured now. */
  address(): ServerAddress;
  readonly state: FollowState;
  readonly directives: DirectiveCheck;
  /** Called when `isPartial` or `isComplete` has changed; it must store them. */
  changed(): void;
  /** Rejects unless this node is still the one that follows for its cluster. */
  confirm(): Promise<void>;
  /** Whether `confirm` has succeeded recently enough for this node to write. */
  hasLease(): boolean;
}

export class Follower implements LocalCopy {
  readonly source: Endpoint;
  readonly indexes: IndexCopier;
  isPartial: boolean;
  isComplete: boolean;
  /** Following has stopped with an error, and does not continue by itself. */
  isHalted = false;
  /** At most one of them is set. */
  stream: StreamFollower | undefined = undefined;
  rounds: RoundsFollower | undefined = undefined;
  /** Where a later run can resume; known before the start and after `finish`. */
  places: readonly SavedPlace[] | undefined;
  private readonly options: FollowerOptions;
  private readonly deps: FollowDeps;
  private readonly wakeup = new Wakeup();
  private connections: SourceConnections | undefined = undefined;
  /** The masters that were followed last. They are asked if the address that the operator gave is down. */
  private known: readonly Endpoint[] = [];
  private lastError: string | undefined = undefined;
  private leaseError: string | undefined = undefined;
  private isEnding = false;
  private isAborted = false;
  private running: Promise<void> = Promise.resolve();

  constructor(options: FollowerOptions) {
    const { host, port, isPartial = false, isComplete = false, streams } = options.state;
    this.options = options;
    this.deps = options.deps;
    this.source = { host, port };
    this.indexes = new IndexCopier(options.deps);
    this.isPartial = isPartial;
    this.isComplete = isComplete;
    this.places = streams;
  }

  get isCompared(): boolean {
    return this.options.state.isCompared === true;
  }

  get isUp(): boolean {
    if (this.rounds !== undefined) return this.rounds.rounds > 0 && this.lastError === undefined;
    return this.stream?.isUp === true && this.leaseError === undefined;
  }

  /** Why the link is down; undefined if it is up, or no reason is known. */
  get failure(): string | undefined {
    return this.isUp ? undefined : (this.stream?.failure ?? (this.stream && this.leaseError) ?? this.lastError);
  }

  start(): void {
    this.running = this.run();
  }

  /**
   * Stops receiving, and applies what was received. If that fails, `isHalted` is set. `completesRound`: a round that is
   * in progress runs to its end.
   */
  async finish(completesRound: boolean): Promise<void> {
    this.isEnding = true;
    this.stream?.finish();
    if (!completesRound || this.rounds === undefined || !this.isComplete) this.connections?.close();
    this.wakeup.wake();
    await this.running;
  }

  /** Stops without applying anything more. */
  async abort(): Promise<void> {
    this.isAborted = true;
    this.stream?.abort();
    await this.finish(false);
  }

  halt(reason: string): void {
    this.isHalted = true;
    this.lastError = reason;
    this.places = undefined;
    const source = formatHostPort(this.source);
    const remedy = 'REPLICAOF with the same address makes a new copy; REPLICAOF NO ONE keeps the data as it is';
    this.deps.server.env.log.error('stopped following the source', { source, reason, remedy });
  }

  async clear(): Promise<void> {
    await this.options.confirm();
    this.isPartial = true;
    this.isComplete = false;
    this.options.changed();
    // This time it tells the other members that the data is partial.
    await this.options.confirm();
    await clearData(this.deps, this.indexes);
  }

  async complete(): Promise<void> {
    if (!this.isComplete) {
      this.isPartial = false;
      this.isComplete = true;
      this.options.changed();
      // It tells the other members. If that fails, the next periodic confirmation does.
      await this.options.confirm().catch(() => undefined);
    }
    this.lastError = undefined;
  }

  async untilWritable(): Promise<void> {
    while (!this.options.hasLease()) {
      try {
        await this.options.confirm();
        this.leaseError = undefined;
      } catch (error) {
        if (this.isEnding) throw error;
        this.leaseError = messageOf(error);
        await this.pause();
      }
    }
    this.leaseError = undefined;
  }

  private async run(): Promise<void> {
    while (!this.isEnding) {
      const connections = (this.connections = new SourceConnections(this.deps, this.options.address()));
      try {
        await this.options.confirm();
        const refusedBy = await this.followStream(connections);
        if (refusedBy !== undefined) await this.followRounds(connections, refusedBy);
      } catch (error) {
        if (error instanceof CannotApply) {
          this.halt(error.message);
          return;
        }
        if (!this.isEnding) this.note('cannot follow the source; retrying', error);
        await this.pause();
      } finally {
        connections.close();
        this.rounds = undefined;
      }
    }
  }

  /** Returns the master that refuses PSYNC; undefined if it has ended for another reason. */
  private async followStream(connections: SourceConnections): Promise<ServerAddress | undefined> {
    const { deps, places } = this;
    const start = places === undefined ? { masters: await connections.masters(this.known) } : { places };
    // A restart forgets what CONFIG SET has changed.
    await this.options.directives.compare(connections, start.masters ?? start.places, this.isCompared);
    if (this.isEnding) return undefined;
    // The source may have few connections to spare.
    connections.disconnect();
    this.emptyDirectory();
    this.places = undefined;
    if (places !== undefined) this.lastError = undefined;
    const stream = (this.stream = new StreamFollower(deps, connections.seed, this, start));
    try {
      this.places = await stream.run();
      return undefined;
    } catch (error) {
      if (this.isAborted) return undefined;
      // No new copy will repair what was left out.
      if (this.isEnding) throw new CannotApply(messageOf(error));
      if (!(error instanceof NoReplication)) throw error;
      const reason = error.message;
      deps.server.env.log.warn(
        'the source refuses PSYNC; scanning its keys repeatedly instead, so this node will lag',
        {
          reason,
        },
      );
      return stream.feeds.find(({ refusal }) => refusal === error)?.address;
    } finally {
      this.stream = undefined;
      this.known = stream.cluster?.masters ?? [];
    }
  }

  /** Returns when the master accepts PSYNC, or following ends. */
  private async followRounds(connections: SourceConnections, refusedBy: ServerAddress): Promise<void> {
    const { deps } = this;
    const rounds = (this.rounds = new RoundsFollower(deps, connections, this));
    const probe = { atMs: deps.nowMs() + PROBE_MS, isAccepted: false };
    while (!this.isEnding && !probe.isAccepted) {
      try {
        await this.options.confirm();
        await rounds.round();
      } catch (error) {
        if (error instanceof CannotApply) throw error;
        if (!this.isEnding) this.note('a round over the keys of the source has failed; retrying', error);
      }
      if (!this.isEnding && deps.nowMs() >= probe.atMs) {
        probe.atMs = Number.POSITIVE_INFINITY;
        const master = rounds.sources.find(({ host, port }) => host === refusedBy.host && port === refusedBy.port);
        const { host, port } = master ?? rounds.sources[0] ?? refusedBy;
        // It runs beside the rounds, since a proxy may never answer.
        void acceptsPsync(deps, { ...refusedBy, host, port }).then((isAccepted) => {
          probe.isAccepted = isAccepted;
          probe.atMs = deps.nowMs() + PROBE_MS;
        });
      }
      await this.pause();
    }
    if (probe.isAccepted) deps.server.env.log.info('the source accepts PSYNC now: making a new copy');
  }

  private note(what: string, error: unknown): void {
    const reason = messageOf(error);
    if (reason !== this.lastError) this.deps.server.env.log.warn(what, { reason });
    this.lastError = reason;
  }

  private async pause(): Promise<void> {
    if (this.isEnding) return;
    const timer = this.deps.server.env.timers.after(PAUSE_MS, this.wakeup.wake);
    await this.wakeup.wait();
    timer.cancel();
  }

  /** Removes the files that a crash has left. */
  private emptyDirectory(): void {
    const { directory, server } = this.deps;
    const { disk } = server.env;
    disk.makeDirectory(directory);
    for (const name of disk.list(directory)) disk.unlink(join(directory, name));
  }
}

/** Deletes all keys and functions, and keeps the definitions of the indexes. */
export async function clearData(deps: FollowDeps, indexes = new IndexCopier(deps)): Promise<void> {
  const stream = sourceStream(deps);
  await indexes.keepThrough(async () => {
    for (const words of [['FLUSHALL'], ['FUNCTION', 'FLUSH']]) {
      const { error } = await outcomeOf(stream, 0, wordsOf(words));
      if (error !== undefined) throw failureOf(`${words.join(' ')} failed`, error);
    }
  });
}
