/**
 * A user of the ACL: whether it may log in, and what it may do (redis.io, "Access Control List"). It has root
 * permissions and any number of selectors: a command is allowed if one of them allows it with all its keys and
 * channels.
 *
 * Rules are applied one after another, in the syntax of ACL SETUSER; `describe` returns rules that make the same
 * user. Command rules are shown in the order in which they were given, without redundant ones; Redis 7.0 computes a
 * list of its own.
 */

import { latin1 } from '../../util/bytes.ts';
import type { Args } from '../../commands/args.ts';
import { CATEGORIES, categoriesOf } from '../../commands/categories.ts';
import type { Command } from '../../commands/command.ts';
import { CommandError } from '../../commands/errors.ts';
import { globMatches } from '../../util/glob.ts';
import { keyFlagsOfCall } from '../../commands/key-flags.ts';
import { ABSENT_COMMANDS } from '../absent-commands.ts';
import { passwordHash } from './password-hash.ts';
import { keyIndexes } from '../../commands/table.ts';

/** The permission that a user lacks. */
export interface Denial {
  readonly reason: 'command' | 'key' | 'channel';
  /** Name of the command, key or channel. */
  readonly object: string;
}

interface KeyPattern {
  readonly pattern: Uint8Array;
  readonly reads: boolean;
  readonly writes: boolean;
}

/** Every command by its full name, subcommands as `config|get`. */
export type CommandNames = ReadonlyMap<string, Command<never>>;

const ALL = Buffer.from('*');

/**
 * Where each channel command names its channels; `literal`: patterns must be among the user's own, letter by letter.
 */
const CHANNEL_WORDS: Readonly<Record<string, { readonly last: number; readonly literal: boolean }>> = {
  subscribe: { last: -1, literal: false },
  ssubscribe: { last: -1, literal: false },
  psubscribe: { last: -1, literal: true },
  publish: { last: 1, literal: false },
  spublish: { last: 1, literal: false },
};

class Permissions {
  /**
   * The full names of the allowed commands, and of commands with a first argument (`select|0`). Undefined allows
   * everything.
   */
  private allowed: Set<string> | undefined = new Set();
  /** Command rules in the order given since the last `+@all` or `-@all`; redundant ones are left out. */
  private rules: string[] = [];
  private beganWithAll = false;
  private keys: KeyPattern[] = [];
  private channels: Uint8Array[];
  /** The patterns in `keys` and `channels`, to find duplicates without a search. */
  private readonly keyWords = new Set<string>();
  private readonly channelWords = new Set<string>();

  constructor(hasAllChannels: boolean) {
    this.channels = hasAllChannels ? [ALL] : [];
  }

  /** Whether everything is allowed, with every key and channel. */
  get isEverything(): boolean {
    return this.allowed === undefined && this.hasAllKeys && this.hasAllChannels;
  }

  /** The pattern for everything replaces all others, so it is the first. */
  private get hasAllKeys(): boolean {
    const [first] = this.keys;
    return first !== undefined && first.reads && first.writes && isAll(first.pattern);
  }

  private get writesAll(): boolean {
    return this.keys.some(({ pattern, writes }) => writes && isAll(pattern));
  }

  private get hasAllChannels(): boolean {
    const [first] = this.channels;
    return first !== undefined && isAll(first);
  }

  /** Whether the command is allowed and may read every key. */
  readsAll(name: string): boolean {
    if (this.allowed !== undefined && !this.allowed.has(name)) return false;
    return this.keys.some(({ pattern, reads }) => reads && isAll(pattern));
  }

  /** Whether the command is allowed and may read this key. Without a name, only the key patterns count. */
  readsKey(name: string | undefined, key: Uint8Array): boolean {
    if (name !== undefined && this.allowed !== undefined && !this.allowed.has(name)) return false;
    return this.keys.some(({ pattern, reads }) => reads && globMatches(pattern, key));
  }

  /** Whether the command is allowed and may read, or also write, every key that begins with the prefix. */
  coversPrefix(name: string, prefix: Uint8Array, writes: boolean): boolean {
    if (this.allowed !== undefined && !this.allowed.has(name)) return false;
    return this.keys.some((each) => each.reads && (each.writes || !writes) && matchesAllWith(each.pattern, prefix));
  }

