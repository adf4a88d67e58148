/** What a node has taken for a backup: its tables, and what is to be known of the node. */

import type { BytesAnswer } from '../ask-server.ts';
import type { Policy } from '../../schema/policy.ts';
import { readTable } from '../../engine/manifest/manifest.ts';
import type { Placed } from '../../engine/manifest/version.ts';
import { VarintReader } from '../../engine/varint.ts';
import { textOf } from '../../util/bytes.ts';
import type { Taken } from './moment.ts';

export interface TakenTables extends Taken {
  readonly node: string;
  readonly version: string;
  readonly clockCeiling: number;
  /** It has not got back yet what it may have forgotten in a crash: it does not count as a replica. */
  readonly mayLackWrites: boolean;
  /** The topology document. Undefined if the node is alone. */
  readonly topology: Uint8Array | undefined;
  readonly placed: readonly Placed[];
  /** The features that the node's data may use. Earlier releases report none. */
  readonly features: readonly string[];
  /** Undefined if the node's release does not report them. */
  readonly policies: readonly Policy[] | undefined;
  /** Whether the node's data makes `allkeys` the default of `acl-keyspace-commands`. */
  readonly keepsRedisRule: boolean;
}

/** Rejects if the node does not answer, or could not write its tables. */
export async function tablesOf(taken: Taken): Promise<TakenTables> {
  const fields = mapIn(await taken.connection.readDisk('KV.BACKUP', 'TABLES', taken.name));
  const text = (name: string): string => {
    const value = fields.get(name);
    return value instanceof Uint8Array ? textOf(value) : String(value);
  };
  const topology = fields.get('topology');
  const strings = (name: string): Uint8Array[] => {
    const list = fields.get(name);
    return (Array.isArray(list) ? (list as readonly BytesAnswer[]) : []).filter((each) => each instanceof Uint8Array);
  };
  return {
    ...taken,
    node: text('node'),
    version: text('version'),
    clockCeiling: Number(text('clock-ceiling')),
    mayLackWrites: text('may-lack-writes') === '1',
    keepsRedisRule: text('keeps-redis-rule') === '1',
    topology: topology instanceof Uint8Array ? topology : undefined,
    placed: strings('tables').map((record) => readTable(new VarintReader(record))),
    features: strings('features').map((name) => textOf(name)),
    policies: fields.has('policies') ? (JSON.parse(text('policies')) as Policy[]) : undefined,
  };
}

function mapIn(answer: BytesAnswer): ReadonlyMap<string, BytesAnswer> {
  const fields = new Map<string, BytesAnswer>();
  const words = Array.isArray(answer) ? (answer as readonly BytesAnswer[]) : [];
  for (let i = 0; i + 1 < words.length; i += 2) {
    const name = words[i];
    if (name instanceof Uint8Array) fields.set(textOf(name), words[i + 1] ?? null);
  }
  return fields;
}
