/**
 * Writes the commands of Redis 8.8 and Valkey 9 that Kvorum lacks into docs/compatibility.md, by comparing COMMAND LIST of
 * this build with the lists in recorded/.
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

import { commandLine } from '../test/support/command-line.ts';
import { RawClient } from '../test/support/raw-client.ts';
import { type ServerProcess, startKvorum, startServer } from '../test/support/server-process.ts';

const SERVERS = [
  { option: 'redis', title: 'Redis 8.8', file: 'redis-8.8-commands.txt' },
  { option: 'valkey', title: 'Valkey 9.1', file: 'valkey-9.1-commands.txt' },
] as const;

/** Why a command does not apply to Kvorum. Every missing command needs an entry. */
const REASONS: readonly (readonly [names: RegExp, reason: string])[] = [
  [
    /^cluster\|(?:migration|migrateslots|(?:get|cancel)slotmigrations|syncslots)$/,
    'They move slots between masters. Kvorum moves slots itself, and [KV.REBALANCE](rebalancing.md) shows and steers that.',
  ],
  [/^(?:trimslots|cluster\|flushslot)$/, 'It deletes the keys of slots after a move. A node does that itself.'],
  [
    /^client\|import-source$/,
    'It belongs to `import-mode`, which stops expiry while a tool copies from another server. [REPLICAOF](migration.md) does both.',
  ],
];

export const PAGE = new URL('../../docs/compatibility.md', import.meta.url);

/** The generated part of the page. */
const GENERATED = /(?<=<!-- missing-commands -->\n)[^]*(?=<!-- \/missing-commands -->)/;

function pathOf(file: string): URL {
  return new URL(`../../redis-compat-tests/recorded/${file}`, import.meta.url);
}

/** COMMAND LIST of a server, sorted and in lower case. Stops the server. */
async function commandsOf(starting: Promise<ServerProcess>): Promise<string[]> {
  const server = await starting;
  try {
    const client = await RawClient.connect({ port: server.port });
    const names = (await client.call('COMMAND', 'LIST')) as string[];
    await client.close();
    return names.map((name) => name.toLowerCase()).sort();
  } finally {
    await server.stop();
  }
}

export interface Missing {
  readonly title: string;
  readonly total: number;
  /** Subcommands as `cluster|syncslots`. */
  readonly names: readonly string[];
}

export async function findMissing(): Promise<Missing[]> {
  const own = new Set(await commandsOf(startKvorum()));
  return SERVERS.map(({ title, file }) => {
    const all = readFileSync(pathOf(file), 'utf8').trim().split('\n');
    return { title, total: all.length, names: all.filter((name) => !own.has(name)) };
  });
}

/** The page with these lists. */
export function pageWith(missing: readonly Missing[]): string {
  const rows = missing.flatMap(({ title, names }) => {
    const unexplained = names.find((name) => !REASONS.some(([pattern]) => pattern.test(name)));
    if (unexplained !== undefined) throw new Error(`${unexplained} is missing, and REASONS does not say why`);
    return REASONS.flatMap(([pattern, reason]) => {
      const shown = names.filter((name) => pattern.test(name)).map((name) => name.toUpperCase().replace('|', ' '));
      return shown.length === 0 ? [] : [`| ${title} | ${shown.join(', ')} | ${reason} |\n`];
    });
  });
  const page = readFileSync(PAGE, 'utf8');
  if (!GENERATED.test(page)) throw new Error('docs/compatibility.md lacks the markers of the missing commands');
  return page.replace(GENERATED, `\n| server | commands | why they do not apply |\n|---|---|---|\n${rows.join('')}\n`);
}

const HELP = `node dist/redis-compat-tests/missing-commands.js [options]
  --redis PATH     first records COMMAND LIST of this redis-server 8.8
  --valkey PATH    the same for valkey-server 9.1
`;

async function main(): Promise<void> {
  const { values } = commandLine(HELP, { options: { redis: { type: 'string' }, valkey: { type: 'string' } } }, []);
  for (const { option, file } of SERVERS) {
    const program = values[option];
    if (program === undefined) continue;
    writeFileSync(pathOf(file), `${(await commandsOf(startServer(program, ['--save', ''], {}))).join('\n')}\n`);
  }
  const missing = await findMissing();
  writeFileSync(PAGE, pageWith(missing));
  for (const { title, total, names } of missing) console.log(`${title}: ${names.length} of ${total} are missing`);
}

if (process.argv[1] === fileURLToPath(import.meta.url)) await main();
