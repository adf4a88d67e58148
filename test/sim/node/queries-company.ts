/**
 * Clients write and delete hashes, alone and in transactions, and query them through any node (query-history.ts judges
 * the replies). They also create, alter and drop further indexes over the same keys, so some queries meet a backfill. An
 * index must be known everywhere once it is created, and nowhere once it is dropped, and only one client can create it.
 */

import { Company, elementsOf, MEETING_MS, numberOf, together } from './company.ts';
import { type Answer, type Doc, type Query, QueryHistory } from './query-history.ts';
import { type RawReply, Talker, type Told } from './talker.ts';

const KEYS = 24;
const COLORS = ['red', 'blue'];
const RANKS = 40;
const MAIN = 'main';
const VECTOR = 'VECTOR HNSW 6 TYPE UINT8 DIM 2 DISTANCE_METRIC L2';
const SCHEMA = `ON HASH PREFIX 1 doc: SCHEMA color TAG rank NUMERIC SORTABLE version TAG note TEXT v ${VECTOR}`.split(
  ' ',
);

/** With SORTBY, FT.AGGREGATE takes its values from the tables of the replicas, and not from the rows. */
const BY_TABLES = ['SORTBY', '1', '@__key', 'MAX', String(2 * KEYS)];

/** Longer than a transaction waits for its writes before it replies. */
const CUT_US = 200_000;

/** What the clients know of an index with a name of its own. */
interface ExtraIndex {
  readonly name: string;
  creators: number;
  /** Creations that are under way, or whose outcome is unknown. */
  openCreations: number;
  state: 'new' | 'created' | 'dropping' | 'dropped';
}

export class QueriesCompany extends Company {
  readonly keys = Array.from({ length: KEYS }, (_, i) => `doc:${i}${this.world.swarm.tag}`);
  private readonly history = new QueryHistory(this.keys);
  private extra: ExtraIndex = { name: 'extra0', creators: 0, openCreations: 0, state: 'new' };
  private serial = 0;

  override async prepare(checker: Talker): Promise<void> {
    await checker.sleep(MEETING_MS);
    for (const key of this.keys) await this.write(checker, [key], false);
    for (let told: Told | undefined; told === undefined || !isCreated(told); await checker.sleep(50)) {
      told = await checker.ask([['FT.CREATE', MAIN, ...SCHEMA]], { refusal: INDEX_EXISTS });
    }
  }

  async finish(checker: Talker): Promise<void> {
    const query = { matches: () => true, direction: 1, offset: 0, limit: KEYS } as const;
    for (const target of this.world.targets) {
      checker.move(target);
      const askedAt = this.history.now();
      const words = ['FT.SEARCH', MAIN, '*', ...optionsOf(query)];
      this.judge(words, query, askedAt, pageOf(await checker.askSurely([words])));
    }
  }

  protected async turn(talker: Talker): Promise<void> {
    const { random } = this;
    const dice = random.next();
    if (dice < 0.06) await this.administer(talker);
    else if (dice < 0.14) await this.interruptTransaction(talker);
    else if (dice < 0.65) await this.write(talker, random.shuffle([...this.keys]).slice(0, random.pick([1, 1, 2, 4])));
    if (random.chance(0.5)) talker.move();
    for (let left = random.below(3); left > 0 && this.world.isOpen(); left--) await this.query(talker);
    if (random.chance(0.3) && this.world.isOpen()) await this.queryNearest(talker);
  }

  private async write(talker: Talker, keys: readonly string[], mayDelete = true): Promise<void> {
    const { random, history } = this;
    const writes = keys.map((key) => history.called(key, mayDelete && random.chance(0.15) ? undefined : this.newDoc()));
    const commands = writes.map(({ key, doc }) =>
      doc === undefined ? ['DEL', key] : ['HSET', key, ...this.fields(doc)],
    );
    const told = await talker.ask(commands.length === 1 ? commands : together(...commands));
    for (const write of writes) {
      if (told.kind === 'done') history.took(write.key, write);
      write.isRefused = told.kind === 'nothing';
    }
    if (told.kind !== 'unknown') return;
    // A transaction that a read has shown may still be behind its locks, and queries must find it from then on.
    for (const key of keys) {
      const read = await talker.ask([['HGET', key, 'version']]);
      if (read.kind === 'done' && read.reply !== null) history.took(key, String(read.reply));
    }
  }

