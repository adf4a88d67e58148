/** The command line: a subcommand, or `kvorum [kvorum.conf] [--directive value …]` with Redis's directives as flags. */

import { type Subcommand, subcommandNamed } from './subcommands.ts';

export type CommandLine =
  | { readonly kind: 'help'; readonly topic: string | undefined }
  | { readonly kind: 'version' }
  /** Start a node: the configuration file, if any, and the `--directive value …` arguments. */
  | { readonly kind: 'start'; readonly path: string | undefined; readonly args: readonly string[] }
  | { readonly kind: 'subcommand'; readonly subcommand: Subcommand; readonly argv: readonly string[] }
  /** The command line is invalid; `message` says how to correct it. */
  | { readonly kind: 'mistake'; readonly message: string };

/** Parses the arguments after the program's name. */
export function parseCommandLine(argv: readonly string[]): CommandLine {
  const [first, second] = argv;
  const subcommand = subcommandNamed(first);
  if (subcommand !== undefined) return { kind: 'subcommand', subcommand, argv };
  if (first === '-h' || first === '--help') {
    const asked = subcommandNamed(second);
    return asked === undefined ? { kind: 'help', topic: second } : parseCommandLine([asked.name, '--help']);
  }
  if (argv.includes('--help')) return { kind: 'help', topic: first };
  if (first === '-v' || argv.includes('--version')) return { kind: 'version' };
  const hasPath = first !== undefined && !first.startsWith('--');
  if (hasPath && first.startsWith('-')) {
    return { kind: 'mistake', message: `unknown flag '${first}'; directives begin with --, see --help` };
  }
  return { kind: 'start', path: hasPath ? first : undefined, args: hasPath ? argv.slice(1) : argv };
}
