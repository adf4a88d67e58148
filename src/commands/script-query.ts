/**
 * In a cluster, a query on a whole database is answered outside the script that calls it, and so without the script's
 * writes. The `inScript` of such a command corrects the answer.
 */

import { shownType } from '../keyspace/rows/head.ts';
import { databaseOfHead, keyText } from '../keyspace/rows/row-key.ts';
import { rowNameOf } from '../keyspace/rows/row-namer.ts';
import type { Row } from '../keyspace/rows/row.ts';
import type { View } from '../keyspace/rows/view.ts';
import { bytesOf, latin1 } from '../util/bytes.ts';
import type { Args } from './args.ts';
import type { Reply } from './reply.ts';
import type { Sliced } from './sliced.ts';

export interface ScriptQuery<C> {
  readonly view: View;
  readonly args: Args;
  readonly context: C;
  readonly writes: OwnWrites;
  /**
   * Returns the reply of the command without the script's writes. Throws `CommandError`, or abandons the script until the
   * reply is known.
   */
  readonly ask: () => Reply;
  /**
   * Like `ask`, for other work on the whole database. It is done once for the command's arguments and `topic`, and all runs of
   * the script share its result, which must own its memory. It runs later, so it must not use the `view` and `args` above.
   */
  readonly compute: <T>(topic: string, work: (view: View, args: Args, context: C) => Sliced<T>) => T;
}

/**
 * The script starts over for each answer. So a walk asks for this many times what it has had so far, and all runs together
 * take hardly longer than the last one.
 */
export const READ_AHEAD = 3;

/** Returns a function that keeps a value for each database and name, as long as one run of a script lasts. */
export function perRun<T>(make: () => T): (query: Pick<ScriptQuery<unknown>, 'view' | 'writes'>, name: string) => T {
  const runs = new WeakMap<OwnWrites, Map<string, T>>();
  return ({ view, writes }, name) => {
    const values = runs.get(writes) ?? new Map<string, T>();
    const place = `${view.database} ${name}`;
    const value = values.get(place) ?? make();
    runs.set(writes, values.set(place, value));
    return value;
  };
}

export interface WrittenKey {
  readonly key: Uint8Array;
  readonly row: Row;
}

/** The rows that one run of a script has changed so far, with those of the commands before it in MULTI. */
export class OwnWrites {
  private readonly view: View;
  /** A script that scans and deletes asks about every page, so each row is entered only once. */
  private readonly byName = new Map<string, Row>();
  private entered = 0;

  constructor(view: View) {
    this.view = view;
  }

  all(database = this.view.database): WrittenKey[] {
    const physical = this.view.physicalDatabase(database);
    const rows = this.view.staged().filter(({ head }) => databaseOfHead(head) === physical);
    return rows.map((row) => ({ key: bytesOf(keyText(row.head, row.headLength)), row }));
  }

  /** Returns the key's row if it has been changed. Unlike the view, it does not add the key to the transaction. */
  find(key: Uint8Array): Row | undefined {
    const { view, byName } = this;
    while (this.entered < view.rowCount) {
      const row = view.rows[this.entered++] as Row;
      byName.set(latin1(row.head, 0, row.headLength), row);
    }
    const row = byName.get(rowNameOf(view.physicalDatabase(view.database), key, 0, key.length));
    return row?.dirty === true ? row : undefined;
  }
}

/** Whether the key has been created or deleted, or has got another type. */
export function isListedAnew({ row }: WrittenKey): boolean {
  return row.live !== (row.counted && !row.expired) || (row.live && row.type !== shownType(row.before.type));
}

/** Whether the key has this type, or had it before it was written. */
export function isOrWas(type: number, { row }: WrittenKey): boolean {
  return row.type === type || shownType(row.before.type) === type;
}

/** By how much these writes change the number of keys. */
export function growthBy(written: readonly WrittenKey[]): number {
  return written.reduce((growth, { row }) => growth + Number(row.live) - Number(row.counted), 0);
}

/** Rounds the number of keys to ask for up to a power of two, so that the next queries of a loop can use the same answer. */
export function roundedUp(count: number): number {
  return 2 ** Math.ceil(Math.log2(count));
}
