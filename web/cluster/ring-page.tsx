/** Who holds what: the ring, the share of each member, the replicas of one key, and the policies. */

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { countText, percentText, sumOf, UNKNOWN } from '../lib/format.ts';
import { useLoad, useWork } from '../lib/hooks.ts';
import { mapsIn, numberIn, type ReplyMap } from '../lib/replies.ts';
import { call } from '../lib/server.ts';
import { BytesField, bytesOfDraft, draftOf } from '../parts/bytes-field.tsx';
import { Preview } from '../parts/bytes-view.tsx';
import { Await, Badge, Card, type Column, Problem, Progress, Table } from '../parts/layout.tsx';
import { type Cluster, type Node, useCluster } from './cluster-state.ts';
import { NodeName, NodeState } from './node-name.tsx';
import { covers, type Range, Ring, type RingMap, SLOTS, useRing } from './ring.tsx';

const SHOWN_RANGES = 4;

export function RingPage(): VNode {
  return (
    <>
      <Await loaded={useCluster()}>{(cluster) => <Ownership cluster={cluster} />}</Await>
      <Policies />
    </>
  );
}

function Ownership({ cluster }: { cluster: Cluster }): VNode {
  const [slot, setSlot] = useState<number | undefined>(undefined);
  return (
    <Await loaded={useRing(cluster)}>
      {(ring) => (
        <div class="beside">
          <Card title="Ring">
            <Ring cluster={cluster} ring={ring} slot={slot} />
            <Locator onSlot={setSlot} />
          </Card>
          <Card title="Replicas">
            <Table columns={columnsOf(ring, slot)} rows={cluster.nodes} />
          </Card>
        </div>
      )}
    </Await>
  );
}

function Locator({ onSlot }: { onSlot(slot: number): void }): VNode {
  const [draft, setDraft] = useState(draftOf(''));
  const work = useWork();
  const onSubmit = (event: Event): void => {
    event.preventDefault();
    work.start(async () => onSlot(numberIn(await call(['CLUSTER', 'KEYSLOT', bytesOfDraft(draft)]))));
  };
  return (
    <form class="row" onSubmit={onSubmit}>
      <BytesField label="Key" draft={draft} onDraft={setDraft} />
      <button type="submit">Locate</button>
      <Problem error={work.error} />
    </form>
  );
}

function columnsOf(ring: RingMap, slot: number | undefined): Column<Node>[] {
  const slotsOf = ({ number }: Node): readonly Range[] => ring.get(number)?.slots ?? [];
  const sizeOf = (ranges: readonly Range[]): number => sumOf(ranges, ([first, last]) => last - first + 1);
  return [
    {
      title: 'Node',
      cell: (node) => (
        <>
          <NodeName node={node} /> {slot !== undefined && covers(slotsOf(node), slot) && <Badge>holds the key</Badge>}
        </>
      ),
    },
    { title: 'State', cell: (node) => <NodeState node={node} /> },
    {
      title: 'Place',
      cell: ({ member }) => [member['data-centre'], member['rack']].filter(Boolean).join(' / ') || UNKNOWN,
    },
    { title: 'Weight', kind: 'number', cell: ({ member }) => member['weight'] ?? UNKNOWN },
    {
      title: 'Share',
      cell: (node) => <Progress label="Share of the slots" share={sizeOf(slotsOf(node)) / SLOTS} />,
    },
    {
      title: 'Incoming',
      kind: 'number',
      cell: ({ number }) => percentText(sizeOf(ring.get(number)?.incoming ?? []) / SLOTS),
    },
    { title: 'Slots', kind: 'wide', cell: (node) => rangesText(slotsOf(node)) },
  ];
}

function rangesText(ranges: readonly Range[]): string {
  const shown = ranges.slice(0, SHOWN_RANGES).map(([first, last]) => (first === last ? first : `${first}–${last}`));
  const more = ranges.length - shown.length;
  return shown.join(', ') + (more > 0 ? ` and ${countText(more)} more` : '');
}

const POLICY_COLUMNS: readonly Column<ReplyMap>[] = [
  { title: 'Prefix', cell: (policy) => <Preview value={policy.get('prefix')} /> },
  {
    title: 'Settings',
    kind: 'wide',
    cell: (policy) =>
      policy.names
        .filter((name) => name !== 'prefix')
        .map((name) => `${name} ${policy.text(name)}`)
        .join(', '),
  },
];

function Policies(): VNode {
  return (
    <Card title="Policies">
      <Await loaded={useLoad(() => call(['KV.POLICY', 'LIST']), [])}>
        {(reply) => <Table columns={POLICY_COLUMNS} rows={mapsIn(reply)} empty="No prefix has a policy." />}
      </Await>
    </Card>
  );
}