  /**
   * Cuts a node off from the others in the middle of its transaction. If that has just committed, the client is answered
   * while the keys are still locked, and it queries them at once through the other nodes.
   */
  private async interruptTransaction(talker: Talker): Promise<void> {
    const { random } = this;
    const { loop, network, targets } = this.world;
    const [victim, ...others] = random.shuffle([...targets]) as [string, ...string[]];
    const keys = random.shuffle([...this.keys]).slice(0, 6);
    talker.move(victim);
    await this.query(talker);
    const startUs = loop.nowUs;
    await this.write(talker, keys.slice(0, 2));
    loop.post(random.next() * Math.min(loop.nowUs - startUs, CUT_US), () => {
      if (!this.world.isOpen()) return;
      this.world.note(`${victim} is cut off in a transaction`);
      for (const other of others) network.cut(victim, other);
      loop.post(CUT_US, () => others.forEach((other) => network.mend(victim, other)));
    });
    await this.write(talker, keys.slice(2));
    await Promise.all(
      others.map(async (other) => {
        const witness = this.newTalker(`witness${++this.serial}`);
        witness.move(other);
        await this.query(witness);
        witness.move();
      }),
    );
  }

  private newDoc(): Doc {
    return { color: this.random.pick(COLORS), rank: this.random.below(RANKS), version: `v${++this.serial}` };
  }

  private fields({ color, rank, version }: Doc): string[] {
    const filler = 'x'.padEnd(4 * this.world.swarm.padding, '~');
    const values = { color, rank: String(rank), version, note: `painted ${color}`, v: vectorOf(rank), filler };
    return Object.entries(values).flat();
  }

  private async query(talker: Talker): Promise<void> {
    const { random, extra } = this;
    const index = extra.state !== 'new' && random.chance(0.5) ? extra.name : MAIN;
    const { text, matches } = this.drawFilter();
    const isWalk = random.chance(0.3);
    const limit = random.pick([0, 1, 3, 6]);
    const query: Query = isWalk
      ? { matches, direction: 0, offset: 0, limit: KEYS + 1 }
      : {
          matches,
          direction: random.pick([1, 1, -1, 0]),
          offset: limit === 0 ? 0 : random.pick([0, 0, 1, 4]),
          limit,
        };
    const words = isWalk
      ? [
          'FT.AGGREGATE',
          index,
          text,
          'LOAD',
          '2',
          '@__key',
          '@version',
          ...(random.chance(0.7) ? BY_TABLES : []),
          'DIALECT',
          '2',
        ]
      : ['FT.SEARCH', index, text, ...optionsOf(query)];
    const wasDropped = index !== MAIN && extra.state === 'dropped' && extra.openCreations === 0;
    const askedAt = this.history.now();
    const refusal = `-${index}: no such index`;
    const told = await talker.ask([words], { refusal });
    if (told.kind === 'done') {
      if (wasDropped) this.world.violation(`${index} was queried after it was dropped`);
      this.judge(words, query, askedAt, isWalk ? rowsOf(told.reply) : pageOf(told.reply));
    } else if (told.kind === 'nothing' && told.why === refusal && (index === MAIN || extra.state === 'created')) {
      this.world.violation(`${index} is unknown after it was created`);
    }
  }

  /** At the least effort even the tiny segments of a simulation are searched by their partitions. */
  private async queryNearest(talker: Talker): Promise<void> {
    const { random } = this;
    const { text, matches } = this.drawFilter();
    const [near, limit, isApproximate] = [random.below(RANKS), random.pick([1, 1, 2, 4]), random.chance(0.75)];
    const knn = `(${text})=>[KNN ${limit} @v $q EF_RUNTIME ${isApproximate ? 1 : KEYS}]`;
    const words = [
      'FT.SEARCH',
      MAIN,
      knn,
      'PARAMS',
      '2',
      'q',
      vectorOf(near),
      'RETURN',
      '1',
      'version',
      'DIALECT',
      '2',
    ];
    const askedAt = this.history.now();
    const told = await talker.ask([words]);
    if (told.kind !== 'done') return;
    const { total, hits } = pageOf(told.reply);
    if (total !== hits.length) this.world.violation(`${words.join(' ')}: a total of ${total} for ${hits.length} keys`);
    this.judge(words, { matches, direction: 1, offset: 0, limit, near, isApproximate }, askedAt, {
      total: undefined,
      hits,
    });
  }

