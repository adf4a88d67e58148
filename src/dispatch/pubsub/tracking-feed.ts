/**
 * Client-side caching (CLIENT TRACKING): which clients have read which keys, and invalidation messages when these
 * change.
 *
 * ```
 * a read of a tracking client ─▶ the key remembers the client ─▶ the key changes: `invalidate`, once, and is forgotten
 * BCAST: a key with one of the client's prefixes changes ─▶ `invalidate`, with all such keys of a tick
 * ```
 *
 * In a cluster of several nodes the replicas of the rows report changes, some milliseconds later
 * (repl/feeds/invalidation-subscriber.ts). A client's own changes are then reported like those of others, NOLOOP or not, and if
 * changes may have been missed it is told to forget everything.
 *
 * Invariants:
 * - No change is missed: if a key may have changed while it was being read, its client is told at once.
 * - The table has at most `tracking-table-max-keys` keys: a key that is evicted is invalidated.
 * - A client gets messages about its own changes after the reply of that command; in a cluster, all messages that
 *   arrive during a command.
 */

import { bytesOf, latin1 } from '../../util/bytes.ts';
import { keyOfHead } from '../../keyspace/rows/row-key.ts';
import type { Clock } from '../../env/env.ts';
import type { Client, QueuedCommand } from '../client.ts';
import type { Run } from '../effects/run.ts';
import { RecentChanges } from './recent-changes.ts';
import type { InvalidKeys, Tracking } from './tracking.ts';
import { PushReply } from '../../commands/reply.ts';
import { keyIndexes } from '../../commands/table.ts';
import { hook, type Hooked, type Hooks } from '../../util/hooks.ts';

const INVALIDATE = Buffer.from('invalidate');
const BROKEN = Buffer.from('tracking-redir-broken');
const MESSAGE = Buffer.from('message');
const CHANNEL = Buffer.from('__redis__:invalidate');

/** Changes made by other nodes of a cluster. */
export interface SharedChanges {
  /** Whether rows are shared with other nodes. */
  readonly isShared: boolean;
  /** Settles once changes are reported. */
  start(): Promise<void>;
  stop(): void;
}

interface Prefix {
  readonly clients: Set<Client>;
  /** Keys that have changed in this tick, and the client that changed them. */
  readonly changed: Map<string, Client | undefined>;
}

/** Reports the rows that other nodes write. */
export const SHARED_CHANGES = hook<SharedChanges>('shared changes', 'cluster');

export class TrackingFeed {
  /** Clients with tracking on. */
  readonly clients = new Set<Client>();
  private readonly all: ReadonlyMap<number, Client>;
  private readonly mayTell: (client: Client, key: Uint8Array) => boolean;
  /** By key: ids of the clients that have read it. */
  private readonly readers = new Map<string, Set<number>>();
  private readonly prefixes = new Map<string, Prefix>();
  private readonly recent: RecentChanges;
  private maxKeys = 0;
  /** Number of clients noted, over all keys. */
  items = 0;
  private readonly sharedHook: Hooked<SharedChanges>;
  private isFlushPlanned = false;

  /** `all`: every client by its id. `mayTell`: whether a client may learn the name of a key that it has not read. */
  constructor(hooks: Hooks, clock: Clock, all: ReadonlyMap<number, Client>, mayTell: TrackingFeed['mayTell']) {
    this.sharedHook = hooks.use(SHARED_CHANGES);
    this.recent = new RecentChanges(clock);
    this.mayTell = mayTell;
    this.all = all;
  }

  get shared(): SharedChanges | undefined {
    return this.sharedHook.provider;
  }

  private get isShared(): boolean {
    return this.shared?.isShared === true;
  }

  /** `tracking-table-max-keys`; 0: no limit. */
  limit(keys: number): void {
    this.maxKeys = keys;
    if (keys > 0) this.makeRoom();
  }

  get isActive(): boolean {
    return this.clients.size > 0;
  }

  get keyCount(): number {
    return this.readers.size;
  }

  get prefixCount(): number {
    return this.prefixes.size;
  }

  /** Subscribes the client to keys with these prefixes, as latin1. */
  addPrefixes(client: Client, tracking: Tracking, prefixes: readonly string[]): void {
    for (const text of prefixes) {
      tracking.prefixes.add(text);
      let prefix = this.prefixes.get(text);
      if (prefix === undefined) this.prefixes.set(text, (prefix = { clients: new Set(), changed: new Map() }));
      prefix.clients.add(client);
    }
  }

  /** Tracking ends, or the client is gone. Its entries go when their keys change. */
  end(client: Client): void {
    const { tracking } = client;
    if (tracking === undefined) return;
    client.tracking = undefined;
    this.clients.delete(client);
    for (const text of tracking.prefixes) {
      const prefix = this.prefixes.get(text) as Prefix;
      prefix.clients.delete(client);
      if (prefix.clients.size === 0) this.prefixes.delete(text);
    }
    if (this.clients.size > 0) return;
    this.forgetReaders();
    this.recent.noteAny();
    this.shared?.stop();
  }

  /** Any key may have changed: clients that may remember some are told to forget everything. */
  anyChanged(): void {
    this.recent.noteAny();
    this.forgetReaders();
    for (const client of this.clients) {
      const tracking = client.tracking as Tracking;
      if (tracking.mayRemember) this.tell(client, null, undefined);
      tracking.mayRemember = tracking.isBroadcast;
    }
  }

