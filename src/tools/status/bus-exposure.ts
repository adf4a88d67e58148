/** Findings about nodes whose bus is a way around the login of clients. */

import { type Finding, notice } from './finding.ts';
import type { NodeFacts } from './node-facts.ts';

/** By the value of `cluster_bus_exposure` in INFO. */
const EXPOSURES = {
  'local-processes': {
    what: 'any local process can join the cluster and read all keys without logging in',
    remedy: 'set the same cluster-secret on every node, and restart them together',
  },
  'client-certificates': {
    what: "a client's certificate may let it join the cluster and read all keys without logging in",
    remedy:
      'set cluster-secret on every node, or give the nodes an authority of their own with tls-cluster-ca-cert-file',
  },
};

/** These are notices, because the cluster works and the exit code must not say otherwise. */
export function ofBusExposure(nodes: readonly NodeFacts[]): Finding[] {
  return Object.entries(EXPOSURES).flatMap(([exposure, { what, remedy }]) => {
    const exposed = nodes.filter(({ info }) => info.get('cluster_bus_exposure') === exposure);
    const addresses = new Set(exposed.map(({ address, member }) => member?.machine?.address ?? address));
    return addresses.size === 0 ? [] : [notice(`${what}, through ${[...addresses].join(', ')}`, remedy)];
  });
}
