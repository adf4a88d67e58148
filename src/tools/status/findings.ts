/**
 * What is wrong with a cluster, or with a node that is alone, and what to do about it: the judgement of `kvorum status`,
 * a function of the facts.
 */

import { maxOf, pushAll } from '../../util/arrays.ts';
import { bytesText } from '../../util/bytes.ts';
import { HOT_PER_SECOND } from '../../config/hot-keys.ts';
import { counted } from '../tool.ts';
import { ofAccess } from './access.ts';
import { ofArchive } from './archive.ts';
import { ofDetours } from './detours.ts';
import { ofBusExposure } from './bus-exposure.ts';
import { ofCentres } from './centres.ts';
import { ofClocks } from './clocks.ts';
import { ofDeletions } from './deletions.ts';
import { ofOrdering } from './ordering.ts';
import {
  AT_MAXCLIENTS,
  cli,
  clusterTool,
  connectAdvice,
  type Finding,
  MAXCLIENTS_ADVICE,
  notice,
  problem,
} from './finding.ts';
import { ofFollowers, ofGoneFollowers } from './followers.ts';
import { ofFollowing } from './following.ts';
import { ofLinks } from './links.ts';
import { isShardDown, ofMachines } from './machines.ts';
import {
  type ClusterFacts,
  copiesIn,
  hasSuccessor,
  isBusy,
  isLoading,
  isThere,
  keysIn,
  type NodeFacts,
  numberIn,
  type SlowCommand,
  type SlowReader,
} from './node-facts.ts';
import { ofPauses } from './pauses.ts';
import { ofFewCopies, ofLostCopies, ofMoves, ofNotServing, ofUnservedSlots, ofVoters } from './slots.ts';
import { ofUntagged } from './untagged.ts';

/** A disk with less free space than this share of the data may be full after the next compaction. */
const FREE_SHARE = 0.25;
const LEAST_FREE_BYTES = 2 ** 30;

/** A disk that fills within this time is worth a warning. */
const SOON_FULL_SECONDS = 6 * 3_600;

/** Share of the machine's memory from which the operating system may end the process. */
const FULL_MEMORY = 0.9;

/** A key is hot if it has such a share of all commands, and enough of them to matter. */
const HOT_SHARE = 0.2;

/** A command that took this long has held up others. */
const SLOW_MS = 100;
/** Commands of one kind that take this share of a node's time are felt by all of its clients. */
const HOLDING_SHARE = 0.05;

/** Backups are assumed to be daily. */
const OLD_BACKUP_HOURS = 48;

/** `nowMs`: since 1970. */
export function findingsOf(facts: ClusterFacts, nowMs: number): Finding[] {
  const { nodes } = facts;
  // To ask for what the others know of a node that is away.
  const asked = nodes.find((node) => isThere(node) && node.failure === undefined);
  return [
    ...ofCluster(facts),
    ...ofCentres(facts),
    ...ofLinks(facts),
    ...ofFollowers(nodes),
    ...ofGoneFollowers(nodes),
    ...ofPauses(nodes, nowMs),
    ...ofAccess(nodes),
    ...ofBusExposure(nodes),
    ...ofDetours(nodes),
    ...ofClocks(nodes),
    ...ofMachines(nodes, asked),
    ...nodes.flatMap((node) => (isShardDown(node, nodes) ? [] : ofNode(node, facts, asked))),
    ...ofNotServing(facts),
    ...ofWriteTests(nodes),
    ...ofLostCopies(facts),
    ...ofVoters(facts),
    ...ofFewCopies(facts),
    ...ofComparing(nodes),
    ...ofOrdering(nodes),
    ...ofUntagged(nodes),
    ...(asked === undefined ? [] : ofDeletions(asked)),
    ...ofBackups(facts, nowMs),
    ...ofArchive(nodes, nowMs),
  ].sort((a, b) => Number(b.isProblem) - Number(a.isProblem));
}

