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
 * Big-endian:
 *
 * ```
 * question   u8 0 fetch, 1 exist | 20 bytes for each name       u8 2 load | script       u8 3 flush
 * answer     fetch: u32 length, script for each that is known and fits       exist: u8 each       load, flush: nothing
 * ```
 *
 * Anything else is a `DamagedError`.
 */

import { EMPTY } from '../../util/bytes.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../cluster/byte-cursor.ts';
import { MAX_CARRIED_BYTES } from '../../cluster/frame.ts';
import type { Args } from '../../commands/args.ts';
import type { AnyCommand } from '../client.ts';
import { CommandError } from '../../commands/errors.ts';

const question = { FETCH: 0, EXIST: 1, LOAD: 2, FLUSH: 3 } as const;

const NAME_BYTES = 20;
const NAME = /^[0-9a-f]{40}$/;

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
  /** Sends a question to the other nodes; returns the answers that come in time. */
  askOthers: ((payload: Uint8Array) => Promise<readonly Uint8Array[]>) | undefined = undefined;
  private readonly scripts: Scripts;
  /** By name: scripts that are being fetched. */
  private readonly coming = new Map<string, Promise<void>>();

  constructor(scripts: Scripts) {
    this.scripts = scripts;
  }

  /** Fetches the scripts that these commands name and this node lacks. Returns undefined if there are none. */
  bring(calls: Iterable<{ readonly command: AnyCommand; readonly args: Args }>): Promise<unknown> | undefined {
    let fetches: Promise<void>[] | undefined;
    for (const { command, args } of calls) {
      if (command.runs !== 'digest') continue;
      const name = args.text(1).toLowerCase();
      if (this.scripts.has(name) || !NAME.test(name)) continue;
      (fetches ??= []).push(this.coming.get(name) ?? this.fetch(name));
    }
    return fetches === undefined ? undefined : Promise.all(fetches);
  }

  private fetch(name: string): Promise<void> {
    const fetched = this.ask(question.FETCH, Buffer.from(name, 'hex')).then((answers) => {
      this.coming.delete(name);
      const answer = answers.find((each) => each.length > 0);
      if (answer !== undefined) this.take(new ByteReader(answer).block(), 'load');
    });
    this.coming.set(name, fetched);
    return fetched;
  }

  /** For each name whether any node has the script. */
  async exist(names: readonly string[]): Promise<number[]> {
    const known = names.map((name) => Number(this.scripts.has(name)));
    const asked = names.filter((name, i) => known[i] === 0 && NAME.test(name));
    if (asked.length === 0) return known;
    const answers = await this.ask(question.EXIST, Buffer.from(asked.join(''), 'hex'));
    const elsewhere = new Set(asked.filter((_, i) => answers.some((answer) => answer[i] === 1)));
    return names.map((name, i) => (elsewhere.has(name) ? 1 : (known[i] as number)));
  }

  /** Gives a script to all nodes. */
  async spread(script: Uint8Array): Promise<void> {
    if (script.length <= MAX_CARRIED_BYTES) await this.ask(question.LOAD, script);
  }

  /** Has all other nodes forget their scripts. */
  async flushOthers(): Promise<void> {
    await this.ask(question.FLUSH, EMPTY);
  }

  private async ask(what: number, rest: Uint8Array): Promise<readonly Uint8Array[]> {
    return (await this.askOthers?.(new ByteWriter().u8(what).raw(rest).finish())) ?? [];
  }

  private take(script: Uint8Array, how: 'load' | 'keep'): void {
    try {
      this.scripts[how](script);
    } catch (thrown) {
      // The compile error is reported when the script is run.
      if (!(thrown instanceof CommandError)) throw thrown;
    }
  }

  /** This node's answer to a question. Throws `DamagedError`. */
  answer(payload: Uint8Array): Uint8Array {
    const reader = new ByteReader(payload);
    const what = reader.u8();
    const rest = reader.raw(reader.left);
    if (what === question.LOAD) this.take(rest, 'keep');
    else if (what === question.FLUSH) this.scripts.flush();
    else if (what > question.EXIST || rest.length % NAME_BYTES !== 0)
      throw new DamagedError('malformed script request from peer');
    else return this.tell(what === question.FETCH, rest);
    return EMPTY;
  }

  private tell(isFetch: boolean, names: Uint8Array): Uint8Array {
    const writer = new ByteWriter();
    for (let at = 0; at < names.length; at += NAME_BYTES) {
      const script = this.scripts.find(Buffer.from(names.subarray(at, at + NAME_BYTES)).toString('hex'));
      if (!isFetch) writer.u8(Number(script !== undefined));
      else if (script !== undefined && script.body.length <= MAX_CARRIED_BYTES) writer.block(script.body);
    }
    return writer.finish();
  }
}
