/** Lets work in slices wait for a promise or for the disk. */

import type { Sliced } from '../../commands/sliced.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { isLongQuery } from '../../keyspace/indexes/query-job.ts';
import type { Search } from '../../search/search.ts';

/** Returns the promise's value, or throws its error. */
export function* awaited<T>(promise: Promise<T>): Sliced<T> {
  let outcome: { readonly value: T } | { readonly error: unknown } = { error: new Error('resumed too early') };
  yield promise.then(
    (value) => void (outcome = { value }),
    (error: unknown) => void (outcome = { error }),
  );
  return valueOf(outcome);
}

function valueOf<T>(outcome: { readonly value: T } | { readonly error: unknown }): T {
  if ('error' in outcome) throw outcome.error;
  return outcome.value;
}

/** Calls `attempt` until it does not throw `Miss`. */
export function* untilLoaded<T>(attempt: () => T): Sliced<T> {
  for (;;) {
    try {
      return attempt();
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      yield thrown.load();
    }
  }
}

/** Runs `prepare`, which compiles a query with `compileInTime`. After a long query it lets other clients run. */
export function* whenCompiled<T extends { readonly search: Search }>(prepare: () => T): Sliced<T> {
  const prepared = yield* untilLoaded(prepare);
  if (isLongQuery(prepared.search.request)) yield undefined;
  return prepared;
}
