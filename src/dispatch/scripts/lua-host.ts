/**
 * Runs scripts and functions (src/lua) over the view of the command that called them.
 *
 * ```
 * plain form ─▶ done, mostly                       ┌──────── next tick ────────┐
 *     └─ takes long, calls too deep, coroutines ─▶ pausable form ─▶ throws Resting ─▶ resume
 * ```
 *
 * The change of form starts the script over, with the same random numbers. What it has done outside of Lua is not done
 * again (lua-run.ts), so its changes and the view stay as they are.
 *
 * Invariants:
 * - Nothing of a run stays, except in the variables that the functions of a library share.
 * - A `Miss`, or any other exception that is not the script's own error, ends the script, whatever it catches.
 * - Nothing is written before the end, so of a script that is ended nothing stays.
 */

import { assert } from '../../util/assert.ts';
import { latin1 } from '../../util/bytes.ts';
import { Chunk } from '../../lua/compile.ts';
import { PAUSED, scheduled, Scheduler } from '../../lua/coroutine.ts';
import { errorOf, Fatal, FormChange, isStackFull, LuaSyntaxError } from '../../lua/errors.ts';
import { createGlobals } from '../../lua/globals.ts';
import { plainText } from '../../lua/lib-base.ts';
import { run } from '../../lua/run-state.ts';
import { first, type LuaFunction, LuaTable, type LuaValue, type Results } from '../../lua/values.ts';
import { budget, OutOfMemory } from '../../util/budget.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { CommandError } from '../../commands/errors.ts';
import { ErrorReply, type Reply } from '../../commands/reply.ts';
import { CommandFunctions, loadingGlobals, redisLibrary, type ScriptWorld, sha1, withPlace } from './lua-redis.ts';
import { type LibraryFunction, registerFunction } from './lua-register.ts';
import { PausableRestart, LuaRunState, placeOf } from './lua-run.ts';
import { errorText, replyOf } from './lua-values.ts';
import { ScriptStopped } from '../handler-faults.ts';
import { ScriptWatch, type WatchOptions } from './lua-watch.ts';
import { WordWriter } from './lua-words.ts';

/** Heap that compiling takes for each byte of source. */
const COMPILE_BYTES = 60;

export { type LibraryFunction, SCRIPT_FLAGS } from './lua-register.ts';

/** The names of scripts and libraries in error messages. */
const SCRIPT_CHUNK = '@user_script';
const LIBRARY_CHUNK = '@user_function';

/** Redis's text, also for functions. */
const KILLED = 'ERR Script killed by user with SCRIPT KILL...';

/** A script that keeps taking long tries its plain form again after so many runs. */
const MAX_LONG_RUNS = 8;

/** A compiled script. */
export interface Script {
  readonly sha: string;
  readonly chunk: Chunk;
}

export type TimedPath = Pick<ScriptWorld, 'checkTime'>;

/** Arguments of a command, as bytes or as latin1 text. */
type Words = readonly (string | Uint8Array)[];

/** A script or function with its arguments. */
interface LuaRun {
  /** undefined while a library is loaded. */
  readonly world: ScriptWorld | undefined;
  /** A SHA1, or the name of a function. */
  readonly name: string;
  readonly source: typeof SCRIPT_CHUNK | typeof LIBRARY_CHUNK;
  /** The chunk, or the function. */
  readonly what: Chunk | LuaFunction;
  readonly keys: Words;
  readonly argv: Words;
  readonly seed: number;
}

/** A paused script, thrown by `run` and `resume`. */
export class Resting {
  readonly run: LuaRun;
  readonly state: LuaRunState;
  /** Undefined if it has to start over. */
  readonly scheduler: Scheduler | undefined;
  /** What it waits for, if it has not only paused to let others run. */
  readonly awaited: (() => Promise<void>) | undefined;
  /** It must end as soon as it is resumed. */
  isKilled = false;

  constructor(paused: LuaRun, state: LuaRunState, scheduler: Scheduler | undefined) {
    this.run = paused;
    this.state = state;
    this.scheduler = scheduler;
    this.awaited = state.awaited;
    state.awaited = undefined;
  }

  get isFunction(): boolean {
    return this.run.source === LIBRARY_CHUNK;
  }

  get hasWritten(): boolean {
    return this.run.world?.hasWritten === true;
  }

