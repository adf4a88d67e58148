/** Decides from the INFO of both sides whether a Kvorum follows the source, and what it still lacks. */

import { bytesText } from '../../util/bytes.ts';
import { linkStateOf, progressOf, sourceOf } from '../status/following.ts';
import { numberIn } from '../status/node-facts.ts';

export type Info = ReadonlyMap<string, string>;

export interface Server {
  readonly address: string;
  readonly info: Info;
}

export interface Sides {
  /** The servers that take the writes of the source. */
  readonly masters: readonly Server[];
  readonly target: Server;
}

/** Both sides at one moment. The target has caught up when it has everything that the masters had then. */
export interface Goal extends Sides {
  /** When the masters had answered, on the monotonic clock. */
  readonly atMs: number;
  /** For a target that reads the source by SCAN: the number of rounds that it has to reach. */
  readonly rounds: number;
}

/** The addresses by which each side is known. The first is the one that the operator gave. */
export type Names = Readonly<Record<'source' | 'target', readonly string[]>>;

/** Throws if the source follows a server itself. */
export function checkTakesWrites({ masters, target }: Sides, names: Names): void {
  const replica = masters.find(({ info }) => info.get('role') === 'slave');
  if (replica === undefined) return;
  const { address, info } = replica;
  const followsTarget = names.target.includes(sourceOf(info));
  if (followsTarget && names.source.includes(sourceOf(target.info))) {
    throw new Error(
      `${address} and ${target.address} follow each other, so neither accepts writes: ` +
        'send REPLICAOF NO ONE to the one that has the newest data',
    );
  }
  if (followsTarget)
    throw new Error(`${address} follows ${target.address}: SOURCE is the server that accepts the writes`);
  throw new Error(`${address} is a replica: specify its master ${sourceOf(info)}, which accepts the writes`);
}

/** Throws if closing these masters would not stop the writes that the target receives. `names`: addresses of the source. */
export function checkFollows({ masters, target }: Sides, names: readonly string[]): void {
  checkLink(target);
  const source = sourceOf(target.info);
  if (names.includes(source)) return;
  // The target may know the source by another name, or follow one of its replicas.
  const offsets = offsetsOf(target.info);
  if (masters.some(({ info }) => offsets.has(info.get('master_replid') ?? ''))) return;
  throw new Error(`${target.address} follows ${source}, and not ${names[0]}`);
}

/** Describes what the target still lacks, or returns undefined if it has caught up. Throws if waiting cannot help. */
export function backlogOf({ masters, target, rounds }: Goal, info: Info): string | undefined {
  checkLink({ address: target.address, info });
  const state = linkStateOf(info);
  if (state === 'copying') return `it is copying the source, ${progressOf(info)}`;
  if (state !== 'following') return `its link is down (${info.get('master_link_error') ?? 'connecting'})`;
  if (info.has('rounds')) {
    const left = rounds - numberIn(info, 'rounds');
    return left > 0 ? `it has to scan the source ${left === 1 ? 'once' : 'twice'} more` : undefined;
  }
  const offsets = offsetsOf(info);
  let bytes = 0;
  for (const master of masters) {
    // A master gets a new id when its first replica connects, or when it restarts.
    const applied = offsets.get(master.info.get('master_replid') ?? '');
    if (applied === undefined) return `it has no link to ${master.address}`;
    bytes += Math.max(Number(master.info.get('master_repl_offset')) - applied, 0);
  }
  if (bytes !== 0) return `${bytesText(bytes)} are not yet applied`;
  const keys = numberIn(info, 'lag_keys');
  return keys > 0 ? `${keys} keys of moved slots are not yet read` : undefined;
}

function checkLink({ address, info }: Server): void {
  const state = linkStateOf(info);
  if (info.has('following_node')) {
    throw new Error(
      `the node of this cluster that follows the source is ${info.get('following_node')}: specify that one`,
    );
  }
  if (state === undefined) throw new Error(`${address} follows no server: run REPLICAOF first`);
  if (state === 'link stopped') throw new Error(`${address} has stopped following: ${info.get('master_link_error')}`);
  if (!info.has('master_link_stopped')) {
    throw new Error(`${address} does not report its replication progress: it is an earlier release, or not Kvorum`);
  }
}

/** The applied offset for each replication id, from the lines `source0:host=…,offset=…,replid=…`. */
function offsetsOf(info: Info): Map<string, number> {
  const offsets = new Map<string, number>();
  for (const [name, value] of info) {
    const replid = /^source\d+$/.test(name) ? /\breplid=(\w+)/.exec(value)?.[1] : undefined;
    if (replid !== undefined) offsets.set(replid, Number(/\boffset=(-?\d+)/.exec(value)?.[1]));
  }
  return offsets;
}
