/**
 * Compares this node's linked rows with one peer (trees.ts), and marks those that the peer may lack. The sender does the
 * rest, and the peer does the same in the other direction. That fills a new centre, and spreads what a lost centre had
 * sent to only some of its peers.
 *
 * The floor waits for the pass that begins each generation (floor-core.ts). Every replica makes that one, because any
 * single replica may lack a row. The periodic pass finds differences without a known cause, and only coordinators make it.
 */

import { retryMs } from '../background/retry.ts';
import { ByteWriter } from '../util/byte-cursor.ts';
import { SLOT_COUNT } from '../schema/slot.ts';
import { messageOf, monotonicMs, sleep, tickEnd } from '../env/env.ts';
import { hasCuts, linkHeaderOf } from '../keyspace/linked/link-header.ts';
import { isLinkable } from '../keyspace/linked/linked-keys.ts';
import type { CentreId } from '../keyspace/rows/centre.ts';
import type { Head } from '../keyspace/rows/head.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import { LEAVES, RowHasher } from '../repl/replica/hash-trees.ts';
import { latin1 } from '../util/bytes.ts';
import type { Channel } from './channel.ts';
import type { LinkDeps } from './link-deps.ts';
import { callKind } from './messages.ts';
import type { PeerConnection } from './peer-connection.ts';
import {
  leavesOf,
  readDifferences,
  type RowDigest,
  type SlotLeaves,
  TREE_TIMEOUT_MS,
  type TreeItem,
  visitSlot,
  writeQuestion,
} from './trees.ts';

/** One question covers slots until they have this many rows, and at most this many slots. */
const STEP_ROWS = 20_000;
const STEP_SLOTS = 2_048;

/** The rows in one question, and the rows that are marked at a time. */
const PAGE_ROWS = 2_048;
const MARKED_AT_ONCE = 128;

const JOBS = {
  required: { name: 'link-comparison' },
  periodic: { name: 'link-comparison-periodic', priority: 'low' },
} as const;

/** A pass reports its work to the background budget in steps of this length. */
const WORK_MS = 0.5;

/** A generation does not settle while a node is down. After this long, a periodic pass spreads the rows all the same. */
const UNSETTLED_MS = 3_000;

const ALL_LEAVES = 2 ** LEAVES - 1;

interface Pass {
  readonly kind: 'required' | 'periodic';
  readonly generation: number;
  /** A slot that moves during a pass may escape it, so a pass counts only for the topology in which it began. */
  readonly epoch: number;
  nextSlot: number;
}

/** The digest of a row that is sent whatever the peer has. */
const ALWAYS = -1;

export class Comparison {
  private readonly deps: LinkDeps;
  private readonly peer: CentreId;
  private readonly connection: PeerConnection;
  private pass: Pass | undefined = undefined;
  private lastRequired: Pass | undefined = undefined;
  private generation = 0;
  /** When a pass begins although the generation has not settled. */
  private earlyMs = Infinity;
  private endedMs: number;
  private restedMs = 0;
  private isWorking = false;
  private markedRows = 0;

  constructor(deps: LinkDeps, peer: CentreId, connection: PeerConnection) {
    this.deps = deps;
    this.peer = peer;
    this.connection = connection;
    this.endedMs = this.nowMs();
  }

  /** Whether a pass is running, or the floor waits for one. */
  get isPending(): boolean {
    const { records, greetings } = this.deps;
    if (this.pass !== undefined || records.known === undefined) return true;
    const { policies, progress } = records.known;
    // New policies begin their generation only with the next round.
    if (policies !== greetings.policies) return true;
    return progress.compared < progress.generation && !this.hasCompared(progress.generation);
  }

  hasCompared(generation: number): boolean {
    return this.lastRequired?.generation === generation && this.lastRequired.epoch === this.deps.site.epoch;
  }

  /** Begins or continues a pass if one is due. To be called periodically. */
  poll(): void {
    if (this.isWorking) return;
    this.pass = this.duePass();
    if (this.pass !== undefined && this.connection.state === 'up') void this.work(this.pass);
  }

  private duePass(): Pass | undefined {
    const { records, site, server } = this.deps;
    if (records.known === undefined) return undefined;
    const { generation, settled, compared } = records.known.progress;
    const nowMs = this.nowMs();
    if (generation !== this.generation) this.earlyMs = nowMs + UNSETTLED_MS;
    this.generation = generation;
    const isRequired = settled === generation && compared < generation && !this.hasCompared(generation);
    const kind = isRequired ? 'required' : 'periodic';
    if (this.pass?.generation === generation && this.pass.kind === kind) return this.pass;
    const intervalMs = 1000 * server.config.get('link-compare-interval') || Infinity;
    const isEarly = settled < generation && nowMs >= this.earlyMs;
    if (!isRequired && !isEarly && nowMs - this.endedMs < intervalMs) return undefined;
    this.earlyMs = Infinity;
    return { kind, generation, epoch: site.epoch, nextSlot: 0 };
  }

  private async work(pass: Pass): Promise<void> {
    const { records, server } = this.deps;
    const { connection } = this;
    const isWanted = (): boolean => connection.state === 'up' && records.known?.progress.generation === pass.generation;
    let channel: Channel | undefined;
    this.isWorking = true;
    try {
      channel = await connection.open();
      channel.silenceMs = TREE_TIMEOUT_MS;
      while (pass.nextSlot < SLOT_COUNT && isWanted()) await this.step(pass, channel);
      if (pass.nextSlot === SLOT_COUNT) this.finish(pass);
    } catch (error) {
      server.env.log.debug('a comparison with a linked centre was interrupted', { reason: messageOf(error) });
      await sleep(server.env.timers, retryMs.OUTAGE);
    } finally {
      if (channel !== undefined) connection.release(channel);
      this.isWorking = false;
    }
  }

