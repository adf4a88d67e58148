/**
 * What a script has done outside of Lua, so that its second run can get the same results (lua-run.ts).
 *
 * The arguments of the first commands are kept as they came; those of all others lie in a flat list, since an array for
 * each would live until the script ends, and in a loop collecting them would take longer than running the commands.
 */

import { LuaTable, type LuaValue } from '../../lua/values.ts';
import { ownBytes, type Reply } from '../../commands/reply.ts';
import { luaValueOf } from './lua-values.ts';

/** A result that Lua got as a table. It may have changed it, so the next one is made from the reply. */
class TableResult {
  reply: Reply;
  readonly resp: 2 | 3;
  constructor(reply: Reply, resp: 2 | 3) {
    this.reply = reply;
    this.resp = resp;
  }
}

/** Deeds whose arguments are kept as they came: as many as most scripts have. */
const FIRST = 32;

/** More equal arguments are not looked for. */
const MAX_SAME = 2 ** 12;

export class Deeds {
  private readonly first: (readonly LuaValue[])[] = [];
  /**
   * For each later deed the number of its arguments times `MAX_SAME`, plus how many of the first are those of the deed
   * before it; then the other arguments.
   */
  private readonly words: LuaValue[] = [];
  private readonly results: (LuaValue | TableResult)[] = [];
  /** The arguments of the deed that was added or repeated last. */
  private last: readonly LuaValue[] = [];
  /** Deeds that were repeated, and where in `words` the next one is. */
  private repeated = 0;
  private at = 0;

  /** `value`: what Lua got for `reply`. */
  add(words: readonly LuaValue[], value: LuaValue, reply: Reply, resp: 2 | 3): void {
    this.results.push(value instanceof LuaTable ? new TableResult(reply, resp) : value);
    if (this.results.length <= FIRST) this.first.push(words);
    else this.addWords(words);
    this.last = words;
  }

  private addWords(words: readonly LuaValue[]): void {
    const { last } = this;
    const most = Math.min(last.length, words.length, MAX_SAME - 1);
    let same = 0;
    // In a loop mostly the name and the key.
    while (same < most && typeof words[same] === 'string' && words[same] === last[same]) same++;
    this.words.push(words.length * MAX_SAME + same);
    for (let i = same; i < words.length; i++) this.words.push(words[i]);
  }

  /** The script starts over: what replies refer to may change before they are read again. */
  keep(): void {
    this.last = [];
    for (const result of this.results) if (result instanceof TableResult) result.reply = ownBytes(result.reply);
  }

  get isEmpty(): boolean {
    return this.results.length === 0;
  }

  get isRepeating(): boolean {
    return this.repeated < this.results.length;
  }

  /** Whether the next deed had these arguments. Requires: isRepeating. */
  isNext(words: readonly LuaValue[]): boolean {
    const { at, last } = this;
    const whole = this.first[this.repeated];
    if (whole !== undefined) {
      this.last = words;
      return whole.length === words.length && whole.every((word, i) => Object.is(word, words[i]));
    }
    const head = this.words[at] as number;
    if (Math.floor(head / MAX_SAME) !== words.length) return false;
    const same = head % MAX_SAME;
    for (let i = 0; i < words.length; i++) {
      if (!Object.is(i < same ? last[i] : this.words[at + 1 + i - same], words[i])) return false;
    }
    this.last = words;
    return true;
  }

  /** The result of the next deed. Requires: isNext. */
  repeat(): LuaValue {
    const isFirst = this.repeated < this.first.length;
    const result = this.results[this.repeated++];
    if (!isFirst) {
      const head = this.words[this.at] as number;
      this.at += 1 + Math.floor(head / MAX_SAME) - (head % MAX_SAME);
    }
    return result instanceof TableResult ? luaValueOf(result.reply, result.resp) : result;
  }
}
