/**
 * Hooks let a lower layer call a higher one, which is built later and cannot be passed to its constructor. The lower
 * layer declares a hook and uses it. The higher layer provides it. Where no such cycle exists, pass the collaborator.
 *
 * Invariants: a hook is provided at most once, and only while the node is being built. A node does not start if a hook
 * that it uses has no provider, so a forgotten one cannot fail silently.
 */

import { assert, must } from './assert.ts';

export interface Hook<T> {
  readonly name: string;
  /** A hook with the scope `cluster` has no provider on a node for which no cluster is configured. */
  readonly scope: 'node' | 'cluster';
  /** Never set. It only carries the type. */
  readonly type?: T;
}

export function hook<T>(name: string, scope: Hook<T>['scope']): Hook<T> {
  return { name, scope };
}

export interface Hooked<T> {
  /** Undefined outside the hook's scope, and where a tool or a test builds only the lower layer. */
  readonly provider: T | undefined;
}

export class Hooks {
  private readonly hooked = new Map<Hook<unknown>, { provider: unknown }>();
  private readonly used = new Set<Hook<unknown>>();
  private isSealed = false;

  use<T>(used: Hook<T>): Hooked<T> {
    assert(!this.isSealed || this.hooked.has(used), `the hook "${used.name}" is first used before the node starts`);
    this.used.add(used);
    return this.entryOf(used) as Hooked<T>;
  }

  /** Like `use`, for a caller that cannot do without the provider. The result may be called once the node is built. */
  later<T>(used: Hook<T>): () => T {
    const hooked = this.use(used);
    const what = `the hook "${used.name}" has its provider`;
    return () => must(hooked.provider, what);
  }

  provide<T>(provided: Hook<T>, provider: NoInfer<T>): void {
    const entry = this.entryOf(provided);
    assert(!this.isSealed, `the hook "${provided.name}" is provided before the node starts`);
    assert(entry.provider === undefined, `the hook "${provided.name}" has only one provider`);
    entry.provider = provider;
  }

  /** Ends the building of a node. Throws if a hook lacks its provider or its user. */
  seal({ hasCluster }: { readonly hasCluster: boolean }): void {
    this.isSealed = true;
    for (const [each, { provider }] of this.hooked) {
      const { name, scope } = each;
      assert(this.used.has(each), `a part uses the hook "${name}"`);
      assert(provider !== undefined || (scope === 'cluster' && !hasCluster), `a module provides the hook "${name}"`);
    }
  }

  private entryOf(wanted: Hook<unknown>): { provider: unknown } {
    const entry = this.hooked.get(wanted) ?? { provider: undefined };
    this.hooked.set(wanted, entry);
    return entry;
  }
}
