/** The handlers of VADD, VREM, VSETATTR and KV.VRESTORE. */

import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { isIntact, restoreValue } from '../../rdb/payload.ts';
import { DEFAULT_M, MAX_M, MIN_M, type Quantization, type VectorShape } from './rdb-form.ts';
import { budget, work } from '../../util/budget.ts';
import type { Args } from '../args.ts';
import { typedRowAt } from '../collections/collection-row.ts';
import { CommandError, NO_SUCH_KEY, wrongArity } from '../errors.ts';
import { rowAt } from '../key-row.ts';
import { optionName } from '../options.ts';
import { BooleanReply, OK, type Reply } from '../reply.ts';
import { MAX_MATRIX_ENTRIES } from './projection.ts';
import { dimensionMismatch, dimensionsAt, effortAt, inputMismatch, integerAt, vectorAt } from './vector-arguments.ts';
import { VectorSet, vectorSetOf } from './vector-set-row.ts';

const QUANTIZATION_OPTIONS: ReadonlyMap<string, Quantization> = new Map([
  ['NOQUANT', 'f32'],
  ['Q8', 'int8'],
  ['BIN', 'bin'],
]);

interface AddOptions {
  quantization: Quantization;
  m: number;
  attributes: Uint8Array | undefined;
}

export function vadd(view: View, args: Args): Reply {
  const reduces = optionName(args, 2) === 'REDUCE';
  const { values, end } = vectorAt(args, reduces ? 4 : 2);
  const dimensions = reduces ? dimensionsAt(args, 3, values.length) : values.length;
  if (end === args.count) throw new CommandError(wrongArity('vadd'));
  const { quantization, m, attributes } = addOptions(args, end + 1);
  const shape = { quantization, dimensions, inputDimensions: reduces ? values.length : 0, m };
  const row = typedRowAt(view, args, 1, rowType.VECTOR_SET);
  if (!row.live && dimensions * shape.inputDimensions > MAX_MATRIX_ENTRIES)
    throw new CommandError(`ERR the projection of REDUCE may have at most ${MAX_MATRIX_ENTRIES} entries`);
  const set = row.live ? new VectorSet(view.elements(row)) : VectorSet.create(view, row, shape);
  checkShape(shape, set.layout.shape);
  const { codes, norm, range } = set.layout.space.quantize(reduces ? set.reduce(values) : values);
  return new BooleanReply(set.put({ name: args.at(end), attributes, codes, norm, range }));
}

/** EF and CAS say how Redis builds its graph, and have no effect here. */
function addOptions(args: Args, first: number): AddOptions {
  const options: AddOptions = { quantization: 'int8', m: DEFAULT_M, attributes: undefined };
  for (let i = first; i < args.count; i++) {
    const name = optionName(args, i);
    const hasValue = i + 1 < args.count;
    const quantization = QUANTIZATION_OPTIONS.get(name);
    if (quantization !== undefined) options.quantization = quantization;
    else if (name === 'EF' && hasValue) effortAt(args, ++i);
    else if (name === 'M' && hasValue) options.m = integerAt(args, ++i, 'ERR invalid M', MIN_M, MAX_M);
    else if (name === 'SETATTR' && hasValue) options.attributes = args.at(++i);
    else if (name !== 'CAS') throw new CommandError('ERR invalid option after element');
  }
  return options;
}

function checkShape(asked: VectorShape, { quantization, m, dimensions, inputDimensions }: VectorShape): void {
  if (asked.quantization !== quantization)
    throw new CommandError('ERR asked quantization mismatch with existing vector set');
  if (asked.m !== m) throw new CommandError('ERR asked M value mismatch with existing vector set');
  const given = asked.inputDimensions || asked.dimensions;
  const fits =
    inputDimensions === 0 ? given === dimensions : asked.inputDimensions > 0 && asked.dimensions === dimensions;
  if (!fits) throw dimensionMismatch(given, dimensions);
  if (asked.inputDimensions === inputDimensions) return;
  if (inputDimensions > 0) throw inputMismatch(given, inputDimensions);
  throw new CommandError('ERR cannot add projection to existing set without projection');
}

export function vrem(view: View, args: Args): Reply {
  const set = vectorSetOf(view, args);
  const isRemoved = set?.remove(args.at(2)) === true;
  if (set?.elements.count === 0) view.remove(rowAt(view, args, 1));
  return new BooleanReply(isRemoved);
}

export function vsetattr(view: View, args: Args): Reply {
  const attributes = args.length(3) === 0 ? undefined : args.at(3);
  return new BooleanReply(vectorSetOf(view, args)?.setAttributes(args.at(2), attributes) === true);
}

/** An import cannot use VADD, which would reduce and round the vectors a second time. */
export function vrestore(view: View, args: Args): Reply {
  const set = vectorSetOf(view, args);
  if (set === undefined) throw new CommandError(NO_SUCH_KEY);
  const payload = args.at(2);
  const value = isIntact(payload) ? restoreValue(payload) : undefined;
  if (value?.kind !== 'vector-set') throw new CommandError('ERR Bad data format');
  checkShape(value.header.shape, { ...set.layout.shape, inputDimensions: 0 });
  budget.within(work.REQUEST, value.elements, (elements) => {
    for (const element of elements) set.put(element);
  });
  return OK;
}