function ofCluster(facts: ClusterFacts): Finding[] {
  const { nodes, outsider } = facts;
  const found: Finding[] = [];
  if (outsider !== undefined) {
    found.push(
      problem(
        `${outsider} is not a member of this cluster: it was removed with CLUSTER FORGET`,
        'stop it; it can join again with an empty dir',
      ),
    );
  }
  pushAll(found, ofUnservedSlots(facts));
  if (nodes.some(isLoading)) {
    found.push(
      problem(
        'clients are refused, because a backup is being restored',
        'wait for kvorum restore; if it was interrupted, repeat it, or give up with --cancel',
      ),
    );
  }
  pushAll(found, ofMoves(facts));
  const versions = new Set(nodes.flatMap(({ member }) => (member?.version ? [member.version] : [])));
  if (versions.size > 1) {
    found.push(notice(`nodes run versions ${[...versions].sort().join(' and ')}`, 'finish the upgrade, node by node'));
  }
  return [...found, ...ofHotKeys(nodes)];
}

function ofWriteTests(nodes: readonly NodeFacts[]): Finding[] {
  const failed = nodes.filter(({ writeFailure }) => writeFailure !== undefined);
  return [...new Set(failed.map(({ writeFailure }) => writeFailure))].map((failure) => {
    const addresses = failed.filter(({ writeFailure }) => writeFailure === failure).map(({ address }) => address);
    return problem(
      `a test write and read has failed at ${addresses.join(', ')}: ${failure}`,
      'solve the other problems first; if there are none, see the log of that node',
    );
  });
}

/** Nodes that were away do not know of the newest one. */
function ofBackups({ nodes }: ClusterFacts, nowMs: number): Finding[] {
  const last = maxOf(
    nodes.map(({ info }) => numberIn(info, 'last_backup_time')),
    0,
  );
  const command = `kvorum backup --server ${nodes[0]?.member?.machine?.address ?? nodes[0]?.address} TARGET`;
  if (last === 0) {
    if (nodes.every(({ info }) => keysIn(info) === 0)) return [];
    return [notice('there is no backup yet', `${command} makes one; run it once a day`)];
  }
  const hours = Math.floor((nowMs / 1000 - last) / 3600);
  if (hours < OLD_BACKUP_HOURS) return [];
  return [
    problem(
      `the last good backup is ${Math.floor(hours / 24)} days old`,
      `check why ${command} fails, or no longer runs`,
    ),
  ];
}

/** A key has one coordinator, so what counts is how much all nodes are asked for it. */
function ofHotKeys(nodes: readonly NodeFacts[]): Finding[] {
  const perSecond = new Map<string, number>();
  let allPerSecond = 0;
  for (const { hotKeys } of nodes) {
    const [first] = hotKeys;
    if (first !== undefined && first.share > 0) allPerSecond += first.perSecond / first.share;
    for (const hot of hotKeys) {
      const name = hot.database === 0 ? hot.key : `${hot.key} (database ${hot.database})`;
      perSecond.set(name, (perSecond.get(name) ?? 0) + hot.perSecond);
    }
  }
  return [...perSecond]
    .filter(([, rate]) => rate >= HOT_PER_SECOND && rate >= HOT_SHARE * allPerSecond)
    .map(([name, rate]) =>
      notice(
        `a hot key: ${name} gets ${Math.round((100 * rate) / allPerSecond)} % of all commands, ${Math.round(rate)} a second`,
        'split it, or cache it in the clients (CLIENT TRACKING); KV.HOTKEYS at each node lists others',
      ),
    );
}

/** `asked`: a node that answers. */
function ofNode(node: NodeFacts, { cluster, nodes }: ClusterFacts, asked: NodeFacts | undefined): Finding[] {
  const { address, contact, failure = '', info } = node;
  if (contact === 'answers') {
    return [
      ...ofClaim(node),
      ...ofLostNode(node),
      ...ofRecovery(node),
      ...ofFollowing(address, info),
      ...ofDisk(address, info, copiesIn(cluster) > 1),
      ...ofMaxmemory(address, info),
      ...ofCopies(address, info),
      ...ofLoad(node),
    ];
  }
  if (info.has('address_claimed_reason')) return ofClaim(node);
  if (hasSuccessor(node, nodes)) {
    return [
      problem(
        `${address} was restarted without its data and has a new id; the old id is still a member`,
        `wait for the new node to replace it; if its log says that it cannot, ${clusterTool('remove', node.member?.id, asked)} removes it`,
      ),
    ];
  }
  if (contact === 'silent') {
    return [
      problem(
        `${address} accepts connections but does not answer: it is busy with a long command, or hangs`,
        'check again in a minute; restart it only if it still does not answer',
      ),
    ];
  }
  if (contact === 'refuses' || isThere(node)) return [ofFailure(address, failure)];
  return [ofGoneNode(node, asked)];
}

