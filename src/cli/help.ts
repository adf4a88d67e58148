/** The texts of `kvorum --help` and `kvorum --help TOPIC`. */

import yargs from 'yargs';
import { defaultText, type OptionGroup, optionGroups } from '../config/option-groups.ts';
import { options } from '../config/option-table.ts';
import { RELEASED_NAMES } from '../config/redis-options.ts';
import { subcommands } from './subcommands.ts';

const NARROWEST_COLUMNS = 80;
const WIDEST_COLUMNS = 120;

const ALL_TOPICS = 'directives';

export const overview = `kvorum [kvorum.conf] [--directive value ...]
  Starts a Redis server whose data lives on disk. Flags override the file.
  By default it serves 127.0.0.1:6379, with its data in ./data.

kvorum SUBCOMMAND ...
${subcommands.map(({ name, summary }) => `  ${name.padEnd(9)}${summary}`).join('\n')}
kvorum --version
kvorum --help SUBCOMMAND|TOPIC, with these topics:
  ${[...optionGroups.map(({ topic }) => topic), ALL_TOPICS].join(' ')}`;

/** `columns` is the width of the terminal, or undefined if the output goes to a pipe or a file. */
export async function helpText(topic: string | undefined, columns: number | undefined): Promise<string> {
  const groups = optionGroups.filter((group) => topic === ALL_TOPICS || topic === group.topic);
  if (groups.length > 0) return directivesText(groups, columns);
  // Scripts search the output of `kvorum --help` for a flag, so a pipe also gets the directives.
  return columns === undefined ? `${overview}\n\n${await directivesText(optionGroups, columns)}` : overview;
}

function directivesText(groups: readonly OptionGroup[], columns: number | undefined): Promise<string> {
  // Without wrapping, grep finds a directive together with its whole description.
  const width = columns === undefined ? null : Math.min(Math.max(columns, NARROWEST_COLUMNS), WIDEST_COLUMNS);
  const parser = yargs([]).help(false).version(false).wrap(width);
  for (const { title, names } of groups) {
    for (const name of names) {
      const initial = defaultText(name);
      parser.option(name, {
        group: `${title}:`,
        describe: options[name].summary,
        default: initial,
        defaultDescription: initial || 'empty',
      });
      // A script may search for the name that an earlier release had.
      const released = columns === undefined ? RELEASED_NAMES[name] : undefined;
      if (released !== undefined) parser.option(released, { group: `${title}:`, describe: `another name for ${name}` });
    }
  }
  return parser.getHelp();
}
