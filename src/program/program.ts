/**
 * The program: parses the command line; starts a node, or runs a tool on the data directory of a stopped one. What each
 * of them needs is loaded only then.
 */

import { fileURLToPath } from 'node:url';
import { helpText, parseCommandLine } from './cli.ts';
import { NodeDisk } from '../env/disk.ts';
import { hideSecrets } from './process-title.ts';
import { readVersion } from './version.ts';

/** What starts the program again: main.ts. */
const program = fileURLToPath(import.meta.url.replace(/program\/program(\.\w+)$/, 'main$1'));

const NARROWEST_COLUMNS = 80;
const WIDEST_COLUMNS = 120;

async function main(argv: readonly string[]): Promise<void> {
  hideSecrets(argv);
  const line = parseCommandLine(argv);
  const version = readVersion(new NodeDisk());
  if (line.kind === 'version') console.log(`kvorum ${version}`);
  else if (line.kind === 'help') {
    const columns = process.stdout.columns ?? NARROWEST_COLUMNS;
    console.log(await helpText(Math.min(Math.max(columns, NARROWEST_COLUMNS), WIDEST_COLUMNS)));
  } else if (line.kind === 'mistake') refuse(line.message);
  else if (line.kind === 'tool') {
    const { runToolHere } = await import('./tool-command.ts');
    process.exitCode = await runToolHere(line.argv);
  } else if (line.kind === 'backup') {
    const { runBackupHere } = await import('./backup-command.ts');
    process.exitCode = await runBackupHere(line.argv);
  } else if (line.kind === 'status') {
    const { runStatusHere } = await import('./status-command.ts');
    process.exitCode = await runStatusHere(line.argv);
  } else if (line.kind === 'cluster') {
    const { runClusterHere } = await import('./status-command.ts');
    process.exitCode = await runClusterHere(line.argv);
  } else if (line.kind === 'transfer') {
    const { runTransferHere } = await import('./transfer-command.ts');
    process.exitCode = await runTransferHere(line.argv);
  } else if (line.kind === 'demo') {
    const { runDemoHere } = await import('./demo-command.ts');
    process.exitCode = await runDemoHere(line.argv, program);
  } else {
    // Node.js opens its debugger on the one, and ends on the other. program/serve.ts has a use for both.
    for (const signal of ['SIGUSR1', 'SIGHUP'] as const) process.on(signal, () => {});
    const { serve } = await import('./serve.ts');
    process.exitCode = await serve(line, { program, argv, version });
  }
}

function refuse(message: string): void {
  console.error(`kvorum: ${message}`);
  process.exitCode = 1;
}

await main(process.argv.slice(2));
