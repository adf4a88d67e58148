/**
 * The steps of `kvorum cluster`. The tool keeps no state of its own, and each step may be repeated. The address of a
 * machine with shards stands for all of them.
 *
 * ```
 * PLAN ─▶ PAUSE, CLUSTER MEET for each new node ─▶ APPLY ─▶ RESUME ─▶ STATUS until idle
 *      ─▶ LEAVE until no write is pending, INFO until its WAL is archived, CLUSTER FORGET for each old node
 * ```
 */

import { messageOf, monotonicMs, sleep } from '../../env/env.ts';
import { RemoteError } from '../../migration/remote-server.ts';
import { groupBy } from '../../util/arrays.ts';
import { addressIn } from '../address.ts';
import type { Login } from '../ask-server.ts';
import { mapsIn } from '../status/node-facts.ts';
import type { StatusParts } from '../status/run-status.ts';
import { counted } from '../tool.ts';
import { ClusterClient, type ClusterMember } from './cluster-client.ts';
import { findNodes, type Nodes } from './named-nodes.ts';
import { layoutOf, planIn, planText, ProgressDisplay, type RebalanceStatus, statusIn } from './rebalance-text.ts';

const POLL_MS = 500;
const SHARDS_JOIN_MS = 60_000;

export interface ClusterRequest {
  readonly via: string;
  readonly login: Login;
  /** The nodes to add, to drain, and to give `weight` and `rack`, as the operator has named them. */
  readonly adding: readonly string[];
  readonly draining: readonly string[];
  readonly changing: readonly string[];
  /** Whether the drained nodes are removed afterwards. */
  readonly removes: boolean;
  /** Whether a node is removed without waiting until its WAL is archived. */
  readonly skipsArchive: boolean;
  /** The server checks these four. */
  readonly replicas: string | undefined;
  readonly scatterWidth: string | undefined;
  readonly weight: string | undefined;
  readonly rack: string | undefined;
  readonly limit: number | undefined;
  readonly onlyWaits: boolean;
  readonly isDryRun: boolean;
  readonly waits: boolean;
}

/** Rejects with an error for the operator. */
export async function changeCluster(request: ClusterRequest, parts: StatusParts): Promise<void> {
  const cluster = new ClusterClient(parts, request.login);
  const members = await cluster.membersAt(request.via);
  const nodes = await findNodes(cluster, members, request);
  const staying = members.filter((member) => !nodes.drained.includes(member));
  // The first member is asked at the address that the operator gave, which may differ from the one that it announces.
  const [self, others] = [staying.filter(({ isSelf }) => isSelf), staying.filter(({ isSelf }) => !isSelf)];
  cluster.contacts = [...self.map(() => request.via), ...others.map(({ contact }) => contact)];
  if (cluster.contacts.length === 0) cluster.contacts = [request.via];
  if (request.onlyWaits) {
    await untilBalanced(cluster, parts);
    return;
  }

  for (const { id, address } of nodes.replaced) parts.print(`the cluster has already replaced ${id} at ${address}`);
  const additions = nodes.joining.flatMap(({ address, dataCentre, shards }) =>
    ['ADD', address, 'CENTRE', dataCentre].concat(shards > 1 ? ['SHARDS', String(shards)] : []),
  );
  // The shards of a joining machine get new ids, so an added machine is named by its address.
  const nameOf = (node: ClusterMember): string =>
    node.shards > 1 && nodes.added.includes(node) ? node.address : node.id;
  const planned = changeWords(request, nodes, (node) => (nodes.joining.includes(node) ? node.address : nameOf(node)));
  const plan = planIn(await cluster.call(['KV.REBALANCE', 'PLAN', ...additions, ...planned]));
  parts.print(planText(plan, request.limit ?? (await statusOf(cluster)).limit));
  if (request.isDryRun) {
    parts.print('this was a dry run: nothing has changed');
    return;
  }

  const changes = changeWords(request, nodes, nameOf);
  if (request.limit !== undefined) await cluster.call(['KV.REBALANCE', 'LIMIT', String(request.limit)]);
  await order(cluster, nodes.joining, changes, parts);
  if (!request.waits) return;
  await untilBalanced(cluster, parts);
  if (await isUndone(cluster, changes, nodes.drained))
    throw new Error('the change was cancelled or overridden while the slots were moving');
  if (!request.removes) return;
  if (staying.length === 0) cluster.contacts = request.adding;
  for (const node of nodes.replaced) await forget(cluster, node);
  for (const removed of groupBy(nodes.drained, ({ machine }) => machine).values()) {
    for (const node of removed) {
      const contact = node.isSelf && node.shards === 1 ? request.via : node.contact;
      const takesMore = await untilDelivered(cluster, node, contact, parts);
      if (!request.skipsArchive) await untilArchived(cluster, node, contact, parts);
      await forget(cluster, node);
      if (!takesMore) continue;
      await untilDelivered(cluster, node, contact, parts);
      const advice = 'move its clients to other nodes, and stop it once pending_sibling_keys in its INFO is 0';
      parts.printError(
        `warning: ${node.address} did not accept KV.REBALANCE LEAVE, so it may still take pending writes: ${advice}`,
      );
    }
    const { address, shards } = removed[0] as ClusterMember;
    if (removed.length < shards)
      parts.print(`removed ${counted(removed.length, 'shard')} of ${address} from the cluster`);
    else if (nodes.added.some((node) => node.address === address) || staying.some((node) => node.address === address))
      parts.print(`removed the old member at ${address} from the cluster; the node that runs there now stays`);
    else parts.print(`removed ${address} from the cluster; stop it if it is still running`);
  }
}

