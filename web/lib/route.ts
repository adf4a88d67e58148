/** The address after `#` names the page and what it shows. Opening an address never writes anything. */

import { useEffect, useState } from 'preact/hooks';
import { escaped, unescaped } from './bytes.ts';

export interface Route {
  readonly page: string;
  readonly query: URLSearchParams;
}

export interface KeyName {
  readonly database: number;
  readonly key: string;
}

function present(): Route {
  const [page = '', query] = location.hash.replace(/^#\/?/, '').split('?');
  return { page, query: new URLSearchParams(query) };
}

export function useRoute(): Route {
  const [route, setRoute] = useState(present);
  useEffect(() => {
    const follow = (): void => setRoute(present());
    addEventListener('hashchange', follow);
    follow();
    return () => removeEventListener('hashchange', follow);
  }, []);
  return route;
}

/** The address of a page, with a key to show there or a pattern to search for. */
export function linkTo(page: string, { database = 0, key, match }: Partial<KeyName & { match: string }> = {}): string {
  const query = new URLSearchParams();
  if (database !== 0) query.set('db', String(database));
  if (key !== undefined) query.set('key', escaped(key));
  if (match !== undefined) query.set('match', escaped(match));
  return `#/${page}${query.size === 0 ? '' : `?${query}`}`;
}

export function databaseIn({ query }: Route): number {
  return Math.max(0, Math.trunc(Number(query.get('db'))) || 0);
}

/** Returns undefined if the address names no key, or an invalid one. */
export function keyIn({ query }: Route, name: 'key' | 'match' = 'key'): string | undefined {
  const text = query.get(name);
  try {
    return text === null ? undefined : unescaped(text);
  } catch {
    return undefined;
  }
}
