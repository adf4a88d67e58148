/**
 * Gives a shard that is no replica of a key the early reply of a learner (coordinator/learner-reply.ts). Another shard of
 * its machine is a replica, and is the learner in its place. So the write crosses the network only twice.
 *
 * ```
 * client's node ── FORWARD ──▶ coordinator ── ACCEPT of version B, EARLY_REPLY ──▶ the machine's replica
 * client's node ◀── PASSED_REPLY, once B is durable there ── the machine's replica
 * client's node ◀── the ordinary answer, once B is chosen ── coordinator
 * ```
 *
 * Invariant: the ordinary answer is always sent, so a lost notice or a failed shard costs nothing but that round trip.
 */

import { type ClusterView, isPrompt } from '../../cluster/cluster-view.ts';
import { machineOf } from '../../cluster/machines.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Peers } from '../../cluster/peers.ts';
import { notice } from '../../cluster/rpc.ts';
import type { Topology } from '../../cluster/topology.ts';
import type { Env } from '../../env/env.ts';
import { type RowName, wireRowName } from '../../keyspace/rows/row-name.ts';
import { pooledCopy } from '../../util/bytes.ts';
import { wire } from '../../util/wire.ts';
import { decodeLearnerReply, isLearnerReply } from '../coordinator/learner-reply.ts';
import type { Replica } from '../replica/replica.ts';
import type { TrackedRequest } from './tracked-request.ts';

/** A longer reply would take more time to send twice than the round trip that it saves. */
const MAX_REPLY_BYTES = 64 * 1024;

export const EARLY_REPLY = notice({
  name: 'EARLY_REPLY',
  number: 241,
  since: 'next',
  needs: 'passed-replies',
  route: "coordinator or leaseholder → replica on the client's machine",
  purpose: 'pass a reply on once the write is accepted',
  request: wire.struct({ origin: wire.u32, id: wire.f64, row: wireRowName, reply: wire.rest }),
});

export const PASSED_REPLY = notice({
  name: 'PASSED_REPLY',
  number: 242,
  since: 'next',
  needs: 'passed-replies',
  route: "replica → client's node on the same machine",
  purpose: 'answer a forwarded write before its coordinator can',
  request: wire.struct({ id: wire.f64, answer: wire.rest }),
});

export interface PassedRepliesDeps {
  readonly timers: Env['timers'];
  readonly view: ClusterView;
  readonly peers: Pick<Peers, 'tell' | 'hear'>;
  readonly replica: Pick<Replica, 'acceptedAt' | 'whenDurable'>;
}

export class PassedReplies {
  private readonly deps: PassedRepliesDeps;
  private members: Topology['members'] | undefined = undefined;
  /** The other members on this node's machine. */
  private shards: ReadonlySet<MemberId> = new Set();

  constructor(deps: PassedRepliesDeps) {
    this.deps = deps;
  }

  /** `answered` gets the id of one of this node's requests, and an answer that is valid only during the call. */
  listen(answered: (id: number, answer: Uint8Array) => void): void {
    const { peers, replica, timers } = this.deps;
    peers.hear(PASSED_REPLY, ({ id, answer }) => answered(id, answer));
    peers.hear(EARLY_REPLY, ({ origin, id, row, reply }) => {
      const early = isLearnerReply(reply) ? decodeLearnerReply(reply, row) : undefined;
      if (early === undefined) return;
      const answer = pooledCopy(reply, early.start, reply.length);
      const passOn = (): boolean => {
        const sequence = replica.acceptedAt(early.row, early.version);
        if (sequence !== undefined)
          replica.whenDurable(sequence, () => peers.tell(origin, PASSED_REPLY, { id, answer }));
        return sequence !== undefined;
      };
      // The batch with the ACCEPT is sent last in its tick, so it may follow this notice.
      if (!passOn()) timers.atTickEnd(passOn);
    });
  }

  /** Returns the shard of this machine that can be the learner of a write at `target`, or 0 if there is none. */
  learnerAmong(replicas: readonly MemberId[], target: MemberId): MemberId {
    const { view } = this.deps;
    if (view.topology?.members !== this.members) this.follow(view.topology?.members);
    const { shards } = this;
    if (shards.size === 0 || shards.has(target) || !view.supports(target, 'passed-replies')) return 0;
    return replicas.find((id) => shards.has(id) && isPrompt(view, id) && view.supports(id, 'passed-replies')) ?? 0;
  }

  /** Returns what sends the early reply to a request, or undefined unless it names another learner than its origin. */
  senderFor(
    tracked: TrackedRequest | undefined,
    learner: MemberId,
    row: RowName,
  ): ((reply: Uint8Array) => void) | undefined {
    if (tracked === undefined || learner === 0 || learner === tracked.origin) return undefined;
    const { origin, id } = tracked;
    const { peers, view } = this.deps;
    return (reply) => {
      if (learner !== view.self && reply.length <= MAX_REPLY_BYTES)
        peers.tell(learner, EARLY_REPLY, { origin, id, row, reply });
    };
  }

  private follow(members: Topology['members'] | undefined): void {
    const { self } = this.deps.view;
    const own = members?.find(({ id }) => id === self);
    const beside = members?.filter((each) => own !== undefined && each !== own && machineOf(each) === machineOf(own));
    this.members = members;
    this.shards = new Set(beside?.map(({ id }) => id));
  }
}
