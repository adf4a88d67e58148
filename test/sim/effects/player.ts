/** Plays sessions on a standalone node or a cluster, and records all that clients can observe of them. */

import { show, type Tree } from '../../../redis-compat-tests/harness/tree.ts';
import { Actor, itemsOf, textOf } from './actor.ts';
import type { Venue } from './forced-paths.ts';
import { type Command, keysOf, type Sender, SENDERS, type Session, type Step } from './sessions.ts';

export const ASPECTS = [
  'replies',
  'keys',
  'clients',
  'watch',
  'invalidations',
  'messages',
  'events',
  'counters',
  'slowlog',
  'feed',
] as const;
export type Aspect = (typeof ASPECTS)[number];
export type Observed = Record<Aspect, string[]>;

/** Notices and invalidations have arrived after this time. */
const SETTLE_MS = 25;
const WAITERS = 4;

/** The commands with which the player sets up and observes. */
const OWN_COMMANDS = /^(?:info|config|slowlog|debug|kv\.|client|hello|psubscribe)/i;
/** These need not wait for the commands that are pipelined ahead of them. */
const STARTS_EARLY = /^(?:MULTI|DISCARD)$/;
const COUNTERS = /^(?:keyspace_hits|keyspace_misses|rdb_changes_since_last_save|errorstat_\w+|cmdstat_[\w|.]+):/;

const READERS: Readonly<Record<string, (key: string) => Command>> = {
  string: (key) => ['GET', key],
  list: (key) => ['LRANGE', key, '0', '-1'],
  hash: (key) => ['HGETALL', key],
  zset: (key) => ['ZRANGE', key, '0', '-1', 'WITHSCORES'],
};

export class Player {
  /** For each client that has closed its connection, how many replies it has got. */
  readonly leaversReplies: number[] = [];
  private readonly venue: Venue;
  private readonly keys: readonly string[];
  private readonly senders = {} as Record<Sender, Actor>;
  private readonly waiters: Actor[] = [];
  /** One for each key. */
  private readonly watchers: Actor[] = [];
  /** One at each node. */
  private readonly operators: Actor[] = [];
  /** What subscribers have heard, by listener and channel. */
  private readonly heard = { messages: new Map<string, string[]>(), events: new Map<string, string[]>() };
  private cursor = '';
  /** The last change of each key. The feed may repeat it. */
  private readonly fed = new Map<string, string>();
  private observed = emptyObserved();

  /**
   * A client that closes its connection races with its commands. With `script`, each sends only as many commands as it
   * has had answered in another run, and waits for their replies.
   */
  private readonly script: number[] | undefined;

  constructor(venue: Venue, script?: readonly number[]) {
    this.venue = venue;
    this.keys = [...keysOf(venue.tags, 'own'), ...keysOf(venue.tags, 'neighbour')];
    this.script = script?.slice();
  }

  private get operator(): Actor {
    return this.operators[this.venue.home] as Actor;
  }

  async open(hasEvents: boolean): Promise<void> {
    const { stage, home, away } = this.venue;
    const settings = [
      'slowlog-log-slower-than',
      '0',
      'slowlog-max-len',
      '10000',
      'notify-keyspace-events',
      hasEvents ? 'KAmn' : '',
    ];
    for (const node of stage.machines.keys()) {
      const first = [
        ['CONFIG', 'SET', ...settings],
        ['DEBUG', 'SET-ACTIVE-EXPIRE', '0'],
      ];
      this.operators.push(await Actor.open(stage, node, 'operator', ...first));
      const listener = await Actor.open(stage, node, 'listener', ['HELLO', '3'], ['PSUBSCRIBE', '*']);
      listener.onMessage = (channel, message) => this.hear(node, channel, message);
    }
    for (const name of SENDERS) {
      const first =
        name === 'cacher'
          ? [
              ['HELLO', '3'],
              ['CLIENT', 'TRACKING', 'ON'],
            ]
          : [];
      this.senders[name] = await Actor.open(stage, name === 'stranger' ? away : home, name, ...first);
    }
    for (let i = 0; i < WAITERS; i++) this.waiters.push(await Actor.open(stage, home, `waiter${i}`));
    for (const i of keysOf(this.venue.tags, 'own').keys())
      this.watchers.push(await Actor.open(stage, home, `watcher${i}`));
    await this.operator.ask([['KV.POLICY', 'SET', '{', 'CHANGES']]);
    await stage.loop.advance(3_000);
    this.cursor = textOf((await this.operator.ask([['KV.CHANGES', 'START', 'PREFIX', '{']]))[0]);
  }

