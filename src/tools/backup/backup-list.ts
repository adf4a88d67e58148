/**
 * The list of one backup of a cluster: which tables each node had at its moment, and who owned what. A text file:
 *
 * ```
 * kvorum-backup 1 <CRC32C of the rest, 8 hex digits>
 * { … }                                                  JSON, see `BackupList`
 * ```
 *
 * The version is 2 if a node uses the feature `large-store`, so that earlier releases refuse the backup.
 *
 * Valid if the first line has this form, the checksum holds and every field is there; anything else is not a backup.
 */

import { crc32c } from '@node-rs/crc32';
import { maxOf } from '../../util/arrays.ts';
import { textOf, utf8 } from '../../util/bytes.ts';
import { encodeTable, LARGE_STORE, readTable } from '../../engine/manifest/manifest.ts';
import type { Placed } from '../../engine/manifest/version.ts';
import { VarintReader } from '../../engine/varint.ts';
import type { Policy } from '../../schema/policy.ts';
import { decodeTopology } from '../../cluster/topology-codec.ts';
import type { Topology } from '../../cluster/topology.ts';
import { type AclDefault, hasRedisRule } from '../../keyspace/rows/acl-default.ts';
import { BACKUPS, type BackupPlace, TABLES } from './place.ts';

const FORMAT = 'kvorum-backup 1';
const LARGE_STORE_FORMAT = 'kvorum-backup 2';
const SUFFIX = '.list';

export interface ListedTable {
  /** In the folder `tables`. */
  readonly file: string;
  readonly bytes: number;
  /** As in a manifest, base64. */
  readonly record: string;
  /** Set if a restore has made the table from an archive's log. Then `file` is its path on this machine. */
  readonly isLocal?: true;
}

export interface ListedNode {
  /** 40 hex digits. */
  readonly node: string;
  readonly address: string;
  readonly version: string;
  /** The node has given no version from this stamp on. */
  readonly clockCeiling: number;
  readonly tables: readonly ListedTable[];
  /** The features that the tables may use. Absent in backups of earlier releases. */
  readonly features?: readonly string[];
  /** Whether the node's data makes `allkeys` the default of `acl-keyspace-commands`. */
  readonly keepsRedisRule?: boolean | undefined;
  /** What this copy lacks because the node's files were damaged, as lines for the operator. */
  readonly omitted?: readonly string[] | undefined;
}

export interface BackupList {
  /** In ms since 1970, by the clock of the machine that made the backup. */
  readonly moment: number;
  readonly heldMs: number;
  /** Bytes of tables that the place did not have yet. */
  readonly sentBytes: number;
  /** Slots of which it has fewer replicas than a majority: their newest writes may be missing. */
  readonly unsureSlots: number;
  readonly nodes: readonly ListedNode[];
  /** The topology document, base64; absent: the node was alone. */
  readonly topology?: string;
  /** The policies of a node that was alone. Absent in backups of earlier releases. */
  readonly policies?: readonly Policy[];
}

export function listedTable(file: string, placed: Placed): ListedTable {
  return { file, bytes: placed.table.bytes, record: Buffer.from(encodeTable(placed)).toString('base64') };
}

/** Throws if the record is none. */
export function placedOf({ record }: ListedTable): Placed {
  return readTable(new VarintReader(Buffer.from(record, 'base64')));
}

export function topologyOf({ topology }: BackupList): Topology | undefined {
  return topology === undefined ? undefined : decodeTopology(Buffer.from(topology, 'base64'));
}

export function policiesOf(list: BackupList): readonly Policy[] {
  return topologyOf(list)?.policies ?? list.policies ?? [];
}

/** Returns the default of `acl-keyspace-commands` for the restored data. As in a cluster, the oldest member decides. */
export function aclDefaultOf(list: BackupList): AclDefault {
  const members = topologyOf(list)?.members.flatMap(({ identity }) =>
    list.nodes.filter(({ node }) => node === identity),
  );
  const [oldest] = members ?? list.nodes;
  return oldest !== undefined && hasRedisRule(oldest) ? 'allkeys' : 'new';
}

/** Rejects with an error for the operator unless the place has every table of the backup. */
export async function refuseMissingTables(place: BackupPlace, name: string, list: BackupList): Promise<void> {
  const sizes = await place.list(TABLES);
  const missing = list.nodes
    .flatMap(({ tables }) => tables)
    .find(({ file, bytes, isLocal }) => isLocal !== true && sizes.get(file) !== bytes);
  if (missing !== undefined)
    throw new Error(`backup ${name} is damaged: ${missing.file} is missing or has the wrong size`);
}

/** Returns a test for the slots whose rows count in this node's tables. */
export function ownershipOf(list: BackupList, node: string): (slot: number) => boolean {
  const topology = topologyOf(list);
  const id = topology?.members.find(({ identity }) => identity === node)?.id;
  if (topology === undefined || id === undefined) return () => topology === undefined;
  const owned = Uint8Array.from(topology.slots, ({ replicas }) => Number(replicas.current.includes(id)));
  return (slot) => owned[slot] === 1;
}

/** All versions in the backup are below this stamp. */
export function clockCeilingOf({ nodes }: BackupList): number {
  return maxOf(nodes.map(({ clockCeiling }) => clockCeiling));
}

export function bytesOfList({ nodes }: BackupList): number {
  return nodes.reduce((sum, { tables }) => tables.reduce((all, { bytes }) => all + bytes, sum), 0);
}

/** The names of the backups, the oldest first. */
export async function backupNamesIn(place: BackupPlace): Promise<string[]> {
  return [...(await place.list(BACKUPS)).keys()]
    .filter((name) => name.endsWith(SUFFIX))
    .map((name) => name.slice(0, -SUFFIX.length))
    .sort();
}

/** A name for the backup of this moment that none of these has. */
export function newBackupName(momentMs: number, taken: readonly string[]): string {
  const [day = '', time = ''] = new Date(momentMs).toISOString().split('T');
  const name = `${day.replaceAll('-', '')}-${time.slice(0, 8).replaceAll(':', '')}`;
  for (let i = 1; ; i++) {
    const free = i === 1 ? name : `${name}-${i}`;
    if (!taken.includes(free)) return free;
  }
}

export function listFile(name: string): string {
  return `${BACKUPS}/${name}${SUFFIX}`;
}

export function writeList(place: BackupPlace, name: string, list: BackupList): Promise<void> {
  const body = `${JSON.stringify(list)}\n`;
  const format = list.nodes.some(({ features }) => features?.includes(LARGE_STORE)) ? LARGE_STORE_FORMAT : FORMAT;
  return place.write(listFile(name), utf8(`${format} ${checksum(body)}\n${body}`));
}

/** Rejects with an error for the operator. */
export async function readList(place: BackupPlace, name: string): Promise<BackupList> {
  const text = textOf(await place.read(listFile(name)));
  const end = text.indexOf('\n');
  const body = text.slice(end + 1);
  const damaged = `the file list of backup ${name} is damaged`;
  if (!text.startsWith('kvorum-backup ')) throw new Error(damaged);
  if (![FORMAT, LARGE_STORE_FORMAT].some((format) => text.startsWith(`${format} `)))
    throw new Error(`backup ${name} was made by a newer release`);
  if (text.slice(FORMAT.length + 1, end) !== checksum(body)) throw new Error(damaged);
  return JSON.parse(body) as BackupList;
}

function checksum(text: string): string {
  return (crc32c(utf8(text)) >>> 0).toString(16).padStart(8, '0');
}
