/** The CF.* commands. */

import { MAX_BUCKET_SIZE, MAX_CAPACITY, MAX_EXPANSION, MAX_ITERATIONS } from './directives.ts';
import type { Elements } from '../../keyspace/cells/elements.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { sum } from '../../util/arrays.ts';
import type { Args } from '../args.ts';
import { elementsAt, typedRowAt } from '../collections/collection-row.ts';
import type { Context } from '../command.ts';
import { rowAt } from '../key-row.ts';
import { optionName } from '../options.ts';
import { OK, type Reply } from '../reply.ts';
import { cuckooHeader, cuckooOfHeader } from './cuckoo-encoding.ts';
import {
  CuckooFilter,
  cuckooNumbers,
  type CuckooShape,
  isValidCuckoo,
  powerOfTwo,
  tableLengths,
} from './cuckoo-filter.ts';
import { chunkAfter, roomAt } from './filter-chunks.ts';
import { operate } from './sketch-job.ts';
import {
  booleanReply,
  checked,
  createSketch,
  elementsIfOfType,
  fieldsReply,
  findOption,
  type Handler,
  integerAt,
  ITEM_EXISTS,
  itemsFrom,
  NOT_FOUND,
  READS_FAST,
  refuse,
  refuseArity,
  sketchCommands,
  UNKNOWN_ARGUMENT,
  WRITES,
} from './sketch-row.ts';
import { metaOf } from './sparse-bytes.ts';

const INVALID_POSITION = 'Invalid position';

/** What Redis needs besides the buckets, for a filter and for each table. CF.INFO includes it in the size. */
const FILTER_OVERHEAD_BYTES = 40;
const TABLE_OVERHEAD_BYTES = 16;

/** CF.DEL compacts a filter when the deletions exceed this share of its items. */
const COMPACTED_SHARE = 0.1;

/** It leaves a larger filter as it is, because others would wait. A follower goes further, to stay equal to its source. */
const MAX_COMPACTED_BYTES = 2 ** 18;
const MAX_REPLAYED_COMPACTED_BYTES = 2 ** 24;

const INSERT_SYNTAX = 'key [CAPACITY capacity:i] [NOCREATE] ITEMS item...';

export const cuckooCommands = sketchCommands(
  { category: 'cuckoo', group: 'cf', since: '1.0.0', complexity: 'O(T) for each item, with T tables' },
  [
    {
      name: 'cf.reserve',
      arity: -3,
      syntax: 'key capacity:i [BUCKETSIZE bucketsize:i] [MAXITERATIONS maxiterations:i] [EXPANSION expansion:i]',
      flags: WRITES,
      summary: 'Creates a cuckoo filter.',
      complexity: 'O(1)',
      run: reserve,
    },
    {
      name: 'cf.add',
      arity: 3,
      syntax: 'key item',
      flags: WRITES,
      summary: 'Adds an item to a cuckoo filter.',
      run: adding({ onlyNew: false }),
    },
    {
      name: 'cf.addnx',
      arity: 3,
      syntax: 'key item',
      flags: WRITES,
      summary: 'Adds an item to a cuckoo filter that lacks it.',
      run: adding({ onlyNew: true }),
    },
    {
      name: 'cf.insert',
      arity: -4,
      syntax: INSERT_SYNTAX,
      flags: WRITES,
      summary: 'Adds items to a cuckoo filter.',
      run: inserting({ onlyNew: false }),
    },
    {
      name: 'cf.insertnx',
      arity: -4,
      syntax: INSERT_SYNTAX,
      flags: WRITES,
      summary: 'Adds the items that a cuckoo filter lacks.',
      run: inserting({ onlyNew: true }),
    },
    {
      name: 'cf.exists',
      arity: 3,
      syntax: 'key item',
      flags: READS_FAST,
      summary: 'Tests whether a cuckoo filter may have an item.',
      run: (view, args, context) => exist(view, args, context)[0] as Reply,
    },
    {
      name: 'cf.mexists',
      arity: -3,
      syntax: 'key item...',
      flags: READS_FAST,
      summary: 'Tests which items a cuckoo filter may have.',
      run: exist,
    },
    {
      name: 'cf.count',
      arity: 3,
      syntax: 'key item',
      flags: READS_FAST,
      summary: 'Estimates how often a cuckoo filter has an item.',
      run: count,
    },
    {
      name: 'cf.del',
      arity: 3,
      syntax: 'key item',
      flags: ['write', 'module', 'fast'],
      summary: 'Removes an item from a cuckoo filter once.',
      run: remove,
    },
    {
      name: 'cf.compact',
      arity: 2,
      syntax: 'key',
      flags: ['write', 'module'],
      summary: 'Moves the items of a cuckoo filter into fewer tables.',
      complexity: 'O(N) for a filter of N bytes',
      run: compact,
    },
    {
      name: 'cf.info',
      arity: 2,
      syntax: 'key',
      flags: READS_FAST,
      summary: 'Describes a cuckoo filter.',
      complexity: 'O(1)',
      run: info,
    },
    {
      name: 'cf.debug',
      arity: 2,
      syntax: 'key',
      flags: READS_FAST,
      summary: 'Describes a cuckoo filter in one line.',
      complexity: 'O(1)',
      run: debug,
    },
    {
      name: 'cf.scandump',
      arity: 3,
      syntax: 'key iterator:i',
      flags: READS_FAST,
      summary: 'Returns the next chunk of a cuckoo filter.',
      complexity: 'O(N) for a chunk of N bytes',
      run: scanDump,
    },
    {
      name: 'cf.loadchunk',
      arity: 4,
      syntax: 'key iterator:i data',
      flags: WRITES,
      summary: 'Restores a chunk of CF.SCANDUMP.',
      complexity: 'O(N) for a chunk of N bytes',
      run: loadChunk,
    },
  ],
);

