/** FT.DICTADD, FT.DICTDEL and FT.DICTDUMP. A dictionary of FT.SPELLCHECK is a set, so the first two are SADD and SREM. */

import { ELEMENT } from '../../keyspace/cells/elements.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { must } from '../../util/assert.ts';
import { bytesOf, latin1 } from '../../util/bytes.ts';
import type { Command } from '../../commands/command.ts';
import { CommandError, WRONG_TYPE } from '../../commands/errors.ts';
import { SetReply } from '../../commands/reply.ts';
import { commandsOf, docsOf, typedRowAt } from '../../commands/collections/collection-row.ts';
import { memberOf } from '../../commands/collections/member-key.ts';
import { plainSetCommands } from '../../commands/collections/set-plain.ts';

/** A dictionary is read within one tick. */
const MAX_WORDS = 100_000;

/** Returns the words in no particular order. Throws `Miss` and `CommandError`. */
export function dictionaryWords(view: View, row: Row): ByteText[] {
  if (!row.live) return [];
  if (row.type !== rowType.SET) throw new CommandError(WRONG_TYPE);
  const words: ByteText[] = [];
  view.elements(row).each(ELEMENT, {}, (key) => words.push(latin1(memberOf(key))) <= MAX_WORDS);
  if (words.length > MAX_WORDS) throw new CommandError(`ERR a dictionary may have at most ${MAX_WORDS} words`);
  return words;
}

const doc = docsOf('search');

function renamed(original: string, name: string, summary: string): Command {
  const command = must(
    plainSetCommands.find((each) => each.name === original),
    'a command on sets',
  );
  return {
    ...command,
    name,
    syntax: 'key word...',
    flags: [...command.flags, 'module'],
    categories: ['search'],
    doc: doc(summary, '1.4.0', 'O(N) for N words'),
  };
}

export const dumpDictionaryCommand: Command = commandsOf('search')({
  name: 'ft.dictdump',
  arity: 2,
  syntax: 'key',
  flags: ['readonly', 'module'],
  access: 'read',
  doc: doc('Returns the words of a dictionary in order.', '1.4.0', 'O(N log N) for N words'),
  run(view, args) {
    const words = dictionaryWords(view, typedRowAt(view, args, 1, rowType.SET));
    return new SetReply(words.sort().map((word) => bytesOf(word)));
  },
});

export const dictionaryCommands: readonly Command[] = [
  renamed('sadd', 'ft.dictadd', 'Adds words to a dictionary for FT.SPELLCHECK.'),
  renamed('srem', 'ft.dictdel', 'Deletes words from a dictionary.'),
  dumpDictionaryCommand,
];
