/**
 * Encoding of the topology document, as it is stored and sent: 100 KB for a few members, and 280 KB for a thousand.
 * Big-endian.
 *
 * ```
 * u32  magic "KvTp"          u16  version (1 or 2)
 * u32  length of what follows the checksum      u32  CRC32C of it
 * --
 * u64  epoch    16 bytes cluster id    u8 replicas    u32 next member number
 * replicas of the voters
 * u16  members, each: u32 id, 20 bytes identity, u16 port, u16 bus port, f64 weight, texts host, rack, data centre
 * u32  length, then the policies as JSON
 * u16  distinct sets of replicas, each: replicas
 * 16,384 × { u16 index of the set of replicas, u32 epoch − since }
 * version 2 only: u8 features, each: text
 * with the feature lost-centres only: u16 lost members, each: 20 bytes identity, text data centre
 * with the feature scatter-width only: the scatter (scatter.ts), and that of the earlier layout, or the same again
 * with the feature steering only: see steering.ts
 * with the feature machines only: for each member: u8 1 and the 20 bytes of its machine, or u8 0
 *
 * replicas = u8 current, u8 incoming, then u16 index of the member for each        text = u8 length, UTF-8
 * ```
 *
 * A document is valid if and only if magic, version, length and checksum fit, nothing is left over, every index is in
 * range and `checkTopology` finds no violation. Anything else is a `DamagedError`; another member has the document. A
 * later version or an unknown feature is refused: a node stores only what it understands. A document without features
 * is written as version 1, which earlier releases read.
 */

import { crc32c } from '@node-rs/crc32';
import { AssertionError } from '../util/assert.ts';
import { copyOf, textOf, utf8 } from '../util/bytes.ts';
import { readU16, readU32, writeU16, writeU32 } from '../util/big-endian.ts';
import { ByteReader, ByteWriter, DamagedError } from '../util/byte-cursor.ts';
import { type Feature, isFeature } from '../schema/capabilities.ts';
import type { Member, MemberId } from './member.ts';
import type { Replicas } from './replicas.ts';
import type { Policy } from '../schema/policy.ts';
import { defaultScatterOf, readScatter, writeScatter } from './scatter.ts';
import { SLOT_COUNT } from '../schema/slot.ts';
import { slotsOf, type SlotStretch, stretchesOf } from './slot-stretches.ts';
import { NOT_STEERED, readSteering, readWeight, writeSteering } from './steering.ts';
import { checkTopology, type LostMember, MAX_MEMBERS, type SlotEntry, type Topology } from './topology.ts';

const MAGIC = 0x4b_76_54_70;
const PLAIN_VERSION = 1;
const FEATURES_VERSION = 2;
const HEADER_BYTES = 14;
const IDENTITY_BYTES = 20;
const CLUSTER_ID_BYTES = 16;
const SLOT_BYTES = 6;

/** A larger document is refused before it is read. */
const MAX_TOPOLOGY_BYTES = 4 * 1024 * 1024;

export function encodeTopology(topology: Topology): Uint8Array {
  const body = new ByteWriter();
  const indexOf = new Map(topology.members.map((member, index) => [member.id, index]));
  body.u64(topology.epoch).raw(Buffer.from(topology.clusterId, 'hex')).u8(topology.replicas).u32(topology.nextId);
  writeReplicas(body, topology.voters, indexOf);
  body.u16(topology.members.length);
  for (const member of topology.members) writeMember(body, member);
  body.block(utf8(JSON.stringify(topology.policies)));
  const sets = new Map<Replicas, number>();
  const slots = encodeSlots(topology, sets);
  body.u16(sets.size);
  for (const replicas of sets.keys()) writeReplicas(body, replicas, indexOf);
  body.raw(slots);
  const { features } = topology;
  const version = features.length > 0 ? FEATURES_VERSION : PLAIN_VERSION;
  if (version === FEATURES_VERSION) body.u8(features.length);
  for (const feature of features) body.text(feature);
  if (features.includes('lost-centres')) body.u16(topology.lost.length);
  for (const { identity, dataCentre } of topology.lost) body.raw(Buffer.from(identity, 'hex')).text(dataCentre);
  if (features.includes('scatter-width'))
    for (const { scatter } of [topology, topology.steering.earlier ?? topology]) writeScatter(body, scatter);
  if (features.includes('steering')) writeSteering(body, topology.steering);
  if (features.includes('machines')) for (const member of topology.members) writeMachine(body, member);
  const bytes = body.written();
  return new ByteWriter().u32(MAGIC).u16(version).u32(bytes.length).u32(crc32c(bytes)).raw(bytes).finish();
}

