/**
 * Keeps a founder whose volume is missing from serving a second, empty cluster (docs/design/healing.md#an-empty-founder).
 * A member claims the address of a dead one at which it finds a node of another cluster. That node then stops serving.
 */

import { Backoff, retryMs } from '../background/retry.ts';
import { isFoundedEmptyBy } from '../cluster/cluster-id.ts';
import { byMachine, machineOf } from '../cluster/machines.ts';
import { aboutOf } from '../cluster/membership.ts';
import { ownersOf } from '../cluster/slot-stretches.ts';
import { ErrorReply } from '../commands/reply.ts';
import { formatHostPort } from '../config/cluster-options.ts';
import { worksWhileLoading } from '../dispatch/refusals.ts';
import { monotonicMs, sleep } from '../env/env.ts';
import type { ClusterKernel } from '../kernel/kernel.ts';
import { defineClusterModule } from '../kernel/module.ts';
import { CLAIM_WITHIN_MS, type FounderFacts, heedsClaims, verdictOn } from '../repl/topology/founding-core.ts';
import type { Claim } from '../repl/topology/join-message.ts';
import type { TopologyJoin } from '../repl/topology/topology-join.ts';
import { busAddress } from '../repl/topology/topology-keeper.ts';
import { topologyModule } from './topology/module.ts';
import { hasRows } from './topology/own-rows.ts';

/** A machine restarts its shards for each attempt to join, so the attempts become rare. */
const MAX_JOIN_PAUSE_MS = 30_000;

/** Why this node serves no keys. */
interface Dispute {
  readonly what: string;
  readonly remedy: string;
}

export const foundingModule = defineClusterModule({
  name: 'founding',
  needs: { topology: topologyModule },
  create(kernel, { topology: { joining } }) {
    const founding = new Founding(kernel, joining);
    return {
      founding,
      // Clients without an id are the node's own.
      gate: (client, command) =>
        founding.dispute === undefined || client.id === 0 || worksWhileLoading(command)
          ? undefined
          : new ErrorReply(refusalOf(founding.dispute)),
      whyNotReady: () => founding.dispute?.what,
      info: () =>
        founding.dispute === undefined
          ? [['address_claimed', 0]]
          : [
              ['address_claimed', 1],
              ['address_claimed_reason', founding.dispute.what],
              ['address_claimed_remedy', founding.dispute.remedy],
            ],
    };
  },
});

/** Returns what is wrong, for clients and operators. */
function claimText({ member, caller }: Claim, obstacle: string | undefined): string {
  const what = `the node at ${formatHostPort(member)} began with an empty dir, but is the member ${member.identity} to the cluster of ${formatHostPort(caller)}`;
  return `${what}; ${obstacle === undefined ? 'it is joining that cluster' : `it cannot join that cluster: ${obstacle}`}`;
}

function claimRemedy({ member, caller }: Claim): string {
  const server = formatHostPort(caller);
  return (
    "stop it, and start it with that member's dir, whose volume may not be mounted; " +
    `if that dir is lost, start it with another empty dir and --join ${server}; ` +
    `to keep it as a separate cluster, run kvorum cluster remove ${member.identity} --server ${server} and restart it`
  );
}

function refusalOf({ what, remedy }: Dispute): string {
  return `CLUSTERDOWN ${what}. To repair this, ${remedy}`;
}

export class Founding {
  dispute: Dispute | undefined = undefined;
  /** This node's cluster, if this node has founded it and was claimed. Gossip takes that to the other members. */
  claimedCluster: string | undefined = undefined;
  private readonly kernel: ClusterKernel;
  private readonly joining: TopologyJoin;
  private readonly startedMs: number;
  private readonly hasStartedEmpty: boolean;
  private readonly backoff = new Backoff({ firstMs: retryMs.OUTAGE, maxMs: MAX_JOIN_PAUSE_MS });
  /** When this node may next try to join. It is infinite during an attempt. */
  private joinAtMs = 0;
  private hasIgnored = false;

  constructor(kernel: ClusterKernel, joining: TopologyJoin) {
    const { env, bus, keeper, membership } = kernel;
    this.kernel = kernel;
    this.joining = joining;
    this.startedMs = monotonicMs(env.clock);
    this.hasStartedEmpty = keeper.topology === undefined;
    bus.onForeign.listen((address) => this.claim(address));
    joining.onClaim.listen((claim) => this.heed(claim));
    keeper.onTopology((next, previous) => {
      if (this.dispute !== undefined || next.clusterId !== previous?.clusterId) this.review();
    });
    membership.onChange(({ about }) => {
      if (this.dispute !== undefined || aboutOf(about).claimedCluster !== undefined) this.review();
    });
  }

