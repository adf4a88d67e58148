/** Makes members, and judges a table of slots. */

import assert from 'node:assert/strict';
import { machineOf } from '../../src/cluster/machines.ts';
import type { Member, MemberId } from '../../src/cluster/member.ts';
import type { SlotTable } from '../../src/cluster/placement.ts';
import { fairShares, rackName } from '../../src/cluster/share.ts';
import { SLOT_COUNT } from '../../src/schema/slot.ts';

/** How many replicas are in `after` but not in `before`: what must be copied. */
export function replicasMoved(before: SlotTable, after: SlotTable): number {
  let moved = 0;
  for (let slot = 0; slot < after.length; slot++) {
    const held = before[slot] ?? [];
    for (const id of after[slot] as readonly MemberId[]) if (!held.includes(id)) moved++;
  }
  return moved;
}

export function member(
  id: number,
  options: { weight?: number; rack?: string; dataCentre?: string; salt?: number } = {},
): Member {
  return {
    id,
    identity: `${(options.salt ?? 0).toString(16)}-${id.toString(16)}`.padStart(40, '0'),
    host: '127.0.0.1',
    port: 7000 + id,
    busPort: 17_000 + id,
    weight: options.weight ?? 1,
    rack: options.rack ?? 'r1',
    dataCentre: options.dataCentre ?? 'dc1',
  };
}

/** Loads as a part of the share; the highest may be one slot above the bound. */
export function checkTable(members: readonly Member[], replicas: number, table: SlotTable, bound: number): void {
  const shares = fairShares(members, replicas);
  const byId = new Map(members.map((each) => [each.id, each]));
  const load = new Map<number, number>();
  assert.equal(table.length, SLOT_COUNT);
  for (const [slot, replicas] of table.entries()) {
    for (const id of replicas) load.set(id, (load.get(id) ?? 0) + 1);
    if (replicas.join() === table[slot - 1]?.join()) continue;
    assert.equal(replicas.length, shares.n, `slot ${slot} has ${replicas.length} owners`);
    const machines = new Set(replicas.map((id) => machineOf(byId.get(id) as Member)));
    assert.equal(machines.size, replicas.length, `slot ${slot} is on a machine twice`);
    const racks = new Map<string, number>();
    const dataCentres = new Map<string, number>();
    for (const id of replicas) {
      const replica = byId.get(id) as Member;
      racks.set(rackName(replica), (racks.get(rackName(replica)) ?? 0) + 1);
      dataCentres.set(replica.dataCentre, (dataCentres.get(replica.dataCentre) ?? 0) + 1);
    }
    for (const [rack, count] of racks)
      assert.ok(count <= (shares.caps.rack.get(rack) as number), `rack of slot ${slot}`);
    for (const [name, count] of dataCentres) assert.ok(count <= (shares.caps.dataCentre.get(name) as number));
  }
  for (const [id, perSlot] of shares.perSlot) {
    const share = perSlot * SLOT_COUNT;
    const has = load.get(id) ?? 0;
    assert.ok(has <= Math.max(share * bound, share + 1), `member ${id} has ${has}, its share is ${share.toFixed(1)}`);
  }
}

/** The highest number of slots a member stands first for, as a part of its share. */
export function highestLeadership(members: readonly Member[], replicas: number, table: SlotTable): number {
  const shares = fairShares(members, replicas);
  const firsts = new Map<number, number>();
  for (const replicas of table) firsts.set(replicas[0] as number, (firsts.get(replicas[0] as number) ?? 0) + 1);
  return Math.max(
    ...[...firsts].map(([id, count]) => (count * shares.n) / ((shares.perSlot.get(id) as number) * SLOT_COUNT)),
  );
}

/** What must move for the shares to become those of `after`: the sum of what the members gain. */
export function leastMoved(before: readonly Member[], after: readonly Member[]): number {
  const old = fairShares(before, 3).perSlot;
  let gained = 0;
  for (const [id, share] of fairShares(after, 3).perSlot) gained += Math.max(0, share - (old.get(id) ?? 0));
  return gained * SLOT_COUNT;
}
