/**
 * Services that stay at their nodes, also at a failing one, and together use every path of a write. Each write counts
 * something, so one that is lost or applied twice shows in the replies or in the final value.
 */

import type { Prng } from '../prng.ts';
import { Company, elementsOf, numberOf, together } from './company.ts';
import { padded, replyText } from './operation.ts';
import { Talker, type TalkerWorld } from './talker.ts';

type Words = readonly string[];

/** A number that every write increases by one, and returns. */
interface Counter {
  readonly increase: Words;
  readonly read: Words;
  /** Its first value. The default is 0. */
  readonly start?: number;
}

/** What the clients know about a counter. */
interface Tally {
  readonly counter: Counter;
  readonly replies: Set<number>;
  attempts: number;
  highest: number;
}

const plain = (key: string): Counter => ({ increase: ['INCR', key], read: ['GET', key] });
const scripted = (key: string): Counter => ({
  increase: ['EVAL', "return redis.call('INCR', KEYS[1])", '1', key],
  read: ['GET', key],
});
/** After a few pushes the list is a large collection. */
const listed = (key: string): Counter => ({ increase: ['LPUSH', key, padded('element', 600)], read: ['LLEN', key] });

/** Copying so many elements takes a replica 40 round trips and as many pauses, which no client may wait for. */
export const BACKLOG_LENGTH = 20_000;
const FILLED_AT_ONCE = 2_000;
export const BACKLOG = '{backlog}';

/** A collection that takes long to copy. */
interface Backlog {
  fill(numbers: readonly string[]): Words;
  counter(random: Prng): Counter;
  /** Returns a write that removes elements, and changes no counter. */
  churn(random: Prng): Words;
}

const BACKLOGS: readonly Backlog[] = [
  {
    fill: (numbers) => ['RPUSH', BACKLOG, ...numbers],
    counter: (random) => ({
      increase: [random.pick(['LPUSH', 'RPUSH']), BACKLOG, `job${random.below(1_000)}`],
      read: ['LLEN', BACKLOG],
      start: BACKLOG_LENGTH,
    }),
    churn: () => ['RPOPLPUSH', BACKLOG, BACKLOG],
  },
  {
    fill: (numbers) => ['HSET', BACKLOG, ...numbers.flatMap((number) => [number, '0'])],
    counter(random) {
      const field = String(random.below(8));
      return { increase: ['HINCRBY', BACKLOG, field, '1'], read: ['HGET', BACKLOG, field] };
    },
    churn: (random) => ['HDEL', BACKLOG, String(random.between(8, BACKLOG_LENGTH))],
  },
];

/** A run has this share of the services, which keeps it cheap and varies their mix. */
const SERVICE_CHANCE = 0.5;
const BLOCK_SECONDS = 2;

export class ServicesCompany extends Company {
  private readonly tallies = new Map<string, Tally>();
  private readonly nodes: readonly string[];
  private readonly running = new Set<Talker>();
  private readonly backlog: Backlog | undefined;
  private jobs = 0;

  constructor(world: TalkerWorld, options: { readonly name: string; readonly random: Prng }) {
    super(world, { ...options, clients: 0 });
    this.nodes = [...world.targets];
    this.backlog = this.random.chance(SERVICE_CHANCE) ? this.random.pick(BACKLOGS) : undefined;
  }

  get keys(): string[] {
    return [...new Set([...this.tallies.values()].map(({ counter }) => counter.read[1] as string))];
  }

  override get isIdle(): boolean {
    return this.running.size === 0;
  }

  override async prepare(checker: Talker): Promise<void> {
    for (let first = 0; first < BACKLOG_LENGTH && this.backlog !== undefined; first += FILLED_AT_ONCE)
      await checker.askSurely([this.backlog.fill(Array.from({ length: FILLED_AT_ONCE }, (_, i) => String(first + i)))]);
  }

  override start(): void {
    const { random } = this;
    const any = (prefix: string, count: number): string => `${prefix}${random.below(count)}`;
    this.deploy('single', 40, (talker) => this.increase(talker, [plain(any('single', 8))]));
    this.deploy('hot', 40, (talker) => this.increase(talker, [plain('hot')]));
    this.deploy('script', 100, (talker) => this.increase(talker, [scripted(any('script', 3))]));
    this.deploy('large', 100, (talker) => this.increase(talker, [listed(any('large', 2))]));
    this.deploy('batch', 100, (talker) =>
      this.increase(talker, [any('batch:a', 3), any('batch:b', 3), any('batch:c', 3)].map(plain)),
    );
    this.deploy('lease', 30, (talker) => this.increase(talker, ['{lease}a', '{lease}b'].map(plain), true));
    this.deploy('locks', 100, (talker) =>
      this.increase(talker, [any('locks:a', 3), any('locks:b', 3)].map(plain), true),
    );
    this.deploy('reader', 100, (talker) => this.turn(talker));
    this.deploy('worker', 20, (talker, node) => this.awaitJob(talker, node));
    if (this.backlog !== undefined) this.useBacklog(this.backlog);
  }

