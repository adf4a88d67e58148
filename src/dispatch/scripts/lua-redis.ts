/** The library `redis` for scripts: commands, replies, the log. */

import { createHash } from 'node:crypto';
import { calling, library } from '../../lua/arguments.ts';
import { LuaError } from '../../lua/errors.ts';
import { plainText } from '../../lua/lib-base.ts';
import { toNumber } from '../../lua/operators.ts';
import { run } from '../../lua/run-state.ts';
import { missing } from '../../lua/runtime.ts';
import { siteAt, sitesOf } from '../../lua/sites.ts';
import { LuaFunction, LuaTable, type LuaValue, NONE, type Pausable, type Steps } from '../../lua/values.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import type { Args } from '../../commands/args.ts';
import type { Reply } from '../../commands/reply.ts';
import { marked } from './lua-values.ts';

/** What a script can do outside of Lua. */
export interface ScriptWorld {
  /** Whether it may pause to let others run, if it takes long. */
  readonly mayRest: boolean;
  /** Whether others have waited long enough already, so that it should pause soon. */
  readonly isOverdue: boolean;
  /** Whether a command may ask to be called again, once a block is loaded (`RetryableMiss`). */
  readonly isSlow: boolean;
  /** Whether it has run a command that writes. */
  readonly hasWritten: boolean;
  /**
   * Runs a command; errors are replies. `name`: argument 0, as latin1 text. The arguments are valid until the next
   * call, their bytes until the script's changes are committed. Throws whatever must end the script: a `Miss`.
   */
  call(words: Args, resp: 2 | 3, name: string): Reply;
  /** Whether the script's user may run a command. Returns undefined if there is no such command. */
  mayCall(words: Args): boolean | undefined;
  log(level: number, text: string): void;
  /** Called now and then while the script runs without pauses. Throws whatever must end it. */
  checkTime?(nowUs: number): void;
}

/** A command has missed a block before it staged anything: it may simply be called again. */
export class RetryableMiss extends Miss {}

/** The script must pause, and call the command again. */
export const AGAIN: unique symbol = Symbol('again');

/** The running script, as the library sees it. */
export interface ScriptRun {
  /** The protocol version of the replies that the script gets. */
  resp: 2 | 3;
  /** Runs a command, as the script's own arguments. `{err=}` if it fails; otherwise nil unless the result `isTaken`. */
  call(words: readonly LuaValue[], isTaken: boolean): LuaValue | typeof AGAIN;
  mayCall(words: readonly LuaValue[]): boolean | undefined;
  log(level: number, text: string): void;
}

const LEVELS = { LOG_DEBUG: 0, LOG_VERBOSE: 1, LOG_NOTICE: 2, LOG_WARNING: 3 } as const;

/** Bits of `set_repl`. */
const REPL = { REPL_NONE: 0, REPL_AOF: 1, REPL_SLAVE: 2, REPL_REPLICA: 2, REPL_ALL: 3 } as const;

/** Raises an error in the way of `redis.call`: a table, without a place. */
export function raise(text: string): never {
  throw new LuaError(marked('err', `ERR ${text}`), run.site);
}

/** Converts an uncaught error to what Redis makes of it: a table that includes its source position. */
export function withPlace({ value, site }: LuaError): LuaTable {
  const table = value instanceof LuaTable ? value : marked('err', `ERR ${plainText(value)}`);
  const sites = sitesOf(site);
  if (sites !== undefined && !table.isReadonly) {
    table.setField('source', sites.source);
    table.setField('line', siteAt(site)?.line);
  }
  return table;
}

function versions(version: string): Readonly<Record<string, LuaValue>> {
  const [major = 0, minor = 0, patch = 0] = version.split('.').map(Number);
  return { REDIS_VERSION: version, REDIS_VERSION_NUM: major * 65_536 + minor * 256 + patch };
}

function logFunction(script: () => ScriptRun): LuaFunction {
  return new LuaFunction((...args) => {
    if (args.length < 2) return raise('redis.log() requires two arguments or more.');
    if (toNumber(args[0]) === undefined) return raise('First argument must be a number (log level).');
    const level = wholeOf(args[0]);
    if (level < 0 || level > 3) return raise('Invalid debug level.');
    const texts = args.slice(1).filter((each) => typeof each === 'string' || typeof each === 'number');
    script().log(level, Buffer.from(texts.map(plainText).join(' '), 'latin1').toString());
    return NONE;
  });
}

/**
 * The globals that a library of functions finds while it is loaded: `redis`, with less in it. `register`:
 * `redis.register_function`. `all`: it finds these, too.
 */
export function loadingGlobals(
  script: () => ScriptRun,
  version: string,
  register: LuaFunction,
  all: LuaTable | undefined,
): LuaTable {
  const globals = all === undefined ? new LuaTable() : copyOf(all);
  const known = all?.getString('redis');
  const redis = known instanceof LuaTable ? copyOf(known) : new LuaTable();
  const members = { ...LEVELS, ...versions(version), log: logFunction(script), register_function: register };
  for (const [name, member] of Object.entries(members)) redis.setField(name, member);
  redis.metatable = library({
    __index: new LuaFunction((_table, name) => missing(typeof name === 'string' ? name : '(null)', run.site)),
  });
  redis.isReadonly = true;
  globals.setField('redis', redis);
  return globals;
}