  /** Applies one rule. Returns false if it is not about permissions. Throws `CommandError` for an invalid one. */
  apply(rule: string, names: CommandNames): boolean {
    const lower = rule.toLowerCase();
    if (lower === 'allkeys') this.addKey('*', true, true);
    else if (lower === 'resetkeys') this.keys = [];
    else if (lower === 'allchannels') this.channels = [ALL];
    else if (lower === 'resetchannels') this.channels = [];
    else if (lower === 'allcommands' || lower === '+@all') this.allowAll();
    else if (lower === 'nocommands' || lower === '-@all') this.denyAll();
    else if (rule.startsWith('~')) this.addKey(rule.slice(1), true, true);
    else if (rule.startsWith('%')) this.addTypedKey(rule);
    else if (rule.startsWith('&')) this.addChannel(rule.slice(1));
    else if (rule.startsWith('+') || rule.startsWith('-')) this.applyCommand(lower, names);
    else return false;
    return true;
  }

  private allowAll(): void {
    this.allowed = undefined;
    this.beganWithAll = true;
    this.rules = [];
  }

  private denyAll(): void {
    this.allowed = new Set();
    this.beganWithAll = false;
    this.rules = [];
  }

  private addKey(text: string, reads: boolean, writes: boolean): void {
    checkPattern(text);
    if (this.hasAllKeys && text !== '*') {
      throw new CommandError(
        "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. Try 'resetkeys' to start with an empty list of patterns",
      );
    }
    const pattern = Buffer.from(text, 'latin1');
    if (reads && writes && text === '*') this.keys = [];
    if (this.keys.length === 0) this.keyWords.clear();
    const key = { pattern, reads, writes };
    if (!this.keyWords.has(keyWord(key))) this.keys.push(key);
    this.keyWords.add(keyWord(key));
  }

  private addTypedKey(rule: string): void {
    const match = /^%([RWrw]+)~(.*)$/s.exec(rule);
    if (match === null) throw new CommandError('Syntax error');
    const kinds = (match[1] as string).toUpperCase();
    this.addKey(match[2] as string, kinds.includes('R'), kinds.includes('W'));
  }

  private addChannel(text: string): void {
    checkPattern(text);
    if (this.hasAllChannels && text !== '*') {
      throw new CommandError(
        "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. Try 'resetchannels' to start with an empty list of channels",
      );
    }
    const pattern = Buffer.from(text, 'latin1');
    if (text === '*') this.channels = [];
    if (this.channels.length === 0) this.channelWords.clear();
    if (!this.channelWords.has(text)) this.channels.push(pattern);
    this.channelWords.add(text);
  }

  private applyCommand(rule: string, names: CommandNames): void {
    const opposite = (rule.startsWith('+') ? '-' : '+') + rule.slice(1);
    let rules = [...this.rules.filter((each) => each !== rule && each !== opposite), rule];
    const allowed = this.allowedBy(rules, names);
    for (const each of rules) {
      // Of no effect now, but a later version may have the command.
      if (ABSENT_COMMANDS.has(each.slice(1)) && !names.has(each.slice(1))) continue;
      const fewer = rules.filter((other) => other !== each);
      if (isSameSet(this.allowedBy(fewer, names), allowed)) rules = fewer;
    }
    this.rules = rules;
    this.allowed = this.beganWithAll && rules.length === 0 ? undefined : allowed;
  }

  /** The commands that these rules, applied in order, allow. Throws `CommandError`. */
  private allowedBy(rules: readonly string[], names: CommandNames): Set<string> {
    const allowed = new Set(this.beganWithAll ? names.keys() : []);
    const calls = new Set<string>();
    for (const rule of rules) {
      const isAdded = rule.startsWith('+');
      const word = rule.slice(1);
      if (isAdded && isCall(word, names)) {
        calls.add(word);
        continue;
      }
      for (const name of namesOf(word, names)) {
        if (isAdded) allowed.add(name);
        else allowed.delete(name);
        for (const call of calls) if (commandOfCall(call) === name) calls.delete(call);
      }
    }
    for (const call of calls) if (!allowed.has(commandOfCall(call))) allowed.add(call);
    return allowed;
  }

