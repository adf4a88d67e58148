/** The BF.* commands. */

import { MAX_CAPACITY, MAX_ERROR_RATE, MAX_EXPANSION } from './directives.ts';
import type { Elements } from '../../keyspace/cells/elements.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { sum } from '../../util/arrays.ts';
import { EMPTY } from '../../util/bytes.ts';
import type { Args } from '../args.ts';
import { elementsAt, typedRowAt } from '../collections/collection-row.ts';
import type { Context } from '../command.ts';
import { rowAt } from '../key-row.ts';
import { optionName } from '../options.ts';
import { ErrorReply, OK, type Reply } from '../reply.ts';
import { bloomHeader, bloomOfHeader } from './bloom-encoding.ts';
import {
  BloomFilter,
  bloomFlag,
  bloomMeta,
  hashCount,
  isValidBloom,
  itemCount,
  layerLengths,
  newLayer,
} from './bloom-filter.ts';
import { chunkAfter, roomAt } from './filter-chunks.ts';
import {
  booleanReply,
  checked,
  createSketch,
  elementsIfOfType,
  fieldsReply,
  findOption,
  fractionAt,
  integerAt,
  ITEM_EXISTS,
  itemError,
  mapArguments,
  NOT_FOUND,
  READS_FAST,
  refuse,
  refuseArity,
  sketchCommands,
  UNKNOWN_ARGUMENT,
  WRITES,
} from './sketch-row.ts';

const BAD_DATA = 'ERR received bad data';

/** What Redis needs besides the bits, for a filter and for each layer. BF.INFO includes it in the size. */
const FILTER_OVERHEAD_BYTES = 32;
const LAYER_OVERHEAD_BYTES = 64;

const INFO_FIELDS = ['CAPACITY', 'SIZE', 'FILTERS', 'ITEMS', 'EXPANSION'];

export const bloomCommands = sketchCommands(
  { category: 'bloom', group: 'bf', since: '1.0.0', complexity: 'O(K) for each item, with K hash functions' },
  [
    {
      name: 'bf.reserve',
      arity: -4,
      syntax: 'key error_rate:d capacity:i [EXPANSION expansion:i] [NONSCALING]',
      flags: WRITES,
      summary: 'Creates a Bloom filter.',
      complexity: 'O(1)',
      run: reserve,
    },
    {
      name: 'bf.add',
      arity: 3,
      syntax: 'key item',
      flags: WRITES,
      summary: 'Adds an item to a Bloom filter.',
      run: add,
    },
    {
      name: 'bf.madd',
      arity: -3,
      syntax: 'key item...',
      flags: WRITES,
      summary: 'Adds items to a Bloom filter.',
      run: addMany,
    },
    {
      name: 'bf.insert',
      arity: -4,
      syntax: 'key [CAPACITY capacity:i] [ERROR error:d] [EXPANSION expansion:i] [NOCREATE] [NONSCALING] ITEMS item...',
      flags: WRITES,
      summary: 'Adds items to a Bloom filter, which it can create with given parameters.',
      run: insert,
    },
    {
      name: 'bf.exists',
      arity: 3,
      syntax: 'key item',
      flags: READS_FAST,
      summary: 'Tests whether a Bloom filter may have an item.',
      run: (view, args) => exist(view, args)[0] as Reply,
    },
    {
      name: 'bf.mexists',
      arity: -3,
      syntax: 'key item...',
      flags: READS_FAST,
      summary: 'Tests which items a Bloom filter may have.',
      run: exist,
    },
    {
      name: 'bf.card',
      arity: 2,
      syntax: 'key',
      flags: READS_FAST,
      summary: 'Returns the number of items in a Bloom filter.',
      complexity: 'O(1)',
      run: (view, args) => (rowAt(view, args, 1).live ? itemCount(filterOf(view, args)) : 0),
    },
    {
      name: 'bf.info',
      arity: -2,
      syntax: `key [${INFO_FIELDS.join('|')}]`,
      flags: READS_FAST,
      summary: 'Describes a Bloom filter.',
      complexity: 'O(1)',
      run: info,
    },
    {
      name: 'bf.debug',
      arity: 2,
      syntax: 'key',
      flags: READS_FAST,
      summary: 'Describes the layers of a Bloom filter.',
      complexity: 'O(1)',
      run: debug,
    },
    {
      name: 'bf.scandump',
      arity: 3,
      syntax: 'key iterator:i',
      flags: READS_FAST,
      summary: 'Returns the next chunk of a Bloom filter.',
      complexity: 'O(N) for a chunk of N bytes',
      run: scanDump,
    },
    {
      name: 'bf.loadchunk',
      arity: 4,
      syntax: 'key iterator:i data',
      flags: WRITES,
      summary: 'Restores a chunk of BF.SCANDUMP.',
      complexity: 'O(N) for a chunk of N bytes',
      run: loadChunk,
    },
  ],
);

