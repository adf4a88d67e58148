/**
 * What `kvorum status` learns of a node: its place in the cluster as the node that was asked sees it (KV.MEMBERS), and
 * what it says itself (INFO, SLOWLOG, CLIENT LIST).
 */

import type { Answer } from '../ask-server.ts';

/** A member of the cluster, as another one sees it. */
export interface Member {
  readonly id: string;
  /** The `host:port` at which a client reaches this very member. */
  readonly address: string;
  /** Set for one of several shards: the id of the first, and the client address that they share. */
  readonly machine?: { readonly id: string; readonly address: string };
  /** `alive`, `suspect`, `dead` or `left`. */
  readonly status: string;
  readonly isReachable: boolean;
  readonly votes: boolean;
  /** Absent if the node has no `data-centre`. */
  readonly dataCentre?: string;
  /** 0 for a node that is to have no slots. */
  readonly weight?: number;
  /** Set while it fetches writes that it may have lost. */
  readonly isRecovering?: true;
  readonly slots: number;
  /** Share of the slots of which it has a copy, 0 to 1. */
  readonly slotsShare: number;
  readonly version: string;
}

/** A client whose replies pile up, since it does not read them. */
export interface SlowReader {
  readonly id: string;
  readonly address: string;
  readonly name: string;
  /** The last one it sent. */
  readonly command: string;
  readonly waitingBytes: number;
}

/** An entry of the slow log. */
export interface SlowCommand {
  readonly words: string;
  /** What it has in common with others that do the same with other keys. */
  readonly kind: string;
  /** During which the node did nothing else. */
  readonly ms: number;
  readonly secondsAgo: number;
  /** Its name if it has one, and its address. */
  readonly client: string;
}

/** A tick of the event loop in which a node served nobody. */
export interface Stall {
  readonly ms: number;
  readonly secondsAgo: number;
  /** As in LATENCY TICKS. */
  readonly cause: string;
  readonly work: string;
  /** Each is empty if it is not known. */
  readonly command: string;
  readonly key: string;
}

/** A key that clients of a node use much. */
export interface HotKey {
  readonly key: string;
  readonly database: number;
  readonly perSecond: number;
  /** The key's share of all key uses on this node, from 0 to 1. */
  readonly share: number;
}

/** A prefix whose keys the node's clients use in transactions across replica sets. */
export interface UntaggedPrefix {
  readonly prefix: string;
  readonly perSecond: number;
}

/**
 * What came of asking a node: it `answers`, `refuses` (with an error), is `silent` (takes a connection and says
 * nothing), `absent` (refuses connections), or `replaced` (another node answers there).
 */
export type Contact = 'answers' | 'refuses' | 'silent' | 'absent' | 'replaced';

export interface NodeFacts {
  readonly address: string;
  /** Undefined if the node is alone. */
  readonly member: Member | undefined;
  /** The fields of INFO; none if the node did not answer. */
  readonly info: ReadonlyMap<string, string>;
  /** `ok` or `fail`, as its own CLUSTER INFO says. */
  readonly clusterState?: string | undefined;
  readonly contact: Contact;
  /** Why it did not answer. */
  readonly failure: string | undefined;
  /** If it is `replaced`: the keys of the node that runs at its address. */
  readonly strangerKeys?: number;
  /** Why it could not write and read a row. Undefined if it could, or has not tried. */
  readonly writeFailure?: string | undefined;
  readonly slowReaders: readonly SlowReader[];
  readonly slowCommands: readonly SlowCommand[];
  /** The time that they are from: the slow log may be full of newer ones. */
  readonly slowSeconds: number;
  readonly hotKeys: readonly HotKey[];
  readonly untagged?: readonly UntaggedPrefix[];
  /** The longest of the last hour. */
  readonly stall?: Stall | undefined;
}

export interface ClusterFacts {
  /** The fields of CLUSTER INFO; none if the node is alone. */
  readonly cluster: ReadonlyMap<string, string>;
  readonly nodes: readonly NodeFacts[];
  /** The address of the node that was asked, if it is not among the members that it names. */
  readonly outsider?: string | undefined;
}

/** The copies that each key has while all nodes are up: a cluster has no more copies than machines that hold data. */
export function copiesIn(cluster: ClusterFacts['cluster']): number {
  const wanted = numberIn(cluster, 'cluster_replicas');
  return Math.min(wanted, Number(cluster.get('cluster_machines') ?? cluster.get('cluster_size') ?? wanted));
}

