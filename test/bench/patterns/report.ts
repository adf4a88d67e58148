/** Finds the cliffs among the results, and lays the results out as tables. */

import { must } from '../../../src/util/assert.ts';

/** The pattern by which the others are judged. */
export const YARDSTICK = 'get-set';

/** A pattern may fall this many times further behind Redis than the yardstick does on the same shape. */
const CLIFF_FACTOR = 5;

export interface Cell {
  /** Steps a second. */
  readonly rate: number;
  readonly longestMs: number;
  /** The processor time of all servers for one step. */
  readonly cpuUs: number;
  readonly error: string | undefined;
}

export interface Column {
  readonly title: string;
  /** Only the build under test can fail the run. */
  readonly isJudged: boolean;
  readonly cells: ReadonlyMap<string, Cell>;
}

function cellOf({ cells }: Column, name: string): Cell {
  return must(cells.get(name), `${name} has run`);
}

/** Requires: the first column is that of a single redis-server. */
export function reportOf(columns: readonly Column[]): { text: string; cliffs: string[] } {
  const redis = must(columns[0], 'Redis has run');
  const names = [...redis.cells.keys()];
  const ratio = (column: Column, name: string): number => cellOf(column, name).rate / cellOf(redis, name).rate;
  const isCliff = (column: Column, name: string): boolean =>
    cellOf(column, name).error !== undefined || ratio(column, name) < ratio(column, YARDSTICK) / CLIFF_FACTOR;
  const line = (first: string, of: (column: Column) => string): string =>
    first.padEnd(18) + columns.map((column) => of(column).padStart(15)).join('');
  const table = (heading: string, of: (column: Column, name: string) => string): string =>
    [heading, line('', ({ title }) => title), ...names.map((name) => line(name, (column) => of(column, name)))].join(
      '\n',
    );
  const cliffs = columns.flatMap((column) =>
    names.flatMap((name) => {
      const { error } = cellOf(column, name);
      // The ratios mean nothing if Redis has failed.
      const counts = column.isJudged || column === redis;
      return counts && isCliff(column, name)
        ? [`${name} on ${column.title}${error === undefined ? '' : ` (${error})`}`]
        : [];
    }),
  );
  const parts = [
    table('Steps a second / the longest step in ms; ! marks a cliff', (column, name) => {
      const { rate, longestMs } = cellOf(column, name);
      return `${isCliff(column, name) ? '! ' : ''}${rate.toFixed(0)} /${longestMs.toFixed(0).padStart(4)}`;
    }),
    table("Ratio to Redis's rate", (column, name) => ratio(column, name).toFixed(3)),
    table('Processor time of the servers for a step, in µs', (column, name) => cellOf(column, name).cpuUs.toFixed(0)),
    cliffs.length === 0 ? 'No cliffs.' : `Cliffs (${cliffs.length}): ${cliffs.join(', ')}`,
  ];
  return { text: parts.join('\n\n'), cliffs };
}
