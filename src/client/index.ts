/** The module `kvorum/client`, which adds Kvorum's own commands to a client of ioredis or node-redis. */

import { KvCommands } from './commands.ts';
import { textOf } from './replies.ts';
import { type RedisClient, senderFor } from './sender.ts';

export type { Change, ChangeOptions, ChangePage, Flush, KeyRemoval, KeyWrite } from './changes.ts';
export type { KvCommands, Level, LevelName, RangeOptions, SetOptions, Siblings } from './commands.ts';
export type { Argument, RedisClient } from './sender.ts';

/** Adds the property `kv` to the client, and returns the client. */
export function withKvorum<Client extends RedisClient>(client: Client): Client & { readonly kv: KvCommands } {
  return Object.assign(client, { kv: new KvCommands(senderFor(client), textOf) });
}