  /** Every node gets each message. An event comes from the node that orders the write, or for `keymiss` the read. */
  private hear(node: number, channel: string, message: string): void {
    const { home, away } = this.venue;
    if (channel.startsWith('__keyspace'))
      append(this.heard.events, message === 'keymiss' ? `${channel} read` : channel, message);
    else {
      if (node === home) append(this.heard.messages, `${channel} at home`, message);
      if (node === away) append(this.heard.messages, `${channel} away`, message);
    }
  }

  async play({ setup, expiring, steps }: Session): Promise<Observed> {
    const { loop } = this.venue.stage;
    const observed = (this.observed = emptyObserved());
    await this.operator.ask(setup);
    await loop.advance(SETTLE_MS);
    await this.readFeed();
    await this.operator.ask(expiring);
    await loop.advance(SETTLE_MS);
    await this.askAll([
      ['CONFIG', 'RESETSTAT'],
      ['SLOWLOG', 'RESET'],
    ]);
    const changesBefore = await this.counters();
    for (const step of steps) await this.watched(() => this.step(step));
    const counters = await this.counters();
    counters.set(
      'rdb_changes_since_last_save',
      (counters.get('rdb_changes_since_last_save') ?? 0) - (changesBefore.get('rdb_changes_since_last_save') ?? 0),
    );
    observed.counters = [...counters]
      .filter(([, count]) => count !== 0)
      .map(([name, count]) => `${name} ${count}`)
      .toSorted();
    observed.slowlog = await this.slowlog();
    observed.feed = await this.readFeed();
    await this.readKeys();
    await this.overwriteAll();
    for (const actor of [...Object.values(this.senders), ...this.waiters])
      observed.replies.push(...actor.replies.splice(0));
    observed.messages = takeLines(this.heard.messages);
    observed.events = takeLines(this.heard.events);
    return observed;
  }

  /** Records which keys WATCH finds changed by the step. */
  private async watched(step: () => Promise<void>): Promise<void> {
    const { watchers, keys } = this;
    watchers.forEach((watcher, i) => watcher.send([['WATCH', keys[i] as string]]));
    for (const watcher of watchers) await watcher.answered();
    await step();
    await this.venue.stage.loop.advance(SETTLE_MS);
    for (const watcher of watchers) watcher.send([['MULTI'], ['EXEC']]);
    for (const [i, watcher] of watchers.entries())
      this.observed.watch.push(`${keys[i]} ${show((await watcher.answered())[1] as Tree)}`);
  }

  private async step(step: Step): Promise<void> {
    const { loop } = this.venue.stage;
    if (step.kind === 'pipelines') {
      for (const name of SENDERS) this.senders[name].send(step.commands[name] ?? []);
      for (const name of SENDERS) await this.senders[name].answered();
    } else if (step.kind === 'waiters') {
      for (const [i, pop] of step.pops.entries()) {
        this.waiters[i]?.send([pop]);
        await loop.advance(2 * SETTLE_MS);
      }
      await this.senders.worker.ask(step.push);
      await this.senders.worker.ask([['EXISTS', ...this.keys]]);
      await loop.advance(SETTLE_MS);
      // Ends the other waits without a write.
      for (const [i, waiter] of this.waiters.entries()) if (!waiter.isAnswered) await this.unblock(`waiter${i}`);
      for (const waiter of this.waiters) await waiter.answered();
    } else await this.leave(step.commands, step.afterMs);
  }

  private async unblock(name: string): Promise<void> {
    const [list] = await this.operator.ask([['CLIENT', 'LIST']]);
    const id = new RegExp(`^id=(\\d+) .* name=${name} `, 'm').exec(textOf(list))?.[1] ?? '';
    await this.operator.ask([['CLIENT', 'UNBLOCK', id]]);
  }

  private async leave(commands: readonly Command[], afterMs: number): Promise<void> {
    const { stage, home } = this.venue;
    const leaver = await Actor.open(stage, home, 'leaver');
    if (this.script === undefined) {
      leaver.send(commands);
      await stage.loop.advance(afterMs);
    } else await leaver.ask(commands.slice(0, this.script.shift()));
    leaver.wire.end();
    await stage.loop.advance(4 * SETTLE_MS);
    this.leaversReplies.push(leaver.replies.length);
    this.observed.replies.push(...leaver.replies);
    const [list] = await this.operator.ask([['CLIENT', 'LIST']]);
    this.observed.clients.push(`a client that has left is listed: ${textOf(list).includes('name=leaver')}`);
  }

  private async askAll(commands: readonly Command[]): Promise<Tree[]> {
    const replies: Tree[] = [];
    for (const operator of this.operators) replies.push((await operator.ask(commands))[0] as Tree);
    return replies;
  }

