/**
 * Connects a replica to the cluster bus. It dispatches these requests:
 *
 * ```
 * REPLICA        PREPARE, ACCEPT or READ of one row, singly or in a batch   replica.ts
 * MOVE           the fence of a slot move                                   move-message.ts
 * LIST, COUNT    the rows of whole slots                                    slot-queries.ts
 * RECALL(_HELD)  data for a replica that is recovering                      slot-queries.ts
 * DELTAS         the missed writes of a large collection                    delta-source.ts
 * COPY           a large collection, in parts                               copy-source.ts
 * ```
 *
 * A request is answered with METHOD_FAILED and a text if it is malformed, if this node does not serve the slot, or if
 * this node does not know the epoch yet (it then fetches the topology). The sender retries or asks another replica.
 */

import { assert } from '../../util/assert.ts';
import { utf8 } from '../../util/bytes.ts';
import type { Answer, Arrival, Bus } from '../../cluster/bus.ts';
import type { ArrivedBatch } from '../../cluster/bus-batch.ts';
import { METHOD_FAILED } from '../../cluster/bus-method.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import { isCurrent, type Topology } from '../../cluster/topology.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import type { Store } from '../../engine/store.ts';
import type { Env } from '../../env/env.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { ACCEPTED_BYTES, decodeRequest, encodeAnswer, isFollowing, REPLICA } from '../register/replica-codec.ts';
import type { ReplicaAnswer } from '../register/replica-message.ts';
import type { ReplicaRequest } from '../register/replica-message.ts';
import type { Answered, Replica } from './replica.ts';
import { answerMove, MOVE } from './move-message.ts';
import { type SlotRange, COUNT, LIST } from './slot-list.ts';
import { SlotQueries } from './slot-queries.ts';
import type { Peers } from '../../cluster/peers.ts';
import { DELTAS } from './delta-source.ts';
import { COPY } from './copy-source.ts';
import { RECALL, RECALL_HELD } from './recall-message.ts';
import { priority } from '../../cluster/frame.ts';

const REFUSED_BYTES = encodeAnswer({ kind: 'unable', reason: 'refused' });

export interface ReplicaEndpointOptions {
  readonly env: Pick<Env, 'timers' | 'log'>;
  readonly replica: Replica;
  /**
   * Serves requests at consistency levels below `quorum`. The replica itself might keep such a request waiting, for
   * example during recovery, so this component may store the write beside the row instead (handoff/parked-writes.ts).
   */
  readonly parked?: {
    concerns(request: ReplicaRequest<Uint8Array>): boolean;
    ask(request: ReplicaRequest<Uint8Array>, epoch: number, answer: Answered): void;
  };
  readonly store: Store;
  readonly state: KeyspaceState;
  readonly view: ClusterView;
  /**
   * Called when a message from the peer `from` has a newer epoch than the local topology. The callback fetches the
   * newer topology.
   */
  heard(from: NodeName, epoch: number): void;
}

export class ReplicaEndpoint {
  /** The messages that coordinators have sent on behalf of clients. */
  clientMessages = 0;
  private readonly env: ReplicaEndpointOptions['env'];
  private readonly replica: Replica;
  private readonly parked: ReplicaEndpointOptions['parked'];
  readonly queries: SlotQueries;
  private readonly view: ClusterView;
  private readonly heard: (from: NodeName, epoch: number) => void;

  constructor(options: ReplicaEndpointOptions) {
    this.env = options.env;
    this.replica = options.replica;
    this.parked = options.parked;
    this.queries = new SlotQueries(options);
    this.view = options.view;
    this.heard = (from, epoch) => options.heard(from, epoch);
  }

  /** Registers the handlers on the bus. Must be called before the bus listens. */
  serve(peers: Peers, bus: Pick<Bus, 'onBatch'>): void {
    const { queries, replica } = this;
    peers.serveBytes(REPLICA, this.onReplica);
    bus.onBatch(REPLICA.number, this.onReplicas);
    peers.serve(MOVE, (request, { epoch }) => answerMove(request, epoch, this.epoch, replica));
    peers.serve(RECALL, (request, { epoch }) => queries.recall(request, epoch, true));
    peers.serve(RECALL_HELD, (request, { epoch }) => queries.recall(request, epoch, false));
    peers.serve(DELTAS, (request) => replica.deltaSource.answer(request));
    peers.serve(COPY, (request) => replica.source.answer(request));
    peers.serve(COUNT, (request, { epoch }) => queries.count(request, epoch));
    peers.serve(LIST, (request, { epoch }) => queries.list(request, epoch));
  }

