/** The console's command line runs any command, except those that need a connection which outlives the request. */

import type { Args } from '../commands/args.ts';
import { innerAt } from '../dispatch/observe/hidden-words.ts';
import type { Server } from '../dispatch/server-state.ts';

const BLOCKS = 'may block';

const COMMANDS_BY_REASON = {
  [BLOCKS]: 'wait waitaof',
  'belongs to a stream of messages':
    'subscribe psubscribe ssubscribe unsubscribe punsubscribe sunsubscribe monitor sync psync replconf',
  'needs a lasting connection':
    'multi exec discard watch unwatch select auth hello reset quit readonly readwrite asking kv.level kv.order kv.token ' +
    'client|reply client|tracking client|caching client|setname client|setinfo client|no-evict client|no-touch script|debug',
};

const REASONS: ReadonlyMap<string, string> = new Map(
  Object.entries(COMMANDS_BY_REASON).flatMap(([why, names]) => names.split(' ').map((name) => [name, why] as const)),
);

/** These run the command in their arguments. */
const WRAPPERS: ReadonlySet<string> = new Set(['kv.with', 'kv.explain']);

/** Returns why the console does not run this command, or undefined if it does. */
export function whyNotTyped(server: Server, args: Args): string | undefined {
  const wordAt = (i: number): string => (i < args.count ? args.text(i).toLowerCase() : '');
  const nameAt = (i: number): string => (server.renamed ? (server.renamed.ownName(wordAt(i)) ?? '') : wordAt(i));
  let at = 0;
  while (WRAPPERS.has(nameAt(at))) at = innerAt(nameAt(at).toUpperCase(), args, at);
  const fullName = `${nameAt(at)}|${wordAt(at + 1)}`;
  const name = REASONS.has(fullName) ? fullName : nameAt(at);
  const mayBlock = name.startsWith('xread')
    ? hasBlockOption(args, at)
    : server.commands.some((command) => command.name === name && command.flags.includes('blocking'));
  const reason = mayBlock ? BLOCKS : REASONS.get(name);
  return reason && `${name.toUpperCase().replace('|', ' ')} ${reason}, so the console does not run it; use redis-cli`;
}

function hasBlockOption(args: Args, at: number): boolean {
  for (let i = at + 1; i < args.count && args.upper(i) !== 'STREAMS'; i++) {
    if (args.upper(i) === 'BLOCK') return true;
    // A group or a consumer may have the name of an option.
    if (args.upper(i) === 'GROUP') i += 2;
  }
  return false;
}