function ofClaim({ address, info }: NodeFacts): Finding[] {
  const what = info.get('address_claimed_reason');
  return what === undefined
    ? []
    : [problem(`${address} serves no keys: ${what}`, info.get('address_claimed_remedy') ?? '')];
}

function ofRecovery({ address, member }: NodeFacts): Finding[] {
  if (member?.isRecovering !== true) return [];
  return [
    problem(
      `${address} is recovering writes that it may have lost, and does not count for quorums yet`,
      'wait, and do not stop another node meanwhile; it needs the other replicas of its keys, so start any that are missing',
    ),
  ];
}

/** A node that answers here, but not the node that was asked: to start it again would only make things worse. */
function ofLostNode(node: NodeFacts): Finding[] {
  if (isThere(node)) return [];
  const { address } = node;
  if (isBusy(node)) {
    return [
      problem(
        `${address} is busy: it answers, but too slowly for the other nodes`,
        'do not restart it: it recovers by itself once its slow commands have finished',
      ),
    ];
  }
  return [
    problem(
      `${address} answers, but is unreachable from the node that was asked`,
      connectAdvice(node.info) ??
        "check again in a minute; if it persists, check that the nodes can reach each other's bus ports",
    ),
  ];
}

function ofGoneNode({ address, member, contact, strangerKeys = 0 }: NodeFacts, asked: NodeFacts | undefined): Finding {
  if (contact === 'replaced' && strangerKeys > 0) {
    return problem(
      `another node, which is not a member, runs at ${address}; it has keys, so it cannot join`,
      "it may run on an old disk: stop it, and start it with the member's dir, or with an empty dir and --join",
    );
  }
  if (contact === 'replaced') {
    return problem(
      `another node, which is not a member, runs at ${address}`,
      `if it should replace the old node: ${clusterTool('replace', `${member?.id} ${address}`, asked)}`,
    );
  }
  const state = member?.status === 'alive' ? 'is unreachable from the node that was asked' : `is ${member?.status}`;
  const what = `${address} ${member?.status === 'left' ? 'was stopped' : state}`;
  if (member?.weight === 0) {
    const drained = member.slots === 0 ? 'has no slots' : 'is being drained';
    return problem(
      `${what}, and ${drained}`,
      `start it again, or finish its removal: ${clusterTool('remove', member.id, asked)}`,
    );
  }
  return problem(
    what,
    `start it again; if its disk is lost, start a new node and run ${clusterTool('replace', `${address} NEW`, asked)}`,
  );
}

function ofFailure(address: string, failure: string): Finding {
  if (failure.startsWith('BUSY')) {
    return problem(
      `${address} is busy with a script, which blocks all other clients`,
      `${cli(address)} SCRIPT KILL (or FUNCTION KILL) stops it; use KV.KILL if it has written`,
    );
  }
  if (AT_MAXCLIENTS.test(failure))
    return problem(`${address} has reached maxclients, and refuses connections`, MAXCLIENTS_ADVICE);
  if (/^(?:NOAUTH|WRONGPASS|NOPERM)/.test(failure)) {
    return problem(`${address} denies access: ${failure}`, 'pass --user and --pass, or set KVORUM_AUTH');
  }
  return problem(
    `${address} does not answer: ${failure}`,
    'check its log, and that its port is reachable from this machine',
  );
}

