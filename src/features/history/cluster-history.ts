/** Asks all members for their history. An answer names the members whose part it lacks. */

import { type Method, method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { formatHostPort } from '../../config/cluster-options.ts';
import type { Kernel } from '../../kernel/kernel.ts';
import type { EventQuery, NodeEvent } from './event-log.ts';
import type { Series, Steps } from './metric-log.ts';

const COMMON = { since: '53a3ffc2', needs: 'history', route: "client's node → members", timeoutMs: 5_000 } as const;

export const EVENT_LOG = method({
  name: 'EVENT_LOG',
  number: 184,
  ...COMMON,
  purpose: 'read the event log',
  request: wire.json<EventQuery>(),
  answer: wire.json<{ readonly events: readonly NodeEvent[]; readonly kinds: readonly string[] }>(),
});

export const METRIC_LOG = method({
  name: 'METRIC_LOG',
  number: 185,
  ...COMMON,
  purpose: 'read the metrics of the last day',
  request: wire.json<Steps>(),
  answer: wire.json<Series>(),
});

export interface Gathered<Answer> {
  /** `member` is 0 on a standalone server. */
  readonly answers: { readonly node: string; readonly member: number; readonly answer: Answer }[];
  readonly missing: { readonly node: string; readonly reason: string }[];
}

export class ClusterHistory {
  private readonly kernel: Pick<Kernel, 'peers' | 'cluster'>;

  constructor(kernel: ClusterHistory['kernel']) {
    this.kernel = kernel;
  }

  /** `ownAddress` names this node if it is not a member. */
  async gather<Q, A>(asked: Method<Q, A>, request: Q, ownAddress: string): Promise<Gathered<A>> {
    const { peers, cluster } = this.kernel;
    const reachable = new Set([peers.self, ...peers.others()]);
    const nodes = this.nodes(ownAddress);
    const answers = await Promise.all(
      nodes.map(async ({ identity }) => (reachable.has(identity) ? peers.ask(identity, asked, request) : undefined)),
    );
    const whyMissing = (identity: string): string => {
      if (!reachable.has(identity)) return 'it is unreachable';
      const isOlder = cluster?.bus.capabilitiesOf(identity)?.has('history') === false;
      return isOlder ? 'its release keeps no history' : 'it did not answer in time, or cannot read its history';
    };
    const gathered: Gathered<A> = { answers: [], missing: [] };
    for (const [i, { node, member, identity }] of nodes.entries()) {
      const answer = answers[i];
      if (answer === undefined) gathered.missing.push({ node, reason: whyMissing(identity) });
      else gathered.answers.push({ node, member, answer });
    }
    return gathered;
  }

  private nodes(ownAddress: string): { node: string; member: number; identity: string }[] {
    const { peers, cluster } = this.kernel;
    const members = cluster?.keeper.topology?.members ?? [];
    const nodes = members.map(({ id, identity, host, port }) => {
      // The shards of a machine have the same address.
      const isShared = members.some((other) => other.id !== id && other.host === host && other.port === port);
      return { node: formatHostPort({ host, port }) + (isShared ? `#${id}` : ''), member: id, identity };
    });
    const isMember = nodes.some(({ identity }) => identity === peers.self);
    return isMember ? nodes : [{ node: ownAddress, member: 0, identity: peers.self }, ...nodes];
  }
}
