/**
 * This node as a voter: a CASPaxos acceptor (acceptor.ts) for the register that holds the encoded topology document.
 * The register's row name belongs to no real slot, and has the prefix of node-local rows.
 *
 * The stored value is valid if and only if the document in it is valid. A damaged value stops the node from starting,
 * because a voter that has lost its vote must not vote again.
 *
 * Invariants:
 * - An answer that reveals the accepted version is sent only after that version is durable.
 * - A request of a later epoch waits until that epoch is in force here (its document is durable and in use). So the
 *   accepted document is at most one epoch ahead of the one in force, and everything it was built on is chosen.
 * - A request of an earlier epoch is answered `stale`, and the proposer can then fetch the newer document from this
 *   node.
 * - The quorums of two successive epochs intersect, because voters change one at a time (topology.ts). Epochs that are
 *   further apart need not intersect.
 */

import { concatBytes, copyOf, EMPTY } from '../../util/bytes.ts';
import type { Answer, Arrival } from '../../cluster/bus.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import { decodeTopology } from '../../cluster/topology-codec.ts';
import type { Log } from '../../env/env.ts';
import { Acceptor, type BallotClock } from '../register/acceptor.ts';
import type { DurableValues } from '../../schema/durable-values.ts';
import { decodeRequest, encodeAnswer, REPLICA } from '../register/replica-codec.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { ReplicaAnswer, ReplicaRequest } from '../register/replica-message.ts';
import { PromiseTable } from '../register/promise-table.ts';
import type { Held } from '../register/register-deps.ts';
import { localKey } from '../../keyspace/rows/row-key.ts';
import {
  equalVersions,
  readVersion,
  VERSION_BYTES,
  writeVersion,
  ZERO_VERSION,
  type Version,
} from '../../keyspace/versions/version.ts';
import { priority } from '../../cluster/frame.ts';
import { method } from '../../cluster/rpc.ts';

/** The name of the durable value that holds the ballot and the topology document that this voter last accepted. */
const TOPOLOGY_REGISTER = 'topology-register';

/** The row name of the register that holds the topology document. */
export const TOPOLOGY_ROW: RowName = Buffer.from(localKey('topology')).toString('latin1');

const REFUSED = { kind: 'unable', reason: 'refused' } as const;

/** What a voter needs to know about this node's current topology. `TopologyKeeper` implements it. */
export interface VoterView {
  readonly epoch: number;
  readonly clusterId: string | undefined;
  heard(name: NodeName, epoch: number): void;
  reach(epoch: number, run: () => void): boolean;
}

export interface VoterOptions {
  readonly values: DurableValues;
  readonly view: VoterView;
  readonly clock: BallotClock;
  readonly log: Log;
  /**
   * A version at least as high as every ballot that this voter promised before the restart. It is derived from the
   * upper bound on timestamps that the hybrid logical clock keeps on disk.
   */
  readonly promisedBefore: Version;
  /**
   * Whether this node may vote on the topology. It is false after a start, until the node has made sure that its data
   * directory is not an older copy, which could lack earlier votes (recovery/roll-call.ts).
   */
  mayVote?(): boolean;
}

export const TOPOLOGY_ASK = method({
  name: 'TOPOLOGY_ASK',
  number: 6,
  since: '967697f',
  route: 'proposer → voter',
  purpose: 'PREPARE or ACCEPT of the topology',
  priority: priority.CONTROL,
  request: REPLICA.request,
  answer: REPLICA.answer,
});

export class TopologyVoter {
  private readonly values: DurableValues;
  private readonly view: VoterView;
  private readonly log: Log;
  private readonly promises: PromiseTable;
  private readonly acceptor: Acceptor;
  private readonly mayVote: () => boolean;
  private current: Held<Uint8Array> = { version: ZERO_VERSION, value: undefined };
  /** Resolves once the topology document that this voter last accepted is durable, and rejects if storing it failed. */
  private durable: Promise<void> = Promise.resolve();
  /**
   * Whether storing the last accepted topology document has failed. If so, the next request tries to store it again.
   */
  private hasFailed = false;

  constructor(options: VoterOptions) {
    this.values = options.values;
    this.view = options.view;
    this.log = options.log;
    this.mayVote = () => options.mayVote?.() !== false;
    const { promisedBefore, clock } = options;
    this.promises = new PromiseTable({ promisedBefore, limit: 1 });
    this.acceptor = new Acceptor({ promises: this.promises, clock });
  }

  /** Refuses lower ballots from now on. */
  promise(ballot: Version): void {
    this.promises.raiseAll(ballot);
  }

