/** Combines the slow logs of a machine's shards into that of the machine. */

import type { Args } from '../commands/args.ts';
import { isArray, type Reply } from '../commands/reply.ts';
import { countAt, DEFAULT_COUNT } from './slowlog.ts';

type Entry = readonly [id: number, time: number, us: number, ...rest: Reply[]];

/** Returns a list of numbers, texts, bytes and such lists as a text that can be passed to another shard. */
export function listText(list: readonly Reply[]): string {
  const plain = (item: Reply): unknown =>
    item instanceof Uint8Array
      ? { base64: Buffer.from(item).toString('base64') }
      : isArray(item)
        ? item.map(plain)
        : item;
  return JSON.stringify(plain(list));
}

function listIn(text: string): Entry[] {
  const revived = (_: string, item: unknown): unknown =>
    item instanceof Object && 'base64' in item ? Buffer.from(String(item.base64), 'base64') : item;
  return JSON.parse(text, revived) as Entry[];
}

/** Returns the reply to SLOWLOG GET: the newest entries, or with STALLS the longest. */
export function sumSlowlog(own: Reply, others: readonly string[], args: Args): Reply {
  if (!isArray(own)) return own;
  const rank = args.count === 4 && args.upper(3) === 'STALLS' ? 2 : 1;
  const entries = [...(own as readonly Entry[]), ...others.flatMap(listIn)].sort((a, b) => b[rank] - a[rank]);
  return entries.slice(0, args.count > 2 ? countAt(args, 2) : DEFAULT_COUNT);
}