/** Returns the arguments of KV.REBALANCE APPLY. */
function changeWords(
  { replicas, scatterWidth, weight, rack }: ClusterRequest,
  { added, joining, drained, replaced, changed }: Nodes,
  nameOf: (node: ClusterMember) => string,
): string[] {
  const words = replicas === undefined ? [] : ['REPLICAS', replicas];
  if (scatterWidth !== undefined) words.push('SCATTER-WIDTH', scatterWidth);
  for (const node of added) {
    // A replacement takes the weight of the old node, unless an earlier run of the command has drained that already.
    const old = drained[0] ?? (joining.includes(node) ? replaced[0] : undefined);
    const inherited = old?.weight || node.weight || 1;
    words.push('WEIGHT', nameOf(node), weight ?? String(inherited), 'RACK', nameOf(node), rack ?? node.rack);
  }
  for (const node of changed) {
    if (weight !== undefined) words.push('WEIGHT', nameOf(node), weight);
    if (rack !== undefined) words.push('RACK', nameOf(node), rack);
  }
  for (const node of drained) words.push('WEIGHT', nameOf(node), '0');
  return words;
}

/** Rebalancing is paused while nodes join, so that one plan covers them all. */
async function order(
  cluster: ClusterClient,
  joining: readonly ClusterMember[],
  changes: readonly string[],
  parts: StatusParts,
): Promise<void> {
  if (joining.length > 0) await cluster.call(['KV.REBALANCE', 'PAUSE']);
  try {
    for (const { address, busAddress } of joining) {
      const { host, port } = addressIn(address);
      await cluster.call(['CLUSTER', 'MEET', host, String(port), String(addressIn(busAddress).port)]);
    }
    for (const node of joining) if (node.shards > 1) await untilShardsJoined(cluster, node, parts);
    if (changes.length > 0) await cluster.call(['KV.REBALANCE', 'APPLY', ...changes]);
  } catch (error) {
    if (joining.length === 0) throw error;
    const advice = 'rebalancing is paused until you repeat the command or run KV.REBALANCE RESUME';
    throw new Error(`${messageOf(error)}; ${advice}`, { cause: error });
  }
  if (changes.length > 0) await cluster.call(['KV.REBALANCE', 'RESUME']);
}

/** Only the first shard of a machine joins by CLUSTER MEET. Its supervisor then starts the others. */
async function untilShardsJoined(
  cluster: ClusterClient,
  first: ClusterMember,
  { clock, timers }: StatusParts,
): Promise<void> {
  const deadlineMs = monotonicMs(clock) + SHARDS_JOIN_MS;
  for (;;) {
    const members = mapsIn(await cluster.call(['KV.MEMBERS']));
    if (members.filter((fields) => fields.get('machine') === first.id).length >= first.shards) return;
    if (monotonicMs(clock) > deadlineMs)
      throw new Error(`not all shards of ${first.address} have joined; its log says why`);
    await sleep(timers, POLL_MS);
  }
}