  private drawFilter(): { readonly text: string; readonly matches: Query['matches'] } {
    const { random } = this;
    const color = random.pick(COLORS);
    const least = random.below(RANKS / 2);
    return random.pick([
      { text: '*', matches: () => true },
      { text: `@color:{${color}}`, matches: (doc: Doc) => doc.color === color },
      // A negated phrase has no score, so the matches keep the order of their keys.
      { text: `-"painted ${color}"`, matches: (doc: Doc) => doc.color !== color },
      { text: `@rank:[${least} +inf]`, matches: (doc: Doc) => doc.rank >= least },
      {
        text: `-@color:{${color}} @rank:[${least} +inf]`,
        matches: (doc: Doc) => doc.color !== color && doc.rank >= least,
      },
    ]);
  }

  private judge(words: readonly string[], query: Query, askedAt: number, answer: Answer): void {
    const wrong = this.history.judge(query, askedAt, answer);
    if (wrong !== undefined) this.world.violation(`${words.join(' ')}: ${wrong}`);
  }

  /** Takes the extra index one step further in its life. */
  private async administer(talker: Talker): Promise<void> {
    const { extra, random } = this;
    if (extra.state === 'new') await this.create(talker, extra);
    else if (extra.state !== 'created') {
      this.extra = { name: `extra${++this.serial}`, creators: 0, openCreations: 0, state: 'new' };
    } else if (random.chance(0.4)) {
      const words = ['FT.ALTER', extra.name, 'SCHEMA', 'ADD', `field${++this.serial}`, 'TAG'];
      await talker.ask([words], { refusal: '-Unknown index name' });
    } else {
      extra.state = 'dropping';
      const mayBeCreatedAgain = extra.openCreations > 0;
      const told = await talker.ask([['FT.DROPINDEX', extra.name]]);
      if (told.kind === 'done' && !mayBeCreatedAgain) extra.state = 'dropped';
    }
  }

  /** Another client tries the same at the same moment, through its own node. */
  private async create(talker: Talker, extra: ExtraIndex): Promise<void> {
    const rival = this.newTalker(`rival${++this.serial}`);
    const attempt = async (by: Talker): Promise<void> => {
      extra.openCreations++;
      const told = await by.ask([['FT.CREATE', extra.name, ...SCHEMA]], { refusal: INDEX_EXISTS });
      if (told.kind !== 'unknown') extra.openCreations--;
      if (extra.state === 'dropping' || !isCreated(told)) return;
      if (told.kind === 'done' && ++extra.creators > 1) this.world.violation(`${extra.name} was created twice`);
      extra.state = 'created';
    };
    await Promise.all([attempt(talker), attempt(rival)]);
    rival.move();
  }

  private newTalker(name: string): Talker {
    return new Talker(this.world, { name, random: this.random.split(name) });
  }
}

const INDEX_EXISTS = '-Index already exists';

function isCreated(told: Told): boolean {
  return told.kind === 'done' || (told.kind === 'nothing' && told.why === INDEX_EXISTS);
}

/** Two printable bytes, whose distances grow with the difference of the ranks. */
function vectorOf(rank: number): string {
  return String.fromCharCode(48 + rank, 122 - rank);
}

function optionsOf({ direction, offset, limit }: Query): string[] {
  const order = direction === 0 ? [] : ['SORTBY', 'rank', direction > 0 ? 'ASC' : 'DESC'];
  return [...order, 'LIMIT', String(offset), String(limit), 'RETURN', '1', 'version', 'DIALECT', '2'];
}

function fieldOf(fields: RawReply | undefined, name: string): string {
  const words = elementsOf(fields).map(String);
  return words[words.indexOf(name) + 1] ?? '';
}

/** Reads the reply to FT.SEARCH. */
function pageOf(reply: RawReply): Answer {
  const [total, ...rest] = elementsOf(reply);
  const keys = rest.filter((_, i) => i % 2 === 0);
  return {
    total: numberOf(total),
    hits: keys.map((key, i) => ({ key: String(key), version: fieldOf(rest[2 * i + 1], 'version') })),
  };
}

/** Reads the reply to FT.AGGREGATE. */
function rowsOf(reply: RawReply): Answer {
  const rows = elementsOf(reply).slice(1);
  return {
    total: undefined,
    hits: rows.map((row) => ({ key: fieldOf(row, '__key'), version: fieldOf(row, 'version') })),
  };
}
