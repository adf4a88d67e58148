/**
 * Runs one pod as the kubelet and a container engine would, and reports its state. The pod gets a network namespace and
 * an address that no other has had. Each container gets the image, its volumes, its user and a process namespace.
 */

import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../src/util/assert.ts';
import { commandOf, textOf } from '../packages/containerfile.ts';
import { isErrorLine, noteLogError } from '../support/log-errors.ts';
import { childrenOf } from '../support/process-tree.ts';
import type { Api, Container, Pod, Variable } from './api.ts';
import { GATEWAY, RESOLVER } from './control-plane.ts';
import { layerOf } from './images.ts';
import type { Volumes } from './volumes.ts';

const RESTART_MS = 2_000;

/** $1 names the namespace, and $2 is the address. */
const CONNECT = `
  ip netns add $1
  ip link add $1 type veth peer name eth0 netns $1
  ip link set $1 up
  ip route add $2/32 dev $1
  ip netns exec $1 sh -ec "
    ip link set lo up
    ip link set eth0 up
    ip address add $2/32 dev eth0
    ip route add default via ${GATEWAY} dev eth0 onlink"`;

/** $1 is the pod's folder, $2 the image, and $3 the mode of the root. Then come three words for each mount, --, and the command. */
const CONTAIN = `
  cd "$1"
  mount -t tmpfs tmpfs container
  mkdir container/upper container/work container/root
  root=$1/container/root mode=$3
  mount -t overlay overlay -o "lowerdir=$2:/,upperdir=container/upper,workdir=container/work" "$root"
  cp --remove-destination resolv.conf hosts "$root/etc"
  mount -t proc proc "$root/proc"
  mount --rbind /dev "$root/dev"
  shift 3
  while [ "$1" != -- ]; do
    mkdir -p "$root$2"
    mount --bind -o "$3" "$1" "$root$2"
    shift 3
  done
  shift
  mount -o "remount,bind,$mode" "$root"
  exec chroot "$root" "$@"`;

export interface PodOptions {
  readonly api: Api;
  readonly volumes: Volumes;
  readonly pod: Pod;
  /** It gives the address. */
  readonly number: number;
  readonly logs: string;
}

export class RunningPod {
  readonly name: string;
  readonly ended: Promise<void>;
  /** What its containers have printed. */
  output = '';
  starts = 0;
  isReady = false;
  isDeleted = false;
  private readonly options: PodOptions;
  private readonly network: string;
  private readonly address: string;
  private readonly path: string;
  private child: ChildProcess | undefined;
  private reports: Promise<unknown> = Promise.resolve();

  constructor(options: PodOptions) {
    const { pod, number } = options;
    this.options = options;
    this.name = pod.metadata.name;
    this.network = `pod${number}`;
    this.address = `10.244.${1 + (number >> 7)}.${1 + (number & 127)}`;
    this.path = `/api/v1/namespaces/${pod.metadata.namespace}/pods/${this.name}`;
    execFileSync('sh', ['-ec', CONNECT, 'sh', this.network, this.address]);
    mkdirSync(`/run/${this.network}/container`, { recursive: true });
    writeFileSync(`/run/${this.network}/resolv.conf`, RESOLVER);
    writeFileSync(`/run/${this.network}/hosts`, '127.0.0.1 localhost\n');
    this.ended = this.run();
  }

  /** Sends the signal to the first process of the container, if one runs. */
  signal(name: NodeJS.Signals): void {
    try {
      for (const pid of childrenOf(this.child?.pid ?? 0)) process.kill(pid, name);
    } catch {
      // It has just ended.
    }
  }

  /** Stops the pod within its grace period, and then removes its object. */
  async delete(): Promise<void> {
    const { api, pod } = this.options;
    this.isDeleted = true;
    this.signal('SIGTERM');
    const timer = setTimeout(() => this.signal('SIGKILL'), pod.spec.terminationGracePeriodSeconds * 1000);
    await this.ended;
    clearTimeout(timer);
    await api.send('DELETE', this.path, { gracePeriodSeconds: 0, preconditions: { uid: pod.metadata.uid } });
  }

  private async run(): Promise<void> {
    const { initContainers = [], containers, restartPolicy } = this.options.pod.spec;
    await this.report({ podIP: this.address, podIPs: [{ ip: this.address }] });
    for (const container of initContainers) {
      while (!this.isDeleted && (await this.runContainer(container)) !== 0) await sleep(RESTART_MS);
    }
    let code = 1;
    while (!this.isDeleted) {
      code = await this.runContainer(containers[0]);
      if (restartPolicy !== 'Always') break;
      if (!this.isDeleted) await sleep(RESTART_MS);
    }
    execFileSync('sh', ['-ec', 'ip link delete $1; ip netns delete $1', 'sh', this.network]);
    await this.report({ phase: code === 0 ? 'Succeeded' : 'Failed' });
  }

