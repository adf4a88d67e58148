/**
 * The script that has run for longer than `busy-reply-threshold`. It pauses now and then, so that the node can serve
 * SCRIPT KILL; until it is over other clients are told `BUSY`, except for commands with the flag `allow_busy`.
 *
 * ```
 * handler throws Resting ─▶ begin ─▶ the turn ends ─▶ the handler goes on ─▶ Resting … ─▶ its reply ─▶ end
 *                                        └─ SCRIPT KILL, FUNCTION KILL, the end of the node
 * ```
 *
 * A script that has missed block after block on disk pauses where it misses the next one, since it might never finish
 * if it started over each time. Before the threshold others wait for it; after that they are told `BUSY`.
 *
 * All this is for rows of this node alone. Nobody sees what the script stages before its commit, so readers need no
 * barrier; writers check `isOn` with no `await` between that and their write.
 *
 * Invariant: only one script at a time is between `begin` and `end`, since no other command of a client runs then.
 */

import type { View } from '../../repl/rows/view.ts';
import type { Args } from '../../commands/args.ts';
import type { CommandRow } from '../../commands/command.ts';
import { CommandError } from '../../commands/errors.ts';
import type { Resting } from './lua-host.ts';
import { ErrorReply, MapReply, OK, type Reply } from '../../commands/reply.ts';

const BUSY_SCRIPT = 'BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.';
const BUSY_FUNCTION = 'BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.';
const NOT_BUSY = 'NOTBUSY No scripts in execution right now.';
const ENDED_WITH_NODE = 'ERR the server shuts down; nothing that the script has written stays';
const UNKILLABLE =
  'UNKILLABLE Sorry the script already executed write commands against the dataset. ' +
  'You can either wait the script termination or kill the server in a hard way using the SHUTDOWN NOSAVE command.';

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
  /** The node ends: the script must end too, whatever it has written. */
  private isAbandoned = false;
  private waiters: (() => void)[] = [];
  private readonly limitMs: () => number;

  /** `limitMs`: `busy-reply-threshold`. */
  constructor(limitMs: () => number) {
    this.limitMs = limitMs;
  }

  get isOn(): boolean {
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

  /** It is over. */
  end(): void {
    this.resting = undefined;
    this.restingView = undefined;
    this.args = undefined;
    this.wake();
  }

  /** Those who wait look again: it is over, or has reached the threshold. */
  wake(): void {
    const { waiters } = this;
    this.waiters = [];
    for (const goOn of waiters) goOn();
  }

  /** Settles at the next `wake`. Whoever goes on asks `isOn` again, since one that waited before it may have begun a script. */
  whenWoken(): Promise<void> {
    return new Promise((resolve) => this.waiters.push(resolve));
  }

  /** The error that other clients get meanwhile. Requires: isOn. */
  get text(): string {
    return this.resting?.isFunction === true ? BUSY_FUNCTION : BUSY_SCRIPT;
  }

  refusal(command: CommandRow, nowUs: number): ErrorReply | undefined {
    return this.isTold(nowUs) && !command.flags.includes('allow_busy') ? new ErrorReply(this.text) : undefined;
  }

  /** A promise if the command cannot run beside the script; undefined: it need not wait. */
  delay(command: CommandRow): Promise<void> | undefined {
    return this.isOn && !command.flags.includes('allow_busy') ? this.whenWoken() : undefined;
  }

  /** Whether it has run for so long that clients get the error. */
  isTold(nowUs: number): boolean {
    const limitMs = this.limitMs();
    return this.isOn && limitMs > 0 && nowUs - this.startUs >= limitMs * 1000;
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
    this.isAbandoned = true;
  }

  /** To be called before a script is resumed. Throws `CommandError` if it must end. */
  checkGoOn(): void {
    if (this.isAbandoned) throw new CommandError(ENDED_WITH_NODE);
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
