/** The progress of work in the background: moves, repair, links between centres, and backups. */

import type { VNode } from 'preact';
import type { Words } from '../../src/console/api.ts';
import { textOf } from '../lib/bytes.ts';
import { agoText, counted, countText, dateText, durationText, microsText, sizeText, UNKNOWN } from '../lib/format.ts';
import { useLoad, useWork } from '../lib/hooks.ts';
import { bytesIn, mapsIn, ReplyMap } from '../lib/replies.ts';
import { call } from '../lib/server.ts';
import { Await, Badge, Card, type Column, Figures, Note, Problem, Progress, Table } from '../parts/layout.tsx';
import { callAt, type Cluster, type Node, numberOf, useCluster, useEachNode } from './cluster-state.ts';
import { NodeName } from './node-name.tsx';

const POLL_MS = 4_000;

interface Props {
  readonly cluster: Cluster;
}

interface NodeRow {
  readonly node: Node;
  readonly status: ReplyMap;
}

const NODE_COLUMN: Column<NodeRow> = { title: 'Node', cell: ({ node }) => <NodeName node={node} /> };

export function Tasks(): VNode {
  return (
    <Await loaded={useCluster()}>
      {(cluster) => (
        <>
          {cluster.isStandalone ? (
            <Note>A standalone server has no moves and no repair.</Note>
          ) : (
            <>
              <Moves />
              <Repair cluster={cluster} />
            </>
          )}
          <Links />
          <Backups cluster={cluster} />
        </>
      )}
    </Await>
  );
}

function Moves(): VNode {
  const loaded = useLoad(async () => new ReplyMap(await call(['KV.REBALANCE', 'STATUS'])), [], POLL_MS);
  const work = useWork();
  const state = loaded.value?.text('state') ?? 'idle';
  const verb = state === 'paused' ? 'Resume' : 'Pause';
  const toggle = (): void => work.start(() => call(['KV.REBALANCE', verb]).then(loaded.reload));
  const button = state !== 'idle' && (
    <button type="button" onClick={toggle}>
      {verb}
    </button>
  );
  return (
    <Card title="Moves" actions={button}>
      <Problem error={work.error} />
      <Await loaded={loaded}>
        {(status) => (state === 'idle' ? <Note>No slots are moving.</Note> : <MoveProgress status={status} />)}
      </Await>
    </Card>
  );
}

function MoveProgress({ status }: { status: ReplyMap }): VNode {
  const total = status.number('slots-total');
  const moved = total - status.number('slots-left');
  const state = status.text('state');
  const limit = status.number('limit');
  const awaited = status.list('waits-for').map((address) => textOf(bytesIn(address)));
  const figures = {
    State: <Badge tone={state === 'moving' ? 'good' : 'warn'}>{state}</Badge>,
    Copied: `${sizeText(status.number('bytes-moved'))} of ${sizeText(status.number('bytes-total'))}`,
    Rate: `${sizeText(status.number('bytes-per-second'))}/s`,
    Limit: limit === 0 ? 'none' : `${sizeText(limit)}/s`,
    'Time left': secondsIn(status, 'seconds-left'),
    ...(awaited.length > 0 && { 'Waits for': awaited.join(', ') }),
  };
  return (
    <>
      <Progress label="Slots moved" share={total === 0 ? 0 : moved / total}>
        {countText(moved)} of {counted(total, 'slot')}
      </Progress>
      <Figures figures={figures} />
    </>
  );
}

function secondsIn(status: ReplyMap, name: string): string {
  return status.get(name) === null ? UNKNOWN : durationText(status.number(name));
}

function Repair({ cluster }: Props): VNode {
  const loaded = useEachNode(cluster, ['KV.REPAIR', 'STATUS'], POLL_MS);
  const work = useWork();
  const info = ({ node }: NodeRow, name: string): string =>
    countText(numberOf(cluster.nodes.find(({ number }) => number === node.number)?.info ?? {}, name));
  const isRequested = ({ status }: NodeRow): boolean => status.get('asked-percent') !== null;
  const button = ({ node }: NodeRow, label: string, command: Words): VNode => (
    <button type="button" onClick={() => work.start(() => callAt(node, command).then(loaded.reload))}>
      {label}
    </button>
  );
  const columns: Column<NodeRow>[] = [
    NODE_COLUMN,
    {
      title: 'State',
      kind: 'wide',
      cell: (row) =>
        isRequested(row) ? (
          <Progress label="Slots compared" share={row.status.number('asked-percent') / 100}>
            {row.status.number('asked-percent')} %, {secondsIn(row.status, 'asked-seconds-left')} left
          </Progress>
        ) : (
          row.status.text('state')
        ),
    },
    {
      title: 'Oldest comparison',
      kind: 'number',
      cell: ({ status }) => secondsIn(status, 'oldest-comparison-seconds'),
    },
    { title: 'Keys repaired', kind: 'number', cell: ({ status }) => countText(status.number('rows-brought')) },
    { title: 'Keys to copy', kind: 'number', cell: (row) => info(row, 'rows_to_copy') },
    { title: 'Hints', kind: 'number', cell: (row) => info(row, 'hints_waiting') },
    {
      title: 'Actions',
      kind: 'actions',
      cell: (row) =>
        isRequested(row)
          ? button(row, 'Cancel', ['KV.REPAIR', 'CANCEL'])
          : button(row, 'Repair now', ['KV.REPAIR', 'START']),
    },
  ];
  return (
    <Card title="Repair">
      <Problem error={work.error} />
      <Await loaded={loaded}>
        {(replies) => (
          <Table columns={columns} rows={replies.map(({ node, reply }) => ({ node, status: new ReplyMap(reply) }))} />
        )}
      </Await>
    </Card>
  );
}

