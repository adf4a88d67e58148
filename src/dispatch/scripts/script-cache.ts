/**
 * The scripts of this node, by SHA1. Created with the first script, so a server without scripts never loads Lua. As in
 * Redis, scripts from SCRIPT LOAD stay until SCRIPT FLUSH. Of the others the least recently used one is forgotten beyond
 * MAX_SCRIPTS; clients answer NOSCRIPT with EVAL. Fewer stay compiled: clients that put
 * values into the text of a script send thousands that never run again. In a cluster the nodes exchange them
 * (script-exchange.ts).
 *
 * A script may begin with `#!lua flags=no-writes,…`, as in Redis 7; only `no-writes` and `allow-oom` have an effect here.
 */

import { compareRanges, copyOf } from '../../util/bytes.ts';
import type { Args } from '../../commands/args.ts';
import type { AnyCommand, CommandSettings } from '../client.ts';
import { CommandError } from '../../commands/errors.ts';
import { LuaHost, type Script, SCRIPT_FLAGS } from './lua-host.ts';
import { sha1 } from './lua-redis.ts';
import { ScriptExchange } from './script-exchange.ts';
import { parseShebang } from './shebang.ts';
import { ScriptRunner } from './script-run.ts';
import type { Config } from '../../config/config.ts';
import type { Env } from '../../env/env.ts';
import type { Machine } from '../machine.ts';
import type { FunctionLibraries } from './function-libraries.ts';
import type { Peers } from '../../cluster/peers.ts';

const MAX_SCRIPTS = 10_000;

/** Scripts that stay compiled, some 5 KB each; compiling one takes half a millisecond. */
const MAX_COMPILED = 1000;

export interface CachedScript extends Script {
  /** Undefined if the script has no shebang. */
  readonly flags: readonly string[] | undefined;
  readonly body: Uint8Array;
}

/** What it needs of the server. */
interface CachingServer {
  readonly env: Env;
  readonly config: Config;
  readonly machine: Machine;
  readonly settings: CommandSettings;
  readonly functions: FunctionLibraries;
  readonly peers: Peers | undefined;
}

export class ScriptCache {
  private readonly server: CachingServer;
  private readonly version: string;
  private readonly scripts = new Map<string, CachedScript>();
  /** The names of those that SCRIPT LOAD has not loaded, the least recently used first. */
  private readonly evictable = new Set<string>();
  /** Those that are compiled, in the order in which they were, or were spared. */
  private readonly compiled = new Set<CachedScript>();
  /** With the scripts of a cluster's other nodes. */
  readonly exchange = new ScriptExchange(this, () => this.server.peers);
  private host: LuaHost | undefined = undefined;
  private kept: ScriptRunner | undefined = undefined;
  /** The script of the last EVAL. */
  private last: CachedScript | undefined = undefined;

  /** `version`: of Redis, as shown to scripts. */
  constructor(server: CachingServer, version: string) {
    this.server = server;
    this.version = version;
  }

  get count(): number {
    return this.scripts.size;
  }

  /** Size of all scripts' source. */
  get bytes(): number {
    let bytes = 0;
    for (const script of this.scripts.values()) bytes += script.body.length;
    return bytes;
  }

  get runner(): ScriptRunner {
    this.kept ??= new ScriptRunner(this.lua);
    return this.kept;
  }

  get lua(): LuaHost {
    const { env, config, machine } = this.server;
    this.host ??= new LuaHost({
      clock: env.clock,
      version: this.version,
      limitMs: () => config.get('busy-reply-threshold'),
      machine,
      maxStringBytes: () => this.server.settings.maxBulkBytes,
      seed: Math.floor(env.random.next() * 2 ** 32),
    });
    return this.host;
  }

  has(sha: string): boolean {
    return this.scripts.has(sha);
  }

  find(sha: string): CachedScript | undefined {
    const script = this.scripts.get(sha);
    if (script === undefined) return undefined;
    if (this.evictable.size > MAX_SCRIPTS / 2 && this.evictable.delete(sha)) this.evictable.add(sha);
    // It is about to run.
    if (!script.chunk.isCompiled) this.keepCompiled(script);
    return script;
  }