  private get epoch(): number {
    return this.view.topology?.epoch ?? 0;
  }

  private readonly onReplica = (arrival: Arrival, answer: Answer): void => {
    const { epoch, payload } = arrival.message;
    if (arrival.message.priority === priority.CLIENT) this.clientMessages++;
    const { replica } = this;
    const group = { sequence: 0 };
    try {
      const plain = replica.answerPlain(payload, 0, payload.length, epoch, group);
      if (plain !== undefined) {
        replica.whenDurable(group.sequence, () => answer(plain));
        return;
      }
      const request = decodeRequest(payload);
      const asked = this.parked?.concerns(request) === true ? this.parked : replica;
      asked.ask(request, epoch, (reply) => answer(bytesOf(reply)));
    } catch (error) {
      this.fail(arrival, answer, error);
    }
  };

  /**
   * Serves a batch of PREPARE, ACCEPT and READ requests. The answers that can be computed at once are sent together,
   * when the WAL is durable for all of them.
   */
  private readonly onReplicas = (arrival: Arrival, batch: ArrivedBatch): void => {
    const { replica } = this;
    const { epoch, payload } = arrival.message;
    if (arrival.message.priority === priority.CLIENT) this.clientMessages++;
    this.noteEpoch(arrival);
    const { count } = batch;
    const group = { sequence: 0 };
    const reply: (Uint8Array | undefined)[] = [];
    let accepted = 0;
    // The index of the last request that was served at once. Release 9acbb08 marks a request that follows the previous
    // one in a client's pipeline. To keep that order, such a request is refused unless the previous one was served at
    // once.
    let served: number | undefined;
    for (let place = 0; place < count; place++) {
      reply.push(undefined);
      const start = batch.start(place);
      const end = batch.end(place);
      if (isFollowing(payload, start) && served !== place - 1) {
        reply[place] = REFUSED_BYTES;
        continue;
      }
      try {
        const plain = replica.answerPlain(payload, start, end, epoch, group);
        if (plain !== undefined) {
          reply[place] = plain;
          served = place;
          if (plain === ACCEPTED_BYTES) accepted++;
          continue;
        }
        const request = decodeRequest(payload, start, end);
        const asked = this.parked?.concerns(request) === true ? this.parked : replica;
        const answer = asked === replica ? replica.answerNow(request, epoch, group) : undefined;
        if (answer === undefined) asked.ask(request, epoch, (late) => batch.answer(place, bytesOf(late)));
        else reply[place] = bytesOf(answer);
        if (answer?.kind === 'accepted' || answer?.kind === 'held') served = place;
      } catch (error) {
        this.fail(arrival, (text, method) => batch.answer(place, text, method), error);
      }
    }
    replica.whenDurable(group.sequence, () => {
      if (accepted === count) {
        batch.answerAll(ACCEPTED_BYTES);
        return;
      }
      for (let place = 0; place < reply.length; place++) {
        const answer = reply[place];
        if (answer !== undefined) batch.answer(place, answer);
      }
    });
  };

  private noteEpoch(arrival: Arrival): void {
    const { epoch } = arrival.message;
    if (epoch > this.epoch) this.heard(arrival.from, epoch);
  }

  /** Answers a malformed request or an engine error with METHOD_FAILED. Rethrows any other error, which is a bug. */
  private fail(arrival: Arrival, answer: Answer, error: unknown): void {
    if (!(error instanceof DamagedError) && !isStorageError(error)) throw error;
    if (error instanceof DamagedError) {
      this.env.log.error('malformed request from peer', { from: arrival.from, cause: error.message });
    }
    answer(utf8(error.message), METHOD_FAILED);
  }
}

/** Whether this node may answer for all these slots to a request that was made in this epoch. */
export function ownsAll(
  replica: Pick<Replica, 'owns'>,
  topology: Topology | undefined,
  slots: readonly SlotRange[],
  epoch: number,
): boolean {
  if (topology === undefined || topology.epoch < epoch) return false;
  return slots.every(({ from, end }) => {
    for (let slot = from; slot < end; slot++)
      if (!replica.owns(slot) || !isCurrent(topology, slot, epoch)) return false;
    return true;
  });
}

function bytesOf(answer: ReplicaAnswer<Uint8Array>): Uint8Array {
  assert(answer.kind !== 'unsent', 'a replica must not answer a request with "unsent"');
  return encodeAnswer(answer);
}
