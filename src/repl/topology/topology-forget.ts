/**
 * CLUSTER FORGET: removes a member from the topology permanently. A running member must have been drained (weight 0)
 * first, and must deliver the writes that only it has (leaving.ts). A dead one is drained now: its slots are copied to
 * other members from the remaining replicas.
 *
 * All progress is recorded in the topology document. So after a failure the command can be repeated, and continues
 * where it stopped.
 */

import { centreText, lossOf, membersIn, unreachableCentres } from '../../cluster/centres.ts';
import type { Member } from '../../cluster/member.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import type { Topology, TopologyChange } from '../../cluster/topology.ts';
import type { Leaving } from './leaving.ts';
import type { TopologyKeeper } from './topology-keeper.ts';
import { TopologyError, type TopologyPlan, type TopologyRegister } from './topology-register.ts';

export interface ForgetOptions {
  readonly keeper: Pick<TopologyKeeper, 'topology' | 'onTopology' | 'isHealthy'>;
  readonly register: Pick<TopologyRegister, 'change'>;
  readonly leaving: Pick<Leaving, 'askOf'>;
  readonly name: NodeName;
  /** The deadline of the command, on the monotonic clock. */
  readonly deadlineMs: number;
  /** Resolves at the deadline, unless the node stops first. */
  timeUp(): Promise<void>;
  /** Waits a moment, and resolves to false if the deadline has passed. */
  rest(): Promise<boolean>;
}

/**
 * Removes a member from the cluster. Resolves once the topology document no longer lists the member. Rejects with a
 * `TopologyError` if the removal is refused or does not finish in time.
 */
export async function forgetMember(options: ForgetOptions): Promise<void> {
  const { keeper, register, name, deadlineMs } = options;
  const member = keeper.topology?.members.find((each) => each.identity === name);
  if (keeper.topology === undefined || member === undefined) return;
  checkCentres(keeper.topology, member, (id) => keeper.isHealthy(id));
  const owned = slotsOf(keeper.topology, member.id);
  if (owned > 0) {
    if (keeper.isHealthy(member.id) && member.weight > 0) {
      throw new TopologyError(
        'refused',
        `the node is running and owns ${owned} slots: stop it permanently, or restart it with weight 0 and wait until it owns none`,
      );
    }
    if (keeper.topology.steering.isPaused) {
      throw new TopologyError('refused', `the node owns ${owned} slots, which cannot move until KV.REBALANCE RESUME`);
    }
    await register.change(draining(name), deadlineMs);
    await Promise.race([drained(keeper, member.id), options.timeUp()]);
    const left = keeper.topology === undefined ? 0 : slotsOf(keeper.topology, member.id);
    if (left > 0)
      throw new TopologyError(
        'no-quorum',
        `the node's slots are moving to other members and ${left} remain; try again soon`,
      );
  }
  await removeDrained(options, member);
}

/**
 * Takes a member without slots out of the voters and the document. The steps follow each other without a pause, in which
 * the rebalancer would make the member a voter again. So the member is asked again only if its promise may have ended.
 */
async function removeDrained(options: ForgetOptions, member: Member): Promise<void> {
  const { keeper, register, name, deadlineMs } = options;
  /** The last epoch in which the member's promise is known to hold. */
  let promised = Number.NEGATIVE_INFINITY;
  const keepsPromise = ({ epoch, members }: Topology): boolean =>
    epoch === promised || (epoch === promised + 1 && !members.some(({ id, weight }) => id === member.id && weight > 0));
  const stop = keeper.onTopology((topology) => {
    if (keepsPromise(topology)) promised = topology.epoch;
  });
  try {
    if (keeper.isHealthy(member.id) && member.weight > 0) await register.change(draining(name), deadlineMs);
    for (;;) {
      const isRunning = keeper.isHealthy(member.id);
      if (isRunning && keeper.topology !== undefined && keeper.topology.epoch !== promised) {
        promised = keeper.topology.epoch;
        await untilDelivered(options, member, promised);
      }
      const plan: TopologyPlan = (topology) => (!isRunning || keepsPromise(topology) ? removing(name)(topology) : []);
      const next = await register.change(plan, deadlineMs);
      if (!next.members.some((each) => each.identity === name)) return;
    }
  } finally {
    stop();
  }
}

