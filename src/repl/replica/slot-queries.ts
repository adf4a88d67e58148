/**
 * Answers the requests that concern whole slots: LIST and COUNT (slot-list.ts), and the RECALL requests of a replica
 * that is recovering (recall-message.ts).
 *
 * Invariant: a replica gives a list or count only if it uses the request's epoch, or a later one in which the slots
 * have the same replicas. So a replica that lists its rows for a slot move already refuses writes from before the move.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import { isCurrent } from '../../cluster/topology.ts';
import type { Store } from '../../engine/store.ts';
import type { Env, Timers } from '../../env/env.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { encodeAnswer } from '../register/replica-codec.ts';
import type { Replica } from './replica.ts';
import { encodeHomes, encodeRaised, type RecallRequest } from './recall-message.ts';
import {
  ANY_DATABASE,
  decodeListRequest,
  encodeList,
  type CountRequest,
  type RowList,
  type SlotRange,
  type ListRequest,
} from './slot-list.ts';
import { listRows } from './slot-walk.ts';
import { Failed } from '../../cluster/rpc.ts';

/** Limits concurrent lists, because each may hold a cursor that keeps compacted SSTables from being deleted. */
const MAX_LISTS = 64;

export interface SlotQueriesOptions {
  readonly env: Pick<Env, 'timers'>;
  readonly replica: Replica;
  readonly store: Store;
  readonly state: KeyspaceState;
  readonly view: Pick<ClusterView, 'topology'>;
}

export class SlotQueries {
  private readonly timers: Timers;
  private readonly replica: Replica;
  private readonly store: Store;
  private readonly state: KeyspaceState;
  private readonly view: SlotQueriesOptions['view'];
  private lists = 0;

  constructor(options: SlotQueriesOptions) {
    this.timers = options.env.timers;
    this.replica = options.replica;
    this.store = options.store;
    this.state = options.state;
    this.view = options.view;
  }

  /** Returns the reason why this node cannot answer for these slots in this epoch, or undefined if it can. */
  private refusalOf(slots: readonly SlotRange[], epoch: number, isRecall = false): Failed | undefined {
    const { topology } = this.view;
    if (topology === undefined || topology.epoch < epoch)
      return new Failed('this node has not received the topology of that epoch yet');
    if (topology.epoch === epoch && this.replica.ownsSteadily(slots)) return undefined;
    for (const { from, end } of slots) {
      for (let slot = from; slot < end; slot++) {
        const isServed = isRecall ? this.replica.isThere(slot) : this.replica.owns(slot);
        if (!isServed || !isCurrent(topology, slot, epoch)) {
          return new Failed(`this node does not serve slot ${slot}`);
        }
      }
    }
    return undefined;
  }

  /** Answers COUNT. */
  count(request: CountRequest, epoch: number): Promise<readonly number[] | Failed> {
    return this.whenCountable(request.slots, epoch, () => this.countRows(request));
  }

  /** Calls `count` as soon as the key counts may be read, unless this node cannot answer for these slots. */
  async whenCountable<T>(slots: readonly SlotRange[], epoch: number, count: () => T): Promise<T | Failed> {
    await this.replica.claims.whenReadable();
    return this.refusalOf(slots, epoch) ?? count();
  }

  /**
   * Answers a request of a recovering replica (RECALL or RECALL_HELD). If `waits` is true, a row is listed or read only
   * once no undecided journal entry writes it.
   */
  recall(request: RecallRequest, epoch: number, waits: boolean): Uint8Array | Failed | Promise<Uint8Array | Failed> {
    const { replica } = this;
    if (request.kind === 'list') {
      const listed = this.list(decodeListRequest(request.request), epoch, true, waits);
      return listed.then((list) => (list instanceof Failed ? list : encodeList(list)));
    }
    if (request.kind === 'read') {
      const { row } = request;
      return new Promise((resolve) => {
        replica.recall.tell(row, waits, (reply) => {
          const isLost = reply.kind === 'unable' && reply.reason === 'amnesia';
          resolve(reply.kind === 'held' || isLost ? encodeAnswer(reply) : new Failed(reply.kind));
        });
      });
    }
    const refusal = this.refusalOf(request.slots, epoch, true);
    if (refusal !== undefined) return refusal;
    if (request.kind === 'journals') return this.openJournals(request.slots);
    const claim = replica.claims.outbidBy(request.version, request.slots);
    if (claim !== undefined)
      return new Promise((resolve) => replica.claims.wait(claim, () => resolve(this.recall(request, epoch, waits))));
    if (!replica.raisePromises(request.slots, request.version))
      return new Failed('this replica cannot promise that ballot yet');
    let isTrusted = true;
    for (const { from, end } of request.slots) {
      for (let slot = from; slot < end; slot++) if (!replica.recall.votes(slot)) isTrusted = false;
    }
    if (!request.floors) return encodeRaised(isTrusted);
    const floors = request.slots.flatMap(({ from, end }) => [...this.state.floors.subarray(from, end)]);
    return encodeRaised(isTrusted, floors);
  }

  /**
   * Tells a recovering replica which journals are open here. Returns the encoded home slots of the leases on these
   * slots, and of all wide leases.
   */
  private async openJournals(slots: readonly SlotRange[]): Promise<Uint8Array> {
    const { journals } = this.replica;
    // `stillness` loads the slots' journals, and waits for the pending entries up to a timestamp. No entry is as old as
    // -1, so this call only loads the journals.
    await journals.stillness(slots, -1);
    const isAsked = (home: number): boolean => slots.some(({ from, end }) => from <= home && home < end);
    const homes = journals.opened.map(({ home }) => home);
    return encodeHomes(homes.filter((home) => isAsked(home) || (journals.isWide(home) && !journals.isCovered(home))));
  }

  /**
   * Answers LIST. `isRecall` means that a recovering peer is asking, and the method then also answers for slots that
   * this node is recovering.
   */
  async list(request: ListRequest, epoch: number, isRecall = false, waits = true): Promise<RowList | Failed> {
    const refusal = this.refusalOf(request.slots, epoch, isRecall);
    if (refusal !== undefined) return refusal;
    if (!isRecall) await this.replica.claims.whenReadable();
    const isSettled = !waits || (await this.replica.journals.stillness(request.slots));
    if (!isSettled) return new Failed('a journal entry is still pending');
    if (this.lists >= MAX_LISTS) return new Failed('too many LIST requests are in progress');
    this.lists++;
    let list: RowList;
    const sequence = this.store.lastSequence;
    try {
      list = await listRows({ store: this.store, state: this.state, timers: this.timers }, request);
    } finally {
      this.lists--;
    }
    await new Promise<void>((resolve) => this.replica.whenDurable(sequence, resolve));
    // Check again: if a slot has moved away during the scan, some of its rows may have been deleted here.
    return this.refusalOf(request.slots, epoch, isRecall) ?? list;
  }

  /** Returns the number of live local rows in each of the requested slots. */
  private countRows(request: CountRequest): number[] {
    const { counts } = this.state;
    const databases = request.database === ANY_DATABASE ? counts.databases : [request.database];
    const reply: number[] = [];
    for (const { from, end } of request.slots) {
      for (let slot = from; slot < end; slot++) {
        let count = 0;
        for (const database of databases) count += counts.inSlot(database, slot);
        reply.push(count);
      }
    }
    return reply;
  }
}
