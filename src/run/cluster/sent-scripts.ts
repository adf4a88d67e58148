/**
 * Scripts on their way to other nodes. EVALSHA becomes EVAL, since the other node may not know the script; but a node that has
 * run it for this one is sent only its name from then on: libraries for job queues have scripts of 20 kB.
 *
 * A node that has forgotten a script fetches it (script-exchange.ts). An older version answers NOSCRIPT instead: see `isMissing`.
 */

import type { MemberId } from '../../cluster/member.ts';
import { Args } from '../../commands/args.ts';
import { ErrorReply, type Reply } from '../../commands/reply.ts';
import type { ScriptCache } from '../scripts/script-cache.ts';
import type { AnyCommand as Command } from '../client.ts';
import type { RowCommand } from './row-handler.ts';

/** Commands that name a script by its digest, and those that contain it. */
const BY_BODY: ReadonlyMap<string, string> = new Map([
  ['evalsha', 'eval'],
  ['evalsha_ro', 'eval_ro'],
]);

/** Scripts of which is remembered that another node has them; beyond that all are forgotten. */
const MAX_KNOWN = 1_000;

const NONE: ReadonlySet<string> = new Set();

export class SentScripts {
  private readonly scripts: Pick<ScriptCache, 'find'>;
  private readonly commands: { get(name: string): Command | undefined };
  /** The names of scripts that members have run for this node. */
  private readonly known = new Map<MemberId, Set<string>>();

  constructor(scripts: SentScripts['scripts'], commands: SentScripts['commands']) {
    this.scripts = scripts;
    this.commands = commands;
  }

  /** The call with its script in place of the name. */
  whole(call: RowCommand): RowCommand {
    const { command, args, database } = call;
    const name = BY_BODY.get(command.name);
    const script = name === undefined ? undefined : this.scripts.find(args.text(1).toLowerCase());
    if (name === undefined || script === undefined) return call;
    const words = Args.ofList([name, script.body, ...args.from(2).words()]);
    return { command: this.commands.get(name) as Command, args: words, database };
  }

  /** Calls as they are sent to a member: each script once, unless the member knows it. */
  callsFor(member: MemberId, calls: readonly RowCommand[]): RowCommand[] {
    const known = this.known.get(member) ?? NONE;
    const sent = new Set<string>();
    return calls.map((call) => {
      const name = nameOf(call);
      if (name === undefined || sent.has(name) || known.has(name)) return call;
      sent.add(name);
      return this.whole(call);
    });
  }

  /** The member has run these calls, with this reply. */
  ran(member: MemberId, calls: readonly RowCommand[], reply: Reply): void {
    if (!Array.isArray(reply) || reply.some(isNoScript)) return;
    for (const call of calls) {
      const name = nameOf(call);
      if (name === undefined) continue;
      const known = this.known.get(member);
      if (known === undefined || known.size >= MAX_KNOWN) this.known.set(member, new Set([name]));
      else known.add(name);
    }
  }

  /** Whether the reply says that the member lacks a script of which it was sent the name: then it is sent whole again. */
  isMissing(member: MemberId, reply: Reply): boolean {
    if (!Array.isArray(reply) || !reply.some(isNoScript)) return false;
    return this.known.delete(member);
  }
}

/** The digest by which a command names its script; undefined: it does not. */
function nameOf({ command, args }: RowCommand): string | undefined {
  return BY_BODY.has(command.name) ? args.text(1).toLowerCase() : undefined;
}

function isNoScript(reply: Reply): boolean {
  return reply instanceof ErrorReply && reply.message.startsWith('NOSCRIPT');
}
