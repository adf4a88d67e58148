/**
 * Makes a change of function libraries or users succeed if the same change was made concurrently through another node.
 *
 * Redis Cluster clients send FUNCTION LOAD and DELETE to every master, since in Redis each master has its own
 * libraries. Here all nodes share them, so every request but the first would fail. Therefore:
 * - A failed LOAD, DELETE or RESTORE is reported as a success if the libraries are already as the client wants them,
 *   provided that this node had not yet seen that state when the request arrived.
 * - A change with an uncertain outcome is repeated.
 *
 * Every reachable node learns of a change before its client is answered (system-rows.ts). So a client that waits for
 * one node's reply before it asks the next node would still get an error there. A client at a shard port may visit the
 * nodes in just that way. For such a client, a change made through another node counts as a success for `SWEEP_MS`.
 * Loading a library twice through the same node is still an error, as in Redis.
 */

import { retryMs } from '../../background/retry.ts';
import { equalBytes, latin1 } from '../../util/bytes.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import type { Args } from '../../commands/args.ts';
import type { CommandRow } from '../../commands/command.ts';
import { NO_QUORUM, UNCERTAIN } from '../../commands/errors-cluster.ts';
import { restoreFunctions } from '../../rdb/payload.ts';
import { ErrorReply, OK, type Reply } from '../../commands/reply.ts';
import { msOfStamp } from '../../keyspace/versions/hlc.ts';
import { libraryName } from '../../dispatch/scripts/function-libraries.ts';

/** How long a Redis Cluster client may take to send the same FUNCTION command to all nodes, one after the other. */
const SWEEP_MS = 5_000;

/** How many successful changes of functions or users this node remembers, to recognise a client that repeats one. */
const MAX_MADE = 64;

/** A placeholder that differs from the timestamp of every real change of the function libraries. */
const UNKNOWN = -1;

/** The function libraries, as a quorum read has returned them. */
export interface Libraries {
  readonly codes: readonly Uint8Array[];
  /** The HLC timestamp of the last change of the libraries, or 0 if there was none. */
  readonly stamp: number;
}

/**
 * The timestamp of the newest change of the function libraries that this node has seen, and when it first saw that
 * change.
 */
export interface Known {
  readonly stamp: number;
  readonly learnedMs: number;
}

export interface SystemChangesDeps {
  nowMs(): number;
  /** Returns the time that HLC timestamps follow. */
  stampMs(): number;
  sleep(ms: number): Promise<void>;
  /** Reads the libraries at quorum. Resolves to undefined if that fails. */
  libraries(): Promise<Libraries | undefined>;
  /** Returns the newest change of the libraries that this node has seen, or undefined if it has not read them yet. */
  known(): Known | undefined;
}

export class SystemChanges {
  private readonly deps: SystemChangesDeps;
  /** When each recent change succeeded through this node, keyed by its arguments. */
  private readonly made = new Map<string, number>();
  /** The name of the subcommand, such as `load`, that all changes in `made` have in common. */
  private madeKind = '';

  constructor(deps: SystemChangesDeps) {
    this.deps = deps;
  }

  /**
   * Makes a change by calling `attempt`, and repeats the call while it fails as uncertain or without a quorum. No new
   * attempt starts after `patienceMs`. `isShard` is true if the client sends the command to every node.
   */
  async run(
    command: CommandRow,
    args: Args,
    { isShard, patienceMs }: { readonly isShard: boolean; readonly patienceMs: number },
    attempt: () => Promise<Reply>,
  ): Promise<Reply> {
    const { deps } = this;
    const askedMs = deps.nowMs();
    const known = deps.known() ?? (await this.lookFirst(askedMs));
    const words = args
      .words()
      .map((word) => latin1(word))
      .join('\0');
    let isRepeated = false;
    let reply = await attempt();
    while (isPassing(reply) && deps.nowMs() - askedMs < patienceMs) {
      isRepeated = true;
      await deps.sleep(retryMs.STEP);
      reply = await attempt();
    }
    if (reply instanceof ErrorReply && !isPassing(reply)) {
      const isOfSweep = isShard && askedMs - known.learnedMs < SWEEP_MS && !this.hasMade(words, askedMs - SWEEP_MS);
      reply = (await this.replyIfMade(command, args, isRepeated || isOfSweep ? undefined : known.stamp)) ?? reply;
    }
    if (!(reply instanceof ErrorReply)) this.noteMade(command.name, words);
    return reply;
  }

  /**
   * Estimates which change of the function libraries was the newest when a request arrived, for a node that has not
   * read the libraries yet. The read that this method makes may already show a concurrent change. If the last change is
   * newer than the request, the result has the timestamp `UNKNOWN`.
   */
  private async lookFirst(askedMs: number): Promise<Known> {
    const askedStampMs = this.deps.stampMs();
    const stamp = (await this.deps.libraries())?.stamp ?? 0;
    const ageMs = askedStampMs - msOfStamp(stamp);
    return ageMs < 0 ? { stamp: UNKNOWN, learnedMs: askedMs } : { stamp, learnedMs: askedMs - ageMs };
  }

  /**
   * Returns a success reply if the function libraries are already as the command would leave them, else undefined. If
   * `before` is given, also returns undefined if the libraries' last change still has that timestamp.
   */
  private async replyIfMade(command: CommandRow, args: Args, before: number | undefined): Promise<Reply | undefined> {
    if (!REPEATED.has(command.name)) return undefined;
    const libraries = await this.deps.libraries();
    if (libraries === undefined || libraries.stamp === before) return undefined;
    return replyFor(command, args, libraries.codes);
  }

  private hasMade(words: string, sinceMs: number): boolean {
    return (this.made.get(words) ?? -Infinity) >= sinceMs;
  }

  /**
   * Remembers a successful change, so that a repeat of it through this node still fails. A different subcommand clears
   * the remembered changes, because a LOAD after a DELETE, for example, does not repeat the earlier LOAD.
   */
  private noteMade(kind: string, words: string): void {
    if (kind !== this.madeKind) this.made.clear();
    this.madeKind = kind;
    this.made.delete(words);
    this.made.set(words, this.deps.nowMs());
    const [oldest] = this.made.keys();
    if (this.made.size > MAX_MADE && oldest !== undefined) this.made.delete(oldest);
  }
}

/** Whether the reply is a transient error, after which the change is retried. */
function isPassing(reply: Reply): boolean {
  return reply instanceof ErrorReply && (reply.message === UNCERTAIN || reply.message === NO_QUORUM);
}

/** The subcommands of FUNCTION that fail if they are repeated with the same arguments. */
const REPEATED: ReadonlySet<string> = new Set(['load', 'delete', 'restore']);

/**
 * Returns the success reply of a FUNCTION command if the libraries in `codes` are already as the command would leave
 * them. Returns undefined otherwise.
 */
function replyFor({ name }: CommandRow, args: Args, codes: readonly Uint8Array[]): Reply | undefined {
  const has = (code: Uint8Array): boolean => codes.some((each) => equalBytes(each, code));
  switch (name) {
    case 'load': {
      const code = args.at(args.count - 1);
      return has(code) ? libraryName(code) : undefined;
    }
    case 'delete':
      return codes.some((code) => libraryName(code) === args.text(2)) ? undefined : OK;
    case 'restore':
      try {
        return restoreFunctions(args.at(2)).every(has) ? OK : undefined;
      } catch (thrown) {
        if (thrown instanceof DamagedError) return undefined;
        throw thrown;
      }
    default:
      return undefined;
  }
}
