/**
 * Batches the scripts that a client pipelines, as job queue libraries do. Run one by one, each script would pay for all
 * rounds of a transaction. So the scripts that arrive while one is in flight wait at the client's node, and then run as
 * one transaction, as if they were in MULTI.
 *
 * Invariants:
 * - A client has at most one such transaction in flight, so its scripts run in the order in which they were sent.
 * - A script joins a batch only if the two have a key in common. A script that may query a whole database never joins,
 *   because the query would not see the writes of the earlier scripts in the batch.
 * - If a batch fails in a way that one script may have caused, nothing has changed, and each script runs again alone.
 */

import { latin1 } from '../../util/bytes.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { Args } from '../../commands/args.ts';
import type { CommandRow } from '../../commands/command.ts';
import type { Reply } from '../../commands/reply.ts';
import { keyIndexes } from '../../commands/table.ts';
import { PendingReply } from '../pending-reply.ts';

/**
 * The most scripts in one batch. The size is limited for two reasons. Each typical job queue script blocks the event
 * loop for about 0.2 ms, and an uncertain outcome affects all scripts of the batch.
 */
const MAX_TOGETHER = 25;

/** The most bytes of arguments in one batch, which must fit into one message. */
const MAX_TOGETHER_BYTES = 1 << 20;

/**
 * The names of the commands on whole databases. A script is assumed to call such a command if the name appears in
 * quotes in the script's source, or is one of the script's arguments.
 */
const ASKS_WHOLE = /["'](?:keys|scan|dbsize|randomkey|kv\.range)["']/i;
const WHOLE: ReadonlySet<string> = new Set(['keys', 'scan', 'dbsize', 'randomkey', 'kv.range']);
const MAX_WHOLE = 9;

/** The most entries in `asksWhole`, which caches whether a script may call a command such as KEYS. */
const MAX_KNOWN = 1_000;

/** The parts of a client that this file uses. */
interface Sender {
  readonly database: number;
  readonly cluster: { scripts: number; readonly named: unknown };
}

/** Returns the key's consistency level if that level needs more replicas than a majority, else undefined. */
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
  /** Returns the source of a script, if this node has it. */
  bodyOf(sha: string): Uint8Array | undefined;
  /** Called when a script has its reply. */
  after(client: C, command: K, args: Args, startUs: number, reply: Reply): void;
  rowAt(database: number, args: Args, i: number): RowName;
  beyondOf(client: C): B;
  /** Runs one script alone. */
  run(client: C, command: K, args: Args, beyond: B): Promise<Reply>;
  /**
   * Runs several scripts as one transaction. Returns their replies, or one error for all of them. Returns null if
   * nothing was changed and each script must run alone.
   */
  runTogether(client: C, calls: readonly SentScript<C, K, B>[]): Promise<Reply>;
  /** Resolves to the reply, or to an error reply if the promise rejects. */
  orError(promised: Promise<Reply>): Promise<Reply>;
}

/**
 * Whether the command is a script that may write. While such a script is unanswered, the connection accepts further
 * scripts, so that they can be batched.
 */
export function isPipelined({ runs, access }: CommandRow): boolean {
  return (runs === 'script' || runs === 'digest') && access !== 'read';
}

export class PipelinedScripts<C extends Sender, K extends CommandRow, B extends Beyond> {
  private readonly deps: PipelinedScriptsDeps<C, K, B>;
  /** The queued scripts of each client. A client has an entry only while one of its scripts is in flight. */
  private readonly lines = new Map<C, SentScript<C, K, B>[]>();
  /**
   * Caches, by SHA1, whether a script's source contains the quoted name of a command on whole databases, such as KEYS.
   */
  private readonly asksWhole = new Map<string, boolean>();

  constructor(deps: PipelinedScriptsDeps<C, K, B>) {
    this.deps = deps;
  }

  /** Starts or queues a script. Requires: the client has no other kind of command in flight. */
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
    // A script on one key needs no transaction, so it is not batched.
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

  /** Returns how many of the waiting scripts, counted from the oldest, can run as one batch. */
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
    // If this node lacks the script's source, the script runs alone. The source is then fetched from another node.
    if (body === undefined) return false;
    const asks = ASKS_WHOLE.test(latin1(body));
    if (this.asksWhole.size >= MAX_KNOWN) this.asksWhole.clear();
    this.asksWhole.set(name, asks);
    return !asks;
  }
}
