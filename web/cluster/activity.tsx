/** What clients are doing: hot keys, big keys, slow commands and connections, from all nodes. */

import type { VNode } from 'preact';
import type { Value } from '../../src/console/api.ts';
import { commandPattern } from '../../src/util/key-prefix.ts';
import { BigKeys } from '../keys/big-keys.tsx';
import { textOf } from '../lib/bytes.ts';
import { countText } from '../lib/format.ts';
import { bytesIn, listIn, mapsIn, numberIn } from '../lib/replies.ts';
import type { KeyName } from '../lib/route.ts';
import { KeyLink, Preview } from '../parts/bytes-view.tsx';
import { Await, Card, type Column, Progress, Table } from '../parts/layout.tsx';
import { Clients } from './clients.tsx';
import { type Cluster, type Node, type NodeReply, useCluster, useEachNode } from './cluster-state.ts';
import { costliest, type Group, LOG_ENTRIES, type Logged, PLACE_COLUMNS, SIZE_COLUMNS } from './groups.tsx';
import { Waits } from './waits.tsx';

const POLL_MS = 4_000;
const SHOWN_HOT_KEYS = 10;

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

interface SlowCommand extends Logged {
  readonly line: string;
  readonly client: string;
}

function slowCommandOf(node: Node, entry: Value): SlowCommand {
  const [, seconds, us, command, peer, name] = listIn(entry);
  const words = listIn(command).map(bytesIn);
  return {
    node,
    timeMs: 1000 * numberIn(seconds),
    us: numberIn(us),
    title: commandPattern(words),
    clientName: bytesIn(name),
    line: words.join(' '),
    client: bytesIn(name) || bytesIn(peer),
  };
}

const SLOW_COLUMNS: readonly Column<Group<SlowCommand>>[] = [
  { title: 'Command', cell: ({ slowest }) => <Preview value={slowest.title} /> },
  ...SIZE_COLUMNS,
  { title: 'The slowest call', kind: 'wide', cell: ({ slowest }) => <Preview value={slowest.line} /> },
  { title: 'Its client', cell: ({ slowest }) => textOf(slowest.client) || 'of another node' },
  ...PLACE_COLUMNS,
];

function SlowCommands({ cluster }: Props): VNode {
  const groupsIn = (replies: readonly NodeReply[]): Group<SlowCommand>[] =>
    costliest(replies.flatMap(({ node, reply }) => listIn(reply).map((entry) => slowCommandOf(node, entry))));
  return (
    <Card title="Slow commands">
      <Await loaded={useEachNode(cluster, ['SLOWLOG', 'GET', LOG_ENTRIES], POLL_MS)}>
        {(replies) => (
          <Table columns={SLOW_COLUMNS} rows={groupsIn(replies)} empty="No client has run a slow command lately." />
        )}
      </Await>
    </Card>
  );
}
