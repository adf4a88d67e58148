/**
 * `kvorum backup --server`: all nodes at one moment.
 *
 * ```
 * who is there ─► flush, while writes go on ─► one moment (moment.ts) ─► copy node by node (copy-tables.ts)
 *              ─► is a majority of the replicas of each slot in it? ─► the list, last ─► tell the nodes ─► old ones go
 * ```
 */

import { bytesText } from '../../util/bytes.ts';
import { decodeTopology } from '../../cluster/topology-codec.ts';
import type { Topology } from '../../cluster/topology.ts';
import { monotonicMs, sleep, type Clock, type Network, type Timer, type Timers, messageOf } from '../../env/env.ts';
import { type Answer, type Login } from '../ask-server.ts';
import { type Address, addressIn } from '../address.ts';
import { fieldsIn, type Member, membersIn, numberIn } from '../status/node-facts.ts';
import { counted, type ToolParts } from '../tool.ts';
import { type BackupList, backupNamesIn, bytesOfList, listFile, newBackupName, writeList } from './backup-list.ts';
import { type CopiedNode, TableCopy } from './copy-tables.ts';
import { flushInTurns, letGo, type Taken, takeMoment } from './moment.ts';
import { type ConnectionParts, NodeError, NodeConnection } from './node-connection.ts';
import type { OpenPlace } from './open-place.ts';
import { type BackupPlace, TABLES } from './place.ts';
import { keepNewest } from './retention.ts';
import { slotsText, unsureSlots } from './slot-cover.ts';
import { tablesOf, type TakenTables } from './taken-tables.ts';

/** Tables that compaction is about to replace would be copied for nothing, so it gets this long to finish. */
const QUIET_MS = 15_000;
const QUIET_POLL_MS = 100;

/** Nodes release tables that are not asked for within a minute (features/backups/backups.ts). */
const KEEP_MS = 10_000;

/** How long the others may take to notice that a node is dead, and how often they are asked. */
const NOTICE_MS = 30_000;
const NOTICE_POLL_MS = 1_000;

export interface ClusterBackupParts extends ToolParts {
  readonly network: Network;
  readonly timers: Timers;
  readonly clock: Clock;
}

export interface ClusterBackupOptions extends OpenPlace {
  readonly parts: ClusterBackupParts;
  /** Nodes of the cluster: the first one that answers names the others. */
  readonly at: readonly Address[];
  readonly login: Login;
  /** Older backups than so many are removed, if any. */
  readonly keep: number | undefined;
  /** Whether a backup is made that may lack the newest writes of some slots, or damaged keys. */
  readonly force: boolean;
  /** Bytes a second; 0: no limit. */
  readonly rate: number;
}

export async function backupCluster(options: ClusterBackupOptions): Promise<void> {
  const { parts, place, force } = options;
  // A place that cannot be read should not cost clients a pause.
  await backupNamesIn(place);
  const { connections, members } = await connectionsToAll(options);
  let keeping: Timer | undefined;
  try {
    parts.print(`${counted(connections.length, 'node')}: ${connections.map(({ address }) => address).join(', ')}`);
    await flushInTurns(connections);
    await Promise.all(connections.map((connection) => awaitQuiet(connection, parts.timers)));
    const moment = await takeMoment(connections, parts);
    parts.print(`the backup's point in time is fixed; writes were paused for ${moment.heldMs.toFixed(1)} ms`);
    keeping = keepAll(moment.taken, parts.timers);
    let nodes: TakenTables[];
    try {
      nodes = await Promise.all(moment.taken.map(tablesOf));
    } catch (error) {
      await letGo(moment.taken);
      throw error;
    }
    const topology = newestTopology(nodes);
    const strangers = (topology?.members ?? []).filter(({ identity }) => !nodes.some(({ node }) => node === identity));
    if (strangers.some(({ identity }) => !members.has(identity))) {
      await letGo(moment.taken);
      throw new Error("a node joined during the backup, and its clients' writes were not paused: try again");
    }
    const copy = new TableCopy({ ...parts, rate: options.rate, salvages: force }, place);
    const copied = await copy.run(nodes);
    if (copied.length === 0) throw new Error('no node could be copied');
    for (const { connection, mayLackWrites, policies, features } of nodes) {
      // A standalone node switches this feature on with its first policy.
      if (topology === undefined && policies === undefined && features.includes('linked')) {
        const advice = 'save the reply of KV.POLICY LIST, or upgrade the server';
        parts.print(
          `THIS BACKUP LACKS THE POLICIES: the release of ${connection.address} does not report them; ${advice}`,
        );
      }
      if (mayLackWrites)
        parts.print(`${connection.address} is still recovering writes that it may have lost in a crash`);
    }
    const unsure = unsureSlots(topology, copied);
    if (unsure.length > 0) {
      const lacking = topology === undefined ? 'the damaged keys' : 'a majority of the replicas';
      const what = `the backup lacks ${lacking} of ${counted(unsure.length, 'slot')}: ${slotsText(unsure)}`;
      if (!force)
        throw new Error(`${what}; --force makes the backup anyway, but it may lack the newest writes to these slots`);
      parts.print(`THIS BACKUP IS NOT COMPLETE: ${what}`);
    }
    const list = listOf({ copied, topology: topologyBytes(nodes), moment, sentBytes: copy.sentBytes, unsure });
    const name = newBackupName(moment.atMs, await backupNamesIn(place));
    await options.confirmKeyring();
    await writeList(place, name, list);
    await refuseWhatWasRemoved(place, name, list);
    parts.print(`backup ${name} in ${place.name}: ${bytesText(bytesOfList(list))}, ${bytesText(copy.sentBytes)} sent`);
    if (unsure.length === 0) await tellAll(connections, moment.atMs, parts.print);
    if (options.keep !== undefined) await keepNewest(options, options.keep, parts.print);
  } finally {
    keeping?.cancel();
    for (const connection of connections) connection.close();
  }
}

