/**
 * KV.FORGETCENTRE: removes the members of permanently lost data centres from the cluster. The remaining members, the
 * *survivors*, can do so even if they are not a majority of the topology's voters or of a slot's replicas. See
 * docs/design/centres.md.
 *
 * ```
 * SURVEY   every survivor answers, and none reaches a lost member; a dry run ends here
 * FENCE    every survivor durably refuses the lost members (lost-members.ts)
 * CHANGE   one CASPaxos round on the topology, in which all surviving voters replace the majority
 * SPREAD   every survivor puts the new document in force
 * ```
 *
 * Why the survivors agree on one topology document: after FENCE a survivor no longer talks to lost members, so any
 * quorum that it can still complete includes a surviving voter. That quorum therefore intersects the one of CHANGE,
 * which consists of all surviving voters. If a document was chosen before FENCE and a survivor knows it, it is adopted
 * first. If no survivor knows it, none ever will.
 *
 * Every step is idempotent, so the command can be repeated at any survivor after a failure.
 */

import { maxOf, minOf } from '../../util/arrays.ts';
import { must } from '../../util/assert.ts';
import type { Bus } from '../../cluster/bus.ts';
import { centreNames, centreText, type Loss, lossOf, membersIn } from '../../cluster/centres.ts';
import type { Member } from '../../cluster/member.ts';
import { distinctReplicas, type Replicas } from '../../cluster/replicas.ts';
import type { Topology, TopologyChange } from '../../cluster/topology.ts';
import { type Env, monotonicMs, sleep } from '../../env/env.ts';
import type { Hlc } from '../../keyspace/versions/hlc.ts';
import { unanimous } from '../register/quorum.ts';
import { type CentreAnswer, type CentreRequest, LOST_CENTRE } from './centre-message.ts';
import type { LostMembers } from './lost-members.ts';
import { slotsOf } from './topology-forget.ts';
import type { TopologyKeeper } from './topology-keeper.ts';
import { TopologyError, type TopologyRegister } from './topology-register.ts';
import type { Peers, Handler } from '../../cluster/peers.ts';
import { Failed } from '../../cluster/rpc.ts';

/**
 * How long a surviving member may take to answer a request of KV.FORGETCENTRE. It may first have to fetch and store a
 * topology document.
 */
const ANSWER_TIMEOUT_MS = 5_000;

/** How long KV.FORGETCENTRE may take before it tells the operator to repeat it. */
const COMMAND_TIMEOUT_MS = 20_000;

/**
 * If a surviving member has a newer topology, this node waits this long to fetch it, and then asks all of them again.
 */
const CATCH_UP_MS = 100;

export interface CentreForgetOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'log'>;
  readonly keeper: TopologyKeeper;
  readonly register: Pick<TopologyRegister, 'changeWith'>;
  readonly lostMembers: LostMembers;
  readonly peers: Pick<Peers, 'ask'>;
  readonly bus: Pick<Bus, 'isHealthy' | 'expel'>;
  readonly hlc: Pick<Hlc, 'newest' | 'observe'>;
}

/** What KV.FORGETCENTRE has done, or would do in a dry run. */
export interface CentreReport extends Loss {
  readonly lost: readonly Member[];
  readonly survivors: readonly Member[];
}

/** The members of one topology document, split into those in the lost data centres and those that survive. */
interface Sides {
  readonly topology: Topology;
  readonly lost: readonly Member[];
  readonly survivors: readonly Member[];
}

export class CentreForget {
  private readonly options: CentreForgetOptions;
  private isRunning = false;

  constructor(options: CentreForgetOptions) {
    this.options = options;
  }

  /** Checks that the centres could be declared lost, and changes nothing. Rejects with a `TopologyError`. */
  async dryRun(centres: readonly string[]): Promise<CentreReport> {
    return reportOf(await this.survey(centres, this.nowMs() + COMMAND_TIMEOUT_MS));
  }

  /** Declares the centres lost. Resolves once every survivor uses the new topology. Rejects with a `TopologyError`. */
  async forget(centres: readonly string[]): Promise<CentreReport> {
    if (this.isRunning) throw new TopologyError('no-quorum', 'this node is declaring a data centre lost already');
    this.isRunning = true;
    try {
      return await this.run(centres, this.nowMs() + COMMAND_TIMEOUT_MS);
    } finally {
      this.isRunning = false;
    }
  }

