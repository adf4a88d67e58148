/** Who has made requests wait: the slow requests with their waits, and the long ticks with their causes. */

import type { VNode } from 'preact';
import { CLIENT_NAME } from '../../src/console/api.ts';
import { agoText, microsText } from '../lib/format.ts';
import { bytesIn, mapsIn, type ReplyMap } from '../lib/replies.ts';
import { Preview } from '../parts/bytes-view.tsx';
import { Await, Card, type Column, Table } from '../parts/layout.tsx';
import { type Cluster, type Node, type NodeReply, useEachNode } from './cluster-state.ts';
import { NodeName } from './node-name.tsx';

const POLL_MS = 4_000;
const SHOWN = 10;

interface Entry {
  readonly node: Node;
  readonly map: ReplyMap;
}

function newestIn(replies: readonly NodeReply[]): Entry[] {
  return replies
    .flatMap(({ node, reply }) => mapsIn(reply).map((map) => ({ node, map })))
    .filter(({ map }) => map.bytes('client-name') !== CLIENT_NAME)
    .sort((a, b) => b.map.number('time') - a.map.number('time'))
    .slice(0, SHOWN);
}

function timeColumn(title: string, field: string): Column<Entry> {
  return { title, kind: 'number', cell: ({ map }) => (map.number(field) > 0 ? microsText(map.number(field)) : '') };
}

const PLACE_COLUMNS: readonly Column<Entry>[] = [
  { title: 'When', kind: 'number', cell: ({ map }) => agoText(1000 * map.number('time')) },
  { title: 'Node', cell: ({ node }) => <NodeName node={node} /> },
];

const REQUEST_COLUMNS: readonly Column<Entry>[] = [
  { title: 'Request', kind: 'wide', cell: ({ map }) => <Preview value={map.list('command').map(bytesIn).join(' ')} /> },
  timeColumn('Took', 'microseconds'),
  timeColumn('Queue', 'queue'),
  timeColumn('Disk', 'disk'),
  timeColumn('Lock', 'lock'),
  timeColumn('Peers', 'peer'),
  timeColumn('Running', 'run'),
  ...PLACE_COLUMNS,
];

const TICK_COLUMNS: readonly Column<Entry>[] = [
  { title: 'Work', kind: 'wide', cell: ({ map }) => map.text('work') },
  timeColumn('Took', 'microseconds'),
  timeColumn('Garbage collection', 'garbage-collection'),
  timeColumn('Without a processor', 'processor-wait'),
  ...PLACE_COLUMNS,
];

export function Waits({ cluster }: { readonly cluster: Cluster }): VNode {
  return (
    <>
      <Card title="Slow requests">
        <Await loaded={useEachNode(cluster, ['LATENCY', 'REQUESTS', String(SHOWN)], POLL_MS)}>
          {(replies) => (
            <Table columns={REQUEST_COLUMNS} rows={newestIn(replies)} empty="No request has waited long." />
          )}
        </Await>
      </Card>
      <Card title="Long ticks">
        <Await loaded={useEachNode(cluster, ['LATENCY', 'TICKS', String(SHOWN)], POLL_MS)}>
          {(replies) => <Table columns={TICK_COLUMNS} rows={newestIn(replies)} empty="Nothing has held up a node." />}
        </Await>
      </Card>
    </>
  );
}
