/** The commands with which a module walks the keys of a prefix, as a client would. */

import { Args } from '../commands/args.ts';
import { CommandError } from '../commands/errors.ts';
import { ErrorReply, type Reply } from '../commands/reply.ts';
import { bytesOf } from '../util/bytes.ts';
import type { Client } from './client.ts';
import type { LocalRunner } from './local-runner.ts';
import type { Server } from './server-state.ts';

export interface CommandHost {
  readonly server: Server;
  runner(): LocalRunner;
}

export interface ScannedKeys {
  readonly next: number;
  readonly keys: readonly Uint8Array[];
}

/** Runs a command on one key at quorum, whatever the key's policy says. */
export function runAtQuorum(host: CommandHost, client: Client, words: Args): Promise<Reply> {
  const { rows } = host.server;
  return rows?.isShared === true ? rows.runUncounted(client, words) : host.runner().run(client, words);
}

/** Takes one step of SCAN. Rejects with a `CommandError`. */
export async function scanPrefix(
  host: CommandHost,
  client: Client,
  { prefix, cursor, count }: { prefix: string; cursor: number; count: number },
): Promise<ScannedKeys> {
  const pattern = bytesOf(`${prefix.replaceAll(/[*?[\\]/g, '\\$&')}*`);
  const reply = await host
    .runner()
    .run(client, Args.ofList(['scan', String(cursor), 'MATCH', pattern, 'COUNT', String(count)]));
  throwIfError(reply);
  const [next, keys] = reply as readonly [string, readonly Uint8Array[]];
  return { next: Number(next), keys };
}

export function throwIfError(reply: Reply): void {
  if (reply instanceof ErrorReply) throw new CommandError(reply.message);
}
