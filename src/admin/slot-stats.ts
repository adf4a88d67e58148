/** CLUSTER SLOT-STATS. It reports the number of keys, as Redis and Valkey do without `cluster-slot-stats-enabled`. */

import { SLOT_COUNT } from '../schema/slot.ts';
import type { Args } from '../commands/args.ts';
import { CommandError } from '../commands/errors.ts';
import { slotNumberAt } from '../commands/key-row.ts';
import { MapReply, type Reply } from '../commands/reply.ts';
import type { View } from '../keyspace/rows/view.ts';
import { coverageOf } from '../dispatch/cluster/shard.ts';
import type { ServerCommand, ServerContext } from './server-command.ts';
import { integerOf, plainRow, syntaxError, wrongSubcommand } from './server-row.ts';

const BAD_LIMIT = `ERR Limit has to lie in between 1 and ${SLOT_COUNT} (maximum number of slots).`;

export const slotStatsRow: ServerCommand = plainRow(
  'cluster',
  {
    name: 'slot-stats',
    arity: -4,
    syntax: '((SLOTSRANGE start-slot:i end-slot:i)|(ORDERBY metric [LIMIT limit:i] [ASC|DESC]))',
    tips: ['nondeterministic_output', 'request_policy:all_shards'],
    flags: ['stale'],
    since: '8.2.0',
    summary: 'Returns the number of keys in each slot.',
    complexity: 'O(N) for N slots',
    run: slotStats,
  },
  'read',
);

interface Request {
  readonly first: number;
  readonly last: number;
  readonly limit: number;
  /** The direction of the order by keys, or 0 for the order of the slots. */
  readonly sign: number;
}

function slotStats(view: View, args: Args, { client, server }: ServerContext): Reply {
  const { first, last, limit, sign } = args.upper(2) === 'ORDERBY' ? orderIn(args) : rangeIn(args);
  const covers = coverageOf(client, server.cluster);
  const counts: { slot: number; keys: number }[] = [];
  for (let slot = first; slot <= last; slot++)
    if (covers?.(slot) ?? true) counts.push({ slot, keys: view.sizeOfSlot(slot) });
  counts.sort((a, b) => sign * (a.keys - b.keys));
  return counts.slice(0, limit).map(({ slot, keys }) => [slot, new MapReply([['key-count', keys]])]);
}

function rangeIn(args: Args): Request {
  if (args.upper(2) !== 'SLOTSRANGE' || args.count !== 5) throw wrongSubcommand(args);
  const [first, last] = [slotNumberAt(args, 3), slotNumberAt(args, 4)];
  if (first > last) throw new CommandError(`ERR Start slot number ${first} is greater than end slot number ${last}`);
  return { first, last, limit: SLOT_COUNT, sign: 0 };
}

function orderIn(args: Args): Request {
  if (args.upper(3) !== 'KEY-COUNT') throw new CommandError('ERR Unrecognized sort metric for ORDERBY.');
  const [limits, signs]: [number[], number[]] = [[], []];
  for (let i = 4; i < args.count; i++) {
    const name = args.upper(i);
    if (name === 'LIMIT' && i + 1 < args.count) limits.push(integerOf(args, ++i, BAD_LIMIT, 1, SLOT_COUNT));
    else if (name === 'ASC' || name === 'DESC') signs.push(name === 'ASC' ? 1 : -1);
    else throw syntaxError();
    if (limits.length > 1 || signs.length > 1)
      throw new CommandError('ERR Multiple filters of the same type are disallowed.');
  }
  return { first: 0, last: SLOT_COUNT - 1, limit: limits[0] ?? SLOT_COUNT, sign: signs[0] ?? -1 };
}
