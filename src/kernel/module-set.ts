/**
 * Takes a node's modules through their life: it creates and starts each after those that it needs, and stops them in
 * reverse. Modules that do not need each other keep the order of the list.
 */

import type { Args } from '../commands/args.ts';
import { CommandError } from '../commands/errors.ts';
import type { ErrorReply } from '../commands/reply.ts';
import type { Client, AnyCommand } from '../dispatch/client.ts';
import type { ModuleServices } from '../dispatch/node-services.ts';
import type { ModuleCommands } from '../admin/all-commands.ts';
import type { Metric } from '../admin/metrics/exposition.ts';
import { assert } from '../util/assert.ts';
import type { Kernel } from './kernel.ts';
import type { Module, Duties } from './module.ts';
import { JobGroup } from '../background/scheduler.ts';
import { NO_CLUSTER } from '../commands/errors-cluster.ts';

/** Needs cannot form a cycle, because a module is defined after those that it names. */
export function inOrderOfNeeds(modules: readonly Module[]): Module[] {
  assert(new Set(modules.map(({ name }) => name)).size === modules.length, 'each module has a name of its own');
  const ordered = new Set<Module>();
  const add = (module: Module): void => {
    assert(modules.includes(module), `the module ${module.name} is in the list of modules`);
    if (ordered.has(module)) return;
    for (const needed of Object.values(module.needs)) add(needed);
    ordered.add(module);
  };
  for (const module of modules) add(module);
  return [...ordered];
}

export class ModuleSet implements ModuleServices {
  readonly sections: ModuleServices['sections'][number][] = [];
  private readonly modules: readonly Module[];
  private readonly loaded = new Map<Module, unknown>();
  private readonly created = new Map<Module, Duties>();
  private readonly jobs = new Map<Module, JobGroup>();
  private readonly gates: NonNullable<Duties['gate']>[] = [];
  private isDraining = false;

  constructor(modules: readonly Module[]) {
    this.modules = inOrderOfNeeds(modules);
  }

  /** Every node has the commands of all modules, so that access rules and clients see the same table everywhere. */
  commands(): ModuleCommands {
    const aboutServer = this.modules.flatMap((module) =>
      module.commands(() => {
        if (!this.created.has(module)) throw new CommandError(NO_CLUSTER);
        return this.created.get(module);
      }),
    );
    return { aboutServer, onData: this.modules.flatMap(({ dataCommands }) => dataCommands) };
  }

  /** `attempt` calls each module's `load`. */
  async load(attempt: (load: NonNullable<Module['load']>) => Promise<unknown>): Promise<void> {
    for (const module of this.modules) if (module.load) this.loaded.set(module, await attempt(module.load));
  }

  /** Returns undefined if this node does not have the module. */
  partsOf<Parts>(module: Module<Parts>): Parts | undefined {
    return this.created.get(module) as Parts | undefined;
  }

  create(kernel: Kernel): void {
    const hasCluster = kernel.cluster !== undefined;
    for (const module of this.modules) if (hasCluster || module.scope === 'node') this.createOne(module, kernel);
    kernel.hooks.seal({ hasCluster });
  }

  private createOne(module: Module, kernel: Kernel): void {
    const { name, needs, methods } = module;
    const servedBefore = kernel.peers.served.size;
    const needed = Object.fromEntries(Object.entries(needs).map(([as, other]) => [as, this.created.get(other)]));
    const jobs = new JobGroup(kernel.scheduler);
    this.jobs.set(module, jobs);
    const duties = jobs.hold(() =>
      module.create({ ...kernel, env: { ...kernel.env, jobs }, jobs }, needed, this.loaded.get(module)),
    );
    this.created.set(module, duties);
    const served = [...kernel.peers.served].slice(servedBefore);
    for (const each of served) assert(methods.includes(each), `the module ${name} lists its method ${each.name}`);
    for (const each of methods) assert(served.includes(each), `the module ${name} serves its method ${each.name}`);
    if (duties.gate !== undefined) this.gates.push(duties.gate.bind(duties));
    if (duties.info !== undefined) this.sections.push({ name, fields: duties.info.bind(duties) });
  }

  /** Runs one step of the start. A node that has begun to shut down meanwhile starts nothing more. */
  async begin(step: 'prepare' | 'start' | 'ready'): Promise<void> {
    for (const [module, duties] of this.created) {
      if (!this.isDraining) await duties[step]?.();
      if (!this.isDraining && step === 'start') this.jobs.get(module)?.release();
    }
  }

  retire(): void {
    for (const duties of this.created.values()) duties.retire?.();
  }

  /** Runs one step of the shutdown. */
  async end(step: 'drain' | 'stop' | 'close', how: { readonly atOnce: boolean }): Promise<void> {
    this.isDraining = true;
    for (const [module, duties] of [...this.created].reverse()) {
      const runs = step === 'stop' ? this.jobs.get(module)?.stop() : undefined;
      // Modules that need not wait stop together, so that no continuation runs between them.
      const ending = duties[step]?.(how);
      if (ending !== undefined) await ending;
      if (runs !== undefined) await runs;
    }
  }

  refusal(client: Client, command: AnyCommand, args: Args): ErrorReply | undefined {
    for (const gate of this.gates) {
      const refusal = gate(client, command, args);
      if (refusal !== undefined) return refusal;
    }
    return undefined;
  }

  metrics(): Metric[] {
    return [...this.created.values()].flatMap((duties) => duties.metrics?.() ?? []);
  }

  whyNotReady(): string | undefined {
    for (const duties of this.created.values()) {
      const reason = duties.whyNotReady?.();
      if (reason !== undefined) return reason;
    }
    return undefined;
  }
}
