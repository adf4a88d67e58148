/** The connections of all nodes. Those of one application are one row, unless a filter is given. */

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { CLIENT_NAME } from '../../src/console/api.ts';
import { textOf } from '../lib/bytes.ts';
import { counted, countText, durationText, sizeText, sumOf } from '../lib/format.ts';
import { bytesIn } from '../lib/replies.ts';
import { FormButton } from '../parts/dialog.tsx';
import { Await, Card, type Column, Note, Table } from '../parts/layout.tsx';
import { callAt, type Cluster, type Node, type NodeReply, useEachNode } from './cluster-state.ts';
import { groupedBy } from './groups.tsx';
import { NodeNames } from './node-name.tsx';

const SHOWN_GROUPS = 10;
const SHOWN_MATCHES = 50;

interface Client {
  readonly node: Node;
  /** Its line in CLIENT LIST. */
  readonly line: string;
}

/** The most recently active client comes first. */
type Row = readonly [Client, ...Client[]];

function field({ line }: Client, name: string): string {
  return new RegExp(`(?:^| )${name}=(\\S*)`).exec(line)?.[1] ?? '';
}

const hostOf = (client: Client): string => field(client, 'addr').replace(/:\d+$/, '');
const nameOf = (client: Client): string => field(client, 'name') || field(client, 'lib-name');
const idOf = (client: Client): string => `${client.node.number} ${field(client, 'id')}`;
const applicationOf = (client: Client): string => `${hostOf(client)} ${field(client, 'user')} ${nameOf(client)}`;
const addressOf = (row: Row): string => (row.length === 1 ? field(row[0], 'addr') : hostOf(row[0]));

/** Rows with unread replies come first, and then the most recently active. */
function rowsIn(replies: readonly NodeReply[], filter: string, identify: (client: Client) => string): Row[] {
  const clients = replies
    .flatMap(({ node, reply }) => Array.from(textOf(bytesIn(reply)).matchAll(/.+/g), ([line]) => ({ node, line })))
    .filter((client) => client.line.includes(filter) && field(client, 'name') !== CLIENT_NAME)
    .map((client) => ({ client, idle: Number(field(client, 'idle')) }))
    .sort((a, b) => a.idle - b.idle)
    .map(({ client }) => client);
  return groupedBy(clients, identify)
    .map((row) => ({ row, unread: unreadOf(row) }))
    .sort((a, b) => b.unread - a.unread)
    .map(({ row }) => row);
}

function unreadOf(row: Row): number {
  return sumOf(row, (client) => Number(field(client, 'omem')));
}

async function disconnect(row: Row): Promise<void> {
  for (const client of row) await callAt(client.node, ['CLIENT', 'KILL', 'ID', field(client, 'id')]);
}

/** The list is loaded only on request, because it is long on a node with thousands of clients. */
export function Clients({ cluster }: { readonly cluster: Cluster }): VNode {
  const loaded = useEachNode(cluster, ['CLIENT', 'LIST']);
  const [filter, setFilter] = useState('');
  const [identify, shown] = filter === '' ? [applicationOf, SHOWN_GROUPS] : [idOf, SHOWN_MATCHES];
  const columns: Column<Row>[] = [
    { title: 'Client', cell: addressOf },
    { title: 'Name', kind: 'wide', cell: ([client]) => nameOf(client) },
    { title: 'User', cell: ([client]) => field(client, 'user') },
    { title: 'Connections', kind: 'number', cell: (row) => countText(row.length) },
    { title: 'Node', cell: (row) => <NodeNames nodes={row.map(({ node }) => node)} /> },
    { title: 'Last command', cell: ([client]) => field(client, 'cmd') },
    { title: 'Idle', kind: 'number', cell: ([client]) => durationText(Number(field(client, 'idle'))) },
    { title: 'Unread', kind: 'number', cell: (row) => sizeText(unreadOf(row)) },
    {
      title: 'Actions',
      kind: 'actions',
      cell: (row) => (
        <FormButton
          label="Disconnect"
          title={`Disconnect ${counted(row.length, 'connection')} from ${addressOf(row)}?`}
          verb="Disconnect"
          isDangerous
          submit={() => disconnect(row).then(loaded.reload)}
        />
      ),
    },
  ];
  const actions = (
    <>
      <input
        type="text"
        aria-label="Filter clients"
        placeholder="Filter"
        onInput={({ currentTarget }) => setFilter(currentTarget.value)}
      />
      <button type="button" onClick={loaded.reload}>
        Refresh
      </button>
    </>
  );
  const table = (rows: readonly Row[]): VNode => {
    const more = sumOf(rows.slice(shown), ({ length }) => length);
    return (
      <>
        <Table
          columns={columns}
          rows={rows.slice(0, shown)}
          identify={([client]) => identify(client)}
          empty="There are no such clients."
        />
        {more > 0 && <Note>And {counted(more, 'more connection')}.</Note>}
      </>
    );
  };
  return (
    <Card title="Clients" actions={actions}>
      <Await loaded={loaded}>{(replies) => table(rowsIn(replies, filter, identify))}</Await>
    </Card>
  );
}
