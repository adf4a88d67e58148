/** What happened at a given time: the metrics and the events that the nodes have kept. */

import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { compactText, dateText, durationText, microsText, percentText, sizeText } from '../lib/format.ts';
import { useLoad } from '../lib/hooks.ts';
import { bytesIn, mapsIn, numberIn, ReplyMap } from '../lib/replies.ts';
import { call } from '../lib/server.ts';
import { colorOf } from '../lib/theme.ts';
import { Chart } from '../parts/chart.tsx';
import { Await, Badge, Card, type Column, Note, Problem, Table, type Tone } from '../parts/layout.tsx';
import { useCluster } from './cluster-state.ts';
import { type EventRow, eventRows, type NodeEvent, withShortIds } from './event-rows.ts';

const POLL_MS = 30_000;
const HOUR_MS = 3_600_000;
const SPANS = { '15 minutes': HOUR_MS / 4, '1 hour': HOUR_MS, '6 hours': 6 * HOUR_MS, '1 day': 24 * HOUR_MS };

const PAGE_EVENTS = 100;

/** These keep a reply within the console's limit. The second is for the points of all nodes together. */
const MAX_EVENTS = 1_500;
const MAX_POINTS = 5_000;

/** Enough for a day in steps of five minutes. */
const CHART_POINTS = 300;

const CHARTS = [
  { title: 'Commands a second', metric: 'commands-per-second', format: compactText },
  { title: 'Latency, p99', metric: 'p99-us', format: microsText },
  { title: 'Errors a second', metric: 'errors-per-second', format: compactText },
  { title: 'Clients', metric: 'clients', format: compactText },
  { title: 'CPU, share of a core', metric: 'cpu-share', format: percentText },
  { title: 'Memory', metric: 'memory-bytes', format: sizeText },
  { title: 'Disk used', metric: 'disk-bytes', format: sizeText },
  { title: 'Client traffic a second', metric: 'network-bytes-per-second', format: sizeText },
];

interface Period {
  readonly spanMs: number;
  /** The middle of the period in local time. If it is empty, the period ends now. */
  readonly around: string;
}

const WHOLE_DAY: Period = { spanMs: SPANS['1 day'], around: '' };

/** Loads the reply of a command for the period, and keeps it up to date if the period ends now. */
function usePeriod({ spanMs, around }: Period, command: readonly string[]) {
  const load = async (): Promise<ReplyMap> => {
    const untilMs = Math.max(spanMs, around === '' ? Date.now() : Date.parse(around) + spanMs / 2);
    // The browser's clock may be behind those of the nodes, which must not hide the latest events.
    const until = around === '' ? [] : ['UNTIL', String(untilMs)];
    return new ReplyMap(await call([...command, 'SINCE', String(untilMs - spanMs), ...until]));
  };
  return useLoad(load, [spanMs, around, command.join()], around === '' ? POLL_MS : undefined);
}

/** Returns the shortest span that holds all samples of a reply that ends now. */
function spanWithData(reply: ReplyMap): number {
  const steps = mapsIn(reply.get('nodes')).map((node) => {
    const samples = node.list('clients');
    const first = samples.findIndex((value) => value !== null);
    return first < 0 ? 0 : samples.length - first;
  });
  return (
    Object.values(SPANS).find((ms) => steps.every((count) => count * reply.number('step') <= ms)) ?? WHOLE_DAY.spanMs
  );
}

export function HistoryPage(): VNode {
  const [chosen, setPeriod] = useState<Period | undefined>(undefined);
  const period = chosen ?? WHOLE_DAY;
  const nodes = useCluster().value?.nodes.length ?? 1;
  const metrics = usePeriod(period, [
    'KV.HISTORY',
    'POINTS',
    String(Math.min(CHART_POINTS, Math.ceil(MAX_POINTS / nodes))),
  ]);
  // The first reply covers a day, and so shows how much history there is.
  if (chosen === undefined && metrics.value !== undefined)
    setPeriod({ spanMs: spanWithData(metrics.value), around: '' });
  const zoom = (seconds: number): void =>
    setPeriod({
      spanMs: period.spanMs > HOUR_MS ? HOUR_MS : SPANS['15 minutes'],
      around: dateText(1000 * seconds)
        .slice(0, -3)
        .replace(' ', 'T'),
    });
  return (
    <>
      <Card title="Period" actions={<PeriodFields period={period} onPeriod={setPeriod} />}>
        <Await loaded={metrics}>
          {(reply) => (
            <>
              <Note>
                Each point is the highest sample in {durationText(reply.number('step') / 1000)}. Click a chart to look
                closer. Times are local.
              </Note>
              <Missing what="metrics" reply={reply} />
            </>
          )}
        </Await>
      </Card>
      {metrics.value && <Charts reply={metrics.value} onPick={zoom} />}
      <Events period={period} />
    </>
  );
}

