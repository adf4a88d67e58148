/**
 * The script that takes too long for one tick. It pauses now and then, and other commands run between its slices,
 * unless they would change what it has seen (keyspace/rows/paused-view.ts): those wait. After `busy-reply-threshold`
 * all commands get `BUSY` as in Redis, except for commands with the flag `allow_busy`.
 *
 * ```
 * handler throws Resting ─▶ begin ─▶ the tick ends ─▶ the handler goes on ─▶ Resting … ─▶ its reply ─▶ end
 *                                        └─ other commands; SCRIPT KILL, FUNCTION KILL, KV.KILL, the end of the node
 * ```
 *
 * A script that has missed block after block on disk pauses where it misses the next one, since it might never finish
 * if it started over each time.
 *
 * All this is for rows of this node alone. Writers without a view check `isOn` with no `await` between that and their write.
 *
 * Invariant: only one script at a time is between `begin` and `end`.
 */

import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../../commands/args.ts';
import type { CommandRow } from '../../commands/command.ts';
import { CommandError } from '../../commands/errors.ts';
import type { Resting } from './lua-host.ts';
import { ErrorReply, MapReply, OK, type Reply } from '../../commands/reply.ts';

const BUSY_SCRIPT = 'BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.';
const BUSY_FUNCTION = 'BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.';
const NOT_BUSY = 'NOTBUSY No scripts in execution right now.';
const ENDED_WITH_NODE = "ERR the server is shutting down; the script's writes were discarded";
const ENDED_BY_USER = 'ERR Script killed by user with KV.KILL; its writes were discarded';
const UNKILLABLE =
  'UNKILLABLE Sorry the script already executed write commands against the dataset. ' +
  'You can either wait the script termination or kill the server in a hard way using the SHUTDOWN NOSAVE command.';

/** The store keeps what a paused script may refer to, and so whatever other commands push out of its memory. Beyond this they wait. */
const MAX_KEPT_BYTES = 256 * 1024 * 1024;

export class BusyScript {
  /** Views over which scripts may pause: that of the dispatcher's next command, and that of the paused script. */
  view: View | undefined = undefined;
  private restingView: View | undefined = undefined;
  /**
   * The view of a script that has missed so many blocks that it will wait for the next one instead of starting over.
   */
  slowView: View | undefined = undefined;
  private resting: Resting | undefined = undefined;
  private args: Args | undefined = undefined;
  private startUs = 0;
  private isPlain = false;
  /** The error with which the script must end, whatever it has written. */
  private ending: string | undefined = undefined;
  private waiters: (() => void)[] = [];
  private readonly limitMs: () => number;

  /** `limitMs`: `busy-reply-threshold`. */
  constructor(limitMs: () => number) {
    this.limitMs = limitMs;
  }

  get isOn(): boolean {
    return this.resting !== undefined || this.isPlain;
  }

  get hasScript(): boolean {
    return this.resting !== undefined;
  }

  /** Whether a script over this view may be paused and resumed. */
  mayRest(view: View): boolean {
    return view === this.view || view === this.restingView;
  }

  isSlow(view: View): boolean {
    return view === this.slowView || view === this.restingView;
  }

  /** Whether a script over this view had exceeded its time before it missed a block and started over. */
  isOverdue(view: View): boolean {
    return view === this.restingView;
  }

  /** A script pauses, for the first time or again. `args`: a copy of the command that runs it. */
  begin(resting: Resting, options: { readonly view: View; readonly args: Args; readonly startUs: number }): void {
    this.resting = resting;
    this.restingView = options.view;
    this.args = options.args;
    this.startUs = options.startUs;
  }

  /** A command with very many keys takes the place of a script (many-keys.ts). Nobody gets BUSY for it, or can kill it. */
  beginPlain(): void {
    this.isPlain = true;
  }

