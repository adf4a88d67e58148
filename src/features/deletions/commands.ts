/** KV.DELPREFIX, and KV.DELOLDER, with which a deletion removes one key on the path of any other write. */

import type { Args } from '../../commands/args.ts';
import { RESTORING } from '../../commands/errors-server.ts';
import { CommandError, NOT_AN_INTEGER } from '../../commands/errors.ts';
import { stores } from '../../commands/events.ts';
import { enableFeature } from '../../commands/features.ts';
import { FIRST_KEY, bareRowAt } from '../../commands/key-row.ts';
import { MapReply, OK, type Reply } from '../../commands/reply.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Hlc } from '../../keyspace/versions/hlc.ts';
import { forbiddenPrefix } from '../../dispatch/acl/key-access.ts';
import type { SharedValue } from '../../dispatch/shared/shared-value.ts';
import type { ServerCommand, ServerContext } from '../../admin/server-command.ts';
import { container, integerOf, plainRow } from '../../admin/server-row.ts';
import { bytesOf } from '../../util/bytes.ts';
import { takeCutoff } from '../../dispatch/cutoff.ts';
import {
  type DeletionList,
  entryOf,
  MAX_PREFIX_BYTES,
  percentOf,
  type Target,
  withCancelled,
  withStarted,
} from './deletion-list.ts';

export const SWAPPED = 'TRYAGAIN the database has been swapped';

const SINCE = '0.4.0';

type List = SharedValue<DeletionList>;

interface Parts {
  readonly list: List;
  readonly hlc: Hlc;
}

export function deletionCommands(parts: () => Parts): ServerCommand[] {
  // A transaction or script could neither include the deletion nor take it back.
  const change = {
    arity: 3,
    syntax: 'prefix',
    flags: ['write', 'noscript', 'no_multi'],
    categories: ['keyspace', 'dangerous'],
    changesPrefixAt: 2,
    since: SINCE,
  } as const;
  return [
    container({
      name: 'kv.delprefix',
      group: 'generic',
      since: SINCE,
      summary: 'Deletes the keys with a prefix in the background.',
      help: [
        'START <prefix>',
        '    Delete the keys that begin with <prefix>, except those that are written later.',
        'STATUS',
        '    Show the running and recent deletions.',
        'CANCEL <prefix>',
        '    Stop a deletion. The keys that it has deleted do not come back.',
      ],
      subcommands: [
        plainRow(
          'generic',
          {
            ...change,
            name: 'start',
            summary: 'Starts deleting the keys with a prefix.',
            complexity: 'O(1), and in the background O(N) for N keys in the database, or in an ordered prefix',
            run: (view, args, context) => start(parts(), targetOf(view, args), context),
          },
          'update',
        ),
        plainRow('generic', {
          name: 'status',
          arity: 2,
          flags: ['noscript'],
          categories: ['keyspace'],
          since: SINCE,
          summary: 'Returns the progress of the running and recent deletions.',
          run: (_view, _args, context) => status(parts().list, context),
        }),
        plainRow('generic', {
          ...change,
          name: 'cancel',
          summary: 'Stops deleting the keys with a prefix.',
          run: (view, args) => cancel(parts().list, targetOf(view, args)),
        }),
      ],
    }),
    plainRow(
      'generic',
      {
        name: 'kv.delolder',
        arity: 4,
        syntax: 'key timestamp:i database:i',
        flags: ['write', 'admin', 'noscript', 'no_multi', 'skip_monitor', 'skip_slowlog'],
        categories: ['keyspace'],
        keys: FIRST_KEY,
        keyFlags: 'RM delete',
        events: stores('g', 'del'),
        tellsMisses: false,
        since: SINCE,
        summary: 'An internal command that deletes a key unless it was written after a timestamp.',
        run: deleteOlder,
      },
      'update',
    ),
  ];
}

function targetOf(view: View, args: Args): Target {
  // An empty prefix is more often an unset variable than a wish.
  if (args.length(2) === 0) throw new CommandError('ERR the prefix is empty; FLUSHDB deletes all keys');
  if (args.length(2) > MAX_PREFIX_BYTES)
    throw new CommandError(`ERR the prefix is longer than ${MAX_PREFIX_BYTES} bytes`);
  return { database: view.physicalDatabase(view.database), prefix: args.text(2) };
}

async function start({ list, hlc }: Parts, target: Target, { server }: ServerContext): Promise<Reply> {
  const { keyspace, env } = server;
  await enableFeature(keyspace.features, 'prefix-deletion');
  const cutoff = await takeCutoff(hlc, env.timers, list.registers !== undefined);
  if (server.restore?.isOn === true) throw new CommandError(RESTORING);
  await list.change((all) => withStarted(all, target, cutoff));
  return OK;
}

async function cancel(list: List, target: Target): Promise<Reply> {
  const after = await list.change((all) => withCancelled(all, target));
  return Number(entryOf(after, target)?.state === 'cancelled');
}

async function status(list: List, { client, server }: ServerContext): Promise<Reply> {
  return (await list.read())
    .filter(({ prefix }) => forbiddenPrefix(client, 'kv.delprefix|status', [prefix], false) === undefined)
    .map(
      (deletion) =>
        new MapReply([
          ['prefix', bytesOf(deletion.prefix)],
          ['database', server.keyspace.logicalDatabase(deletion.database)],
          ['state', deletion.state],
          ['deleted', deletion.deleted],
          ['percent', percentOf(deletion) ?? null],
          ['time', server.keyspace.hlc.wallMsOf(deletion.cutoff)],
          ['error', deletion.error],
        ]),
    );
}

function deleteOlder(view: View, args: Args): Reply {
  const cutoff = integerOf(args, 2, NOT_AN_INTEGER);
  if (integerOf(args, 3, NOT_AN_INTEGER) !== view.physicalDatabase(view.database)) throw new CommandError(SWAPPED);
  const row = bareRowAt(view, args, 1);
  // A write that shares its round with this one may have no timestamp yet.
  const isOlder = row.live && !row.dirty && row.mark.stamp !== 0 && row.mark.stamp <= cutoff;
  return Number(isOlder && view.remove(row));
}
