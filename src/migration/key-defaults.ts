/**
 * The directives that give a new series or filter its settings. Redis replicates and logs the bare command that
 * creates such a key, so a server that replays it with other defaults builds another key.
 */

import type { Config } from '../config/config.ts';
import { filterOptions } from '../commands/sketches/directives.ts';
import type { Option } from '../config/option.ts';
import { seriesOptions } from '../commands/time-series/directives.ts';
import type { RemoteReply } from './remote-server.ts';

export const DEFAULT_OPTIONS = new Map<string, Option<unknown>>(Object.entries({ ...seriesOptions, ...filterOptions }));

/** Redis before version 7 takes only one pattern at a time. */
const PATTERNS = ['ts-*', 'bf-*', 'cf-*'];

/** The values by name, as CONFIG GET shows them. */
export type KeyDefaults = Readonly<Record<string, string>>;

export function defaultsIn(config: Config): KeyDefaults {
  return Object.fromEntries(config.matching([...DEFAULT_OPTIONS.keys()]));
}

/** Asks another server. Rejects if `call` does. */
export async function defaultsAt(call: (words: readonly string[]) => Promise<RemoteReply>): Promise<KeyDefaults> {
  const defaults: Record<string, string> = {};
  for (const pattern of PATTERNS) {
    const reply = await call(['CONFIG', 'GET', pattern]);
    const words = Array.isArray(reply) ? reply.map((word) => String(word ?? '')) : [];
    for (const [i, name] of words.entries())
      if (i % 2 === 0 && DEFAULT_OPTIONS.has(name)) defaults[name] = words[i + 1] ?? '';
  }
  return defaults;
}
