/** Whether all replicas of a slot hold the same rows, and what the nodes say of that themselves. */

import { must } from '../../../src/util/assert.ts';
import type { MemberId } from '../../../src/cluster/member.ts';
import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import type { Topology } from '../../../src/cluster/topology.ts';
import type { Node } from '../../../src/node/node.ts';
import { ANY_DATABASE } from '../../../src/repl/replica/slot-list.ts';
import { type RowName, slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { versionText, type Version } from '../../../src/keyspace/versions/version.ts';
import { RowHasher, SLOT_WORDS } from '../../../src/repl/replica/hash-trees.ts';
import { Head } from '../../../src/keyspace/rows/head.ts';
import { memberOf, topologyOf, partsOf } from './inside.ts';
import { Failed } from '../../../src/cluster/rpc.ts';
import { replicaEndpointModule } from '../../../src/wiring/replica-endpoint.ts';
import { repairOf } from './inside-repair.ts';
import { wrongEntries } from '../../keyspace/order/order-checks.ts';
import { counterOf } from '../../support/counters.ts';

const PAGE_ROWS = 4_096;

/** Differences told; more of them say no more. */
const SHOWN = 5;

/** What INFO says of rows that replicas lack, by node; undefined: none does. */
export function rowsToCopy(nodes: readonly Node[]): string | undefined {
  const left = nodes.flatMap((node) => {
    const metrics = node.server.repair?.metrics() ?? {};
    const told = ['rowsToCopy', 'slotsToCompare', 'hintsWaiting'].filter((name) => metrics[name] !== 0);
    return told.map((name) => `${memberOf(node)}: ${name} ${metrics[name]}`);
  });
  return left.length === 0 ? undefined : left.join(', ');
}

/** Rows that the product has brought to replicas that lacked them. */
export function rowsBrought(nodes: readonly Node[]): number {
  return nodes.reduce((sum, node) => sum + counterOf(node.server.repair?.metrics(), 'rowsBrought'), 0);
}

/**
 * Rows, tombstones and those of the system included, of which the replicas do not all have the same version, as text.
 * Requires: no slot moves, and somebody drives the loop.
 */
export async function differingRows(nodes: readonly Node[]): Promise<string[]> {
  const topology = must(topologyOf(must(nodes[0], 'a node')), 'a cluster');
  const held = new Map<MemberId, ReadonlyMap<RowName, Version>>();
  const differing: string[] = [];
  for (const node of nodes) {
    const rows = await rowsOf(node, topology);
    held.set(memberOf(node), rows);
    differing.push(...wrongTrees(node, rows));
    differing.push(...(await wrongEntries(node.server.keyspace)).slice(0, SHOWN));
  }
  const names = new Set([...held.values()].flatMap((rows) => [...rows.keys()]));
  for (const name of names) {
    const { current } = must(topology.slots[slotOfRow(name)], 'a slot').replicas;
    const versions = current.map((id) => {
      const version = held.get(id)?.get(name);
      return version === undefined ? 'nothing' : versionText(version);
    });
    if (new Set(versions).size === 1) continue;
    if (differing.length < SHOWN) differing.push(`${JSON.stringify(name)}: ${versions.join(' | ')}`);
  }
  return differing;
}

/** Slots whose leaves are not those of the rows that the node lists, as text. */
function wrongTrees(node: Node, rows: ReadonlyMap<RowName, Version>): string[] {
  const repair = repairOf({ node });
  const expected = new Map<number, RowHasher>();
  const head = new Head();
  for (const [name, version] of rows) {
    const slot = slotOfRow(name);
    let hasher = expected.get(slot);
    if (hasher === undefined) expected.set(slot, (hasher = new RowHasher(new Uint32Array(SLOT_WORDS))));
    head.stamp = version.stamp;
    head.actor = version.actor;
    hasher.toggle(Buffer.from(name, 'latin1'), 0, name.length, head, 0);
  }
  const wrong: string[] = [];
  const nothing = new Uint32Array(SLOT_WORDS);
  for (let slot = 0; slot < SLOT_COUNT && wrong.length < SHOWN; slot++) {
    if (!repair.trees.isKnown(slot)) continue;
    const leaves = repair.trees.leaves(slot);
    const rowsLeaves = expected.get(slot)?.words ?? nothing;
    if (leaves.some((word, i) => word !== rowsLeaves[i]))
      wrong.push(`the hash tree of ${memberOf(node)} is wrong in slot ${slot}`);
  }
  return wrong;
}

/** The versions of all rows in the slots that the node owns. */
async function rowsOf(node: Node, { slots, epoch }: Topology): Promise<ReadonlyMap<RowName, Version>> {
  const { endpoint } = partsOf(node, replicaEndpointModule);
  const self = memberOf(node);
  const rows = new Map<RowName, Version>();
  for (let from = 0; from < SLOT_COUNT;) {
    const isOwned = (slot: number): boolean => slots[slot]?.replicas.current.includes(self) === true;
    let end = from + 1;
    while (end < SLOT_COUNT && isOwned(end) === isOwned(from)) end++;
    let after: RowName | undefined;
    let isComplete = !isOwned(from);
    while (!isComplete) {
      const request = { slots: [{ from, end }], database: ANY_DATABASE, deleted: true, limit: PAGE_ROWS, after };
      const page = await endpoint.queries.list(request, epoch);
      if (page instanceof Failed) throw new Error(`${self} does not list its slots: ${page.reason}`);
      for (const { name, version } of page.rows) rows.set(name, version);
      after = page.rows.at(-1)?.name;
      isComplete = page.complete;
    }
    from = end;
  }
  return rows;
}
