/**
 * Runs `kvorum demo`: starts the nodes as processes of this program, waits until they form a cluster, and stops them.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import {
  demoHelp,
  DemoMistake,
  type DemoNode,
  demoNodes,
  goneText,
  isFormed,
  parseDemo,
  passwordIn,
  readyText,
} from './demo.ts';
import { linkSteps } from './demo-centres.ts';
import { createNodeEnv } from '../env/node-env.ts';
import { onStopSignals } from '../env/stop-signals.ts';
import { type Env, messageOf, removeTree, silentLog } from '../env/env.ts';
import { type Answer, ServerClient } from '../tools/ask-server.ts';

const exitCode = { STOPPED: 0, FAILED: 1, MISTAKE: 2 } as const;

/** A cluster that has not formed by then never will: an empty one takes a few seconds. */
const FORM_TIMEOUT_MS = 180_000;
const LINK_TIMEOUT_MS = 30_000;
const POLL_MS = 100;

/** Time that nodes get to stop before they are killed. */
const END_TIMEOUT_MS = 10_000;

/** Characters shown of the output of a node that did not start. */
const SHOWN_OUTPUT = 2_000;

interface Running extends DemoNode {
  readonly process: ChildProcess;
  readonly processId: number;
  readonly ended: Promise<string>;
  /** How the process ended; undefined while it runs. */
  how: string | undefined;
  output: string;
}

/** Returns the exit code of `kvorum demo <argv>` once it was stopped. `program`: the path of main.ts, as it runs. */
export async function runDemoHere(argv: readonly string[], program: string): Promise<number> {
  try {
    const line = parseDemo(argv);
    if (line.help) {
      console.log(demoHelp);
      return exitCode.STOPPED;
    }
    const env = createNodeEnv({ log: silentLog });
    const scratch = join(tmpdir(), `kvorum-demo-${Buffer.from(env.random.bytes(4)).toString('hex')}`);
    const dir = line.dir === undefined ? scratch : resolve(line.dir);
    env.disk.makeDirectory(dir);
    try {
      const password = passwordIn(line.extra);
      return await new Demo({
        env,
        program,
        nodes: demoNodes(line, dir),
        password,
        isKept: line.dir !== undefined,
      }).run();
    } finally {
      if (line.dir === undefined) removeTree(env.disk, dir);
    }
  } catch (error) {
    if (!(error instanceof DemoMistake)) throw error;
    console.error(`kvorum demo: ${error.message}\nsee kvorum demo --help`);
    return exitCode.MISTAKE;
  }
}

class Demo {
  private readonly env: Env;
  private readonly program: string;
  private readonly nodes: readonly DemoNode[];
  private readonly password: string | undefined;
  private readonly isKept: boolean;
  private running: Running[] = [];
  private isStopping = false;
  private stop: () => void = () => {};
  /** Resolved by the first signal. */
  private readonly stopped = new Promise<void>((resolveStop) => {
    this.stop = resolveStop;
  });

  constructor(options: {
    readonly env: Env;
    readonly program: string;
    readonly nodes: readonly DemoNode[];
    readonly password: string | undefined;
    readonly isKept: boolean;
  }) {
    this.env = options.env;
    this.program = options.program;
    this.nodes = options.nodes;
    this.password = options.password;
    this.isKept = options.isKept;
  }

  async run(): Promise<number> {
    onStopSignals(['SIGINT', 'SIGTERM', 'SIGHUP'], () => this.signalled());
    const startUs = this.env.clock.monotonicUs();
    const taken = await this.takenPort();
    if (taken !== undefined) {
      // A node that finds its own port free would join those that have the others.
      console.error(
        `kvorum demo: port ${taken} is in use by another server; stop it, or choose other ports with --port`,
      );
      return exitCode.FAILED;
    }
    console.log(`starting ${this.nodes.length === 1 ? 'one node' : `${this.nodes.length} nodes`} ...`);
    this.running = this.nodes.map((node) => this.start(node));
    try {
      const failure = (await this.formed()) ?? (await this.linked());
      if (failure !== undefined) {
        console.error(`kvorum demo: ${failure}`);
        return exitCode.FAILED;
      }
      if (!this.isStopping) {
        const seconds = (this.env.clock.monotonicUs() - startUs) / 1e6;
        console.log(readyText(this.running, seconds, this.isKept));
        for (const node of this.running) void this.watch(node);
        // Without a timer this process would end when all nodes have; but each of them may be restarted.
        const waiting = this.env.timers.every(END_TIMEOUT_MS, () => undefined);
        await this.stopped;
        waiting.cancel();
      }
      return exitCode.STOPPED;
    } finally {
      await this.end();
    }
  }

  /** Returns the first node port that is already in use, or undefined if all are free. */
  private async takenPort(): Promise<number | undefined> {
    for (const { port } of this.nodes) {
      const isTaken = await this.connect(port).then(
        (client) => {
          client.close();
          return true;
        },
        () => false,
      );
      if (isTaken) return port;
    }
    return undefined;
  }

  private connect(port: number): Promise<ServerClient> {
    return ServerClient.connect(this.env.network, { host: '127.0.0.1', port, tls: undefined });
  }

  /** In a process group of its own: Ctrl-C reaches only this process, which then stops the nodes cleanly. */
  private start(node: DemoNode): Running {
    const child = spawn(process.execPath, [this.program, ...node.args], {
      detached: true,
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    const running: Running = {
      ...node,
      process: child,
      processId: child.pid ?? 0,
      how: undefined,
      output: '',
      ended: new Promise((resolveEnd) => {
        child.on('error', (error) => resolveEnd(error.message));
        child.on('exit', (code, signal) => resolveEnd(signal ?? `exit code ${code}`));
      }),
    };
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (bytes: Buffer) => {
        running.output = `${running.output}${bytes.toString()}`.slice(-SHOWN_OUTPUT);
      });
    }
    void running.ended.then((how) => {
      running.how = how;
    });
    return running;
  }