function PeriodFields({ period, onPeriod }: { period: Period; onPeriod(period: Period): void }): VNode {
  return (
    <>
      <select
        aria-label="Length"
        value={period.spanMs}
        onChange={({ currentTarget }) => onPeriod({ ...period, spanMs: Number(currentTarget.value) })}
      >
        {Object.entries(SPANS).map(([label, ms]) => (
          <option key={label} value={ms}>
            {label}
          </option>
        ))}
      </select>
      <label class="muted">
        around{' '}
        <input
          type="datetime-local"
          max="9999-12-31T23:59"
          value={period.around}
          onInput={({ currentTarget }) => onPeriod({ ...period, around: currentTarget.value })}
        />
      </label>
      <button type="button" aria-disabled={period.around === ''} onClick={() => onPeriod({ ...period, around: '' })}>
        Until now
      </button>
    </>
  );
}

function Missing({ what, reply }: { what: string; reply: ReplyMap }): VNode {
  const sentences = mapsIn(reply.get('missing')).map(
    (each) => `The ${what} of ${each.text('node')} are missing: ${each.text('reason')}.`,
  );
  return <Problem error={sentences.join(' ') || undefined} />;
}

function Charts({ reply, onPick }: { reply: ReplyMap; onPick(seconds: number): void }): VNode {
  const nodes = mapsIn(reply.get('nodes'));
  const times =
    nodes[0]?.list('clients').map((_, i) => (reply.number('start') + i * reply.number('step')) / 1000) ?? [];
  return (
    <div class="charts">
      {CHARTS.map(({ title, metric, format }) => {
        const lines = nodes.map((node) => ({
          name: node.text('node'),
          color: colorOf(node.number('member')),
          values: node.list(metric).map((value) => (value === null ? null : numberIn(value))),
        }));
        return <Chart key={title} {...{ title, times, lines, format, onPick }} isBytes={format === sizeText} />;
      })}
    </div>
  );
}

const TONES: Readonly<Record<string, Tone>> = { warning: 'warn', error: 'bad' };

const EVENT_COLUMNS: readonly Column<EventRow>[] = [
  { title: 'Time', cell: (event) => dateText(event.timeMs) },
  {
    title: 'Reported by',
    cell: ({ nodes }) =>
      nodes.length === 1 ? nodes.join() : <span title={nodes.join(', ')}>{nodes.length} nodes</span>,
  },
  { title: 'Kind', cell: (event) => <Badge tone={TONES[event.level] ?? 'plain'}>{event.kind}</Badge> },
  {
    title: 'Event',
    kind: 'wide',
    cell: (event) => (
      <>
        <span class="unseen">{event.level}: </span>
        <bdi>{event.message}</bdi>{' '}
        <bdi class="muted" title={event.details}>
          {withShortIds(event.details)}
        </bdi>
      </>
    ),
  },
];

function eventIn(map: ReplyMap): NodeEvent {
  return {
    timeMs: map.number('time'),
    node: map.text('node'),
    kind: map.text('kind'),
    level: map.text('level'),
    message: map.text('message'),
    details: map.text('details'),
  };
}

function Events({ period }: { period: Period }): VNode {
  const [kind, setKind] = useState('');
  const [count, setCount] = useState(PAGE_EVENTS);
  const events = usePeriod(period, ['KV.EVENTS', 'COUNT', String(count), ...(kind === '' ? [] : ['KIND', kind])]);
  const kinds = (
    <select aria-label="Kind" value={kind} onChange={({ currentTarget }) => setKind(currentTarget.value)}>
      <option value="">all kinds</option>
      {events.value
        ?.list('kinds')
        .map(bytesIn)
        .map((name) => (
          <option key={name}>{name}</option>
        ))}
    </select>
  );
  return (
    <Card title="Events" actions={kinds}>
      <Await loaded={events}>
        {(reply) => (
          <>
            <Missing what="events" reply={reply} />
            <Table
              columns={EVENT_COLUMNS}
              rows={eventRows(mapsIn(reply.get('events')).map(eventIn)).reverse()}
              empty="No events in this period."
            />
            {reply.number('more') === 1 && (
              <div class="pager">
                <span>This period has earlier events too.</span>
                {count < MAX_EVENTS && (
                  <button type="button" onClick={() => setCount(count + PAGE_EVENTS)}>
                    More
                  </button>
                )}
              </div>
            )}
          </>
        )}
      </Await>
    </Card>
  );
}