/** Encodes the slots, and numbers their distinct sets of replicas in `sets`. */
function encodeSlots({ slots, epoch }: Topology, sets: Map<Replicas, number>): Uint8Array {
  const bytes = new Uint8Array(SLOT_BYTES * slots.length);
  for (const { from, end, entry } of stretchesOf(slots)) {
    const index = sets.get(entry.replicas) ?? sets.size;
    sets.set(entry.replicas, index);
    const at = SLOT_BYTES * from;
    writeU16(bytes, at, index);
    writeU32(bytes, at + 2, Math.min(0xffff_ffff, epoch - entry.since));
    const length = SLOT_BYTES * (end - from);
    for (let done = SLOT_BYTES; done < length; done *= 2)
      bytes.copyWithin(at + done, at, at + Math.min(done, length - done));
  }
  return bytes;
}

/** Number of recently decoded documents that are kept, with their bytes. */
const KEPT_DOCUMENTS = 4;
const kept: { readonly bytes: Uint8Array; readonly topology: Topology }[] = [];

/**
 * Decodes a document without keeping references to `bytes`. Throws `DamagedError`. Recent results are cached, because a
 * node sees each document several times: in PREPARE, in ACCEPT, when it fetches it, and twice on its disk.
 */
export function decodeTopology(bytes: Uint8Array): Topology {
  const at = kept.findIndex((each) => Buffer.compare(each.bytes, bytes) === 0);
  const known = kept[at] ?? { bytes: copyOf(bytes), topology: readDocument(bytes) };
  if (at !== 0) {
    if (at > 0) kept.splice(at, 1);
    kept.unshift(known);
    kept.length = Math.min(kept.length, KEPT_DOCUMENTS);
  }
  return known.topology;
}

function readDocument(bytes: Uint8Array): Topology {
  if (bytes.length > MAX_TOPOLOGY_BYTES) throw new DamagedError('the topology document is too large');
  const header = new ByteReader(bytes, 0, Math.min(HEADER_BYTES, bytes.length));
  if (header.u32() !== MAGIC) throw new DamagedError('not a topology document');
  const version = header.u16();
  if (version !== PLAIN_VERSION && version !== FEATURES_VERSION)
    throw new DamagedError('unknown version of the topology document');
  if (header.u32() !== bytes.length - HEADER_BYTES) throw new DamagedError('wrong length of the topology document');
  const checksum = header.u32();
  if (checksum !== crc32c(bytes.subarray(HEADER_BYTES)))
    throw new DamagedError('wrong checksum of the topology document');
  const topology = readBody(new ByteReader(bytes, HEADER_BYTES), version);
  try {
    checkTopology(topology);
  } catch (error) {
    if (error instanceof AssertionError) throw new DamagedError(`invalid topology document: ${error.message}`);
    throw error;
  }
  return topology;
}

function readBody(body: ByteReader, version: number): Topology {
  const epoch = body.u64();
  const clusterId = Buffer.from(body.raw(CLUSTER_ID_BYTES)).toString('hex');
  const replicas = body.u8();
  const nextId = body.u32();
  const voterIndexes = readIndexes(body);
  const count = body.u16();
  if (count > MAX_MEMBERS) throw new DamagedError('too many members');
  const entries = Array.from({ length: count }, () => readMember(body));
  const policies = readPolicies(body.block());
  const voters = resolve(voterIndexes, entries);
  const sets = Array.from({ length: body.u16() }, () => resolve(readIndexes(body), entries));
  const slots = readSlots(body.raw(SLOT_BYTES * SLOT_COUNT), sets, epoch);
  const features = version === FEATURES_VERSION ? Array.from({ length: body.u8() }, () => readFeature(body)) : [];
  const lost = features.includes('lost-centres') ? Array.from({ length: body.u16() }, () => readLost(body)) : [];
  const scatter = features.includes('scatter-width') ? readScatter(body) : defaultScatterOf(clusterId);
  const earlierScatter = features.includes('scatter-width') ? readScatter(body) : scatter;
  const steering = features.includes('steering') ? readSteering(body, earlierScatter) : NOT_STEERED;
  const members = features.includes('machines') ? entries.map((entry) => readMachine(body, entry)) : entries;
  body.finish();
  return { clusterId, epoch, replicas, members, nextId, voters, policies, features, lost, scatter, steering, slots };
}

