/**
 * A dispatcher over a store in memory, with many clients and turns that the test gives: for commands that take more than one
 * turn. Replies come back as plain values (`show` of command-runner.ts).
 */

import { type AnyCommand, Client } from '../../src/dispatch/client.ts';
import type { ClientConnection } from '../../src/dispatch/client-connection.ts';
import { Dispatcher } from '../../src/dispatch/dispatch.ts';
import { whenSettled, PendingReply } from '../../src/dispatch/pending-reply.ts';
import type { Reply } from '../../src/commands/reply.ts';
import type { Server } from '../../src/dispatch/server-state.ts';
import type { Store } from '../../src/engine/store.ts';
import type { Env } from '../../src/env/env.ts';
import { Hlc } from '../../src/keyspace/versions/hlc.ts';
import { Keyspace } from '../../src/keyspace/rows/keyspace.ts';
import { KeyspaceState } from '../../src/keyspace/rows/keyspace-state.ts';
import { bareServer } from './bare-server.ts';
import { argsOf, show, type Word } from './command-runner.ts';
import { MemoryStore } from './memory-store.ts';
import { withJobs } from '../../src/background/scheduler.ts';
import { commandsOfNode } from './node-commands.ts';

export class TicksRunner<S extends Store = MemoryStore> {
  readonly store: S;
  readonly keyspace: Keyspace;
  readonly server: Server;
  nowMs = 1_700_000_000_000;
  /** Ends of turns that somebody waits for; `tick` gives them. */
  private waiting: (() => void)[] = [];
  readonly dispatcher: Dispatcher;
  private readonly clients: Client[] = [];

  /** With `areWhole` no command takes turns. */
  constructor({
    store,
    state = new KeyspaceState(),
    areWhole = false,
  }: {
    store: S;
    state?: KeyspaceState;
    areWhole?: boolean;
  }) {
    this.store = store;
    const hlc = new Hlc({ wallMs: () => this.nowMs, ceiling: 0, persist: () => {} });
    this.keyspace = new Keyspace({ store, state, hlc, actor: 1 });
    this.server = bareServer({ env: this.env(), keyspace: this.keyspace });
    const all = commandsOfNode(this.server);
    const commands = areWhole ? all.map(inOneTick) : all;
    this.dispatcher = new Dispatcher(this.server, commands);
    this.server.setCommands(this.dispatcher.table.rows);
  }

  /** Begins a command of a client; its reply when it is there. */
  async begin(client: number, ...words: readonly Word[]): Promise<unknown> {
    const reply = this.dispatcher.execute(this.client(client), argsOf(words));
    if (reply instanceof PendingReply) return show(await whenSettled(reply));
    return show((await reply) as Reply);
  }

  /** Like `begin`, but resolves to the reply as the dispatcher returns it. */
  async reply(client: number, ...words: readonly Word[]): Promise<Reply> {
    return (await this.dispatcher.execute(this.client(client), argsOf(words))) as Reply;
  }

  /** Runs a command of a client, with as many turns as it takes. */
  async run(client: number, ...words: readonly Word[]): Promise<unknown> {
    const reply = this.begin(client, ...words);
    await this.untilDone(reply);
    return await reply;
  }

  /** Gives turns until a promise settles; returns their number. */
  async untilDone(promise: Promise<unknown>): Promise<number> {
    let isDone = false;
    const done = (): void => {
      isDone = true;
    };
    promise.then(done, done);
    for (let ticks = 0; ; ticks++) {
      await settled();
      if (isDone) return ticks;
      await this.tick();
    }
  }

  /** Ends one turn. */
  async tick(): Promise<void> {
    const { waiting } = this;
    this.waiting = [];
    for (const resume of waiting) resume();
    await settled();
  }

  client(number: number): Client {
    return (this.clients[number] ??= new Client({
      id: number + 1,
      server: this.server,
      connection: { isOpen: true } as ClientConnection,
      nowMs: this.nowMs,
      authenticated: true,
    }));
  }

  private env(): Env {
    let random = 1;
    return withJobs({
      clock: { wallMs: () => this.nowMs, monotonicUs: () => this.nowMs * 1000 },
      timers: {
        after: (_ms, run) => {
          this.waiting.push(run);
          return { cancel: () => {} };
        },
        every: () => ({ cancel: () => {} }),
        atTickEnd: (run) => void this.waiting.push(run),
      },
      random: {
        next: () => (random = (random * 48_271) % 2_147_483_647) / 2_147_483_647,
        bytes: (n: number) => new Uint8Array(n),
      },
      disk: undefined as unknown as Env['disk'],
      network: undefined as unknown as Env['network'],
      threads: undefined as unknown as Env['threads'],
      log: { debug: () => {}, info: () => {}, warn: () => {}, error: () => {} },
    });
  }
}

/** When all promises that are settled have had their say. */
export function settled(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

function inOneTick(command: AnyCommand): AnyCommand {
  const { subcommands } = command;
  return { ...command, spansTicks: false, ...(subcommands && { subcommands: subcommands.map(inOneTick) }) };
}