/** The copies that each key will have once all slots have moved. A node that has just joined holds no data yet. */
export function plannedCopiesIn({ cluster, nodes }: ClusterFacts): number {
  const weighted = nodes.flatMap(({ member }) => (member?.weight ? [member.machine?.id ?? member.id] : []));
  return weighted.length === 0
    ? copiesIn(cluster)
    : Math.min(numberIn(cluster, 'cluster_replicas'), new Set(weighted).size);
}

/** Whether the node that was asked reaches it too. */
export function isThere({ member }: Pick<NodeFacts, 'member'>): boolean {
  return member === undefined || (member.isReachable && member.status === 'alive');
}

/** Whether a node that is gone runs again at its address, under a new id: without its data. */
export function hasSuccessor(node: NodeFacts, nodes: readonly NodeFacts[]): boolean {
  return !isThere(node) && nodes.some((other) => other.address === node.address && isThere(other));
}

export function isLoading({ info }: NodeFacts): boolean {
  return numberIn(info, 'loading') > 0;
}

/** Other nodes consider a node down if it is unresponsive for this long. */
const LOSING_MS = 1_000;

/** Whether slow commands explain that others do not reach a node that answers. */
export function isBusy(node: NodeFacts): boolean {
  return !isThere(node) && node.slowCommands.reduce((sum, { ms }) => sum + ms, 0) >= LOSING_MS;
}

/** Returns the INFO that describes this member. A bare INFO at a shard leaves out keys, or adds up the whole machine. */
export function infoCommand(member: Pick<Member, 'machine'> | undefined): string[] {
  return member?.machine === undefined ? ['INFO'] : ['INFO', 'default', 'shard'];
}

/** Lines `name:value`, as INFO and CLUSTER INFO answer. */
export function fieldsIn(text: Answer): Map<string, string> {
  const fields = new Map<string, string>();
  for (const line of String(text).split('\r\n')) {
    const colon = line.indexOf(':');
    if (colon > 0 && !line.startsWith('#')) fields.set(line.slice(0, colon), line.slice(colon + 1));
  }
  return fields;
}

export function numberIn(fields: ReadonlyMap<string, string>, name: string): number {
  return Number(fields.get(name) ?? 0);
}

/** Keys in all databases, of which the node has a copy. */
export function keysIn(info: ReadonlyMap<string, string>): number {
  let sum = 0;
  for (const [name, value] of info) {
    if (/^db\d+$/.test(name)) sum += Number(/keys=(\d+)/.exec(value)?.[1] ?? 0);
  }
  return sum;
}

/** A reply of several maps: in RESP2 each is a flat list of names and values. */
export function mapsIn(reply: Answer): Map<string, string>[] {
  if (!Array.isArray(reply)) return [];
  return (reply as readonly Answer[]).map((each) => {
    const words = Array.isArray(each) ? (each as readonly Answer[]) : [];
    const fields = new Map<string, string>();
    for (let i = 0; i + 1 < words.length; i += 2) fields.set(String(words[i]), String(words[i + 1]));
    return fields;
  });
}

/** The keys in a reply to KV.HOTKEYS. */
export function hotKeysIn(reply: Answer): HotKey[] {
  return mapsIn(reply).map((fields) => ({
    key: fields.get('key') ?? '',
    database: Number(fields.get('db')),
    perSecond: Number(fields.get('per-second')),
    share: Number(fields.get('share')),
  }));
}

/** Whether the user may run KV.UNTAGGED, and would get anything. A denied attempt would be recorded in ACL LOG. */
export function hasUntagged(info: NodeFacts['info']): boolean {
  return numberIn(info, 'untagged_prefixes') > 0;
}

/** The prefixes in a reply to KV.UNTAGGED. */
export function untaggedIn(reply: Answer): UntaggedPrefix[] {
  return mapsIn(reply).map((fields) => ({
    prefix: fields.get('prefix') ?? '',
    perSecond: Number(fields.get('per-second')),
  }));
}

/** The members in a reply to KV.MEMBERS. With `isTls`, their addresses are those of their TLS ports. */
export function membersIn(reply: Answer, isTls = false): Member[] {
  return mapsIn(reply).map((fields) => {
    const text = (name: string): string => fields.get(name) ?? '';
    const addressOf = (prefix: string): string => (isTls && text(`${prefix}tls-address`)) || text(`${prefix}address`);
    const isShard = Number(text('shards')) > 1;
    return {
      id: text('id'),
      address: addressOf(isShard ? 'shard-' : ''),
      ...(isShard ? { machine: { id: text('machine'), address: addressOf('') } } : {}),
      status: text('status'),
      isReachable: text('reachable') === '1',
      votes: text('votes') === '1',
      ...(text('data-centre') === '' ? {} : { dataCentre: text('data-centre') }),
      ...(text('weight') === '' ? {} : { weight: Number(text('weight')) }),
      ...(text('recovering') === '1' ? { isRecovering: true as const } : {}),
      slots: Number(text('slots')),
      slotsShare: Number(text('slots-share')),
      version: text('version'),
    };
  });
}

