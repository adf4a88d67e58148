/**
 * What following a Redis Cluster needs beyond one stream for each master: it sorts out the commands that cannot be applied
 * as they are (moving-slots.ts), reads stale keys again, and watches the list of masters.
 */

import { retryMs } from '../../background/retry.ts';
import { latin1 } from '../../util/bytes.ts';
import { SLOT_COUNT, slotOf } from '../../schema/slot.ts';
import { Args } from '../../commands/args.ts';
import { keyIndexes } from '../../commands/table.ts';
import { messageOf } from '../../env/env.ts';
import { wordsOf } from '../command-stream.ts';
import type { ServerAddress } from '../remote-server.ts';
import { CannotApply, type FollowDeps } from './follow-deps.ts';
import { KeyCopier } from './key-copier.ts';
import { MovingSlots } from './moving-slots.ts';
import type { ReceivedStream, SourceCommand } from './received-stream.ts';
import { impatient, SourceConnections } from './source-connections.ts';
import type { SourceFeed } from './source-feed.ts';
import type { ClusterShard } from './source-shards.ts';

const KEYS_AT_ONCE = 500;

/** Slots that become held once the streams are applied up to these offsets. */
interface Settlement {
  readonly slots: MovingSlots<SourceFeed>;
  readonly holders: ReadonlyMap<number, SourceFeed>;
  readonly offsets: readonly { readonly feed: SourceFeed; readonly stream: ReceivedStream; readonly offset: number }[];
}

export class ClusterSource {
  slots = new MovingSlots<SourceFeed>();
  /** The masters, as the cluster reported them last. */
  masters: readonly ClusterShard[];
  /** Why the list of masters, or stale keys, could not be read the last time. */
  watchFailure: string | undefined = undefined;
  readFailure: string | undefined = undefined;
  private readonly deps: FollowDeps;
  private readonly watching: SourceConnections;
  private readonly reading: SourceConnections;
  private readonly copier: KeyCopier;
  private settlement: Settlement | undefined = undefined;
  private retryAtMs = 0;

  constructor(deps: FollowDeps, seed: ServerAddress, masters: readonly ClusterShard[]) {
    this.deps = deps;
    this.watching = new SourceConnections(impatient(deps), seed);
    this.reading = new SourceConnections(deps, seed);
    this.copier = new KeyCopier(deps, this.reading);
    this.masters = masters;
    this.copier.source.setMasters(masters);
  }

  get hasStale(): boolean {
    return this.slots.staleKeys > 0 || this.slots.staleSlots.size > 0;
  }

  /** A full copy begins: each slot is held by its present master. */
  reset(feeds: readonly SourceFeed[]): void {
    this.slots = new MovingSlots();
    this.readFailure = undefined;
    for (const feed of feeds) {
      const master = this.masters.find((each) => isAt(feed, each));
      if (master !== undefined) this.slots.hold(feed, (slot) => master.has(slot));
    }
  }

  /** The command to apply in place of this one; undefined if there is none. */
  route(feed: SourceFeed, command: SourceCommand): SourceCommand | undefined {
    const { name, database, words } = command;
    if (name === 'FUNCTION') return repeatable(command);
    const dropped = droppedSlots(command);
    if (dropped !== undefined) this.slots.markDropped(feed, dropped);
    // The other CLUSTER commands keep a replica informed about a slot migration.
    if (dropped !== undefined || name === 'CLUSTER') return undefined;
    const args = Args.ofList(words);
    const known = this.deps.dispatcher.table.resolve(args);
    const keys = known === undefined ? [] : keyIndexes(known, args).map((i) => words[i] as Uint8Array);
    if (this.slots.holds(feed, keys)) return command;
    this.slots.markStale({ database, keys });
    const other = targetDatabaseOf(command);
    if (other !== undefined) this.slots.markStale({ database: other, keys });
    return undefined;
  }

