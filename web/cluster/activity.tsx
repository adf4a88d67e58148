/** What clients are doing: hot keys, big keys, slow commands and connections, from all nodes. */

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { CLIENT_NAME, type Value } from '../../src/console/api.ts';
import { BigKeys } from '../keys/big-keys.tsx';
import { textOf } from '../lib/bytes.ts';
import { agoText, counted, countText, durationText, microsText, sizeText } from '../lib/format.ts';
import { bytesIn, listIn, mapsIn, numberIn } from '../lib/replies.ts';
import type { KeyName } from '../lib/route.ts';
import { KeyLink, Preview } from '../parts/bytes-view.tsx';
import { FormButton } from '../parts/dialog.tsx';
import { Await, Card, type Column, Note, Progress, Table } from '../parts/layout.tsx';
import { callAt, type Cluster, type Node, type NodeReply, useCluster, useEachNode } from './cluster-state.ts';
import { MONITORING } from './latency.ts';
import { NodeName } from './node-name.tsx';
import { Waits } from './waits.tsx';

const POLL_MS = 4_000;
const SHOWN_HOT_KEYS = 10;
const SHOWN_SLOW_COMMANDS = 15;
const SHOWN_CLIENTS = 50;

interface Props {
  readonly cluster: Cluster;
}

export function Activity(): VNode {
  return (
    <Await loaded={useCluster()}>
      {(cluster) => (
        <>
          <div class="halves">
            <HotKeys cluster={cluster} />
            <BigKeys />
          </div>
          <SlowCommands cluster={cluster} />
          <Waits cluster={cluster} />
          <Clients cluster={cluster} />
        </>
      )}
    </Await>
  );
}

interface HotKey extends KeyName {
  readonly perSecond: number;
}

function hottestIn(replies: readonly NodeReply[]): HotKey[] {
  const keys = new Map<string, HotKey>();
  for (const map of replies.flatMap(({ reply }) => mapsIn(reply))) {
    const name = { database: map.number('db'), key: map.bytes('key') };
    const id = JSON.stringify(name);
    keys.set(id, { ...name, perSecond: (keys.get(id)?.perSecond ?? 0) + map.number('per-second') });
  }
  return [...keys.values()]
    .filter(({ perSecond }) => perSecond > 0)
    .sort((a, b) => b.perSecond - a.perSecond)
    .slice(0, SHOWN_HOT_KEYS);
}

function HotKeys({ cluster }: Props): VNode {
  const table = (keys: readonly HotKey[]): VNode => {
    const columns: Column<HotKey>[] = [
      { title: 'Key', kind: 'wide', cell: (name) => <KeyLink name={name} /> },
      {
        title: 'Commands a second',
        cell: ({ perSecond }) => (
          <Progress label="Compared with the hottest key" share={perSecond / (keys[0]?.perSecond || 1)}>
            {countText(perSecond)}
          </Progress>
        ),
      },
    ];
    return <Table columns={columns} rows={keys} empty="No key stands out in the last ten seconds." />;
  };
  return (
    <Card title="Hot keys">
      <Await loaded={useEachNode(cluster, ['KV.HOTKEYS'], POLL_MS)}>{(replies) => table(hottestIn(replies))}</Await>
    </Card>
  );
}

interface SlowCommand {
  readonly node: Node;
  readonly timeMs: number;
  readonly us: number;
  readonly line: string;
  readonly client: string;
}

function slowCommandOf(node: Node, entry: Value): SlowCommand {
  const [, seconds, us, words, peer, name] = listIn(entry);
  const line = listIn(words).map(bytesIn).join(' ');
  return { node, timeMs: 1000 * numberIn(seconds), us: numberIn(us), line, client: bytesIn(name) || bytesIn(peer) };
}

const SLOW_COLUMNS: readonly Column<SlowCommand>[] = [
  { title: 'Command', kind: 'wide', cell: ({ line }) => <Preview value={line} /> },
  { title: 'Took', kind: 'number', cell: ({ us }) => microsText(us) },
  { title: 'When', kind: 'number', cell: ({ timeMs }) => agoText(timeMs) },
  { title: 'Node', cell: ({ node }) => <NodeName node={node} /> },
  { title: 'Client', cell: ({ client }) => textOf(client) || 'of another node' },
];