  /**
   * Loads the topology document that this voter accepted before the restart, if it belongs to the current cluster.
   * Throws `DamagedError` if the stored value is corrupt. Call it once, after `TopologyKeeper.load`.
   */
  load(): void {
    const bytes = this.values.getValue(TOPOLOGY_REGISTER);
    if (bytes === undefined) return;
    if (bytes.length <= VERSION_BYTES) throw new DamagedError('the stored topology register has no document');
    const value = copyOf(bytes.subarray(VERSION_BYTES));
    if (decodeTopology(value).clusterId !== this.view.clusterId) return;
    this.current = { version: readVersion(bytes, 0), value };
  }

  /**
   * Returns the topology document that this voter last accepted, even if it is not durable yet, or undefined if there
   * is none.
   */
  held(): Held<Uint8Array> | undefined {
    return this.current.value === undefined ? undefined : this.current;
  }

  /** Discards the topology document that this voter last accepted, because the node has joined another cluster. */
  forget(): void {
    this.hasFailed = false;
    this.durable = Promise.resolve();
    this.current = { version: ZERO_VERSION, value: undefined };
  }

  /** Handles another node's PREPARE, ACCEPT or read of the topology document (the bus method TOPOLOGY_ASK). */
  readonly onAsk = (arrival: Arrival, answer: Answer): void => {
    const { epoch, payload } = arrival.message;
    this.ask(decodeRequest(copyOf(payload)), epoch, (verdict) => {
      if (verdict.kind !== 'unsent') answer(encodeAnswer(verdict));
    });
  };

  /**
   * Answers a PREPARE, ACCEPT or read of the topology document, calling `answer` at most once. The voter keeps the
   * request's bytes without copying them, so the caller must not reuse them.
   */
  ask(request: ReplicaRequest<Uint8Array>, epoch: number, answer: (answer: ReplicaAnswer<Uint8Array>) => void): void {
    const isTaken = this.view.reach(epoch, () => {
      if (epoch < this.view.epoch) answer({ kind: 'stale', epoch: this.view.epoch });
      else this.judge(request, answer);
    });
    if (!isTaken) answer(REFUSED);
  }

  private judge(request: ReplicaRequest<Uint8Array>, answer: (answer: ReplicaAnswer<Uint8Array>) => void): void {
    if (request.row !== TOPOLOGY_ROW || !this.mayVote()) {
      answer(REFUSED);
      return;
    }
    if (this.hasFailed) this.persist();
    switch (request.kind) {
      case 'prepare': {
        const { version, value } = this.current;
        const verdict = this.acceptor.prepare(TOPOLOGY_ROW, request.ballot, version);
        if (verdict.kind !== 'promise') answer(verdict);
        else {
          const known = equalVersions(version, request.have);
          this.whenDurable(answer, { kind: 'promised', version, value: known ? undefined : value });
        }
        break;
      }
      case 'accept':
        this.judgeAccept(request, answer);
        break;
      case 'read': {
        const { version, value } = this.current;
        this.whenDurable(answer, { kind: 'held', version, value: request.digest ? undefined : value });
        break;
      }
    }
  }

  private judgeAccept(
    request: Extract<ReplicaRequest<Uint8Array>, { kind: 'accept' }>,
    answer: (answer: ReplicaAnswer<Uint8Array>) => void,
  ): void {
    const { ballot, next, value } = request;
    if (value === undefined || !this.isOurs(value)) {
      answer(REFUSED);
      return;
    }
    const verdict = this.acceptor.accept(TOPOLOGY_ROW, ballot, next, this.current.version);
    if (verdict.kind !== 'apply' && verdict.kind !== 'repeat') {
      answer(verdict);
      return;
    }
    if (verdict.kind === 'apply') {
      this.current = { version: ballot, value };
      this.persist();
    }
    this.whenDurable(answer, { kind: 'accepted' });
  }

  private persist(): void {
    const { version, value } = this.current;
    const bytes = new Uint8Array(VERSION_BYTES);
    writeVersion(bytes, 0, version);
    this.hasFailed = false;
    const durable = this.values.setValue(TOPOLOGY_REGISTER, concatBytes(bytes, value ?? EMPTY));
    this.durable = durable;
    durable.catch((error: unknown) => {
      if (durable === this.durable) this.hasFailed = true;
      this.log.error('failed to store an accepted topology document', { reason: String(error) });
    });
  }

  /**
   * Sends `verdict` once the last accepted topology document is durable. If storing it fails, sends a temporary refusal
   * instead.
   */
  private whenDurable(answer: (answer: ReplicaAnswer<Uint8Array>) => void, verdict: ReplicaAnswer<Uint8Array>): void {
    this.durable.then(
      () => answer(verdict),
      () => answer(REFUSED),
    );
  }

  private isOurs(value: Uint8Array): boolean {
    try {
      return decodeTopology(value).clusterId === this.view.clusterId;
    } catch (thrown) {
      if (!(thrown instanceof DamagedError)) throw thrown;
      this.log.error('refused a malformed topology document proposed by a peer', { reason: thrown.message });
      return false;
    }
  }
}
