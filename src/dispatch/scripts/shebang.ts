/** The first line of a script or library, such as `#!lua name=queue`. */

import { latin1 } from '../../util/bytes.ts';
import { splitWords } from '../../config/config-file.ts';

export interface Shebang {
  readonly engine: string;
  readonly options: readonly string[];
}

/**
 * Splits the line, which ends at `end`, as Redis does: at blanks, with quotes. Returns undefined if the quotes are
 * unbalanced.
 */
export function parseShebang(code: Uint8Array, end: number): Shebang | undefined {
  const [first, ...options] = splitWords(latin1(code, 0, end)) ?? [];
  if (first === undefined) return undefined;
  // Earlier releases accepted, and stored, a blank before the engine.
  if (first === '#!' && options[0]?.toLowerCase() === 'lua') return { engine: options[0], options: options.slice(1) };
  return { engine: first.slice(2), options };
}