  /** Its reply if it is killed. */
  get killedReply(): ErrorReply {
    const { run: killed, state } = this;
    return new ErrorReply(`${KILLED} script: ${killed.name}, on ${state.place ?? killed.source}.`);
  }
}

/** What earlier runs of a script or function predict about the next one. */
interface Habit {
  /** It has needed the pausable form for another reason than time, and begins with it. */
  isPausable: boolean;
  /** After a run that took long in the plain form so many begin with the other: twice as many each time that it happens again. */
  longRuns: number;
  longRunsLeft: number;
  /** The random seed of an abandoned run, which the next run reuses. */
  seed: number | undefined;
}

/** How long FUNCTION LOAD may run a library. Redis allows half of it; this process may also have to compile the code. */
const LOAD_LIMIT_MS = 1000;

export class LuaHost {
  private readonly version: string;
  private readonly options: WatchOptions;
  private readonly globals: LuaTable;
  /** The library of strings. */
  private readonly strings: LuaTable;
  /** Where the tables KEYS and ARGV are among the globals. */
  private readonly keysAt: number;
  private readonly argvAt: number;
  private readonly commands: CommandFunctions;
  private readonly writer = new WordWriter();
  /** The running script. */
  private state: LuaRunState | undefined = undefined;
  /** The state of a finished run, kept for reuse. */
  private spare: LuaRunState | undefined = undefined;
  /** The habits of scripts and functions whose last runs needed the pausable form. */
  private readonly habits = new WeakMap<object, Habit>();
  private lastSeed: number;

  /** `seed`: 32 random bits, from which the random numbers of all scripts follow. */
  constructor(options: WatchOptions & { readonly version: string; readonly seed: number }) {
    this.version = options.version;
    this.options = options;
    this.lastSeed = options.seed;
    this.commands = new CommandFunctions(() => this.running);
    this.globals = createGlobals({ redis: redisLibrary(() => this.running, this.commands, this.version) }, withPlace);
    this.strings = this.globals.getString('string') as LuaTable;
    for (const name of ['KEYS', 'ARGV']) this.globals.setField(name, false);
    this.keysAt = this.globals.positionOf('KEYS');
    this.argvAt = this.globals.positionOf('ARGV');
    this.setTables(undefined, undefined);
  }

  /** Only code of a running script gets here. */
  private get running(): LuaRunState {
    assert(this.state !== undefined, 'a script must be running');
    return this.state;
  }

  /** Throws `CommandError` if it does not compile. */
  compile(body: Uint8Array, sha: string = sha1(body)): Script {
    return { sha, chunk: this.chunkOf(body, false, 'ERR Error compiling script (new function)') };
  }

  private chunkOf(body: Uint8Array, isLibrary: boolean, failure: string): Chunk {
    const name = isLibrary ? LIBRARY_CHUNK : SCRIPT_CHUNK;
    try {
      budget.reserve(body.length * COMPILE_BYTES);
      return new Chunk(latin1(body), { name, globals: this.globals, isLibrary });
    } catch (thrown) {
      if (thrown instanceof RangeError) throw new CommandError(`${failure}: the script is too complex`);
      if (!(thrown instanceof LuaSyntaxError || thrown instanceof OutOfMemory)) throw thrown;
      throw new CommandError(`${failure}: ${thrown.message}`);
    }
  }

  /** Runs a script; its error is a reply. Throws what `world.call` throws, and `Resting`. */
  run({ sha, chunk }: Script, keys: Words, argv: Words, world: ScriptWorld): Reply {
    const seed = this.seedFor(chunk);
    return this.begin({
      world,
      name: sha,
      source: SCRIPT_CHUNK,
      what: chunk,
      keys,
      argv,
      seed,
    });
  }

  /** Runs a function of a library; as `run`. */
  runFunction({ name, callee }: LibraryFunction, keys: Words, args: Words, world: ScriptWorld): Reply {
    const seed = this.seedFor(callee);
    return this.begin({ world, name, source: LIBRARY_CHUNK, what: callee, keys, argv: args, seed });
  }

  private seedFor(what: object): number {
    const habit = this.habits.get(what);
    if (habit?.seed === undefined) {
      return (this.lastSeed = (Math.imul(this.lastSeed, 1_664_525) + 1_013_904_223) >>> 0);
    }
    const { seed } = habit;
    habit.seed = undefined;
    return seed;
  }