async function untilBalanced(cluster: ClusterClient, parts: StatusParts): Promise<void> {
  const display = new ProgressDisplay(parts);
  try {
    for (let status = await statusOf(cluster); status.state !== 'idle'; status = await statusOf(cluster)) {
      display.show(status);
      await sleep(parts.timers, POLL_MS);
    }
  } finally {
    display.end();
  }
  parts.print('the cluster is balanced');
}

/** A plan also counts the slots of a gathering, which may begin as soon as the cluster is balanced. */
async function isUndone(
  cluster: ClusterClient,
  changes: readonly string[],
  drained: readonly ClusterMember[],
): Promise<boolean> {
  const wanted = planIn(await cluster.call(['KV.REBALANCE', 'PLAN', ...changes]));
  if (wanted.slots === 0) return false;
  if (layoutOf(wanted) !== layoutOf(planIn(await cluster.call(['KV.REBALANCE', 'PLAN'])))) return true;
  // A plan does not show the weights of single shards.
  const storing = mapsIn(await cluster.call(['KV.MEMBERS'])).filter((fields) => Number(fields.get('weight')) > 0);
  return storing.some((fields) => drained.some(({ id }) => id === fields.get('id')));
}

/**
 * Waits until the node has delivered its pending writes, which are acknowledged and have no other copy. Returns true if
 * it may still take more. The tool asks the node itself, because CLUSTER FORGET cannot if the members do not reach it.
 */
async function untilDelivered(
  cluster: ClusterClient,
  { id, address }: ClusterMember,
  contact: string,
  parts: StatusParts,
): Promise<boolean> {
  for (let isWaiting = false; ; isWaiting = true) {
    const undelivered = await cluster.prepareRemoval(id, contact);
    if (undelivered === undefined) {
      if (isWaiting) throw new Error(`${address} has pending writes and no longer answers: start it again`);
      parts.printError(`warning: ${address} does not answer; if it has pending writes of siblings, they are lost`);
      return false;
    }
    const { keys, takesMore } = undelivered;
    if (keys === 0) return takesMore;
    if (!isWaiting) parts.print(`waiting for ${address} to deliver its pending writes to ${counted(keys, 'key')}`);
    await sleep(parts.timers, POLL_MS);
  }
}

/** The operator will discard the node's directory, with the WAL that it retains for an archiver that is behind. */
async function untilArchived(
  cluster: ClusterClient,
  { id, address }: ClusterMember,
  contact: string,
  { clock, timers, print }: StatusParts,
): Promise<void> {
  const startMs = monotonicMs(clock);
  for (let isWaiting = false; ; isWaiting = true) {
    const waitedMs = monotonicMs(clock) - startMs;
    const lagMs = await cluster.archiveLagMs(id, contact);
    if (lagMs === undefined && isWaiting)
      throw new Error(
        `${address} has WAL that is not archived, and no longer answers: start it again, or pass --skip-archive`,
      );
    if ((lagMs ?? 0) <= waitedMs) return;
    const advice = 'if no archiver is running, start it, run kvorum backup --stop, or repeat this with --skip-archive';
    if (!isWaiting) print(`waiting until the WAL of ${address} is archived; ${advice}`);
    await sleep(timers, POLL_MS);
  }
}

async function statusOf(cluster: ClusterClient): Promise<RebalanceStatus> {
  return statusIn(await cluster.call(['KV.REBALANCE', 'STATUS']));
}

async function forget(cluster: ClusterClient, { id }: Pick<ClusterMember, 'id'>): Promise<void> {
  try {
    await cluster.call(['CLUSTER', 'FORGET', id]);
  } catch (error) {
    // An attempt whose answer was lost may have removed the node.
    if (!(error instanceof RemoteError && error.message.startsWith('ERR Unknown node'))) throw error;
  }
}