/** Clients in a reply to CLIENT LIST for which at least `minBytes` of replies wait. */
export function slowReadersIn(reply: Answer, minBytes: number): SlowReader[] {
  return String(reply)
    .split('\n')
    .map((line) => new Map(line.split(' ').map((word) => splitAt(word, '='))))
    .filter((fields) => Number(fields.get('omem') ?? 0) >= minBytes)
    .map((fields) => ({
      id: fields.get('id') ?? '',
      address: fields.get('addr') ?? '',
      name: fields.get('name') ?? '',
      command: (fields.get('cmd') ?? '').toUpperCase(),
      waitingBytes: Number(fields.get('omem')),
    }));
}

function splitAt(word: string, mark: string): [string, string] {
  const at = word.indexOf(mark);
  return at < 0 ? [word, ''] : [word.slice(0, at), word.slice(at + 1)];
}

/** Words of a slow command that are shown. */
const SHOWN_WORDS = 4;
const SHOWN_LETTERS = 60;

/**
 * What this program asks itself, and other programs that watch: these are slow only if everything is, so they are never
 * blamed.
 */
const WATCHING = new Set(
  'info ping hello client cluster slowlog latency kv.members kv.ring kv.hotkeys kv.untagged'.split(' '),
);

/** Their second word, a script or its name, says more than the first. */
const SCRIPTS = /^(?:eval|fcall)/i;

/** Commands in a reply to SLOWLOG GET that ended in the last `seconds`, and the time that they are from. */
export function slowCommandsIn(
  reply: Answer,
  nowMs: number,
  { count, seconds }: { readonly count: number; readonly seconds: number },
): Pick<NodeFacts, 'slowCommands' | 'slowSeconds'> {
  const entries = (Array.isArray(reply) ? (reply as readonly Answer[]) : []).filter(
    (entry): entry is readonly Answer[] => Array.isArray(entry),
  );
  const commands = entries.map((entry) => slowCommandIn(entry, nowMs));
  // Newest first: if there may be older ones, only the time of these is known.
  const oldest = commands.length < count ? seconds : (commands.at(-1)?.secondsAgo ?? seconds);
  return {
    slowCommands: commands.filter(
      ({ words, secondsAgo }) => secondsAgo <= seconds && !WATCHING.has(splitAt(words, ' ')[0].toLowerCase()),
    ),
    slowSeconds: Math.min(seconds, Math.max(1, oldest)),
  };
}

/** The first entry in a reply to SLOWLOG GET with STALLS. */
export function stallIn(reply: Answer, nowMs: number): Stall | undefined {
  const [entry] = listIn(reply);
  const [, at, us, words, , , cause, work] = listIn(entry);
  if (work === undefined) return undefined;
  const [command = '', key = ''] = listIn(words).map(String);
  const secondsAgo = Math.max(0, Math.round(nowMs / 1000 - Number(at)));
  return { ms: Math.round(Number(us) / 1000), secondsAgo, cause: String(cause), work: String(work), command, key };
}

function listIn(reply: Answer | undefined): readonly Answer[] {
  return Array.isArray(reply) ? (reply as readonly Answer[]) : [];
}

function slowCommandIn([, at, us, said, peer, name]: readonly Answer[], nowMs: number): SlowCommand {
  const words = (Array.isArray(said) ? (said as readonly Answer[]) : []).map((word) =>
    String(word).replaceAll(/\s+/g, ' '),
  );
  const shown = words.slice(0, SHOWN_WORDS).join(' ');
  const isCut = words.length > SHOWN_WORDS || shown.length > SHOWN_LETTERS;
  const [command = '', second = ''] = words;
  return {
    words: isCut ? `${shown.slice(0, SHOWN_LETTERS)} …` : shown,
    kind: (SCRIPTS.test(command) ? `${command} ${second}` : command).toLowerCase(),
    ms: Number(us) / 1000,
    secondsAgo: Math.max(0, Math.round(nowMs / 1000 - Number(at))),
    // A transaction runs where its rows are coordinated.
    client: name ? `${String(name)} at ${String(peer)}` : String(peer) || 'a client of another node',
  };
}