  /** Resolves to the error for a follower, or to undefined if its keys may be replaced by those of this cluster. */
  async whyNoCopy(): Promise<string | undefined> {
    const { env } = this.kernel;
    const leftMs = this.startedMs + CLAIM_WITHIN_MS - monotonicMs(env.clock);
    if (leftMs > 0 && (this.hasStartedEmpty || heedsClaims(this.facts()))) await sleep(env.timers, leftMs);
    return this.dispute && refusalOf(this.dispute);
  }

  private facts(): FounderFacts {
    const { env, entry, keeper, state } = this.kernel;
    const isYoung = this.hasStartedEmpty && monotonicMs(env.clock) < this.startedMs + CLAIM_WITHIN_MS;
    return {
      entry,
      hasFoundedEmpty: isFoundedEmptyBy(keeper.clusterId ?? '', entry.identity),
      hasJustFounded: isYoung,
      machines: byMachine(keeper.topology?.members ?? []).size,
      holdsKeys: hasRows(state),
    };
  }

  /** A node of another cluster has answered at `address`. The claim goes to the first shard, which founds a cluster. */
  private claim(address: string): void {
    const { topology, self } = this.kernel.keeper;
    if (topology === undefined || self === 0 || this.dispute !== undefined) return;
    const called = topology.members.findLast((member) => busAddress(member) === address);
    const first = called && topology.members.find(({ identity }) => identity === machineOf(called));
    if (first === undefined || this.kernel.keeper.isHealthy(first.id)) return;
    // An operator has given up a member that is drained, and may have found another use for its machine.
    if (first.weight > 0 || ownersOf(topology.slots).has(first.id)) this.joining.claim(first);
  }

  private heed(claim: Claim): void {
    const { env, keeper, membership } = this.kernel;
    if (keeper.self === 0 || this.joinAtMs > monotonicMs(env.clock)) return;
    const verdict = verdictOn(claim, this.facts());
    if (verdict.kind === 'ignore') {
      if (this.hasIgnored || this.dispute !== undefined) return;
      this.hasIgnored = true;
      const fields = { member: claim.member.identity, caller: formatHostPort(claim.caller) };
      env.log.warn("another cluster lists this node's address for a dead member; remove that member there", fields);
      return;
    }
    this.claimedCluster = keeper.clusterId;
    membership.tellAbout();
    if (verdict.kind === 'stay' || this.dispute === undefined)
      this.refuse(claim, verdict.kind === 'stay' ? verdict.obstacle : undefined);
    if (verdict.kind === 'join') void this.join(claim);
  }

  private async join(claim: Claim): Promise<void> {
    this.joinAtMs = Infinity;
    const attempt = await this.joining.leaveFor(busAddress(claim.caller));
    this.joinAtMs = monotonicMs(this.kernel.env.clock) + this.backoff.next();
    if (attempt.kind === 'failed' && this.claimedCluster !== undefined) this.refuse(claim, attempt.reason);
  }

  private refuse(claim: Claim, obstacle: string | undefined): void {
    const dispute = { what: claimText(claim, obstacle), remedy: claimRemedy(claim) };
    // Each member of the other cluster claims the address, again and again.
    if (this.dispute?.what.endsWith(obstacle ?? '') === true) return;
    this.setDispute(dispute);
  }

  /** Ends the dispute of a founder that has joined the other cluster, and follows that of another member. */
  private review(): void {
    const { keeper, membership } = this.kernel;
    const { topology } = keeper;
    if (topology === undefined || this.claimedCluster === topology.clusterId) return;
    this.claimedCluster = undefined;
    const isClaimed = ({ identity }: { readonly identity: string }): boolean =>
      aboutOf(membership.get(identity)?.about ?? '').claimedCluster === topology.clusterId;
    const founder = topology.members.find(isClaimed);
    if (founder === undefined) this.setDispute(undefined);
    else if (this.dispute === undefined) {
      this.setDispute({
        what: `the node at ${formatHostPort(founder)} has founded this cluster with an empty dir, but is a member to another cluster`,
        remedy: 'follow the advice in its log, and do the same with each node that has joined it',
      });
    }
  }

  private setDispute(dispute: Dispute | undefined): void {
    this.dispute = dispute;
    this.joining.whyClosed = dispute?.what;
    if (dispute === undefined) return;
    this.kernel.env.log.warn('this node serves no keys, because another cluster claims its founder', {
      event: 'member',
      reason: dispute.what,
      remedy: dispute.remedy,
    });
  }
}
