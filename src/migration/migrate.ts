/**
 * MIGRATE: brings keys to another server, in the format that it reads. A key is deleted here only if it has not been
 * written since it was read; otherwise it is sent again.
 */

import { wordsOf } from './command-stream.ts';
import { CommandError } from '../commands/errors.ts';
import { MapReply, OK, type Reply, SimpleString } from '../commands/reply.ts';
import { sleep, type TlsIdentity, messageOf } from '../env/env.ts';
import { type Format, formatFor } from '../rdb/format.ts';
import { dumpValue, restoreValue } from '../rdb/payload.ts';
import { canHold } from '../rdb/value.ts';
import type { Dispatcher } from '../dispatch/dispatch.ts';
import type { Server } from '../dispatch/server-state.ts';
import type { MigrateRequest } from '../dispatch/transfer-control.ts';
import { LocalStream } from './local-stream.ts';
import { mayHaveSiblings } from './remote-keys.ts';
import { RemoteError, RemoteServer } from './remote-server.ts';

/** A key that is written all the time is sent so often. */
const MAX_TRIES = 20;
const NO_KEY = new SimpleString('NOKEY');

export async function migrateKeys(
  server: Server,
  dispatcher: Pick<Dispatcher, 'execute'>,
  request: MigrateRequest & { readonly ownDatabase: number },
  tls: TlsIdentity | undefined,
): Promise<Reply> {
  const { host, port, user, password, timeoutMs } = request;
  const { network, timers } = server.env;
  const address = { host, port, user, password, ...(tls === undefined ? {} : { tls }) };
  const stream = new LocalStream(server, dispatcher);
  stream.client.database = request.ownDatabase;
  if (!(await hasAny(stream, request.keys))) return NO_KEY;
  const target = await RemoteServer.connect(network, address).catch((error: unknown) => {
    throw new CommandError(`IOERR error or timeout connecting to the client: ${messageOf(error)}`);
  });
  try {
    const migration = new Migration(stream, target, request);
    const moving = migration.run();
    moving.catch(() => undefined);
    // As in Redis, the timeout limits the time without progress, and not the whole command.
    for (let handled = -1; handled < migration.handled;) {
      ({ handled } = migration);
      const reply = await Promise.race([moving, sleep(timers, timeoutMs)]);
      if (reply !== undefined) return reply;
    }
    throw new CommandError('IOERR error or timeout reading from target instance');
  } finally {
    target.close();
  }
}

async function hasAny(stream: LocalStream, keys: readonly Uint8Array[]): Promise<boolean> {
  for (const key of keys) if ((await stream.ask(undefined, wordsOf(['EXISTS', key]))) !== 0) return true;
  return false;
}

class Migration {
  /** The number of keys that were moved or found missing so far. */
  handled = 0;
  private readonly stream: LocalStream;
  private readonly target: RemoteServer;
  private readonly request: MigrateRequest;

  constructor(stream: LocalStream, target: RemoteServer, request: MigrateRequest) {
    this.stream = stream;
    this.target = target;
    this.request = request;
  }

  async run(): Promise<Reply> {
    const { keys, database } = this.request;
    let moved = 0;
    let refusal: RemoteError | undefined;
    try {
      const format = await this.formatOfTarget();
      await this.target.call('SELECT', String(database));
      for (const key of keys) {
        try {
          if (await this.move(key, format)) moved++;
        } catch (error) {
          // As in Redis, a key that the target refuses stays here, and the others still move.
          if (!(error instanceof RemoteError)) throw error;
          refusal ??= error;
          await this.ask('UNWATCH');
        }
        this.handled++;
      }
      if (refusal !== undefined) throw refusal;
    } catch (error) {
      if (error instanceof RemoteError)
        throw new CommandError(`ERR Target instance replied with error: ${error.message}`);
      if (error instanceof CommandError) throw error;
      throw new CommandError(`IOERR ${messageOf(error)}`);
    }
    return moved === 0 ? NO_KEY : OK;
  }

  private async formatOfTarget(): Promise<Format | undefined> {
    // Kvorum reads everything.
    if (String(await this.target.call('INFO', 'kvorum')).includes('kvorum_version')) return undefined;
    const about = String(await this.target.call('INFO', 'server'));
    const valkey = /^valkey_version:(\S+)/m.exec(about)?.[1];
    const redis = /^redis_version:(\S+)/m.exec(about)?.[1];
    if (valkey !== undefined) return formatFor('valkey', valkey);
    return redis === undefined ? undefined : formatFor('redis', redis);
  }

  private async move(key: Uint8Array, format: Format | undefined): Promise<boolean> {
    const { copies, replaces } = this.request;
    for (let attempt = 0; attempt < MAX_TRIES; attempt++) {
      if (!copies) await this.ask('WATCH', key);
      const payload = await this.ask('DUMP', key);
      if (!(payload instanceof Uint8Array)) return false;
      if (!copies && mayHaveSiblings(payload)) await this.refuseSiblings(key);
      const deadline = Math.max(Number(await this.ask('PEXPIRETIME', key)), 0);
      const options = replaces || attempt > 0 ? ['REPLACE'] : [];
      await this.target.call('RESTORE', key, String(deadline), translated(payload, format), 'ABSTTL', ...options);
      if (copies) return true;
      await this.ask('MULTI');
      await this.ask('DEL', key);
      if (Array.isArray(await this.ask('EXEC'))) return true;
    }
    throw new CommandError('ERR a key keeps being modified: it was copied to the target, but was not deleted here');
  }

  /** The payload has only the newest sibling, so deleting the key would lose the others for good. */
  private async refuseSiblings(key: Uint8Array): Promise<void> {
    const reply = await this.ask('KV.GET', key);
    const values = reply instanceof MapReply ? reply.entries[1]?.[1] : undefined;
    if (!Array.isArray(values) || values.length <= 1) return;
    await this.ask('UNWATCH');
    throw new CommandError('ERR a key has siblings, of which only one would arrive: merge them first, or use COPY');
  }

  private ask(...all: readonly (string | Uint8Array)[]): Promise<Reply> {
    return this.stream.ask(undefined, wordsOf(all));
  }
}

function translated(payload: Uint8Array, format: Format | undefined): Uint8Array {
  if (format === undefined) return payload;
  const value = restoreValue(payload);
  if (value === undefined) throw new CommandError('ERR a value on this node cannot be read');
  if (!canHold(format, value))
    throw new CommandError('ERR the target does not support hash field expiry; nothing was changed');
  return dumpValue(value, format);
}
