/**
 * Converts replies to Lua values and back, as Redis does (redis.io, "Redis Lua API reference", data type conversion).
 * A script sees RESP2 replies unless it asks for RESP3 (`redis.setresp(3)`).
 *
 * | reply | Lua | Lua | reply |
 * |---|---|---|---|
 * | integer | number | number | integer, its fraction cut |
 * | bulk | string | string | bulk |
 * | null | false (RESP3: nil) | false, nil | null |
 * | array | table | table | array, up to the first nil |
 * | status | `{ok=}` | `{ok=}` | status |
 * | error | `{err=}`, or raised | `{err=}` | error |
 * | double, map, set, big number, verbatim, boolean in RESP3 | `{double=}`, `{map=}`, `{set=}`, `{big_number=}`, `{verbatim_string=}`, boolean | the same | the same |
 */

import { BulksReply } from '../../commands/collections/bulks-reply.ts';
import { bytesOf, latin1, pooledBytes, utf8, writeLatin1 } from '../../util/bytes.ts';
import { isAscii } from '../../lua/lib-string.ts';
import { run } from '../../lua/run-state.ts';
import { LuaTable, type LuaValue } from '../../lua/values.ts';
import { budget } from '../../util/budget.ts';
import { doubleText } from '../../commands/double-text.ts';
import {
  BigNumberReply,
  BooleanReply,
  DecimalReply,
  DoubleReply,
  EntriesReply,
  ErrorReply,
  MapReply,
  NullArray,
  PairsReply,
  type Reply,
  SetReply,
  SimpleString,
  VerbatimReply,
} from '../../commands/reply.ts';

/** From this length on the bytes of a string count as memory of the script. */
const LONG_BYTES = 4096;

/** Deepest nesting of tables in a reply, as in Redis. */
const MAX_DEPTH = 1000;

/** A table with one field. */
export function marked(mark: string, value: LuaValue): LuaTable {
  const table = new LuaTable();
  table.setField(mark, value);
  return table;
}

/** The error of a command; Redis marks it as already counted. */
function errorOf(reply: ErrorReply): LuaTable {
  const table = new LuaTable();
  table.setField('ignore_error_stats_update', true);
  table.setField('err', reply.message);
  return table;
}

function textOf(text: string): string {
  // Mostly an id or a number.
  return isAscii(text) ? text : latin1(utf8(text));
}

export function luaValueOf(reply: Reply, resp: 2 | 3): LuaValue {
  if (typeof reply === 'number') return reply;
  if (reply instanceof Uint8Array) return latin1(reply);
  if (typeof reply === 'string') return textOf(reply);
  if (typeof reply === 'bigint') return Number(reply);
  if (reply === null || reply instanceof NullArray) return resp === 3 ? undefined : false;
  if (Array.isArray(reply)) return listOf(reply as readonly Reply[], resp);
  if (reply instanceof SimpleString) return marked('ok', reply.text);
  if (reply instanceof ErrorReply) return errorOf(reply);
  if (reply instanceof PairsReply) {
    return listOf(resp === 3 ? reply.pairs.map((pair) => [...pair]) : reply.pairs.flat(), resp);
  }
  if (reply instanceof BulksReply) return luaValueOf(decoded(reply), resp);
  if (resp === 3) return richValue(reply);
  return reply instanceof MapReply ? flatList(reply.entries) : luaValueOf(asResp2(reply), resp);
}

/** Requires: it is the reply of a long write, which is never a map. */
function decoded(reply: BulksReply): Reply {
  return reply.kind === 'set' ? new SetReply(reply.strings()) : reply.strings();
}

/** A map as RESP2 shows it: keys and values, alternating. */
function flatList(entries: readonly (readonly [Reply, Reply])[]): LuaTable {
  const list: LuaValue[] = [undefined];
  for (const [key, value] of entries) list.push(luaValueOf(key, 2), luaValueOf(value, 2));
  return LuaTable.of(list);
}

function listOf(items: readonly Reply[], resp: 2 | 3): LuaTable {
  const list: LuaValue[] = [undefined];
  for (const item of items) list.push(luaValueOf(item, resp));
  return LuaTable.of(list);
}

/** A reply that RESP2 does not have. */
function richValue(reply: Reply): LuaValue {
  if (reply instanceof BooleanReply) return reply.value;
  if (reply instanceof DoubleReply) return marked('double', reply.value);
  if (reply instanceof DecimalReply) return marked('double', Number(reply.text));
  if (reply instanceof BigNumberReply) return marked('big_number', reply.digits);
  if (reply instanceof MapReply || reply instanceof EntriesReply) return marked('map', mapOf(reply.entries));
  if (reply instanceof SetReply) return marked('set', mapOf(reply.members.map((member) => [member, undefined])));
  if (reply instanceof VerbatimReply) {
    const parts = new LuaTable();
    parts.setField('format', reply.format);
    parts.setField('string', textOf(reply.text));
    return marked('verbatim_string', parts);
  }
  throw new Error('this reply type cannot be converted to a Lua value');
}