function readLost(body: ByteReader): LostMember {
  return { identity: Buffer.from(body.raw(IDENTITY_BYTES)).toString('hex'), dataCentre: body.text() };
}

function readFeature(body: ByteReader): Feature {
  const name = body.text();
  if (!isFeature(name)) throw new DamagedError(`the cluster uses the feature ${name}, which needs a later release`);
  return name;
}

/** Slots with the same replicas since the same epoch share one entry. */
function readSlots(bytes: Uint8Array, sets: readonly Replicas[], epoch: number): readonly SlotEntry[] {
  const stretches: SlotStretch[] = [];
  const shared = new Map<number, SlotEntry>();
  for (let at = 0; at < bytes.length;) {
    const index = readU16(bytes, at);
    const age = readU32(bytes, at + 2);
    const replicas = sets[index];
    if (replicas === undefined || age > epoch)
      throw new DamagedError('a slot has an unknown replica set or an invalid epoch');
    const name = index * 0x1_0000_0000 + age;
    const entry = shared.get(name) ?? { replicas, since: epoch - age };
    shared.set(name, entry);
    const end = Math.floor(firstChange(bytes, at + SLOT_BYTES) / SLOT_BYTES);
    stretches.push({ from: at / SLOT_BYTES, end, entry });
    at = end * SLOT_BYTES;
  }
  return slotsOf(stretches);
}

/** Returns the first byte from `from` on that differs from the same byte of the slot before. */
function firstChange(bytes: Uint8Array, from: number): number {
  let at = from;
  while (at < bytes.length && bytes[at] === bytes[at - SLOT_BYTES]) at++;
  return at;
}

function writeMember(body: ByteWriter, member: Member): void {
  body.u32(member.id).raw(Buffer.from(member.identity, 'hex')).u16(member.port).u16(member.busPort).f64(member.weight);
  body.text(member.host).text(member.rack).text(member.dataCentre);
}

function readMember(body: ByteReader): Member {
  const id = body.u32();
  const identity = Buffer.from(body.raw(IDENTITY_BYTES)).toString('hex');
  const port = body.u16();
  const busPort = body.u16();
  const weight = readWeight(body);
  // The id must not come first (docs/design/performance.md#stable-shapes).
  return { identity, id, port, busPort, weight, host: body.text(), rack: body.text(), dataCentre: body.text() };
}

function writeMachine(body: ByteWriter, { machine }: Member): void {
  if (machine === undefined) body.u8(0);
  else body.u8(1).raw(Buffer.from(machine, 'hex'));
}

function readMachine(body: ByteReader, member: Member): Member {
  return body.u8() === 0 ? member : { ...member, machine: Buffer.from(body.raw(IDENTITY_BYTES)).toString('hex') };
}

function writeReplicas(body: ByteWriter, replicas: Replicas, indexOf: ReadonlyMap<MemberId, number>): void {
  body.u8(replicas.current.length).u8(replicas.incoming.length);
  for (const id of [...replicas.current, ...replicas.incoming]) body.u16(indexOf.get(id) as number);
}

interface Indexes {
  readonly current: readonly number[];
  readonly incoming: readonly number[];
}

function readIndexes(body: ByteReader): Indexes {
  const currentCount = body.u8();
  const incomingCount = body.u8();
  const current: number[] = [];
  const incoming: number[] = [];
  while (current.length < currentCount) current.push(body.u16());
  while (incoming.length < incomingCount) incoming.push(body.u16());
  return { current, incoming };
}

function resolve(indexes: Indexes, members: readonly Member[]): Replicas {
  const idAt = (index: number): MemberId => {
    const member = members[index];
    if (member === undefined) throw new DamagedError('a replica or voter is not a member');
    return member.id;
  };
  return { current: indexes.current.map(idAt), incoming: indexes.incoming.map(idAt) };
}

/** Parses policies from JSON. Throws `DamagedError`. */
export function readPolicies(bytes: Uint8Array): Policy[] {
  let policies: unknown;
  try {
    policies = JSON.parse(textOf(bytes));
  } catch {
    throw new DamagedError('the policies are not valid JSON');
  }
  if (!Array.isArray(policies) || !policies.every(isPolicy)) throw new DamagedError('the policies are malformed');
  return policies;
}

function isPolicy(value: unknown): value is Policy {
  return typeof value === 'object' && value !== null && 'prefix' in value && typeof value.prefix === 'string';
}
