/** All shared values of a node (shared-value.ts). The module `shared-values` keeps their copies current. */

import { assert } from '../../util/assert.ts';
import { utf8 } from '../../util/bytes.ts';
import { SHARED_REGISTERS } from './shared-store.ts';
import { type SharedSpec, type SharedDeps, SharedValue } from './shared-value.ts';

/** How long a node uses a copy without reading it again. */
export const MAX_COPY_AGE_MS = 1_000;

interface Refreshed {
  readonly spec: Pick<SharedSpec<unknown>, 'name' | 'isAnnounced' | 'isPolled'>;
  refresh(maxAgeMs?: number): Promise<boolean>;
}

export class SharedValues {
  private readonly deps: SharedDeps;
  private readonly values: Refreshed[] = [];

  constructor(deps: Omit<SharedDeps, 'registers'>) {
    this.deps = { ...deps, registers: deps.keyspace.hooks.use(SHARED_REGISTERS) };
  }

  define<T>(spec: SharedSpec<T>): SharedValue<T> {
    assert(
      this.values.every((other) => other.spec.name !== spec.name),
      `only one shared value is named ${spec.name}`,
    );
    const value = new SharedValue(spec, this.deps);
    this.values.push(value);
    return value;
  }

  /** Defines a value that is stored as JSON, and is `initial` until its first change. */
  json<T>(
    name: string,
    initial: T,
    options: Pick<SharedSpec<T>, 'isAnnounced' | 'isPolled' | 'leadsToFreeing'> = {},
  ): SharedValue<T> {
    return this.define<T>({
      ...options,
      name,
      encode: (value) => utf8(JSON.stringify(value)),
      decode: (bytes) => (bytes === undefined ? initial : (JSON.parse(Buffer.from(bytes).toString('utf8')) as T)),
    });
  }

  /** Reads the announced values again. */
  async reread(): Promise<void> {
    await Promise.all(this.values.filter(({ spec }) => spec.isAnnounced !== false).map((value) => value.refresh()));
  }

  /** Makes this node and the reachable others read the announced values, after a command has written one as a key. */
  async rereadEverywhere(): Promise<void> {
    await Promise.all([this.reread(), this.deps.registers.provider?.announce()]);
  }

  /** Begins to read the polled values whose copies are too old, except those that are known to be current. */
  poll(current: readonly string[]): void {
    for (const value of this.values) {
      if (value.spec.isPolled?.() !== false && !current.includes(value.spec.name)) void value.refresh(MAX_COPY_AGE_MS);
    }
  }
}
