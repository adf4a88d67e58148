/** Lets work in slices wait for a promise or for the disk. */

import type { Sliced } from './sliced.ts';
import { Miss } from '../keyspace/rows/miss.ts';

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
