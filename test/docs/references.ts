/** Generates the reference pages of the manual from the program. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { PROTECTED } from '../../src/config/config.ts';
import type { ChangeTime } from '../../src/config/option.ts';
import { defaultText, optionGroups } from '../../src/config/option-groups.ts';
import { type OptionName, options } from '../../src/config/option-table.ts';
import { overview } from '../../src/cli/help.ts';
import { subcommands } from '../../src/cli/subcommands.ts';
import { rateHelp, serverHelp } from '../../src/tools/command-line.ts';
import { KVORUM_MAIN } from '../support/server-process.ts';
import { messagesPage } from './messages-page.ts';

export const ROOT = new URL('../../../', import.meta.url);
export const REGENERATE = 'npx tsc && node dist/test/docs/write-references.js';

const NOTICE = `<!-- This page is generated from the code. To update it, run: ${REGENERATE} -->`;

function fenced(text: string): string {
  return `\`\`\`\n${text.trim()}\n\`\`\``;
}

function commandLinePage(): string {
  // Related subcommands print the same help, and share a section.
  const namesByHelp = new Map<string, string[]>();
  for (const { name } of subcommands) {
    const stdout = execFileSync(process.execPath, [KVORUM_MAIN, name, '--help'], { encoding: 'utf8' });
    assert.ok(stdout.includes(`kvorum ${name} `), `kvorum ${name} has no help`);
    namesByHelp.set(stdout, [...(namesByHelp.get(stdout) ?? []), name]);
  }
  const sections = [...namesByHelp].map(([help, names]) => {
    const shared = help.includes(serverHelp) ? '\n\nThe [shared options](#shared-options) apply too.' : '';
    const own = help.replace(`${serverHelp}\n\n`, '').replace(`${rateHelp}\n`, '');
    return `## kvorum ${names.join(', ')}\n\n${fenced(own)}${shared}`;
  });
  return `# Command line reference

${NOTICE}

${fenced(overview)}

The topics in the last line list the server's [directives](directives.md). If \`kvorum --help\` writes to a pipe or a file, it appends them all,
so that \`kvorum --help | grep memory\` finds them.

## Shared options

Every subcommand that talks to a running server takes these options:

${fenced(serverHelp)}

Those that can limit their rate take \`--rate RATE\`. ${rateHelp}
The units are those of redis.conf: \`1m\` is 1,000,000 bytes, and \`1mb\` is 1,048,576.

${sections.join('\n\n')}
`;
}

const CONFIG_SET: Record<ChangeTime, string> = { live: 'yes', start: 'no', restart: 'for the next start' };

/** Directives of Redis or Valkey that test/default-configurations/ lacks. */
const ALSO_IN_REDIS = /^(?:replicaof$|hotkeys-|search-)/;

function directivesPage(): string {
  const folder = new URL('test/default-configurations/', ROOT);
  const lines = readdirSync(folder).flatMap((file) => readFileSync(new URL(file, folder), 'latin1').split('\n'));
  const inRedis = new Set(lines.map((line) => line.split(' ')[0]));
  const rowOf = (name: OptionName): string => {
    const { summary, change } = options[name];
    const shown = inRedis.has(name) || ALSO_IN_REDIS.test(name) ? `\`${name}\`` : `**\`${name}\`**`;
    const initial = defaultText(name) === '' ? 'empty' : `\`${defaultText(name)}\``;
    return `| ${shown} | ${initial} | ${CONFIG_SET[PROTECTED.has(name) ? 'start' : change]} | ${summary.replaceAll(/[|<*]/g, '\\$&')} |`;
  };
  const header = '| directive | default | CONFIG SET | meaning |\n|---|---|---|---|';
  const sections = optionGroups.map(({ title, names }) => `## ${title}\n\n${header}\n${names.map(rowOf).join('\n')}`);
  return `# Directive reference

${NOTICE}

Write a directive in the configuration file (\`port 7000\`) or as a flag (\`--port 7000\`). Sizes take the units of redis.conf, such as \`64mb\`.
Kvorum's own directives are in **bold**. The others come from Redis or Valkey; [Configuration](configuration.md) says where they differ, and lists
those without an effect.

${sections.join('\n\n')}
`;
}

/** The function that generates each page, by the page's path. */
export const references: Readonly<Record<string, () => string>> = {
  'docs/command-line.md': commandLinePage,
  'docs/directives.md': directivesPage,
  'docs/design/messages.md': messagesPage,
};
