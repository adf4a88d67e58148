/** Reads everything that a server holds with ordinary commands, so that the result does not depend on DUMP. */

import { RawClient, type Word } from '../../support/raw-client.ts';
import { RespError, RespSimple, type RespValue } from '../../support/resp-decoder.ts';
import type { At } from '../replication-support.ts';

/** Each key with its database, and a text that describes its type, deadline and value. */
export type Contents = Map<string, string>;

type Plain = string | number | null | readonly Plain[];
type Call = (...words: readonly Word[]) => Promise<Plain>;

export interface ReadOptions {
  /** Databases 0 to `databases` − 1 are read. */
  readonly databases: number;
  /** The servers are replicas in a Redis Cluster. */
  readonly areShards?: boolean;
  /**
   * Includes `entries-read` of consumer groups, idle consumers, and the times and numbers of deliveries. Redis does not
   * replicate all changes of these, so two replicas of a master agree on them only if they were synchronized at the same time.
   */
  readonly hasGroupDetails: boolean;
}

/** The union of what these servers hold. */
export async function contentsOf(servers: readonly At[], options: ReadOptions): Promise<Contents> {
  const { databases, areShards = false } = options;
  const contents: Contents = new Map();
  for (const { port } of servers) {
    const client = await RawClient.connect({ port, bulk: 'buffer' });
    const call: Call = async (...words) => {
      const reply = await client.call(...words.map((word) => Buffer.from(String(word), 'latin1')));
      // A server without HPEXPIRETIME has no deadlines of fields.
      if (reply instanceof RespError && !reply.message.includes("unknown command 'HPEXPIRETIME'")) {
        throw new Error(`${words.join(' ')} at port ${port}: ${reply.message}`);
      }
      return plain(reply);
    };
    try {
      if (areShards) await call('READONLY');
      for (let database = 0; database < databases; database++) {
        await call('SELECT', database);
        const keys = (await call('KEYS', '*')) as string[];
        const texts = await Promise.all(keys.map((key) => describe(call, key, options)));
        for (const [i, key] of keys.entries()) {
          contents.set(`database ${database}, key ${JSON.stringify(key)}`, texts[i] as string);
        }
        // It counts keys that are past their deadline, which KEYS does not show.
        const size = `size of database ${database}`;
        contents.set(size, String(Number(contents.get(size) ?? 0) + Number(await call('DBSIZE'))));
      }
      for (const library of (await call('FUNCTION', 'LIST', 'WITHCODE')) as Plain[][]) {
        contents.set(`library ${String(field(library, 'library_name'))}`, String(field(library, 'library_code')));
      }
    } finally {
      await client.close();
    }
  }
  return contents;
}

/** One entry for each key that differs. */
export function differencesOf(expected: Contents, got: Contents): string[] {
  return [...new Set([...expected.keys(), ...got.keys()])].flatMap((name) => {
    if (expected.get(name) === got.get(name)) return [];
    const [a, b] = [shortened(expected.get(name)), shortened(got.get(name))];
    let at = 0;
    while (at < a.length && a[at] === b[at]) at++;
    const part = (text: string): string => text.slice(Math.max(at - 120, 0), at + 200);
    return [`${name}\n    replica: ${part(a)}\n    kvorum:  ${part(b)}`];
  });
}

/** Replaces long runs of one character by their length, so that what follows them is shown too. */
function shortened(text = 'missing'): string {
  return text.replaceAll(/(.)\1{15,}/g, (run, character: string) => `<${run.length} × ${character}>`);
}

async function describe(call: Call, key: string, options: ReadOptions): Promise<string> {
  const type = String(await call('TYPE', key));
  const value = type === 'stream' ? await streamOf(call, key, options) : await valueOf(call, key, type);
  return JSON.stringify([type, await call('PEXPIRETIME', key), value]);
}

async function valueOf(call: Call, key: string, type: string): Promise<Plain> {
  switch (type) {
    case 'string': {
      const value = String(await call('GET', key));
      // The header of a HyperLogLog caches its count, whenever some client asks for it.
      return value.startsWith('HYLL') ? value.slice(0, 8) + value.slice(16) : value;
    }
    case 'list':
      return await call('LRANGE', key, 0, -1);
    case 'set':
      return ((await call('SMEMBERS', key)) as string[]).sort();
    case 'zset': {
      const words = (await call('ZRANGE', key, 0, -1, 'WITHSCORES')) as string[];
      // Versions of Redis print the same score with different digits.
      return words.map((word, i) => (i % 2 === 0 || word.endsWith('inf') ? word : String(Number(word))));
    }
    case 'hash': {
      const names = ((await call('HKEYS', key)) as string[]).sort();
      if (names.length === 0) return [];
      const values = (await call('HMGET', key, ...names)) as Plain[];
      const deadlines = (await call('HPEXPIRETIME', key, 'FIELDS', names.length, ...names)) as Plain[] | null;
      return names.map((name, i) => [name, values[i] ?? null, deadlines?.[i] ?? -1]);
    }
    default:
      return null;
  }
}

/** Everything but the times at which consumers were seen, which each replica takes from its own clock. */
async function streamOf(call: Call, key: string, { hasGroupDetails }: ReadOptions): Promise<Plain> {
  const info = (await call('XINFO', 'STREAM', key, 'FULL', 'COUNT', 0)) as Plain[];
  const groups = (field(info, 'groups') as Plain[][]).map((group) => [
    ...['name', 'last-delivered-id'].map((name) => field(group, name)),
    // ID, consumer, time of the last delivery, number of deliveries.
    (field(group, 'pending') as Plain[][]).map((entry) => (hasGroupDetails ? entry : entry.slice(0, 2))),
    hasGroupDetails ? field(group, 'entries-read') : null,
    hasGroupDetails ? (field(group, 'consumers') as Plain[][]).map((consumer) => field(consumer, 'name')) : null,
  ]);
  const names = ['last-generated-id', 'max-deleted-entry-id', 'entries-added', 'entries'];
  return [...names.map((name) => field(info, name)), groups];
}

function field(pairs: readonly Plain[], name: string): Plain {
  return pairs[pairs.findIndex((each, i) => i % 2 === 0 && each === name) + 1] ?? null;
}

function plain(reply: RespValue): Plain {
  if (reply instanceof Uint8Array) return Buffer.from(reply).toString('latin1');
  if (reply instanceof RespSimple) return reply.text;
  if (Array.isArray(reply)) return reply.map(plain);
  return typeof reply === 'number' || typeof reply === 'string' ? reply : null;
}
