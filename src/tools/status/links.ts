/** What `kvorum status` says about the links to other centres. It adds up the shares that the nodes show in INFO. */

import { maxOf } from '../../util/arrays.ts';
import { counted } from '../tool.ts';
import { cli, type Finding, notice, problem } from './finding.ts';
import { type ClusterFacts, numberIn } from './node-facts.ts';

/** A link that is up counts as lagging from here on. */
const LAGGING_MS = 10_000;

/** A floor is normally about ten seconds old. */
const OLD_FLOOR_MS = 60_000;

/** The states of a link that need attention, worst first. */
const TROUBLES = ['refused', 'down', 'paused', 'starting'];

export interface LinkFacts {
  readonly name: string;
  /** The worst state at any node. */
  readonly state: string;
  readonly error: string | undefined;
  readonly unsentKeys: number;
  readonly lagMs: number;
  readonly conflicts: number;
  readonly isComparing: boolean;
}

export function linksOf({ nodes }: ClusterFacts): LinkFacts[] {
  const shares = nodes.flatMap(({ info }) =>
    Array.from({ length: numberIn(info, 'linked_centres') }, (_, i) => {
      const pairs = (info.get(`link${i}`) ?? '').split(',').map((pair) => pair.split('=') as [string, string]);
      return { fields: new Map(pairs), error: info.get(`link${i}_error`) };
    }),
  );
  return [...new Set(shares.map(({ fields }) => fields.get('name') ?? ''))].map((name) => {
    const own = shares.filter(({ fields }) => fields.get('name') === name);
    const values = (field: string): number[] => own.map(({ fields }) => numberIn(fields, field));
    const total = (field: string): number => values(field).reduce((sum, value) => sum + value, 0);
    return {
      name,
      state: TROUBLES.find((state) => own.some(({ fields }) => fields.get('state') === state)) ?? 'up',
      error: own.find(({ error }) => error !== undefined)?.error,
      unsentKeys: total('unsent_keys'),
      lagMs: maxOf(values('lag_ms'), 0),
      conflicts: total('conflicts'),
      isComparing: total('comparing') > 0,
    };
  });
}

export function linkLine({ name, state, unsentKeys, lagMs, conflicts, isComparing }: LinkFacts): string {
  const figures = `${counted(unsentKeys, 'unsent key')}, lag ${lagMs.toLocaleString('en')} ms, ${counted(conflicts, 'conflict')}`;
  return `link to ${name}: ${state}${isComparing ? ', comparing' : ''}, ${figures}`;
}

export function ofLinks(facts: ClusterFacts): Finding[] {
  const node = facts.nodes.find(({ info }) => info.has('centre_id'));
  if (node === undefined) return [];
  const findings = linksOf(facts).flatMap((link) => ofLink(link, `${cli(node.address)} KV.LINK`));
  const holders = node.info.get('link_floor_held_by') ?? '';
  if (holders !== '' && numberIn(node.info, 'link_floor_age_ms') > OLD_FLOOR_MS) {
    findings.push(
      notice(
        `deleted and expired linked keys keep their metadata, because the floor is held by ${holders}`,
        'it is removed once every node and every centre takes part again',
      ),
    );
  }
  return findings;
}

function ofLink({ name, state, error, lagMs }: LinkFacts, command: string): Finding[] {
  const reason = error === undefined ? '' : `: ${error}`;
  if (state === 'refused') {
    return [problem(`the link to ${name} is refused${reason}`, 'it resumes by itself once the cause is removed')];
  }
  if (state === 'down') {
    const remedy = `it reconnects and catches up by itself; if ${name} is lost for good, run ${command} FORGET ${name}`;
    return [problem(`the link to ${name} is down${reason}`, remedy)];
  }
  if (state === 'paused') {
    return [notice(`the link to ${name} is paused`, `${command} RESUME ${name}, in the centre that paused it`)];
  }
  if (state === 'starting') {
    return [notice(`the link to ${name} is starting`, 'every node of both centres must be up for a new link to start')];
  }
  if (lagMs < LAGGING_MS) return [];
  const what = `the link to ${name} is ${Math.round(lagMs / 1000)} s behind${reason}`;
  return [notice(what, `if the lag does not shrink, look at kvorum status in ${name}, and at the bandwidth`)];
}
