/**
 * The configuration of a node: the values of all options, where they came from, and how they change while it runs.
 *
 * Invariants: every value was accepted by its option's `parse`; a CONFIG SET changes all of its options or none; code
 * that keeps a copy of a value learns of changes through `onChange`.
 */

import type { Disk } from '../env/env.ts';
import { cautionsOf } from './cautions.ts';
import {
  ConfigError,
  type ConfigProblem,
  type Directive,
  directivesOfArguments,
  included,
  quoteWord,
  readConfigFile,
  readLines,
  replaceFile,
} from './config-file.ts';
import { oddCharacter, unknownDirective } from './mistake-hints.ts';
import { type NoEffect, noEffectWarnings, places } from './no-effect.ts';
import { type Option, OptionError, parseGiven } from './option.ts';
import { type OptionName, options, type OptionValue, type Values } from './option-table.ts';
import { ALIASES, isShownByName, redisOptions } from './redis-options.ts';
import { rewriteText } from './rewrite.ts';
import { insteadOf, STATEMENT_NAMES, Statements, type UserLine } from './statements.ts';
import { globMatchesText } from '../util/glob.ts';

export { ConfigError } from './config-file.ts';

/** A failed CONFIG SET; the message is the reply, with Redis's text. */
export class ConfigSetError extends Error {
  override readonly name = 'ConfigSetError';
}

/** A listener may refuse a new value by throwing `OptionError`; then the whole CONFIG SET is undone. */
export type ChangeListener<T> = (value: T) => void | Promise<void>;

const ALL: ReadonlyMap<string, Option<unknown>> = new Map<string, Option<unknown>>(
  Object.entries({ ...redisOptions, ...options } as Readonly<Record<string, Option<unknown>>>),
);

const ALL_NAMES: readonly string[] = [...ALL.keys(), ...Object.keys(ALIASES), ...STATEMENT_NAMES];

/** Options that need `enable-protected-configs` to be changed at runtime; that is fixed at the start here. */
export const PROTECTED = new Set(['dir', 'dbfilename']);

/** Directives whose values no error and no log shows. */
const SECRET = new Set([
  'requirepass',
  'requirepass-previous',
  'masterauth',
  'cluster-secret',
  'cluster-secret-previous',
  'link-secret',
  'link-secret-previous',
  'user',
  'tls-key-file-pass',
  'tls-client-key-file-pass',
]);

/** What a configuration was made from, as plain data. */
export interface ConfigSource {
  readonly path: string | undefined;
  readonly directives: readonly Directive[];
}

export class Config {
  readonly source: ConfigSource;
  /** Path of the configuration file, if there is one. */
  readonly path: string | undefined;
  /** Warnings about accepted directives, for the log. */
  readonly warnings: readonly string[];
  /** `rename-command`: maps a command to its new name, in lower case. An empty name disables the command. */
  readonly renamedCommands: ReadonlyMap<string, string>;
  /** The `user` lines. */
  readonly userLines: readonly UserLine[];
  private readonly current = new Map<string, unknown>();
  private readonly derived = new Map<string, unknown>();
  private readonly narrowed = new Map<string, (value: never) => unknown>();
  private frozen: readonly string[] = [];
  private readonly listeners = new Map<string, ChangeListener<unknown>[]>();

  private constructor(path: string | undefined, directives: readonly Directive[], problems: ConfigProblem[]) {
    this.source = { path, directives };
    this.path = path;
    for (const [name, option] of ALL) this.current.set(name, option.initial);
    const reading: Reading = {
      seen: new Set<string>(),
      problems,
      warnings: [],
      commented: [],
      noEffect: [],
      statements: new Statements(),
    };
    // Whether some options take effect depends on `eviction`, wherever it stands.
    const isSwitch = ({ name }: Directive): number => Number(name === 'eviction');
    for (const directive of directives.toSorted((a, b) => isSwitch(b) - isSwitch(a))) this.apply(directive, reading);
    this.renamedCommands = reading.statements.renamed;
    this.userLines = reading.statements.users;
    if (problems.length > 0) throw new ConfigError(problems);
    const cautions = path === undefined ? [] : cautionsOf(this, (name) => reading.seen.has(name));
    if (reading.commented.length > 0) {
      reading.warnings.push(
        `${places(reading.commented)}: the text after # is treated as a comment; Redis would reject this line`,
      );
    }
    this.warnings = [...reading.warnings, ...cautions, ...noEffectWarnings(reading.noEffect)];
  }