  /**
   * Waits for the cluster to form. Returns the reason if it does not, or undefined if it has or the user has stopped
   * it.
   */
  private async formed(): Promise<string | undefined> {
    const untilUs = this.env.clock.monotonicUs() + FORM_TIMEOUT_MS * 1000;
    const size = this.nodes.filter(({ centre }) => centre === 0).length;
    while (!this.isStopping) {
      const gone = this.running.find((node) => node.how !== undefined);
      if (gone !== undefined) return `node ${gone.number} has exited (${gone.how}):\n${this.lastWords(gone)}`;
      const asked = Promise.all(this.running.map((node) => this.infoOf(node)));
      const said = await Promise.race([asked, ...this.running.map((node) => node.ended.then(() => undefined))]);
      if (said?.every((info) => info !== undefined && isFormed(info, size)) === true) return undefined;
      if (this.env.clock.monotonicUs() > untilUs) {
        return (
          `the cluster did not form within ${FORM_TIMEOUT_MS / 1000} s; ` +
          `see ${this.nodes.map((node) => node.logfile).join(', ')}`
        );
      }
      await this.pause(POLL_MS);
    }
    return undefined;
  }

  /** Links the centres, if there are several. Returns the reason if that fails. */
  private async linked(): Promise<string | undefined> {
    const untilUs = this.env.clock.monotonicUs() + LINK_TIMEOUT_MS * 1000;
    for (const { node, words } of linkSteps(this.nodes)) {
      // A step may be refused until the previous ones have reached all nodes.
      while (!this.isStopping) {
        const answer = await this.ask(node, (client) => client.callList(words).catch(messageOf));
        if (answer === 'OK') break;
        if (this.env.clock.monotonicUs() > untilUs)
          return `${words.join(' ')} failed: ${String(answer ?? 'no answer')}`;
        await this.pause(POLL_MS);
      }
    }
    return undefined;
  }

  /** Its CLUSTER INFO. Returns undefined if it is starting, or another process has its port and it is about to fail. */
  private infoOf(node: Running): Promise<string | undefined> {
    return this.ask(node, async (client) =>
      processIdOf(await client.call('INFO', 'server')) === node.processId
        ? String(await client.call('CLUSTER', 'INFO'))
        : undefined,
    );
  }

  /** The result of `question` to the server at the node's port. Returns undefined if there is none. */
  private async ask<T>(node: DemoNode, question: (client: ServerClient) => Promise<T>): Promise<T | undefined> {
    try {
      const client = await this.connect(node.port);
      try {
        if (this.password !== undefined) await client.call('AUTH', this.password);
        return await question(client);
      } finally {
        client.close();
      }
    } catch {
      return undefined;
    }
  }

  private async watch(node: Running): Promise<void> {
    const how = await node.ended;
    const program = `${process.execPath} ${this.program}`;
    if (!this.isStopping) console.log(`\n${goneText(node, how, program)}`);
  }

  private signalled(): void {
    if (this.isStopping) {
      // The user has interrupted a second time.
      for (const node of this.running) node.process.kill('SIGKILL');
      return;
    }
    this.isStopping = true;
    console.log('\nstopping ...');
    this.stop();
  }

  private async end(): Promise<void> {
    this.isStopping = true;
    for (const node of this.running) if (node.how === undefined) node.process.kill('SIGTERM');
    const late = this.env.timers.after(END_TIMEOUT_MS, () => {
      for (const node of this.running) node.process.kill('SIGKILL');
    });
    await Promise.all(this.running.map((node) => (node.how === undefined ? node.ended : this.endSuccessor(node))));
    late.cancel();
  }

  /** Stops a process that the user has started in place of a node that had ended, on its data. */
  private async endSuccessor(node: Running): Promise<void> {
    const processId = await this.ask(node, async (client) => {
      const [, dir] = (await client.call('CONFIG', 'GET', 'dir')) as readonly Answer[];
      return dir === node.dir ? processIdOf(await client.call('INFO', 'server')) : undefined;
    });
    if (processId === undefined) return;
    const untilUs = this.env.clock.monotonicUs() + END_TIMEOUT_MS * 1000;
    for (let signal: NodeJS.Signals | 0 = 'SIGTERM'; reaches(processId, signal); signal = 0) {
      if (this.env.clock.monotonicUs() > untilUs) return;
      await this.pause(POLL_MS);
    }
  }

  private lastWords(node: Running): string {
    const { disk } = this.env;
    if (node.output !== '' || !disk.exists(node.logfile)) return node.output;
    const file = disk.open(node.logfile, 'read');
    const bytes = new Uint8Array(Math.min(SHOWN_OUTPUT, file.size()));
    file.readSync(bytes, file.size() - bytes.length);
    file.close();
    return Buffer.from(bytes).toString();
  }

  private pause(ms: number): Promise<void> {
    return new Promise((resolvePause) => {
      this.env.timers.after(ms, resolvePause);
    });
  }
}

/** The process that answered INFO. */
function processIdOf(info: Answer): number {
  return Number(/^process_id:(\d+)/m.exec(String(info))?.[1]);
}

/** Sends a signal (0: none). Returns false if the process does not exist any more. */
function reaches(processId: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(processId, signal);
  } catch {
    return false;
  }
}