function copyOf(table: LuaTable): LuaTable {
  const copy = new LuaTable();
  for (let at = table.after(0); at !== 0; at = table.after(at)) copy.set(table.keyAt(at), table.valueAt(at));
  return copy;
}

/** `redis.call` and `redis.pcall`. */
export class CommandFunctions {
  readonly call: LuaFunction;
  readonly pcall: LuaFunction;
  private readonly pausable: readonly [Pausable | undefined, Pausable | undefined];

  constructor(script: () => ScriptRun) {
    this.call = commandFunction(script, true);
    this.pcall = commandFunction(script, false);
    this.pausable = [this.call.pausable, this.pcall.pausable];
  }

  /** Sets whether commands may ask to be called again. Otherwise they need no pausable form, which takes longer. */
  set mayWait(mayWait: boolean) {
    this.call.pausable = mayWait ? this.pausable[0] : undefined;
    this.pcall.pausable = mayWait ? this.pausable[1] : undefined;
  }
}

function commandFunction(script: () => ScriptRun, raises: boolean): LuaFunction {
  const settle = (value: LuaValue): LuaValue => {
    if (raises && value instanceof LuaTable && value.getString('err') !== undefined)
      throw new LuaError(value, run.site);
    return value;
  };
  const made = calling(
    (...words) => settle(script().call(words, true) as LuaValue),
    function* (...words): Steps {
      const { site } = run;
      for (;;) {
        const value = script().call(words, true);
        if (value !== AGAIN) return settle(value);
        yield;
        run.site = site;
      }
    },
  );
  made.forEffect = (...words) => settle(script().call(words, false) as LuaValue);
  return made;
}

/** `version`: Redis's, as `7.0.15`. */
export function redisLibrary(script: () => ScriptRun, { call, pcall }: CommandFunctions, version: string): LuaTable {
  return library({
    ...LEVELS,
    ...REPL,
    ...versions(version),
    acl_check_cmd: new LuaFunction((...words) => {
      if (words.length === 0) return raise('Please specify at least one argument for this redis lib call');
      if (!areWords(words)) return raise('Lua redis lib command arguments must be strings or integers');
      return script().mayCall(words) ?? raise('Invalid command passed to redis.acl_check_cmd()');
    }),
    breakpoint: new LuaFunction(() => false),
    call,
    debug: new LuaFunction(() => NONE),
    error_reply: new LuaFunction((...args) => {
      const [given] = args;
      if (args.length !== 1 || typeof given !== 'string') return marked('err', 'ERR wrong number or type of arguments');
      // A message without an error code gets one; a leading dash is dropped, since Redis would write it itself.
      const [text = ''] = given.split('\0', 1);
      const message = text.startsWith('-') ? text.slice(1) : text;
      const space = message.indexOf(' ');
      const code = space < 0 ? 'ERR' : message.slice(0, space);
      return marked('err', `${code} ${message.slice(space + 1).replaceAll(/^[\r\n]+|[\r\n]+$/g, '')}`);
    }),
    log: logFunction(script),
    pcall,
    replicate_commands: new LuaFunction(() => true),
    set_repl: new LuaFunction((...args) => {
      if (args.length !== 1) return raise('redis.set_repl() requires two arguments.');
      const flags = wholeOf(args[0]);
      if ((flags & ~REPL.REPL_ALL) === 0) return NONE;
      return raise('Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.');
    }),
    setresp: new LuaFunction((...args) => {
      if (args.length !== 1) return raise('redis.setresp() requires one argument.');
      const version_ = wholeOf(args[0]);
      if (version_ !== 2 && version_ !== 3) return raise('RESP version must be 2 or 3.');
      script().resp = version_;
      return NONE;
    }),
    sha1hex: new LuaFunction((...args) => {
      if (args.length !== 1) return raise('wrong number of arguments');
      const [given] = args;
      const text = typeof given === 'string' || typeof given === 'number' ? plainText(given) : '';
      return createHash('sha1').update(text, 'latin1').digest('hex');
    }),
    status_reply: new LuaFunction((...args) => {
      const [given] = args;
      if (args.length === 1 && typeof given === 'string') return marked('ok', given);
      return marked('err', 'ERR wrong number or type of arguments');
    }),
  });
}

/** A double as C converts it to an `int`; a non-number counts as 0. */
function wholeOf(value: LuaValue): number {
  const whole = Math.trunc(toNumber(value) ?? 0);
  return Math.abs(whole) < 2 ** 31 ? whole : -(2 ** 31);
}

/** Whether a command may have these arguments. */
export function areWords(values: readonly LuaValue[]): boolean {
  return values.every((value) => typeof value === 'string' || typeof value === 'number');
}

/** As hexadecimal digits: the name for EVALSHA. */
export function sha1(body: Uint8Array): string {
  return createHash('sha1').update(body).digest('hex');
}
