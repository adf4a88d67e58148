/** Walks over the keys of a server elsewhere, with their payloads. */

import { wordsOf } from './command-stream.ts';
import { latin1 } from '../util/bytes.ts';
import { MAX_STATE_BYTES } from '../keyspace/state/row-state.ts';
import { restoreFunctions } from '../rdb/payload.ts';
import type { RowFilter } from './file-import.ts';
import { RemoteError, type RemoteReply, type RemoteServer } from './remote-server.ts';

const KEYS_AT_ONCE = 500;

/** The first byte of a string's payload. */
const STRING_FORM = 0;

/** The databases in which a server has keys, by INFO, ascending. */
export async function databasesOf(server: RemoteServer): Promise<number[]> {
  const text = String(await server.call('INFO', 'keyspace'));
  return [...text.matchAll(/^db(\d+):/gm)].map(([, number]) => Number(number)).sort((a, b) => a - b);
}

/** All wanted keys of a database, in batches; those that exist all the time are among them at least once. */
export async function* keysOf(
  server: RemoteServer,
  { match }: RowFilter,
  batchKeys = KEYS_AT_ONCE,
): AsyncGenerator<Uint8Array[]> {
  let cursor = '0';
  do {
    const pattern = match === undefined ? [] : ['MATCH', match];
    const reply = await server.call('SCAN', cursor, ...pattern, 'COUNT', String(Math.min(batchKeys, KEYS_AT_ONCE)));
    if (!Array.isArray(reply)) throw new Error('unexpected reply to SCAN');
    const [next, keys] = reply as readonly RemoteReply[];
    cursor = latin1(next as Buffer);
    if (Array.isArray(keys) && keys.length > 0) yield keys as Buffer[];
  } while (cursor !== '0');
}

/** Replies to a command for each of these keys; errors are among them. */
export async function forEachKey(
  server: RemoteServer,
  keys: readonly Uint8Array[],
  words: (key: Uint8Array) => readonly (string | Uint8Array)[],
): Promise<RemoteReply[]> {
  const replies: RemoteReply[] = [];
  for (const key of keys) {
    const bytes = wordsOf(words(key));
    const busy = server.ask(bytes, (reply) => replies.push(reply));
    if (busy !== undefined) await busy;
  }
  await server.drain();
  return replies;
}

export interface RemoteKey {
  readonly key: Uint8Array;
  /** The payload of DUMP. Null if the key is gone. */
  readonly payload: Buffer | null;
  /** ms since 1970; 0: none. */
  readonly expiresAtMs: number;
  /** All values of a string that has several, the newest first. The payload has only the newest. */
  readonly siblings?: readonly Buffer[];
}

/** Payloads and deadlines. `nowMs`: for servers before Redis 7, which tell only the time left. */
export async function readKeys(
  server: RemoteServer,
  keys: readonly Uint8Array[],
  nowMs: () => number,
): Promise<RemoteKey[]> {
  const deadlines = await deadlinesOf(server, keys, nowMs);
  const payloads = await forEachKey(server, keys, (key) => ['DUMP', key]);
  return keys.map((key, i) => {
    const payload = payloads[i];
    if (payload instanceof RemoteError) throw payload;
    return { key, payload: payload instanceof Buffer ? payload : null, expiresAtMs: deadlines[i] ?? 0 };
  });
}

/** Whether a key of Kvorum with this payload can have values that the payload lacks. */
export function mayHaveSiblings(payload: Uint8Array | null): boolean {
  return payload?.[0] === STRING_FORM && payload.length <= MAX_STATE_BYTES;
}

/** Adds the siblings to keys that were read from Kvorum. A user without KV.GET sees none. */
export async function withSiblings(server: RemoteServer, keys: readonly RemoteKey[]): Promise<RemoteKey[]> {
  const strings = keys.filter(({ payload }) => mayHaveSiblings(payload)).map(({ key }) => key);
  const replies = await forEachKey(server, strings, (key) => ['KV.GET', key]);
  let at = 0;
  return keys.map((each) => {
    const reply = mayHaveSiblings(each.payload) ? replies[at++] : null;
    if (reply instanceof RemoteError && !/^(?:WRONGTYPE|NOPERM|ERR unknown command)/.test(reply.message)) throw reply;
    const siblings = Array.isArray(reply) ? (reply[3] as Buffer[]) : [];
    return siblings.length > 1 ? { ...each, siblings } : each;
  });
}

async function deadlinesOf(server: RemoteServer, keys: readonly Uint8Array[], nowMs: () => number): Promise<number[]> {
  const absolute = await forEachKey(server, keys, (key) => ['PEXPIRETIME', key]);
  if (!(absolute[0] instanceof RemoteError)) return absolute.map((reply) => Math.max(Number(reply), 0));
  const left = await forEachKey(server, keys, (key) => ['PTTL', key]);
  const now = nowMs();
  return left.map((reply) => (Number(reply) > 0 ? now + Number(reply) : 0));
}

/** The code of all libraries of functions; a server before Redis 7 has none. */
export async function remoteLibraries(server: RemoteServer, mustRead: boolean): Promise<Uint8Array[]> {
  try {
    const payload = await server.call('FUNCTION', 'DUMP');
    return payload instanceof Buffer ? restoreFunctions(payload) : [];
  } catch (error) {
    if (error instanceof RemoteError && !mustRead) return [];
    throw error;
  }
}