function linkCount(title: string, name: string): Column<ReplyMap> {
  return { title, kind: 'number', cell: (link) => countText(link.number(name)) };
}

const LINK_COLUMNS: readonly Column<ReplyMap>[] = [
  { title: 'Centre', cell: (link) => link.text('name') },
  {
    title: 'State',
    kind: 'wide',
    cell: (link) => {
      const state = link.text('state');
      const tone = state === 'up' ? 'good' : state === 'down' || state === 'refused' ? 'bad' : 'warn';
      return (
        <>
          <Badge tone={tone}>{state}</Badge> {link.number('comparing') === 1 && <Badge>comparing</Badge>}{' '}
          {link.text('error')}
        </>
      );
    },
  },
  linkCount('Keys to send', 'unsent-keys'),
  { title: 'Lag', kind: 'number', cell: (link) => microsText(1000 * link.number('lag-ms')) },
  { title: 'Round trip', kind: 'number', cell: (link) => microsText(1000 * link.number('rtt-ms')) },
  linkCount('Sent', 'sent-keys'),
  linkCount('Received', 'received-keys'),
  linkCount('Conflicts', 'conflicts'),
];

function Links(): VNode {
  return (
    <Card title="Links">
      <Await loaded={useLoad(() => call(['KV.LINK', 'LIST']), [], POLL_MS)}>
        {(reply) => <Table columns={LINK_COLUMNS} rows={mapsIn(reply)} empty="No other data centre is linked." />}
      </Await>
    </Card>
  );
}

const BACKUP_COLUMNS: readonly Column<NodeRow>[] = [
  NODE_COLUMN,
  { title: 'Snapshot', cell: ({ status }) => agoText(status.number('time')) },
  {
    title: 'Copied',
    kind: 'wide',
    cell: ({ status }) => (
      <Progress label="Bytes copied" share={status.number('bytes-read') / (status.number('bytes') || 1)}>
        {sizeText(status.number('bytes-read'))} of at most {sizeText(status.number('bytes'))}
      </Progress>
    ),
  },
];

/** The archiver reports to each node that it reaches, so the newest report counts. */
function Archive({ cluster }: Props): VNode {
  const infos = cluster.nodes.map(({ info }) => info).filter((info) => numberOf(info, 'archive_enabled') === 1);
  const [newest] = infos.sort((a, b) => numberOf(b, 'archive_last_time') - numberOf(a, 'archive_last_time'));
  if (newest === undefined) return <Note>For point-in-time recovery, run kvorum backup --continuous.</Note>;
  const field = (name: string): number => numberOf(newest, `archive_${name}`);
  const window = `from ${dateText(1000 * field('first_time'))} to ${dateText(1000 * field('last_time'))}`;
  const isRunning = infos.some((info) => numberOf(info, 'archive_connected') === 1);
  const gaps = `The archive has ${counted(field('gaps'), 'gap')}. See kvorum backup list.`;
  const losses = `The target of the archive has lost ${counted(field('lost_files'), 'file')}. See kvorum backup list.`;
  return (
    <>
      <p>
        {field('last_time') === 0
          ? 'The archiver has not reported a moment that can be restored.'
          : `The archive reaches ${window}, and is ${durationText(field('lag_seconds'))} behind.`}
      </p>
      <Problem error={isRunning ? undefined : 'No archiver is running.'} />
      <Problem error={field('gaps') === 0 ? undefined : gaps} />
      <Problem error={field('lost_files') === 0 ? undefined : losses} />
    </>
  );
}

function Backups({ cluster }: Props): VNode {
  const lastSeconds = cluster.nodes.reduce((last, { info }) => Math.max(last, numberOf(info, 'last_backup_time')), 0);
  const last =
    lastSeconds === 0 ? 'There is no backup yet.' : `The last backup was made ${agoText(1000 * lastSeconds)}.`;
  return (
    <Card title="Backups">
      <Await loaded={useEachNode(cluster, ['KV.BACKUP', 'STATUS'], POLL_MS)}>
        {(replies) => (
          <>
            <p>{last}</p>
            <Archive cluster={cluster} />
            <Table
              columns={BACKUP_COLUMNS}
              rows={replies.flatMap(({ node, reply }) => mapsIn(reply).map((status) => ({ node, status })))}
              empty="No snapshot is being copied. Start a backup with kvorum backup --server."
            />
          </>
        )}
      </Await>
    </Card>
  );
}