function SlowCommands({ cluster }: Props): VNode {
  const newest = (replies: readonly NodeReply[]): SlowCommand[] =>
    replies
      .flatMap(({ node, reply }) => listIn(reply).map((entry) => slowCommandOf(node, entry)))
      .filter(({ client, line }) => client !== CLIENT_NAME || !MONITORING.test(line))
      .sort((a, b) => b.timeMs - a.timeMs)
      .slice(0, SHOWN_SLOW_COMMANDS);
  return (
    <Card title="Slow commands">
      <Await loaded={useEachNode(cluster, ['SLOWLOG', 'GET', String(2 * SHOWN_SLOW_COMMANDS)], POLL_MS)}>
        {(replies) => (
          <Table columns={SLOW_COLUMNS} rows={newest(replies)} empty="No client has run a slow command lately." />
        )}
      </Await>
    </Card>
  );
}

interface Client {
  readonly node: Node;
  /** Its line in CLIENT LIST. */
  readonly line: string;
}

function field({ line }: Client, name: string): string {
  return new RegExp(`(?:^| )${name}=(\\S*)`).exec(line)?.[1] ?? '';
}

/** The clients whose lines contain `filter`: first those with unread replies, then the most recently active. */
function clientsIn(replies: readonly NodeReply[], filter: string): Client[] {
  return replies
    .flatMap(({ node, reply }) => Array.from(textOf(bytesIn(reply)).matchAll(/.+/g), ([line]) => ({ node, line })))
    .filter((client) => client.line.includes(filter) && field(client, 'name') !== CLIENT_NAME)
    .map((client) => ({ client, unread: Number(field(client, 'omem')), idle: Number(field(client, 'idle')) }))
    .sort((a, b) => b.unread - a.unread || a.idle - b.idle)
    .map(({ client }) => client);
}

/** The list is loaded only on request, because it is long on a node with thousands of clients. */
function Clients({ cluster }: Props): VNode {
  const loaded = useEachNode(cluster, ['CLIENT', 'LIST']);
  const [filter, setFilter] = useState('');
  const columns: Column<Client>[] = [
    { title: 'Client', cell: (client) => field(client, 'addr') },
    { title: 'Name', kind: 'wide', cell: (client) => field(client, 'name') || field(client, 'lib-name') },
    { title: 'User', cell: (client) => field(client, 'user') },
    { title: 'Node', cell: ({ node }) => <NodeName node={node} /> },
    { title: 'Last command', cell: (client) => field(client, 'cmd') },
    { title: 'Age', kind: 'number', cell: (client) => durationText(Number(field(client, 'age'))) },
    { title: 'Idle', kind: 'number', cell: (client) => durationText(Number(field(client, 'idle'))) },
    { title: 'Unread', kind: 'number', cell: (client) => sizeText(Number(field(client, 'omem'))) },
    {
      title: 'Actions',
      kind: 'actions',
      cell: (client) => (
        <FormButton
          label="Disconnect"
          title={`Disconnect ${field(client, 'addr')}?`}
          verb="Disconnect"
          isDangerous
          submit={() => callAt(client.node, ['CLIENT', 'KILL', 'ID', field(client, 'id')]).then(loaded.reload)}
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
  const table = (clients: readonly Client[]): VNode => (
    <>
      <Table
        columns={columns}
        rows={clients.slice(0, SHOWN_CLIENTS)}
        identify={(client) => `${client.node.number} ${field(client, 'id')}`}
        empty="There are no such clients."
      />
      {clients.length > SHOWN_CLIENTS && <Note>And {counted(clients.length - SHOWN_CLIENTS, 'more client')}.</Note>}
    </>
  );
  return (
    <Card title="Clients" actions={actions}>
      <Await loaded={loaded}>{(replies) => table(clientsIn(replies, filter))}</Await>
    </Card>
  );
}
