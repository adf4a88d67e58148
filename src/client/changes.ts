/** The change feed (KV.CHANGES) as typed pages. */

import { fieldsOf, itemsOf, textOf } from './replies.ts';
import type { Argument, Sender } from './sender.ts';

export interface ChangeOptions {
  /** Continues after an earlier page. The cursor then decides the prefix, the slots and the copy. */
  readonly cursor?: string | undefined;
  readonly prefix?: Argument | undefined;
  /** Follows only the keys in these slots, so that several consumers can share the work. */
  readonly slots?: readonly [first: number, last: number] | undefined;
  /** Begins with the keys that exist already. */
  readonly copy?: boolean | undefined;
  readonly values?: boolean | undefined;
  /** About how many changes a page has at most. The default is 500. */
  readonly pageSize?: number | undefined;
  /** If false, the iteration ends when it has caught up. By default it waits for more changes. */
  readonly follow?: boolean | undefined;
  /** Ends the iteration within a second. */
  readonly signal?: { readonly aborted: boolean } | undefined;
}

interface KeyChange<Value> {
  readonly db: number;
  readonly slot: number;
  readonly key: Value;
}

/** The optional fields come with `values`: `value` for a string or JSON document, and the others for a collection. */
export interface KeyWrite<Value> extends KeyChange<Value> {
  readonly kind: 'set' | 'copy';
  /** Versions can be compared as strings. */
  readonly version: string;
  readonly type: string;
  /** In milliseconds since 1970. */
  readonly expires: number | null;
  readonly value?: Value;
  /** A value of null removes the element. That of a stream's entry is a list of fields and values. */
  readonly elements?: readonly (readonly [name: Value, value: Value | Value[] | null])[];
  /** Whether all earlier elements are removed first. */
  readonly replace?: boolean;
  /** Whether further elements follow in another change. */
  readonly more?: boolean;
  readonly length?: number;
  /** A list or stream has no element outside these two names. */
  readonly first?: string;
  readonly last?: string;
}

export interface KeyRemoval<Value> extends KeyChange<Value> {
  readonly kind: 'del' | 'expired' | 'evicted';
  readonly version: string | null;
}

/** Removes the keys whose version is lower. Null stands for all databases, or for all slots. */
export interface Flush {
  readonly kind: 'flush';
  readonly db: number | null;
  readonly slot: number | null;
  readonly version: string;
}

export type Change<Value = string> = KeyWrite<Value> | KeyRemoval<Value> | Flush;

export interface ChangePage<Value = string> {
  readonly changes: readonly Change<Value>[];
  /** Store it once the changes are handled. */
  readonly cursor: string;
  /** False if the consumer has caught up. */
  readonly more: boolean;
}

const BLOCK_MS = 1_000;

/** Yields pages without changes too, since their cursors are newer. A new cursor comes in such a page at once. */
export async function* changePages<Value>(
  send: Sender,
  decode: (reply: unknown) => Value,
  options: ChangeOptions,
): AsyncGenerator<ChangePage<Value>, void> {
  const { prefix = '', slots, copy = false, values = false, pageSize, follow = true } = options;
  let { cursor } = options;
  if (cursor === undefined) {
    const share = slots === undefined ? [] : ['SLOTS', String(slots[0]), String(slots[1])];
    cursor = textOf(await send('KV.CHANGES', ['START', 'PREFIX', prefix, ...share, ...(copy ? ['COPY'] : [])]));
    yield { changes: [], cursor, more: copy };
  }
  const flags = [
    ...(pageSize === undefined ? [] : ['COUNT', String(pageSize)]),
    ...(follow ? ['BLOCK', String(BLOCK_MS)] : []),
    ...(values ? ['VALUES'] : []),
  ];
  while (options.signal?.aborted !== true) {
    const page: ChangePage<Value> = pageIn(await send('KV.CHANGES', ['READ', cursor, ...flags]), decode);
    ({ cursor } = page);
    yield page;
    if (!follow && !page.more) return;
  }
}

export function pageIn<Value>(reply: unknown, decode: (reply: unknown) => Value): ChangePage<Value> {
  const decodeAll = (item: unknown): unknown =>
    Array.isArray(item) ? item.map(decodeAll) : item === null ? null : decode(item);
  const changeIn = (item: unknown): Change<Value> => {
    const change: Record<string, unknown> = {};
    for (const [name, value] of fieldsOf(item)) {
      if (name === 'key' || name === 'value' || name === 'elements') change[name] = decodeAll(value);
      else if (name === 'replace' || name === 'more') change[name] = value === 1;
      else change[name] = value === null || typeof value === 'number' ? value : textOf(value);
    }
    return change as unknown as Change<Value>;
  };
  const fields = fieldsOf(reply);
  return {
    changes: itemsOf(fields.get('changes')).map(changeIn),
    cursor: textOf(fields.get('cursor')),
    more: fields.get('more') === 1,
  };
}
