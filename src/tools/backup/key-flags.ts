/** How the command line names an encryption key. The key itself is never an argument, and never in a message. */

import { messageOf } from '../../env/env.ts';
import { LineMistake } from '../command-line.ts';

export const keyFlags = {
  'encryption-key-file': { type: 'string' },
  'encryption-key-command': { type: 'string' },
  'new-encryption-key-file': { type: 'string' },
  'new-encryption-key-command': { type: 'string' },
} as const;

export const KEY_FLAGS = ['encryption-key-file', 'encryption-key-command'] as const;
export const NEW_KEY_FLAGS = ['new-encryption-key-file', 'new-encryption-key-command'] as const;

export interface SecretSources {
  readFile(path: string): string;
  /** Returns what a shell command prints. Throws if it fails. */
  runCommand(command: string): string;
}

/** Returns undefined if neither of the two flags is given. Throws an error for the operator. */
export function keyOf(
  values: { readonly [Flag in keyof typeof keyFlags]?: string },
  [fileFlag, commandFlag]: typeof KEY_FLAGS | typeof NEW_KEY_FLAGS,
  sources: SecretSources,
): Uint8Array | undefined {
  const [path, command] = [values[fileFlag], values[commandFlag]];
  if (path !== undefined && command !== undefined)
    throw new LineMistake(`--${fileFlag} and --${commandFlag} both name the key: give only one`);
  try {
    if (path !== undefined) return parseKey(sources.readFile(path));
    return command === undefined ? undefined : parseKey(sources.runCommand(command));
  } catch (error) {
    throw new Error(`--${path === undefined ? commandFlag : fileFlag}: ${messageOf(error)}`, { cause: error });
  }
}

/** A passphrase is refused, because an attacker with a copy of the backups could try to guess it. */
function parseKey(output: string): Uint8Array {
  const text = output.trim();
  if (/^[\da-f]{64}$/i.test(text)) return Buffer.from(text, 'hex');
  if (/^[\w+/-]{43}=$/.test(text)) return Buffer.from(text, 'base64');
  throw new Error('a key is 32 random bytes in hex or base64, such as the output of openssl rand -hex 32');
}
