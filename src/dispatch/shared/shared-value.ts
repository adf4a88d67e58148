/**
 * A small value on which all nodes agree, such as a cluster-wide setting, with this node's copy of it. A node that is
 * alone stores it like any key. In a cluster it is one register, so changes through different nodes are serialized.
 *
 * Invariant: the copy only moves forward, unless the restore of a backup has replaced the value.
 */

import { RESTORING } from '../../commands/errors-server.ts';
import { CommandError } from '../../commands/errors.ts';
import { overTicks } from '../../commands/sliced.ts';
import { isCommandFailure } from '../command-failure.ts';
import { syncStore } from '../../engine/store.ts';
import { type Env, monotonicMs } from '../../env/env.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { SYSTEM_DATABASE, CLUSTER_STATE_KEYS } from '../../keyspace/rows/row-key.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { rowNameOf } from '../../keyspace/rows/row-namer.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { type Version, ZERO_VERSION, equalVersions, compareVersions } from '../../keyspace/versions/version.ts';
import { must } from '../../util/assert.ts';
import { utf8, copyOf } from '../../util/bytes.ts';
import { Emitter } from '../../util/emitter.ts';
import type { Hooked } from '../../util/hooks.ts';
import { untilLoaded } from '../../commands/waiting.ts';
import type { SharedRegisters, Stored } from './shared-store.ts';

export interface SharedSpec<T> {
  /** Its key in the system database. */
  readonly name: string;
  /** Returns undefined to delete the key. */
  encode(value: T): Uint8Array | undefined;
  /** Gets undefined if the key does not exist. */
  decode(bytes: Uint8Array | undefined): T;
  /** Whether a change waits until the reachable nodes have read it. The default is true. */
  readonly isAnnounced?: boolean;
  /** Whether the node now reads the value every second, in case it has missed a change. By default it always does. */
  isPolled?(): boolean;
  /** Whether its changes serve to delete data, so that a node that is alone makes them even on a full disk. */
  readonly leadsToFreeing?: boolean;
  /** The error if the value cannot be read. It begins with NOQUORUM. */
  readonly unreadError?: string;
}

/**
 * Returns the new value, or its argument to change nothing. It may throw. It may be called several times, so it must be
 * idempotent: `isRepeated` says that an earlier result may have been stored already.
 */
export type SharedChange<T> = (value: T, isRepeated: boolean) => T;

export interface SharedDeps {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly keyspace: Keyspace;
  readonly registers: Hooked<SharedRegisters>;
  isRestoring(): boolean;
}

interface Copy<T> {
  readonly value: T;
  readonly modified: Version;
}

export class SharedValue<T> {
  readonly spec: SharedSpec<T>;
  readonly row: RowName;
  /** Emitted when the copy has a new version, and for the first copy. */
  readonly onChange = new Emitter<[value: T]>();
  /** Emitted after every successful `read`, with the copy and its timestamp. */
  readonly onRead = new Emitter<[value: T, stamp: number]>();
  private readonly deps: SharedDeps;
  private readonly key: Uint8Array;
  private copy: Copy<T> | undefined = undefined;
  private refreshedMs = Number.NEGATIVE_INFINITY;

  constructor(spec: SharedSpec<T>, deps: SharedDeps) {
    this.spec = spec;
    this.deps = deps;
    this.key = utf8(spec.name);
    this.row = rowNameOf(SYSTEM_DATABASE, this.key, 0, this.key.length);
  }

  /** This node's copy. It is undefined before the first read, and outdated while the node is cut off. */
  get known(): T | undefined {
    return this.copy?.value;
  }

  /** The timestamp of the last change of `known`. */
  get stamp(): number | undefined {
    return this.copy?.modified.stamp;
  }

  /** Undefined while this node is alone. */
  get registers(): SharedRegisters | undefined {
    const { provider } = this.deps.registers;
    return provider?.isShared === true ? provider : undefined;
  }

  /** Reads the current value at quorum. Rejects with a `CommandError` or an error of the engine. */
  async read(): Promise<T> {
    const own = this.registers ? undefined : await this.whileAlone(() => this.readOwn());
    const before = this.copy;
    const value = own ? own.result : this.adopt(await this.readRegister({ mayBeStale: false }), before);
    const copy = must(this.copy, 'a read leaves a copy');
    this.onRead.emit(copy.value, copy.modified.stamp);
    return value;
  }

  /** Like `read`, but settles for any replica if no majority is reachable. It leaves the copy alone. */
  async readAny(): Promise<T> {
    if (this.registers === undefined) return await this.read();
    return this.spec.decode((await this.readRegister({ mayBeStale: true })).bytes);
  }

  /**
   * Reads the value unless that was tried within `maxAgeMs`. If the read fails, it keeps the copy and returns false.
   */
  async refresh(maxAgeMs = 0): Promise<boolean> {
    if (this.isFresh(maxAgeMs)) return true;
    this.refreshedMs = monotonicMs(this.deps.env.clock);
    try {
      await this.read();
      return true;
    } catch (thrown) {
      if (isCommandFailure(thrown)) return false;
      throw thrown;
    }
  }