/** Waits until a running member has promised for this epoch, and has delivered the writes that only it has. */
async function untilDelivered(options: ForgetOptions, member: Member, epoch: number): Promise<void> {
  const { keeper, leaving } = options;
  let reason = 'the node is running, but has not confirmed that it has delivered all its writes';
  do {
    const keys = keeper.isHealthy(member.id) ? await leaving.askOf(member, epoch) : undefined;
    if (keys === 0) return;
    if (keys !== undefined) reason = `the node has yet to deliver acknowledged writes to ${keys} keys`;
  } while (await options.rest());
  throw new TopologyError('no-quorum', `${reason}; try again soon`);
}

/**
 * Throws if CLUSTER FORGET could never finish, because it needs a majority of the voters or of a slot's replicas, and
 * too many of those are in an unreachable data centre.
 */
function checkCentres(topology: Topology, member: Member, isHealthy: (id: number) => boolean): void {
  const centres = unreachableCentres(topology, isHealthy);
  const { stopsTopology, slotsStopped } = lossOf(topology, membersIn(topology, centres));
  if (!stopsTopology && !(slotsStopped > 0 && centres.includes(member.dataCentre))) return;
  const names = centres.map(centreText);
  throw new TopologyError(
    'refused',
    `no node of the data centre ${names.join(' or ')} is reachable, and the other nodes lack a majority; if it is lost for good, start with KV.FORGETCENTRE DRYRUN ${names.join(' ')}`,
  );
}

/** Returns a topology change that sets the member's weight to 0, so that the rebalancer moves its slots away. */
export function draining(name: NodeName): TopologyPlan {
  return (topology) => {
    const member = topology.members.find((each) => each.identity === name);
    if (member === undefined || member.weight === 0) return [];
    if (topology.members.every((each) => each.weight === 0 || each === member)) {
      throw new TopologyError('refused', 'no other member could take over the slots of this node');
    }
    return [{ kind: 'change-member', member: { ...member, weight: 0 } }];
  };
}

/**
 * Returns the next topology change in the removal of a member: first the member stops being a voter, then it is
 * removed.
 */
export function removing(name: NodeName): TopologyPlan {
  return (topology): TopologyChange[] => {
    const member = topology.members.find((each) => each.identity === name);
    if (member === undefined) return [];
    const { id } = member;
    if (slotsOf(topology, id) > 0) throw new TopologyError('refused', 'the node owns slots again');
    const { current, incoming } = topology.voters;
    const remove: TopologyChange = { kind: 'remove-member', id };
    if (incoming.length > 0) {
      const finish: TopologyChange = { kind: 'finish-voters' };
      return incoming.includes(id) ? [finish] : [finish, remove];
    }
    if (!current.includes(id)) return [remove];
    const others = current.filter((each) => each !== id);
    if (others.length > 0) return [{ kind: 'start-voters', to: others }];
    // The member is the only voter, so another member must become one first.
    const heir = topology.members.find((each) => each.id !== id);
    if (heir === undefined) throw new TopologyError('refused', 'the node is the only member');
    return [{ kind: 'start-voters', to: [...current, heir.id] }];
  };
}

/** Returns the number of slots of which the member is a current or an incoming replica. */
export function slotsOf(topology: Topology, id: number): number {
  let count = 0;
  for (const { replicas } of topology.slots)
    if (replicas.current.includes(id) || replicas.incoming.includes(id)) count++;
  return count;
}

function drained(keeper: ForgetOptions['keeper'], id: number): Promise<void> {
  return new Promise((resolve) => {
    const look = (): boolean => keeper.topology === undefined || slotsOf(keeper.topology, id) === 0;
    if (look()) {
      resolve();
      return;
    }
    const stop = keeper.onTopology(() => {
      if (!look()) return;
      stop();
      resolve();
    });
  });
}
