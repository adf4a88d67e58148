/** Warnings about what directives mean together: who can reach the server, and who cannot though Redis would let them. */

import type { OptionName, OptionValue } from './option-table.ts';

interface Options {
  get<Name extends OptionName>(name: Name): OptionValue<Name>;
}

/** `isSet`: whether the file or the command line has the directive. */
export function cautionsOf(config: Options, isSet: (name: OptionName) => boolean): readonly string[] {
  const get = config.get.bind(config);
  const hasPassword = get('requirepass') !== '';
  const isOpen = !get('protected-mode') && !hasPassword && get('aclfile') === '';
  const cautions: string[] = [];
  // Redis serves every address if the file names none.
  if (!isSet('bind') && (hasPassword || !get('protected-mode') || get('cluster-enabled'))) {
    cautions.push(
      'listening on loopback only, since bind is not set: "bind * -::*" listens on all addresses, ' +
        'as Redis does by default',
    );
  }
  if (isOpen && isSet('bind') && !get('bind').every(isLoopback)) {
    cautions.push(
      'protected-mode no without a password: any client that reaches the port can read and change all data; ' +
        'set requirepass',
    );
  }
  return cautions;
}

function isLoopback(address: string): boolean {
  return /^-?(?:127\.|::1$|localhost$)/.test(address);
}
