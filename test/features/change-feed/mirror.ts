/**
 * A consumer that rebuilds the data from the change feed by the rules of the manual, and the same data from plain
 * commands.
 */

import type { Change, KeyWrite } from '../../../src/client/changes.ts';
import { itemsOf, pairsOf } from '../../../src/client/replies.ts';

/** By database and key: the type, the deadline and the value, as text. */
export type Contents = Record<string, string>;

interface Kept {
  readonly write: KeyWrite<string>;
  readonly elements: Map<string, unknown>;
}

/** Orders the positions of a list, and the ids of a stream. */
function rankOf(name: string): bigint {
  const [, ms, sequence] = /^(\d+)-(\d+)$/.exec(name) ?? [];
  return ms === undefined || sequence === undefined ? BigInt(name) : (BigInt(ms) << 64n) + BigInt(sequence);
}

const byName = (pairs: Iterable<readonly unknown[]>): string[] =>
  Array.from(pairs, (pair) => JSON.stringify(pair)).sort();

function valueOf({ write: { type, value, length = 0 }, elements }: Kept): unknown {
  if (value !== undefined) return value;
  if (type === 'string') {
    const bytes = Buffer.alloc(length);
    for (const [offset, piece] of elements) Buffer.from(String(piece)).copy(bytes, Number(offset));
    return bytes.toString();
  }
  if (type !== 'list' && type !== 'stream') return byName(elements);
  const inOrder = [...elements].sort(([a], [b]) => Number(rankOf(a) - rankOf(b)));
  return type === 'list' ? inOrder.map(([, item]) => item) : inOrder;
}

export class Mirror {
  private readonly keys = new Map<string, Kept>();

  apply(change: Change): void {
    const { keys } = this;
    if (change.kind === 'flush') {
      for (const [name, { write }] of keys) {
        const isCovered = (change.db ?? write.db) === write.db && (change.slot ?? write.slot) === write.slot;
        if (isCovered && write.version < change.version) keys.delete(name);
      }
    } else if (change.kind === 'set' || change.kind === 'copy') this.write(change);
    else keys.delete(`${change.db} ${change.key}`);
  }

  get contents(): Contents {
    return Object.fromEntries(
      Array.from(this.keys, ([name, kept]) => [
        name,
        JSON.stringify([kept.write.type, kept.write.expires ?? -1, valueOf(kept)]),
      ]),
    );
  }

  private write(write: KeyWrite<string>): void {
    const name = `${write.db} ${write.key}`;
    const old = this.keys.get(name);
    const elements =
      write.replace === false && old?.write.type === write.type ? old.elements : new Map<string, unknown>();
    for (const [element, value] of write.elements ?? []) {
      if (value === null) elements.delete(element);
      else elements.set(element, value);
    }
    if (write.first !== undefined && write.last !== undefined) {
      const [first, last] = [rankOf(write.first), rankOf(write.last)];
      for (const element of elements.keys())
        if (rankOf(element) < first || rankOf(element) > last) elements.delete(element);
    }
    this.keys.set(name, { write, elements });
  }
}

type Ask = (database: number, words: string[]) => Promise<unknown>;

export async function contentsOf(ask: Ask, databases: readonly number[]): Promise<Contents> {
  const contents: Contents = {};
  for (const database of databases) {
    for (const key of itemsOf(await ask(database, ['KEYS', '*'])).map(String)) {
      const read = (name: string, ...rest: string[]): Promise<unknown> => ask(database, [name, key, ...rest]);
      const readers: Partial<Record<string, () => Promise<unknown>>> = {
        string: () => read('GET'),
        'ReJSON-RL': () => read('JSON.GET'),
        list: () => read('LRANGE', '0', '-1'),
        stream: () => read('XRANGE', '-', '+'),
        hash: async () => byName(pairsOf(await read('HGETALL'))),
        zset: async () => byName(pairsOf(await read('ZRANGE', '0', '-1', 'WITHSCORES'))),
        set: async () => byName(itemsOf(await read('SMEMBERS')).map((member) => [member, ''])),
      };
      const type = String(await read('TYPE'));
      contents[`${database} ${key}`] = JSON.stringify([
        type,
        await read('PEXPIRETIME'),
        (await readers[type]?.()) ?? [],
      ]);
    }
  }
  return contents;
}

/** Describes the keys that differ. */
export function differences(mirrored: Contents, stored: Contents): string[] {
  return Object.keys({ ...mirrored, ...stored })
    .filter((name) => mirrored[name] !== stored[name])
    .map((name) => `${name} is ${stored[name]?.slice(0, 150)}, but the consumer has ${mirrored[name]?.slice(0, 150)}`);
}