  /** Resolves to the exit code. */
  private async runContainer(container: Container): Promise<number> {
    const words = await this.wordsOf(container);
    if (this.isDeleted) return 1;
    const namespaces = ['netns', 'exec', this.network, 'unshare', '--mount', '--pid', '--fork'];
    const child = spawn('ip', [...namespaces, 'sh', '-ec', CONTAIN, 'sh', ...words], {
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    this.child = child;
    for (const input of [child.stdout, child.stderr]) createInterface({ input }).on('line', (line) => this.log(line));
    const closed = once(child, 'close') as Promise<[number | null]>;
    if (container === this.options.pod.spec.containers[0]) {
      this.starts++;
      await this.report({ phase: 'Running' });
      void this.probe(container, child);
    }
    const [code] = await closed;
    this.child = undefined;
    await this.setReady(false);
    return code ?? 1;
  }

  private async wordsOf(container: Container): Promise<string[]> {
    const { api, pod, volumes } = this.options;
    const mounts: string[] = [];
    for (const { name, mountPath, readOnly } of container.volumeMounts ?? []) {
      const volume = must(
        pod.spec.volumes?.find((each) => each.name === name),
        `the volume ${name} exists`,
      );
      // /var/run is a link, which would lead out of the root before the chroot.
      mounts.push(
        await volumes.folderOf(pod, volume),
        mountPath.replace(/^\/var\/run/, '/run'),
        readOnly ? 'ro' : 'rw',
      );
    }
    const env = new Map([['PATH', '/usr/local/bin:/usr/bin:/bin']]);
    for (const { secretRef } of container.envFrom ?? []) {
      for (const [name, value] of await api.contentsOf(pod.metadata.namespace, 'secrets', secretRef.name))
        env.set(name, value);
    }
    for (const variable of container.env ?? []) env.set(variable.name, await this.valueOf(variable));
    const { command, args = command === undefined ? commandOf('CMD') : [] } = container;
    const expand = (word: string): string =>
      word.replaceAll(/\$\((\w+)\)/g, (all, name: string) => env.get(name) ?? all);
    const { runAsUser, runAsGroup } = pod.spec.securityContext;
    return [
      `/run/${this.network}`,
      layerOf(container.image),
      container.securityContext?.readOnlyRootFilesystem === true ? 'ro' : 'rw',
      ...mounts,
      ...`-- setpriv --reuid ${runAsUser} --regid ${runAsGroup} --clear-groups --no-new-privs env -i -C ${textOf('WORKDIR')}`.split(
        ' ',
      ),
      ...[...env].map(([name, value]) => `${name}=${value}`),
      ...[...(command ?? commandOf('ENTRYPOINT')), ...args].map(expand),
    ];
  }

  private async valueOf({ value = '', valueFrom }: Variable): Promise<string> {
    const { api, pod } = this.options;
    const { secretKeyRef: secret, fieldRef } = valueFrom ?? {};
    if (secret !== undefined) {
      const contents = await api.contentsOf(pod.metadata.namespace, 'secrets', secret.name);
      return must(contents.get(secret.key), `${secret.name} has ${secret.key}`);
    }
    if (fieldRef === undefined) return value;
    const label = /^metadata\.labels\['(.*)'\]$/.exec(fieldRef.fieldPath)?.[1];
    if (label !== undefined) return pod.metadata.labels?.[label] ?? '';
    const fields: Record<string, string> = { 'metadata.name': this.name, 'status.podIP': this.address };
    return must(fields[fieldRef.fieldPath], `the field ${fieldRef.fieldPath} is known`);
  }

  private async probe({ readinessProbe: probe, ports }: Container, child: ChildProcess): Promise<void> {
    if (probe === undefined) {
      await this.setReady(this.child === child);
      return;
    }
    const port = ports?.find(({ name }) => name === probe.httpGet.port)?.containerPort;
    for (let failures = 0; this.child === child; await sleep(probe.periodSeconds * 1000)) {
      const options = { signal: AbortSignal.timeout(probe.timeoutSeconds * 1000), headers: { connection: 'close' } };
      const response = await fetch(`http://${this.address}:${port}${probe.httpGet.path}`, options).catch(
        () => undefined,
      );
      const answer = (await response?.text().catch(() => undefined)) ?? 'no answer';
      if (response?.ok !== true)
        this.log(`${new Date().toISOString()} the readiness probe has failed: ${answer.trim()}`);
      failures = response?.ok === true ? 0 : failures + 1;
      if (this.child === child && (failures === 0 || failures >= probe.failureThreshold))
        await this.setReady(failures === 0);
    }
  }

  private async setReady(isReady: boolean): Promise<void> {
    if (isReady === this.isReady) return;
    this.isReady = isReady;
    const condition = {
      type: 'Ready',
      status: isReady ? 'True' : 'False',
      lastTransitionTime: new Date().toISOString(),
    };
    await this.report({ conditions: [condition] });
  }

  private report(status: object): Promise<unknown> {
    return (this.reports = this.reports.then(() => this.options.api.send('PATCH', `${this.path}/status`, { status })));
  }

  private log(line: string): void {
    this.output += `${line}\n`;
    appendFileSync(join(this.options.logs, `${this.name}.log`), `${line}\n`);
    if (isErrorLine(line)) noteLogError(`${this.name}: ${line}`);
  }
}
