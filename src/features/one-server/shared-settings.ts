/**
 * The directives that applications change, such as `notify-keyspace-events`. They are a shared value, so that a node that
 * restarts, joins or was cut off gets them too. Directives about a machine, its security or its durability are never shared.
 */

import { Config, ConfigSetError } from '../../config/config.ts';
import { ALIASES } from '../../config/redis-options.ts';
import type { Server } from '../../dispatch/server-state.ts';
import type { SharedValue } from '../../dispatch/shared/shared-value.ts';
import { must } from '../../util/assert.ts';
import type { Setting } from '../../dispatch/machine.ts';

const SHARED_NAMES: ReadonlySet<string> = new Set([
  'notify-keyspace-events',
  'maxmemory-policy',
  'maxmemory-samples',
  'timeout',
  'busy-reply-threshold',
  'proto-max-bulk-len',
  'tracking-table-max-keys',
]);
const SHARED_PREFIX = /^(?:client|lfu|slowlog|commandlog|latency|hash|list|set-max|zset|stream|hll|search|bf|cf|ts)-/;

interface SharedSetting {
  readonly value: string;
  /** It rises with each CONFIG SET, so that a node applies each just once. */
  readonly serial: number;
  /** The node that set it had started with this value. A node that starts later then keeps its own configuration. */
  readonly isConfigured: boolean;
}

type Settings = Readonly<Record<string, SharedSetting>>;

export class SharedSettings {
  private readonly server: Server;
  private shared: SharedValue<Settings> | undefined = undefined;
  private applied: Settings | undefined = undefined;

  constructor(server: Server) {
    this.server = server;
  }

  /** A node that never calls this never reads the value. */
  follow(): void {
    const { shared, config } = this.server;
    const isOn = (): boolean => config.get('emulate-standalone');
    this.shared = shared.json<Settings>('settings', {}, { isPolled: isOn });
    this.shared.onRead.listen((settings) => {
      if (isOn()) this.take(settings);
    });
  }

  /** This node too takes the values only from the register, so that a refused or overtaken one leaves no trace. */
  async share(given: readonly Setting[]): Promise<readonly Setting[]> {
    const { config } = this.server;
    const values = config.preview(given).filter(([name]) => isShared(name));
    if (values.length === 0) return given;
    const names = values.map(([name]) => name);
    const fresh = Config.of(config.source);
    const configured = new Map(fresh.matching(names));
    await fresh.set(values);
    const wanted = new Map(fresh.matching(names));
    await must(this.shared, 'an emulating node follows the settings').change((before) => {
      const after = { ...before };
      for (const [name, value] of values)
        after[name] = {
          value,
          serial: (before[name]?.serial ?? 0) + 1,
          isConfigured: wanted.get(name) === configured.get(name),
        };
      return after;
    });
    return given.filter(([name]) => !isShared(ALIASES[name.toLowerCase()] ?? name.toLowerCase()));
  }

  private take(settings: Settings): void {
    const { applied } = this;
    this.applied = settings;
    for (const [name, { value, serial, isConfigured }] of Object.entries(settings)) {
      const isNew = applied === undefined ? !isConfigured : applied[name]?.serial !== serial;
      if (isNew && isShared(name)) void this.apply(name, value);
    }
  }

  private async apply(directive: string, value: string): Promise<void> {
    const { config, env } = this.server;
    try {
      for (const note of await config.set([[directive, value]])) env.log.warn(note);
      env.log.info('this node took over a setting of the cluster', { event: 'config', directive, value });
    } catch (thrown) {
      if (!(thrown instanceof ConfigSetError)) throw thrown;
      env.log.warn('this node refused a setting of the cluster', { event: 'config', reason: thrown.message });
    }
  }
}

function isShared(name: string): boolean {
  return SHARED_NAMES.has(name) || SHARED_PREFIX.test(name);
}
