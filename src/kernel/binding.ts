/** The addresses of `bind`, for clients and for the bus. */

import type { Log } from '../env/env.ts';

export interface Binding {
  readonly host: string;
  /** Set by a leading `-` in `bind`: it is not an error if the machine lacks this address. */
  readonly optional: boolean;
}

/** The addresses to listen on. As in Redis, `*` and `0.0.0.0` are IPv4 alone, `::*` and `::` are IPv6 alone. */
export function bindingsOf(bind: readonly string[]): readonly Binding[] {
  return bind.map((word) => {
    const optional = word.startsWith('-');
    const host = optional ? word.slice(1) : word;
    return { host: host === '*' ? '0.0.0.0' : host === '::*' ? '::' : host, optional };
  });
}

/** Listens on each address. Rejects if a required address, or every address, fails; some listeners may stay open. */
export async function listenOnAll(
  bind: readonly string[],
  log: Log,
  listen: (host: string) => Promise<void>,
): Promise<void> {
  let count = 0;
  for (const { host, optional } of bindingsOf(bind)) {
    try {
      await listen(host);
      count++;
    } catch (error) {
      if (!optional) throw error;
      log.debug('skipped an optional bind address that is unavailable', { host, error: String(error) });
    }
  }
  if (count === 0) throw new Error(`failed to listen on any of the addresses '${bind.join(' ')}'`);
}
