/**
 * Used collections: a hash, a set, a sorted set and a queue that gain and lose thousands of elements but stay small.
 *
 * Each holds a window of consecutive numbers, which a script moves on. So any single reply can be checked: it must show
 * one whole window, which is no older than the last one that was acknowledged before the read began. The same holds for
 * a copy, which is large enough to be uploaded in runs with a low `cluster-copy-threshold`.
 */

import { Company, elementsOf, numberOf, together } from './company.ts';
import type { RawReply, Talker } from './talker.ts';

const WINDOW = 40;

/** Makes an element long enough for the window to be stored in cells. */
const PADDING = ':'.padEnd(60, 'x');

interface Kind {
  readonly key: string;
  /** Lua: the newest element or nil; adding the element `e` with the number `n`; removing the oldest element `e`. */
  readonly newest: string;
  readonly add: string;
  readonly remove: string;
  readonly read: (key: string) => string[];
  /** Whether the reply lists the elements from the oldest to the newest. */
  readonly isOrdered: boolean;
  readonly copy: (from: string, to: string) => string[];
}

const highestOf = (command: string): string =>
  `local top for _, e in ipairs(redis.call('${command}', key)) do if not top or e > top then top = e end end return top`;

const KINDS: readonly Kind[] = [
  {
    key: 'churn:hash',
    newest: highestOf('HKEYS'),
    add: "redis.call('HSET', key, e, e)",
    remove: "redis.call('HDEL', key, e)",
    read: (key) => ['HVALS', key],
    isOrdered: false,
    copy: (from, to) => ['COPY', from, to, 'REPLACE'],
  },
  {
    key: 'churn:set',
    newest: highestOf('SMEMBERS'),
    add: "redis.call('SADD', key, e)",
    remove: "redis.call('SREM', key, e)",
    read: (key) => ['SMEMBERS', key],
    isOrdered: false,
    copy: (from, to) => ['SUNIONSTORE', to, from],
  },
  {
    key: 'churn:scores',
    newest: "return redis.call('ZREVRANGE', key, 0, 0)[1]",
    add: "redis.call('ZADD', key, n, e)",
    remove: "redis.call('ZPOPMIN', key)",
    read: (key) => ['ZRANGEBYSCORE', key, '-inf', '+inf'],
    isOrdered: true,
    copy: (from, to) => ['ZRANGESTORE', to, from, '0', '-1'],
  },
  {
    key: 'churn:queue',
    newest: "return redis.call('LINDEX', key, -1)",
    add: "redis.call('RPUSH', key, e)",
    remove: "redis.call('LPOP', key)",
    read: (key) => ['LRANGE', key, '0', '-1'],
    isOrdered: true,
    copy: (from, to) => ['COPY', from, to, 'REPLACE'],
  },
];

/** Moves the window of KEYS[1] by ARGV[1], and returns its newest number. */
function scriptOf({ newest, add, remove }: Kind): string {
  return `local key = KEYS[1]
    local function element(n) return string.format('%06d', n) .. '${PADDING}' end
    local top = (function() ${newest} end)()
    local last = top and tonumber(string.sub(top, 1, 6)) or 0
    for n = last + 1, last + ARGV[1] do
      local e = element(n) ${add}
      if n > ${WINDOW} then e = element(n - ${WINDOW}) ${remove} end
    end
    return last + ARGV[1]`;
}

function elementOf(n: number): string {
  return String(n).padStart(6, '0') + PADDING;
}

function copyOf({ key }: Kind): string {
  return `${key}:copy`;
}

/** What the clients know of one key's newest number. */
class Progress {
  acknowledged = 0;
  /** The sum of all steps that were sent. */
  sent = 0;
  readonly answers = new Set<number>();
}

export class ChurnCompany extends Company {
  readonly keys = KINDS.flatMap((kind) => [kind.key, copyOf(kind)]);
  private readonly progress = new Map(KINDS.map((kind) => [kind, new Progress()]));

  async finish(checker: Talker): Promise<void> {
    for (const [kind, { acknowledged }] of this.progress) {
      const [own, copy] = elementsOf(await checker.askSurely(together(kind.read(kind.key), kind.read(copyOf(kind)))));
      this.audit(kind, own, acknowledged);
      this.audit(kind, copy, 0);
    }
  }

  protected async turn(talker: Talker): Promise<void> {
    const kind = this.random.pick(KINDS);
    const { acknowledged } = this.progressOf(kind);
    const dice = this.random.next();
    if (dice < 0.6) await this.move(talker, kind);
    else if (dice < 0.85) await this.read(talker, kind, kind.key, acknowledged);
    else if ((await talker.ask([kind.copy(kind.key, copyOf(kind))])).kind === 'done') {
      // A copy that began earlier and commits later has read the source later too.
      await this.read(talker, kind, copyOf(kind), acknowledged);
    }
  }

  private progressOf(kind: Kind): Progress {
    return this.progress.get(kind) as Progress;
  }

  private async move(talker: Talker, kind: Kind): Promise<void> {
    const progress = this.progressOf(kind);
    const step = this.random.pick([1, 1, 5, 25, 60]);
    const least = progress.acknowledged + step;
    progress.sent += step;
    // A second declared key makes the script a transaction.
    const keys = this.random.chance(0.25) ? [kind.key, copyOf(kind)] : [kind.key];
    const told = await talker.ask([['EVAL', scriptOf(kind), String(keys.length), ...keys, String(step)]]);
    if (told.kind !== 'done') return;
    const newest = numberOf(told.reply);
    if (newest < least || progress.answers.has(newest)) this.world.violation(`${kind.key} has gone back to ${newest}`);
    progress.answers.add(newest);
    progress.acknowledged = Math.max(progress.acknowledged, newest);
  }

  private async read(talker: Talker, kind: Kind, key: string, least: number): Promise<void> {
    const told = await talker.ask([kind.read(key)]);
    if (told.kind === 'done') this.audit(kind, told.reply, least);
  }

  private audit(kind: Kind, reply: RawReply | undefined, least: number): void {
    const listed = elementsOf(reply).map(String);
    const elements = kind.isOrdered ? listed : listed.toSorted();
    const newest = Number(elements.at(-1)?.slice(0, 6) ?? 0);
    const length = Math.min(newest, WINDOW);
    const window = Array.from({ length }, (_, i) => elementOf(newest - length + 1 + i));
    if (elements.join() === window.join() && newest >= least && newest <= this.progressOf(kind).sent) return;
    const numbers = elements.map((element) => Number(element.slice(0, 6))).join(' ');
    this.world.violation(`${kind.key} or its copy shows ${numbers}, but must show a window that reaches ${least}`);
  }
}
