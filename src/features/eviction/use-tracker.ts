/**
 * Turns the commands of clients into uses of keys (key-uses.ts). It has no table, and costs one check per command,
 * unless eviction is on or OBJECT FREQ needs it.
 */

import type { Args } from '../../commands/args.ts';
import type { CommandRow } from '../../commands/command.ts';
import type { Reply } from '../../commands/reply.ts';
import { keyIndexes } from '../../commands/table.ts';
import { slotOf } from '../../schema/slot.ts';
import type { Config } from '../../config/config.ts';
import { type Env, monotonicMs, stampMs } from '../../env/env.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { UsingClient, UseCounter } from '../../dispatch/eviction-control.ts';
import { hashOfHead, hashOfKey, KeyUses } from './key-uses.ts';
import type { UseFeed } from './use-feed.ts';
import { writtenAgoMs } from './victims.ts';
import { hook, type Hooked } from '../../util/hooks.ts';

/** The size of the table without `eviction yes`. It then serves only `redis-cli --hotkeys`. */
const SMALL_TABLE_BYTES = 1024 * 1024;

/** The commands that name a key without using it, as in Redis. So does any command that has `tellsMisses: false`. */
const NOT_USES: ReadonlySet<string> = new Set([
  'del',
  'unlink',
  'exists',
  'type',
  'ttl',
  'pttl',
  'expiretime',
  'pexpiretime',
]);

/** Tells the replicas of a key that it was used. */
export const USE_FEED = hook<UseFeed>('use feed', 'cluster');

export class UseTracker implements UseCounter {
  table: KeyUses | undefined = undefined;
  private readonly feedHook: Hooked<UseFeed>;
  private isEvicting = false;
  private readonly env: Pick<Env, 'clock' | 'random'>;
  private readonly keyspace: Keyspace;

  constructor({ env, config, keyspace }: { env: Env; config: Config; keyspace: Keyspace }) {
    this.feedHook = keyspace.hooks.use(USE_FEED);
    this.env = env;
    this.keyspace = keyspace;
    for (const name of ['eviction', 'maxmemory-policy', 'lfu-log-factor', 'lfu-decay-time'] as const) {
      config.follow(name, () => this.configure(config));
    }
  }

  private get feed(): UseFeed | undefined {
    return this.feedHook.provider;
  }

  private configure(config: Config): void {
    const isLfu = config.get('maxmemory-policy').endsWith('-lfu');
    const settings = { isLfu, logFactor: config.get('lfu-log-factor'), decayMinutes: config.get('lfu-decay-time') };
    this.isEvicting = config.get('eviction');
    const bytes = this.isEvicting ? config.get('eviction-table-size') : SMALL_TABLE_BYTES;
    if (!this.isEvicting && !isLfu) this.table = undefined;
    else if (this.table?.bytes === bytes) this.table.settings = settings;
    else this.table = new KeyUses(bytes, settings, this.env.random);
  }

  after(client: UsingClient, command: CommandRow, args: Args, reply: Reply, nowUs?: number): void {
    const { table } = this;
    if (table === undefined || command.keys === undefined || command.runs !== undefined) return;
    if (command.tellsMisses === false || NOT_USES.has(command.name)) return;
    if (client.noTouch && command.name !== 'touch') return;
    const nowMs = (nowUs ?? this.env.clock.monotonicUs()) / 1_000;
    const database = this.keyspace.physicalDatabase(client.database);
    const feed = this.isEvicting ? this.feed : undefined;
    const { bytes, starts, ends } = args;
    for (const i of keyIndexes(command, args)) {
      if (isMiss(command, reply, i)) continue;
      const hash = hashOfKey(database, bytes, starts[i] as number, ends[i] as number);
      if (!this.isEvicting) this.feed?.addForMachine(hash);
      if (feed?.add(slotOf(bytes, starts[i] as number, ends[i] as number), hash) ?? true) table.use(hash, nowMs);
    }
  }

  frequencyOf(row: Row, wallMs: number): number | undefined {
    const { table } = this;
    if (table?.settings.isLfu !== true) return undefined;
    // Only eviction needs to spare a new key. Otherwise a key that is not in the table shows 0.
    const writtenAgo = this.isEvicting ? ageMs(row, stampMs(this.env.clock, wallMs)) : Number.MAX_SAFE_INTEGER;
    return table.frequency(hashOfHead(row.head, 0, row.headLength), writtenAgo, monotonicMs(this.env.clock));
  }

  idleMsOf(row: Row, wallMs: number): number | undefined {
    const { table } = this;
    if (table === undefined || !this.isEvicting) return ageMs(row, stampMs(this.env.clock, wallMs));
    if (table.settings.isLfu) return undefined;
    return table.idleMs(
      hashOfHead(row.head, 0, row.headLength),
      ageMs(row, stampMs(this.env.clock, wallMs)),
      monotonicMs(this.env.clock),
    );
  }
}

/**
 * Whether GET or MGET has not found the key in argument `i`. Other replicas may hear of such a read after the SET that
 * follows it, and would take it for a second use of the new key.
 */
function isMiss({ name }: CommandRow, reply: Reply, i: number): boolean {
  return name === 'mget' ? Array.isArray(reply) && reply[i - 1] === null : name === 'get' && reply === null;
}

function ageMs(row: Row, nowMs: number): number {
  return row.dirty ? 0 : Math.max(0, writtenAgoMs(row.before, nowMs));
}
