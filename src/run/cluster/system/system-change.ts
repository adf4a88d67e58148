/**
 * Changes of function libraries and users in a cluster: one succeeds if the same was done at the same time.
 *
 * Clients of Redis Cluster send FUNCTION LOAD and DELETE to every master, since there each has its own libraries. Here all
 * nodes share them, so only the first finds what it expects:
 *
 * ```
 * LOAD      the library exists ─┐   the libraries are as the client wants them, and this node did not know
 * DELETE    there is none ──────┴─▶ that when the client asked: success; else the error
 * any       uncertain ────────────▶ once more: the second time it finds what it wants
 * ```
 *
 * Every reachable node knows of a change before its client is answered (system-rows.ts), so a client that has waited for the
 * answer of one node gets the error of the next. One at a shard port may ask the nodes like that; there the success of others
 * counts for SWEEP_MS, unless this node has made the change itself: whoever loads a library twice is told so, as in Redis.
 */

import { equalBytes, latin1 } from '../../../util/bytes.ts';
import { DamagedError } from '../../../cluster/byte-cursor.ts';
import type { Args } from '../../../commands/args.ts';
import type { CommandRow } from '../../../commands/command.ts';
import { NO_QUORUM, UNCERTAIN } from '../../../commands/errors-cluster.ts';
import { restoreFunctions } from '../../../rdb/payload.ts';
import { ErrorReply, OK, type Reply } from '../../../commands/reply.ts';
import { msOfStamp } from '../../../keyspace/versions/hlc.ts';
import { libraryName } from '../../scripts/function-libraries.ts';

/** How long a client may take to ask all nodes one after the other. */
const SWEEP_MS = 5_000;

/** Pause before an uncertain change is made again. */
const RETRY_MS = 50;

/** Changes that this node remembers to have made. */
const MAX_MADE = 64;

/** A stamp that no libraries have. */
const UNKNOWN = -1;

/** The libraries as a quorum has them. */
export interface Libraries {
  readonly codes: readonly Uint8Array[];
  /** Of the last change; 0: there was none. */
  readonly stamp: number;
}

/** What this node knows of the libraries. */
export interface Known {
  readonly stamp: number;
  readonly learnedMs: number;
}

export interface SystemChangesDeps {
  nowMs(): number;
  /** The clock that stamps are made of. */
  wallMs(): number;
  sleep(ms: number): Promise<void>;
  /** Undefined: they cannot be read now. */
  libraries(): Promise<Libraries | undefined>;
  /** Undefined: nothing yet. */
  known(): Known | undefined;
}

export class SystemChanges {
  private readonly deps: SystemChangesDeps;
  /** When clients of this node were told that such a change was made, by its words. */
  private readonly made = new Map<string, number>();
  /** Subcommand of all of them. */
  private madeKind = '';

  constructor(deps: SystemChangesDeps) {
    this.deps = deps;
  }

  /**
   * Calls `attempt` until its outcome is known, at most for `patienceMs` and the attempt then under way. `isShard`: the client
   * has come by a shard port.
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
      await deps.sleep(RETRY_MS);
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
   * What this node would have known when it was asked. Its first look at the libraries may already show a change that was made
   * meanwhile, or just before: their stamp tells when.
   */
  private async lookFirst(askedMs: number): Promise<Known> {
    const askedWallMs = this.deps.wallMs();
    const stamp = (await this.deps.libraries())?.stamp ?? 0;
    const ageMs = askedWallMs - msOfStamp(stamp);
    return ageMs < 0 ? { stamp: UNKNOWN, learnedMs: askedMs } : { stamp, learnedMs: askedMs - ageMs };
  }

  /** `before`: the libraries must have changed since this stamp. */
  private async replyIfMade(command: CommandRow, args: Args, before: number | undefined): Promise<Reply | undefined> {
    if (!REPEATED.has(command.name)) return undefined;
    const libraries = await this.deps.libraries();
    if (libraries === undefined || libraries.stamp === before) return undefined;
    return replyFor(command, args, libraries.codes);
  }

  private hasMade(words: string, sinceMs: number): boolean {
    return (this.made.get(words) ?? -Infinity) >= sinceMs;
  }

  /** Once a library is deleted, loading it is no repetition, and the other way round. */
  private noteMade(kind: string, words: string): void {
    if (kind !== this.madeKind) this.made.clear();
    this.madeKind = kind;
    this.made.delete(words);
    this.made.set(words, this.deps.nowMs());
    const [oldest] = this.made.keys();
    if (this.made.size > MAX_MADE && oldest !== undefined) this.made.delete(oldest);
  }
}

/** Nothing is decided yet, or nobody knows what. */
function isPassing(reply: Reply): boolean {
  return reply instanceof ErrorReply && (reply.message === UNCERTAIN || reply.message === NO_QUORUM);
}

/** Subcommands of FUNCTION that fail the second time. */
const REPEATED: ReadonlySet<string> = new Set(['load', 'delete', 'restore']);

/** The reply to a change that these libraries already show; undefined: they do not. */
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
