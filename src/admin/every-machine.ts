/** Under `emulate-standalone`, the commands about clients cover the other machines, as they cover the shards of one (every-shard.ts). */

import type { Args } from '../commands/args.ts';
import { isOfMachine } from '../dispatch/client-ids.ts';
import { oneServerFor } from '../dispatch/emulation.ts';
import { utf8 } from '../util/bytes.ts';
import { across, ALL_SUCCEED, COUNTED, isLocalInfo, joining, type Rules } from './every-shard.ts';
import { asksFor } from './info.ts';
import { sumInfo } from './info-sums.ts';
import type { ServerCommand } from './server-command.ts';

const CLIENTS_SECTION = /^# Clients\r\n(?:.+\r\n)*/m;

const RULES: Rules = {
  info: {
    ...joining(([own = '', ...others]) => own.replace(CLIENTS_SECTION, (section) => sumInfo([section, ...others], 0))),
    words: ['INFO', 'clients'].map((word) => utf8(word)),
    isLocal: (client, args) => !asksFor(args, 'clients') || isLocalInfo(client, args),
  },
  'client|list': { ...joining(inOrder), isLocal: (_, args) => namedIds(args).some(isOfMachine) },
  'client|kill': { ...COUNTED, isLocal: (_, args) => namedIds(args).some(isOfMachine) },
  'client|unblock': { ...COUNTED, isLocal: (_, args) => isOfMachine(Number(args.text(2))) },
  'client|pause': ALL_SUCCEED,
  'client|unpause': ALL_SUCCEED,
};

export function acrossMachines(rows: readonly ServerCommand[]): ServerCommand[] {
  return across(rows, RULES, ({ client, server }) => oneServerFor(client, server));
}

/** Returns the ids that follow the filter ID. */
function namedIds(args: Args): number[] {
  const ids: number[] = [];
  for (let i = 2; i < args.count; i++) {
    if (args.upper(i) !== 'ID') continue;
    while (i + 1 < args.count && /^-?\d+$/.test(args.text(i + 1))) ids.push(Number(args.text(++i)));
  }
  return ids;
}

/** Redis lists the oldest client first, or else follows the order of the named ids. */
function inOrder(texts: readonly string[], args: Args): string {
  const lines = new Map(Array.from(texts.join('').matchAll(/^id=(\d+).*\n/gm), ([line, id]) => [line, Number(id)]));
  const named = namedIds(args);
  if (named.length === 0)
    return [...lines]
      .sort(([, a], [, b]) => a - b)
      .map(([line]) => line)
      .join('');
  const byId = new Map(Array.from(lines, ([line, id]) => [id, line]));
  return named.map((id) => byId.get(id) ?? '').join('');
}
