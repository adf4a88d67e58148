/** The links between centres in INFO and on the metrics page. Both show this node's share of each link. */

import type { LinkFigures, LinkStatus } from '../dispatch/link-control.ts';
import type { Server } from '../dispatch/server-state.ts';
import type { InfoFields } from '../admin/info-format.ts';
import { type Metric, type MetricType, single } from '../admin/metrics/exposition.ts';

interface Figure {
  readonly field: string;
  readonly metric: string;
  readonly type: MetricType;
  readonly help: string;
}

const FIGURES: Readonly<Record<keyof LinkFigures, Figure>> = {
  unsentKeys: {
    field: 'unsent_keys',
    metric: 'unsent_keys',
    type: 'gauge',
    help: 'keys that this node still has to send to the centre',
  },
  lagMs: {
    field: 'lag_ms',
    metric: 'lag_seconds',
    type: 'gauge',
    help: 'age of the oldest change that the centre has not confirmed',
  },
  sentKeys: { field: 'sent_keys', metric: 'sent_keys_total', type: 'counter', help: 'keys sent to the centre' },
  receivedKeys: {
    field: 'received_keys',
    metric: 'received_keys_total',
    type: 'counter',
    help: 'keys, or parts of large keys, merged from the centre',
  },
  conflicts: {
    field: 'conflicts',
    metric: 'conflicts_total',
    type: 'counter',
    help: 'values that lost to a concurrent write in a merge from the centre',
  },
  rttMs: { field: 'rtt_ms', metric: 'round_trip_seconds', type: 'gauge', help: 'round trip to the centre' },
  comparing: { field: 'comparing', metric: 'comparing', type: 'gauge', help: '1: a comparison has not ended' },
};

const FIGURE_ENTRIES = Object.entries(FIGURES) as [keyof LinkFigures, Figure][];

export function linkFields(server: Server): InfoFields {
  const centre = server.links?.ownStatus();
  if (centre === undefined) return [['linked_centres', 0]];
  return [
    ['linked_centres', centre.links.length],
    ['centre_name', centre.name],
    ['centre_id', centre.id],
    ['link_floor_age_ms', centre.floorAgeMs ?? -1],
    ['link_floor_held_by', centre.holders.join('; ')],
    ...centre.links.flatMap((link, i): InfoFields => {
      const error = link.error?.replaceAll(/[\r\n]/g, ' ');
      return [[`link${i}`, linkLine(link)], ...(error === undefined ? [] : [[`link${i}_error`, error] as const])];
    }),
  ];
}

function linkLine(link: LinkStatus): string {
  const figures = FIGURE_ENTRIES.map(([name, { field }]) => `${field}=${link[name]}`);
  return [`name=${link.name}`, `id=${link.id}`, `state=${link.state}`, ...figures].join();
}

export function linkMetrics(server: Server): Metric[] {
  const centre = server.links?.ownStatus();
  if (centre === undefined) return [];
  const { links, floorAgeMs, holders } = centre;
  const perLink = (name: string, type: MetricType, help: string, valueOf: (link: LinkStatus) => number): Metric => ({
    name: `kvorum_link_${name}`,
    type,
    help,
    samples: links.map((link) => ({ value: valueOf(link), labels: { centre: link.name } })),
  });
  const holderNames = new Set(holders.map((holder) => holder.slice(0, holder.indexOf(': '))));
  return [
    perLink('up', 'gauge', '1: keys are exchanged with the centre', ({ state }) => Number(state === 'up')),
    ...FIGURE_ENTRIES.map(([name, { metric, type, help }]) =>
      perLink(metric, type, help, (link) => (metric.endsWith('_seconds') ? link[name] / 1000 : link[name])),
    ),
    ...(floorAgeMs === undefined
      ? []
      : [single('kvorum_link_floor_age_seconds', 'gauge', floorAgeMs / 1000, 'age of the floor of linked keys')]),
    {
      name: 'kvorum_link_floor_held',
      type: 'gauge',
      help: 'what keeps the floor from rising',
      samples: [...holderNames].map((by) => ({ value: 1, labels: { by } })),
    },
  ];
}