  /** Whether a command runs a script or function that says it writes nothing. */
  isReadOnlyCall(command: AnyCommand, args: Args): boolean {
    return this.flagsOfCall(command, args)?.includes('no-writes') === true;
  }

  /** Returns the flags of the script or function that the command runs, or undefined if it declares none. */
  flagsOfCall({ runs }: AnyCommand, args: Args): readonly string[] | undefined {
    if (args.count < 2) return undefined;
    if (runs === 'function') return this.server.functions.find(args.text(1))?.flags;
    if (runs === 'digest') return this.scripts.get(args.text(1).toLowerCase())?.flags;
    if (runs !== 'script') return undefined;
    try {
      return withoutShebang(args.at(1)).flags;
    } catch (thrown) {
      if (thrown instanceof CommandError) return undefined;
      throw thrown;
    }
  }

  /** Like `load`, for argument `i` of a command. */
  loadWord(args: Args, i: number): CachedScript {
    const { last } = this;
    // EVAL mostly repeats the last script: comparing takes a tenth of the time of a hash.
    const isLast =
      last !== undefined &&
      last.body.length === args.length(i) &&
      this.scripts.get(last.sha) === last &&
      last.chunk.isCompiled &&
      compareRanges(last.body, 0, last.body.length, args.bytes, args.starts[i] as number, args.ends[i] as number) === 0;
    return isLast ? last : (this.last = this.load(args.at(i)));
  }

  /** Compiles a script unless it is known. Throws `CommandError`. */
  load(body: Uint8Array): CachedScript {
    const sha = sha1(body);
    const known = this.find(sha);
    if (known !== undefined) return known;
    const { text, flags } = withoutShebang(body);
    const script = { ...this.lua.compile(text, sha), flags, body: copyOf(body) };
    this.scripts.set(sha, script);
    this.keepCompiled(script);
    this.evictable.add(sha);
    if (this.evictable.size > MAX_SCRIPTS) this.drop(this.evictable.values().next().value as string);
    return script;
  }

  /** Like `load`, for SCRIPT LOAD: the script is never evicted. Throws `CommandError`. */
  keep(body: Uint8Array): CachedScript {
    const script = this.load(body);
    this.evictable.delete(script.sha);
    return script;
  }

  /** Makes room for one more that is compiled. Those that have run since they were looked at last are spared once. */
  private keepCompiled(added: CachedScript): void {
    const { compiled } = this;
    for (const script of compiled) {
      if (compiled.size < MAX_COMPILED) break;
      compiled.delete(script);
      if (script.chunk.wasRun) {
        script.chunk.wasRun = false;
        compiled.add(script);
      } else script.chunk.forget();
    }
    compiled.add(added);
  }

  private drop(sha: string): void {
    this.compiled.delete(this.scripts.get(sha) as CachedScript);
    this.scripts.delete(sha);
    this.evictable.delete(sha);
  }

  flush(): void {
    this.scripts.clear();
    this.evictable.clear();
    this.compiled.clear();
  }
}

/** The line is replaced by an empty one, so that line numbers in errors are right. */
function withoutShebang(body: Uint8Array): { readonly text: Uint8Array; readonly flags: string[] | undefined } {
  if (body[0] !== 0x23 || body[1] !== 0x21) return { text: body, flags: undefined };
  const end = body.indexOf(0x0a);
  if (end < 0) throw new CommandError('ERR Invalid script shebang');
  const shebang = parseShebang(body, end);
  if (shebang === undefined) throw new CommandError('ERR Invalid engine in script shebang');
  const { engine, options: words } = shebang;
  if (engine !== 'lua') throw new CommandError(`ERR Unexpected engine in script shebang: #!${engine}`);
  const flags: string[] = [];
  for (const word of words) {
    if (!word.startsWith('flags=')) throw new CommandError(`ERR Unknown lua shebang option: ${word}`);
    for (const flag of word.slice(6).split(',').filter(Boolean)) {
      if (!SCRIPT_FLAGS.has(flag)) throw new CommandError(`ERR Unexpected flag in script shebang: ${flag}`);
      flags.push(flag);
    }
  }
  return { text: body.subarray(end), flags };
}
