/** The findings of `kvorum status` about a cluster that spans several data centres. */

import { centreText } from '../../cluster/centres.ts';
import { cli, type Finding, notice, problem } from './finding.ts';
import { type ClusterFacts, isThere, numberIn } from './node-facts.ts';

export function ofCentres({ cluster, nodes }: ClusterFacts): Finding[] {
  const centres = new Set(nodes.map(({ member }) => member?.dataCentre ?? ''));
  for (const node of nodes) if (isThere(node)) centres.delete(node.member?.dataCentre ?? '');
  const asked = nodes.find(isThere);
  const hasNoVoterQuorum = 2 * numberIn(cluster, 'cluster_voters_in_reach') <= numberIn(cluster, 'cluster_voters');
  if (centres.size > 0 && asked !== undefined && (hasNoVoterQuorum || numberIn(cluster, 'cluster_slots_fail') > 0)) {
    const names = [...centres].map(centreText);
    return [
      problem(
        `no node of the data centre ${names.join(' or ')} is reachable, and the other nodes lack a majority`,
        `bring it back; if it is lost for good, start with ${cli(asked.address)} KV.FORGETCENTRE DRYRUN ${names.join(' ')}`,
      ),
    ];
  }
  return [
    { field: 'cluster_centres_critical_for_slots', stopped: 'reads and writes of some keys' },
    { field: 'cluster_centres_critical_for_topology', stopped: 'changes of the topology' },
  ].flatMap(({ field, stopped }) => {
    const names = cluster.get(field) ?? '';
    if (names === '') return [];
    return notice(
      `the loss of the data centre ${names.replaceAll(',', ' or ')} would stop ${stopped}`,
      'a cluster with at least three replicas in three data centres survives the loss of any one',
    );
  });
}
