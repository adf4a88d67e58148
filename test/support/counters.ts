/** Reads counters by name. An unknown name is an error, since a check of a renamed counter could otherwise never fail. */

import assert from 'node:assert/strict';

export function counterOf(counters: Readonly<Record<string, number>> | undefined, name: string): number {
  return counters?.[name] ?? assert.fail(`there is no counter ${name}`);
}

/** Returns a numeric field of a reply to INFO or CLUSTER INFO. */
export function infoCounter(info: string | undefined, name: string): number {
  const value = new RegExp(`\\b${name}:(-?[\\d.]+)`).exec(info ?? '')?.[1];
  return Number(value ?? assert.fail(`INFO has no counter ${name}`));
}
