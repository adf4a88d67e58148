/**
 * CONFIG SET on a machine with shards.
 *
 * Invariants: one change is made at a time. It ends up at all shards or at none, and a shard that starts later gets it.
 */

import { type Config, ConfigSetError, optionName } from '../../config/config.ts';
import type { Log } from '../../env/env.ts';
import type { Setting } from '../../dispatch/machine.ts';

export class MachineConfig {
  private readonly config: Config;
  private readonly log: Log;
  private readonly setAtShards: (settings: readonly Setting[]) => Promise<string | undefined>;
  /** The names of the options that have been set. */
  private readonly changed = new Set<string>();
  private last: Promise<unknown> = Promise.resolve();

  /** `setAtShards` resolves to the error reply of a shard that has refused the values. */
  constructor(config: Config, log: Log, setAtShards: MachineConfig['setAtShards']) {
    this.config = config;
    this.log = log;
    this.setAtShards = setAtShards;
  }

  /** The values that differ from the configuration with which the machine started, and perhaps some that do not. */
  get changes(): Setting[] {
    return this.config.matching([...this.changed]);
  }

  /** Resolves to the error reply, or to undefined if the values are set. */
  set(settings: readonly Setting[]): Promise<string | undefined> {
    const done = this.last.then(() => this.setNow(settings));
    this.last = done.catch(() => undefined);
    return done;
  }

  private async setNow(settings: readonly Setting[]): Promise<string | undefined> {
    const names = settings.flatMap(([name]) => optionName(name) ?? []);
    const before = this.config.matching(names);
    let notes: readonly string[];
    try {
      notes = await this.config.set(settings);
    } catch (error) {
      if (error instanceof ConfigSetError) return error.message;
      throw error;
    }
    for (const name of names) this.changed.add(name);
    const refusal = await this.setAtShards(settings);
    if (refusal === undefined) for (const note of notes) this.log.warn(note);
    else {
      await this.config.set(before);
      await this.setAtShards(before);
    }
    return refusal;
  }
}