  isFresh(maxAgeMs: number): boolean {
    return monotonicMs(this.deps.env.clock) - this.refreshedMs < maxAgeMs;
  }

  /**
   * Changes the value atomically, and resolves to the result. Rejects like `read`, or with what `change` throws. A quiet
   * change is not announced.
   */
  async change(change: SharedChange<T>, { isQuiet = false } = {}): Promise<T> {
    const { deps, spec } = this;
    // A new value would be newer than the one that the backup brings.
    if (deps.isRestoring() && !CLUSTER_STATE_KEYS.includes(spec.name)) throw new CommandError(RESTORING);
    const own = this.registers ? undefined : await this.whileAlone(() => this.changeOwn(change));
    if (own === undefined) return await this.changeRegister(change, isQuiet);
    await syncStore(deps.keyspace.store);
    return own.result;
  }

  /** Returns the value as a view shows it, with the changes that it has staged. Throws `Miss`. Requires: alone. */
  readOwn(view = this.newView()): T {
    const row = view.row(this.key, SYSTEM_DATABASE);
    const bytes = (): Uint8Array | undefined => (row.live ? copyOf(view.string(row)) : undefined);
    if (row.dirty) return this.spec.decode(bytes());
    const { modifiedStamp: stamp, modifiedActor: actor } = row.before;
    const modified = row.live ? { stamp, actor } : ZERO_VERSION;
    const { copy } = this;
    return copy && equalVersions(copy.modified, modified) ? copy.value : this.adopt({ modified, bytes: bytes() }, copy);
  }

  /** Stages a change in the view of a transaction or a script. Throws `Miss`. Requires: alone. */
  stage(view: View, change: SharedChange<T>): void {
    const before = this.readOwn(view);
    const after = change(before, false);
    if (after === before) return;
    const row = view.row(this.key, SYSTEM_DATABASE);
    const bytes = this.spec.encode(after);
    if (bytes === undefined) view.remove(row);
    else view.setString(row, bytes, 0);
  }

  /** Commits a change, without waiting for the disk. Throws `Miss`. Requires: alone. */
  changeOwn(change: SharedChange<T>): T {
    const view = this.newView();
    this.stage(view, change);
    const value = this.readOwn(view);
    this.deps.keyspace.commit(view, this.spec.leadsToFreeing);
    try {
      return this.readOwn();
    } catch (thrown) {
      // The caller would repeat a change that has been made. The next read updates the copy instead.
      if (thrown instanceof Miss) return value;
      throw thrown;
    }
  }

  private newView(): View {
    const view = this.deps.keyspace.newView();
    view.begin(0, this.deps.env.clock.wallMs());
    return view;
  }

  /** Repeats `attempt` until its rows are loaded. Resolves to undefined if other nodes have joined meanwhile. */
  private whileAlone(attempt: () => T): Promise<{ readonly result: T } | undefined> {
    const work = untilLoaded(() => (this.registers ? undefined : { result: attempt() }));
    return overTicks(work, Promise.resolve(), this.deps.env.timers);
  }

  private async readRegister(options: { readonly mayBeStale: boolean }): Promise<Stored> {
    const stored = await this.registers?.read(this.row, options);
    if (stored !== undefined) return stored;
    const { name, unreadError } = this.spec;
    throw new CommandError(unreadError ?? `NOQUORUM too few replicas could be reached in time to read '${name}'`);
  }

  private async changeRegister(change: SharedChange<T>, isQuiet: boolean): Promise<T> {
    const { spec } = this;
    const registers = must(this.deps.registers.provider, 'a node that is not alone is in a cluster');
    let failure: { readonly thrown: unknown } | undefined;
    let mayHaveChanged = false;
    // The change runs inside the proposer, which must not see exceptions.
    const stored = await registers.change(this.row, (bytes, isRepeated) => {
      failure = undefined;
      try {
        const before = spec.decode(bytes);
        const after = change(before, isRepeated);
        mayHaveChanged ||= after !== before;
        return after === before ? bytes : spec.encode(after);
      } catch (thrown) {
        failure = { thrown };
        return bytes;
      }
    });
    if (failure !== undefined) throw failure.thrown;
    const announced = mayHaveChanged && !isQuiet && spec.isAnnounced !== false ? registers.announce() : undefined;
    // The result cannot become the copy: changes that are proposed together share a version, but only the last is
    // stored.
    await Promise.all([this.refresh(), announced]);
    return spec.decode(stored);
  }

  /** Takes the result of a read that began when the copy was `before`, and returns its value. */
  private adopt({ modified, bytes }: Stored, before: Copy<T> | undefined): T {
    const { copy } = this;
    if (copy !== undefined && equalVersions(copy.modified, modified)) return copy.value;
    const value = this.spec.decode(bytes);
    // Overlapping reads may end in any order. Versions alone cannot order all results, because a purged tombstone
    // has none, and a restored value has an old one.
    if (copy !== undefined && copy !== before && compareVersions(modified, copy.modified) < 0) return value;
    this.copy = { value, modified };
    try {
      this.onChange.emit(value);
    } catch (thrown) {
      // The next read tells the listeners again.
      this.copy = copy;
      throw thrown;
    }
    return value;
  }
}
