/** Shows many similar entries of the nodes' logs as one row. */

import { CLIENT_NAME } from '../../src/console/api.ts';
import { agoText, countText, microsText, sumOf } from '../lib/format.ts';
import type { Column } from '../parts/layout.tsx';
import type { Node } from './cluster-state.ts';
import { NodeNames } from './node-name.tsx';

/** A node keeps this many entries in each of its logs by default. */
export const LOG_ENTRIES = '128';

const SHOWN_GROUPS = 6;

export interface Logged {
  readonly node: Node;
  readonly timeMs: number;
  readonly us: number;
  /** Entries with the same title are one group. */
  readonly title: string;
  readonly clientName: string;
}

export interface Group<Entry> {
  readonly entries: readonly Entry[];
  readonly slowest: Entry;
}

export function groupedBy<T>(items: readonly T[], nameOf: (item: T) => string): [T, ...T[]][] {
  const groups = new Map<string, [T, ...T[]]>();
  for (const item of items) {
    const group = groups.get(nameOf(item));
    if (group === undefined) groups.set(nameOf(item), [item]);
    else group.push(item);
  }
  return [...groups.values()];
}

/** Returns the groups that have taken the most time in all. It leaves out what the console itself has caused. */
export function costliest<Entry extends Logged>(logged: readonly Entry[]): Group<Entry>[] {
  const totalUs = (entries: readonly Entry[]): number => sumOf(entries, ({ us }) => us);
  const slowestFirst = logged.filter(({ clientName }) => clientName !== CLIENT_NAME).sort((a, b) => b.us - a.us);
  return groupedBy(slowestFirst, ({ title }) => title)
    .sort((a, b) => totalUs(b) - totalUs(a))
    .slice(0, SHOWN_GROUPS)
    .map((entries) => ({ entries, slowest: entries[0] }));
}

export const SIZE_COLUMNS: readonly Column<Group<Logged>>[] = [
  { title: 'Times', kind: 'number', cell: ({ entries }) => countText(entries.length) },
  { title: 'Slowest', kind: 'number', cell: ({ slowest }) => microsText(slowest.us) },
];

export const PLACE_COLUMNS: readonly Column<Group<Logged>>[] = [
  {
    title: 'Latest',
    kind: 'number',
    cell: ({ entries }) => agoText(entries.reduce((latest, { timeMs }) => Math.max(latest, timeMs), 0)),
  },
  { title: 'Node', cell: ({ entries }) => <NodeNames nodes={entries.map(({ node }) => node)} /> },
];