  /**
   * Reads the file, then the `--directive word …` arguments, which take precedence. Throws `ConfigError` with all
   * errors.
   */
  static load(disk: Disk, options: { path?: string | undefined; args?: readonly string[] }): Config {
    const problems: ConfigProblem[] = [];
    const directives = options.path === undefined ? [] : readConfigFile(disk, options.path, problems);
    const flags = directivesOfArguments(options.args ?? [], problems).flatMap((flag) =>
      flag.name === 'include' ? included(disk, { at: flag.place, words: flag.words, depth: 0 }, problems) : [flag],
    );
    const replaced = new Set(flags.map((flag) => optionOf(flag.name)?.name));
    // A flag replaces the lines of an option in the file; only flags of the same name add up. Users and renamed commands of
    // the file stay.
    const fromFile = directives.filter((directive) => {
      const name = optionOf(directive.name)?.name;
      return name === undefined || !replaced.has(name);
    });
    return new Config(options.path, [...fromFile, ...flags], problems);
  }

  /** Makes a configuration again, without the changes since it was loaded. */
  static of({ path, directives }: ConfigSource): Config {
    return new Config(path, directives, []);
  }

  /** A configuration with the initial values: for tests and tools. */
  static initial(): Config {
    return new Config(undefined, [], []);
  }

  get<Name extends OptionName>(name: Name): OptionValue<Name> {
    const value = this.current.get(name);
    const narrow = this.narrowed.size === 0 ? undefined : this.narrowed.get(name);
    return (narrow === undefined ? value : narrow(value as never)) as Values[Name];
  }

  /** Returns the value as it was configured, before `narrow`. */
  given<Name extends OptionName>(name: Name): OptionValue<Name> {
    return this.current.get(name) as Values[Name];
  }

  /** Returns the valid values of a password or secret, the present one first. There are none if that one is empty. */
  secrets(name: 'requirepass' | 'link-secret'): string[] {
    const present = this.get(name);
    return present === '' ? [] : this.withPrevious(name, present);
  }

  /** Returns `present`, and after it the previous value of the directive if there is another one. */
  withPrevious(name: 'requirepass' | 'link-secret' | 'cluster-secret', present: string): [string, ...string[]] {
    const previous = this.get(`${name}-previous`);
    return previous === '' || previous === present ? [present] : [present, previous];
  }

  /**
   * Makes `get` and the listeners see what the value means for this node, such as a shard's part of the machine's
   * value. CONFIG GET and REWRITE see the given one.
   */
  narrow<Name extends OptionName>(name: Name, part: (value: OptionValue<Name>) => OptionValue<Name>): void {
    this.narrowed.set(name, part);
  }

  /** Makes CONFIG SET refuse these options. */
  freeze(names: readonly OptionName[]): void {
    this.frozen = names;
  }

  /** Makes CONFIG GET show what the node has derived for an option. CONFIG REWRITE does not write that to the file. */
  showDerived<Name extends OptionName>(name: Name, value: OptionValue<Name>): void {
    this.derived.set(name, value);
  }

  /** Calls `listener` after each change of the option, until the node ends. */
  onChange<Name extends OptionName>(name: Name, listener: ChangeListener<OptionValue<Name>>): void {
    const list = this.listeners.get(name) ?? [];
    list.push(listener as ChangeListener<unknown>);
    this.listeners.set(name, list);
  }

  /** Calls `listener` with the present value, and after each change. */
  follow<Name extends OptionName>(name: Name, listener: (value: OptionValue<Name>) => void): void {
    listener(this.get(name));
    this.onChange(name, listener);
  }

