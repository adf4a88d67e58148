/**
 * An owner as other nodes see it on the bus: OWNER (one row under the one rule), MOVE (fence), LIST and COUNT (rows
 * of whole slots); and, also for suspect slots, RECALL (what another owner may have forgotten) and COPY (a large
 * collection).
 *
 * A request that cannot be served is answered with METHOD_FAILED and a text: it is damaged, this node does not own
 * the slot, or does not know the epoch yet (and fetches it). The asker tries again, or asks another owner.
 *
 * Invariant: a list or count comes only from an owner that serves with the request's epoch, or with a later one in
 * which the slot has the same owners; so it is from after the fence of a move.
 */

import { assert } from '../../util/assert.ts';
import { copyOf, utf8 } from '../../util/bytes.ts';
import type { Answer, Arrival, Bus } from '../../cluster/bus.ts';
import type { ArrivedBatch } from '../../cluster/bus-batch.ts';
import { busMethod, METHOD_FAILED } from '../../cluster/bus-method.ts';
import { DamagedError } from '../../cluster/byte-cursor.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import { isCurrent, type Topology } from '../../cluster/topology.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import { EngineError } from '../../engine/engine-error.ts';
import type { Store } from '../../engine/store.ts';
import type { Env } from '../../env/env.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { ACCEPTED_BYTES, decodeRequest, encodeAnswer, isFollowing } from '../register/owner-codec.ts';
import type { OwnerAnswer } from '../register/owner-message.ts';
import { EXPECTED_MIN, EXPECTED_ROWS } from '../register/row-records.ts';
import type { OwnerRequest } from '../register/owner-message.ts';
import type { Answered, Owner } from './owner.ts';
import { decodeRecall, encodeHomes, encodeRaised } from './recall-message.ts';
import {
  ANY_DATABASE,
  decodeCountRequest,
  decodeListRequest,
  encodeCounts,
  encodeList,
  type CountRequest,
  type RowList,
  type SlotRange,
} from './slot-list.ts';
import { answerMove } from './move-message.ts';
import { listRows } from './slot-walk.ts';

/** Lists under way at a time; each may hold a cursor, which keeps tables that compaction has replaced. */
const MAX_LISTS = 64;

const REFUSED_BYTES = encodeAnswer({ kind: 'unable', reason: 'refused' });

export interface OwnerEndpointOptions {
  readonly env: Pick<Env, 'timers' | 'log'>;
  readonly owner: Owner;
  /** Serves requests below quorum that the owner might keep waiting. */
  readonly parked?: {
    concerns(request: OwnerRequest<Uint8Array>): boolean;
    ask(request: OwnerRequest<Uint8Array>, epoch: number, answer: Answered): void;
  };
  readonly store: Store;
  readonly state: KeyspaceState;
  readonly view: ClusterView;
  /** `from` carries an epoch: `TopologyKeeper.heard`. */
  heard(from: NodeName, epoch: number): void;
}

/** What went wrong with a request, as told to the asker. */
export type Failed = { readonly failed: string };

export class OwnerEndpoint {
  private readonly env: OwnerEndpointOptions['env'];
  private readonly owner: Owner;
  private readonly parked: OwnerEndpointOptions['parked'];
  private readonly store: Store;
  private readonly state: KeyspaceState;
  private readonly view: ClusterView;
  private readonly heard: (from: NodeName, epoch: number) => void;
  private lists = 0;

  constructor(options: OwnerEndpointOptions) {
    this.env = options.env;
    this.owner = options.owner;
    this.parked = options.parked;
    this.store = options.store;
    this.state = options.state;
    this.view = options.view;
    this.heard = (from, epoch) => options.heard(from, epoch);
  }

  /** Registers the owner's methods on the bus. To be called before it listens. */
  serve(bus: Pick<Bus, 'onRequest' | 'onBatch'>): void {
    bus.onRequest(busMethod.OWNER, this.onOwner);
    bus.onBatch(busMethod.OWNER, this.onOwners);
    bus.onRequest(busMethod.MOVE, (arrival, answer) => {
      this.meet(arrival, answer, (payload, epoch) => answerMove(payload, epoch, this.epoch, this.owner));
    });
    bus.onRequest(busMethod.RECALL, (arrival, answer) => {
      this.meet(arrival, answer, (payload, epoch) => this.recall(payload, epoch, true));
    });
    bus.onRequest(busMethod.RECALL_HELD, (arrival, answer) => {
      this.meet(arrival, answer, (payload, epoch) => this.recall(payload, epoch, false));
    });
    bus.onRequest(busMethod.COPY, (arrival, answer) => {
      this.meet(arrival, answer, (payload) => this.owner.source.answer(payload));
    });
    bus.onRequest(busMethod.COUNT, (arrival, answer) => {
      this.meet(arrival, answer, (payload, epoch) => this.countBytes(payload, epoch));
    });
    bus.onRequest(busMethod.LIST, (arrival, answer) => {
      this.meet(arrival, answer, (payload, epoch) => this.listBytes(payload, epoch));
    });
  }

