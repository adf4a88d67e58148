/** The open cursors of FT.AGGREGATE. They live in the memory of one node, and any of its clients may read them. */

import { CommandError } from '../../commands/errors.ts';
import type { Env, Timer } from '../../env/env.ts';
import type { MatchPage, Pipeline } from '../aggregate/pipeline.ts';
import type { Sliced } from '../../commands/sliced.ts';
import { bytesText } from '../../util/bytes.ts';
import type { Caller } from './search-service.ts';
import { budget } from '../../util/budget.ts';

/** Cursors of one index, as in Redis. */
export const MAX_CURSORS = 128;

/** How long a cursor may stay unread, as in Redis. MAXIDLE can only shorten it. */
export const MAX_IDLE_MS = 300_000;

/** The estimated memory of all cursors of a node. */
const MAX_CURSOR_BYTES = 512 * 1024 * 1024;

/** Some clients read an id as a 32-bit integer. */
const MAX_ID = 2 ** 31 - 1;

export interface Cursor {
  readonly indexId: string;
  readonly pipeline: Pipeline;
  /** Returns the next matches, or undefined at the end. */
  readonly nextPage: (caller: Caller) => Sliced<MatchPage | undefined>;
  /** The limit for each read; 0 means none. */
  readonly timeoutMs: number;
  readonly maxIdleMs: number;
  /** Rows in each reply. A read with COUNT changes it. */
  count: number;
}

interface Entry {
  readonly cursor: Cursor;
  /** Undefined while a command reads the cursor. */
  expiry: Timer | undefined;
}

export class CursorTable {
  private readonly env: Pick<Env, 'random' | 'timers'>;
  private readonly entries = new Map<number, Entry>();

  constructor(env: Pick<Env, 'random' | 'timers'>) {
    this.env = env;
  }

  /** The number of all cursors, of those that no command is reading, and of those of one index. */
  counts(indexId: string): { all: number; idle: number; ofIndex: number } {
    const entries = [...this.entries.values()];
    return {
      all: entries.length,
      idle: entries.filter(({ expiry }) => expiry !== undefined).length,
      ofIndex: entries.filter(({ cursor }) => cursor.indexId === indexId).length,
    };
  }

  /** Returns the id of the new cursor. Ids are random, so that one from another node or an earlier run finds nothing. */
  open(cursor: Cursor): number {
    if (this.counts(cursor.indexId).ofIndex >= MAX_CURSORS) {
      throw new CommandError(`INDEX_CURSOR_LIMIT of ${MAX_CURSORS} has been reached for an index`);
    }
    let id = 1 + Math.floor(this.env.random.next() * MAX_ID);
    while (this.entries.has(id)) id = (id % MAX_ID) + 1;
    this.entries.set(id, { cursor, expiry: undefined });
    this.giveBack(id);
    return id;
  }

  /** Returns the cursor, unless it belongs to another index or is being read. The caller must give it back or close it. */
  borrow(id: number, indexId: string): Cursor | undefined {
    const entry = this.entries.get(id);
    if (entry?.expiry === undefined || entry.cursor.indexId !== indexId) return undefined;
    entry.expiry.cancel();
    entry.expiry = undefined;
    return entry.cursor;
  }

  /** Closes the cursor and throws `CommandError` if the cursors together now hold too much memory. */
  giveBack(id: number): void {
    const entry = this.entries.get(id);
    if (entry === undefined) return;
    const usedBytes = [...this.entries.values()].reduce((sum, { cursor }) => sum + cursor.pipeline.usedBytes, 0);
    const limitBytes = Math.min(MAX_CURSOR_BYTES, budget.heapBytes / 4);
    if (usedBytes > limitBytes) {
      this.close(id);
      throw new CommandError(`ERR the cursors of this node may hold at most ${bytesText(limitBytes)}`);
    }
    entry.expiry = this.env.timers.after(entry.cursor.maxIdleMs, () => this.close(id));
  }

  close(id: number): void {
    this.entries.get(id)?.expiry?.cancel();
    this.entries.delete(id);
  }
}
