/** The handlers that read a vector set without searching it. */

import type { TagRange } from '../../keyspace/cells/element-steps.ts';
import { keyAfter } from '../../keyspace/cells/elements.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { copyOf } from '../../util/bytes.ts';
import type { Args } from '../args.ts';
import { BulksReply } from '../collections/bulks-reply.ts';
import { membersReply, pickMany } from '../collections/collection-pick.ts';
import { drawKey, walkable } from '../collections/collection-random.ts';
import { lastingElementsAt } from '../collections/collection-row.ts';
import type { SlicedRead } from '../collections/collection-snapshot.ts';
import { eachStepSliced } from '../collections/collection-steps.ts';
import { memberOf } from '../collections/member-key.ts';
import type { Context } from '../command.ts';
import { CommandError, wrongArity } from '../errors.ts';
import { optionName } from '../options.ts';
import { BooleanReply, DoubleReply, MapReply, NULL_ARRAY, type Reply, SimpleString } from '../reply.ts';
import type { Sliced } from '../sliced.ts';
import { NAME } from './layout.ts';
import { integerAt } from './vector-arguments.ts';
import { vectorSetOf } from './vector-set-row.ts';

export function vcard(view: View, args: Args): Reply {
  return vectorSetOf(view, args)?.elements.count ?? 0;
}

export function vdim(view: View, args: Args): Reply {
  const set = vectorSetOf(view, args);
  if (set === undefined) throw new CommandError('ERR key does not exist');
  return set.layout.shape.dimensions;
}

export function vismember(view: View, args: Args): Reply {
  return new BooleanReply(vectorSetOf(view, args)?.tree.leafOf(args.at(2)) !== undefined);
}

export function vgetattr(view: View, args: Args): Reply {
  return vectorSetOf(view, args)?.get(args.at(2))?.attributes ?? null;
}

export function vemb(view: View, args: Args): Reply {
  for (let i = 3; i < args.count; i++) if (optionName(args, i) !== 'RAW') throw new CommandError('ERR invalid option');
  const set = vectorSetOf(view, args);
  const element = set?.get(args.at(2));
  if (set === undefined || element === undefined) return null;
  const { space } = set.layout;
  if (args.count === 3) return Array.from(space.values(element), (value) => new DoubleReply(value));
  const raw = [new SimpleString(space.quantization), element.codes, new DoubleReply(element.norm)];
  return space.quantization === 'int8' ? [...raw, new DoubleReply(element.range)] : raw;
}

export function vinfo(view: View, args: Args): Reply {
  const set = vectorSetOf(view, args);
  if (set === undefined) return NULL_ARRAY;
  const { shape, height, withAttributes, added } = set.layout;
  const fields = {
    'quant-type': new SimpleString(shape.quantization),
    'hnsw-m': shape.m,
    'vector-dim': shape.dimensions,
    'projection-input-dim': shape.inputDimensions,
    size: set.elements.count,
    'max-level': height,
    'attributes-count': withAttributes,
    'vset-uid': 0,
    'hnsw-max-node-uid': added,
  };
  return new MapReply(Object.entries(fields).map(([name, value]) => [new SimpleString(name), value]));
}

export function randomMember(view: View, args: Args, { random }: Context): Reply {
  const set = vectorSetOf(view, args);
  return set === undefined ? null : memberOf(drawKey(set.elements, random) as Uint8Array);
}

export function* randomMembers(view: View, args: Args, context: Context): Sliced<Reply> {
  if (args.count > 3) throw new CommandError(wrongArity('vrandmember'));
  const count = integerAt(args, 2, 'ERR COUNT value is not an integer');
  const elements = count === 0 ? undefined : lastingElementsAt(view, args, 1, rowType.VECTOR_SET);
  return elements === undefined ? [] : yield* membersReply(view, yield* pickMany(walkable(elements), count, context));
}

export function vrange(view: View, args: Args): Reply | SlicedRead<Reply> {
  if (args.count > 5) throw new CommandError(wrongArity('vrange'));
  const count = args.count === 5 ? integerAt(args, 4, 'ERR invalid COUNT value') : -1;
  const range = rangeOf(args);
  if (vectorSetOf(view, args) === undefined || count === 0) return [];
  return function* (elements) {
    // Only a reply that goes straight to a client can be encoded ahead of time.
    const names: BulksReply | Uint8Array[] = view.mayStream ? new BulksReply('array') : [];
    let left = count;
    yield* eachStepSliced(elements.walk(NAME, range), (name) => {
      if (Array.isArray(names)) names.push(copyOf(name));
      else names.add(name);
      return --left !== 0;
    });
    return names;
  };
}

function rangeOf(args: Args): TagRange {
  const [start, end] = [boundAt(args, 2, 'start'), boundAt(args, 3, 'end')];
  if (start.mark === '+' || end.mark === '-')
    throw new CommandError("ERR '-' can only be used as first argument, '+' only as second");
  const lower = start.mark === '(' ? keyAfter(start.name) : start.name;
  return end.mark === '+' ? { lower } : { lower, upper: end.mark === '[' ? keyAfter(end.name) : end.name };
}

function boundAt(args: Args, i: number, side: string): { mark: string; name: Uint8Array } {
  const bytes = args.at(i);
  const mark = String.fromCharCode(bytes[0] ?? 0);
  if (!(bytes.length > 1 ? '[(' : '-+').includes(mark)) throw new CommandError(`ERR invalid ${side} range format`);
  return { mark, name: copyOf(bytes.subarray(1)) };
}