/** Until they are copied. */
export function keepAll(taken: readonly Taken[], timers: Timers): Timer {
  return timers.every(KEEP_MS, () => {
    // A node that does not answer is noticed when it is copied.
    for (const { connection, name } of taken) connection.call('KV.BACKUP', 'KEEP', name).catch(() => undefined);
  });
}

interface Nodes {
  readonly connections: readonly NodeConnection[];
  /** Identities of all members, whether they live or not. */
  readonly members: ReadonlySet<string>;
}

/** Links to all members that live, each of which has answered. Rejects if one lives but cannot be reached from here. */
async function connectionsToAll(options: ClusterBackupOptions): Promise<Nodes> {
  const { parts, login, force } = options;
  const { first, members } = await firstToAnswer(options);
  if (members.length === 0) {
    try {
      await refuseNotJoined(first);
      await refuseOlder(first);
    } catch (error) {
      first.close();
      throw error;
    }
    return { connections: [first], members: new Set() };
  }
  const connections: NodeConnection[] = [];
  try {
    for (const member of members) {
      const connection = new NodeConnection(parts, addressIn(member.address), login);
      connections.push(connection);
      const gone = isGone(member) ? member.status : await whyGone({ parts, first, connection, member, force });
      if (gone === undefined) continue;
      parts.print(`${member.address} is ${gone}: skipping it`);
      connections.pop();
      connection.close();
    }
  } catch (error) {
    for (const connection of connections) connection.close();
    throw error;
  } finally {
    first.close();
  }
  return { connections, members: new Set(members.map(({ id }) => id)) };
}

/** A standalone server has no members. The caller closes the connection. */
export async function firstToAnswer({
  parts,
  at,
  login,
}: Pick<ClusterBackupOptions, 'at' | 'login'> & { readonly parts: ConnectionParts }): Promise<{
  first: NodeConnection;
  members: readonly Member[];
}> {
  const silent: string[] = [];
  for (const address of at) {
    const first = new NodeConnection(parts, address, login);
    try {
      return { first, members: membersIn(await first.call('KV.MEMBERS').catch(whenAlone), login.tls !== undefined) };
    } catch (error) {
      first.close();
      if (error instanceof NodeError && error.isAnswer) throw error;
      silent.push(messageOf(error));
    }
  }
  throw new Error(silent.join('\n'));
}

function isGone({ status }: Member): boolean {
  return status === 'dead' || status === 'left';
}

/**
 * Asks whether the node is there. Returns undefined if it is. One that has just died may still be alive to the others,
 * who get some time to notice. Rejects if it lives, or will not take part.
 */
async function whyGone(asked: {
  readonly parts: ClusterBackupParts;
  readonly first: NodeConnection;
  readonly connection: NodeConnection;
  readonly member: Member;
  readonly force: boolean;
}): Promise<string | undefined> {
  const { parts, first, connection, member, force } = asked;
  const startMs = monotonicMs(parts.clock);
  for (;;) {
    try {
      await refuseOlder(connection);
      return undefined;
    } catch (error) {
      if (error instanceof NodeError && error.isAnswer) throw error;
      const now = membersIn(await first.call('KV.MEMBERS')).find(({ id }) => id === member.id);
      if (now === undefined) return 'forgotten';
      if (isGone(now)) return now.status;
      if (monotonicMs(parts.clock) - startMs >= NOTICE_MS) {
        if (force) return "unreachable, and its clients' writes are not paused";
        throw explained(error, now);
      }
    }
    await sleep(parts.timers, NOTICE_POLL_MS);
  }
}

