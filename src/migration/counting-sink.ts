/** Counts rows by their type, and writes nothing. */

import { type Clock, messageOf } from '../env/env.ts';
import type { SavedIndex } from '../rdb/redisearch.ts';
import type { RdbRow } from '../rdb/row.ts';
import { parseCreate } from '../search/query/create-parser.ts';
import { createCommand, indexName } from './index-words.ts';
import { isTaken, RowCounts, type RowOptions, type RowSink } from './row-sink.ts';

export class CountingSink implements RowSink {
  readonly counts = new RowCounts();
  private readonly clock: Clock;
  private readonly tell: RowOptions['tell'];
  private readonly kinds = new Map<string, number>();

  constructor(clock: Clock, tell: RowOptions['tell']) {
    this.clock = clock;
    this.tell = tell;
  }

  row(row: RdbRow): undefined {
    if (!isTaken(row, this.clock.wallMs(), this.counts, { tell: this.tell }) || !row.isFirst) return undefined;
    this.counts.written++;
    const name = `database ${row.database}: ${row.value.kind}`;
    this.kinds.set(name, (this.kinds.get(name) ?? 0) + 1);
    return undefined;
  }

  library(): Promise<void> {
    this.counts.libraries++;
    return Promise.resolve();
  }

  index(index: SavedIndex): Promise<void> {
    const leaveOut = (what: string): void => {
      this.counts.leftOut++;
      this.tell(what);
    };
    try {
      parseCreate(createCommand(index, leaveOut).slice(1));
      this.counts.indexes++;
    } catch (error) {
      leaveOut(`${indexName(index.name)} would be refused: ${messageOf(error)}`);
    }
    return Promise.resolve();
  }

  dictionary(): Promise<void> {
    this.counts.written++;
    return Promise.resolve();
  }

  release(): undefined {
    return undefined;
  }

  drain(): Promise<void> {
    return Promise.resolve();
  }

  /** `database 0: string  17`. */
  lines(): string[] {
    return [...this.kinds].sort().map(([name, count]) => `${name.padEnd(24)} ${count.toLocaleString('en')}`);
  }
}
