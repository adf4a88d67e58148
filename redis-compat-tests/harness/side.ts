/** Carries out the steps of a case at one server or cluster. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { Step } from './case-file.ts';
import { TestConnection, type Word } from './connection.ts';
import { interleavedAs } from './interleaving.ts';
import { leafBytes, show, type Tree } from './tree.ts';

const BETWEEN_NODES_MS = 10;

/** Only a failing case waits so long for a condition. */
const PATIENCE_MS = 20_000;
const POLL_MS = 5;

/** Resolves to false if the condition does not come true in time. */
export async function comesTrue(holds: () => boolean | Promise<boolean>): Promise<boolean> {
  for (const endMs = performance.now() + PATIENCE_MS; !(await holds()); await sleep(POLL_MS)) {
    if (performance.now() > endMs) return false;
  }
  return true;
}

const BLOCKING = /^(?:B[LRZ]|XREAD)/i;

/** The connection that listens, in cases that are about every node. */
const LISTENER = 'b';

/** A push that says that a subscription is there, which every node says. */
function isConfirmation(push: Tree): boolean {
  const what = push.kind === 'push' ? push.items[0] : undefined;
  return what?.kind === 'bulk' && what.bytes.toString().endsWith('subscribe');
}

/** Looks at a server through a connection that is not one of the case's. */
interface Observer {
  blockedClients(port: number): Promise<number>;
}

/** One server, one case: its named connections and what was kept. */
export class Side {
  readonly kept = new Map<string, Tree>();
  private readonly connections = new Map<string, TestConnection>();
  private readonly pending = new Map<string, Promise<Tree>[]>();
  private readonly ports: readonly number[];
  private readonly protocol: 2 | 3;
  private readonly isEverywhere: boolean;
  private readonly mirrors: TestConnection[] = [];
  private readonly observer: Observer;
  private isMonitored = false;
  private last: string | undefined = undefined;

  /** Each connection goes to the next of the ports. */
  constructor(ports: readonly number[], protocol: 2 | 3, observer: Observer, isEverywhere = false) {
    this.observer = observer;
    this.ports = ports;
    this.isEverywhere = isEverywhere && ports.length > 1;
    this.protocol = protocol;
  }

  async connection(name: string): Promise<TestConnection> {
    let connection = this.connections.get(name);
    // What nodes tell one another (messages to subscribers, who waits for what) takes a moment.
    if (this.ports.length > 1 && this.last !== undefined && this.last !== name) await sleep(BETWEEN_NODES_MS);
    this.last = name;
    if (connection === undefined || connection.isLate) {
      const port = this.ports[this.connections.size % this.ports.length] as number;
      connection = await (connection?.renewed() ?? TestConnection.open(port));
      if (this.protocol === 3) await connection.send('HELLO', '3');
      this.connections.set(name, connection);
    }
    return connection;
  }

  async send(name: string, words: readonly Word[]): Promise<Tree> {
    const reply = await (await this.connection(name)).send(...words);
    this.isMonitored ||= /^monitor$/i.test(String(words[0]));
    const isConfig = /^config set$/i.test(words.slice(0, 2).map(String).join(' '));
    if (!this.isEverywhere || (name !== LISTENER && !isConfig)) return reply;
    for (const mirror of await this.openMirrors()) await mirror.send(...words);
    if (name !== LISTENER) await (await this.connection(LISTENER)).send(...words);
    return reply;
  }

  /** Connections to the other nodes, for what is said to all of them. */
  private async openMirrors(): Promise<TestConnection[]> {
    if (this.mirrors.length === 0) {
      await this.connection(LISTENER);
      const at = [...this.connections.keys()].indexOf(LISTENER) % this.ports.length;
      for (const port of this.ports.filter((_, i) => i !== at)) {
        const mirror = await TestConnection.open(port);
        if (this.protocol === 3) await mirror.send('HELLO', '3');
        this.mirrors.push(mirror);
      }
    }
    return this.mirrors;
  }

  async times(name: string, count: number, words: readonly Buffer[]): Promise<Tree> {
    const connection = await this.connection(name);
    const replies: Promise<Tree>[] = [];
    for (let i = 0; i < count; i++) replies.push(connection.send(...words.map((word) => counted(word, i))));
    return { kind: 'array', items: await Promise.all(replies) };
  }