  /** It is over. */
  end(): void {
    this.isPlain = false;
    this.resting = undefined;
    this.restingView = undefined;
    this.args = undefined;
    if (this.ending === ENDED_BY_USER) this.ending = undefined;
    this.wake();
  }

  /** Those who wait look again: it is over, or has reached the threshold. */
  wake(): void {
    const { waiters } = this;
    this.waiters = [];
    for (const goOn of waiters) goOn();
  }

  /**
   * Resolves at the next `wake`. The caller must check `isOn` again, since an earlier waiter may have started a script.
   */
  whenWoken(): Promise<void> {
    return this.isOn ? new Promise((resolve) => this.waiters.push(resolve)) : Promise.resolve();
  }

  /** The error that other clients get meanwhile. Requires: isOn. */
  get text(): string {
    return this.resting?.isFunction === true ? BUSY_FUNCTION : BUSY_SCRIPT;
  }

  refusal(command: CommandRow, nowUs: number): ErrorReply | undefined {
    return this.isTold(nowUs) && !command.flags.includes('allow_busy') ? new ErrorReply(this.text) : undefined;
  }

  /** Whether the command must not even begin beside the script. `queue`: of its client's MULTI. Requires: isOn. */
  holdsBack(
    command: CommandRow,
    queue: readonly { readonly command: CommandRow }[] | undefined,
    keptBytes: number,
  ): boolean {
    if (command.flags.includes('allow_busy')) return false;
    if (keptBytes > MAX_KEPT_BYTES) return true;
    return command.runs === 'queue'
      ? queue?.some((queued) => isBeyondViews(queued.command) || actsAtOnce(queued.command)) === true
      : isBeyondViews(command);
  }

  /** Whether it has run for so long that clients get the error. */
  isTold(nowUs: number): boolean {
    const limitMs = this.limitMs();
    return this.hasScript && limitMs > 0 && nowUs - this.startUs >= limitMs * 1000;
  }

  /** SCRIPT KILL and FUNCTION KILL. Throws `CommandError`. */
  kill(what: 'script' | 'function'): Reply {
    const { resting } = this;
    if (resting === undefined) throw new CommandError(NOT_BUSY);
    if (resting.hasWritten) throw new CommandError(UNKILLABLE);
    if ((what === 'function') !== resting.isFunction) throw new CommandError(this.text);
    resting.isKilled = true;
    return OK;
  }

  /** The node ends: what the script has staged is dropped. */
  abandon(): void {
    this.ending = ENDED_WITH_NODE;
  }

  /** KV.KILL: drops all that its command has staged, which Redis could not. Throws `CommandError`. */
  killWithWrites(): Reply {
    if (!this.hasScript) throw new CommandError(NOT_BUSY);
    this.ending ??= ENDED_BY_USER;
    return OK;
  }

  /** To be called before a script is resumed. Throws `CommandError` if it must end. */
  checkGoOn(): void {
    if (this.ending !== undefined) throw new CommandError(this.ending);
  }

  /** FUNCTION STATS for a running function. Throws `CommandError` if a script runs. */
  describe(nowUs: number): Reply {
    const { resting, args } = this;
    if (resting === undefined || args === undefined) return null;
    if (!resting.isFunction) throw new CommandError(this.text);
    return new MapReply([
      ['name', resting.run.name],
      ['command', args.words().map((word) => word.slice())],
      ['duration_ms', Math.floor((nowUs - this.startUs) / 1000)],
    ]);
  }
}

/** Whether it may change what no view would notice: the server, its users and functions, or rows as MIGRATE does. */
function isBeyondViews({ flags, access, systemRow }: CommandRow): boolean {
  return flags.includes('admin') || systemRow !== undefined || (access === 'none' && flags.includes('write'));
}

/** Whether it would have taken effect by the time that its EXEC has to start over: PUBLISH, UNWATCH. */
function actsAtOnce({ access, selectsDatabase }: CommandRow): boolean {
  return access === 'none' && selectsDatabase !== true;
}
