/**
 * Aborts the batch of a late proposer at all other members, or at none (docs/design/batches.md). If one replica ended its
 * claims while another took the COMMIT, the proposer's clients would get errors for a part of their pipelines.
 *
 * ```
 * freeze   each member says whether it has had the COMMIT, and otherwise holds back any that arrives
 * abort    none has had it: they end the claims, and refuse the COMMIT
 * thaw     one has had it, so it is on its way to all: they take it
 * ```
 *
 * Safety does not depend on any of this, because a replica may lose a claim at any time.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import type { Timers } from '../../env/env.ts';
import { equalVersions, type Version, versionText } from '../../keyspace/versions/version.ts';
import { wireVersion } from '../../keyspace/versions/version-codec.ts';

const FREEZE = 0;
const ABORT = 1;
const THAW = 2;

/** A freeze and its result are forgotten after this long, since the node that has asked for it may have failed too. */
const KEPT_MS = 1_000;

/** How many committed batches are remembered. */
const MAX_COMMITTED = 2_048;

export const TAKE_OVER = method({
  name: 'TAKE_OVER',
  number: 45,
  tag: 6,
  since: 'c29f7863',
  needs: 'hedging',
  route: 'replica → all but the proposer',
  purpose: 'abort the batch of a late proposer, unless its COMMIT has reached a member',
  request: wire.struct({ id: wireVersion, step: wire.u8 }),
  answer: wire.flag,
});

export interface TakeOversDeps {
  readonly timers: Pick<Timers, 'after'>;
  readonly view: Pick<ClusterView, 'topology' | 'isHealthy'>;
  readonly peers: Pick<Peers, 'askEach'>;
  /** Ends the batch's claims at this replica, if it has any. */
  abandon(id: Version): void;
}

interface Frozen {
  step: number;
  readonly commits: (() => void)[];
}

export class TakeOvers {
  private readonly deps: TakeOversDeps;
  private readonly frozen = new Map<string, Frozen>();
  private readonly committed: Version[] = [];
  private commits = 0;

  constructor(deps: TakeOversDeps) {
    this.deps = deps;
  }

  /** Whether some member has begun to take the batch over. */
  hasBegun(id: Version): boolean {
    return this.frozen.has(versionText(id));
  }

  /** Whether the attempt has ended without an abort. */
  hasFailed(id: Version): boolean {
    return this.frozen.get(versionText(id))?.step === THAW;
  }

  async begin(id: Version, proposer: MemberId): Promise<void> {
    const { view, peers } = this.deps;
    const members = (view.topology?.members ?? []).map((each) => each.id);
    const asked = members.filter((member) => member !== proposer && view.isHealthy(member));
    const votes = await peers.askEach(asked, TAKE_OVER, { id, step: FREEZE });
    await peers.askEach(asked, TAKE_OVER, { id, step: votes.filter(Boolean).length === asked.length ? ABORT : THAW });
  }

  /** Answers TAKE_OVER with whether the batch may be aborted. */
  answer(id: Version, step: number): boolean {
    const frozen = this.frozen.get(versionText(id)) ?? this.freeze(id);
    if (step !== FREEZE) this.decide(id, frozen, step);
    return frozen.step !== THAW;
  }

  /** Runs the batch's COMMIT as soon as it may. After an abort, that finds no claims. */
  admit(id: Version, commit: () => void): void {
    const frozen = this.frozen.size === 0 ? undefined : this.frozen.get(versionText(id));
    if (frozen?.step === FREEZE) {
      frozen.commits.push(commit);
      return;
    }
    if (frozen?.step === ABORT) this.deps.abandon(id);
    else this.committed[this.commits++ % MAX_COMMITTED] = id;
    commit();
  }

  private freeze(id: Version): Frozen {
    const frozen = { step: this.committed.some((each) => equalVersions(each, id)) ? THAW : FREEZE, commits: [] };
    this.frozen.set(versionText(id), frozen);
    this.deps.timers.after(KEPT_MS, () => {
      this.decide(id, frozen, THAW);
      this.frozen.delete(versionText(id));
    });
    return frozen;
  }

  private decide(id: Version, frozen: Frozen, step: number): void {
    if (frozen.step !== FREEZE) return;
    frozen.step = step;
    if (step === ABORT) this.deps.abandon(id);
    for (const commit of frozen.commits.splice(0)) this.admit(id, commit);
  }
}
