/**
 * What the console adds to a user's ACL: a batch has only the commands that the pages need, and it hides the names of keys
 * that the user may not read. At the client port, administrative commands such as SLOWLOG ignore key patterns, and
 * SCAN may be configured to.
 */

import { bytesOf } from '../util/bytes.ts';
import { FAMILIES } from '../commands/families.ts';
import { mayRead, mayReadAll } from '../dispatch/acl/key-access.ts';
import type { Client } from '../dispatch/client.ts';
import type { Value, Words } from './api.ts';

const COMMANDS: ReadonlySet<string> = new Set(
  [
    'info cluster|info cluster|keyslot kv.members kv.ring kv.policy|list latency|histogram latency|ticks latency|requests kv.explain',
    'slowlog|get kv.hotkeys kv.untagged client|list client|kill kv.backup|status kv.events kv.history',
    'kv.repair|status kv.repair|start kv.repair|cancel',
    'kv.rebalance|status kv.rebalance|pause kv.rebalance|resume kv.link|list',
    'dbsize scan type exists pttl expire persist renamenx unlink memory|usage',
    'strlen getrange set setrange kv.get kv.set kv.del',
    'hlen hscan hget hset hsetnx hdel',
    'llen lrange lindex lset lrem rpush',
    'scard sscan sismember sadd srem',
    'zcard zrange zscore zadd zrem',
    'xlen xrange xadd xdel',
    'json.get json.set json.del',
    ...FAMILIES.map(({ consoleCommands }) => consoleCommands),
    'ft._list ft.info ft.search ft.explain',
  ].flatMap((line) => line.split(' ')),
);

/** Returns the command's full name, such as `slowlog|get`, or undefined if the console does not run it. */
export function allowedName([command = '', subcommand = '']: Words): string | undefined {
  return [command, `${command}|${subcommand}`].map((name) => name.toLowerCase()).find((name) => COMMANDS.has(name));
}

type List = readonly Value[];

/** Removes from the reply of a command what it says about keys that the user may not read. */
export function withoutHiddenKeys(name: string, reply: Value, client: Client): Value {
  if (!Array.isArray(reply) || mayReadAll(client, name)) return reply;
  const items = reply as List;
  const isShown = (key: Value | undefined): boolean => typeof key === 'string' && mayRead(client, name, bytesOf(key));
  switch (name) {
    case 'scan':
      return items.with(1, (items[1] as List).filter(isShown));
    case 'kv.hotkeys':
      return (items as readonly List[]).filter((map) => isShown(map[map.indexOf('key') + 1]));
    case 'slowlog|get':
      // The log shortens commands, so it is not certain which arguments are keys. Only the command's name remains.
      return (items as readonly List[]).map((entry) => entry.with(3, (entry[3] as List).slice(0, 1)));
    case 'latency|requests':
      return (items as readonly List[]).map((map) => {
        const at = map.indexOf('command') + 1;
        return map.with(at, (map[at] as List).slice(0, 1));
      });
    default:
      return reply;
  }
}
