/** Who has made requests wait: the slow requests with their waits, and the long ticks with their causes. */

import type { VNode } from 'preact';
import { commandPattern } from '../../src/util/key-prefix.ts';
import { microsText } from '../lib/format.ts';
import { bytesIn, mapsIn, type ReplyMap } from '../lib/replies.ts';
import { Preview } from '../parts/bytes-view.tsx';
import { Await, Card, type Column, Table } from '../parts/layout.tsx';
import { type Cluster, type NodeReply, useEachNode } from './cluster-state.ts';
import { costliest, type Group, LOG_ENTRIES, type Logged, PLACE_COLUMNS, SIZE_COLUMNS } from './groups.tsx';

const POLL_MS = 4_000;

interface Entry extends Logged {
  readonly map: ReplyMap;
}

function groupsIn(replies: readonly NodeReply[], titleOf: (map: ReplyMap) => string): Group<Entry>[] {
  return costliest(
    replies.flatMap(({ node, reply }) =>
      mapsIn(reply).map((map) => ({
        node,
        map,
        timeMs: 1000 * map.number('time'),
        us: map.number('microseconds'),
        title: titleOf(map),
        clientName: map.bytes('client-name'),
      })),
    ),
  );
}

/** A part of the time of a group's slowest entry. */
function partColumn(title: string, field: string): Column<Group<Entry>> {
  return {
    title,
    kind: 'number',
    cell: ({ slowest: { map } }) => (map.number(field) > 0 ? microsText(map.number(field)) : ''),
  };
}

const REQUEST_COLUMNS: readonly Column<Group<Entry>>[] = [
  { title: 'Request', kind: 'wide', cell: ({ slowest }) => <Preview value={slowest.title} /> },
  ...SIZE_COLUMNS,
  partColumn('Queue', 'queue'),
  partColumn('Disk', 'disk'),
  partColumn('Lock', 'lock'),
  partColumn('Peers', 'peer'),
  partColumn('Running', 'run'),
  ...PLACE_COLUMNS,
];

const TICK_COLUMNS: readonly Column<Group<Entry>>[] = [
  { title: 'Work', kind: 'wide', cell: ({ slowest }) => slowest.title },
  ...SIZE_COLUMNS,
  partColumn('Garbage collection', 'garbage-collection'),
  partColumn('Without a processor', 'processor-wait'),
  ...PLACE_COLUMNS,
];

const requestTitle = (map: ReplyMap): string => commandPattern(map.list('command').map(bytesIn));
const tickTitle = (map: ReplyMap): string => map.text('work');

export function Waits({ cluster }: { readonly cluster: Cluster }): VNode {
  return (
    <>
      <Card title="Slow requests">
        <Await loaded={useEachNode(cluster, ['LATENCY', 'REQUESTS', LOG_ENTRIES], POLL_MS)}>
          {(replies) => (
            <Table
              columns={REQUEST_COLUMNS}
              rows={groupsIn(replies, requestTitle)}
              empty="No request has waited long."
            />
          )}
        </Await>
      </Card>
      <Card title="Long ticks">
        <Await loaded={useEachNode(cluster, ['LATENCY', 'TICKS', LOG_ENTRIES], POLL_MS)}>
          {(replies) => (
            <Table columns={TICK_COLUMNS} rows={groupsIn(replies, tickTitle)} empty="Nothing has held up a node." />
          )}
        </Await>
      </Card>
    </>
  );
}