function filterOf(view: View, args: Args): CuckooFilter {
  return new CuckooFilter(elementsAt(view, args, 1, rowType.CUCKOO) ?? refuse(NOT_FOUND));
}

function filterIfAny(view: View, args: Args): CuckooFilter | undefined {
  const elements = elementsIfOfType(view, args, rowType.CUCKOO);
  return elements && new CuckooFilter(elements);
}

type Options = Pick<CuckooShape, 'bucketSize' | 'iterations' | 'expansion'>;

function defaults({ config }: Context): Options {
  return {
    bucketSize: config.get('cf-bucket-size'),
    iterations: config.get('cf-max-iterations'),
    expansion: config.get('cf-expansion-factor'),
  };
}

function create(view: View, row: Row, capacity: number, options: Options): Elements {
  if (capacity < 2 * options.bucketSize) refuse('ERR Could not create filter');
  const buckets = powerOfTwo(Math.floor(capacity / options.bucketSize));
  const shape = { ...options, tables: 1, buckets, items: 0, deletions: 0, expansion: powerOfTwo(options.expansion) };
  return createSketch(view, row, rowType.CUCKOO, metaOf(cuckooNumbers(shape)));
}

function reserve(view: View, args: Args, context: Context): Reply {
  if (args.count % 2 === 0) refuseArity(args);
  const capacity = integerAt(args, 2) ?? refuse('Bad capacity');
  const option = (name: string, min: number, max: number): number | undefined => {
    const at = findOption(args, 3, name);
    if (at === undefined) return undefined;
    const value = integerAt(args, at + 1) ?? refuse(`Couldn't parse ${name}`);
    return checked(value, min, max, `${name}: value must be in the range [${min}, ${max}]`);
  };
  const usual = defaults(context);
  const options = {
    iterations: option('MAXITERATIONS', 1, MAX_ITERATIONS) ?? usual.iterations,
    bucketSize: option('BUCKETSIZE', 1, MAX_BUCKET_SIZE) ?? usual.bucketSize,
    expansion: option('EXPANSION', 0, MAX_EXPANSION) ?? usual.expansion,
  };
  checked(
    capacity,
    2 * options.bucketSize,
    MAX_CAPACITY,
    `Capacity must be in the range [2 * BUCKETSIZE, ${MAX_CAPACITY}]`,
  );
  const row = typedRowAt(view, args, 1, rowType.CUCKOO);
  if (row.live) refuse(ITEM_EXISTS);
  create(view, row, capacity, options);
  return OK;
}

function filterToFill(view: View, args: Args, context: Context, capacity?: number): CuckooFilter {
  const { config, isReplayed } = context;
  const row = typedRowAt(view, args, 1, rowType.CUCKOO);
  const filter = row.live ? new CuckooFilter(view.elements(row)) : undefined;
  if ((filter?.shape.tables ?? 1) >= config.get('cf-max-expansions') && !isReplayed)
    refuse('Maximum expansions reached');
  return filter ?? new CuckooFilter(create(view, row, capacity ?? config.get('cf-initial-size'), defaults(context)));
}

function adding({ onlyNew }: { onlyNew: boolean }): Handler {
  return (view, args, context) => {
    const filter = filterToFill(view, args, context);
    if (onlyNew && filter.has(args.at(2))) {
      filter.array.confirm();
      return booleanReply(false);
    }
    const isAdded = filter.add(args.at(2));
    filter.save();
    if (!isAdded) refuse(filter.shape.expansion === 0 ? 'Filter is full' : 'ERR Insufficient memory');
    return booleanReply(true);
  };
}

