/** KV.CHANGES, and the internal KV.CHANGEREAD. */

import { SLOT_COUNT } from '../../schema/slot.ts';
import type { Args } from '../../commands/args.ts';
import { FIRST_KEY } from '../../commands/key-row.ts';
import { MapReply, type Reply } from '../../commands/reply.ts';
import { monotonicMs, sleep } from '../../env/env.ts';
import { mayRead } from '../../dispatch/acl/key-access.ts';
import type { ServerCommand, ServerContext } from '../../admin/server-command.ts';
import { container, integerOf, plainRow, syntaxError } from '../../admin/server-row.ts';
import { cursorIn, cursorText } from './cursor.ts';
import type { Feed } from './feed.ts';
import { readKey } from './read-key.ts';

const SINCE = '0.4.0';

const DEFAULT_COUNT = 500;
const MAX_COUNT = 5_000;

/** A blocked read asks the members this often. Writes then need not notify anyone, and the changes come in batches. */
const POLL_MS = 40;

/** A blocked read returns its cursor at least this often, so that the consumer's copy does not fall behind. */
const MAX_BLOCK_MS = 30_000;

const INVALID_SLOT = 'ERR Invalid or out of range slot';

export function changeCommands(feed: () => Feed): ServerCommand[] {
  const shared = { flags: ['readonly', 'noscript', 'no_multi'], categories: ['keyspace'], since: SINCE } as const;
  return [
    container({
      name: 'kv.changes',
      group: 'generic',
      since: SINCE,
      summary: 'Reads the change feed.',
      help: [
        'START [PREFIX <prefix>] [SLOTS <first> <last>] [COPY]',
        '    Return a cursor for the changes from now on. With COPY, the existing keys come first.',
        'READ <cursor> [COUNT <count>] [BLOCK <milliseconds>] [VALUES]',
        '    Return the changes after <cursor>, and the next cursor.',
      ],
      subcommands: [
        plainRow('generic', {
          ...shared,
          name: 'start',
          arity: -2,
          syntax: '[PREFIX prefix] [SLOTS first:i last:i] [COPY]',
          summary: 'Returns a cursor for the changes from now on.',
          run: (_view, args) => start(feed(), args),
        }),
        plainRow('generic', {
          ...shared,
          name: 'read',
          arity: -3,
          syntax: 'cursor [COUNT count:i] [BLOCK milliseconds:i] [VALUES]',
          summary: 'Returns the changes after a cursor.',
          complexity: 'O(N) for N changes',
          run: (_view, args, context) => read(feed(), args, context),
        }),
      ],
    }),
    plainRow(
      'generic',
      {
        name: 'kv.changeread',
        arity: 3,
        syntax: 'key part',
        flags: ['readonly', 'noscript', 'no_multi', 'skip_monitor', 'skip_slowlog'],
        categories: ['keyspace'],
        keys: FIRST_KEY,
        tellsMisses: false,
        since: SINCE,
        summary: 'An internal command that reads a key for the change feed.',
        run: readKey,
      },
      'read',
    ),
  ];
}

async function start(feed: Feed, args: Args): Promise<Reply> {
  const scope = { prefix: '', firstSlot: 0, lastSlot: SLOT_COUNT - 1 };
  let withCopy = false;
  for (let i = 2; i < args.count; i++) {
    const name = args.upper(i);
    if (name === 'COPY') withCopy = true;
    else if (name === 'PREFIX' && i + 1 < args.count) scope.prefix = args.text(++i);
    else if (name === 'SLOTS' && i + 2 < args.count) {
      scope.firstSlot = integerOf(args, ++i, INVALID_SLOT, 0, SLOT_COUNT - 1);
      scope.lastSlot = integerOf(args, ++i, INVALID_SLOT, scope.firstSlot, SLOT_COUNT - 1);
    } else throw syntaxError();
  }
  return cursorText(await feed.start(scope, withCopy));
}

async function read(feed: Feed, args: Args, { client, server }: ServerContext): Promise<Reply> {
  const { clock, timers } = server.env;
  const request = {
    count: DEFAULT_COUNT,
    withValues: false,
    mayRead: (key: Uint8Array) => mayRead(client, 'kv.changes|read', key),
  };
  let blockMs = 0;
  for (let i = 3; i < args.count; i++) {
    const name = args.upper(i);
    if (name === 'VALUES') request.withValues = true;
    else if (name === 'COUNT' && i + 1 < args.count)
      request.count = Math.min(MAX_COUNT, integerOf(args, ++i, 'ERR COUNT must be a positive integer', 1));
    else if (name === 'BLOCK' && i + 1 < args.count)
      blockMs = integerOf(args, ++i, 'ERR timeout is not an integer or out of range') || Infinity;
    else throw syntaxError();
  }
  const endMs = monotonicMs(clock) + Math.min(blockMs, MAX_BLOCK_MS);
  let page = await feed.read(cursorIn(args.text(2)), request);
  while (page.changes.length === 0 && monotonicMs(clock) < endMs) {
    client.connection.isBlocked = true;
    await sleep(timers, page.hasMore ? 0 : Math.min(POLL_MS, Math.ceil(endMs - monotonicMs(clock))));
    if (!client.connection.isOpen || server.isClosing) break;
    page = await feed.read(page.cursor, request);
  }
  return new MapReply([
    ['cursor', cursorText(page.cursor)],
    ['more', Number(page.hasMore)],
    ['changes', page.changes],
  ]);
}
