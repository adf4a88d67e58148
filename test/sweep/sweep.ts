/** Runs the cases of the sweep against real processes: each must get its replies, and every node must live on. */

import { once } from 'node:events';
import { connect } from 'node:net';
import { isWrite } from '../../src/commands/command.ts';
import type { AnyCommand } from '../../src/dispatch/client.ts';
import { Dispatcher } from '../../src/dispatch/dispatch.ts';
import { INTERNAL_ERROR } from '../../src/dispatch/handler-faults.ts';
import { startNodes } from '../support/cluster-process.ts';
import { CommandRunner } from '../support/command-runner.ts';
import { commandsOfNode } from '../support/node-commands.ts';
import { type ServerProcess } from '../support/server-process.ts';
import { FIXTURES, WORDS } from './cases.ts';

export interface SweepOptions {
  readonly nodes: number;
  readonly size: number;
  readonly timeoutMs: number;
  /** Runs each case within MULTI and EXEC, where no command is sliced. */
  readonly inMulti?: boolean;
  readonly nodeFlags?: readonly string[];
  /** For each server. */
  readonly flags?: readonly string[];
}

export interface Outcome {
  /** `refused`: an error that names a limit or a timeout. */
  readonly verdict: 'ok' | 'refused' | 'failed';
  readonly detail: string;
  readonly tookMs: number;
  /** Processor time of all nodes, which other load on the machine hardly changes. */
  readonly cpuMs: number;
}

/** Errors with which a request of this size may be answered. */
const REFUSALS =
  /^(?:OOM|NOQUORUM|UNCERTAIN|EXECABORT) |100,000 keys|65,535 commands|3[12] MiB|too many requests|busy-reply/;

const { server } = new CommandRunner();

/** Every row of the command table, by its name in capitals: `GET`, `CONFIG GET`. */
export const COMMANDS: ReadonlyMap<string, AnyCommand> = new Map(
  new Dispatcher(server, commandsOfNode(server)).table.rows.flatMap((row) => {
    const rows = row.subcommands?.map((sub) => [`${row.name} ${sub.name}`, sub] as const) ?? [[row.name, row] as const];
    return rows.map(([name, command]) => [name.toUpperCase(), command] as const);
  }),
);

/** Writes out a case (see cases.ts): its commands with their words. */
export function expand(text: string, size: number): string[][] {
  const repeated = text.replace(/^! /, '').replaceAll(/\{(.*?)\}(?:\/(\d))?/g, (_all, words: string, part = '1') => {
    const parts = words.split('#');
    return Array.from({ length: size / Number(part) }, (_, i) => parts.join(String(i + 1))).join(' ');
  });
  const commands = repeated.replaceAll('%', String(size)).split(';');
  return commands.map((command) => command.trim().split(' '));
}

/** The names of the commands in a case. */
export function namesIn(text: string): string[] {
  return expand(text, 4).map(([name = '', sub]) => (COMMANDS.has(name) ? name : `${name} ${sub}`));
}

export class Sweep {
  private readonly options: SweepOptions;
  private nodes: readonly ServerProcess[] = [];
  /** Fixtures whose original exists, and those whose copy is unchanged. */
  private readonly built = new Set<string>();
  private readonly intact = new Set<string>();
  private dump = '';
  private count = 0;

  constructor(options: SweepOptions) {
    this.options = options;
  }

  /** Starts the servers first, and again after a case that has ended or blocked one. */
  async run(text: string): Promise<Outcome> {
    let startMs = performance.now();
    try {
      if (this.nodes.length === 0) await this.start();
      await this.prepare(text);
      const commands = expand(text, this.options.size);
      const mayWrap = namesIn(text).every((name) => COMMANDS.get(name)?.access !== 'none' && name !== 'WATCH');
      const wrapped = this.options.inMulti === true && mayWrap ? [['MULTI'], ...commands, ['EXEC']] : commands;
      const cpuBeforeMs = await this.cpuMs();
      startMs = performance.now();
      // The client's node changes from case to case, so that commands are forwarded too.
      const replies = await this.send(wrapped, this.count++ % this.nodes.length);
      const tookMs = performance.now() - startMs;
      if (text.startsWith('DUMP')) this.dump = /\$\d+\r\n([^]*)\r\n$/.exec(replies)?.[1] ?? '';
      const times = { tookMs, cpuMs: (await this.cpuMs()) - cpuBeforeMs };
      const error = errorIn(replies);
      if (error === undefined) return { verdict: 'ok', detail: '', ...times };
      if (text.startsWith('!') && error !== INTERNAL_ERROR) return { verdict: 'ok', detail: error, ...times };
      return { verdict: REFUSALS.test(error) ? 'refused' : 'failed', detail: error, ...times };
    } catch (error) {
      const tookMs = performance.now() - startMs;
      // Lets a node that is ending write its last lines.
      await new Promise((resolve) => setTimeout(resolve, 500));
      const ended = this.nodes.filter((node) => !node.running).map((node) => `\n${node.output.slice(-2000)}`);
      await this.stop();
      return { verdict: 'failed', detail: `${String(error)}${ended.join('')}`, tookMs, cpuMs: 0 };
    }
  }

