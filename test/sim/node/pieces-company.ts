/**
 * Large strings in pieces, with pieces so small that a few kilobytes take every path of a large value: uploads, copies
 * in parts and streamed replies.
 *
 * A string is a sequence of blocks, each of which repeats a label that no other block has. Blocks are not aligned with
 * pieces, so a lost, stale or misplaced piece tears a block. The sequences of labels must be linearizable across both keys.
 */

import { linearizable, type Observed } from '../cluster/linearizable.ts';
import { Company, elementsOf, together } from './company.ts';
import type { RawReply, Talker } from './talker.ts';

const BLOCK_BYTES = 100;
const GAP = '-';

/** A write has one of these numbers of blocks: in the head, in a delta, or uploaded. */
const BLOCK_COUNTS = [1, 2, 5, 15, 30, 45];

/** An offset lies up to this many blocks from the start, so some leave a gap. */
const MAX_OFFSET = 60;

const KEYS = ['pieces:a', 'pieces:b'] as const;
const NO_SOURCE = '-ERR no such key';
const APPEND_TO_BOTH = "redis.call('APPEND', KEYS[1], ARGV[1]) return redis.call('APPEND', KEYS[2], ARGV[2])";

/** The labels of each key's blocks. A missing key has none. */
type Strings = readonly (readonly string[])[];

interface Operation {
  readonly commands: readonly (readonly string[])[];
  /** The prefix of the labels that it writes. */
  readonly writes?: string;
  /** Returns the strings afterwards. Left out for a read. */
  readonly change?: (strings: Strings) => Strings;
  /** Returns what the reply must show, given the strings before. */
  readonly shows: (strings: Strings) => string;
}

interface Asked {
  readonly operation: Operation;
  /** Undefined if the outcome is unknown. */
  readonly shown: string | undefined;
}

function blockOf(label: string): string {
  return label === GAP ? '\0'.repeat(BLOCK_BYTES) : ''.padEnd(BLOCK_BYTES, `${label};`);
}

function valueOf(labels: readonly string[]): string {
  return labels.map(blockOf).join('');
}

function withString(strings: Strings, key: number, labels: readonly string[]): Strings {
  return strings.with(key, labels);
}

function at(strings: Strings, key: number): readonly string[] {
  return strings[key] ?? [];
}

function overwritten(old: readonly string[], offset: number, labels: readonly string[]): string[] {
  const length = Math.max(old.length, offset + labels.length);
  return Array.from({ length }, (_, i) => labels[i - offset] ?? old[i] ?? GAP);
}

export class PiecesCompany extends Company {
  readonly keys = KEYS;
  private readonly history: Observed<Asked>[] = [];
  private written = 0;

  async finish(checker: Talker): Promise<void> {
    const operation = this.readBoth();
    const callMs = this.world.loop.nowUs;
    const shown = this.shownBy(await checker.askSurely(operation.commands));
    this.history.push({ op: { operation, shown }, callMs, returnMs: this.world.loop.nowUs });
    // A write of unknown outcome whose labels nobody has seen most likely did not happen, and only slows the search.
    const seen = this.history.map(({ op }) => op.shown ?? '').join();
    const likely = this.history.filter(({ op }) => op.shown !== undefined || seen.includes(op.operation.writes ?? ''));
    if (verdictOf(likely) === 'yes' || verdictOf(this.history) !== 'no') return;
    const lines = this.history.map(({ op, callMs: from, returnMs }) => {
      const words = op.operation.commands.map((each) => each.map((word) => word.slice(0, 12)).join(' ')).join('; ');
      return `  ${from}..${returnMs} ${words} → ${op.shown?.slice(0, 200) ?? 'unknown'}`;
    });
    this.world.violation(`the large strings are not linearizable:\n${lines.join('\n')}`);
  }

  protected async turn(talker: Talker): Promise<void> {
    const { loop } = this.world;
    const key = this.random.pick([0, 1]);
    const operation = this.random.chance(0.45) ? this.drawRead(key) : this.drawWrite(key);
    const callMs = loop.nowUs;
    const told = await talker.ask(operation.commands, { refusal: NO_SOURCE });
    if (told.kind === 'done')
      this.history.push({ op: { operation, shown: this.shownBy(told.reply) }, callMs, returnMs: loop.nowUs });
    else if (told.kind === 'unknown' && operation.change !== undefined)
      this.history.push({ op: { operation, shown: undefined }, callMs, returnMs: Number.POSITIVE_INFINITY });
  }

  private readBoth(): Operation {
    const commands = together(...KEYS.map((key) => ['GET', key]));
    return { commands, shows: (strings) => strings.map((labels) => labels.join(' ')).join() };
  }

