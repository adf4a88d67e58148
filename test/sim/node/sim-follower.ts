/**
 * A follower as Valkey is one, whose data is in a `CommandRunner` on which nothing expires. It breaks its connection now
 * and then, and resumes at any node. No command of its stream may fail.
 */

import { allCommands } from '../../../src/admin/all-commands.ts';
import { ErrorReply } from '../../../src/commands/reply.ts';
import { differenceOf } from '../../../src/migration/key-difference.ts';
import type { RemoteKey } from '../../../src/migration/remote-keys.ts';
import { RdbFileReader } from '../../../src/rdb/file-reader.ts';
import { FileWindow } from '../../../src/rdb/file-window.ts';
import { dumpValue, restoreValue } from '../../../src/rdb/payload.ts';
import { formatOfValue } from '../../../src/rdb/value.ts';
import { REDIS_FIELD_DEADLINES } from '../../../src/rdb/format.ts';
import { CommandRunner, type Word } from '../../support/command-runner.ts';
import { RespError, RespSimple, type RespValue } from '../../support/resp-decoder.ts';
import type { Life } from '../event-loop.ts';
import type { Prng } from '../prng.ts';
import { ByteConnection, ConnectionEnded } from './byte-connection.ts';
import type { Host } from './network.ts';
import { CLIENT_PORT } from './setting.ts';
import type { TalkerWorld } from './talker.ts';

const ACK_MS = 500;
const SILENT_TICKS = 8;

/** Hints, repair and expiry may still change keys when the clients have stopped. */
const FINAL_ROUNDS = 30;

const HELD_KINDS = new Set(['string', 'list', 'set', 'hash', 'sorted-set', 'stream']);

export type FollowerWorld = Pick<TalkerWorld, 'loop' | 'network' | 'targets' | 'isOpen' | 'note' | 'violation'>;

export class SimFollower {
  private readonly world: FollowerWorld;
  private readonly random: Prng;
  private readonly growing: string;
  private readonly life: Life;
  private readonly host: Host;
  private data = emptyData();
  private place = { id: '?', offset: -2 };
  private connection: ByteConnection | undefined = undefined;
  private following: Promise<void> | undefined = undefined;
  private isOver = false;
  private grown = '';

  /** `growing` names a string that is only appended to, so each value must begin with the one before it. */
  constructor(world: FollowerWorld, random: Prng, growing: string) {
    this.world = world;
    this.random = random;
    this.growing = growing;
    this.life = world.loop.life();
    this.host = world.network.addHost('follower', false);
  }

  start(): void {
    this.following ??= this.follow();
  }

  /** Requires: only database 0 is in use. */
  get(key: string): Promise<unknown> {
    return this.data.run('GET', key);
  }

  /** Disconnects, and returns how it differs from the cluster. Requires: nothing goes wrong any more. */
  async finish(databases: readonly number[]): Promise<string[]> {
    let wrong: string[] = [];
    for (let round = 0; round < FINAL_ROUNDS; round++) {
      await this.sleep(round === 0 ? 200 : 1_000);
      wrong = await this.differences(databases).catch((error: unknown) => {
        if (error instanceof ConnectionEnded || error instanceof Refused) return [`no comparison: ${error.message}`];
        throw error;
      });
      if (wrong.length === 0) break;
    }
    this.isOver = true;
    this.connection?.end();
    await this.following;
    return wrong;
  }

  private async follow(): Promise<void> {
    while (!this.isOver) {
      const connection = (this.connection = this.connect());
      try {
        await this.receive(connection);
      } catch (error) {
        if (!(error instanceof ConnectionEnded)) throw error;
      }
      connection.end();
      await this.sleep(this.random.pick([10, 200, 1_000]));
    }
  }

  private connect(): ByteConnection {
    const { network, targets } = this.world;
    return new ByteConnection(network.of(this.host, this.life), { host: this.random.pick(targets), port: CLIENT_PORT });
  }

  private async receive(connection: ByteConnection): Promise<void> {
    let isStreaming = false;
    const acknowledge = (): void => {
      if (isStreaming) connection.send('REPLCONF', 'ACK', this.place.offset);
    };
    void this.watch(connection, acknowledge);
    await connection.call('REPLCONF', 'capa', 'eof', 'capa', 'psync2', 'version', '9.1.0');
    const reply = await connection.call('PSYNC', this.place.id, this.place.offset + 1);
    this.world.note(`follower: ${JSON.stringify(reply)}`);
    if (!(reply instanceof RespSimple)) return;
    const [word, id = '', offset] = reply.text.split(' ');
    if (word === 'FULLRESYNC') {
      const mark = String(await connection.upTo('\r\n')).slice('$EOF:'.length);
      await this.load(await connection.upTo(mark));
    }
    this.place = { id, offset: word === 'FULLRESYNC' ? Number(offset) : this.place.offset };
    isStreaming = true;
    acknowledge();
    for (;;) {
      const before = connection.consumed;
      const commands = [(await connection.value()) as Buffer[]];
      if (String(commands[0]?.[0]) === 'MULTI')
        while (String(commands.at(-1)?.[0]) !== 'EXEC') commands.push((await connection.value()) as Buffer[]);
      for (const words of commands) {
        if (String(words[0]) === 'REPLCONF') acknowledge();
        else await this.apply(words);
      }
      this.place.offset += connection.consumed - before;
    }
  }

