/**
 * Enables a feature that changes what nodes store, for the whole cluster, by adding it to the topology document. Every
 * member's release must support the feature, and no member may have `preserve-downgrade yes`.
 */

import type { Bus } from '../../cluster/bus.ts';
import { type Feature, OWN_CAPABILITIES } from '../../schema/capabilities.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Topology, TopologyChange } from '../../cluster/topology.ts';
import { type Env, monotonicMs } from '../../env/env.ts';
import type { FeatureAgreement } from '../../keyspace/rows/features.ts';
import type { DowngradeHolds } from './downgrade-holds.ts';
import type { TopologyKeeper } from './topology-keeper.ts';
import { TopologyError, type TopologyRegister } from './topology-register.ts';

/**
 * How long enabling a feature may take. The client's write that needs the feature waits meanwhile, so this is shorter
 * than the default request timeout.
 */
const SWITCH_TIMEOUT_MS = 3_000;

export interface TopologyFeaturesOptions {
  readonly env: Pick<Env, 'clock'>;
  readonly keeper: TopologyKeeper;
  readonly register: TopologyRegister;
  readonly bus: Pick<Bus, 'lastCapabilitiesOf'>;
  readonly holds: DowngradeHolds;
}

export class TopologyFeatures implements FeatureAgreement {
  private readonly options: TopologyFeaturesOptions;

  constructor(options: TopologyFeaturesOptions) {
    this.options = options;
  }

  has(feature: Feature): boolean {
    return this.options.keeper.topology?.features.includes(feature) === true;
  }

  /** The members in `replaced` are about to be removed and have no say, since this node may never have heard of them. */
  obstacle(feature: Feature, replaced: readonly MemberId[] = []): string | undefined {
    const { topology, self } = this.options.keeper;
    if (this.has(feature)) return undefined;
    if (topology === undefined || self === 0) return 'this node is not a member of a cluster';
    return this.obstacleIn(without(topology, replaced), feature);
  }

  async add(feature: Feature, replaced: readonly MemberId[] = []): Promise<void> {
    const { env, register, holds } = this.options;
    const obstacle = this.obstacle(feature, replaced);
    if (obstacle !== undefined) throw new TopologyError('refused', obstacle);
    const deadlineMs = monotonicMs(env.clock) + SWITCH_TIMEOUT_MS;
    await holds.exchange();
    await register.change((topology) => this.plan(without(topology, replaced), feature), deadlineMs);
  }

  /**
   * Returns the topology change that enables `feature`. It checks again that all members support the feature, because a
   * member may have joined since `add` checked.
   */
  private plan(topology: Topology, feature: Feature): TopologyChange[] {
    if (topology.features.includes(feature)) return [];
    const obstacle = this.obstacleIn(topology, feature);
    if (obstacle !== undefined) throw new TopologyError('refused', obstacle);
    const { bus, holds } = this.options;
    const unheard = topology.members.find(
      ({ identity }) =>
        holds.isHolding(identity) === undefined && bus.lastCapabilitiesOf(identity)?.has('downgrade-holds'),
    );
    if (unheard !== undefined) throw new TopologyError('refused', notHeardFrom(unheard));
    return [{ kind: 'add-feature', feature }];
  }

  /**
   * Returns why `feature` cannot be enabled, or undefined if every member supports it. A member that is down is judged
   * by the capabilities that it last announced, so that one failed node does not block the first use of a feature. If
   * that member comes back with an earlier release, the others refuse it in the handshake.
   */
  private obstacleIn({ members }: Topology, feature: Feature): string | undefined {
    const { keeper, bus, holds } = this.options;
    for (const { id, identity, host, port } of members) {
      const capabilities = id === keeper.self ? OWN_CAPABILITIES : bus.lastCapabilitiesOf(identity);
      if (capabilities === undefined) return notHeardFrom({ host, port });
      if (!capabilities.has(feature)) return `the member ${host}:${port} runs an earlier release`;
      if (holds.isHolding(identity) === true) return `preserve-downgrade is set on the member ${host}:${port}`;
    }
    return undefined;
  }
}

function without(topology: Topology, ids: readonly MemberId[]): Topology {
  return ids.length === 0 ? topology : { ...topology, members: topology.members.filter(({ id }) => !ids.includes(id)) };
}

function notHeardFrom({ host, port }: { readonly host: string; readonly port: number }): string {
  return `this node has not heard from the member ${host}:${port} yet`;
}
