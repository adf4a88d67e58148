/** A row of the table as COMMAND INFO shows it. */

import { categoriesOf } from '../commands/categories.ts';
import type { KeyRange } from '../commands/command.ts';
import type { AnyCommand } from '../dispatch/client.ts';
import { type Reply, SetReply, SimpleString } from '../commands/reply.ts';
import { keySpecifications } from './key-specifications.ts';

function statusSet(words: readonly string[]): SetReply {
  return new SetReply(words.map((word) => new SimpleString(word)));
}

/** Positions of the keys, in either form. */
function rangeOf({ keys }: AnyCommand): KeyRange | undefined {
  return keys === undefined ? undefined : 'range' in keys ? keys.range : keys;
}

/** `container`: the name before `|`, for a subcommand. */
export function commandInfo(command: AnyCommand, container?: string): Reply {
  const name = container === undefined ? command.name : `${container}|${command.name}`;
  const range = rangeOf(command);
  const isMovable = command.keys !== undefined && 'find' in command.keys;
  // As in Redis, which keeps `may_replicate` to itself.
  const own = command.flags.filter((flag) => flag !== 'may_replicate');
  const flags = isMovable && !command.flags.includes('movablekeys') ? [...own, 'movablekeys'] : own;
  return [
    name,
    command.arity,
    statusSet(flags),
    range?.first ?? 0,
    range?.last ?? 0,
    range?.step ?? 0,
    statusSet(categoriesOf(command).map((category) => `@${category}`)),
    new SetReply(command.tips ?? []),
    new SetReply(keySpecifications(name, command)),
    new SetReply((command.subcommands ?? []).map((sub) => commandInfo(sub, name))),
  ];
}