  private async run(centres: readonly string[], deadlineMs: number): Promise<CentreReport> {
    const { env, hlc, register } = this.options;
    for (;;) {
      const sides = await this.survey(centres, deadlineMs);
      if (changesFor(sides.topology, centres).length === 0) return reportOf(sides);
      const answers = await this.askAll(sides, 'fence');
      // A surviving member may still complete a Paxos round for which only lost voters gave their promises. Advance
      // this node's clock past every ballot that the survivors have issued, so that its own ballots outrank such a
      // round.
      if (!hlc.observe(maxOf(answers.map(({ stamp }) => stamp)))) {
        throw new TopologyError('no-quorum', "a survivor's clock is ahead of this node's; repeat the command");
      }
      if (answers.some(({ epoch }) => epoch > sides.topology.epoch)) continue;
      // The register may hold a newer topology with other members, which have not been through the FENCE step. In that
      // case change nothing, so that the loop starts over with those members.
      const isFenced = (topology: Topology): boolean => hasSameSides(topology, sides, centres);
      const next = await register.changeWith(
        (topology) => (isFenced(topology) ? survivingVoters(topology, sides.survivors) : topology.voters),
        (topology) => (isFenced(topology) ? changesFor(topology, centres) : []),
        deadlineMs,
      );
      if (changesFor(next, centres).length > 0) continue;
      const report = reportOf(sides);
      const { slotsAtRisk, slotsWithoutReplica } = report;
      env.log.warn('declared data centres lost', {
        event: 'member',
        centres: centres.join(),
        slotsAtRisk,
        slotsWithoutReplica,
      });
      await this.askAll(sides, 'survey');
      return report;
    }
  }

  /**
   * Asks all surviving members for their state, and returns the lost and the surviving members according to the newest
   * topology that any of them has. Throws unless the data centres may be declared lost.
   */
  private async survey(centres: readonly string[], deadlineMs: number): Promise<Sides> {
    while (this.nowMs() < deadlineMs) {
      const sides = this.sidesOf(centres);
      const answers = await this.askAll(sides, 'survey');
      // A reachable member shows that its data centre is not lost, unless a survivor has already fenced it (refuses it
      // for good). Fencing cannot be undone, so an interrupted command must be able to finish even if that member has
      // returned.
      const fenced = new Set(answers.flatMap((answer) => answer.fenced));
      const reachable = new Set(answers.flatMap((answer) => answer.reachable));
      const alive = sides.lost.find(({ identity }) => reachable.has(identity) && !fenced.has(identity));
      if (alive !== undefined) {
        const centre = centreText(alive.dataCentre);
        throw new TopologyError('refused', `the data centre ${centre} is not lost: ${addressOf(alive)} is reachable`);
      }
      if (answers.every(({ epoch }) => epoch <= sides.topology.epoch)) return sides;
      await sleep(this.options.env.timers, CATCH_UP_MS);
    }
    throw new TopologyError('no-quorum', 'the survivors did not agree on the topology in time; repeat the command');
  }

  private sidesOf(centres: readonly string[]): Sides {
    const { keeper } = this.options;
    const { topology, self } = keeper;
    if (topology === undefined || self === 0) throw new TopologyError('refused', 'this node is not a cluster member');
    const known = centreNames(topology);
    const unknown = centres.find((name) => !known.includes(name) && !topology.lost.some((m) => m.dataCentre === name));
    if (unknown !== undefined) {
      const names = known.map(centreText).join(', ');
      throw new TopologyError('refused', `no member is in the data centre ${centreText(unknown)}; there are: ${names}`);
    }
    if (centres.includes(keeper.memberOf(self).dataCentre)) {
      throw new TopologyError('refused', 'a node cannot declare its own data centre lost');
    }
    const lost = membersIn(topology, centres);
    const survivors = survivorsOf(topology, centres);
    if (survivors.every(({ weight }) => weight === 0)) {
      throw new TopologyError('refused', 'no survivor could take over the slots, because all have weight 0');
    }
    return { topology, lost, survivors };
  }

  /** Sends a request to every surviving member, including this node. Throws unless all of them answer. */
  private async askAll({ lost, survivors }: Sides, kind: CentreRequest['kind']): Promise<CentreAnswer[]> {
    const { keeper } = this.options;
    for (const member of survivors) {
      if (!keeper.isHealthy(member.id)) throw silence(member);
      if (!keeper.supports(member.id, 'lost-centres')) {
        throw new TopologyError('refused', `the survivor ${addressOf(member)} runs an earlier release; upgrade it`);
      }
    }
    const request = { kind, names: lost.map(({ identity }) => identity) };
    const answers = await Promise.all(survivors.map((member) => this.ask(member, request)));
    return answers.map((answer, i) => {
      const member = must(survivors[i], 'each answer is that of a survivor');
      if (answer === undefined) throw silence(member);
      keeper.learn(member.id, answer.epoch);
      return answer;
    });
  }

