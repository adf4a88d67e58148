/** The errors of the JSON.* commands, with RedisJSON's texts. Like there, a syntax error has no `ERR` in front. */

import { latin1, utf8 } from '../../util/bytes.ts';
import type { JsonPath } from '../../json/path.ts';
import { type Json, JsonError, JsonSyntaxError, type JsonType, typeOf } from '../../json/value.ts';
import { CommandError } from '../errors.ts';

export const NO_DOCUMENT = "ERR could not perform this operation on a key that doesn't exist";
export const NOT_AT_ROOT = 'ERR new objects must be created at the root';
export const NOT_STATIC = 'ERR wrong static path';
export const OUT_OF_BOUNDS = 'ERR index out of bounds';
export const NOT_A_NUMBER = 'ERR bad input number';
export const NUMERIC_OVERFLOW = 'ERR numeric overflow';
export const NO_FINITE_RESULT = 'ERR result is not a number';

export function missingPath(path: JsonPath): CommandError {
  return quoting(`ERR Path '${path.normalized}' does not exist`);
}

/** `otherwise` says what else may be wrong, such as `not an array`. */
export function unsuitablePath(path: JsonPath, otherwise: string): CommandError {
  return quoting(`ERR Path '${path.text}' does not exist or ${otherwise}`);
}

export function wrongValueType(expected: JsonType, found: Json): CommandError {
  return new CommandError(`WRONGTYPE wrong type of path value - expected ${expected} but found ${typeOf(found)}`);
}

/** Runs `action`, and turns a `JsonError` into an error reply. */
export function withJsonErrors<T>(action: () => T): T {
  try {
    return action();
  } catch (error) {
    if (!(error instanceof JsonError)) throw error;
    throw quoting(error instanceof JsonSyntaxError ? error.message : `ERR ${error.message}`);
  }
}

/** An error reply has one character per byte, while paths are decoded from UTF-8. */
function quoting(message: string): CommandError {
  return new CommandError(latin1(utf8(message)));
}
