/**
 * Everything that a centre stores about itself and its links. It is the value of one system row (record-store.ts), and
 * linked centres send it to each other when they greet (messages.ts).
 *
 * ```
 * record   u8 format (1) | u64 serial | u32 id | name | u8 restored | list of peers | list of forgotten ids, u32
 *          | list of beats | durable beat | name: policies | progress | list of names: holders
 * peer     u32 id | name | list of names: given | list of names: learned | u8 paused | u8 ready | seen beat
 * beat     u32 run | u64 count
 * progress u64 each: generation, announced, announcedStamp, settled, compared, promised, clean, agreed, floor, garbage
 * ```
 * Integers are big-endian, a list begins with its length as a u32, and a name is latin1 after a u32 length.
 */

import { ByteReader, ByteWriter, DamagedError } from '../util/byte-cursor.ts';
import type { CentreFacts, CentreId } from '../keyspace/rows/centre.ts';

const FORMAT = 1;

/** A point in the history of a centre (history.ts). `incarnation` identifies the process that advanced the count. */
export interface Beat {
  readonly incarnation: number;
  readonly count: number;
}

export const NO_BEAT: Beat = { incarnation: 0, count: 0 };

export interface Peer {
  readonly id: CentreId;
  readonly name: string;
  /** The addresses from KV.LINK ADD, as `host:port`. */
  readonly given: readonly string[];
  /** The addresses that the peer's nodes announce. Empty if they cannot be reached directly. */
  readonly learned: readonly string[];
  readonly isPaused: boolean;
  /** Whether every node of this centre marks its changes for the peer. Until then no rows are exchanged with it. */
  readonly isReady: boolean;
  /** The latest beat of the peer that this centre has recorded. */
  readonly seen: Beat;
}

/** How far the proof of the floor has come. floor-core.ts explains the fields. */
const PROGRESS_FIELDS = [
  'generation',
  'announced',
  'announcedStamp',
  'settled',
  'compared',
  'promised',
  'clean',
  'agreed',
  'floor',
  'garbage',
] as const;

export type Progress = Readonly<Record<(typeof PROGRESS_FIELDS)[number], number>>;

export interface CentreRecord {
  /** Grows with every change, so that a node can order the copies that it has read. */
  readonly serial: number;
  readonly id: CentreId;
  /** The name that this centre offers to its peers. Each of them may use another. */
  readonly name: string;
  /** Whether a peer has shown that this centre's data is an older copy. */
  readonly isRestored: boolean;
  readonly peers: readonly Peer[];
  readonly forgotten: readonly CentreId[];
  /** The last beat of each recent run, oldest first. */
  readonly history: readonly Beat[];
  /** The latest beat that would survive a power failure of the whole centre. Peers remember only this one. */
  readonly durableBeat: Beat;
  /** The policies under which the present generation began, as `linkedPolicies` describes them. */
  readonly policies: string;
  readonly progress: Progress;
  /** What keeps the floor from rising, in words for the operator. */
  readonly holders: readonly string[];
}

export function newRecord(id: CentreId, name: string): CentreRecord {
  return {
    serial: 0,
    id,
    name: name || defaultName(id),
    isRestored: false,
    peers: [],
    forgotten: [],
    history: [],
    durableBeat: NO_BEAT,
    policies: '',
    progress: progressOf(() => 0),
    holders: [],
  };
}

export function defaultName(id: CentreId): string {
  return `centre-${idText(id)}`;
}

export function idText(id: CentreId): string {
  return id.toString(16).padStart(8, '0');
}

export function peerOf({ peers }: CentreRecord, id: CentreId): Peer | undefined {
  return peers.find((peer) => peer.id === id);
}

export function addressesOf({ learned, given }: Peer): string[] {
  return [...new Set([...learned, ...given])];
}

export function withPeer(record: CentreRecord, id: CentreId, change: Partial<Peer>): CentreRecord {
  return { ...record, peers: record.peers.map((peer) => (peer.id === id ? { ...peer, ...change } : peer)) };
}

export function factsOf({ id, peers, progress }: CentreRecord): CentreFacts {
  return { id, peers: peers.map((peer) => peer.id), floor: progress.floor, garbageFloor: progress.garbage };
}

function progressOf(valueOf: () => number): Progress {
  return Object.fromEntries(PROGRESS_FIELDS.map((field) => [field, valueOf()])) as Progress;
}

export function writeList<T>(writer: ByteWriter, items: readonly T[], write: (item: T) => unknown): ByteWriter {
  writer.u32(items.length);
  for (const item of items) write(item);
  return writer;
}

export function readList<T>(reader: ByteReader, read: () => T): T[] {
  const items: T[] = [];
  for (let left = reader.u32(); left > 0; left--) items.push(read());
  return items;
}

export function writeTexts(writer: ByteWriter, texts: readonly string[]): ByteWriter {
  return writeList(writer, texts, (text) => writer.name(text));
}

export function readTexts(reader: ByteReader): string[] {
  return readList(reader, () => reader.name());
}

export function writeBeat(writer: ByteWriter, { incarnation, count }: Beat): ByteWriter {
  return writer.u32(incarnation).u64(count);
}

export function readBeat(reader: ByteReader): Beat {
  return { incarnation: reader.u32(), count: reader.u64() };
}

export function encodeRecord(record: CentreRecord): Uint8Array {
  const writer = new ByteWriter().u8(FORMAT).u64(record.serial).u32(record.id).name(record.name);
  writer.u8(Number(record.isRestored));
  writeList(writer, record.peers, (peer) => {
    writeTexts(writer.u32(peer.id).name(peer.name), peer.given);
    writeTexts(writer, peer.learned).u8(Number(peer.isPaused)).u8(Number(peer.isReady));
    writeBeat(writer, peer.seen);
  });
  writeList(writer, record.forgotten, (id) => writer.u32(id));
  writeList(writer, record.history, (beat) => writeBeat(writer, beat));
  writeBeat(writer, record.durableBeat).name(record.policies);
  for (const field of PROGRESS_FIELDS) writer.u64(record.progress[field]);
  return writeTexts(writer, record.holders).finish();
}

/** Throws `DamagedError`. */
export function decodeRecord(bytes: Uint8Array): CentreRecord {
  const reader = new ByteReader(bytes);
  if (reader.u8() !== FORMAT) throw new DamagedError("a centre's record has an unknown format");
  const record: CentreRecord = {
    serial: reader.u64(),
    id: reader.u32(),
    name: reader.name(),
    isRestored: reader.u8() === 1,
    peers: readList(reader, () => ({
      id: reader.u32(),
      name: reader.name(),
      given: readTexts(reader),
      learned: readTexts(reader),
      isPaused: reader.u8() === 1,
      isReady: reader.u8() === 1,
      seen: readBeat(reader),
    })),
    forgotten: readList(reader, () => reader.u32()),
    history: readList(reader, () => readBeat(reader)),
    durableBeat: readBeat(reader),
    policies: reader.name(),
    progress: progressOf(() => reader.u64()),
    holders: readTexts(reader),
  };
  reader.finish();
  return record;
}

/** Whether the record can have developed from `earlier`. If not, the restore of a backup has replaced it. */
export function continues(record: CentreRecord, earlier: CentreRecord): boolean {
  return record.id === earlier.id && record.serial >= earlier.serial;
}