  /** Answers MOVE, LIST and COUNT for this node itself. Rejects with a `DamagedError` or `EngineError`. */
  async answerSelf(method: number, payload: Uint8Array, epoch: number): Promise<Uint8Array | Failed> {
    if (method === busMethod.MOVE) return answerMove(payload, epoch, this.epoch, this.owner);
    if (method === busMethod.LIST) return await this.listBytes(payload, epoch);
    return await this.countBytes(payload, epoch);
  }

  private get epoch(): number {
    return this.view.topology?.epoch ?? 0;
  }

  private readonly onOwner = (arrival: Arrival, answer: Answer): void => {
    const { epoch, payload } = arrival.message;
    this.hear(arrival);
    const { owner } = this;
    const group = { sequence: 0 };
    try {
      const plain = owner.answerPlain(payload, 0, payload.length, epoch, group);
      if (plain !== undefined) {
        owner.whenDurable(group.sequence, () => answer(plain));
        return;
      }
      const request = decodeRequest(payload);
      const asked = this.parked?.concerns(request) === true ? this.parked : owner;
      asked.ask(request, epoch, (told) => answer(bytesOf(told)));
    } catch (error) {
      this.fail(arrival, answer, error);
    }
  };

  /** As `onOwner`; the answers that are ready at once wait for the disk together. */
  private readonly onOwners = (arrival: Arrival, batch: ArrivedBatch): void => {
    const { owner } = this;
    const { epoch, payload } = arrival.message;
    this.hear(arrival);
    const { count } = batch;
    const group = { sequence: 0 };
    const told: (Uint8Array | undefined)[] = [];
    let accepted = 0;
    // The last request that was served at once. Only the one right behind it may continue its series.
    let served: number | undefined;
    for (let place = 0; place < count; place++) {
      if (place % EXPECTED_ROWS === 0 && count - place >= EXPECTED_MIN) this.expect(payload, batch, place);
      told.push(undefined);
      const start = batch.start(place);
      const end = batch.end(place);
      if (isFollowing(payload, start) && served !== place - 1) {
        told[place] = REFUSED_BYTES;
        continue;
      }
      try {
        const plain = owner.answerPlain(payload, start, end, epoch, group);
        if (plain !== undefined) {
          told[place] = plain;
          served = place;
          if (plain === ACCEPTED_BYTES) accepted++;
          continue;
        }
        const request = decodeRequest(payload, start, end);
        const asked = this.parked?.concerns(request) === true ? this.parked : owner;
        const answer = asked === owner ? owner.answerNow(request, epoch, group) : undefined;
        if (answer === undefined) asked.ask(request, epoch, (late) => batch.answer(place, bytesOf(late)));
        else told[place] = bytesOf(answer);
        if (answer?.kind === 'accepted' || answer?.kind === 'held') served = place;
      } catch (error) {
        this.fail(arrival, (text, method) => batch.answer(place, text, method), error);
      }
    }
    owner.whenDurable(group.sequence, () => {
      if (accepted === count) {
        batch.answerAll(ACCEPTED_BYTES);
        return;
      }
      for (let place = 0; place < told.length; place++) {
        const answer = told[place];
        if (answer !== undefined) batch.answer(place, answer);
      }
    });
  };

  /** Fetches the memory of the next rows of a batch, in parallel. */
  private expect(payload: Uint8Array, batch: ArrivedBatch, from: number): void {
    const { ahead } = this.owner;
    const to = Math.min(from + EXPECTED_ROWS, batch.count);
    for (let place = from; place < to; place++) ahead.expectRequest(payload, batch.start(place), batch.end(place));
    ahead.touchExpected();
  }

  private hear(arrival: Arrival): void {
    const { epoch } = arrival.message;
    if (epoch > this.epoch) this.heard(arrival.from, epoch);
  }

  private meet(
    arrival: Arrival,
    answer: Answer,
    work: (payload: Uint8Array, epoch: number) => Uint8Array | Failed | Promise<Uint8Array | Failed>,
  ): void {
    this.hear(arrival);
    const tell = (told: Uint8Array | Failed): void => {
      if ('failed' in told) answer(utf8(told.failed), METHOD_FAILED);
      else answer(told);
    };
    try {
      const told = work(arrival.message.payload, arrival.message.epoch);
      if (told instanceof Promise) told.then(tell, (error: unknown) => this.fail(arrival, answer, error));
      else tell(told);
    } catch (error) {
      this.fail(arrival, answer, error);
    }
  }

  /** Answers with a failure. Rethrows what is a bug. */
  private fail(arrival: Arrival, answer: Answer, error: unknown): void {
    if (!(error instanceof DamagedError) && !(error instanceof EngineError)) throw error;
    if (error instanceof DamagedError) {
      this.env.log.error('a request of another node is not to be read', { from: arrival.from, cause: error.message });
    }
    answer(utf8(error.message), METHOD_FAILED);
  }

