/** Shows the shards of a machine (docs/shards.md) as one server, and says what is wrong with such a machine. */

import { groupBy, maxOf } from '../../util/arrays.ts';
import { counted } from '../tool.ts';
import { clusterTool, type Finding, problem } from './finding.ts';
import { hasSuccessor, isThere, keysIn, type NodeFacts, numberIn } from './node-facts.ts';

/** The fields of INFO that the table of `kvorum status` adds up. */
const SUMMED = ['tables_bytes', 'wal_bytes', 'used_memory_rss', 'instantaneous_ops_per_sec', 'connected_clients'];

/** Returns the nodes of each machine. */
export function machinesIn(nodes: readonly NodeFacts[]): NodeFacts[][] {
  return [...groupBy(nodes, (node) => node.member?.machine?.id ?? node).values()];
}

/** Returns facts that stand for all these shards in the table. Their state is that of `shown`. */
export function asOneNode(shards: readonly NodeFacts[], shown: NodeFacts): NodeFacts {
  const { member } = shown;
  if (member?.machine === undefined) return shown;
  const sum = (of: (shard: NodeFacts) => number): number => shards.reduce((total, shard) => total + of(shard), 0);
  const answering = shards.find(({ info }) => info.size > 0);
  const info = new Map([...(answering?.info ?? [])].filter(([name]) => !/^db\d+$/.test(name)));
  if (answering !== undefined) {
    for (const name of SUMMED) info.set(name, String(sum((shard) => numberIn(shard.info, name))));
    info.set('db0', `keys=${sum((shard) => keysIn(shard.info))}`);
  }
  const slotsShare = sum((shard) => shard.member?.slotsShare ?? 0);
  return { ...shown, address: member.machine.address, info, member: { ...member, slotsShare } };
}

/** Returns how many machines and shards there are, or how many nodes if no machine has shards. */
export function sizeText(nodes: readonly NodeFacts[]): string {
  const machines = machinesIn(nodes);
  if (maxOf(machines.map(({ length }) => length)) === 1) return counted(nodes.length, 'node');
  return `${counted(machines.length, 'machine')} with ${counted(nodes.length, 'shard')}`;
}

/** Whether the node is a shard that does not run. `ofMachines` reports these. */
export function isShardDown(node: NodeFacts, nodes: readonly NodeFacts[]): boolean {
  const isAbsent = node.contact === 'absent' || node.contact === 'replaced';
  return node.member?.machine !== undefined && isAbsent && !isThere(node) && !hasSuccessor(node, nodes);
}

export function ofMachines(nodes: readonly NodeFacts[], asked: NodeFacts | undefined): Finding[] {
  return machinesIn(nodes).flatMap((shards) => {
    const down = shards.filter((shard) => isShardDown(shard, nodes));
    const address = down[0]?.member?.machine?.address;
    if (address === undefined) return [];
    if (down.length < shards.length) {
      const what = `${address} runs only ${shards.length - down.length} of its ${shards.length} shards`;
      return [problem(what, 'its supervisor keeps restarting the others; its log says why they end')];
    }
    const what = `${address} ${down.every(({ member }) => member?.status === 'left') ? 'was stopped' : 'is down'}`;
    return [
      problem(
        what,
        `start it again; if its disk is lost, start a new machine and run ${clusterTool('replace', `${address} NEW`, asked)}`,
      ),
    ];
  });
}