  private drawRead(key: number): Operation {
    const name = KEYS[key] as string;
    const dice = this.random.next();
    const shows = (strings: Strings): string => at(strings, key).join(' ');
    if (dice < 0.5) return { commands: [['GET', name]], shows };
    if (dice < 0.65) return { commands: [['MGET', 'pieces:none', name]], shows: (strings) => `,${shows(strings)}` };
    if (dice < 0.8) return this.readBoth();
    const first = this.random.between(0, MAX_OFFSET / 2);
    const past = first + this.random.pick(BLOCK_COUNTS);
    return {
      commands: [['GETRANGE', name, String(first * BLOCK_BYTES), String(past * BLOCK_BYTES - 1)]],
      shows: (strings) => at(strings, key).slice(first, past).join(' '),
    };
  }

  private drawWrite(key: number): Operation {
    const other = 1 - key;
    const [name, otherName] = [KEYS[key], KEYS[other]] as [string, string];
    const writes = `w${++this.written}.`;
    const draw = (part: string): string[] =>
      Array.from({ length: this.random.pick(BLOCK_COUNTS) }, (_, i) => `${writes}${part}${i}`);
    const [labels, more] = [draw('a'), draw('b')];
    const value = valueOf(labels);
    const set = (strings: Strings): Strings => withString(strings, key, labels);
    const appended = (strings: Strings, to: number, tail: readonly string[]): Strings =>
      withString(strings, to, [...at(strings, to), ...tail]);
    const lengthAfter = (change: (strings: Strings) => Strings, of: number): Omit<Operation, 'commands'> => ({
      writes,
      change,
      shows: (strings) => `:${at(change(strings), of).length * BLOCK_BYTES}`,
    });
    const old = (strings: Strings): string => at(strings, key).join(' ');
    const copied = (strings: Strings): Strings =>
      at(strings, key).length === 0 ? strings : withString(strings, other, at(strings, key));
    const offset = this.random.between(0, MAX_OFFSET);
    const choices: readonly Operation[] = [
      { commands: [['SET', name, value]], writes, change: set, shows: () => 'OK' },
      { commands: [['SET', name, value, 'GET']], writes, change: set, shows: old },
      { commands: [['APPEND', name, value]], ...lengthAfter((strings) => appended(strings, key, labels), key) },
      {
        commands: [['SETRANGE', name, String(offset * BLOCK_BYTES), value]],
        ...lengthAfter((strings) => withString(strings, key, overwritten(at(strings, key), offset, labels)), key),
      },
      {
        commands: [['MSET', name, value, otherName, valueOf(more)]],
        writes,
        change: (strings) => withString(set(strings), other, more),
        shows: () => 'OK',
      },
      {
        commands: [['EVAL', APPEND_TO_BOTH, '2', name, otherName, value, valueOf(more)]],
        ...lengthAfter((strings) => appended(appended(strings, key, labels), other, more), other),
      },
      {
        commands: together(['COPY', name, otherName, 'REPLACE'], ['APPEND', name, value]),
        writes,
        change: (strings) => appended(copied(strings), key, labels),
        shows: (strings) => {
          const { length } = at(strings, key);
          return `:${Math.min(1, length)},:${(length + labels.length) * BLOCK_BYTES}`;
        },
      },
      {
        commands: [['RENAME', name, otherName]],
        change: (strings) => withString(copied(strings), key, []),
        shows: (strings) => (at(strings, key).length === 0 ? NO_SOURCE : 'OK'),
      },
      { commands: [['GETDEL', name]], change: (strings) => withString(strings, key, []), shows: old },
    ];
    return this.random.pick(choices);
  }

  /** Returns a reply with its strings as labels, and reports a block that is torn. */
  private shownBy(reply: RawReply): string {
    if (Array.isArray(reply))
      return elementsOf(reply)
        .map((each) => this.shownBy(each))
        .join();
    if (typeof reply === 'number') return `:${reply}`;
    if (typeof reply !== 'string' || reply === 'OK') return reply === null ? '' : String(reply);
    const labels: string[] = [];
    for (let from = 0; from < reply.length; from += BLOCK_BYTES) {
      const block = reply.slice(from, from + BLOCK_BYTES);
      const label = block.startsWith('\0') ? GAP : block.slice(0, block.indexOf(';'));
      if (block !== blockOf(label)) this.world.violation(`a large string has a torn block: ${JSON.stringify(block)}`);
      labels.push(label);
    }
    return labels.join(' ');
  }
}

function verdictOf(history: readonly Observed<Asked>[]): ReturnType<typeof linearizable> {
  return linearizable<Asked, string>(
    history,
    ',',
    (state, { op: { operation, shown } }) => {
      const strings = state.split(',').map((labels) => (labels === '' ? [] : labels.split(' ')));
      if (shown !== undefined && shown !== operation.shows(strings)) return undefined;
      return (operation.change?.(strings) ?? strings).map((labels) => labels.join(' ')).join();
    },
    ({ operation }) => JSON.stringify(operation.commands),
  );
}