interface Options {
  capacity?: number;
  errorRate?: number;
  expansion?: number;
  isNonScaling?: boolean;
}

function filterOf(view: View, args: Args): BloomFilter {
  return new BloomFilter(elementsAt(view, args, 1, rowType.BLOOM) ?? refuse(NOT_FOUND));
}

function openOrCreate(view: View, args: Args, { config }: Context, options: Options = {}): Elements {
  const row = typedRowAt(view, args, 1, rowType.BLOOM);
  if (row.live) return view.elements(row);
  const { capacity = config.get('bf-initial-size'), expansion = config.get('bf-expansion-factor') } = options;
  const errorRate = Math.min(options.errorRate ?? config.get('bf-error-rate'), MAX_ERROR_RATE);
  const scales = expansion > 0 && options.isNonScaling !== true;
  const flags = bloomFlag.EXACT_SIZE | bloomFlag.WIDE_HASH | (scales ? 0 : bloomFlag.NON_SCALING);
  // The error rates of all layers add up to twice that of the first.
  const shape = { flags, expansion, layers: [newLayer(flags, capacity, scales ? errorRate / 2 : errorRate)] };
  if (!isValidBloom(shape)) refuse('ERR Insufficient memory to create filter');
  return createSketch(view, row, rowType.BLOOM, bloomMeta(shape));
}

function reserve(view: View, args: Args, context: Context): Reply {
  if (args.count > 7) refuseArity(args);
  const errorRate = fractionAt(
    args,
    2,
    'ERR bad error rate',
    'ERR error rate must be in the range (0.000000, 1.000000)',
  );
  const capacity = integerAt(args, 3) ?? refuse('ERR bad capacity');
  checked(capacity, 1, MAX_CAPACITY, `ERR capacity must be in the range [1, ${MAX_CAPACITY}]`);
  const isNonScaling = findOption(args, 4, 'NONSCALING') !== undefined;
  const options: Options = { errorRate, capacity, isNonScaling };
  const at = findOption(args, 4, 'EXPANSION');
  if (at !== undefined) {
    const expansion = integerAt(args, at + 1) ?? refuse(at + 1 < args.count ? 'ERR bad expansion' : 'ERR no expansion');
    if (isNonScaling && expansion !== 0) refuse('Nonscaling filters cannot expand');
    options.expansion = checked(
      expansion,
      0,
      MAX_EXPANSION,
      `ERR expansion must be in the range [0, ${MAX_EXPANSION}]`,
    );
  }
  if (typedRowAt(view, args, 1, rowType.BLOOM).live) refuse(ITEM_EXISTS);
  openOrCreate(view, args, context, options);
  return OK;
}

function add(view: View, args: Args, context: Context): Reply {
  const reply = addMany(view, args, context)[0] as Reply;
  return reply instanceof ErrorReply ? refuse(reply.message) : reply;
}

function addMany(view: View, args: Args, context: Context): Reply[] {
  return addItems(new BloomFilter(openOrCreate(view, args, context)), args, 2, context);
}

/** RedisBloom recognizes these options by their first letters. */
function insert(view: View, args: Args, context: Context): Reply {
  const options: Options = {};
  let creates = true;
  let i = 2;
  const next = (): number => (++i < args.count ? i : refuseArity(args));
  for (let name = optionName(args, i); !name.startsWith('I'); name = optionName(args, next())) {
    if (name.startsWith('ER')) options.errorRate = fractionAt(args, next(), 'Bad error rate');
    else if (name.startsWith('E'))
      options.expansion = checked(integerAt(args, next()), 0, MAX_EXPANSION, 'Bad expansion');
    else if (name.startsWith('C')) options.capacity = checked(integerAt(args, next()), 1, MAX_CAPACITY, 'Bad capacity');
    else if (name.startsWith('NOC')) creates = false;
    else if (name.startsWith('N')) options.isNonScaling = true;
    else refuse(UNKNOWN_ARGUMENT);
  }
  const first = next();
  const filter = creates ? new BloomFilter(openOrCreate(view, args, context, options)) : filterOf(view, args);
  return addItems(filter, args, first, context);
}