  /** The command rules as text. */
  get commandText(): string {
    return [this.beganWithAll ? '+@all' : '-@all', ...this.rules].join(' ');
  }

  get keyText(): string {
    return this.keys.map(keyWord).join(' ');
  }

  get channelText(): string {
    return this.channels.map((each) => `&${latin1(each)}`).join(' ');
  }

  /** All permissions as rules. */
  describe(): string {
    const channels = this.hasAllChannels ? '&*' : `resetchannels ${this.channelText}`.trim();
    return [this.keyText, channels, this.commandText].filter((word) => word !== '').join(' ');
  }

  /** Why a call is not allowed. Returns undefined if it is. `limitsKeyspace`: key patterns also limit FLUSHALL. */
  denial(name: string, command: Command<never>, args: Args, limitsKeyspace: boolean): Denial | undefined {
    // HELLO and AUTH, which are possible before any password, cannot be refused to anybody.
    const isAllowed = this.allowed === undefined || this.allowed.has(name) || command.flags.includes('no_auth');
    if (!isAllowed && !this.allowsCall(name, args)) return { reason: 'command', object: name };
    if (limitsKeyspace && command.changesAllKeys === true && !this.writesAll) return { reason: 'key', object: '*' };
    return this.keyDenial(name, command, args) ?? this.channelDenial(command.name, args);
  }

  /** Whether a command that is not allowed is so with this first argument. */
  private allowsCall(name: string, args: Args): boolean {
    return args.count > 1 && this.allowed?.has(`${name}|${args.text(1).toLowerCase()}`) === true;
  }

  private keyDenial(name: string, command: Command<never>, args: Args): Denial | undefined {
    if (this.hasAllKeys) return undefined;
    const prefixAt = command.changesPrefixAt;
    if (
      prefixAt !== undefined &&
      !this.keys.some((each) => each.writes && matchesAllWith(each.pattern, args.at(prefixAt)))
    )
      return { reason: 'key', object: `${args.text(prefixAt)}*` };
    for (const [position, i] of keyIndexes(command, args).entries()) {
      const flags = keyFlagsOfCall(command, args, position);
      if (flags.includes('not_key')) continue;
      const reads = flags.includes('access') || command.showsValues === true;
      const writes = flags.some((flag) => CHANGES.has(flag));
      const key = args.at(i);
      const isAllowed = this.keys.some(
        (each) => (each.reads || !reads) && (each.writes || !writes) && globMatches(each.pattern, key),
      );
      if (!isAllowed) return { reason: 'key', object: args.text(i) };
    }
    return undefined;
  }

  private channelDenial(name: string, args: Args): Denial | undefined {
    const words = CHANNEL_WORDS[name];
    if (words === undefined) return undefined;
    const last = words.last < 0 ? args.count - 1 : words.last;
    for (let i = 1; i <= last; i++) {
      if (!this.hasChannel(args.at(i), words.literal)) return { reason: 'channel', object: args.text(i) };
    }
    return undefined;
  }

  hasChannel(channel: Uint8Array, isPattern: boolean): boolean {
    return this.channels.some(
      (each) => isAll(each) || (isPattern ? Buffer.compare(each, channel) === 0 : globMatches(each, channel)),
    );
  }
}

/** Flags of a key that need the permission to write. */
const CHANGES: ReadonlySet<string> = new Set(['insert', 'update', 'delete']);

/** Throws `CommandError`. */
function checkPattern(text: string): void {
  if (/[ \t-\r\0]/.test(text)) throw new CommandError('Syntax error');
}

function isAll(pattern: Uint8Array): boolean {
  return pattern.length === 1 && pattern[0] === 0x2a;
}