  private useBacklog(backlog: Backlog): void {
    const { random } = this;
    const alone = async (talker: Talker): Promise<void> => {
      if (random.chance(0.3)) await talker.ask([backlog.churn(random)]);
      else await this.increase(talker, [backlog.counter(random)]);
    };
    const beside = (key: string, isAtomic: boolean) => (talker: Talker) =>
      this.increase(talker, [backlog.counter(random), plain(key)], isAtomic);
    this.deploy('backlog', 30, alone, 1);
    this.deploy('backlog-batch', 100, beside('backlog:batch', false), 0.3);
    this.deploy('backlog-lease', 50, beside(`${BACKLOG}lease`, true), 0.3);
    this.deploy('backlog-locks', 200, beside('backlog:locks', true), 0.3);
  }

  async finish(checker: Talker): Promise<void> {
    for (const tally of this.tallies.values())
      this.check(tally, numberOf(await checker.askSurely([tally.counter.read])), tally.highest);
  }

  /** Sends a command that writes no key. */
  protected async turn(talker: Talker): Promise<void> {
    const { random } = this;
    if (this.tallies.size === 0 || random.chance(0.5)) {
      const commands = ['DBSIZE', 'SCAN 0', 'RANDOMKEY', 'PUBLISH news hello', 'MGET single0 locks:a0 batch:a0'];
      await talker.ask([random.pick(commands).split(' ')]);
      return;
    }
    const tally = random.pick([...this.tallies.values()]);
    const { highest } = tally;
    const told = await talker.ask([tally.counter.read]);
    if (told.kind === 'done') this.check(tally, numberOf(told.reply), highest);
  }

  /** May run a service at two or three nodes, with a mean pause of `thinkMs` between the steps of each client. */
  private deploy(
    service: string,
    thinkMs: number,
    step: (talker: Talker, node: string) => Promise<void>,
    chance = SERVICE_CHANCE,
  ): void {
    if (!this.random.chance(chance)) return;
    const work = async (talker: Talker, node: string): Promise<void> => {
      this.running.add(talker);
      while (this.world.isOpen()) {
        await talker.sleep(this.random.next() * 2 * thinkMs);
        await step(talker, node);
      }
      this.running.delete(talker);
    };
    const nodes = this.random.shuffle([...this.nodes]).slice(0, this.random.pick([2, 2, 3]));
    for (const [i, node] of nodes.entries()) void work(this.clientAt(node, `${service}.${i + 1}`), node);
  }

  private clientAt(node: string, name: string): Talker {
    const talker = new Talker({ ...this.world, targets: [node] }, { name, random: this.random.split(name) });
    this.talkers.push(talker);
    return talker;
  }

  private async increase(talker: Talker, counters: readonly Counter[], isAtomic = false): Promise<void> {
    const tallies = counters.map((counter) => this.tallyOf(counter));
    const before = tallies.map(({ highest }) => highest);
    for (const tally of tallies) tally.attempts++;
    const commands = counters.map(({ increase }) => increase);
    const told = await talker.ask(isAtomic ? together(...commands) : commands);
    // A refusal of the last command of a pipeline says nothing about the others.
    if (told.kind === 'nothing' && (isAtomic || commands.length === 1 || told.why === 'not connected'))
      for (const tally of tallies) tally.attempts--;
    if (told.kind !== 'done') return;
    for (const [i, tally] of tallies.entries()) {
      const value = (isAtomic ? elementsOf(told.reply) : told.replies)[i];
      if (typeof value !== 'number') continue;
      if (tally.replies.has(value)) this.world.violation(`two increases of ${tally.counter.read[1]} returned ${value}`);
      tally.replies.add(value);
      this.check(tally, value, (before[i] as number) + 1);
    }
  }

  private tallyOf(counter: Counter): Tally {
    const { read, start = 0 } = counter;
    const key = read.slice(1).join(' ');
    const tally = this.tallies.get(key) ?? { counter, replies: new Set(), attempts: start, highest: start };
    this.tallies.set(key, tally);
    return tally;
  }

  private check(tally: Tally, value: number, atLeast: number): void {
    const [, key] = tally.counter.read;
    if (value < atLeast) this.world.violation(`an increase of ${key} was lost`);
    if (value > tally.attempts) this.world.violation(`an increase of ${key} was applied twice`);
    tally.highest = Math.max(tally.highest, value);
  }

  /** The worker blocks on a new queue, and a job is pushed there. The time until it wakes is judged like that of a command. */
  private async awaitJob(worker: Talker, node: string): Promise<void> {
    const { world, random } = this;
    const queue = `jobs${++this.jobs}`;
    const popping = worker.ask([['BRPOP', queue, String(BLOCK_SECONDS)]], { waitMs: BLOCK_SECONDS * 1000 });
    await worker.sleep(random.next() * 300);
    const producer = this.clientAt(random.pick(world.targets), `producer.${queue.slice('jobs'.length)}`);
    const pushed = await producer.ask([['LPUSH', queue, 'job']]);
    producer.move();
    const startMs = world.loop.nowUs / 1000;
    const popped = await popping;
    if (pushed.kind !== 'done' || popped.kind !== 'done') return;
    const call = { client: worker.name, node, text: `the wake-up of BRPOP ${queue}`, reply: replyText(popped.reply) };
    world.callLog?.calls.push({ ...call, startMs, endMs: world.loop.nowUs / 1000, blockMs: 0 });
    const left = await worker.ask([['LLEN', queue]]);
    if (left.kind === 'done' && left.reply !== Number(popped.reply === null))
      world.violation(
        `${queue} has ${numberOf(left.reply)} jobs after one push, and a pop that returned ${call.reply}`,
      );
  }
}