  /** Remembers the keys that a command has read after `sinceUs`, and invalidates those that it has written. */
  ran(client: Client, call: QueuedCommand, run: Run, sinceUs: number): void {
    if (client.tracking !== undefined && hasRead(call, run)) this.noteRead(client, client.tracking, call, sinceUs);
    if (this.isShared) return;
    for (const { row, isSeen } of run.written) if (isSeen) this.changed(keyOfHead(bytesOf(row)), client);
  }

  private noteRead(client: Client, tracking: Tracking, { command, args }: QueuedCommand, sinceUs: number): void {
    if (tracking.isBroadcast || (tracking.isOptIn && !tracking.isNamed) || (tracking.isOptOut && tracking.isNamed))
      return;
    for (const i of keyIndexes(command, args)) {
      const key = args.text(i);
      if (this.isShared && this.recent.mayHaveChanged(key, sinceUs)) this.tell(client, [bytesOf(key)], client);
      else this.remember(client, key);
    }
    tracking.mayRemember = true;
    if (this.maxKeys > 0) this.makeRoom();
  }

  /** A key has changed. */
  changed(key: Uint8Array, by: Client | undefined): void {
    const text = latin1(key);
    if (this.isShared) this.recent.note(text);
    const readers = this.readers.get(text);
    if (readers !== undefined) {
      this.forget(text, readers);
      for (const id of readers) {
        const reader = this.all.get(id);
        const tracking = reader?.tracking;
        if (
          reader === undefined ||
          tracking === undefined ||
          tracking.isBroadcast ||
          (tracking.isNoLoop && reader === by)
        )
          continue;
        this.tell(reader, [key], by);
      }
    }
    for (const [start, { changed }] of this.prefixes) if (text.startsWith(start)) changed.set(text, by);
    if (this.prefixes.size > 0) this.plan();
  }

  // --- telling -----------------------------------------------------------------------------------------------------

  /** Everything has changed. */
  flushed(by: Client | undefined): void {
    this.forgetReaders();
    for (const client of this.clients) this.tell(client, null, by);
  }

  private tell(client: Client, keys: InvalidKeys, by: Client | undefined): void {
    this.send(client, keys, client === by);
  }

  /** Sends what BCAST clients wait for at the end of the tick. */
  private plan(): void {
    if (this.isFlushPlanned) return;
    this.isFlushPlanned = true;
    void Promise.resolve().then(() => this.flush());
  }

  private flush(): void {
    this.isFlushPlanned = false;
    for (const { clients, changed } of this.prefixes.values()) {
      if (changed.size === 0) continue;
      const sorted = [...changed].toSorted(([a], [b]) => (a < b ? -1 : 1));
      changed.clear();
      for (const client of clients) {
        const isNoLoop = client.tracking?.isNoLoop === true;
        const told = isNoLoop ? sorted.filter(([, by]) => by !== client) : sorted;
        const keys = told.map(([key]) => Buffer.from(key, 'latin1')).filter((key) => this.mayTell(client, key));
        if (keys.length > 0) this.send(client, keys);
      }
    }
  }

  /** `isOwn`: the change is the client's own, whose reply comes first. */
  private send(client: Client, keys: InvalidKeys, isOwn = false): void {
    const { tracking } = client;
    if (tracking === undefined) return;
    if (tracking.remote !== undefined) {
      void tracking.remote(keys).then((isDelivered) => {
        if (isDelivered) tracking.isBroken = false;
        else if (client.tracking === tracking) reportBroken(client, tracking);
      });
      return;
    }
    const target = tracking.redirect === 0 ? client : this.all.get(tracking.redirect);
    // After QUIT the socket may still be open, but nothing more is sent on it.
    if (target === undefined || (tracking.redirect !== 0 && !target.connection.isOpen)) reportBroken(client, tracking);
    else if (tracking.redirect !== 0 || target.protocol === 3) this.deliver(target, keys, isOwn);
  }

  deliver(target: Client, keys: InvalidKeys, isOwn = false): void {
    if (target.protocol === 3) this.push(target, new PushReply([INVALIDATE, keys]), isOwn);
    else if (target.subscriptions !== undefined) this.push(target, new PushReply([MESSAGE, CHANNEL, keys]), isOwn);
  }

  /** In a cluster a read is in progress for some time: what comes meanwhile may be about what it is going to show. */
  private push({ connection }: Client, push: PushReply, isOwn: boolean): void {
    if (isOwn || this.isShared) connection.pushBehind(push);
    else connection.push(push);
  }

  // --- the table ---------------------------------------------------------------------------------------------------

  private remember(client: Client, key: string): void {
    let readers = this.readers.get(key);
    if (readers === undefined) this.readers.set(key, (readers = new Set()));
    if (readers.has(client.id)) return;
    readers.add(client.id);
    this.items++;
  }

  private forget(key: string, readers: ReadonlySet<number>): void {
    this.readers.delete(key);
    this.items -= readers.size;
  }

  private forgetReaders(): void {
    this.readers.clear();
    this.items = 0;
  }

  /** Evicts the keys that were read first. */
  private makeRoom(): void {
    for (const key of this.readers.keys()) {
      if (this.readers.size <= this.maxKeys) return;
      this.changed(Buffer.from(key, 'latin1'), undefined);
    }
  }
}

/** As in Redis 7.0, a script that reads anything counts as a read of all the keys that it has declared. */
function hasRead({ command }: QueuedCommand, { readsNothing }: Run): boolean {
  return command.runs === undefined ? command.flags.includes('readonly') : command.runs !== 'queue' && !readsNothing;
}

function reportBroken({ protocol, connection }: Client, tracking: Tracking): void {
  tracking.isBroken = true;
  if (protocol === 3) connection.push(new PushReply([BROKEN, tracking.redirect]));
}
