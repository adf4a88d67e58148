/**
 * Removes secrets from the command line of this process, which every local user can read. The other arguments stay, so
 * that `ps` and `pgrep -f` still tell the servers of a host apart.
 */

import { isSecretDirective } from '../config/config.ts';
import { setCommandLine } from '../env/service.ts';

/** The flags of the tools that take a password. */
const PASSWORD_FLAGS = new Set(['pass', 'source-pass']);

/** One character, because the new command line must fit into the memory of the old one. */
const HIDDEN = '*';

/** As in config-file.ts: any other argument is a value, even if it begins with dashes. */
const FLAG = /^--([A-Za-z][\w-]*)(=.*)?$/s;

/** Replaces every value of a secret flag or directive, up to the next flag. */
export function withoutSecrets(argv: readonly string[]): string[] {
  let isSecret = false;
  return argv.map((word) => {
    const [, name, value] = FLAG.exec(word) ?? [];
    if (name === undefined) return isSecret && word !== '' ? HIDDEN : word;
    isSecret = PASSWORD_FLAGS.has(name) || isSecretDirective(name);
    return isSecret && (value ?? '=') !== '=' ? `--${name}=${HIDDEN}` : word;
  });
}

/** `argv`: the arguments after the program's name. */
export function hideSecrets(argv: readonly string[]): void {
  const shown = withoutSecrets(argv);
  if (shown.some((word, at) => word !== argv[at])) setCommandLine(shown);
}
