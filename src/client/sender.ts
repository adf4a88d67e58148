/** Sends raw commands through ioredis or node-redis. Both are described by their shape, so neither is a dependency. */

export type Argument = string | Buffer;

/** A `Redis` or `Cluster` of ioredis. */
export interface IoredisClient {
  readonly options: { readonly keyPrefix?: string | undefined };
  callBuffer(command: string, args: Argument[]): Promise<unknown>;
}

/** A client or client pool of node-redis 5 or newer. */
export interface NodeRedisClient {
  sendCommand(args: Argument[], options: { typeMapping: typeof TYPE_MAPPING }): Promise<unknown>;
}

export type RedisClient = IoredisClient | NodeRedisClient;

/** Sends one command. Bulk strings in the reply are buffers, so that binary keys and values arrive unchanged. */
export type Sender = (command: string, args: Argument[]) => Promise<unknown>;

/** node-redis names a RESP type by its first byte. 36 is `$`, which starts a bulk string. */
const TYPE_MAPPING = { 36: Buffer };

export function senderFor(client: RedisClient): Sender {
  if ('callBuffer' in client) {
    // ioredis would prefix the keys of the commands that it knows, but not those of KV.* commands.
    if (client.options.keyPrefix) throw new TypeError('kvorum/client does not support the keyPrefix option of ioredis');
    return (command, args) => client.callBuffer(command, args);
  }
  if ('masters' in client) {
    throw new TypeError(
      'kvorum/client does not support createCluster; use createClient, since every node serves every key',
    );
  }
  return (command, args) => client.sendCommand([command, ...args], { typeMapping: TYPE_MAPPING });
}
