/**
 * A text that is the same for equal values, whatever their encoding and whichever server encoded them: the members of
 * sets and hashes are sorted. Not in it is when consumers of a stream were last seen, which reading changes, nor the
 * messages of idempotent producers, which each server forgets by its own clock.
 */

import { compareBytes, EMPTY } from '../util/bytes.ts';
import { parseJson } from '../json/parse.ts';
import { encodeDocument } from '../json/serialize.ts';
import { JsonError } from '../json/value.ts';
import type { GroupImage, StreamImage } from './stream.ts';
import type { RdbValue } from './value.ts';
import type { VectorSetValue } from '../commands/vector-sets/rdb-form.ts';

export function valueText(value: RdbValue): string {
  switch (value.kind) {
    case 'string':
      return `string ${quoted(value.value)}`;
    case 'list':
      return `list ${value.values.map(quoted).join(' ')}`;
    case 'set':
      return `set ${value.members.toSorted(compareBytes).map(quoted).join(' ')}`;
    case 'sorted-set':
      return `zset ${value.members
        .map(({ member, score }) => `${quoted(member)} ${score === 0 ? 0 : score}`)
        .sort()
        .join(' ')}`;
    case 'hash': {
      const pairs: string[] = [];
      for (let i = 0; i < value.words.length; i += 2) {
        const deadline = value.deadlines[i / 2] ?? 0;
        const until = deadline === 0 ? '' : ` until ${deadline}`;
        pairs.push(`${quoted(value.words[i] as Uint8Array)} ${quoted(value.words[i + 1] as Uint8Array)}${until}`);
      }
      return `hash ${pairs.sort().join(' ')}`;
    }
    case 'stream':
      return `stream ${streamText(value.stream)}`;
    case 'json':
      return `json ${quoted(canonicalJson(value.text))}`;
    case 'vector-set':
      return `vectorset ${vectorSetText(value)}`;
    default:
      return value.what;
  }
}

/** The graph is left out, since each server builds its own. */
function vectorSetText({ header: { shape, projection }, elements }: VectorSetValue): string {
  const parts = elements.map(
    ({ name, attributes = EMPTY, codes, norm, range }) =>
      `${quoted(name)} ${quoted(attributes)} ${quoted(codes)} ${norm} ${range}`,
  );
  return `${shape.quantization} ${shape.dimensions} ${shape.m} ${quoted(projection)} ${parts.sort().join(' ')}`;
}

/** Servers spell the same numbers and strings differently. Text that Kvorum cannot parse is compared as it is. */
function canonicalJson(text: Uint8Array): Uint8Array {
  try {
    return encodeDocument(parseJson(text));
  } catch (error) {
    if (error instanceof JsonError) return text;
    throw error;
  }
}

/** Length first, so that no two lists of words have the same text. */
function quoted(word: Uint8Array): string {
  return `${word.length}:${Buffer.from(word.buffer, word.byteOffset, word.length).toString('latin1')}`;
}

function hex(id: Uint8Array): string {
  return Buffer.from(id).toString('hex');
}

function streamText({ entries, lastId, maxDeletedId, added, groups }: StreamImage): string {
  const all = entries.map(({ id, words }) => `${hex(id)} ${words.map(quoted).join(' ')}`).join(' ');
  const parts = groups.map(groupText).sort().join(' ');
  return `${all} last ${hex(lastId)} deleted ${hex(maxDeletedId)} added ${added} groups ${parts}`;
}

function groupText({ name, lastId, entriesRead, consumers, nacked }: GroupImage): string {
  const parts = consumers.map((consumer) => {
    const pending = consumer.pending.map(
      ({ id, deliveredMs, deliveries }) => `${hex(id)} ${deliveredMs} ${deliveries}`,
    );
    return `${quoted(consumer.name)} ${pending.sort().join(' ')}`;
  });
  for (const { id, deliveries } of nacked) parts.push(`nacked ${hex(id)} ${deliveries}`);
  return `${quoted(name)} ${hex(lastId)} ${entriesRead ?? '?'} ${parts.sort().join(' ')}`;
}
