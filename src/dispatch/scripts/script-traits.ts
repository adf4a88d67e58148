/**
 * Guesses from its source what a script or function will do, which decides its path in a cluster. A script is assumed to
 * call a command if the name appears in quotes in its source, or is one of its arguments.
 */

import { isWrite } from '../../commands/command.ts';
import { latin1 } from '../../util/bytes.ts';
import type { AnyCommand, QueuedCommand } from '../client.ts';

/** `ASKS_WHOLE` stands for a query of a whole database, which would not see earlier writes of the same transaction. */
export const trait = { WRITES: 1, PUBLISHES: 2, ASKS_WHOLE: 4 } as const;
const ALL_TRAITS = trait.WRITES | trait.PUBLISHES | trait.ASKS_WHOLE;

const WHOLE = ['keys', 'scan', 'clusterscan', 'slot-stats', 'dbsize', 'randomkey', 'kv.range'];
const NAMED: ReadonlyMap<string, number> = new Map<string, number>([
  ...WHOLE.map((name) => [name, trait.ASKS_WHOLE] as const),
  ['publish', trait.PUBLISHES],
  ['spublish', trait.PUBLISHES],
]);
const MAX_NAMED_LENGTH = 11;

const QUOTED_WORD = /(?<=["'])[\w.-]{2,32}(?=["'])/g;

/** The most bytes of sources of EVAL whose traits are remembered. */
const MAX_SENT_BYTES = 4 << 20;

export interface ScriptTraitsDeps {
  commandOf(name: string): AnyCommand | undefined;
  /** Returns the source of a script by its SHA1, or that of a function's library. */
  sourceOf(kind: 'digest' | 'function', name: string): Uint8Array | undefined;
}

interface Known {
  traits: number;
}

export class ScriptTraits {
  private readonly deps: ScriptTraitsDeps;
  private readonly stored = new WeakMap<Uint8Array, Known>();
  private readonly sent = new Map<string, Known>();
  private sentBytes = 0;

  constructor(deps: ScriptTraitsDeps) {
    this.deps = deps;
  }

  /** Returns a mask of `trait`. A script whose source this node lacks has them all. */
  of(call: QueuedCommand): number {
    const { args } = call;
    let { traits } = this.knownOf(call);
    for (let i = 3; i < args.count; i++)
      if (args.length(i) <= MAX_NAMED_LENGTH) traits |= NAMED.get(args.text(i).toLowerCase()) ?? 0;
    return traits;
  }

  /** A wrong guess costs only time: a script that writes after all runs again, and `noteWriter` corrects the guess. */
  seemsToRead(call: QueuedCommand): boolean {
    return (this.knownOf(call).traits & (trait.WRITES | trait.PUBLISHES)) === 0;
  }

  noteWriter(call: QueuedCommand): void {
    this.knownOf(call).traits |= trait.WRITES;
  }

  private knownOf({ command: { runs }, args }: QueuedCommand): Known {
    if (runs !== 'digest' && runs !== 'function') return this.ofSent(latin1(args.at(1)));
    const source = this.deps.sourceOf(runs, args.text(1).toLowerCase());
    if (source === undefined) return { traits: ALL_TRAITS };
    let known = this.stored.get(source);
    if (known === undefined) this.stored.set(source, (known = this.scan(latin1(source))));
    return known;
  }

  private ofSent(source: string): Known {
    let known = this.sent.get(source);
    if (known !== undefined) return known;
    if (this.sentBytes > MAX_SENT_BYTES) {
      this.sent.clear();
      this.sentBytes = 0;
    }
    this.sentBytes += source.length;
    this.sent.set(source, (known = this.scan(source)));
    return known;
  }

  private scan(source: string): Known {
    let traits = 0;
    for (const [word] of source.matchAll(QUOTED_WORD)) {
      const name = word.toLowerCase();
      const command = this.deps.commandOf(name);
      const writes = command !== undefined && (command.subcommands ?? [command]).some(isWrite);
      traits |= (NAMED.get(name) ?? 0) | (writes ? trait.WRITES : 0);
    }
    return { traits };
  }
}
