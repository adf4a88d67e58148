/** The fields of CLUSTER INFO that say which failures the cluster survives. They are kept until the topology or a member's health changes. */

import { survivalOf } from '../cluster/survival.ts';
import type { Topology } from '../cluster/topology.ts';
import type { ClusterFacade } from '../dispatch/cluster/cluster-facade.ts';
import type { InfoFields } from './info-format.ts';

const kept = new WeakMap<Topology, { readonly reach: string; readonly fields: InfoFields }>();

export function survivalFields(
  cluster: Pick<ClusterFacade, 'isShown' | 'isRecovering'>,
  topology: Topology,
): InfoFields {
  const up = new Set(
    topology.members.map(({ id }) => id).filter((id) => cluster.isShown(id) && !cluster.isRecovering(id)),
  );
  const reach = [...up].join();
  const before = kept.get(topology);
  if (before?.reach === reach) return before.fields;
  const fields = survivalOf(topology, (id) => up.has(id)).map(({ kind, count, stop, loss }) => {
    const parts = {
      count,
      to_stop: stop.size,
      stopping: stop.combinations,
      to_lose: loss.size,
      losing: loss.combinations,
    };
    const known = Object.entries(parts).filter(([, value]) => value !== undefined);
    return [`cluster_survival_${kind}`, known.map((part) => part.join('=')).join()] as const;
  });
  kept.set(topology, { reach, fields });
  return fields;
}
