/**
 * A consumer rebuilds the keys of all workloads from the change feed, at changing nodes and sometimes far behind. It
 * must end with the cluster's data. The versions of a key must not decrease, and each value that it saw of a key which
 * only grows must be the beginning of the last one, or else that value was never chosen. A follower, which connects with
 * PSYNC, must end with the same data too.
 */

import { type Change, pageIn } from '../../../src/client/changes.ts';
import { textOf } from '../../../src/client/replies.ts';
import { contentsOf, differences, Mirror } from '../../features/change-feed/mirror.ts';
import { randomWrite } from '../../features/change-feed/random-writes.ts';
import { LargeWrites } from '../../migration/psync/large-writes.ts';
import { SimFollower } from './sim-follower.ts';
import { Company, MEETING_MS } from './company.ts';
import { ADMINISTERING, Talker } from './talker.ts';

const GROWING = 'feed:growing';
const DATABASES = [0, 1, 2, 5];

/** Hints, repair and expiry may still change keys when the clients have stopped. */
const FINAL_ROUNDS = 15;

/** The writes to large collections know nothing of the keys. */
const REJECTED =
  /^-(?:WRONGTYPE|NOGROUP|BUSYGROUP|ERR (?:no such key|index out|source and|The (?:ID|entries_added|XGROUP)))/;

const READING = { waitMs: 3_000, refusal: /^-NOCURSOR/ };

export class ChangesCompany extends Company {
  readonly keys = [GROWING];
  private readonly consumer = new Talker(this.world, { name: 'consumer', random: this.random.split('consumer') });
  private readonly follower = new SimFollower(this.world, this.random.split('follower'), GROWING);
  private readonly large = new LargeWrites(this.random.split('large'), 'redis 7', 'feed:large:');
  private readonly versions = new Map<string, string>();
  private mirror = new Mirror();
  private cursor: string | undefined = undefined;
  private grown = '';
  private consuming: Promise<void> | undefined = undefined;

  override async prepare(checker: Talker): Promise<void> {
    await checker.sleep(MEETING_MS);
    const ordered = this.world.swarm.companies?.includes('ranges') === true ? ['ORDERED'] : [];
    await checker.askSurely([['KV.POLICY', 'SET', '', 'CHANGES', ...ordered]], ADMINISTERING);
    // A node that is silent at the start counts as recording since a little earlier.
    await checker.sleep(MEETING_MS);
  }

  override start(): void {
    super.start();
    this.consuming ??= this.consume();
    this.follower.start();
  }

  async finish(checker: Talker): Promise<void> {
    await this.consuming;
    const ask = (database: number, words: string[]): Promise<unknown> =>
      checker.askSurely([['SELECT', String(database)], words]);
    let wrong: string[] = [];
    for (let round = 0; round < FINAL_ROUNDS; round++) {
      while (await this.read());
      wrong = differences(this.mirror.contents, await contentsOf(ask, DATABASES));
      if (wrong.length === 0) break;
      await checker.sleep(1_000);
    }
    for (const each of [...wrong, ...(await this.follower.finish(DATABASES))]) this.world.violation(each);
    checker.move();
  }

  protected async turn(talker: Talker): Promise<void> {
    const { random } = this;
    await talker.sleep(random.below(100));
    if (random.chance(0.05)) await talker.ask([['SET', `feed:brief${random.below(20)}`, 'x', 'PX', '600']]);
    if (random.chance(0.5)) await talker.ask([this.largeWrite()], { refusal: REJECTED });
    await talker.ask([random.chance(0.25) ? ['APPEND', GROWING, `${random.below(1e6)},`] : randomWrite(random)]);
  }

  /** The contents of this size of string would fill the log of the run. */
  private largeWrite(): string[] {
    const words = this.large.next();
    return /^(?:SETRANGE|SETBIT|APPEND)$/.test(words[0] ?? '') ? this.largeWrite() : words;
  }

  private async consume(): Promise<void> {
    const { random, consumer } = this;
    await consumer.sleep(random.pick([0, 400]));
    while (this.world.isOpen()) {
      if (random.chance(0.3)) consumer.move();
      if (!(await this.read())) await consumer.sleep(random.chance(0.02) ? 3_000 : random.below(150));
    }
  }

  /** Returns whether there is more to read at once. */
  private async read(): Promise<boolean> {
    const { cursor, random } = this;
    const words =
      cursor === undefined ? ['START', 'COPY'] : ['READ', cursor, 'VALUES', 'COUNT', random.pick(['10', '500'])];
    const told = await this.consumer.ask([['KV.CHANGES', ...words]], READING);
    if (told.kind === 'nothing' && READING.refusal.test(told.why)) this.startAgain();
    if (told.kind !== 'done') return false;
    const page =
      cursor === undefined ? { changes: [], cursor: String(told.reply), more: true } : pageIn(told.reply, textOf);
    for (const change of page.changes) this.take(change);
    // Sometimes the consumer crashes before it has stored its cursor.
    if (this.world.isOpen() && random.chance(0.05)) return true;
    this.cursor = page.cursor;
    return page.more;
  }

  private take(change: Change): void {
    const { world, versions } = this;
    this.mirror.apply(change);
    if (change.kind !== 'set' && change.kind !== 'copy') return;
    const name = `${change.db} ${change.key}`;
    if (change.version < (versions.get(name) ?? ''))
      world.violation(`the feed goes back to an older version of ${name}`);
    versions.set(name, change.version);
    if (change.key !== GROWING) return;
    if (change.value?.startsWith(this.grown) !== true)
      world.violation(`the feed has shown ${this.grown}, which was not chosen`);
    this.grown = change.value ?? '';
  }

  /** A cursor may end only if two machines have lost entries, or one with the only replica of a slot. */
  private startAgain(): void {
    const { episodes = [], appendfsync } = this.world.swarm;
    const mayLose = Number(appendfsync !== 'always');
    const machines: Partial<Record<string, number>> = {
      shrink: 2,
      snapshot: 1,
      lostDisk: 1,
      missingVolume: 1,
      twoLostDisks: 2,
      outage: 2 * mayLose,
      powerCut: mayLose,
    };
    const returned = this.world.returnedDisks?.count ?? 0;
    if (episodes.reduce((sum, name) => sum + (machines[name] ?? 0), returned) < 2)
      this.world.violation('a cursor has ended without a reason');
    this.mirror = new Mirror();
    this.cursor = undefined;
  }
}
