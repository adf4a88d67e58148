/**
 * Refuses the commands that could not keep their promise on a linked key. Two centres that are cut off from each other
 * would pop the same element, or give two entries of a stream the same id. The check wraps the handler, so it also
 * applies inside MULTI and scripts.
 */

import type { View } from '../keyspace/rows/view.ts';
import type { Args } from './args.ts';
import { type Command, isWrite } from './command.ts';
import { CommandError } from './errors.ts';
import { FAMILIES } from './families.ts';
import { keyIndexes } from './table.ts';

const POPS = ['spop', 'zpopmin', 'zpopmax', 'zmpop', 'bzpopmin', 'bzpopmax', 'bzmpop'];
const FIELD_DEADLINES = ['hexpire', 'hpexpire', 'hexpireat', 'hpexpireat', 'hsetex', 'hgetex'];

/** Returns why the command is refused on linked keys, or undefined if it is allowed. */
export function whyRefused<C>(command: Command<C>): string | undefined {
  const { name, categories } = command;
  if (!isWrite(command)) return undefined;
  if (POPS.includes(name)) return 'two centres could pop the same member';
  if (FIELD_DEADLINES.includes(name)) return 'the deadlines of fields are not merged between centres';
  if (name === 'ft.sugadd' || name === 'ft.sugdel') return 'suggestions are not merged between centres';
  const family = FAMILIES.find(({ commands }) => commands.some((each) => each.name === name));
  if (family !== undefined) return `${family.noun} are not merged between centres`;
  // SORT is also in the category of lists. It creates one only with STORE, which the commit refuses.
  if (categories.includes('list') && name !== 'sort') return 'lists are not merged between centres';
  return categories.includes('stream') ? 'streams are not merged between centres' : undefined;
}

/** Returns the command, with the check if it needs one. `container` is the command that it is a subcommand of. */
export function refusingLinkedKeys<C>(command: Command<C>, container?: string): Command<C> {
  const { run, subcommands, name } = command;
  if (subcommands !== undefined)
    return { ...command, subcommands: subcommands.map((each) => refusingLinkedKeys(each, name)) };
  const reason = whyRefused(command);
  if (reason === undefined || run === undefined) return command;
  const fullName = (container === undefined ? name : `${container} ${name}`).toUpperCase();
  const check = (view: View, args: Args): void => {
    const isLinked = keyIndexes(command, args).some((i) =>
      view.keyspace.linkedKeys.coversKey(args.bytes, args.starts[i] as number, args.ends[i] as number),
    );
    if (isLinked) throw new CommandError(`ERR ${fullName} is not allowed on a linked key: ${reason}`);
  };
  return {
    ...command,
    run: (view, args, context) => {
      if (view.keyspace.linkedKeys.isOn) check(view, args);
      return run(view, args, context);
    },
  };
}