/** RedisBloom recognizes these options by their first letter. */
function inserting({ onlyNew }: { onlyNew: boolean }): Handler {
  return (view, args, context) => {
    let capacity: number | undefined;
    let creates = true;
    let i = 2;
    const next = (): number => (++i < args.count ? i : refuseArity(args));
    for (let name = optionName(args, i); !name.startsWith('I'); name = optionName(args, next())) {
      if (name.startsWith('C')) {
        capacity = integerAt(args, next()) ?? refuse('Bad capacity');
        const least = 2 * defaults(context).bucketSize;
        checked(capacity, least, MAX_CAPACITY, `Capacity must be in the range [cf-bucket-size * 2, ${MAX_CAPACITY}]`);
      } else if (name.startsWith('N')) creates = false;
      else refuse(UNKNOWN_ARGUMENT);
    }
    const first = next();
    if (!creates && !rowAt(view, args, 1).live) refuse(NOT_FOUND);
    const { elements } = filterToFill(view, args, context, capacity).array;
    const name = onlyNew ? 'addNewToFilter' : 'addToFilter';
    const outcomes = operate(elements, { name, items: itemsFrom(args, first) }, args, context);
    return onlyNew || context.protocol === 2 ? outcomes : outcomes.map((outcome) => booleanReply(outcome === 1));
  };
}

function exist(view: View, args: Args, context: Context): Reply[] {
  const elements = elementsIfOfType(view, args, rowType.CUCKOO);
  const items = itemsFrom(args, 2);
  const found = elements && operate(elements, { name: 'findInFilter', items }, args, context);
  return items.map((_, i) => booleanReply(found?.[i] === true));
}

function count(view: View, args: Args): Reply {
  const filter = filterIfAny(view, args);
  const found = filter?.count(args.at(2)) ?? 0;
  filter?.array.confirm();
  return found;
}

function remove(view: View, args: Args, { isReplayed }: Context): Reply {
  const filter = filterIfAny(view, args) ?? refuse('Not found');
  const { shape } = filter;
  const isRemoved = filter.delete(args.at(2));
  const isDue = isRemoved && shape.tables > 1 && shape.deletions > shape.items * COMPACTED_SHARE;
  if (isDue && sum(tableLengths(shape)) <= (isReplayed ? MAX_REPLAYED_COMPACTED_BYTES : MAX_COMPACTED_BYTES))
    filter.compact(false);
  filter.save();
  return booleanReply(isRemoved);
}

function compact(view: View, args: Args, context: Context): Reply {
  const elements = elementsIfOfType(view, args, rowType.CUCKOO) ?? refuse('Cuckoo filter was not found');
  operate(elements, { name: 'compactFilter', items: [] }, args, context);
  return OK;
}

function info(view: View, args: Args): Reply {
  const { shape } = filterOf(view, args);
  return fieldsReply({
    Size: FILTER_OVERHEAD_BYTES + TABLE_OVERHEAD_BYTES * shape.tables + sum(tableLengths(shape)),
    'Number of buckets': shape.buckets,
    'Number of filters': shape.tables,
    'Number of items inserted': shape.items,
    'Number of items deleted': shape.deletions,
    'Bucket size': shape.bucketSize,
    'Expansion rate': shape.expansion,
    'Max iterations': shape.iterations,
  });
}

function debug(view: View, args: Args): Reply {
  const { bucketSize, buckets, items, deletions, tables, iterations, expansion } = filterOf(view, args).shape;
  return (
    `bktsize:${bucketSize} buckets:${buckets} items:${items} deletes:${deletions} ` +
    `filters:${tables} max_iterations:${iterations} expansion:${expansion}`
  );
}

function scanDump(view: View, args: Args): Reply {
  const iterator = checked(integerAt(args, 2), 0, Infinity, INVALID_POSITION);
  const { shape, array } = filterOf(view, args);
  if (shape.items === 0) return [0, null];
  if (iterator === 0) return [1, cuckooHeader(shape)];
  return chunkAfter(array.elements, tableLengths(shape), iterator) ?? [0, null];
}

function loadChunk(view: View, args: Args): Reply {
  const iterator = integerAt(args, 2) ?? 0;
  if (iterator === 0) refuse(INVALID_POSITION);
  const chunk = args.at(3);
  if (iterator === 1) {
    const row = typedRowAt(view, args, 1, rowType.CUCKOO);
    if (row.live) refuse(ITEM_EXISTS);
    const shape = cuckooOfHeader(chunk) ?? refuse('Invalid header');
    if (!isValidCuckoo(shape)) refuse("Couldn't create filter!");
    createSketch(view, row, rowType.CUCKOO, metaOf(cuckooNumbers(shape)));
    return OK;
  }
  const filter = filterOf(view, args);
  const start = iterator - 1 - chunk.length;
  checked(chunk.length, 1, roomAt(tableLengths(filter.shape), start), "Couldn't load chunk!");
  filter.array.write(start, chunk);
  filter.save();
  return OK;
}
