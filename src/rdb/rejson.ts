/**
 * The values of RedisJSON, whose module type is `ReJSON-RL`. valkey-json uses the same name and version 3. The parts of
 * a module's value are described in foreign.ts.
 *
 * ```
 * version 4   string: the document in CBOR (cbor-json.ts)
 * version 3   string: the JSON text
 * version 2   string: the JSON text | parts about an index, which are ignored
 * version 0   a node (RedisJSON 1.0): integer kind, then by kind
 *             1 null   2 string   4 f64   8 signed integer   16 boolean: the string "0" or "1"
 *             32 object: integer count, each: integer 128, string key, node      64 array: integer count, nodes
 * ```
 *
 * Version 3 is written. A value of any other version is foreign.
 */

import { textOf } from '../util/bytes.ts';
import { DamagedError } from '../util/byte-cursor.ts';
import { MAX_DEPTH } from '../json/limits.ts';
import { serializeJson } from '../json/serialize.ts';
import type { Json, JsonArray, JsonObject } from '../json/value.ts';
import { jsonOfCbor } from './cbor-json.ts';
import { MODULE, moduleId, moduleName, modulePart, moduleVersion, skipModuleParts } from './foreign.ts';
import { doublePart, integerPart, stringPart } from './module-parts.ts';
import type { RdbReader } from './reader.ts';
import type { RdbWriter } from './writer.ts';

const NAME = 'ReJSON-RL';
const TREE_VERSION = 0;
const TEXT_VERSIONS: ReadonlySet<number> = new Set([2, 3]);
const CBOR_VERSION = 4;
const WRITTEN_ID = moduleId(NAME, 3);

const nodeKind = {
  NULL: 1,
  STRING: 2,
  DOUBLE: 4,
  INTEGER: 8,
  BOOLEAN: 16,
  OBJECT: 32,
  ARRAY: 64,
  MEMBER: 128,
} as const;

export function writeJson(out: RdbWriter, text: Uint8Array): void {
  out.u8(MODULE).length64(WRITTEN_ID).length(modulePart.STRING).string(text).length(modulePart.END);
}

/**
 * Reads a module's value after its first byte, and returns its JSON text, which is not checked. Returns undefined, and
 * reads nothing, if it is not a value of RedisJSON in a known version. Throws `DamagedError`, or after
 * reading the value a `JsonError` if the document exceeds a limit.
 */
export function readJson(from: RdbReader): Uint8Array | undefined {
  const start = from.at;
  const id = from.length64();
  const version = moduleVersion(id);
  if (
    moduleName(id) !== NAME ||
    (version !== TREE_VERSION && version !== CBOR_VERSION && !TEXT_VERSIONS.has(version))
  ) {
    from.at = start;
    return undefined;
  }
  const bytes = version === TREE_VERSION ? Buffer.from(serializeJson(readNode(from, 0))) : stringPart(from);
  skipModuleParts(from);
  return version === CBOR_VERSION ? jsonOfCbor(bytes) : bytes;
}

function readNode(from: RdbReader, depth: number): Json {
  if (depth > MAX_DEPTH) throw new DamagedError(`a JSON document is more than ${MAX_DEPTH} levels deep`);
  switch (Number(integerPart(from))) {
    case nodeKind.NULL:
      return null;
    case nodeKind.STRING:
      return textOf(stringPart(from));
    case nodeKind.DOUBLE:
      return doublePart(from);
    case nodeKind.INTEGER:
      return integerPart(from);
    case nodeKind.BOOLEAN:
      return textOf(stringPart(from)) === '1';
    case nodeKind.OBJECT: {
      const members: JsonObject = new Map();
      for (let left = integerPart(from); left > 0n; left--) {
        if (Number(integerPart(from)) !== nodeKind.MEMBER) throw new DamagedError('a JSON object lacks a key');
        members.set(textOf(stringPart(from)), readNode(from, depth + 1));
      }
      return members;
    }
    case nodeKind.ARRAY: {
      const items: JsonArray = [];
      for (let left = integerPart(from); left > 0n; left--) items.push(readNode(from, depth + 1));
      return items;
    }
    default:
      throw new DamagedError('a JSON value is of an unknown kind');
  }
}
