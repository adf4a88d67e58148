/**
 * Decides whether a forwarded script is sent with its source or only by its SHA1. The first time, EVALSHA becomes EVAL,
 * since the receiving node may not have the script. After that only the SHA1 is sent, because sources can be large: job
 * queue libraries have scripts of 20 kB.
 *
 * A receiver that has lost a script fetches it from another node (script-exchange.ts). A receiver that runs an earlier
 * release answers NOSCRIPT instead (see `isMissing`).
 */

import type { MemberId } from '../cluster/member.ts';
import { Args } from '../commands/args.ts';
import { ErrorReply } from '../commands/reply.ts';
import type { ScriptCache } from '../dispatch/scripts/script-cache.ts';
import type { AnyCommand as Command } from '../dispatch/client.ts';
import type { RowCommand } from './row-handler.ts';
import { type Ran, Run } from '../dispatch/effects/run.ts';

/** Maps each command that takes a script's SHA1 to the command that takes its source. */
const BY_BODY: ReadonlyMap<string, string> = new Map([
  ['evalsha', 'eval'],
  ['evalsha_ro', 'eval_ro'],
]);

/** The most scripts that this node remembers having sent to one member. At the limit, it forgets all of them. */
const MAX_KNOWN = 1_000;

const NONE: ReadonlySet<string> = new Set();

export class SentScripts {
  private readonly scripts: Pick<ScriptCache, 'find'>;
  private readonly commands: { get(name: string): Command | undefined };
  /** The SHA1s of the scripts that each member has run for this node. */
  private readonly known = new Map<MemberId, Set<string>>();

  constructor(scripts: SentScripts['scripts'], commands: SentScripts['commands']) {
    this.scripts = scripts;
    this.commands = commands;
  }

  /** Returns the call with the script's source in place of its SHA1, if this node has the source. */
  whole(call: RowCommand): RowCommand {
    const { command, args, database } = call;
    const name = BY_BODY.get(command.name);
    const script = name === undefined ? undefined : this.scripts.find(args.text(1).toLowerCase());
    if (name === undefined || script === undefined) return call;
    const words = Args.ofList([name, script.body, ...args.from(2).words()]);
    return { command: this.commands.get(name) as Command, args: words, database };
  }

  /**
   * Returns a function that gives the calls to send to a member in one message. If the member may lack a script, the first call of that script carries its
   * source.
   */
  senderTo(member: MemberId): (calls: readonly RowCommand[]) => RowCommand[] {
    const known = this.known.get(member) ?? NONE;
    const sent = new Set<string>();
    return (calls) =>
      calls.map((call) => {
        const name = nameOf(call);
        if (name === undefined || sent.has(name) || known.has(name)) return call;
        sent.add(name);
        return this.whole(call);
      });
  }

  /**
   * Records that the member now has the scripts of these calls, unless the transaction failed or a script got NOSCRIPT.
   */
  ran(member: MemberId, calls: readonly RowCommand[], ran: Ran): void {
    if (ran instanceof Run || ran.some(isNoScript)) return;
    for (const call of calls) {
      const name = nameOf(call);
      if (name === undefined) continue;
      const known = this.known.get(member);
      if (known === undefined || known.size >= MAX_KNOWN) this.known.set(member, new Set([name]));
      else known.add(name);
    }
  }

  /** Returns true if the member lacks a script that it was thought to have. The caller must then resend the calls. */
  isMissing(member: MemberId, ran: Ran): boolean {
    if (ran instanceof Run || !ran.some(isNoScript)) return false;
    return this.known.delete(member);
  }
}

/** Returns the script's SHA1 if the command is EVALSHA or EVALSHA_RO, else undefined. */
function nameOf({ command, args }: RowCommand): string | undefined {
  return BY_BODY.has(command.name) ? args.text(1).toLowerCase() : undefined;
}

function isNoScript({ reply }: Run): boolean {
  return reply instanceof ErrorReply && reply.message.startsWith('NOSCRIPT');
}