/** Whether the pattern matches every key with this prefix. It may deny that for an unusual pattern that does. */
function matchesAllWith(pattern: Uint8Array, prefix: Uint8Array): boolean {
  // The last character must be a star that is neither escaped nor in a class. It then matches any continuation.
  const endsOpen = /^(?:[^\\[]|\\.|\[[^\\\]]+\])*\*$/s.test(latin1(pattern));
  return isAll(pattern) || (endsOpen && globMatches(pattern, prefix));
}

function keyWord({ pattern, reads, writes }: KeyPattern): string {
  const text = latin1(pattern);
  if (reads && writes) return `~${text}`;
  return `%${reads ? 'R' : ''}${writes ? 'W' : ''}~${text}`;
}

function isSameSet(a: ReadonlySet<string>, b: ReadonlySet<string>): boolean {
  return a.size === b.size && [...a].every((each) => b.has(each));
}

/** Whether a rule, without its sign, allows a command with a first argument (`select|0`), rather than a subcommand. */
function isCall(word: string, names: CommandNames): boolean {
  const [name, , more] = word.split('|');
  const command = word.includes('|') && more === undefined ? names.get(name as string) : undefined;
  return command !== undefined && command.subcommands === undefined;
}

function commandOfCall(call: string): string {
  return call.slice(0, call.indexOf('|'));
}

/** Caches the full command names that each rule expands to, per command table. */
const found = new WeakMap<CommandNames, Map<string, readonly string[]>>();

/** The full names that a rule, without its sign, expands to. Throws `CommandError`. */
function namesOf(word: string, names: CommandNames): readonly string[] {
  let known = found.get(names);
  if (known === undefined) found.set(names, (known = new Map()));
  let wanted = known.get(word);
  if (wanted === undefined) known.set(word, (wanted = lookUpNames(word, names)));
  return wanted;
}

function lookUpNames(word: string, names: CommandNames): string[] {
  const unknown = new CommandError('Unknown command or category name in ACL');
  if (word.startsWith('@')) {
    const category = word.slice(1);
    if (!CATEGORIES.includes(category)) throw unknown;
    return [...names].filter(([, command]) => categoriesOf(command).includes(category)).map(([name]) => name);
  }
  if (!names.has(word) && !ABSENT_COMMANDS.has(word)) throw unknown;
  // A container command includes all its subcommands.
  return [...names.keys()].filter((name) => name === word || name.startsWith(`${word}|`));
}

export class AclUser {
  readonly name: string;
  private readonly hasAllChannels: boolean;
  isOn = false;
  isOpen = false;
  /** Shown as it was set, without effect: payloads of RESTORE are always checked. Empty: not set. */
  sanitizing: '' | 'sanitize-payload' | 'skip-sanitize-payload' = '';
  readonly passwords = new Set<string>();
  /** Only of `default`: its passwords are those here, not the option `requirepass`. */
  hasOwnPassword = false;
  root: Permissions;
  selectors: Permissions[] = [];

  /** `hasAllChannels`: the option `acl-pubsub-default`, for a new user and after `reset`. */
  constructor(name: string, hasAllChannels = false) {
    this.name = name;
    this.hasAllChannels = hasAllChannels;
    this.root = new Permissions(hasAllChannels);
  }