  /** CONFIG GET: the options whose names match any of the patterns, each once, with their values. */
  matching(patterns: readonly string[]): [name: string, value: string][] {
    const names = [...ALL.keys(), ...Object.keys(ALIASES)];
    const found = new Set<string>();
    for (const pattern of patterns) {
      // A name without wildcards is returned as it was written, in whatever case.
      if (/[*?[\\]/.test(pattern)) {
        for (const name of names) {
          if (!isShownByName(name) && globMatchesText(pattern.toLowerCase(), name.toLowerCase())) found.add(name);
        }
      } else if (optionOf(pattern) !== undefined) found.add(pattern);
    }
    return [...found].map((name) => [name, this.shown(name)]);
  }

  /**
   * CONFIG SET: sets all of the pairs, or none; returns what the log should say of them. Rejects with
   * `ConfigSetError`.
   */
  async set(pairs: readonly (readonly [name: string, value: string])[]): Promise<readonly string[]> {
    const changes = this.plan(pairs);
    const before = new Map([...changes.keys()].map((name) => [name, this.current.get(name)]));
    for (const [name, value] of changes) this.current.set(name, value);
    for (const name of changes.keys()) {
      try {
        await this.tellListeners(name);
      } catch (error) {
        if (!(error instanceof OptionError)) throw error;
        await this.restore(before);
        throw setError(name, error.message);
      }
    }
    return [...changes.keys()].flatMap((name) => {
      const option = ALL.get(name) as Option<unknown>;
      const instead = this.insteadOf(option);
      if (option.change === 'restart')
        return [`CONFIG SET ${name}: takes effect at the next start, if you save it with CONFIG REWRITE`];
      const holds = option.initialHolds === true && this.shown(name) === option.format(option.initial);
      return instead === undefined || holds ? [] : [`CONFIG SET ${name}: no effect here, since ${instead}`];
    });
  }

  /**
   * CONFIG REWRITE: writes the values to the file and preserves its comments and order. `users`: the lines that replace
   * its `user` lines, if it has any.
   */
  rewrite(disk: Disk, users: readonly string[] = []): void {
    if (this.path === undefined) throw new ConfigSetError('ERR The server is running without a config file');
    const file = readLines(disk, this.path, this.path);
    replaceFile(disk, this.path, rewriteText({ file, options: ALL, values: this.current, aliases: ALIASES, users }));
  }

  /** Checks the pairs as `set` does, and returns them with the options' own names and with whole values. Throws `ConfigSetError`. */
  preview(pairs: readonly (readonly [name: string, value: string])[]): [name: string, value: string][] {
    return Array.from(this.plan(pairs), ([name, value], i) => {
      const option = ALL.get(name) as Option<unknown>;
      // Several words may change only a part of a value. A single one is kept, since CONFIG GET hides some event classes.
      return [name, option.manyWords ? option.format(value) : (pairs[i]?.[1] ?? '')];
    });
  }

  /** The values after a CONFIG SET, by name; throws without changing anything. */
  private plan(pairs: readonly (readonly [string, string])[]): Map<string, unknown> {
    const changes = new Map<string, unknown>();
    for (const [given] of pairs) {
      if (optionOf(given) !== undefined) continue;
      throw new ConfigSetError(`ERR Unknown option or number of arguments for CONFIG SET - '${given}'`);
    }
    for (const [given, value] of pairs) {
      const { name, option } = optionOf(given) as NamedOption;
      if (PROTECTED.has(name)) throw setError(given, "can't set protected config");
      if (option.change === 'start' || this.frozen.includes(name)) throw setError(given, "can't set immutable config");
      if (changes.has(name)) throw setError(given, 'duplicate parameter');
      const words = option.manyWords ? value.split(/\s+/).filter((word) => word !== '') : [value];
      try {
        changes.set(name, option.parse(words, this.current.get(name), false));
      } catch (error) {
        if (error instanceof OptionError) throw setError(given, error.message);
        throw error;
      }
    }
    return changes;
  }

  private async restore(before: ReadonlyMap<string, unknown>): Promise<void> {
    for (const [name, value] of before) this.current.set(name, value);
    for (const name of before.keys()) await this.tellListeners(name);
  }

  private async tellListeners(name: string): Promise<void> {
    const value = this.get(name as OptionName);
    for (const listener of this.listeners.get(name) ?? []) await listener(value);
  }

  private apply(directive: Directive, reading: Reading): void {
    const { place, name: given, words } = directive;
    try {
      const found = optionOf(given);
      if (found !== undefined) this.applyOption(found, directive, reading);
      else if (reading.statements.take(directive)) {
        if (given === 'rename-command' && words.length > 2) reading.commented.push({ place });
        const instead = insteadOf(given);
        if (instead !== undefined) reading.noEffect.push({ place, name: given, words, instead, isDefault: false });
      } else reading.problems.push({ place, message: unknownDirective(withoutSecret(given), ALL_NAMES) });
    } catch (error) {
      if (!(error instanceof OptionError)) throw error;
      const shown = isSecretDirective(given) ? given : [given, ...words.map(quoteWord)].join(' ');
      const odd = oddCharacter(words);
      reading.problems.push({ place, message: `'${shown}': ${error.message}${odd === undefined ? '' : `; ${odd}`}` });
    }
  }

  private applyOption({ name, option }: NamedOption, directive: Directive, reading: Reading): void {
    const { place, name: given } = directive;
    const instead = this.insteadOf(option);
    let { words } = directive;
    try {
      const { value, used } = parseGiven(option, words, this.current.get(name), reading.seen.has(name));
      this.current.set(name, value);
      reading.seen.add(name);
      if (used.length < words.length) reading.commented.push({ place });
      words = used;
      const remark = option.remark?.(words);
      if (remark !== undefined) reading.warnings.push(`${place}: ${given}: ${remark}`);
    } catch (error) {
      if (!(error instanceof OptionError)) throw error;
      if (instead === undefined && option.ignoresBadValue !== true) {
        const initial = option.format(option.initial);
        throw new OptionError(initial === '' ? error.message : `${error.message} (initially: ${initial})`);
      }
      // This directive has little or no effect, so a bad value does not prevent the start.
      reading.warnings.push(`${place}: ${given}: ${error.message}; ignored`);
    }
    const odd = oddCharacter(words);
    if (odd !== undefined) reading.warnings.push(`${place}: ${given}: ${odd}`);
    if (instead === undefined) return;
    const isDefault = this.shown(name) === option.format(option.initial);
    if (isDefault && option.initialHolds === true) return;
    reading.noEffect.push({ place, name: given, words, instead, isDefault });
  }

  private insteadOf({ instead, effectiveWith }: Option<unknown>): string | undefined {
    return effectiveWith !== undefined && this.get(effectiveWith) ? undefined : instead;
  }

  private shown(name: string): string {
    const { name: real, option } = optionOf(name) as NamedOption;
    return option.format(this.derived.get(real) ?? this.current.get(real));
  }
}

/** What is collected while the directives are applied. */
interface Reading {
  /** Options that have been set. */
  readonly seen: Set<string>;
  readonly problems: ConfigProblem[];
  readonly warnings: string[];
  /** The lines that have a comment after a value. */
  readonly commented: { readonly place: string }[];
  readonly noEffect: NoEffect[];
  readonly statements: Statements;
}

interface NamedOption {
  readonly name: string;
  readonly option: Option<unknown>;
}

/** Returns the name of the option that has this name or alias, in any case. */
export function optionName(given: string): string | undefined {
  return optionOf(given)?.name;
}

/** Whether the value of the directive with this name or alias must never be shown. */
export function isSecretDirective(given: string): boolean {
  return SECRET.has(optionName(given) ?? given.toLowerCase());
}

/** Cuts the value off a mistake such as `requirepass=word`, which is read as one name. */
function withoutSecret(given: string): string {
  const end = given.search(/[=:]/);
  return end > 0 && isSecretDirective(given.slice(0, end)) ? given.slice(0, end + 1) : given;
}

/** The option with this name or alias, in any case. */
function optionOf(given: string): NamedOption | undefined {
  const lower = given.toLowerCase();
  const name = ALIASES[lower] ?? lower;
  const option = ALL.get(name);
  return option === undefined ? undefined : { name, option };
}

function setError(name: string, message: string): ConfigSetError {
  return new ConfigSetError(`ERR CONFIG SET failed (possibly related to argument '${name}') - ${message}`);
}