  private habitOf(what: object): Habit {
    let habit = this.habits.get(what);
    if (habit === undefined)
      this.habits.set(what, (habit = { isPausable: false, longRuns: 0, longRunsLeft: 0, seed: undefined }));
    return habit;
  }

  /**
   * Runs the code of a library, and returns the functions that it registers. Throws `CommandError`. `isStored`: it was
   * accepted before, perhaps by a version that knew fewer errors; so it sees all globals. `path` may end the run, as it
   * may a slow script.
   */
  loadLibrary(code: Uint8Array, isStored = false, path?: TimedPath): LibraryFunction[] {
    const chunk = this.chunkOf(code, true, 'ERR Error compiling function');
    const registered: LibraryFunction[] = [];
    let isLoading = true;
    const register = registerFunction(registered, isStored, () => isLoading);
    const state = this.newState(
      undefined,
      0,
      isStored ? this.options : { ...this.options, limitMs: () => LOAD_LIMIT_MS },
    );
    state.watch.begin({ mayRest: false, checkTime: (nowUs) => path?.checkTime?.(nowUs) });
    const loading = loadingGlobals(() => state, this.version, register, isStored ? this.globals : undefined);
    const loaded: LuaRun = {
      world: undefined,
      name: '',
      source: LIBRARY_CHUNK,
      what: chunk,
      keys: [],
      argv: [],
      seed: 0,
    };
    const main = chunk.main(true);
    try {
      try {
        this.inside(loaded, state, loading, () => main.plain());
      } catch (thrown) {
        if (!(thrown instanceof FormChange) || main.pausable === undefined) throw thrown;
        registered.length = 0;
        state.startOver(0);
        scheduled.by = new Scheduler(main.pausable());
        this.inside(loaded, state, loading, () => scheduled.by?.advance());
      }
      return registered;
    } catch (thrown) {
      const isLate = thrown instanceof Fatal && thrown.thrown instanceof ScriptStopped;
      const reply = isLate ? new ErrorReply('ERR FUNCTION LOAD timeout') : this.failed(loaded, thrown);
      const text = reply.message.replace(/ script: , on [^ ]*$/, '');
      throw new CommandError(`ERR Error registering functions: ${text}`);
    } finally {
      isLoading = false;
      scheduled.by = undefined;
    }
  }

  private newState(world: ScriptWorld | undefined, seed: number, limits: WatchOptions = this.options): LuaRunState {
    const state = new LuaRunState(this.writer, new ScriptWatch(limits));
    state.begin(world, seed);
    return state;
  }

  /** Like `newState`, for a run whose state is not used afterwards. */
  private takeState(world: ScriptWorld | undefined, seed: number): LuaRunState {
    const { spare } = this;
    if (spare === undefined) return this.newState(world, seed);
    this.spare = undefined;
    spare.begin(world, seed);
    return spare;
  }

  private begin(begun: LuaRun): Reply {
    const { world, what } = begun;
    const state = this.takeState(world, begun.seed);
    const habit = this.habits.get(what);
    if (habit?.isPausable === true || world?.isOverdue === true) return this.startOver(begun, state);
    if (habit !== undefined && habit.longRunsLeft > 0) {
      habit.longRunsLeft--;
      return this.startOver(begun, state);
    }
    try {
      const reply = this.runPlain(begun, state);
      if (habit !== undefined) habit.longRuns = 0;
      state.end();
      this.spare = state;
      return reply;
    } catch (thrown) {
      const change = thrown instanceof RangeError && isStackFull(thrown) ? new FormChange('depth') : thrown;
      if (!(change instanceof FormChange)) return this.failed(begun, thrown);
      if (change.why === 'time') {
        const long = this.habitOf(what);
        long.longRuns = long.longRunsLeft = Math.min(2 * long.longRuns || 1, MAX_LONG_RUNS);
        state.awaited = change.awaited;
        state.startOver(begun.seed);
        throw new Resting(begun, state, undefined);
      }
      this.habitOf(what).isPausable = true;
      return this.startOver(begun, state);
    }
  }

  private runPlain(begun: LuaRun, state: LuaRunState): Reply {
    const { what } = begun;
    const { plain } = what instanceof Chunk ? what.main(false) : what;
    const before = this.enter(begun, state, undefined);
    try {
      return this.replyTo(begun.source === SCRIPT_CHUNK ? plain() : plain(...argumentsOf(begun)));
    } finally {
      this.leave(state, before);
    }
  }