  /** Reads some stale keys again. Returns false if there are none, or the source cannot be read now. */
  async refreshSome(): Promise<boolean> {
    if (!this.hasStale || this.deps.nowMs() < this.retryAtMs) return false;
    try {
      await this.refresh();
      this.readFailure = undefined;
      return true;
    } catch (error) {
      if (error instanceof CannotApply) throw error;
      const reason = `cannot read the keys of a slot that has moved: ${messageOf(error)}`;
      if (reason !== this.readFailure) this.deps.server.env.log.warn(`${reason}; retrying`);
      this.readFailure = reason;
      this.retryAtMs = this.deps.nowMs() + retryMs.OUTAGE;
      return false;
    }
  }

  /** Reads stale keys again until there are none. Rejects if the source cannot be read. */
  async refreshAll(): Promise<void> {
    while (this.hasStale) await this.refresh();
  }

  /** Reads the list of masters, and prepares contested slots to be held again. Never rejects. */
  async watch(feeds: readonly SourceFeed[]): Promise<void> {
    try {
      const masters = await this.watching.masters(feeds.map(({ address }) => address));
      if (masters.length === 0) throw new Error('the source is no longer a cluster');
      this.masters = masters;
      this.watchFailure = undefined;
      this.copier.source.setMasters(masters);
    } catch (error) {
      const reason = `cannot read the list of masters: ${messageOf(error)}`;
      if (reason !== this.watchFailure) this.deps.server.env.log.warn(`${reason}; retrying`);
      this.watchFailure = reason;
      return;
    }
    const isSteady = this.isFollowedBy(feeds) && feeds.every((feed) => feed.isLinked && feed.stream?.isLoaded === true);
    // A slot that cannot be settled stays contested, which is slower but just as correct.
    if (isSteady && this.settlement === undefined) this.settlement = await this.survey(feeds).catch(() => undefined);
  }

  /** Whether there is exactly one feed for each master. */
  isFollowedBy(feeds: readonly SourceFeed[]): boolean {
    const { masters } = this;
    return masters.length === feeds.length && masters.every((master) => feeds.some((feed) => isAt(feed, master)));
  }

  /** To be called when all commands that were handed out are applied. */
  settle(feeds: readonly SourceFeed[]): void {
    const { settlement, slots } = this;
    if (settlement === undefined) return;
    const { offsets, holders } = settlement;
    const isValid =
      settlement.slots === slots &&
      offsets.length === feeds.length &&
      offsets.every(({ feed, stream }) => feeds.includes(feed) && feed.stream === stream);
    if (isValid && offsets.some(({ stream, offset }) => stream.applied < offset)) return;
    if (isValid) for (const [slot, feed] of holders) slots.settle(slot, feed);
    this.settlement = undefined;
  }

  close(): void {
    this.watching.close();
    this.reading.close();
  }

  private async refresh(): Promise<void> {
    const { slots, copier } = this;
    const stale = slots.someStale(KEYS_AT_ONCE);
    if (stale !== undefined) {
      await copier.copy(stale.database, stale.keys, false);
      slots.markFresh(stale);
      return;
    }
    for await (const { database, keys } of copier.localKeys()) {
      const wanted = keys.filter((key) => slots.staleSlots.has(slotOf(key, 0, key.length)));
      if (wanted.length > 0) await copier.copy(database, wanted, false);
    }
    slots.staleSlots.clear();
  }

