/** The arguments of a command as Lua strings. */

import type { Args } from '../../commands/args.ts';
import { recurringText } from '../../util/recurring-text.ts';

/** The arguments [from, to). Keys of a script mostly come again. */
export function luaTexts(args: Args, from: number, to: number): readonly string[] {
  const texts: string[] = [];
  for (let i = from; i < to; i++) texts.push(luaWord(args, i));
  return texts;
}

/** The argument, as text that is mostly the same object each time. */
export function luaWord({ bytes, starts, ends }: Args, i: number): string {
  return recurringText(bytes, starts[i] as number, ends[i] as number);
}