/** `hasReplicas`: other nodes have copies of its keys. */
function ofDisk(address: string, info: ReadonlyMap<string, string>, hasReplicas: boolean): Finding[] {
  const refused = info.get('writes_refused') ?? 'no';
  const freeBytes = info.get('disk_free_bytes');
  const free = freeBytes === undefined ? '' : `, ${bytesText(Number(freeBytes))} are free`;
  const dataBytes = numberIn(info, 'tables_bytes') + numberIn(info, 'wal_bytes');
  const makeSpace = `free space on the file system of its dir, where its own data takes ${bytesText(dataBytes)}, delete keys, or add nodes`;
  if (refused === 'disk-full') {
    const needed = info.get('disk_needed_bytes');
    const goesOn =
      needed === undefined ? 'writes resume automatically' : `writes resume once ${bytesText(Number(needed))} are free`;
    return [problem(`${address} refuses writes: its disk is full${free}`, `${makeSpace}; ${goesOn}`)];
  }
  const found: Finding[] = [];
  const fullIn = whenFull(info);
  if (refused !== 'no') {
    found.push(problem(`${address} refuses writes (${refused})`, 'its disk cannot keep up; see its log'));
  } else if (numberIn(info, 'write_delay_ms') > 0) {
    found.push(
      problem(`${address} is throttling writes: compaction cannot keep up`, 'use a faster disk, or add nodes'),
    );
  }
  if (freeBytes !== undefined && Number(freeBytes) < Math.max(LEAST_FREE_BYTES, dataBytes * FREE_SHARE)) {
    found.push(
      problem(`the disk of ${address} is nearly full${free}${fullIn === undefined ? '' : `; it ${fullIn}`}`, makeSpace),
    );
  } else if (fullIn !== undefined) found.push(notice(`the disk of ${address} ${fullIn}${free}`, makeSpace));
  const damaged = numberIn(info, 'tables_damaged');
  if (damaged > 0) {
    found.push(
      problem(
        `${address} has ${counted(damaged, 'damaged table')}`,
        hasReplicas
          ? 'leave it running: it fetches the keys once all their replicas are reachable; replace the disk if this happens again'
          : 'stop it and run kvorum repair on its dir; check the disk itself',
      ),
    );
  }
  return found;
}

/** Returns undefined unless the disk will soon be full. */
function whenFull(info: ReadonlyMap<string, string>): string | undefined {
  const rate = numberIn(info, 'disk_fill_rate');
  const seconds = Math.ceil((numberIn(info, 'disk_free_bytes') - numberIn(info, 'disk_needed_bytes')) / rate);
  if (!(seconds > 0 && seconds < SOON_FULL_SECONDS)) return undefined;
  const [count, unit] =
    seconds < 120 ? [seconds, 'second'] : seconds < 7_200 ? [seconds / 60, 'minute'] : [seconds / 3_600, 'hour'];
  return `will be full in ${counted(Math.round(count), unit)} at the present ${bytesText(rate)} a second`;
}

function ofMaxmemory(address: string, info: ReadonlyMap<string, string>): Finding[] {
  const limit = numberIn(info, 'maxmemory');
  if (numberIn(info, 'eviction_refusing_writes') > 0) {
    return [
      problem(
        `${address} refuses writes: it is above its maxmemory of ${bytesText(limit)}, and cannot evict keys`,
        'raise maxmemory, delete keys, or choose a maxmemory-policy that may evict them',
      ),
    ];
  }
  if (limit === 0 || numberIn(info, 'eviction_enabled') > 0) return [];
  const stored = ['tables_bytes', 'memtable_bytes', 'memtables_frozen_bytes'].reduce(
    (sum, name) => sum + numberIn(info, name),
    0,
  );
  const used = numberIn(info, 'used_memory');
  if (Math.max(stored, used) <= limit) return [];
  // An operator who has chosen a policy expects a cache, and has not planned for data that grows until the disk is full.
  const expectsEviction = stored > limit && (info.get('maxmemory_policy') ?? 'noeviction') !== 'noeviction';
  const amount = stored > limit ? `stores ${bytesText(stored)}` : `uses ${bytesText(used)} of memory`;
  return [
    (expectsEviction ? problem : notice)(
      `${address} ${amount}, more than its maxmemory of ${bytesText(limit)}, which is ignored because eviction is off`,
      'set eviction yes to bound the data, or maxmemory 0 to keep every key; memory-budget bounds the memory of the process',
    ),
  ];
}

