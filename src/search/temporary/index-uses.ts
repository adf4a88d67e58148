/** Records when this node last saw a command on each temporary index, or a write under its prefixes. */

import { type Clock, monotonicMs } from '../../env/env.ts';
import { coveredRowsOf } from '../index/covered-rows.ts';
import { type Head, isAbsentType } from '../../keyspace/rows/head.ts';
import type { RowListener } from '../../keyspace/rows/keyspace-state.ts';
import type { Catalog } from '../service/catalog.ts';
import type { Index } from '../service/search-service.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { Bytes } from '../../util/bytes.ts';

export class IndexUses implements RowListener {
  isListening = false;
  private readonly clock: Clock;
  private uses: { readonly index: Index; usedMs: number }[] = [];

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** The temporary indexes that this node has not seen used for their time. */
  get idle(): Index[] {
    const nowMs = monotonicMs(this.clock);
    return this.uses
      .filter(({ index, usedMs }) => nowMs - usedMs >= 1000 * (index.definition.idleSeconds ?? Infinity))
      .map(({ index }) => index);
  }

  follow(catalog: Catalog): void {
    const before = new Map(this.uses.map(({ index, usedMs }) => [index.id, usedMs]));
    this.uses = catalog
      .filter(({ definition }) => definition.idleSeconds !== undefined)
      .map((index) => ({ index, usedMs: before.get(index.id) ?? monotonicMs(this.clock) }));
    this.isListening = this.uses.length > 0;
  }

  used(name: ByteText): void {
    for (const use of this.uses) if (use.index.definition.name === name) use.usedMs = monotonicMs(this.clock);
  }

  wrote(key: Bytes, start: number, end: number, _before: Head | undefined, after: Head): void {
    if (isAbsentType(after.type)) return;
    const head = key.subarray(start, end);
    for (const use of this.uses)
      if (coveredRowsOf(use.index.definition).covers(head, head.length)) use.usedMs = monotonicMs(this.clock);
  }

  changedInBulk(): void {}
}
