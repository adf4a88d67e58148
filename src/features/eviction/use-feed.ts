/**
 * Tells the replicas of a key that a client of this node has used it, since any of them may choose it for eviction.
 * The notice KEY_USES is a list of u32 BE hashes (key-uses.ts). A lost notice only makes its keys look colder.
 */

import { ByteReader, ByteWriter } from '../../util/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import { byMachine } from '../../cluster/machines.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Timer, Timers } from '../../env/env.ts';
import type { Peers } from '../../cluster/peers.ts';
import { notice } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

/** How long uses are collected. It is short compared with the time that an unused key stays in a cache. */
const DELAY_MS = 20;

/** A notice of this size is sent at once. */
const MAX_NOTICE_BYTES = 32 * 1024;

export const KEY_USES = notice({
  name: 'KEY_USES',
  number: 118,
  since: '9acbb08',
  needs: 'eviction',
  route: "client's node → replicas",
  purpose: 'report the keys that clients have used',
  request: wire.rest,
});

export interface UseFeedDeps {
  readonly timers: Pick<Timers, 'after'>;
  readonly view: ClusterView;
  readonly peers: Pick<Peers, 'tell'>;
}

export class UseFeed {
  private readonly deps: UseFeedDeps;
  private readonly notices = new Map<MemberId, ByteWriter>();
  /** The shards of this machine, and the list of members in which they were found. */
  private shards: { readonly of: unknown; readonly ids: readonly MemberId[] } = { of: undefined, ids: [] };
  private timer: Timer | undefined = undefined;

  constructor(deps: UseFeedDeps) {
    this.deps = deps;
  }

  /** Returns whether this node stores the key too. */
  add(slot: number, hash: number): boolean {
    const { view } = this.deps;
    if (!view.isShared) return true;
    const { current, incoming } = view.replicas(slot);
    for (const member of current) this.addFor(member, hash);
    for (const member of incoming) if (!current.includes(member)) this.addFor(member, hash);
    return current.includes(view.self) || incoming.includes(view.self);
  }

  /** Tells the other shards of this machine, any of which may be asked for OBJECT FREQ. */
  addForMachine(hash: number): void {
    const { topology, self } = this.deps.view;
    if (this.shards.of !== topology?.members) {
      const machine = [...byMachine(topology?.members ?? []).values()].find((all) => all.some(({ id }) => id === self));
      this.shards = { of: topology?.members, ids: machine?.map(({ id }) => id) ?? [] };
    }
    for (const member of this.shards.ids) this.addFor(member, hash);
  }

  close(): void {
    this.timer?.cancel();
  }

  private addFor(member: MemberId, hash: number): void {
    const { deps, notices } = this;
    if (member === deps.view.self) return;
    let uses = notices.get(member);
    if (uses === undefined) notices.set(member, (uses = new ByteWriter()));
    if (uses.u32(hash >>> 0).length >= MAX_NOTICE_BYTES) this.send(member, uses);
    this.timer ??= deps.timers.after(DELAY_MS, () => this.sendAll());
  }

  private sendAll(): void {
    this.timer = undefined;
    for (const [member, uses] of this.notices) this.send(member, uses);
  }

  private send(member: MemberId, uses: ByteWriter): void {
    this.notices.delete(member);
    if (this.deps.view.supports(member, 'eviction')) this.deps.peers.tell(member, KEY_USES, uses.finish());
  }
}

/** Calls `use` with each hash of a notice. Throws `DamagedError`. */
export function readUses(payload: Uint8Array, use: (hash: number) => void): void {
  for (const reader = new ByteReader(payload); reader.left > 0;) use(reader.u32() | 0);
}