  /** Follows the cursor that stands as the word `0` and answers with the sorted set of what was seen. */
  async scan(name: string, words: readonly Buffer[]): Promise<Tree> {
    const place = words.findIndex((word) => word.toString() === '0');
    const seen = new Map<string, Tree>();
    let cursor = '0';
    for (let round = 0; round < 100_000; round++) {
      const reply = await this.send(
        name,
        words.map((word, i) => (i === place ? Buffer.from(cursor) : word)),
      );
      const [next, items] = reply.kind === 'array' ? reply.items : [];
      if (next === undefined || items?.kind !== 'array') return reply;
      for (const item of items.items) seen.set(show(item), item);
      cursor = leafBytes(next).toString();
      if (cursor === '0') break;
    }
    const sorted = [...seen.keys()].sort().map((key) => seen.get(key) as Tree);
    return { kind: 'set', items: sorted };
  }

  async raw(step: Step): Promise<Tree> {
    const connection = await this.connection(step.connection);
    const items: Tree[] = [];
    const mirrors = this.isEverywhere && step.connection === LISTENER ? await this.openMirrors() : [];
    const pushesBefore = new Map([connection, ...mirrors].map((each) => [each, each.pushes.length]));
    if (step.count > 0) items.push(await connection.sendBytes(step.words[0] as Buffer));
    else connection.write(step.words[0] as Buffer);
    for (const mirror of mirrors) mirror.write(step.words[0] as Buffer);
    // In RESP3 a subscription has no reply, but a push confirms it.
    if (this.protocol === 3 && step.count === 0 && /^[PS]?SUBSCRIBE /m.test(String(step.words[0])))
      await comesTrue(() => [...pushesBefore].every(([{ pushes }, before]) => pushes.length > before));
    while (items.length < step.count) items.push(await connection.next());
    if (step.closes) items.push(await connection.next());
    return items.length === 1 ? (items[0] as Tree) : { kind: 'array', items };
  }

  async later(name: string, words: readonly Buffer[]): Promise<void> {
    const connection = await this.connection(name);
    const queue = this.pending.get(name) ?? [];
    queue.push(connection.send(...words));
    this.pending.set(name, queue);
    // A monitor would show the observer's commands. Its own line tells that the command has arrived.
    if (this.isMonitored || !BLOCKING.test(String(words[0]))) return;
    // The next step may count on this client being blocked, or on its place among the blocked ones.
    const atNode = [...this.connections.values()].filter(({ port }) => port === connection.port);
    await comesTrue(
      async () =>
        (await this.observer.blockedClients(connection.port)) >= atNode.filter(({ isWaiting }) => isWaiting).length,
    );
  }

  async until(name: string, [pattern, ...words]: readonly Buffer[]): Promise<Tree> {
    const wanted = new RegExp(String(pattern));
    return {
      kind: (await comesTrue(async () => wanted.test(show(await this.send(name, words))))) ? 'null' : 'timeout',
    };
  }

  async awaited(name: string): Promise<Tree> {
    return (await this.pending.get(name)?.shift()) ?? { kind: 'timeout' };
  }

  async none(name: string): Promise<Tree> {
    const waiting = this.pending.get(name)?.[0];
    const nothing = new Promise<Tree>((resolve) => setTimeout(() => resolve({ kind: 'timeout' }), 30));
    if (waiting !== undefined) return Promise.race([waiting, nothing]);
    return (await this.connection(name)).silence(30);
  }

  pushesOf({ connection, expected = '' }: Step): Tree {
    const others = this.mirrors.map(({ pushes }) => pushes.filter((push) => !isConfirmation(push)));
    const byNode = [this.connections.get(connection)?.pushes ?? [], ...others];
    return { kind: 'array', items: interleavedAs(expected, byNode) ?? byNode.flat() };
  }

  async takePushes(step: Step): Promise<Tree> {
    const connection = await this.connection(step.connection);
    const taken = this.pushesOf(step);
    for (const { pushes } of [connection, ...this.mirrors]) pushes.length = 0;
    return taken;
  }

  close(): void {
    for (const connection of [...this.connections.values(), ...this.mirrors]) connection.close();
  }
}

function counted(word: Buffer, i: number): Buffer {
  const text = word.toString('latin1');
  return text.includes('{i}') ? Buffer.from(text.replaceAll('{i}', String(i)), 'latin1') : word;
}
