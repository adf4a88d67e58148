/** A mistake in a definition or a query. The message is the whole error reply, with one character per byte. */
export class SearchError extends Error {}

/** The error for a feature of Redis that Kvorum does not have. */
export function notSupported(feature: string): SearchError {
  return new SearchError(`ERR ${feature} is not supported`);
}