  /** Restarts the script in the pausable form. */
  private startOver(begun: LuaRun, state: LuaRunState): Reply {
    const { what, seed } = begun;
    if (!state.isPausable) state.startOver(seed);
    const { plain, pausable } = what instanceof Chunk ? what.main(true) : what;
    const args = argumentsOf(begun);
    // A function without a pausable form is always short.
    if (pausable !== undefined) return this.advance(begun, state, new Scheduler(pausable(...args)));
    return this.inside(begun, state, undefined, () => this.replyTo(plain(...args)));
  }

  /** Resumes a paused script; otherwise as `run`. */
  resume(rested: Resting): Reply {
    if (rested.isKilled) return rested.killedReply;
    const { run: paused, state, scheduler } = rested;
    return scheduler === undefined ? this.startOver(paused, state) : this.advance(paused, state, scheduler);
  }

  private advance(paused: LuaRun, state: LuaRunState, scheduler: Scheduler): Reply {
    scheduled.by = scheduler;
    let reply: Reply | undefined;
    try {
      reply = this.inside(paused, state, undefined, () => {
        const results = scheduler.advance();
        return results === PAUSED ? undefined : this.replyTo(results);
      });
    } catch (thrown) {
      return this.failed(paused, thrown);
    } finally {
      scheduled.by = undefined;
    }
    if (reply === undefined) throw new Resting(paused, state, scheduler);
    return reply;
  }

  private replyTo(results: Results): Reply {
    return replyOf(first(results), this.running.resp);
  }

  /** Runs code of a script, with everything that is shared set to it. */
  private inside<Result>(
    entered: LuaRun,
    state: LuaRunState,
    loading: LuaTable | undefined,
    action: () => Result,
  ): Result {
    const before = this.enter(entered, state, loading);
    try {
      return action();
    } finally {
      this.leave(state, before);
    }
  }

  /** Returns what `leave` needs. */
  private enter(
    { source, keys, argv }: LuaRun,
    state: LuaRunState,
    loading: LuaTable | undefined,
  ): LuaRunState | undefined {
    const { watch } = state;
    const before = this.state;
    this.state = state;
    this.commands.mayWait = state.mayWait;
    run.begin(watch, watch.resume(state.isPausable));
    state.goOn();
    run.strings = this.strings;
    run.loading = loading;
    if (source === SCRIPT_CHUNK) {
      state.keys ??= tableOf(keys);
      state.argv ??= tableOf(argv);
    }
    this.setTables(state.keys, state.argv);
    return before;
  }

  private leave(state: LuaRunState, before: LuaRunState | undefined): void {
    state.keep();
    state.watch.stop();
    run.loading = undefined;
    this.setTables(undefined, undefined);
    this.state = before;
  }

  private setTables(keys: LuaTable | undefined, argv: LuaTable | undefined): void {
    run.keys = keys;
    run.argv = argv;
    // Their places never change, since scripts cannot change the globals.
    this.globals.setAt(this.keysAt, keys);
    this.globals.setAt(this.argvAt, argv);
  }

  /** The reply for an error of the script. Throws whatever else has ended it. */
  private failed({ name, source, what, seed }: LuaRun, thrown: unknown): ErrorReply {
    if (thrown instanceof Fatal) {
      if (thrown.thrown instanceof PausableRestart) this.habitOf(what).isPausable = true;
      if (thrown.thrown instanceof Miss) this.habitOf(what).seed = seed;
      throw thrown.thrown;
    }
    const { value, site } = errorOf(thrown);
    let message = 'ERR unknown error';
    if (value instanceof LuaTable) {
      const err = value.getString('err');
      if (typeof err === 'string' || typeof err === 'number') message = errorText(plainText(err));
    } else message = `ERR ${errorText(plainText(value))}`;
    return new ErrorReply(`${message} script: ${name}, on ${placeOf(site) ?? source}.`);
  }
}

function tableOf(words: Words): LuaTable {
  const items: LuaValue[] = [undefined];
  for (const word of words) items.push(typeof word === 'string' ? word : latin1(word));
  return LuaTable.of(items);
}

/** Functions get the keys and arguments as tables; scripts find them in globals. */
function argumentsOf({ source, world, keys, argv }: LuaRun): readonly LuaValue[] {
  return source === SCRIPT_CHUNK || world === undefined ? [] : [tableOf(keys), tableOf(argv)];
}
