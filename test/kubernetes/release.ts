/** The chart's release `kvorum`, as its operator and its applications see it. */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { symlinkSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { connect as connectWithTls } from 'node:tls';
import { ROOT } from '../check/steps.ts';
import { run } from '../packages/sandbox.ts';
import { CheckedLoad } from '../support/checked-load.ts';
import { manualCommands } from '../support/manual-commands.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError, type RespValue } from '../support/resp-decoder.ts';
import { scratch } from '../support/scratch.ts';
import { eventually } from '../support/until.ts';
import { CLIENT_HOSTS } from './control-plane.ts';

export const REGISTRY = 'registry.invalid';
export const SERVICE = 'kvorum.default.svc';

const CONNECT_MS = 1_000;

export const hostOf = (pod: number): string => `kvorum-${pod}.kvorum-nodes.default.svc`;

/** What runs the pods. */
export interface Kubelets {
  /** A pod that is being deleted is not ready. */
  isReady(pod: string): boolean | Promise<boolean>;
}

export class Release<Machines extends Kubelets = Kubelets> {
  readonly machines: Machines;
  /** The operator's working directory. */
  readonly folder = scratch();
  password = '';
  /** Set if the clients use TLS. */
  authority: string | undefined;
  shards = 1;
  isInstalled = false;
  load = new CheckedLoad([]);
  private readonly clients = new Map<number, RawClient>();
  private readonly nextHosts = new Map<number, string>();
  private readonly commandSeconds: number;

  /** A script is ended after `commandSeconds`, since the manual's commands wait for up to an hour. */
  constructor(machines: Machines, { commandSeconds = 300 } = {}) {
    this.machines = machines;
    this.commandSeconds = commandSeconds;
    symlinkSync(`${ROOT}packaging`, join(this.folder, 'packaging'));
  }

  shell(script: string, variables: Record<string, string> = {}, cwd = this.folder): Promise<string> {
    const env = { ...process.env, REGISTRY, KVORUM_AUTH: this.password, ...variables };
    return run('timeout', [String(this.commandSeconds), 'bash', '-eo', 'pipefail', '-c', script], { cwd, env });
  }

  /** Runs a block of commands of the manual. */
  follow(heading: string, index = 0, variables: Record<string, string> = {}): Promise<string> {
    return this.shell(manualCommands(heading, index), variables);
  }

  /** Runs the manual's upgrade with these flags. */
  change(flags: string): Promise<string> {
    return this.shell(`${manualCommands('Upgrades and changed values').trim()} ${flags}`);
  }

  async untilUpdated(): Promise<void> {
    await this.follow('Upgrades and changed values', 1);
  }

  /** Runs commands that end by setting KVORUM_AUTH, and starts the load. */
  async install(script: string, { cwd = this.folder, pods = 3 } = {}): Promise<void> {
    this.password = (await this.shell(`${script}\necho "$KVORUM_AUTH"`, {}, cwd)).split('\n').at(-1) ?? '';
    await this.settle(pods);
    this.isInstalled = true;
    this.startLoad();
    await this.load.progress();
  }

  /** The errors of the former load still count. */
  startLoad(): void {
    const { errors } = this.load;
    this.load = new CheckedLoad(CLIENT_HOSTS.map((_, i) => () => this.connectClient(i)));
    for (const error of errors) this.load.errors.push(error);
  }

  /** Moves the first clients to these pods, as if the Service had sent them there. They return to it when they reconnect. */
  async moveClients(pods: readonly number[]): Promise<void> {
    for (const [i, pod] of pods.entries()) {
      this.nextHosts.set(i, hostOf(pod));
      await this.clients.get(i)?.close();
    }
    await this.load.progress();
  }

  private async connectClient(i: number): Promise<RawClient> {
    const client = await this.connect(this.nextHosts.get(i), { from: CLIENT_HOSTS[i] });
    this.nextHosts.delete(i);
    this.clients.set(i, client);
    return client;
  }

  async connect(
    host = SERVICE,
    { port = 6379, from = '' }: { port?: number; from?: string | undefined } = {},
  ): Promise<RawClient> {
    const plain = connect({ host, port, family: 4, noDelay: true, ...(from !== '' && { localAddress: from }) });
    let socket = plain;
    try {
      await once(plain, 'connect', { signal: AbortSignal.timeout(CONNECT_MS) });
      // The certificate of the tests names no host.
      if (this.authority !== undefined) {
        socket = connectWithTls({ socket: plain, ca: this.authority, checkServerIdentity: () => undefined });
      }
      const client = new RawClient(socket, 'text');
      const reply = await client.call('AUTH', this.password);
      if (!(reply instanceof RespError)) return client;
      this.load.errors.push(`${new Date().toISOString()} AUTH at ${host}: ${reply.message}`);
      throw new Error(reply.message);
    } catch (error) {
      socket.destroy();
      throw error;
    }
  }

  /** Sends a command as the tools do, which see the cluster also under `emulate-standalone`. */
  async ask(pod: number, ...words: readonly string[]): Promise<RespValue> {
    const client = await eventually(() => this.connect(hostOf(pod)));
    const [, reply = null] = await client
      .pipeline([['CLIENT', 'SETNAME', 'kvorum'], words])
      .finally(() => client.close());
    if (reply instanceof RespError) throw new Error(reply.message);
    return reply;
  }

  async info(pod: number, field: string): Promise<string | undefined> {
    return new RegExp(`^${field}:(.*)\r$`, 'm').exec(String(await this.ask(pod, 'INFO', 'everything')))?.[1];
  }

  /** Waits until this many pods are ready, and are a balanced cluster without any other member. */
  async settle(pods: number): Promise<void> {
    const members = pods * this.shards;
    // A single member has only the fields of Redis.
    const balanced = members === 1 ? [] : ['slots_moving:0', 'slots_short_of_replicas:0'];
    const fields = [`known_nodes:${members}`, 'state:ok', ...balanced];
    for (let pod = 0; pod < pods; pod++) {
      await eventually(async () => {
        assert.ok(await this.machines.isReady(`kvorum-${pod}`), `kvorum-${pod} is ready`);
        const info = String(await this.ask(pod, 'CLUSTER', 'INFO'));
        for (const field of fields) assert.ok(info.includes(`cluster_${field}\r`), `kvorum-${pod}: ${info}`);
      });
    }
  }
}
