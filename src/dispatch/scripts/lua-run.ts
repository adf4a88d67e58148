/**
 * One run of a script, as the library `redis` sees it.
 *
 * In its plain form the results of its commands are kept. If it has to start over in the pausable form (lua-host.ts), it
 * gets them again instead of running the commands twice. A function whose library keeps a state of its own may run
 * other commands then; it starts over altogether.
 */

import { Fatal, FormChange } from '../../lua/errors.ts';
import { random } from '../../lua/lib-math.ts';
import { run } from '../../lua/run-state.ts';
import { siteAt, sitesOf } from '../../lua/sites.ts';
import type { LuaTable, LuaValue } from '../../lua/values.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { ErrorReply, type Reply } from '../../commands/reply.ts';
import { Deeds } from './lua-deeds.ts';
import { AGAIN, areWords, RetryableMiss, type ScriptRun, type ScriptWorld } from './lua-redis.ts';
import { luaValueOf, marked } from './lua-values.ts';
import type { ScriptWatch } from './lua-watch.ts';
import type { WordWriter } from './lua-words.ts';

export class LuaRunState implements ScriptRun {
  resp: 2 | 3 = 2;
  /** What the script waits for. */
  awaited: (() => Promise<void>) | undefined = undefined;
  private world: ScriptWorld | undefined = undefined;
  private readonly writer: WordWriter;
  /** In its plain form what it does; in the other one what it did before it started over. */
  private deeds = new Deeds();
  isPausable = false;
  /** The tables KEYS and ARGV of a script, which it may change. */
  keys: LuaTable | undefined = undefined;
  argv: LuaTable | undefined = undefined;
  // Kept while it pauses.
  private levels = 0;
  private site = 0;
  private randomHigh = 0;
  private randomLow = 0;

  readonly watch: ScriptWatch;

  constructor(writer: WordWriter, watch: ScriptWatch) {
    this.writer = writer;
    this.watch = watch;
  }

  /** A run begins. Requires: the last one is over, and is no longer referenced. */
  begin(world: ScriptWorld | undefined, seed: number): void {
    this.world = world;
    this.resp = 2;
    this.awaited = undefined;
    this.isPausable = false;
    this.levels = 0;
    this.site = 0;
    random.seed(seed);
    this.randomHigh = random.high;
    this.randomLow = random.low;
    this.watch.begin(world);
  }

  /** The run is over: lets go of all that belongs to it. */
  end(): void {
    this.world = undefined;
    this.watch.end();
    this.keys = this.argv = undefined;
    if (!this.deeds.isEmpty) this.deeds = new Deeds();
  }

  /** It starts over in the pausable form, with random numbers from the same seed. */
  startOver(seed: number): void {
    this.deeds.keep();
    this.isPausable = true;
    this.resp = 2;
    this.keys = this.argv = undefined;
    run.levels = 0;
    random.seed(seed);
    this.keep();
  }

  /** It pauses. */
  keep(): void {
    this.levels = run.levels;
    this.site = run.site;
    this.randomHigh = random.high;
    this.randomLow = random.low;
  }

  goOn(): void {
    run.levels = this.levels;
    run.site = this.site;
    random.high = this.randomHigh;
    random.low = this.randomLow;
  }

  /** Whether its commands may ask to be called again. */
  get mayWait(): boolean {
    return this.isPausable && this.world?.isSlow === true;
  }

  /** Where it has paused: `@user_script:1`. */
  get place(): string | undefined {
    return placeOf(this.site);
  }

  private get isRepeating(): boolean {
    return this.isPausable && this.deeds.isRepeating;
  }

  call(words: readonly LuaValue[], isTaken: boolean): LuaValue | typeof AGAIN {
    const { world, resp } = this;
    if (this.isRepeating && words.length > 0 && areWords(words)) return this.repeat(words);
    if (words.length === 0) return marked('err', 'ERR Please specify at least one argument for this redis lib call');
    const args = this.writer.write(words, run.site);
    if (args === undefined) return marked('err', 'ERR Lua redis lib command arguments must be strings or integers');
    if (world === undefined) return marked('err', 'ERR redis.call can only be called inside a script invocation');
    if ((run.fuel -= 20) < 0 && !this.isPausable) run.look();
    const name = words[0];
    let reply: Reply;
    try {
      reply = world.call(args, resp, typeof name === 'string' ? name : args.text(0));
    } catch (thrown) {
      return this.interrupted(thrown, world);
    }
    const value = isTaken || reply instanceof ErrorReply ? luaValueOf(reply, resp) : undefined;
    if (!this.isPausable) this.deeds.add(words, value, reply, resp);
    return value;
  }

  private interrupted(thrown: unknown, world: ScriptWorld): typeof AGAIN {
    if (thrown instanceof RetryableMiss && world.mayRest) {
      if (!this.isPausable) throw new FormChange('time', thrown.load);
      this.awaited = thrown.load;
      return AGAIN;
    }
    // The calls of the plain form left too little room for the command, which may be half done.
    if (thrown instanceof RangeError && !this.isPausable) throw new Fatal(new PausableRestart());
    throw new Fatal(thrown);
  }

  /** The result that this command had before. */
  private repeat(words: readonly LuaValue[]): LuaValue {
    if (!this.deeds.isNext(words)) throw new Fatal(new PausableRestart());
    return this.deeds.repeat();
  }

  mayCall(words: readonly LuaValue[]): boolean | undefined {
    const args = this.writer.write(words, run.site);
    return args === undefined ? undefined : this.world?.mayCall(args);
  }

  log(level: number, text: string): void {
    if (this.isRepeating) {
      this.repeat([level, text]);
      return;
    }
    this.world?.log(level, text);
    if (!this.isPausable) this.deeds.add([level, text], undefined, null, 2);
  }
}

/** The script must run again from its beginning, in the pausable form. */
export class PausableRestart extends Miss {
  constructor() {
    super(() => Promise.resolve());
  }
}

/** `@user_script:1`. Returns undefined if the site is in no chunk. */
export function placeOf(site: number): string | undefined {
  const sites = sitesOf(site);
  return sites === undefined ? undefined : `${sites.source.replaceAll(/[\r\n]/g, ' ')}:${siteAt(site)?.line}`;
}
