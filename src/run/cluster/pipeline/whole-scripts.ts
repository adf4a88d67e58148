/**
 * Recognises scripts that may query a whole database. Such a script cannot share a transaction with earlier commands,
 * because the query would not see their writes.
 */

import { latin1 } from '../../../util/bytes.ts';
import type { RowCommand } from '../row-handler.ts';

/**
 * The names of the commands on whole databases. A script is assumed to call such a command if the name appears in
 * quotes in the script's source, or is one of the script's arguments.
 */
const ASKS_WHOLE = /["'](?:keys|scan|clusterscan|slot-stats|dbsize|randomkey|kv\.range)["']/i;
const WHOLE: ReadonlySet<string> = new Set([
  'keys',
  'scan',
  'clusterscan',
  'slot-stats',
  'dbsize',
  'randomkey',
  'kv.range',
]);
const MAX_WHOLE = 11;

/** The most entries in `asksWhole`, which caches whether a script may call a command such as KEYS. */
const MAX_KNOWN = 1_000;

export class WholeScripts {
  private readonly bodyOf: (sha: string) => Uint8Array | undefined;
  private readonly asksWhole = new Map<string, boolean>();

  constructor(bodyOf: (sha: string) => Uint8Array | undefined) {
    this.bodyOf = bodyOf;
  }

  /** Also returns true if this node lacks the script's source. */
  mayAskWhole({ command, args }: RowCommand): boolean {
    for (let i = 2; i < args.count; i++)
      if (args.length(i) <= MAX_WHOLE && WHOLE.has(args.text(i).toLowerCase())) return true;
    if (command.runs === 'script') return ASKS_WHOLE.test(latin1(args.at(1)));
    const name = args.text(1).toLowerCase();
    const known = this.asksWhole.get(name);
    if (known !== undefined) return known;
    const body = this.bodyOf(name);
    if (body === undefined) return true;
    const asks = ASKS_WHOLE.test(latin1(body));
    if (this.asksWhole.size >= MAX_KNOWN) this.asksWhole.clear();
    this.asksWhole.set(name, asks);
    return asks;
  }
}
