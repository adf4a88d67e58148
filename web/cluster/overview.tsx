/** The first page: what is wrong, and the load, latency and disk of each node. */

import type { VNode } from 'preact';
import { compactText, counted, countText, microsText, percentText, sizeText, sumOf, UNKNOWN } from '../lib/format.ts';
import { linkTo } from '../lib/route.ts';
import { Chart } from '../parts/chart.tsx';
import { Await, Badge, Card, type Column, Figures, Table } from '../parts/layout.tsx';
import { type Cluster, type Load, type Node, numberOf, useCluster } from './cluster-state.ts';
import { NodeName, NodeState } from './node-name.tsx';
import { Ring, useRing } from './ring.tsx';

/** The cluster's state in a word, for the top of every page. */
export function Health(): VNode | null {
  const { value, error } = useCluster();
  if (value === undefined) return null;
  const problems = value.findings.filter(({ isProblem }) => isProblem).length;
  const text = error === undefined ? (problems > 0 ? counted(problems, 'problem') : 'healthy') : 'no contact';
  return (
    <a href={linkTo('')} class="health">
      <Badge tone={text === 'healthy' ? 'good' : 'bad'}>{text}</Badge>
    </a>
  );
}

export function Overview(): VNode {
  return (
    <Await loaded={useCluster()}>
      {(cluster) => (
        <>
          <Totals cluster={cluster} />
          <Findings cluster={cluster} />
          <div class="beside nodes-first">
            <RingCard cluster={cluster} />
            <Card title="Nodes">
              <Table columns={nodeColumns(cluster.nodes)} rows={cluster.nodes} />
            </Card>
          </div>
          <Failures cluster={cluster} />
          <Charts cluster={cluster} />
        </>
      )}
    </Await>
  );
}

function Totals({ cluster: { nodes, isStandalone } }: { cluster: Cluster }): VNode {
  const reporting = nodes.filter(({ load }) => load !== undefined);
  const total = (figure: keyof Load): number => sumOf(reporting, ({ load }) => load?.[figure] ?? 0);
  // Each node counts its own replicas, so dividing by their shares of the ring gives an estimate without a scan.
  const copies = isStandalone ? 1 : sumOf(reporting, ({ member }) => numberOf(member, 'slots-share'));
  const slowestUs = reporting.reduce((most, { load }) => Math.max(most, load?.p99Us ?? 0), 0);
  const known = (text: string): string => (reporting.length === 0 ? UNKNOWN : text);
  const figures = {
    'Nodes alive': `${nodes.filter(({ state }) => state === 'alive').length} of ${nodes.length}`,
    Keys: known(compactText(Math.round(sumOf(reporting, ({ keys }) => keys) / (copies || 1)))),
    'Commands a second': known(countText(total('commands'))),
    'Highest p99': slowestUs === 0 ? UNKNOWN : microsText(slowestUs),
    'On disk': known(sizeText(total('diskBytes'))),
  };
  return (
    <div class="totals">
      <Figures figures={figures} />
    </div>
  );
}

function Findings({ cluster: { findings } }: { cluster: Cluster }): VNode | null {
  if (findings.length === 0) return null;
  return (
    <ul class="card findings" aria-label="Findings">
      {findings.map(({ isProblem, what, remedy }, i) => (
        <li key={i}>
          <details>
            <summary>
              <Badge tone={isProblem ? 'bad' : 'plain'}>{isProblem ? 'problem' : 'notice'}</Badge>
              <bdi>{what}</bdi>
            </summary>
            <p class="muted">What to do: {remedy}</p>
          </details>
        </li>
      ))}
    </ul>
  );
}

function Failures({ cluster: { survival } }: { cluster: Cluster }): VNode | null {
  if (survival.length === 0) return null;
  return (
    <Card title="Failures">
      {survival.map((line) => (
        <p key={line}>The cluster {line}.</p>
      ))}
    </Card>
  );
}

function RingCard({ cluster }: { cluster: Cluster }): VNode {
  return (
    <Card title="Ring" actions={<a href={linkTo('ring')}>Who holds what</a>}>
      <Await loaded={useRing(cluster)}>{(ring) => <Ring cluster={cluster} ring={ring} />}</Await>
    </Card>
  );
}

function figureColumn(title: string, figure: (node: Node) => number | null | undefined, format: (n: number) => string) {
  const cell = (node: Node): string => {
    const value = node.load === undefined ? null : (figure(node) ?? null);
    return value === null ? UNKNOWN : format(value);
  };
  return { title, kind: 'number', cell } satisfies Column<Node>;
}

const NODE_COLUMNS: readonly Column<Node>[] = [
  { title: 'Node', cell: (node) => <NodeName node={node} /> },
  { title: 'State', cell: (node) => <NodeState node={node} /> },
  figureColumn('Keys', ({ keys }) => keys, countText),
  figureColumn('Commands/s', ({ load }) => load?.commands, countText),
  figureColumn('p50', ({ load }) => load?.medianUs, microsText),
  figureColumn('p99', ({ load }) => load?.p99Us, microsText),
  figureColumn('CPU', ({ load }) => load?.cpuShare, percentText),
  figureColumn('Memory', ({ info }) => numberOf(info, 'used_memory_rss'), sizeText),
  figureColumn('Disk used', ({ load }) => load?.diskBytes, sizeText),
  figureColumn('Disk free', ({ info }) => numberOf(info, 'disk_free_bytes'), sizeText),
];

const CLOCK_COLUMN = figureColumn(
  'Clock',
  (node) => numberOf(node.info, 'clock_offset_ms'),
  (ms) => `${ms > 0 ? '+' : ''}${(ms / 1000).toFixed(1)} s`,
);

/** The offsets of the clocks take a column only while there is one. */
function nodeColumns(nodes: readonly Node[]): readonly Column<Node>[] {
  const hasOffset = nodes.some(({ info }) => Math.abs(numberOf(info, 'clock_offset_ms')) >= 100);
  return hasOffset ? [...NODE_COLUMNS, CLOCK_COLUMN] : NODE_COLUMNS;
}

const CHARTS: readonly { title: string; figure: keyof Load; format(value: number): string }[] = [
  { title: 'Commands a second', figure: 'commands', format: compactText },
  { title: 'Latency, p99', figure: 'p99Us', format: microsText },
  { title: 'CPU, share of a core', figure: 'cpuShare', format: percentText },
  { title: 'Disk used', figure: 'diskBytes', format: sizeText },
];

function Charts({ cluster: { nodes, samples } }: { cluster: Cluster }): VNode {
  const times = samples.map(({ seconds }) => seconds);
  return (
    <div class="charts">
      {CHARTS.map(({ title, figure, format }) => {
        const lines = nodes.map(({ number, address, color }) => ({
          // The shards of a machine have the same address.
          name: nodes.filter((node) => node.address === address).length > 1 ? `${address}#${number}` : address,
          color,
          values: samples.map(({ loads }) => loads.get(number)?.[figure] ?? null),
        }));
        return (
          <Chart
            key={title}
            title={title}
            times={times}
            lines={lines}
            format={format}
            isBytes={figure === 'diskBytes'}
          />
        );
      })}
    </div>
  );
}
