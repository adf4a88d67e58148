/**
 * Scripts that a client sends without waiting for replies, as libraries for job queues do. One after another, each would
 * take all rounds of a transaction; so those that come while one is under way gather at the client's node, and run
 * together next, as if they were in MULTI.
 *
 * Invariants:
 * - A client has one such transaction under way at a time: its scripts run in the order of their requests.
 * - Only scripts that name a row in common run together, and none that may ask about whole databases: that would not show
 *   it the changes of those before it.
 * - Where only one of them may be to blame, nothing was changed, and each runs by itself.
 */

import { latin1 } from '../../util/bytes.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Args } from '../../commands/args.ts';
import type { CommandRow } from '../../commands/command.ts';
import type { Reply } from '../../commands/reply.ts';
import { keyIndexes } from '../../commands/table.ts';
import { PendingReply } from '../pending-reply.ts';

/**
 * Scripts of one transaction. They run in one turn of the event loop, where a script of a job queue takes a fifth of a
 * millisecond; and if the outcome is uncertain, it is so for all.
 */
const MAX_TOGETHER = 25;

/** Bytes of their words: they are sent to another node in one message. */
const MAX_TOGETHER_BYTES = 1 << 20;

/** Commands on whole databases: quoted in a script, or one of its words. */
const ASKS_WHOLE = /["'](?:keys|scan|dbsize|randomkey|kv\.range)["']/i;
const WHOLE: ReadonlySet<string> = new Set(['keys', 'scan', 'dbsize', 'randomkey', 'kv.range']);
const MAX_WHOLE = 9;

/** Scripts of which is remembered whether they quote such a command. */
const MAX_KNOWN = 1_000;

/** What is used here of a client. */
interface Sender {
  readonly database: number;
  readonly cluster: { scripts: number; readonly named: unknown };
}

/** The owners that a row's level wants beyond a majority; undefined: none. */
type Beyond = (row: RowName) => unknown;

interface SentScript<C, K, B> {
  readonly client: C;
  readonly command: K;
  readonly args: Args;
  readonly database: number;
  readonly startUs: number;
  readonly beyond: B;
  readonly rows: readonly RowName[];
  readonly mayJoin: boolean;
  readonly pending: PendingReply;
}

export interface PipelinedScriptsDeps<C, K, B> {
  /** The source of a script that this node knows. */
  bodyOf(sha: string): Uint8Array | undefined;
  /** The reply is known. */
  after(client: C, command: K, args: Args, startUs: number, reply: Reply): void;
  rowAt(database: number, args: Args, i: number): RowName;
  beyondOf(client: C): B;
  /** Runs one of them. */
  run(client: C, command: K, args: Args, beyond: B): Promise<Reply>;
  /**
   * Runs several as one transaction. Returns their replies, or an error that all get; null: nothing was changed, and each
   * must run by itself.
   */
  runTogether(client: C, calls: readonly SentScript<C, K, B>[]): Promise<Reply>;
  /** Makes a reply of an error that is none yet. */
  orError(promised: Promise<Reply>): Promise<Reply>;
}

/** Whether the command is a script that others may follow before it is answered. */
export function isPipelined({ runs, access }: CommandRow): boolean {
  return (runs === 'script' || runs === 'digest') && access !== 'read';
}

export class PipelinedScripts<C extends Sender, K extends CommandRow, B extends Beyond> {
  private readonly deps: PipelinedScriptsDeps<C, K, B>;
  /** By client, what has not begun yet, while something is under way. */
  private readonly lines = new Map<C, SentScript<C, K, B>[]>();
  /** By the SHA1 of a script. */
  private readonly asksWhole = new Map<string, boolean>();

  constructor(deps: PipelinedScriptsDeps<C, K, B>) {
    this.deps = deps;
  }

  /** Requires: of this client only such scripts are under way. */
  start(client: C, command: K, args: Args, startUs: number): PendingReply {
    const line = this.lines.get(client);
    const sent = this.sentBy(client, command, args.copy(), startUs);
    client.cluster.scripts++;
    if (line !== undefined) line.push(sent);
    else void this.runAll(client, [sent]);
    return sent.pending;
  }

  private sentBy(client: C, command: K, args: Args, startUs: number): SentScript<C, K, B> {
    const { deps } = this;
    const { database } = client;
    const pending = new PendingReply();
    const beyond = deps.beyondOf(client);
    const rows = keyIndexes(command, args).map((i) => deps.rowAt(database, args, i));
    // One row alone is changed in one round.
    const isPlain =
      rows.length > 1 && client.cluster.named === undefined && rows.every((row) => beyond(row) === undefined);
    return { client, command, args, database, startUs, beyond, rows, mayJoin: isPlain, pending };
  }

  private async runAll(client: C, line: SentScript<C, K, B>[]): Promise<void> {
    const { deps } = this;
    this.lines.set(client, line);
    while (line.length > 0) {
      const together = line.splice(0, this.countTogether(line));
      const ran = together.length === 1 ? null : await deps.orError(deps.runTogether(client, together));
      for (const [i, sent] of together.entries()) {
        const { command, args, beyond } = sent;
        if (ran === null) this.settle(sent, await deps.orError(deps.run(client, command, args, beyond)));
        else this.settle(sent, Array.isArray(ran) ? (ran[i] as Reply) : ran);
      }
    }
    this.lines.delete(client);
  }

  private settle({ client, command, args, startUs, pending }: SentScript<C, K, B>, reply: Reply): void {
    client.cluster.scripts--;
    this.deps.after(client, command, args, startUs, reply);
    pending.settle(reply);
  }

  /** How many scripts, from the first on, run together. */
  private countTogether(line: readonly SentScript<C, K, B>[]): number {
    const [first] = line;
    if (line.length === 1 || first === undefined || !this.mayJoin(first)) return 1;
    const rows = new Set(first.rows);
    let bytes = first.args.byteLength;
    let count = 1;
    for (; count < Math.min(line.length, MAX_TOGETHER); count++) {
      const next = line[count] as SentScript<C, K, B>;
      bytes += next.args.byteLength;
      if (bytes > MAX_TOGETHER_BYTES || !next.rows.some((row) => rows.has(row)) || !this.mayJoin(next)) break;
      for (const row of next.rows) rows.add(row);
    }
    return count;
  }

  private mayJoin({ command, args, mayJoin }: SentScript<C, K, B>): boolean {
    if (!mayJoin) return false;
    for (let i = 2; i < args.count; i++)
      if (args.length(i) <= MAX_WHOLE && WHOLE.has(args.text(i).toLowerCase())) return false;
    if (command.runs === 'script') return !ASKS_WHOLE.test(latin1(args.at(1)));
    const name = args.text(1).toLowerCase();
    const known = this.asksWhole.get(name);
    if (known !== undefined) return !known;
    const body = this.deps.bodyOf(name);
    // Another node may know it.
    if (body === undefined) return false;
    const asks = ASKS_WHOLE.test(latin1(body));
    if (this.asksWhole.size >= MAX_KNOWN) this.asksWhole.clear();
    this.asksWhole.set(name, asks);
    return !asks;
  }
}
