/**
 * Runs commands over a store in memory without sockets: arity, view, handler (again after each Miss), slices, commit.
 * Time and randomness are the test's. Replies come back as plain values (`show`), bytes as text.
 */

import { Args } from '../../src/commands/args.ts';
import { BulksReply } from '../../src/commands/collections/bulks-reply.ts';
import { type AnyCommand, Client, type ClientContext } from '../../src/dispatch/client.ts';
import type { ClientConnection } from '../../src/dispatch/client-connection.ts';
import { CommandError, wrongArity } from '../../src/commands/errors.ts';
import { keyCommands } from '../../src/commands/keys/key.ts';
import {
  BooleanReply,
  DecimalReply,
  DoubleReply,
  EntriesReply,
  ErrorReply,
  MapReply,
  NullArray,
  ownBytes,
  PairsReply,
  type Reply,
  SetReply,
  SimpleString,
} from '../../src/commands/reply.ts';
import type { Server } from '../../src/dispatch/server-state.ts';
import { stringCommands } from '../../src/commands/strings/string.ts';
import { CommandTable } from '../../src/commands/table.ts';
import type { Env } from '../../src/env/env.ts';
import { Hlc } from '../../src/keyspace/versions/hlc.ts';
import { Keyspace } from '../../src/keyspace/rows/keyspace.ts';
import { KeyspaceState } from '../../src/keyspace/rows/keyspace-state.ts';
import { Miss } from '../../src/keyspace/rows/miss.ts';
import type { View } from '../../src/keyspace/rows/view.ts';
import { bareServer } from './bare-server.ts';
import { MemoryStore } from './memory-store.ts';
import { withJobs } from '../../src/background/scheduler.ts';

/** When the runner's clock starts: 2023-11-14. */
export const START_MS = 1_700_000_000_000;

/** A command that misses more often than this will never answer. */
const MAX_ROUNDS = 10_000;

export type Word = string | number | Uint8Array;

export class CommandRunner {
  readonly store = new MemoryStore();
  readonly keyspace: Keyspace;
  readonly server: Server;
  readonly client: Client;
  nowMs = START_MS;
  /** Turns that sliced commands gave away. */
  pauses = 0;
  /** What `Random.next` says next; then 0.5. */
  readonly randoms: number[] = [];
  private readonly table: CommandTable<ClientContext>;
  private readonly state = new KeyspaceState();

  /** `extra` adds to the commands on strings and keys. A function gives the whole table instead. */
  constructor(extra: readonly AnyCommand[] | ((server: Server) => readonly AnyCommand[]) = [], actor = 1) {
    const wallMs = (): number => this.nowMs;
    this.keyspace = new Keyspace({
      store: this.store,
      state: this.state,
      hlc: new Hlc({ wallMs, ceiling: 0, persist: () => {} }),
      actor,
    });
    this.server = bareServer({ env: this.env(), keyspace: this.keyspace });
    this.client = new Client({
      id: 1,
      server: this.server,
      connection: {} as ClientConnection,
      nowMs: this.nowMs,
      authenticated: true,
    });
    this.table = new CommandTable(
      typeof extra === 'function' ? extra(this.server) : [...stringCommands, ...keyCommands, ...extra],
    );
  }

  /** Runs one command and returns its reply as plain values. */
  async run(...words: readonly Word[]): Promise<unknown> {
    return show(await this.reply(...words));
  }

  /** As `run`, in slices even when the command would answer at once. */
  async inSlices(...words: readonly Word[]): Promise<unknown> {
    const args = argsOf(words);
    const row = this.table.resolve(args);
    if (row?.runSliced === undefined) throw new Error(`no slices of ${args.text(0)}`);
    return show(await this.runSliced(row, args));
  }

  /** Whether a command would be run in slices. */
  isLong(...words: readonly Word[]): boolean {
    const args = argsOf(words);
    const row = this.table.resolve(args);
    return row?.isLong?.(this.view(), args) === true;
  }

  /** Runs a line of words separated by blanks. */
  async line(text: string): Promise<unknown> {
    return await this.run(...text.split(' '));
  }

  async reply(...words: readonly Word[]): Promise<Reply> {
    const args = argsOf(words);
    const row = this.table.resolve(args);
    if (row === undefined) throw new Error(`no command ${args.text(0)}`);
    if (row.arity > 0 ? args.count !== row.arity : args.count < -row.arity) return new ErrorReply(wrongArity(row.name));
    try {
      return row.run === undefined ? await this.runSliced(row, args) : await this.runWhole(row, args);
    } catch (thrown) {
      if (thrown instanceof CommandError) return thrown.reply;
      throw thrown;
    }
  }

