/**
 * A JSON document in memory. Unlike the result of `JSON.parse`, it keeps the order of all keys, all 64 bits of an
 * integer, and the difference between `1` and `1.0`.
 *
 * | JSON | here |
 * |---|---|
 * | integer from -2^63 to 2^64 - 1 | `bigint` |
 * | any other number | `number`, always finite |
 * | object | `Map`, in the order in which its keys were added |
 */

import { budget } from '../util/budget.ts';
import { cost } from './limits.ts';

export type Json = null | boolean | bigint | number | string | JsonArray | JsonObject;
export type JsonArray = Json[];
export type JsonObject = Map<string, Json>;

export const MIN_INTEGER = -(2n ** 63n);
export const MAX_SIGNED = 2n ** 63n - 1n;
export const MAX_INTEGER = 2n ** 64n - 1n;

/** Bad input, or a limit that was exceeded. The message is meant for the client. */
export class JsonError extends Error {}

/** Invalid JSON text or an invalid path. The message names the position. */
export class JsonSyntaxError extends JsonError {}

/** The names that JSON.TYPE uses. */
export type JsonType = 'null' | 'boolean' | 'integer' | 'number' | 'string' | 'array' | 'object';

export function typeOf(value: Json): JsonType {
  if (typeof value === 'string') return 'string';
  if (typeof value === 'bigint') return 'integer';
  if (typeof value === 'number') return 'number';
  if (typeof value === 'boolean') return 'boolean';
  if (value === null) return 'null';
  return isArray(value) ? 'array' : 'object';
}

export function isArray(value: Json | undefined): value is JsonArray {
  return Array.isArray(value);
}

export function isObject(value: Json | undefined): value is JsonObject {
  return value instanceof Map;
}

export function isNumber(value: Json | undefined): value is bigint | number {
  return typeof value === 'bigint' || typeof value === 'number';
}

/** Returns a copy that shares no array or object with `value`. */
export function cloneJson(value: Json): Json {
  budget.spend(isObject(value) ? 4 * cost.COPIED : cost.COPIED);
  if (isArray(value)) return value.map(cloneJson);
  if (!isObject(value)) return value;
  const copy: JsonObject = new Map();
  for (const [key, member] of value) copy.set(key, cloneJson(member));
  return copy;
}

/** The number of values in the tree, including arrays and objects. */
export function countValues(value: Json): number {
  let count = 1;
  budget.spend(cost.COMPARED);
  if (isArray(value) || isObject(value)) for (const child of value.values()) count += countValues(child);
  return count;
}

/** Deep equality. The order of keys does not matter, and `1` differs from `1.0`. */
export function equalJson(a: Json, b: Json | undefined): boolean {
  budget.spend(typeof a === 'string' ? cost.COMPARED + (a.length >> 2) : cost.COMPARED);
  if (isArray(a)) return isArray(b) && a.length === b.length && a.every((item, i) => equalJson(item, b[i]));
  if (!isObject(a)) return a === b;
  if (!isObject(b) || a.size !== b.size) return false;
  for (const [key, member] of a) {
    budget.spend(cost.VISIT + (key.length >> 2));
    if (!equalJson(member, b.get(key))) return false;
  }
  return true;
}

/** Applies a merge patch (RFC 7396) and returns the result. It may change `target`, and use parts of `patch`. */
export function mergePatch(target: Json | undefined, patch: Json): Json {
  if (!isObject(patch)) return patch;
  const merged: JsonObject = isObject(target) ? target : new Map();
  for (const [key, member] of patch) {
    budget.spend(cost.COPIED);
    if (member === null) merged.delete(key);
    else merged.set(key, mergePatch(merged.get(key), member));
  }
  return merged;
}