  private finish(pass: Pass): void {
    if (pass.kind === 'required') this.lastRequired = pass;
    if (this.markedRows > 0) {
      this.deps.server.env.log.info('a comparison has found keys to send to a linked centre', {
        keys: this.markedRows,
      });
    }
    this.markedRows = 0;
    this.pass = undefined;
    this.endedMs = this.nowMs();
  }

  /** Compares the next slots. If it fails, they are compared again. */
  private async step(pass: Pass, channel: Channel): Promise<void> {
    const asked: SlotLeaves[] = [];
    const withForced = new Set<number>();
    let slot = pass.nextSlot;
    for (let rows = 0; slot < SLOT_COUNT && rows < STEP_ROWS && asked.length < STEP_SLOTS; slot++) {
      if (!this.covers(pass, slot)) continue;
      const found = { rows: 0, isLinked: false, isForced: false };
      const words = await leavesOf(this.deps, slot, (key, head) => {
        found.rows++;
        const digest = this.digestOf(pass, key, head);
        found.isLinked ||= digest !== undefined;
        found.isForced ||= digest === ALWAYS;
      });
      rows += found.rows;
      if (found.isLinked) asked.push({ slot, words });
      if (found.isForced) withForced.add(slot);
      await this.rest(pass);
    }
    const differences = await this.ask(channel, asked);
    const listed: RowDigest[] = [];
    for (const [i, each] of asked.entries()) {
      const leaves = withForced.has(each.slot) ? ALL_LEAVES : (differences[i] as number);
      if (leaves !== 0) await this.list(pass, channel, { slot: each.slot, leaves }, listed);
    }
    await this.markUnequal(channel, listed);
    pass.nextSlot = slot;
  }

  /** Whether the pass includes the slot. Throws if it does, and this node is still recovering the slot. */
  private covers({ kind }: Pass, slot: number): boolean {
    const { site } = this.deps;
    if (!site.stores(slot) || (kind === 'periodic' && site.coordinatorOf(slot) !== site.self)) return false;
    if (!site.owns(slot)) throw new Error('this node is recovering a slot');
    return true;
  }

  /** Returns undefined for a row that is not linked. */
  private digestOf({ kind }: Pass, key: Uint8Array, head: Head): number | undefined {
    const { linkedKeys } = this.deps.server.keyspace;
    const header = linkHeaderOf(head);
    // A key that was written before its policy has no digest yet. Marking it converts it.
    if (header === undefined) return linkedKeys.covers(key, key.length) && isLinkable(head) ? ALWAYS : undefined;
    // The digest of a collection that is being converted covers only a part of it.
    if (header.adoptedAt !== 0) return ALWAYS;
    // Digests leave out cuts. If a cut reached only this centre, a third one could meanwhile send the entry to a peer
    // that had neither, and so looked equal.
    return kind === 'required' && hasCuts(head) ? ALWAYS : header.digest;
  }

  /** Adds the linked rows of some leaves to `listed`, which is compared and emptied whenever it is full. */
  private async list(
    pass: Pass,
    channel: Channel,
    { slot, leaves }: { readonly slot: number; readonly leaves: number },
    listed: RowDigest[],
  ): Promise<void> {
    const visit = (key: Uint8Array, head: Head): boolean => {
      const isInLeaves = (leaves & (1 << RowHasher.leafOf(key, 0, key.length))) !== 0;
      const digest = isInLeaves ? this.digestOf(pass, key, head) : undefined;
      return digest === undefined || listed.push({ row: latin1(key), digest }) < PAGE_ROWS;
    };
    for (let after: RowName | undefined; ;) {
      await visitSlot(this.deps, slot, visit, after);
      await this.rest(pass);
      if (listed.length < PAGE_ROWS) return;
      after = listed.at(-1)?.row;
      await this.markUnequal(channel, listed.splice(0));
    }
  }

  private async markUnequal(channel: Channel, listed: readonly RowDigest[]): Promise<void> {
    const asked = listed.filter(({ digest }) => digest !== ALWAYS);
    const differences = await this.ask(channel, asked);
    const unequal = [
      ...listed.filter(({ digest }) => digest === ALWAYS),
      ...asked.filter((_, i) => differences[i] !== 0),
    ];
    for (let at = 0; at < unequal.length; at += MARKED_AT_ONCE) {
      const some = unequal.slice(at, at + MARKED_AT_ONCE);
      const marked = await Promise.all(some.map(({ row }) => this.deps.rows.mark(row, this.peer)));
      if (marked.includes(false)) throw new Error('a row could not be marked as unsent');
      this.markedRows += some.length;
      await tickEnd(this.deps.server.env.timers);
    }
  }

  private async ask(channel: Channel, items: readonly TreeItem[]): Promise<number[]> {
    if (items.length === 0) return [];
    const answer = await channel.call(writeQuestion(new ByteWriter().u8(callKind.COMPARE), items).finish());
    this.restedMs = this.nowMs();
    return readDifferences(answer, items.length);
  }

  private async rest({ kind }: Pass): Promise<void> {
    const workedMs = this.nowMs() - this.restedMs;
    if (workedMs < WORK_MS) return;
    await this.deps.server.env.jobs.pace(JOBS[kind], workedMs);
    this.restedMs = this.nowMs();
    if (this.connection.state !== 'up') throw new Error('the link is not up');
  }

  private nowMs(): number {
    return monotonicMs(this.deps.server.env.clock);
  }
}