  /** Runs the commands in one view, as EXEC does: again from the start after a Miss, then one commit. */
  async together(...commands: readonly (readonly Word[])[]): Promise<unknown[]> {
    const view = this.keyspace.newView();
    for (let round = 0; round < MAX_ROUNDS; round++) {
      view.begin(this.client.database, this.nowMs);
      try {
        const replies = commands.map((words) => show(ownBytes(this.runInside(view, words))));
        this.keyspace.commit(view);
        return replies;
      } catch (thrown) {
        if (!(thrown instanceof Miss)) throw thrown;
        await thrown.load();
      }
    }
    throw new Error('the commands found no rest');
  }

  private runInside(view: View, words: readonly Word[]): Reply {
    const args = argsOf(words);
    const row = this.table.resolve(args) as AnyCommand;
    try {
      if (row.run !== undefined) return row.run(view, args, this.client.context) as Reply;
      const slices = (row.runSliced as NonNullable<AnyCommand['runSliced']>)(view, args, this.client.context);
      for (;;) {
        const step = slices.next();
        if (step.done === true) return step.value;
        const wait = step.value;
        if (wait === undefined) continue;
        slices.return('');
        throw new Miss(() => wait);
      }
    } catch (thrown) {
      if (thrown instanceof CommandError) return thrown.reply;
      throw thrown;
    }
  }

  /** A view at the present moment, for what commands do not show. */
  view(): View {
    const view = this.keyspace.newView();
    view.begin(this.client.database, this.nowMs);
    return view;
  }

  private async runWhole(row: AnyCommand, args: Args): Promise<Reply> {
    const view = this.keyspace.newView();
    for (let round = 0; round < MAX_ROUNDS; round++) {
      view.begin(this.client.database, this.nowMs);
      try {
        const reply = await row.run?.(view, args, this.client.context);
        // Replies may show the engine's memory until the turn ends.
        const kept = ownBytes(reply as Reply);
        if (row.access !== 'read') this.keyspace.commit(view);
        return kept;
      } catch (thrown) {
        if (!(thrown instanceof Miss)) throw thrown;
        await thrown.load();
      }
    }
    throw new Error(`${row.name} found no rest`);
  }

  private async runSliced(row: AnyCommand, args: Args): Promise<Reply> {
    const view = this.view();
    const slices = (row.runSliced as NonNullable<AnyCommand['runSliced']>)(view, args, this.client.context);
    for (;;) {
      const step = slices.next();
      if (step.done === true) return ownBytes(step.value);
      if (step.value === undefined) this.pauses++;
      else await step.value;
    }
  }

  private env(): Env {
    return withJobs({
      clock: { wallMs: () => this.nowMs, monotonicUs: () => this.nowMs * 1000 },
      // Time stands still, so no timeout ever fires.
      timers: { after: () => ({ cancel: () => {} }), every: unused, atTickEnd: unused },
      random: { next: () => this.randoms.shift() ?? 0.5, bytes: (length: number) => new Uint8Array(length) },
      disk: undefined as unknown as Env['disk'],
      network: undefined as unknown as Env['network'],
      threads: undefined as unknown as Env['threads'],
      log: { debug: () => {}, info: () => {}, warn: () => {}, error: () => {} },
    });
  }
}

export function argsOf(words: readonly Word[]): Args {
  return Args.of(...words.map((word) => (typeof word === 'number' ? String(word) : word)));
}

/** The strings of a long reply as text. */
function bulksOf(reply: BulksReply): string[] {
  const bytes = Buffer.concat(reply.chunks());
  const texts: string[] = [];
  for (let at = 0; at < bytes.length;) {
    const lineEnd = bytes.indexOf('\r\n', at);
    const start = lineEnd + 2;
    const end = start + Number(bytes.toString('latin1', at + 1, lineEnd));
    texts.push(bytes.toString('latin1', start, end));
    at = end + 2;
  }
  return texts;
}

function unused(): never {
  throw new Error('the tests of commands have no such thing');
}

/** A reply as plain values: bulk strings and simple strings as text (a byte a character), errors with a `-`. */
export function show(reply: Reply): unknown {
  if (reply instanceof Uint8Array) return Buffer.from(reply).toString('latin1');
  if (Array.isArray(reply)) return (reply as readonly Reply[]).map(show);
  if (reply instanceof SimpleString) return reply.text;
  if (reply instanceof ErrorReply) return `-${reply.message}`;
  if (reply instanceof NullArray) return null;
  if (reply instanceof DecimalReply) return reply.text;
  if (reply instanceof DoubleReply || reply instanceof BooleanReply) return reply.value;
  if (reply instanceof BulksReply) return bulksOf(reply);
  if (reply instanceof SetReply) return reply.members.map(show);
  if (reply instanceof MapReply) return reply.entries.map(([name, value]) => [show(name), show(value)]);
  if (reply instanceof EntriesReply) return reply.entries.map(([a, b]) => [show(a), show(b)]);
  if (reply instanceof PairsReply) return reply.pairs.map(([a, b]) => [show(a), show(b)]);
  return reply;
}