function addItems(filter: BloomFilter, args: Args, first: number, context: Context): Reply[] {
  const replies: Reply[] = [];
  for (let i = first; i < args.count; i++) {
    const outcome = filter.add(args.at(i));
    if (outcome === 'full') {
      replies.push(itemError(context, 'ERR non scaling filter is full'));
      break;
    }
    replies.push(
      outcome === 'too-large' ? new ErrorReply('ERR problem inserting into filter') : booleanReply(outcome === 'added'),
    );
  }
  filter.save();
  return replies;
}

function exist(view: View, args: Args): Reply[] {
  const elements = elementsIfOfType(view, args, rowType.BLOOM);
  const filter = elements && new BloomFilter(elements);
  const replies = mapArguments(args, 2, (i) => booleanReply(filter?.has(args.at(i)) === true));
  filter?.array.confirm();
  return replies;
}

function info(view: View, args: Args, { protocol }: Context): Reply {
  if (args.count > 3) refuseArity(args);
  const filter = filterOf(view, args);
  const { layers, flags, expansion } = filter;
  const fields = {
    Capacity: sum(layers.map(({ capacity }) => capacity)),
    Size: FILTER_OVERHEAD_BYTES + LAYER_OVERHEAD_BYTES * layers.length + sum(layerLengths(filter)),
    'Number of filters': layers.length,
    'Number of items inserted': itemCount(filter),
    'Expansion rate': flags & bloomFlag.NON_SCALING ? null : expansion,
  };
  if (args.count === 2) return fieldsReply(fields);
  const [name, value] =
    Object.entries(fields)[INFO_FIELDS.indexOf(optionName(args, 2))] ?? refuse('Invalid information value');
  return protocol === 3 ? fieldsReply({ [name]: value }) : [value];
}

function debug(view: View, args: Args): Reply {
  const filter = filterOf(view, args);
  const width = filter.flags & bloomFlag.WIDE_HASH ? 64 : 32;
  const lines = filter.layers.map(
    (layer) =>
      `bytes:${layer.bits / 8} bits:${layer.bits} hashes:${hashCount(layer)} hashwidth:${width} ` +
      `capacity:${layer.capacity} size:${layer.items} ratio:${rateText(layer.errorRate)}`,
  );
  return [`size:${itemCount(filter)}`, ...lines];
}

/** A fraction with six digits, in the style of C's `%g`. */
function rateText(rate: number): string {
  const rounded = Number(rate.toPrecision(6));
  return rounded >= 1e-4 ? String(rounded) : rounded.toExponential().replace(/-(\d)$/, '-0$1');
}

function scanDump(view: View, args: Args): Reply {
  const filter = filterOf(view, args);
  const iterator = integerAt(args, 2) ?? refuse('Second argument must be numeric');
  if (iterator === 0) return [1, bloomHeader(filter)];
  return chunkAfter(filter.array.elements, layerLengths(filter), iterator) ?? [0, EMPTY];
}

function loadChunk(view: View, args: Args): Reply {
  const iterator = integerAt(args, 2) ?? refuse('ERR Second argument must be numeric');
  const row = rowAt(view, args, 1);
  const chunk = args.at(3);
  if (!row.live && iterator === 1) {
    createSketch(view, row, rowType.BLOOM, bloomMeta(bloomOfHeader(chunk) ?? refuse(BAD_DATA)));
    return OK;
  }
  const filter = filterOf(view, args);
  if (iterator < Math.max(1, chunk.length)) refuse(BAD_DATA);
  const start = iterator - 1 - chunk.length;
  const room = roomAt(layerLengths(filter), start);
  if (room === 0) refuse('ERR invalid offset - no link found');
  if (room < chunk.length) refuse('ERR invalid chunk - Too big for current filter');
  filter.array.write(start, chunk);
  filter.save();
  return OK;
}
