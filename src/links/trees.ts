/**
 * The questions by which two centres find the linked rows in which they differ, and their answers. The trees have the
 * shape of those between replicas (repl/replica/hash-trees.ts), but hash a row's entries instead of its ballot. They
 * are built by a scan when a comparison needs them, so writes pay nothing for them.
 *
 * ```
 * question  a list of items: u8 1 | u16 slot | the asker's leaves, as u32 words
 *                        or u8 2 | name row | u64 the asker's digest
 * answer    u16 for each item: a bit for each leaf that differs, or 1 if the row differs
 * ```
 */

import { ByteReader, ByteWriter, DamagedError } from '../util/byte-cursor.ts';
import type { MemberId } from '../cluster/member.ts';
import { SLOT_COUNT } from '../schema/slot.ts';
import { linkDigest } from '../keyspace/linked/link-header.ts';
import { Head, readHead } from '../keyspace/rows/head.ts';
import { readNow } from '../keyspace/rows/read-now.ts';
import { databaseOfHead } from '../keyspace/rows/row-key.ts';
import { type RowName, slotOfRow } from '../keyspace/rows/row-name.ts';
import { LEAVES, RowHasher, SLOT_WORDS } from '../repl/replica/hash-trees.ts';
import { type RowVisitor, visitRows } from '../repl/replica/slot-walk.ts';
import { bytesOf } from '../util/bytes.ts';
import { readList, writeList } from './centre-record.ts';
import type { LinkDeps } from './link-deps.ts';
import { readRowName } from './messages.ts';
import { method } from '../cluster/rpc.ts';
import { wire } from '../util/wire.ts';

/** A slot may have millions of rows, all of which are scanned before the answer. */
export const TREE_TIMEOUT_MS = 120_000;

const UNAVAILABLE = 'a replica of the compared slots is not available';

const itemKind = { LEAVES: 1, ROW: 2 } as const;

export interface SlotLeaves {
  readonly slot: number;
  readonly words: Uint32Array;
}

export interface RowDigest {
  readonly row: RowName;
  readonly digest: number;
}

export type TreeItem = SlotLeaves | RowDigest;

type TreeDeps = Pick<LinkDeps, 'server' | 'state' | 'site'>;

export function writeQuestion(writer: ByteWriter, items: readonly TreeItem[]): ByteWriter {
  return writeList(writer, items, (item) => {
    if ('row' in item) writer.u8(itemKind.ROW).name(item.row).u64(item.digest);
    else {
      writer.u8(itemKind.LEAVES).u16(item.slot);
      for (const word of item.words) writer.u32(word);
    }
  });
}

/** Throws `DamagedError`. */
export function readQuestion(reader: ByteReader): TreeItem[] {
  return readList(reader, () => {
    if (reader.u8() === itemKind.ROW) return { row: readRowName(reader), digest: reader.u64() };
    const slot = reader.u16();
    if (slot >= SLOT_COUNT) throw new DamagedError('a linked centre has sent an invalid slot');
    return { slot, words: Uint32Array.from({ length: SLOT_WORDS }, () => reader.u32()) };
  });
}

export function encodeDifferences(differences: readonly number[]): Uint8Array {
  const writer = new ByteWriter();
  for (const bits of differences) writer.u16(bits);
  return writer.finish();
}

export function readDifferences(reader: ByteReader, count: number): number[] {
  return Array.from({ length: count }, () => reader.u16());
}

/** Calls `visit` for this node's rows of a slot. Rejects with an `EngineError`. */
export function visitSlot(
  { server, state }: TreeDeps,
  slot: number,
  visit: RowVisitor,
  after?: RowName,
): Promise<void> {
  return visitRows({ store: server.keyspace.store, state, timers: server.env.timers }, slot, visit, after);
}

/** Builds this node's leaves of a slot, and shows `see` every row on the way. Rejects with an `EngineError`. */
export async function leavesOf(
  deps: TreeDeps,
  slot: number,
  see?: (key: Uint8Array, head: Head) => void,
): Promise<Uint32Array> {
  let hasher: RowHasher | undefined;
  const hashed = new Head();
  await visitSlot(deps, slot, (key, head) => {
    hashed.stamp = linkDigest(head);
    if (hashed.stamp !== 0)
      (hasher ??= new RowHasher(new Uint32Array(SLOT_WORDS))).toggle(key, 0, key.length, hashed, 0);
    see?.(key, head);
    return true;
  });
  return hasher?.words ?? new Uint32Array(SLOT_WORDS);
}

/** Answers for the whole centre, by asking a replica of each slot. Rejects if a slot cannot be read now. */
export async function answerForCentre(deps: TreeDeps, items: readonly TreeItem[]): Promise<number[]> {
  const { site } = deps;
  const byNode = new Map<MemberId, number[]>();
  for (const [index, item] of items.entries()) {
    const node = site.coordinatorOf(slotOf(item));
    if (byNode.get(node)?.push(index) === undefined) byNode.set(node, [index]);
  }
  const differences = items.map(() => 0);
  const askNode = async ([node, indexes]: [MemberId, number[]]): Promise<void> => {
    const some = indexes.map((index) => items[index] as TreeItem);
    const answer = node === site.self ? await answerHere(deps, some) : await answerThere(deps, node, some);
    for (const [i, index] of indexes.entries()) differences[index] = answer[i] as number;
  };
  await Promise.all([...byNode].map(askNode));
  return differences;
}

/** Answers from this node's rows. Rejects if a slot cannot be read now. */
export async function answerHere(deps: TreeDeps, items: readonly TreeItem[]): Promise<number[]> {
  const differences: number[] = [];
  for (const item of items) {
    if ('row' in item) differences.push(Number((await digestOf(deps, item.row)) !== item.digest));
    else differences.push(unequalLeaves(item.words, await leavesOf(deps, item.slot)));
    if (!deps.site.owns(slotOf(item))) throw new Error(UNAVAILABLE);
  }
  return differences;
}

export const LINK_COMPARE = method<readonly TreeItem[], number[]>({
  name: 'LINK_COMPARE',
  number: 92,
  tag: 3,
  since: '9acbb08',
  needs: 'linked',
  route: 'any → replica',
  purpose: 'compare linked keys with another centre',
  request: wire.field<readonly TreeItem[]>(writeQuestion, readQuestion),
  answer: { encode: encodeDifferences, decode: (bytes, items) => readDifferences(new ByteReader(bytes), items.length) },
});

async function answerThere({ site }: TreeDeps, node: MemberId, items: readonly TreeItem[]): Promise<number[]> {
  const answer = await site.ask(node, LINK_COMPARE, items, TREE_TIMEOUT_MS);
  if (answer === undefined) throw new Error(UNAVAILABLE);
  return answer;
}

async function digestOf({ server, state }: TreeDeps, row: RowName): Promise<number> {
  const key = bytesOf(row);
  const stored = await readNow(server.keyspace.store, key);
  if (stored === undefined) return 0;
  const head = new Head();
  readHead(head, stored, 0, stored.length);
  return state.isFlushed(databaseOfHead(key), slotOfRow(row), head.stamp, head.actor) ? 0 : linkDigest(head);
}

function unequalLeaves(a: Uint32Array, b: Uint32Array): number {
  let bits = 0;
  for (let leaf = 0; leaf < LEAVES; leaf++) {
    if (a[2 * leaf] !== b[2 * leaf] || a[2 * leaf + 1] !== b[2 * leaf + 1]) bits |= 1 << leaf;
  }
  return bits;
}

function slotOf(item: TreeItem): number {
  return 'row' in item ? slotOfRow(item.row) : item.slot;
}
