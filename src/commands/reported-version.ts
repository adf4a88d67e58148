/**
 * Where versions of Redis answer differently, a reply follows `reported-redis-version`. No single form would do: newer
 * clients expect the fields of the version that they are told, and older ones fail on fields that they do not know.
 */

import type { Context } from './command.ts';

/** Whether the server presents itself as this version of Redis, or as a later one. */
export function reportsAtLeast({ config }: Pick<Context, 'config'>, major: number, minor: number): boolean {
  const [ownMajor = 0, ownMinor = 0] = config.get('reported-redis-version').split('.').map(Number);
  return ownMajor === major ? ownMinor >= minor : ownMajor > major;
}
