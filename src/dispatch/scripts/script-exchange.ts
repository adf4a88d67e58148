/**
 * Scripts of a cluster's nodes: what any node has run or loaded, EVALSHA finds at every other.
 *
 * ```
 * EVAL          stays at the node that runs it
 * EVALSHA       a script that this node lacks is fetched from any that has it, and kept
 * SCRIPT LOAD   is sent to all nodes, so it outlives the one that took it
 * SCRIPT EXISTS, FLUSH   speak for all nodes
 * ```
 *
 * Nodes that cannot be reached are left out: one of them may remember a script that was flushed. That does no harm, since a
 * name is the SHA1 of the script. As in Redis nothing is stored: a client that gets NOSCRIPT sends the script again.
 */

import { MAX_CARRIED_BYTES } from '../../cluster/frame.ts';
import type { Args } from '../../commands/args.ts';
import type { AnyCommand } from '../client.ts';
import { CommandError } from '../../commands/errors.ts';
import type { Peers } from '../../cluster/peers.ts';
import { method, type Method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';

const NAME_BYTES = 20;
const NAME = /^[0-9a-f]{40}$/;

const NAMES = wire.repeated(
  wire.field<string>(
    (writer, name) => writer.raw(Buffer.from(name, 'hex')),
    (reader) => Buffer.from(reader.raw(NAME_BYTES)).toString('hex'),
  ),
);

export const SCRIPT_FETCH = method({
  name: 'SCRIPT_FETCH',
  number: 32,
  tag: 0,
  since: 'f7e18b6',
  route: "client's node → all",
  purpose: 'fetch Lua scripts',
  request: NAMES,
  answer: wire.repeated(wire.block),
});

export const SCRIPT_EXISTS = method({
  name: 'SCRIPT_EXISTS',
  number: 32,
  tag: 1,
  since: 'f7e18b6',
  route: "client's node → all",
  purpose: 'ask which scripts a node has',
  request: NAMES,
  answer: wire.repeated(wire.flag),
});

export const SCRIPT_LOAD = method({
  name: 'SCRIPT_LOAD',
  number: 32,
  tag: 2,
  since: 'f7e18b6',
  route: "client's node → all",
  purpose: 'load a script',
  request: wire.rest,
  answer: wire.nothing,
});

export const SCRIPT_FLUSH = method({
  name: 'SCRIPT_FLUSH',
  number: 32,
  tag: 3,
  since: 'f7e18b6',
  route: "client's node → all",
  purpose: 'forget all scripts',
  request: wire.nothing,
  answer: wire.nothing,
});

/** The scripts of this node: script-cache.ts. */
interface Scripts {
  has(sha: string): boolean;
  find(sha: string): { readonly body: Uint8Array } | undefined;
  /** Throws `CommandError`. */
  load(body: Uint8Array): unknown;
  /** Like `load`, for a script that must not be evicted. */
  keep(body: Uint8Array): unknown;
  flush(): void;
}

export class ScriptExchange {
  private readonly peers: () => Peers | undefined;
  private readonly scripts: Scripts;
  /** By name: scripts that are being fetched. */
  private readonly coming = new Map<string, Promise<void>>();

  constructor(scripts: Scripts, peers: () => Peers | undefined) {
    this.peers = peers;
    this.scripts = scripts;
  }

  /** Fetches the scripts that these commands name and this node lacks. Returns undefined if there are none. */
  bring(calls: Iterable<{ readonly command: AnyCommand; readonly args: Args }>): Promise<unknown> | undefined {
    let fetches: Promise<void>[] | undefined;
    for (const { command, args } of calls) {
      if (command.runs !== 'digest') continue;
      const fetching = this.bringOne(args.text(1).toLowerCase());
      if (fetching !== undefined) (fetches ??= []).push(fetching);
    }
    return fetches === undefined ? undefined : Promise.all(fetches);
  }

  /** Like `bring`, for one name in lower case. */
  bringOne(name: string): Promise<void> | undefined {
    return this.scripts.has(name) || !NAME.test(name) ? undefined : (this.coming.get(name) ?? this.fetch(name));
  }

  private fetch(name: string): Promise<void> {
    const fetched = Promise.resolve(this.peers()?.findAtOthers(SCRIPT_FETCH, [name])).then((answer) => {
      this.coming.delete(name);
      const [script] = answer ?? [];
      if (script !== undefined) this.take(script, 'load');
    });
    this.coming.set(name, fetched);
    return fetched;
  }

  /** For each name whether any node has the script. */
  async exist(names: readonly string[]): Promise<number[]> {
    const known = names.map((name) => Number(this.scripts.has(name)));
    const asked = names.filter((name, i) => known[i] === 0 && NAME.test(name));
    if (asked.length === 0) return known;
    const answers = await this.ask(SCRIPT_EXISTS, asked);
    const elsewhere = new Set(asked.filter((_, i) => answers.some((answer) => answer[i] === true)));
    return names.map((name, i) => (elsewhere.has(name) ? 1 : (known[i] as number)));
  }

  /** Gives a script to all nodes. A late one is not waited for, since it can fetch the script. */
  async spread(script: Uint8Array): Promise<void> {
    if (script.length <= MAX_CARRIED_BYTES) await this.peers()?.askOthers(SCRIPT_LOAD, script, { untilLate: true });
  }

  /** Has all other nodes forget their scripts. */
  async flushOthers(): Promise<void> {
    await this.ask(SCRIPT_FLUSH, null);
  }

  private async ask<Q, A>(asked: Method<Q, A>, request: Q): Promise<readonly A[]> {
    return (await this.peers()?.askOthers(asked, request)) ?? [];
  }

  private take(script: Uint8Array, how: 'load' | 'keep'): void {
    try {
      this.scripts[how](script);
    } catch (thrown) {
      // The compile error is reported when the script is run.
      if (!(thrown instanceof CommandError)) throw thrown;
    }
  }

  serve(peers: Peers): void {
    const { scripts } = this;
    peers.serve(SCRIPT_FETCH, (names) =>
      names.flatMap((name) => scripts.find(name)?.body ?? []).filter(({ length }) => length <= MAX_CARRIED_BYTES),
    );
    peers.serve(SCRIPT_EXISTS, (names) => names.map((name) => scripts.find(name) !== undefined));
    peers.serve(SCRIPT_LOAD, (script) => {
      this.take(script, 'keep');
      return null;
    });
    peers.serve(SCRIPT_FLUSH, () => {
      scripts.flush();
      return null;
    });
  }
}