  /** Sums the counters of INFO over all nodes. */
  private async counters(): Promise<Map<string, number>> {
    const sums = new Map<string, number>();
    const lines = (await this.askAll([['INFO', 'everything']])).flatMap((reply) => textOf(reply).split('\r\n'));
    for (const line of lines.filter((each) => COUNTERS.test(each))) {
      const [name = '', fields = ''] = line.split(':');
      if (OWN_COMMANDS.test(name.replace('cmdstat_', ''))) continue;
      for (const field of fields.split(',').filter((each) => !each.startsWith('usec'))) {
        const full = `${name} ${field.replace(/=?\d+$/, '')}`.trim();
        sums.set(full, (sums.get(full) ?? 0) + Number(/\d+$/.exec(field)));
      }
    }
    return sums;
  }

  /** Returns the commands of each client in their order, and says whether they were logged at its node. */
  private async slowlog(): Promise<string[]> {
    const { home, away } = this.venue;
    const byClient = new Map<string, string[]>();
    for (const [node, log] of (await this.askAll([['SLOWLOG', 'GET', '-1']])).entries()) {
      for (const entry of itemsOf(log).toReversed()) {
        const [, , , words, , name] = itemsOf(entry);
        const command = itemsOf(words).map(textOf).join(' ');
        const isInPlace = node === (textOf(name) === 'stranger' ? away : home);
        if (!OWN_COMMANDS.test(command) && !STARTS_EARLY.test(command))
          append(byClient, textOf(name) + (isInPlace ? '' : ' elsewhere'), command);
      }
    }
    return takeLines(byClient);
  }

  /** Returns the last change of each key, since the feed may merge the others. */
  private async readFeed(): Promise<string[]> {
    const last = new Map<string, string>();
    for (let more = true; more;) {
      const [reply] = await this.operator.ask([['KV.CHANGES', 'READ', this.cursor]]);
      const page = fieldsOf(reply);
      if (!page.has('cursor')) return [show(reply as Tree)];
      this.cursor = textOf(page.get('cursor'));
      more = textOf(page.get('more')) !== '0';
      for (const change of itemsOf(page.get('changes')).map(fieldsOf)) {
        const [key, ...rest] = ['key', 'kind', 'type', 'expires'].map((name) => textOf(change.get(name)));
        // It depends on the time whether an expiry has been noticed.
        if (rest[0] === 'expired') continue;
        const state = rest.join(' ');
        const versioned = `${state} ${textOf(change.get('version'))}`;
        if (this.fed.get(key as string) !== versioned) last.set(key as string, state);
        this.fed.set(key as string, versioned);
      }
    }
    return [...last].map((entry) => entry.join(' ')).toSorted();
  }

  private async readKeys(): Promise<void> {
    const { keys, operator, observed } = this;
    const types = await operator.ask(keys.map((key) => ['TYPE', key]));
    operator.replies.length = 0;
    const reads = keys.flatMap((key, i) => {
      const read = READERS[textOf(types[i])]?.(key);
      return read === undefined ? [] : [read, ['PEXPIRETIME', key]];
    });
    await operator.ask(reads);
    observed.keys = operator.replies.splice(0);
  }

  /** Changes and deletes every key. A client-side cache must then be empty. */
  private async overwriteAll(): Promise<void> {
    const { keys, operator, observed } = this;
    const { cached, invalidated } = this.senders.cacher;
    await operator.ask([['MSET', ...keys.flatMap((key) => [key, 'last'])]]);
    await operator.ask([['DEL', ...keys]]);
    await this.venue.stage.loop.advance(SETTLE_MS);
    observed.invalidations = [...[...cached].map((key) => `${key} is stale`), ...invalidated].toSorted();
    cached.clear();
    invalidated.clear();
  }
}

function emptyObserved(): Observed {
  return Object.fromEntries(ASPECTS.map((aspect): [Aspect, string[]] => [aspect, []])) as Observed;
}

function fieldsOf(tree: Tree | undefined): Map<string, Tree | undefined> {
  const items = itemsOf(tree);
  return new Map(items.flatMap((item, i) => (i % 2 === 0 ? [[textOf(item), items[i + 1]] as const] : [])));
}

function append(lists: Map<string, string[]>, name: string, item: string): void {
  lists.set(name, [...(lists.get(name) ?? []), item]);
}

/** Empties the lists, and returns their items in the order of their names. */
function takeLines(lists: Map<string, string[]>): string[] {
  const lines = [...lists.keys()]
    .toSorted()
    .flatMap((name) => (lists.get(name) ?? []).map((item) => `${name}: ${item}`));
  lists.clear();
  return lines;
}
