/** The harness for real processes: nodes of Kvorum that form one cluster, and can be added, killed and restarted. */

import { RawClient, type RawClientOptions } from './raw-client.ts';
import { type ServerProcess, type StartOptions, startKvorum } from './server-process.ts';
import { until } from './until.ts';

/** How long the nodes may take to become members and to hand over the slots. */
const SETTLE_TIMEOUT_MS = 300_000;

export interface NodeOptions extends StartOptions {
  /** The host at which other nodes reach it, if clients use another. */
  readonly announced?: string;
  /** The port at which other nodes reach its bus, if that is behind a proxy. */
  readonly announcedBusPort?: number;
}

export interface ClusterOptions extends Pick<StartOptions, 'flags' | 'nodeFlags' | 'main' | 'environment'> {
  readonly nodes: number;
  /** Starts the only node without `cluster-enabled`. */
  readonly isStandalone?: boolean;
  /** The options of node `i`. They override the common ones, except that its flags are added. */
  readonly each?: (i: number) => NodeOptions | Promise<NodeOptions>;
}

export class ClusterProcess {
  /** The latest process of each node, which may have ended. */
  readonly nodes: ServerProcess[];
  private readonly options: Partial<ClusterOptions>;
  /** What each node was first started with, apart from its role. */
  private readonly starts: NodeOptions[] = [];

  /** Use `startCluster`, unless the nodes already run. */
  constructor(nodes: ServerProcess[], options: Partial<ClusterOptions> = {}) {
    this.nodes = nodes;
    this.options = options;
  }

  node(i: number): ServerProcess {
    const node = this.nodes[i];
    if (node === undefined) throw new Error(`there are ${this.nodes.length} nodes`);
    return node;
  }

  /** Starts one more node, which joins through the first one. */
  add(flags: readonly string[] = []): Promise<ServerProcess> {
    return this.startNext(flags, this.joining(0));
  }

  /** Starts one more node, which founds a cluster of its own and can then be added to this one. */
  addAlone(flags: readonly string[] = []): Promise<ServerProcess> {
    return this.startNext(flags, []);
  }

  /** Returns the flags with which a node joins through node `i`. */
  joining(i: number): string[] {
    const { host, port } = this.node(i);
    const { announced = host, announcedBusPort } = this.starts[i] ?? {};
    return ['--join', `${announced}:${port}${announcedBusPort === undefined ? '' : `@${announcedBusPort}`}`];
  }

  /**
   * Stops a node if it still runs, awaits `meanwhile`, and starts the node again at its address and with its data.
   * `changes` hold for this start only.
   */
  async restart(i: number, changes: StartOptions = {}, meanwhile?: () => Promise<void>): Promise<ServerProcess> {
    const old = this.node(i);
    const place = { port: old.port, directory: old.directory, ownsDirectory: old.disown() };
    await old.stop();
    await meanwhile?.();
    return (this.nodes[i] = await startKvorum(merged(this.starts[i] ?? {}, place, changes)));
  }

  /** Waits until every running node sees `size` members, all slots with their replicas and no slot on the move. */
  async settle(size: number, timeoutMs = SETTLE_TIMEOUT_MS): Promise<void> {
    for (const node of this.nodes.filter(({ running }) => running)) {
      const what = (): string => `${node.address} is in a settled cluster of ${size}:\n${node.output}`;
      await until(what, () => isSettled(node, size), timeoutMs);
    }
  }

  /** Like `settle`, and fails if a node has ended. */
  async settleAll(timeoutMs?: number): Promise<void> {
    const ended = this.nodes.find((node) => !node.running);
    if (ended !== undefined) throw new Error(`${ended.address} has ended:\n${ended.output}`);
    await this.settle(this.nodes.length, timeoutMs);
  }

  /** Ends all nodes with SIGTERM, and removes the directories that were made for them. */
  async stop(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.stop()));
  }

  /** Like `stop`, with SIGKILL. */
  async destroy(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.kill()));
    await this.stop();
  }

  /** Requires: no other node is being added. */
  private async startNext(flags: readonly string[], role: readonly string[]): Promise<ServerProcess> {
    const { each, isStandalone = false } = this.options;
    const i = this.nodes.length;
    const mode = { flags: isStandalone ? [] : ['--cluster-enabled', 'yes'] };
    const start = (this.starts[i] = merged(mode, this.options, (await each?.(i)) ?? {}, { flags }));
    return (this.nodes[i] = await startKvorum(merged(start, { flags: role })));
  }
}

function merged(...all: readonly NodeOptions[]): NodeOptions {
  return all.reduce((a, b) => ({ ...a, ...b, flags: [...(a.flags ?? []), ...(b.flags ?? [])] }));
}

/** Starts the nodes and waits until they are one settled cluster. */
export async function startCluster(options: ClusterOptions): Promise<ClusterProcess> {
  const cluster = new ClusterProcess([], options);
  try {
    await cluster.addAlone();
    while (cluster.nodes.length < options.nodes) await cluster.add();
    if (options.nodes > 1) await cluster.settleAll();
  } catch (error) {
    await cluster.destroy();
    throw error;
  }
  return cluster;
}

/** Like `startCluster`, but a single node is a standalone server. */
export function startNodes(options: ClusterOptions): Promise<ClusterProcess> {
  return startCluster({ ...options, isStandalone: options.nodes === 1 });
}

/** Whether a node answers and sees `size` members, all slots with their replicas and no slot on the move. */
export async function isSettled(at: RawClientOptions, size: number): Promise<boolean> {
  const client = await RawClient.connect(at).catch(() => undefined);
  if (client === undefined) return false;
  try {
    // This name shows the cluster also under `emulate-standalone`.
    await client.call('CLIENT', 'SETNAME', 'kvorum');
    const lines = String(await client.call('CLUSTER', 'INFO')).split('\r\n');
    return [
      'cluster_state:ok',
      `cluster_known_nodes:${size}`,
      `cluster_size:${size}`,
      'cluster_slots_moving:0',
      'cluster_slots_short_of_replicas:0',
    ].every((line) => lines.includes(line));
  } catch {
    return false;
  } finally {
    await client.close();
  }
}