  /** Applies one argument of ACL SETUSER. Throws `CommandError` if it is invalid. */
  apply(rule: string, names: CommandNames): void {
    const lower = rule.toLowerCase();
    // Valkey shows the latter with each user that may select every database, as all may here.
    if (rule === '' || lower === 'alldbs') return;
    if (lower === 'resetdbs' || lower.startsWith('db=')) throw new CommandError('per-database rules are not supported');
    if (lower === 'on' || lower === 'off') this.isOn = lower === 'on';
    else if (lower === 'nopass') {
      this.isOpen = true;
      this.passwords.clear();
    } else if (lower === 'resetpass') {
      this.isOpen = false;
      this.passwords.clear();
    } else if (lower === 'reset') this.reset();
    else if (lower === 'clearselectors') this.selectors = [];
    else if (lower === 'sanitize-payload' || lower === 'skip-sanitize-payload') this.sanitizing = lower;
    else if (rule.startsWith('(') && rule.endsWith(')')) this.addSelector(rule.slice(1, -1), names);
    else if (/^[><#!]/.test(rule)) this.applyPassword(rule);
    else if (!this.root.apply(rule, names)) throw new CommandError('Syntax error');
  }

  private reset(): void {
    this.isOn = false;
    this.isOpen = false;
    this.sanitizing = 'sanitize-payload';
    this.passwords.clear();
    this.root = new Permissions(this.hasAllChannels);
    this.selectors = [];
  }

  private addSelector(text: string, names: CommandNames): void {
    const selector = new Permissions(this.hasAllChannels);
    for (const word of text.split(' ').filter((each) => each !== '')) {
      if (!selector.apply(word, names)) throw new CommandError('Syntax error');
    }
    this.selectors.push(selector);
  }

  private applyPassword(rule: string): void {
    const sign = rule[0];
    const text = rule.slice(1);
    const isHash = sign === '#' || sign === '!';
    if (isHash && !/^[0-9a-f]{64}$/.test(text)) {
      throw new CommandError(
        'The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters',
      );
    }
    const hash = isHash ? text : passwordHash(Buffer.from(text, 'latin1'));
    if (sign === '>' || sign === '#') {
      this.passwords.add(hash);
      this.isOpen = false;
    } else if (!this.passwords.delete(hash)) {
      throw new CommandError('The password you are trying to remove from the user does not exist');
    }
  }

  get isEverything(): boolean {
    return this.root.isEverything;
  }

  /**
   * Returns why a call is not allowed, or undefined if it is. With several selectors, the reason comes from the one
   * that got furthest.
   */
  denial(name: string, command: Command<never>, args: Args, limitsKeyspace: boolean): Denial | undefined {
    let worst = this.root.denial(name, command, args, limitsKeyspace);
    for (const selector of this.selectors) {
      if (worst === undefined) return undefined;
      const denial = selector.denial(name, command, args, limitsKeyspace);
      if (denial === undefined) return undefined;
      if (worst.reason === 'command') worst = denial;
    }
    return worst;
  }

  /** Whether a command, by its full name, may show this user the values of all keys. */
  readsAll(name: string): boolean {
    return this.root.readsAll(name) || this.selectors.some((selector) => selector.readsAll(name));
  }

  /** Whether a command, by its full name, may show this key to this user. */
  readsKey(name: string | undefined, key: Uint8Array): boolean {
    return this.root.readsKey(name, key) || this.selectors.some((selector) => selector.readsKey(name, key));
  }

  /** Whether a command may read, or also write, every key that begins with the prefix. */
  coversPrefix(name: string, prefix: Uint8Array, writes: boolean): boolean {
    return [this.root, ...this.selectors].some((each) => each.coversPrefix(name, prefix, writes));
  }

  /** Whether this user may stay subscribed to a channel, or to a pattern of channels. */
  hasChannel(channel: Uint8Array, isPattern: boolean): boolean {
    return [this.root, ...this.selectors].some((each) => each.hasChannel(channel, isPattern));
  }

  /** As ACL LIST shows it, without `user` and the name. */
  describe(): string {
    const words = [this.isOn ? 'on' : 'off'];
    if (this.isOpen) words.push('nopass');
    if (this.sanitizing !== '') words.push(this.sanitizing);
    for (const hash of this.passwords) words.push(`#${hash}`);
    words.push(this.root.describe());
    for (const selector of this.selectors) words.push(`(${selector.describe()})`);
    return words.join(' ');
  }
}

/**
 * Joins the arguments of each selector in parentheses, which may arrive in several, into one. Throws `CommandError`.
 */
export function joinSelectors(words: readonly string[]): string[] {
  const joined: string[] = [];
  let open: string | undefined;
  let first = '';
  for (const word of words) {
    if (open !== undefined) open += ` ${word}`;
    else if (word.startsWith('(')) open = first = word;
    else {
      joined.push(word);
      continue;
    }
    if (!open.endsWith(')')) continue;
    joined.push(open);
    open = undefined;
  }
  if (open !== undefined) throw new CommandError(`ERR Unmatched parenthesis in acl selector starting at '${first}'.`);
  return joined;
}
