/**
 * The lines of the log, from the records that pino makes.
 *
 * ```
 * json     {"level":30,"time":1766526466406,"pid":12,"hostname":"a","name":"kvorum","port":6379,"msg":"ready"}
 * legacy   12:M 23 Dec 2026 21:47:46.406 * ready port=6379                 as Redis writes them
 * logfmt   pid=12 role=primary timestamp="23 Dec 2026 21:47:46.406" level=notice message=ready port=6379    as Valkey
 * ```
 */

import { oneLine } from '../util/one-line.ts';

export type LogFormat = 'auto' | 'json' | 'legacy' | 'logfmt';

/** The fields that pino adds to each record. They identify the process, or are printed at the start of the line. */
const OWN_FIELDS = new Set(['level', 'time', 'pid', 'hostname', 'name', 'msg']);

const MONTHS = ['Jan', 'Feb', 'Mar', 'Apr', 'May', 'Jun', 'Jul', 'Aug', 'Sep', 'Oct', 'Nov', 'Dec'];

/** pino's levels from the highest, with Redis's names and marks, and those of syslog. */
const LEVELS = [
  { from: 40, name: 'warning', mark: '#', severity: 4 },
  { from: 30, name: 'notice', mark: '*', severity: 5 },
  { from: 0, name: 'debug', mark: '.', severity: 7 },
] as const;

type LogRecord = Readonly<Record<string, unknown>>;

/** Turns a line of JSON into one of the format, with its line feed. */
export function formatLine(json: string, format: 'json' | 'legacy' | 'logfmt'): string {
  if (format === 'json') return json;
  const record = JSON.parse(json) as LogRecord;
  const { name: level, mark } = levelOf(record);
  const timestamp = localTime(new Date(Number(record['time'])));
  const pid = Number(record['pid']);
  if (format === 'legacy') return `${pid}:M ${timestamp} ${mark} ${messageOf(record)}\n`;
  const first = { pid, role: 'primary', timestamp, level, message: record['msg'] };
  return `${pairsOf([...Object.entries(first), ...fieldsOf(record)]).join(' ')}\n`;
}

/** The message with its fields, and its severity in syslog. */
export function syslogEntry(json: string): { readonly severity: number; readonly text: string } {
  const record = JSON.parse(json) as LogRecord;
  return { severity: levelOf(record).severity, text: messageOf(record) };
}

function messageOf(record: LogRecord): string {
  // A line feed in the text would make a second entry of it.
  const text = oneLine(String(record['msg']));
  return [text, ...pairsOf(fieldsOf(record))].join(' ');
}

function fieldsOf(record: LogRecord): [string, unknown][] {
  return Object.entries(record).filter(([name]) => !OWN_FIELDS.has(name));
}

function levelOf(record: LogRecord): (typeof LEVELS)[number] {
  return LEVELS.find(({ from }) => Number(record['level']) >= from) ?? LEVELS[2];
}

function pairsOf(fields: readonly (readonly [string, unknown])[]): string[] {
  return fields.map(([name, value]) => `${name}=${quoted(textOf(value))}`);
}

function textOf(value: unknown): string {
  if (typeof value === 'string') return value;
  return Array.isArray(value) ? value.map(textOf).join(',') : JSON.stringify(value);
}

function quoted(text: string): string {
  return oneLine(/^[^\s"=\\\p{Cc}]+$/u.test(text) ? text : JSON.stringify(text));
}

/** `23 Dec 2026 21:47:46.406`, in the time zone of the machine. */
function localTime(at: Date): string {
  const two = (value: number): string => String(value).padStart(2, '0');
  const clock = [at.getHours(), at.getMinutes(), at.getSeconds()].map(two).join(':');
  const ms = String(at.getMilliseconds()).padStart(3, '0');
  return `${two(at.getDate())} ${MONTHS[at.getMonth()]} ${at.getFullYear()} ${clock}.${ms}`;
}