  async stop(): Promise<void> {
    for (const node of this.nodes) {
      await node.kill();
      node.removeDirectory();
    }
    this.nodes = [];
    this.built.clear();
    this.intact.clear();
  }

  private async start(): Promise<void> {
    const { nodes, nodeFlags = [], flags = [] } = this.options;
    const options = { nodeFlags, flags: ['--enable-debug-command', 'yes', ...flags] };
    this.nodes = (await startNodes({ nodes, ...options })).nodes;
  }

  /** Rejects unless every node answers. */
  private async cpuMs(): Promise<number> {
    const infos = await Promise.all(this.nodes.map((_, i) => this.send([['INFO', 'cpu']], i)));
    const seconds = [...infos.join('').matchAll(/used_cpu_(?:sys|user):([\d.]+)/g)].map((match) => Number(match[1]));
    return seconds.reduce((sum, each) => sum + each * 1000, 0);
  }

  private async prepare(text: string): Promise<void> {
    await this.untilDone('DEL new ; SET one v');
    const writes = namesIn(text).some((name) => isWrite(COMMANDS.get(name) as AnyCommand));
    for (const [key, fill] of Object.entries(FIXTURES)) {
      if (!text.split(' ').includes(key)) continue;
      if (!this.intact.has(key)) await this.restore(key, fill);
      if (writes) this.intact.delete(key);
      else this.intact.add(key);
    }
  }

  /** Copies a fixture from its original. In a cluster COPY is a transaction, and a single command fills it sooner. */
  private async restore(key: string, fill: string): Promise<void> {
    const filled = (name: string): string => `DEL ${name} ; ${fill.replaceAll('@', name)}`;
    if (this.options.nodes > 1 && !fill.includes(';')) {
      await this.untilDone(filled(key));
      return;
    }
    if (!this.built.has(key)) await this.untilDone(filled(`all:${key}`));
    this.built.add(key);
    await this.untilDone(`COPY all:${key} ${key} REPLACE`);
  }

  /** Preparations are not judged, so they get a long request timeout, and are repeated if a busy cluster fails them. */
  private async untilDone(text: string): Promise<void> {
    const usual = /(\d+)\r\n$/.exec(await this.send([['CONFIG', 'GET', 'request-timeout']], 0))?.[1] ?? '';
    const commands = [timeoutOf(String(this.options.timeoutMs)), ...expand(text, this.options.size), timeoutOf(usual)];
    for (let attempt = 1; ; attempt++) {
      const error = errorIn(await this.send(commands, 0));
      if (error === undefined) return;
      if (attempt === 5) throw new Error(`failed to prepare the case with '${text}': ${error}`);
    }
  }

  /** Sends commands on a new connection. Returns their replies undecoded, which is much faster for long ones. */
  private async send(commands: readonly (readonly string[])[], node: number): Promise<string> {
    const { port } = this.nodes[node] as ServerProcess;
    const named: Record<string, string | undefined> = { ...WORDS, dump: this.dump, port: String(port) };
    const bulk = (given: string): string => {
      const word = given.startsWith('@') ? (named[given.slice(1)] ?? given) : given;
      return `$${word.length}\r\n${word}\r\n`;
    };
    const last = 'the end of the replies';
    const request = [...commands, ['PING', last]].map((words) => `*${words.length}\r\n${words.map(bulk).join('')}`);
    const socket = connect(port, '127.0.0.1');
    const timer = setTimeout(() => socket.destroy(new Error('no reply in time')), this.options.timeoutMs);
    try {
      await once(socket, 'connect');
      socket.setEncoding('latin1').write(request.join(''), 'latin1');
      let replies = '';
      let tail = '';
      for await (const chunk of socket as AsyncIterable<string>) {
        replies += chunk;
        tail = (tail + chunk).slice(-100);
        if (tail.endsWith(bulk(last))) return replies.slice(0, -bulk(last).length);
      }
      throw new Error('the connection was closed');
    } finally {
      clearTimeout(timer);
      socket.destroy();
    }
  }
}

function timeoutOf(ms: string): string[] {
  return ['CONFIG', 'SET', 'request-timeout', ms];
}

function errorIn(replies: string): string | undefined {
  return /(?:^|\r\n)-([A-Z]{3,} [^\r]{0,200})/.exec(replies)?.[1];
}