/** A node that is alone refuses KV.MEMBERS. */
function whenAlone(error: unknown): Answer {
  if (error instanceof NodeError && error.isAnswer && !/NOAUTH|WRONGPASS|NOPERM/.test(error.message)) return '';
  throw error;
}

function explained(error: unknown, { status }: Member): Error {
  const why = `the other nodes report it as ${status}, and its clients' writes must be paused briefly`;
  return new Error(`${messageOf(error)}; ${why}`, { cause: error });
}

/** A node that has not joined has no members either, and its backup would be an empty one that looks complete. */
async function refuseNotJoined(connection: NodeConnection): Promise<void> {
  if (fieldsIn(await connection.call('CLUSTER', 'INFO').catch(whenAlone)).get('cluster_state') !== 'fail') return;
  throw new NodeError(connection.address, 'it has not joined its cluster: specify a member', true);
}

/** Also the first question to a node: whether it answers, and lets this tool in. */
async function refuseOlder(connection: NodeConnection): Promise<void> {
  try {
    await connection.call('KV.BACKUP', 'RELEASE');
  } catch (error) {
    if (!(error instanceof NodeError && /unknown command/i.test(error.message))) throw error;
    throw new NodeError(connection.address, 'it runs an older release without cluster backups: upgrade it', true);
  }
}

/** Waits until compaction has nothing urgent to do. */
async function awaitQuiet(connection: NodeConnection, timers: Timers): Promise<void> {
  for (let waitedMs = 0; waitedMs < QUIET_MS; waitedMs += QUIET_POLL_MS) {
    if (numberIn(fieldsIn(await connection.call('INFO', 'engine')), 'compaction_running') === 0) return;
    await sleep(timers, QUIET_POLL_MS);
  }
}

function newestTopology(nodes: readonly TakenTables[]): Topology | undefined {
  const bytes = topologyBytes(nodes);
  return bytes === undefined ? undefined : decodeTopology(bytes);
}

function topologyBytes(nodes: readonly TakenTables[]): Uint8Array | undefined {
  const documents = nodes.flatMap(({ topology }) => topology ?? []);
  return documents.sort((a, b) => decodeTopology(b).epoch - decodeTopology(a).epoch)[0];
}

function listOf(made: {
  readonly copied: readonly CopiedNode[];
  readonly topology: Uint8Array | undefined;
  readonly moment: { readonly atMs: number; readonly heldMs: number };
  readonly sentBytes: number;
  readonly unsure: readonly number[];
}): BackupList {
  const { copied, topology, moment, sentBytes, unsure } = made;
  return {
    moment: moment.atMs,
    heldMs: moment.heldMs,
    sentBytes,
    unsureSlots: unsure.length,
    nodes: copied.map(({ from, tables, omissions }) => {
      const { node, version, clockCeiling, features, keepsRedisRule, connection } = from;
      return {
        node,
        address: connection.address,
        version,
        clockCeiling,
        tables,
        features,
        keepsRedisRule,
        omitted: omissions?.notes,
      };
    }),
    ...(topology === undefined
      ? { policies: copied[0]?.from.policies ?? [] }
      : { topology: Buffer.from(topology).toString('base64') }),
  };
}

/** Another backup with --keep may have removed a table that was not copied again. */
async function refuseWhatWasRemoved(place: BackupPlace, name: string, list: BackupList): Promise<void> {
  const there = await place.list(TABLES);
  if (list.nodes.every(({ tables }) => tables.every(({ file }) => there.has(file)))) return;
  await place.remove(listFile(name));
  throw new Error(
    `another backup to ${place.name} has removed tables in the meantime: try again, and run one backup at a time`,
  );
}

async function tellAll(
  connections: readonly NodeConnection[],
  momentMs: number,
  print: (line: string) => void,
): Promise<void> {
  const told = await Promise.allSettled(
    connections.map((connection) => connection.call('KV.BACKUP', 'DONE', String(momentMs))),
  );
  for (const each of told)
    if (each.status === 'rejected') print(`failed to record this backup on a node: ${messageOf(each.reason)}`);
}