function ofCopies(address: string, info: ReadonlyMap<string, string>): Finding[] {
  const rows = numberIn(info, 'rows_to_copy');
  if (rows <= MAY_LACK) return [];
  return [
    notice(
      `${address} lacks keys that other replicas have: ` +
        `up to ${rows.toLocaleString('en')} are still being copied to it`,
      `wait, and do not stop another node meanwhile; ${cli(address)} KV.REPAIR STATUS shows which nodes it waits for`,
    ),
  ];
}

/** INFO's `rows_to_copy` of a node that lacks nothing it knows of, but may do so until it has compared its copies. */
const MAY_LACK = 1;

function ofComparing(nodes: readonly NodeFacts[]): Finding[] {
  const comparing = nodes.filter(({ info }) => numberIn(info, 'rows_to_copy') === MAY_LACK);
  if (comparing.length === 0) return [];
  return [
    notice(
      `${comparing.map(({ address }) => address).join(', ')} may lack keys: replicas are being compared`,
      'wait, and do not stop a node meanwhile',
    ),
  ];
}

function ofLoad(node: NodeFacts): Finding[] {
  const { address, info, slowReaders } = node;
  const found: Finding[] = [];
  const total = numberIn(info, 'total_system_memory');
  const resident = numberIn(info, 'used_memory_rss');
  if (total > 0 && resident > total * FULL_MEMORY) {
    found.push(
      problem(
        `${address} uses ${bytesText(resident)} of ${bytesText(total)} of memory`,
        `see ${cli(address)} MEMORY DOCTOR`,
      ),
    );
  }
  return [...found, ...slowReaders.map((reader) => ofReader(address, reader)), ...ofSlowCommands(node)];
}

function ofReader(address: string, { id, address: client, name, command, waitingBytes }: SlowReader): Finding {
  const called = name === '' ? client : `${name} at ${client}`;
  return problem(
    `client ${called} of ${address} does not read its replies: ` +
      `${bytesText(waitingBytes)} are pending since ${command}`,
    `fix or stop that program; ${cli(address)} CLIENT KILL ID ${id} disconnects it, ` +
      'and client-output-buffer-limit can do so automatically',
  );
}

/** The kind of commands that took most of the node's time, if others felt it. */
function ofSlowCommands(node: NodeFacts): Finding[] {
  const { address, slowCommands, slowSeconds } = node;
  const kinds = new Map<string, SlowCommand[]>();
  for (const command of slowCommands) kinds.set(command.kind, [...(kinds.get(command.kind) ?? []), command]);
  const sum = (commands: readonly SlowCommand[]): number => commands.reduce((ms, command) => ms + command.ms, 0);
  const [worst = []] = [...kinds.values()].sort((a, b) => sum(b) - sum(a));
  const [slowest] = [...worst].sort((a, b) => b.ms - a.ms);
  if (slowest === undefined) return [];
  const share = sum(worst) / (slowSeconds * 1000);
  const ms = Math.round(slowest.ms);
  const log = `${cli(address)} SLOWLOG GET lists more`;
  if (worst.length > 1 && share >= HOLDING_SHARE) {
    return [
      problem(
        `${address} is blocked ${Math.round(share * 100)} % of the time by slow commands: ` +
          `${slowest.words} (${worst.length} in ${slowSeconds} s, up to ${ms} ms)`,
        `they come from ${slowest.client}; split them into smaller commands. ${log}`,
      ),
    ];
  }
  if (slowest.ms < SLOW_MS) return [];
  // Beside the problem that it has caused.
  const asFound = isBusy(node) ? problem : notice;
  return [
    asFound(
      `${address} ran a slow command ${slowest.secondsAgo} s ago, ` +
        `which blocked all other clients for ${ms} ms: ${slowest.words}`,
      `it came from ${slowest.client}. ${log}`,
    ),
  ];
}