  /**
   * Finds contested slots whose keys are all at one master. The offsets are read last. So if the streams reach them without
   * touching such a slot, the slot has not changed since its keys were read, and the local keys are that master's.
   */
  private async survey(feeds: readonly SourceFeed[]): Promise<Settlement | undefined> {
    const { slots, watching, masters } = this;
    const candidates = slots.beginSettling();
    if (candidates.length === 0) return undefined;
    const holders = new Map<number, SourceFeed>();
    const split = new Set<number>();
    for (const feed of feeds) {
      const master = masters.find((each) => isAt(feed, each));
      const keyspace = String(await watching.call(feed.address, 0, ['INFO', 'keyspace']));
      for (const slot of candidates) if (master?.has(slot) === true) holders.set(slot, feed);
      const foreign = candidates.filter((slot) => master?.has(slot) !== true);
      const commands = foreign.map((slot) => ['CLUSTER', 'COUNTKEYSINSLOT', slot]);
      // Valkey has several databases in a cluster, and counts the keys of one.
      const databases = new Set([0, ...[...keyspace.matchAll(/^db(\d+):/gm)].map(([, number]) => Number(number))]);
      for (const database of databases) {
        const counts = await watching.pipeline(feed.address, database, commands);
        for (const [i, slot] of foreign.entries()) if (counts[i] !== 0) split.add(slot);
      }
    }
    for (const slot of split) holders.delete(slot);
    const offsets: Settlement['offsets'][number][] = [];
    for (const feed of feeds) {
      const { stream } = feed;
      const info = String(await watching.call(feed.address, 0, ['INFO', 'replication']));
      const offset = Number(/^master_repl_offset:(\d+)/m.exec(info)?.[1]);
      if (stream === undefined || Number.isNaN(offset) || !info.includes(stream.id)) return undefined;
      offsets.push({ feed, stream, offset });
    }
    return { slots, holders, offsets };
  }
}

export function isAt({ address }: SourceFeed, { host, port }: ClusterShard): boolean {
  return address.host === host && address.port === port;
}

/** The slots of which a master drops all its keys with this command; undefined for any other command. */
function droppedSlots({ name, words }: SourceCommand): ((slot: number) => boolean) | undefined {
  if (name === 'FLUSHALL' || name === 'FLUSHDB') return () => true;
  if (name !== 'TRIMSLOTS' && name !== 'SFLUSH' && name !== 'CLUSTER') return undefined;
  const texts = words.map((word) => latin1(word).toUpperCase());
  if (name === 'CLUSTER') return texts[1] === 'FLUSHSLOT' ? (slot) => slot === Number(texts[2]) : undefined;
  // TRIMSLOTS RANGES count first last …, and SFLUSH first last … [SYNC|ASYNC]
  const bounds = texts.slice(name === 'TRIMSLOTS' ? 3 : 1).map(Number);
  const slots = new Uint8Array(SLOT_COUNT);
  for (let i = 0; i + 1 < bounds.length; i += 2) slots.fill(1, bounds[i], (bounds[i + 1] as number) + 1);
  return (slot) => slots[slot] === 1;
}

/** The other database that MOVE or COPY writes to. */
function targetDatabaseOf({ name, words }: SourceCommand): number | undefined {
  const isDb = (word: Uint8Array, i: number): boolean => i > 2 && latin1(word).toUpperCase() === 'DB';
  const at = name === 'MOVE' ? 2 : name === 'COPY' ? words.findIndex(isDb) + 1 : 0;
  return at === 0 ? undefined : Number(latin1(words[at] as Uint8Array));
}

/** Every master has the libraries, so each FUNCTION command arrives once from each of them. */
function repeatable(command: SourceCommand): SourceCommand {
  const [, subcommand = new Uint8Array(0), payload = subcommand] = command.words;
  const kind = latin1(subcommand).toUpperCase();
  const last = command.words.at(-1) as Uint8Array;
  if (kind === 'LOAD') return { ...command, words: wordsOf(['FUNCTION', 'LOAD', 'REPLACE', last]) };
  if (kind === 'DELETE') return { ...command, harmlessError: 'ERR Library not found' };
  const appends = kind === 'RESTORE' && (last === payload || latin1(last).toUpperCase() === 'APPEND');
  return appends ? { ...command, words: wordsOf(['FUNCTION', 'RESTORE', payload, 'REPLACE']) } : command;
}
