/** The program: parses the command line, and starts a node or runs a subcommand. It loads only the code that this needs. */

import { fileURLToPath } from 'node:url';
import { parseCommandLine } from './cli.ts';
import { NodeDisk } from '../env/disk.ts';
import { hideSecrets } from './process-title.ts';
import { readVersion } from './version.ts';

/** What starts the program again: main.ts. */
const program = fileURLToPath(import.meta.url.replace(/cli\/program(\.\w+)$/, 'main$1'));

async function main(argv: readonly string[]): Promise<void> {
  hideSecrets(argv);
  const line = parseCommandLine(argv);
  const version = readVersion(new NodeDisk());
  if (line.kind === 'version') console.log(`kvorum ${version}`);
  else if (line.kind === 'help') {
    const { helpText } = await import('./help.ts');
    console.log(await helpText(line.topic, process.stdout.isTTY ? process.stdout.columns : undefined));
  } else if (line.kind === 'mistake') refuse(line.message);
  else if (line.kind === 'subcommand') {
    process.exitCode = await line.subcommand.run(line.argv, program);
  } else {
    // Node.js opens its debugger on the one, and ends on the other. cli/serve.ts has a use for both.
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
