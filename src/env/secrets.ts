/** Reads a secret from a file or from a command. Fulfils `SecretSources` of tools/backup/. */

import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';

const MAX_OUTPUT_BYTES = 64 * 1024;

export const secretSources = {
  /** The file may be a pipe. */
  readFile(path: string): string {
    return readFileSync(path, 'utf8');
  },

  /** The command shares the terminal, so that it can ask for a passphrase and explain its own failure. */
  runCommand(command: string): string {
    const { error, status, signal, stdout } = spawnSync('/bin/sh', ['-c', command], {
      stdio: ['inherit', 'pipe', 'inherit'],
      encoding: 'utf8',
      maxBuffer: MAX_OUTPUT_BYTES,
    });
    if (error !== undefined) throw error;
    if (status !== 0) throw new Error(`the command ended with ${signal ?? `exit code ${status}`}`);
    return stdout;
  },
};
