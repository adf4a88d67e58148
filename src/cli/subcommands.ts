/** The subcommands of `kvorum`, in the order of `--help`. Every start reads this table, so each loads its code on demand. */

export interface Subcommand {
  readonly name: string;
  /** Its line in `kvorum --help`. The subcommand prints the rest for its own `--help`. */
  readonly summary: string;
  /** Returns the exit code. `argv` begins with the name, and `program` is the path that starts Kvorum again. */
  readonly run: (argv: readonly string[], program: string) => Promise<number>;
}

type Run = Subcommand['run'];

const demo: Run = async (argv, program) => (await import('./demo-command.ts')).runDemoHere(argv.slice(1), program);
const status: Run = async (argv) => (await import('./status-command.ts')).runStatusHere(argv.slice(1));
const events: Run = async (argv) => (await import('./status-command.ts')).runEventsHere(argv.slice(1));
const prefixes: Run = async (argv) => (await import('./status-command.ts')).runPrefixesHere(argv.slice(1));
const changes: Run = async (argv) => (await import('./changes-command.ts')).runChangesHere(argv.slice(1));
const cluster: Run = async (argv) => (await import('./status-command.ts')).runClusterHere(argv.slice(1));
const backup: Run = async (argv) => (await import('./backup-command.ts')).runBackupHere(argv);
const transfer: Run = async (argv) => (await import('./transfer-command.ts')).runTransferHere(argv);
const tool: Run = async (argv) => (await import('./tool-command.ts')).runToolHere(argv);

export const subcommands: readonly Subcommand[] = [
  { name: 'demo', summary: 'starts a cluster on this machine, and suggests commands to try', run: demo },
  { name: 'status', summary: 'shows a running cluster, what is wrong with it, and what to do', run: status },
  { name: 'events', summary: 'prints what has happened in a cluster, in the order of time', run: events },
  { name: 'prefixes', summary: 'estimates the bytes and the growth under each key prefix', run: prefixes },
  { name: 'changes', summary: 'prints the changes of keys as JSON lines', run: changes },
  { name: 'cluster', summary: 'adds, drains, removes and replaces nodes', run: cluster },
  { name: 'backup', summary: 'backs up a server or a cluster; lists and verifies backups', run: backup },
  { name: 'restore', summary: 'restores a backup into a directory or a running cluster', run: backup },
  { name: 'import', summary: 'reads an RDB or append-only file of Redis or Valkey', run: transfer },
  { name: 'export', summary: 'writes an RDB file for Redis or Valkey', run: transfer },
  { name: 'compare', summary: 'compares the keys of two running servers', run: transfer },
  { name: 'cutover', summary: 'moves the writes from Redis to the Kvorum that follows it, or back', run: transfer },
  { name: 'check', summary: 'verifies the data directory of a stopped server', run: tool },
  { name: 'dump', summary: 'prints the contents of such a directory', run: tool },
  { name: 'repair', summary: 'makes a damaged directory usable again', run: tool },
];

export function subcommandNamed(word: string | undefined): Subcommand | undefined {
  return subcommands.find(({ name }) => name === word);
}
