/** The command line: `kvorum [kvorum.conf] [--directive value …]`, with Redis's directives as flags. */

import type { Option } from '../config/option.ts';
import { optionGroups, options } from '../config/option-table.ts';
import { isBackupName } from '../tools/backup-names.ts';
import { isTransferName } from '../tools/transfer-names.ts';
import { isToolName, toolNames } from '../tools/tool-names.ts';

export type CommandLine =
  | { readonly kind: 'help' }
  | { readonly kind: 'version' }
  /** Start a node: the configuration file, if any, and the `--directive value …` arguments. */
  | { readonly kind: 'start'; readonly path: string | undefined; readonly args: readonly string[] }
  /** A tool for a data directory: `check`, `dump` or `repair`, and its arguments. */
  | { readonly kind: 'tool'; readonly argv: readonly string[] }
  /** `backup` or `restore`, and its arguments. */
  | { readonly kind: 'backup'; readonly argv: readonly string[] }
  /** `import`, `export`, `compare` or `cutover`, and its arguments. */
  | { readonly kind: 'transfer'; readonly argv: readonly string[] }
  /** Several nodes on this machine: the arguments of `demo`. */
  | { readonly kind: 'demo'; readonly argv: readonly string[] }
  /** The state of a running cluster: the arguments of `status`. */
  | { readonly kind: 'status'; readonly argv: readonly string[] }
  /** Adds, drains or removes nodes: the arguments of `cluster`. */
  | { readonly kind: 'cluster'; readonly argv: readonly string[] }
  /** The command line is invalid; `message` says how to correct it. */
  | { readonly kind: 'mistake'; readonly message: string };

/** Parses the arguments after the program's name. */
export function parseCommandLine(argv: readonly string[]): CommandLine {
  const [first] = argv;
  if (isToolName(first)) return { kind: 'tool', argv };
  if (isBackupName(first)) return { kind: 'backup', argv };
  if (isTransferName(first)) return { kind: 'transfer', argv };
  if (first === 'demo') return { kind: 'demo', argv: argv.slice(1) };
  if (first === 'status') return { kind: 'status', argv: argv.slice(1) };
  if (first === 'cluster') return { kind: 'cluster', argv: argv.slice(1) };
  if (first === '-h' || argv.includes('--help')) return { kind: 'help' };
  if (first === '-v' || argv.includes('--version')) return { kind: 'version' };
  const hasPath = first !== undefined && !first.startsWith('--');
  if (hasPath && first.startsWith('-')) {
    return { kind: 'mistake', message: `unknown flag '${first}'; directives begin with --, see --help` };
  }
  return { kind: 'start', path: hasPath ? first : undefined, args: hasPath ? argv.slice(1) : argv };
}

const USAGE = `$0 [kvorum.conf] [--directive value ...]

A Redis server whose data lives on disk, configured with the directives of redis.conf.
Flags override the file. By default it serves 127.0.0.1:6379, with its data in ./data.
With --shards auto it runs one node process for each core.

$0 ${toolNames.join('|')} DIR  inspects or repairs the data of a stopped server.
$0 backup ... TARGET, $0 restore SOURCE --dir DIR: see $0 backup --help.
$0 status [host:port]  shows a running cluster, what is wrong with it, and what to do.
$0 cluster add|remove|replace|drain ...  changes the nodes of a cluster: see $0 cluster --help.
$0 import dump.rdb  imports the data of Redis or Valkey: see $0 import --help.
$0 compare SOURCE TARGET, $0 cutover SOURCE TARGET  verify and complete a migration; each has --help.
$0 demo --nodes 3  starts a cluster on this machine and suggests commands to try.`;

/** The text of `--help`, up to `columns` wide. */
export async function helpText(columns: number): Promise<string> {
  // Loaded only here: it takes longer than everything else at a start.
  const { default: yargs } = await import('yargs');
  let parser = yargs([])
    .scriptName('kvorum')
    .usage(USAGE)
    .help(false)
    .version(false)
    .option('help', { alias: 'h', type: 'boolean', describe: 'show this help' })
    .option('version', { alias: 'v', type: 'boolean', describe: 'show the version' })
    .example('$0 --port 7000 --appendfsync always', 'fsync every write before replying')
    .example('$0 /etc/kvorum.conf --loglevel debug', 'use the file, and override one directive')
    .wrap(columns);
  for (const [group, names] of Object.entries(optionGroups)) {
    for (const name of names) {
      const option = options[name] as Option<unknown>;
      const initial = option.format(option.initial);
      parser = parser.option(name, {
        group,
        describe: option.summary,
        defaultDescription: initial === '' ? 'empty' : name === 'dir' ? String(option.initial) : initial,
        default: initial,
      });
    }
  }
  return await parser.getHelp();
}
