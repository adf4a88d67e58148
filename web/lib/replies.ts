/** Reads the values of replies. */

import type { Failure, Part, Value } from '../../src/console/api.ts';
import { textOf } from './bytes.ts';

type Found = Value | undefined;

export function isFailure(value: Found): value is Failure {
  return typeof value === 'object' && value !== null && 'error' in value;
}

/** Whether the value is only one page of a long string. */
export function isPart(value: Found): value is Part {
  return typeof value === 'object' && value !== null && 'part' in value;
}

export function isList(value: Found): value is readonly Value[] {
  return Array.isArray(value);
}

/** Throws if the reply is an error. */
export function checked(value: Found): Value {
  if (isFailure(value)) throw new Error(textOf(value.error));
  return value ?? null;
}

export function listIn(value: Found): readonly Value[] {
  return isList(value) ? value : [];
}

/** The bytes of a string or of its page, or the digits of a number. Anything else is empty. */
export function bytesIn(value: Found): string {
  if (isPart(value)) return value.part;
  return typeof value === 'string' || typeof value === 'number' ? String(value) : '';
}

export function numberIn(value: Found): number {
  return Number(bytesIn(value));
}

export function lengthOf(value: Found): number {
  return isPart(value) ? value.bytes : bytesIn(value).length;
}

export function pairsIn(value: Found): [Value, Value][] {
  const items = listIn(value);
  return Array.from({ length: items.length >> 1 }, (_, i) => [items[2 * i] ?? null, items[2 * i + 1] ?? null]);
}

/** A reply that is a map. A missing field is empty, or 0. */
export class ReplyMap {
  private readonly fields: ReadonlyMap<string, Value>;

  constructor(value: Found) {
    this.fields = new Map(pairsIn(value).map(([name, field]) => [bytesIn(name), field]));
  }

  get names(): string[] {
    return [...this.fields.keys()];
  }

  get(name: string): Value {
    return this.fields.get(name) ?? null;
  }

  bytes(name: string): string {
    return bytesIn(this.get(name));
  }

  text(name: string): string {
    return textOf(this.bytes(name));
  }

  number(name: string): number {
    return numberIn(this.get(name));
  }

  list(name: string): readonly Value[] {
    return listIn(this.get(name));
  }
}

export function mapsIn(value: Found): ReplyMap[] {
  return listIn(value).map((item) => new ReplyMap(item));
}
