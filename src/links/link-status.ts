/** Combines the record of a centre and the nodes' shares of its links into what the operator sees. */

import { msOfStamp } from '../keyspace/versions/hlc.ts';
import {
  type CentreStatus,
  LINK_FIGURES,
  LINK_STATES,
  type LinkFigures,
  type LinkStatus,
} from '../dispatch/link-control.ts';
import { maxOf } from '../util/arrays.ts';
import { addressesOf, type CentreRecord, idText, type Peer } from './centre-record.ts';
import type { LinkShare } from './node-requests.ts';

/** For these figures the worst node counts. The others are added up. */
const HIGHEST: ReadonlySet<keyof LinkFigures> = new Set(['lagMs', 'rttMs', 'comparing']);

export function statusOf(record: CentreRecord, shares: readonly LinkShare[], stampMs: number): CentreStatus {
  const { garbage } = record.progress;
  const sharesOf = ({ id }: Peer): LinkShare[] => shares.filter(({ peer }) => peer === id);
  return {
    name: record.name,
    id: idText(record.id),
    floorAgeMs: garbage === 0 ? undefined : Math.max(0, stampMs - msOfStamp(garbage)),
    holders: record.holders,
    links: record.peers.map((peer) => linkOf(peer, sharesOf(peer))).toSorted((a, b) => (a.name < b.name ? -1 : 1)),
  };
}

function linkOf(peer: Peer, shares: readonly LinkShare[]): LinkStatus {
  const state = LINK_STATES.find((each) => shares.some((share) => share.state === each)) ?? 'starting';
  const figures = LINK_FIGURES.map((name) => {
    const values = shares.map((share) => share.figures[name]);
    return [name, HIGHEST.has(name) ? maxOf(values, 0) : values.reduce((sum, value) => sum + value, 0)];
  });
  return {
    name: peer.name,
    id: idText(peer.id),
    state,
    error: shares.find((share) => share.state === state && share.error !== '')?.error,
    addresses: addressesOf(peer),
    ...(Object.fromEntries(figures) as LinkFigures),
  };
}