/** An undefined value becomes true, as in a set. */
function mapOf(entries: readonly (readonly [Reply, Reply | undefined])[]): LuaTable {
  const map = new LuaTable();
  for (const [key, value] of entries) {
    const name = luaValueOf(key, 3);
    if (name !== undefined && name === name) map.set(name, value === undefined ? true : luaValueOf(value, 3));
  }
  return map;
}

function asResp2(reply: Reply): Reply {
  if (reply instanceof EntriesReply) return reply.entries.map((entry) => [...entry]);
  if (reply instanceof SetReply) return reply.members;
  if (reply instanceof BooleanReply) return Number(reply.value);
  if (reply instanceof DoubleReply) return doubleText(reply.value);
  if (reply instanceof DecimalReply) return reply.text;
  if (reply instanceof BigNumberReply) return reply.digits;
  if (reply instanceof VerbatimReply) return reply.text;
  throw new Error('this reply type cannot be converted to a Lua value');
}

// --- back ----------------------------------------------------------------------------------------------------------

export function replyOf(value: LuaValue, resp: 2 | 3, depth = 0): Reply {
  if (depth > MAX_DEPTH) return new ErrorReply('ERR reached lua stack limit');
  if (typeof value === 'string') {
    if (value.length >= LONG_BYTES) run.watch.take(value.length);
    const bytes = pooledBytes(value.length);
    writeLatin1(bytes, 0, value);
    return bytes;
  }
  if (typeof value === 'number') return integerOf(value);
  if (typeof value === 'boolean') {
    if (resp === 3) return new BooleanReply(value);
    return value ? 1 : null;
  }
  return value instanceof LuaTable ? replyOfTable(value, resp, depth) : null;
}

function replyOfTable(table: LuaTable, resp: 2 | 3, depth: number): Reply {
  const special = table.keys.length === 0 ? undefined : markedReply(table, resp, depth);
  if (special !== undefined) return special;
  const items: Reply[] = [];
  for (let i = 1; ; i++) {
    const item = table.get(i);
    if (item === undefined) {
      spendOn(i);
      return items;
    }
    items.push(replyOf(item, resp, depth + 1));
  }
}

/** The reply of a table that one of its fields marks as something other than an array, in Redis's order. */
function markedReply(table: LuaTable, resp: 2 | 3, depth: number): Reply | undefined {
  const err = table.getString('err');
  if (typeof err === 'string') return new ErrorReply(errorText(err.replace(/[\r\n]+$/, '')));
  const ok = table.getString('ok');
  if (typeof ok === 'string') return new SimpleString(errorText(ok));
  const double = table.getString('double');
  if (typeof double === 'number') return new DoubleReply(double);
  const map = table.getString('map');
  if (map instanceof LuaTable) return new MapReply(entriesOf(map, resp, depth));
  const set = table.getString('set');
  if (set instanceof LuaTable) return new SetReply(entriesOf(set, resp, depth).map(([key]) => key));
  const digits = table.getString('big_number');
  if (typeof digits === 'string') return new BigNumberReply(oneLine(digits));
  const verbatim = table.getString('verbatim_string');
  return verbatim instanceof LuaTable ? verbatimOf(verbatim) : undefined;
}

function entriesOf(table: LuaTable, resp: 2 | 3, depth: number): [Reply, Reply][] {
  const entries: [Reply, Reply][] = [];
  for (let at = table.after(0); at !== 0; at = table.after(at)) {
    entries.push([replyOf(table.keyAt(at), resp, depth + 1), replyOf(table.valueAt(at), resp, depth + 1)]);
  }
  spendOn(entries.length);
  return entries;
}

/** A few tables that contain one another several times may make a reply without end: it ends with the script's time or memory. */
function spendOn(items: number): void {
  budget.step(items);
  if ((run.fuel = (run.fuel - items) | 0) < 0) run.isDue();
}

function verbatimOf(parts: LuaTable): Reply | undefined {
  const format = parts.getString('format');
  const text = parts.getString('string');
  if (typeof format !== 'string' || typeof text !== 'string') return undefined;
  const bytes = bytesOf(text);
  return new VerbatimReply(format.slice(0, 3).padEnd(3), Buffer.from(bytes).toString(), bytes);
}

/** Converts a double as C does to a long long. */
function integerOf(value: number): number | bigint {
  const whole = Math.trunc(value);
  if (Number.isSafeInteger(whole)) return whole + 0;
  if (Number.isNaN(value) || Math.abs(value) >= 2 ** 63) return -(2n ** 63n);
  return BigInt(whole);
}

/** The text of an error or a status, which ends at a zero byte, in one line. */
export function errorText(err: string): string {
  return oneLine(err.split('\0', 1)[0] as string);
}

function oneLine(text: string): string {
  return text.replaceAll(/[\r\n]/g, ' ');
}