  private async watch(connection: ByteConnection, acknowledge: () => void): Promise<void> {
    for (let [consumed, silent] = [0, 0]; silent < SILENT_TICKS && this.connection === connection; silent++) {
      await this.sleep(ACK_MS * (0.5 + this.random.next()));
      if (this.isOver || (this.world.isOpen() && this.random.chance(0.2))) break;
      if (connection.consumed > consumed) [consumed, silent] = [connection.consumed, 0];
      acknowledge();
    }
    connection.end();
  }

  private async load(file: Buffer): Promise<void> {
    this.data = emptyData();
    const window = new FileWindow(file.length + 1);
    window.room().set(file);
    window.filled(file.length);
    window.filled(0);
    const reader = new RdbFileReader(window, Infinity);
    for (let item = reader.next(); item !== undefined; item = reader.next()) {
      if (item.kind !== 'row') continue;
      const { database, key, expiresAtMs, value } = item;
      await this.apply(['SELECT', database]);
      await this.apply(['RESTORE', key, expiresAtMs, dumpValue(value), 'ABSTTL']);
    }
  }

  private async apply(words: readonly Word[]): Promise<void> {
    const [name = '', first] = words.map((word) => (word instanceof Uint8Array ? Buffer.from(word) : word).toString());
    if (name === 'SELECT') this.data.client.database = Number(first);
    if (['SELECT', 'PING', 'MULTI', 'EXEC', 'FUNCTION'].includes(name)) return;
    const reply = await this.data.reply(...words);
    if (reply instanceof ErrorReply) this.world.violation(`the follower's ${name} ${first} failed: ${reply.message}`);
    if (first !== this.growing) return;
    const value = String((await this.data.run('GET', first)) ?? '');
    if (!value.startsWith(this.grown)) this.world.violation(`the follower has had ${this.grown}, which was not chosen`);
    this.grown = value;
  }

  private async differences(databases: readonly number[]): Promise<string[]> {
    const connection = this.connect();
    const timer = this.life.after(20_000, () => connection.end());
    const call = async (...words: readonly Word[]): Promise<RespValue> => {
      const reply = await connection.call(...words);
      if (reply instanceof RespError) throw new Refused(reply.message);
      return reply;
    };
    const wrong: string[] = [];
    try {
      for (const database of databases) {
        await call('SELECT', database);
        const own = await this.keysIn(database);
        const names = ((await call('KEYS', '*')) as Buffer[]).map((key) => key.toString('latin1'));
        for (const name of new Set([...names, ...own.keys()])) {
          const key = Buffer.from(name, 'latin1');
          const payload = (await call('DUMP', key)) as Buffer | null;
          const stored = { key, payload, expiresAtMs: Math.max(0, Number(await call('PEXPIRETIME', key))) };
          const difference = differenceOf(stored, own.get(name) ?? { key, payload: null, expiresAtMs: 0 }, 0, true);
          if (difference !== '' && canHold(payload)) wrong.push(`at the follower, ${database} ${name} ${difference}`);
        }
      }
    } finally {
      timer.cancel();
      connection.end();
    }
    return wrong;
  }

  private async keysIn(database: number): Promise<Map<string, RemoteKey>> {
    const { data } = this;
    const selected = data.client.database;
    data.client.database = database;
    const keys = new Map<string, RemoteKey>();
    for (const name of (await data.run('KEYS', '*')) as string[]) {
      const key = Buffer.from(name, 'latin1');
      const payload = Buffer.from(String(await data.run('DUMP', key)), 'latin1');
      keys.set(name, { key, payload, expiresAtMs: Math.max(0, Number(await data.run('PEXPIRETIME', key))) });
    }
    data.client.database = selected;
    return keys;
  }

  private sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.life.after(ms, resolve));
  }
}

class Refused extends Error {}

function emptyData(): CommandRunner {
  const data = new CommandRunner((server) => allCommands(server));
  data.nowMs = 1_000;
  return data;
}

function canHold(payload: Buffer | null): boolean {
  const value = payload === null ? undefined : restoreValue(payload);
  return (
    value === undefined || (HELD_KINDS.has(value.kind) && formatOfValue(value).version <= REDIS_FIELD_DEADLINES.version)
  );
}
