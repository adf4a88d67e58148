/** The commands that the event log records if they may have taken effect, and what it shows of them. */

import type { Args } from '../../commands/args.ts';
import { TOO_FEW_VOTERS } from '../../repl/topology/topology-register.ts';
import { hiddenWords } from './hidden-words.ts';

const MAX_WORDS = 24;
const MAX_WORD_BYTES = 128;

const COMMANDS_BY_KIND = {
  config: 'config|set config|rewrite config|resetstat acl|setuser acl|deluser acl|load kv.policy|set kv.policy|del',
  data: 'flushall flushdb swapdb kv.delprefix|start kv.delprefix|cancel ft.create ft.alter ft.dropindex function|load function|delete function|flush function|restore',
  member: 'cluster|meet cluster|forget kv.forgetcentre',
  move: 'kv.rebalance|apply kv.rebalance|pause kv.rebalance|resume kv.rebalance|cancel kv.rebalance|limit',
  repair: 'kv.repair|start kv.repair|pause kv.repair|resume kv.repair|cancel',
  link: 'replicaof slaveof kv.link|pause kv.link|resume kv.link|compare',
  node: 'client|pause client|unpause',
};

/** The kind of event, by the command's full name. */
export const EVENT_KINDS: ReadonlyMap<string, string> = new Map(
  Object.entries(COMMANDS_BY_KIND).flatMap(([kind, names]) => names.split(' ').map((name) => [name, kind] as const)),
);

/** Only the first words of these are shown, because rules and code may contain passwords. */
const SHOWN_WORDS: Readonly<Record<string, number>> = { 'acl|setuser': 3, 'function|load': 2, 'function|restore': 2 };

/** Whether a command that has failed with this error may still have changed something, wholly or in part. */
export function mayHaveTakenEffect(error: string): boolean {
  return error.startsWith('UNCERTAIN') || error.endsWith(TOO_FEW_VOTERS);
}

/** Returns a command as a short line without its secrets. */
export function eventText(name: string, args: Args): string {
  const shown = SHOWN_WORDS[name];
  const hidden = shown === undefined ? hiddenWords(args) : undefined;
  const words = name.toUpperCase().split('|');
  for (let i = words.length; i < Math.min(args.count, shown ?? MAX_WORDS); i++) {
    if (hidden?.has(i) === true) words.push('(redacted)');
    else words.push(args.length(i) > MAX_WORD_BYTES ? `(${args.length(i)} bytes)` : args.utf8(i) || '""');
  }
  return words.join(' ') + (words.length < args.count ? ' ...' : '');
}
