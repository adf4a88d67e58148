/** The machines of a soak, and the operator's means of reaching them. */

import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { must } from '../../src/util/assert.ts';
import type { Request } from '../bench/patterns/pattern.ts';
import { Bridge } from '../nemesis/bridge.ts';
import { infoCounter } from '../support/counters.ts';
import { type Finished, runProgram } from '../support/redis-process.ts';
import type { RespValue } from '../support/resp-decoder.ts';
import { trusted } from '../support/tls-identity.ts';
import { until } from '../support/until.ts';
import { Client, insist, PASSWORD } from './client.ts';
import { Host } from './host.ts';
import type { Timeline } from './timeline.ts';

/** The sizes are small, so that flushes, compactions and trimming reach their steady state within minutes. */
const DIRECTIVES = `--cluster-enabled yes --cluster-secret soak --requirepass ${PASSWORD} --tls-cluster yes
  --memtable-size 4mb --block-cache-size 8mb --changes-retention 300`;

/** The veteran fills this budget within minutes. Below it, garbage would be collected in vain. An I/O thread may take half of what is added. */
const VETERAN_MIB = { budget: 320, forEachThread: 64 };

/**
 * A program that never reaches the cluster, such as a restore into a directory, would run on another computer. Here it shares
 * the cores with the nodes, so it runs at a lower priority.
 */
export const ELSEWHERE = ['nice', '-n', '10'] as const;

const TOOL_TIMEOUT_MS = 600_000;
const HEALING_MS = 180_000;

/** The steps during which a tool may find a member away, or the members changed. */
export const DISRUPTIVE = ['upgrade', 'restart', 'shards', 'add', 'remove', 'replace', 'replicas'];

export class Site {
  readonly bridge = new Bridge();
  /** namespaces.ts gives each run its own, and removes it once the mounts in it are gone. */
  readonly directory = tmpdir();
  /** The machines that clients use. */
  readonly hosts: Host[] = [];
  /** Those that were ever taken out of `hosts`. */
  readonly withdrawn: Host[] = [];
  readonly timeline: Timeline;
  readonly main: string;
  /** The options with which a tool logs in. */
  readonly login: readonly string[];
  private readonly flags: readonly string[];
  private readonly veteranFlags: readonly string[];
  private made = 0;

  constructor(timeline: Timeline, main: string, ioThreads: number) {
    this.timeline = timeline;
    this.main = main;
    const [ca, cert, key] = [
      this.file('ca', trusted.ca),
      this.file('cert', trusted.cert),
      this.file('key', trusted.key),
    ];
    this.login = ['--cacert', ca, '--cert', cert, '--key', key, '--pass', PASSWORD];
    this.flags = [
      ...DIRECTIVES.split(/\s+/),
      '--io-threads',
      String(ioThreads),
      '--tls-ca-cert-file',
      ca,
      '--tls-cert-file',
      cert,
      '--tls-key-file',
      key,
    ];
    this.veteranFlags = ['--memory-budget', `${VETERAN_MIB.budget + (ioThreads - 1) * VETERAN_MIB.forEachThread}mb`];
  }

  /** This machine is never restarted after its upgrade, because that would hide a leak. */
  get veteran(): Host {
    return must(this.hosts[0], 'there is a machine');
  }

  get others(): Host[] {
    return this.hosts.slice(1);
  }

  /** The options with which a tool reaches the cluster. */
  get server(): string[] {
    return ['--server', this.veteran.address, ...this.login];
  }

  file(name: string, content = ''): string {
    const path = join(this.directory, name);
    writeFileSync(path, content, { mode: 0o600 });
    return path;
  }

  /** Starts a machine that is not a member yet. */
  async startHost(main = this.main): Promise<Host> {
    const number = this.made++;
    const place = this.bridge.place(number);
    const flags = [...(place.flags ?? []), ...this.flags, ...(number === 0 ? this.veteranFlags : [])];
    const host = new Host({
      number,
      timeline: this.timeline,
      start: { ...place, main, flags, directory: join(this.directory, `m${number}`) },
    });
    await host.start();
    return host;
  }

  async ask({ host }: Host, ...words: Request): Promise<RespValue> {
    const client = new Client({ user: 'default', chooseHost: () => host });
    return await insist(() => client.call(...words)).finally(() => client.close());
  }

  async info(host: Host, field: string): Promise<number> {
    return infoCounter(String(await this.ask(host, 'INFO', 'everything')), field);
  }

  /** Runs a subcommand of `kvorum`. As the manual says, it is repeated after an interruption, but any other failure counts. */
  async tool(words: readonly string[], interruptions: readonly string[] = DISRUPTIVE): Promise<string> {
    for (const untilMs = performance.now() + TOOL_TIMEOUT_MS; ; await sleep(3_000)) {
      const sinceMs = performance.now();
      const { code, stdout, stderr } = await this.run(words);
      if (code === 0) return stdout;
      if (code !== 1 || !this.timeline.wasDisturbed(sinceMs, interruptions) || sinceMs > untilMs)
        throw new Error(`kvorum ${words.slice(0, 3).join(' ')} has failed with ${code}:\n${stdout}${stderr}`);
      this.timeline.count('tools that were interrupted');
    }
  }

  /** Starts a subcommand that runs until it is ended. */
  service(name: string, words: readonly string[]): ChildProcessWithoutNullStreams {
    const child = spawn(process.execPath, [this.main, ...words]);
    child.stderr.on('data', (chunk: Buffer) => this.timeline.append(name, chunk.toString().trimEnd()));
    return child;
  }

  /** Waits until another machine may fail: all have caught up, and `kvorum status` finds no problem. */
  async healed(): Promise<void> {
    let output = '';
    const isHealed = async (): Promise<boolean> => {
      await sleep(1_000);
      for (const host of this.hosts.slice()) {
        output = `${host.name} has rows to copy`;
        if ((await this.info(host, 'rows_to_copy')) > 0) return false;
      }
      const { code, stdout, stderr } = await this.status();
      output = stdout + stderr;
      return code === 0;
    };
    await until(() => `the cluster has healed:\n${output}`, isHealed, HEALING_MS);
  }

  status(): Promise<Finished> {
    return this.run(['status', ...this.server]);
  }

  async run(words: readonly string[]): Promise<Finished> {
    const command = [process.execPath, this.main, ...words] as const;
    const [program, ...rest] = words.includes('--server') ? command : ([...ELSEWHERE, ...command] as const);
    const finished = await runProgram(program, rest, { timeoutMs: TOOL_TIMEOUT_MS });
    const { code, stdout, stderr } = finished;
    const line = words.filter((word) => !this.login.includes(word)).join(' ');
    this.timeline.append('tools', `${new Date().toISOString()} kvorum ${line}: exit code ${code}\n${stdout}${stderr}`);
    return finished;
  }
}
