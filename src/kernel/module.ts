/** A module is one feature of a node. CONTRIBUTING.md shows how to write one, and node/modules.ts lists them all. */

import type { AnyMethod } from '../cluster/rpc.ts';
import type { Args } from '../commands/args.ts';
import type { Command } from '../commands/command.ts';
import type { ErrorReply } from '../commands/reply.ts';
import type { Client, AnyCommand } from '../dispatch/client.ts';
import type { Server } from '../dispatch/server-state.ts';
import type { InfoFields } from '../admin/info-format.ts';
import type { Metric } from '../admin/metrics/exposition.ts';
import type { ServerCommand } from '../admin/server-command.ts';
import { must } from '../util/assert.ts';
import type { Kernel, ClusterKernel } from './kernel.ts';

/** What a module may do for the node. `create` returns these methods, together with its parts for other modules. */
export interface Duties {
  /** Called before any module starts, and so before any writes a row. A rejection fails the node's start. */
  prepare?(): void | Promise<void>;
  /** Called once all modules are created and the needed ones have started. A rejection fails the node's start. */
  start?(): void | Promise<void>;
  /** Called when the node has begun to accept clients. */
  ready?(): void | Promise<void>;
  /** Called, perhaps repeatedly, when the node is going to stop. It may still serve clients for `shutdown-delay`. */
  retire?(): void;
  /** Called when the node stops accepting clients. */
  drain?(how: { readonly atOnce: boolean }): void | Promise<void>;
  /**
   * Called when the clients are gone, before the needed modules stop. If the start failed, `start` may not have run.
   */
  stop?(how: { readonly atOnce: boolean }): void | Promise<void>;
  /** Called when all modules have stopped and the bus is closed. The engine is still open. */
  close?(): void | Promise<void>;
  /** May refuse a request that has passed the access rules. It does not see the commands that a script calls. */
  gate?(client: Client, command: AnyCommand, args: Args): ErrorReply | undefined;
  /** The fields of the INFO section that has the module's name. `client` is the one that asks. */
  info?(client?: Client): InfoFields;
  /** The module's metrics for Prometheus. */
  metrics?(): readonly Metric[];
  /** Returns why a load balancer should send clients to another node for now. */
  whyNotReady?(): string | undefined;
}

/** A module with the scope `cluster` exists only on a node for which a cluster is configured. */
type Scope = 'node' | 'cluster';

type Load<Loaded> = (server: Server, how: { readonly hasLostRecords: boolean }) => Promise<Loaded>;

type Needs = Readonly<Record<string, Module>>;

export interface Module<Parts = unknown, In extends Scope = Scope> {
  readonly name: string;
  readonly scope: In;
  readonly needs: Needs;
  readonly methods: readonly AnyMethod[];
  readonly dataCommands: readonly Command[];
  readonly load: Load<unknown> | undefined;
  create(kernel: Kernel, needed: Readonly<Record<string, unknown>>, loaded: unknown): Parts & Duties;
  commands(parts: () => unknown): readonly ServerCommand[];
}

export type PartsOf<M> = M extends Module<infer Parts> ? Parts : never;

/** The parts of the needed modules. To a module of every node, those of a cluster module may be missing. */
type Needed<N extends Needs, In extends Scope> = {
  readonly [Name in keyof N]:
    | PartsOf<N[Name]>
    | ([In, N[Name]['scope']] extends ['node', 'cluster'] ? undefined : never);
};

interface Definition<N extends Needs, Parts, In extends Scope, Loaded> {
  /** In lower case, with hyphens. */
  readonly name: string;
  /** The modules that are created and started before this one, and stopped after it. */
  readonly needs?: N;
  /** The bus methods that it serves. */
  readonly methods?: readonly AnyMethod[];
  /**
   * Reads the records that the module derives from rows, before the kernel writes any row. `create` gets the result. If
   * it meets a damaged SSTable that can be replaced, it is called again.
   */
  readonly load?: Load<Loaded>;
  /**
   * Builds the module's parts, registers its handlers and provides its hooks. It cannot wait, because all modules are
   * created in one tick, so that no message finds a half-built node.
   */
  create(kernel: In extends 'cluster' ? ClusterKernel : Kernel, needed: Needed<N, In>, loaded: Loaded): Parts & Duties;
  /**
   * Its rows of the command table. Their handlers may call `parts`, which throws the client's error if there are none.
   */
  commands?(parts: () => Parts): readonly ServerCommand[];
  /** Its commands that need nothing but their keys, like those in commands/. */
  readonly dataCommands?: readonly Command[];
}

/** Defines a module that every node has. */
export function defineModule<N extends Needs, Parts, Loaded>(
  definition: Definition<N, Parts, 'node', Loaded>,
): Module<Parts, 'node'> {
  return define('node', definition, (kernel) => kernel);
}

/** Defines a module that a node has only if a cluster is configured. */
export function defineClusterModule<N extends Needs, Parts>(
  definition: Omit<Definition<N, Parts, 'cluster', undefined>, 'load'>,
): Module<Parts, 'cluster'> {
  return define('cluster', definition, (kernel) => ({ ...kernel, ...must(kernel.cluster, 'a cluster is configured') }));
}

function define<N extends Needs, Parts, In extends Scope, Loaded>(
  scope: In,
  definition: Definition<N, Parts, In, Loaded>,
  widen: (kernel: Kernel) => In extends 'cluster' ? ClusterKernel : Kernel,
): Module<Parts, In> {
  const { name, needs = {}, methods = [], dataCommands = [], load } = definition;
  return {
    name,
    scope,
    needs,
    methods,
    dataCommands,
    load,
    create: (kernel, needed, loaded) => definition.create(widen(kernel), needed as Needed<N, In>, loaded as Loaded),
    commands: (parts) => definition.commands?.(parts as () => Parts) ?? [],
  };
}
