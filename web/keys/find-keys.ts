/** Finds the keys for the list, with their types and their numbers of siblings. */

import { bytesIn, isFailure, mapsIn, ReplyMap } from '../lib/replies.ts';
import { run } from '../lib/server.ts';
import { scanKeys, type Walk } from './scan.tsx';

export interface KeyFilter {
  readonly database: number;
  /** A glob pattern if it has `*` or `?`, and otherwise a part of the name. */
  readonly text: string;
  /** As TYPE returns it, or empty for all types. */
  readonly type: string;
  readonly onlySiblings: boolean;
}

export interface ListedKey {
  readonly key: string;
  readonly type: string;
  readonly siblings: number;
}

/** The prefixes that have a policy, the longest first. There are none if the user may not list them. */
export type Policies = readonly { readonly prefix: string; readonly keepsSiblings: boolean }[];

export async function loadPolicies(): Promise<Policies> {
  const [reply] = await run([['KV.POLICY', 'LIST']]);
  return mapsIn(reply)
    .map((policy) => ({ prefix: policy.bytes('prefix'), keepsSiblings: policy.bytes('conflict') === 'siblings' }))
    .sort((a, b) => b.prefix.length - a.prefix.length);
}

export function keepsSiblings(policies: Policies, key: string): boolean {
  return policies.find(({ prefix }) => key.startsWith(prefix))?.keepsSiblings === true;
}

export async function* findKeys(filter: KeyFilter): Walk<ListedKey> {
  const { database, text, type, onlySiblings } = filter;
  const policies = await loadPolicies();
  const prefixes = policies.filter((policy) => policy.keepsSiblings).map(({ prefix }) => prefix);
  const found = new Map<string, ListedKey>();
  const add = async (keys: readonly string[]): Promise<void> => {
    const candidates = keys.filter((key) => !onlySiblings || keepsSiblings(policies, key)).sort();
    for (const listed of await describe(database, candidates, policies)) {
      if ((type === '' || listed.type === type) && (!onlySiblings || listed.siblings > 1))
        found.set(listed.key, listed);
    }
  };
  // The key with exactly this name comes first, however long the scan would take to reach it.
  if (text !== '') await add([text]);
  const isPointless = onlySiblings && prefixes.length === 0;
  yield { found: [...found.values()], examined: 0, isLast: isPointless };
  const pattern =
    text === '' && onlySiblings && prefixes.length === 1 ? `${literal(prefixes.join())}*` : patternOf(text);
  for await (const step of scanKeys(database, ['MATCH', pattern, ...(type === '' ? [] : ['TYPE', type])])) {
    await add(step.found);
    yield { ...step, found: [...found.values()] };
  }
}

function patternOf(text: string): string {
  return /[*?]/.test(text) ? text : `*${literal(text)}*`;
}

export function literal(text: string): string {
  return text.replaceAll(/[*?[\]\\]/g, '\\$&');
}

/** Leaves out the keys that do not exist, or whose type the user may not read. */
async function describe(database: number, keys: readonly string[], policies: Policies): Promise<ListedKey[]> {
  const versioned = keys.filter((key) => keepsSiblings(policies, key));
  const ask = (command: string, asked: readonly string[]) =>
    run(
      asked.map((key) => [command, key]),
      { database },
    );
  const [types, versions] = await Promise.all([ask('TYPE', keys), ask('KV.GET', versioned)]);
  const siblings = new Map(versioned.map((key, i) => [key, new ReplyMap(versions[i]).list('values').length]));
  return keys.flatMap((key, i) => {
    const type = types[i];
    if (type === 'none' || (isFailure(type) && type.error.startsWith('NOPERM'))) return [];
    return [{ key, type: bytesIn(type), siblings: siblings.get(key) ?? 0 }];
  });
}