  private ask({ identity }: Member, request: CentreRequest): Promise<CentreAnswer | undefined> {
    return this.options.peers.ask(identity, LOST_CENTRE, request, { timeoutMs: ANSWER_TIMEOUT_MS });
  }

  // --- as a survivor -----------------------------------------------------------------------------------------------

  /**
   * Handles a request from the node that runs KV.FORGETCENTRE (LOST_CENTRE). The answer waits until this node has
   * caught up with the sender's topology epoch.
   */
  readonly onRequest: Handler<CentreRequest, CentreAnswer> = (request, { epoch }) =>
    new Promise((resolve) => {
      const isTaken = this.options.keeper.reach(epoch, () => resolve(this.answer(request)));
      if (!isTaken) resolve(new Failed('too many requests wait for a newer topology'));
    });

  private async answer({ kind, names }: CentreRequest): Promise<CentreAnswer> {
    const { env, bus, hlc, keeper, lostMembers } = this.options;
    if (kind === 'fence') {
      const stored = lostMembers.fence(names);
      bus.expel();
      env.log.warn('KV.FORGETCENTRE: this node refuses the lost members from now on', { nodes: names.join() });
      await stored;
    }
    return {
      epoch: keeper.newestEpoch,
      stamp: hlc.newest,
      reachable: names.filter((name) => bus.isHealthy(name)),
      fenced: names.filter((name) => lostMembers.has(name)),
    };
  }

  private nowMs(): number {
    return monotonicMs(this.options.env.clock);
  }
}

/**
 * Returns the topology changes that declare the members of `centres` lost. A member that is already listed as lost and
 * still owns slots needs no change, because the rebalancer is moving its slots away.
 */
function changesFor(topology: Topology, centres: readonly string[]): TopologyChange[] {
  const ids = membersIn(topology, centres)
    .filter((member) => !isListed(topology, member) || slotsOf(topology, member.id) === 0)
    .map(({ id }) => id);
  if (ids.length === 0) return [];
  const lose: TopologyChange = { kind: 'lose-members', ids };
  return topology.features.includes('lost-centres') ? [lose] : [{ kind: 'add-feature', feature: 'lost-centres' }, lose];
}

function isListed({ lost }: Topology, member: Member): boolean {
  return lost.some(({ identity }) => identity === member.identity);
}

/**
 * Returns the members outside `centres`. It leaves out those that an earlier KV.FORGETCENTRE has declared lost, which
 * remain members while their slots are moved away.
 */
function survivorsOf(topology: Topology, centres: readonly string[]): Member[] {
  return topology.members.filter((member) => !centres.includes(member.dataCentre) && !isListed(topology, member));
}

function hasSameSides(topology: Topology, { lost, survivors }: Sides, centres: readonly string[]): boolean {
  const idsOf = (members: readonly Member[]): string => members.map(({ id }) => id).join();
  return (
    idsOf(membersIn(topology, centres)) === idsOf(lost) && idsOf(survivorsOf(topology, centres)) === idsOf(survivors)
  );
}

/**
 * Returns the acceptors for the topology change that declares a data centre lost: all surviving voters, each of which
 * must accept. The survivor with the lowest id is always included, so that two concurrent commands share an acceptor
 * even if no voter survives.
 */
function survivingVoters({ voters }: Topology, survivors: readonly Member[]): Replicas {
  const ids = survivors.map(({ id }) => id);
  const lowest = minOf(ids);
  return unanimous(ids.filter((id) => id === lowest || distinctReplicas(voters).includes(id)));
}

function reportOf({ topology, lost, survivors }: Sides): CentreReport {
  return { lost, survivors, ...lossOf(topology, lost) };
}

function silence(member: Member): TopologyError {
  const reason = `the member ${addressOf(member)} in the data centre ${centreText(member.dataCentre)} does not answer`;
  return new TopologyError('no-quorum', `${reason}; every survivor must take part, so repeat the command when it does`);
}

function addressOf({ host, port }: Member): string {
  return `${host}:${port}`;
}
