/** Says which failures the cluster survives, from the fields of CLUSTER INFO that cluster/survival.ts computes. */

import { type ClusterFacts, isThere } from './node-facts.ts';

const UNITS = { machines: 'machine', racks: 'rack', centres: 'data centre' } as const;

/**
 * Returns one line each for machines, racks and data centres. It returns no line if the node that was asked runs an
 * earlier release, or if some keys have no majority already.
 */
export function survivalLines({ cluster, nodes }: ClusterFacts): string[] {
  const further = nodes.every(isThere) ? '' : 'further ';
  return Object.entries(UNITS).flatMap(([kind, unit]) => {
    const text = cluster.get(`cluster_survival_${kind}`) ?? '';
    const fields = new Map(Array.from(text.matchAll(/(\w+)=(\d+)/g), ([, name, value]) => [name, Number(value)]));
    const [count = 0, toStop = 0, toLose = 0] = ['count', 'to_stop', 'to_lose'].map((name) => fields.get(name));
    if (toStop === 0) return [];
    const some = (size: number, harmful: number | undefined): string => {
      const all = combinationsOf(count, size);
      if (size === count && size > 1) return size === 2 ? 'both' : `all ${size}`;
      if (harmful === all) return `any ${size === 1 ? 'one' : size}`;
      const part = harmful === undefined ? 'some' : harmful.toLocaleString('en');
      return `${part} of the ${all.toLocaleString('en')} ${size === 1 ? `${unit}s` : `combinations of ${size}`}`;
    };
    const survived = toStop === 2 ? `${further}${unit}` : `${toStop - 1} ${further}${unit}s`;
    const verdict =
      toStop === 1 ? `is at risk from the failure of one ${further}${unit}` : `survives the failure of any ${survived}`;
    const [stopping, losing] = [some(toStop, fields.get('stopping')), some(toLose, fields.get('losing'))];
    if (stopping === losing) return `${verdict}; ${losing} would take every copy of some keys`;
    return `${verdict}; ${stopping} would stop some keys, and ${losing} would take every copy of some`;
  });
}

function combinationsOf(count: number, size: number): number {
  let all = 1;
  for (let i = 0; i < size; i++) all = (all * (count - i)) / (i + 1);
  return all;
}
