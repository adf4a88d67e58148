/** A client of the Kubernetes API, for the chart's programs. */

import { readFile } from 'node:fs/promises';

const REQUEST_TIMEOUT_MS = 30_000;

export const NOT_FOUND = 404;

/** Returns a function that sends a request. It rejects unless that succeeds, or resolves to undefined for the status `expected`. */
export function clientOf(api, tokenFile) {
  return async (path, { method = 'GET', body, expected } = {}) => {
    // Kubernetes renews the token in its file.
    const token = (await readFile(tokenFile, 'utf8')).trim();
    const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json';
    const response = await fetch(`${api}${path}`, {
      method,
      headers: { authorization: `Bearer ${token}`, 'content-type': type },
      signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
      ...(body === undefined ? {} : { body: JSON.stringify(body) }),
    });
    const text = await response.text();
    if (response.status === expected) return undefined;
    if (!response.ok) throw new Error(`${path} answered ${response.status}: ${text}`);
    return JSON.parse(text);
  };
}

export function reasonOf(error) {
  return error.cause?.message ?? error.message;
}
