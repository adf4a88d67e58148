/** Everything that a server has, a line for each key, so that two releases can be compared. */

import { createHash } from 'node:crypto';
import { RawClient, type Word } from '../support/raw-client.ts';
import { RespError, RespSimple } from '../support/resp-decoder.ts';

/** Databases that the releases have written to. */
const DATABASES = [0, 5];

/** A longer value is told by its length and digest. */
const WHOLE_CHARACTERS = 100;

/** What the releases have added to their filters and sketches. */
export const ITEMS = Array.from({ length: 400 }, (_, i) => `item${i}`);

/** A double cannot hold this. */
export const WIDE_TIMESTAMP = '1800000000000000123';

type Plain = string | number | null | readonly Plain[];

/** A reply as JSON can hold it: bytes as Latin-1. */
function plain(value: unknown): Plain {
  if (value instanceof RespError) throw new Error(value.message);
  if (value instanceof RespSimple) return value.text;
  if (value instanceof Uint8Array) return Buffer.from(value).toString('latin1');
  if (typeof value === 'bigint') return String(value);
  if (Array.isArray(value)) return value.map(plain);
  if (typeof value === 'string' || typeof value === 'number' || value === null) return value;
  throw new Error(`not a reply of RESP2: ${String(value)}`);
}

function listOf(value: Plain | undefined): readonly Plain[] {
  if (!Array.isArray(value)) throw new Error(`not a list: ${String(value)}`);
  return value as readonly Plain[];
}

function sorted(list: readonly Plain[]): Plain[] {
  return [...list].sort((a, b) => (String(a) < String(b) ? -1 : 1));
}

function pairsOf(list: readonly Plain[]): Plain[][] {
  return Array.from({ length: list.length / 2 }, (_, i) => list.slice(2 * i, 2 * i + 2));
}

class Reader {
  private readonly client: RawClient;

  constructor(client: RawClient) {
    this.client = client;
  }

  async ask(...words: readonly string[]): Promise<Plain> {
    // The keys came as Latin-1.
    const bytes: Word[] = words.map((word) => Buffer.from(word, 'latin1'));
    return plain(await this.client.call(...bytes));
  }

  async list(...words: readonly string[]): Promise<readonly Plain[]> {
    return listOf(await this.ask(...words));
  }

  async value(type: Plain, key: string): Promise<Plain> {
    switch (type) {
      case 'string':
        return this.ask('GET', key);
      case 'ReJSON-RL':
        return this.ask('JSON.GET', key);
      case 'MBbloom--':
        return this.ask('BF.MEXISTS', key, ...ITEMS, 'absent');
      case 'MBbloomCF':
        return this.ask('CF.MEXISTS', key, ...ITEMS);
      case 'CMSk-TYPE':
        return this.ask('CMS.QUERY', key, ...ITEMS);
      case 'TopK-TYPE':
        return this.ask('TOPK.LIST', key, 'WITHCOUNT');
      case 'TDIS-TYPE':
        return this.ask('TDIGEST.QUANTILE', key, '0', '0.5', '1');
      case 'TSDB-TYPE':
        return this.ask('TS.RANGE', key, '-', '+');
      case 'array':
        return this.ask('ARGETRANGE', key, '90', '510');
      case 'vectorset':
        return [await this.ask('VCARD', key), await this.ask('VSIM', key, 'VALUES', '2', '3.2', '7', 'COUNT', '3')];
      case 'list':
        return this.ask('LRANGE', key, '0', '-1');
      case 'set':
        return sorted(await this.list('SMEMBERS', key));
      case 'zset':
        return this.ask('ZRANGE', key, '0', '-1', 'WITHSCORES');
      case 'hash': {
        const fields = pairsOf(await this.list('HGETALL', key)).map((pair) => JSON.stringify(pair));
        return [...sorted(fields), String(await this.ask('HPEXPIRETIME', key, 'FIELDS', '1', 'f1'))];
      }
      case 'stream': {
        const pending = await this.list('XPENDING', key, 'workers', '-', '+', '10');
        return [
          await this.ask('XRANGE', key, '-', '+'),
          pending.map((entry) => listOf(entry).slice(0, 2)),
          (await this.list('XINFO', 'STREAM', key)).slice(0, 2),
        ];
      }
      default:
        throw new Error(`'${key}' has the unknown type ${String(type)}`);
    }
  }

  async key(database: number, key: string): Promise<string> {
    const type = await this.ask('TYPE', key);
    const value = JSON.stringify(await this.value(type, key));
    const digest = createHash('sha1').update(value).digest('hex');
    const told = value.length > WHOLE_CHARACTERS ? `${value.length}:${digest}` : value;
    return JSON.stringify([database, key, type, await this.ask('PEXPIRETIME', key), told]);
  }

  /** Runs a query of each kind on the index `people`, which the data of 9acbb08 and later has. */
  async searches(): Promise<string[]> {
    if ((await this.ask('EXISTS', 'person:0')) === 0) return [];
    const origin = Buffer.from(Float32Array.of(20.2, 1).buffer).toString('latin1');
    const options = ['NOCONTENT', 'SORTBY', 'age', 'LIMIT', '0', '20', 'PARAMS', '2', 'at', origin, 'DIALECT', '2'];
    const lines: string[] = [];
    for (const query of ['@city:{c2}', '@age:[10 14]', 'run', '*=>[KNN 3 @v $at]']) {
      lines.push(JSON.stringify([query, await this.ask('FT.SEARCH', 'people', query, ...options)]));
    }
    return lines;
  }

  /** Queries the labels of the time series and an index in segments, which the data of 53a3ffc2 and later has. */
  async labelsAndSegments(): Promise<string[]> {
    if ((await this.ask('EXISTS', 'series')) === 0) return [];
    const series = await this.ask('TS.QUERYINDEX', 'room=hall');
    const notes = await this.ask('FT.SEARCH', 'notes', 'w700', 'NOCONTENT', 'SORTBY', 'n', 'LIMIT', '0', '50');
    return [JSON.stringify([series, notes])];
  }
}

/** Reads every key of the server, a function, a user, an index and, of a cluster, the policies. */
export async function readContents(port: number, isCluster: boolean): Promise<string[]> {
  const client = await RawClient.connect({ port, bulk: 'buffer' });
  const reader = new Reader(client);
  const lines: string[] = [];
  try {
    for (const database of DATABASES) {
      await reader.ask('SELECT', String(database));
      for (const key of sorted(await reader.list('KEYS', '*'))) lines.push(await reader.key(database, String(key)));
      lines.push(JSON.stringify([database, 'DBSIZE', await reader.ask('DBSIZE')]));
    }
    await reader.ask('SELECT', '0');
    const user = (await reader.list('ACL', 'GETUSER', 'reader')).flat(9).join(' ');
    lines.push(
      JSON.stringify(['FCALL', await reader.ask('FCALL', 'twice', '0', '21'), 'ACL', user]),
      ...(await reader.searches()),
      ...(await reader.labelsAndSegments()),
    );
    if (isCluster) {
      const policies = (await reader.list('KV.POLICY', 'LIST')).map((policy) => JSON.stringify(policy));
      lines.push(JSON.stringify(['POLICY', sorted(policies)]));
    }
    return lines;
  } finally {
    await client.close();
  }
}