  /** Why this node does not answer for these slots in this epoch; undefined: it does. */
  private refusalOf(slots: readonly SlotRange[], epoch: number, isRecall = false): Failed | undefined {
    const { topology } = this.view;
    if (topology === undefined || topology.epoch < epoch) return { failed: 'the epoch is not known yet' };
    for (const { from, end } of slots) {
      for (let slot = from; slot < end; slot++) {
        const isTold = isRecall ? this.owner.isThere(slot) : this.owner.owns(slot);
        if (!isTold || !isCurrent(topology, slot, epoch)) {
          return { failed: `slot ${slot} is not owned here` };
        }
      }
    }
    return undefined;
  }

  private async countBytes(payload: Uint8Array, epoch: number): Promise<Uint8Array | Failed> {
    const request = decodeCountRequest(payload);
    await this.owner.proposals.hidden.whenAllShown();
    const refusal = this.refusalOf(request.slots, epoch);
    return refusal ?? encodeCounts(this.count(request), request.bySlot);
  }

  /** `waits`: rows are shown only once no entry of a journal is pending for them. */
  private recall(
    payload: Uint8Array,
    epoch: number,
    waits: boolean,
  ): Uint8Array | Failed | Promise<Uint8Array | Failed> {
    const { owner } = this;
    const request = decodeRecall(payload);
    if (request.kind === 'list') return this.listBytes(copyOf(request.request), epoch, true, waits);
    if (request.kind === 'read') {
      const { row } = request;
      return new Promise((resolve) => {
        owner.recall.tell(row, waits, (told) => {
          const isLost = told.kind === 'unable' && told.reason === 'amnesia';
          resolve(told.kind === 'held' || isLost ? encodeAnswer(told) : { failed: told.kind });
        });
      });
    }
    const refusal = this.refusalOf(request.slots, epoch, true);
    if (refusal !== undefined) return refusal;
    if (request.kind === 'journals') return this.openJournals(request.slots);
    if (!owner.raisePromises(request.slots, request.version)) return { failed: 'it cannot promise that yet' };
    let isTrusted = true;
    for (const { from, end } of request.slots) {
      for (let slot = from; slot < end; slot++) if (!owner.recall.votes(slot)) isTrusted = false;
    }
    if (!request.floors) return encodeRaised(isTrusted);
    const floors = request.slots.flatMap(({ from, end }) => [...this.state.floors.subarray(from, end)]);
    return encodeRaised(isTrusted, floors);
  }

  /** The homes of the open journals of these slots, and of all wide ones. */
  private async openJournals(slots: readonly SlotRange[]): Promise<Uint8Array> {
    const { journals } = this.owner;
    // No entry is older than the stamp -1, so this only finds out which journals are open.
    await journals.stillness(slots, -1);
    const isAsked = (home: number): boolean => slots.some(({ from, end }) => from <= home && home < end);
    const homes = journals.opened.map(({ home }) => home);
    return encodeHomes(homes.filter((home) => isAsked(home) || (journals.isWide(home) && !journals.isCovered(home))));
  }

  private async listBytes(
    payload: Uint8Array,
    epoch: number,
    isRecall = false,
    waits = true,
  ): Promise<Uint8Array | Failed> {
    const request = decodeListRequest(payload);
    const refusal = this.refusalOf(request.slots, epoch, isRecall);
    if (refusal !== undefined) return refusal;
    if (!isRecall) await this.owner.proposals.hidden.whenAllShown();
    const isSettled = !waits || (await this.owner.journals.stillness(request.slots));
    if (!isSettled) return { failed: 'changes of the rows are not settled' };
    if (this.lists >= MAX_LISTS) return { failed: 'too many lists are under way' };
    this.lists++;
    let list: RowList;
    const sequence = this.store.lastSequence;
    try {
      list = await listRows({ store: this.store, state: this.state, timers: this.env.timers }, request);
    } finally {
      this.lists--;
    }
    await new Promise<void>((resolve) => this.owner.whenDurable(sequence, resolve));
    // Rows of a slot that was moved away meanwhile are not listed: they may be gone from here.
    return this.refusalOf(request.slots, epoch, isRecall) ?? encodeList(list);
  }

  /** Live rows of each slot in these ranges, as this node has them. */
  count(request: CountRequest): number[] {
    const { counts } = this.state;
    const databases = request.database === ANY_DATABASE ? counts.databases : [request.database];
    const told: number[] = [];
    for (const { from, end } of request.slots) {
      for (let slot = from; slot < end; slot++) {
        let count = 0;
        for (const database of databases) count += counts.inSlot(database, slot);
        told.push(count);
      }
    }
    return told;
  }
}

/** Whether this node answers for all these slots, for who knows the document of this epoch. */
export function ownsAll(
  owner: Pick<Owner, 'owns'>,
  topology: Topology | undefined,
  slots: readonly SlotRange[],
  epoch: number,
): boolean {
  if (topology === undefined || topology.epoch < epoch) return false;
  return slots.every(({ from, end }) => {
    for (let slot = from; slot < end; slot++) if (!owner.owns(slot) || !isCurrent(topology, slot, epoch)) return false;
    return true;
  });
}

function bytesOf(answer: OwnerAnswer<Uint8Array>): Uint8Array {
  assert(answer.kind !== 'unsent', 'an owner that was asked');
  return encodeAnswer(answer);
}
