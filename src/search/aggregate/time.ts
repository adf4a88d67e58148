/** Formats and parses times with the conversions of C's `strftime`, in UTC and in English. */

export const DEFAULT_TIME_FORMAT = '%FT%TZ';

const DAY_MS = 24 * 60 * 60 * 1000;

const DAYS = ['Sunday', 'Monday', 'Tuesday', 'Wednesday', 'Thursday', 'Friday', 'Saturday'];
const MONTHS = 'January February March April May June July August September October November December'.split(' ');

/** Conversions that stand for a sequence of others. */
const COMPOSITES: Readonly<Record<string, string>> = {
  c: '%a %b %e %H:%M:%S %Y',
  D: '%m/%d/%y',
  F: '%Y-%m-%d',
  h: '%b',
  n: '\n',
  r: '%I:%M:%S %p',
  R: '%H:%M',
  t: '\t',
  T: '%H:%M:%S',
  x: '%m/%d/%y',
  X: '%H:%M:%S',
};

function expand(template: string): string {
  return template.replaceAll(/%(.)/gs, (whole, letter: string) => COMPOSITES[letter] ?? whole);
}

/** The date of a Unix timestamp, without its fraction of a second. Returns undefined if it is out of range. */
export function dateOf(seconds: number | undefined): Date | undefined {
  const date = new Date(Math.trunc(seconds ?? NaN) * 1000);
  return Number.isNaN(date.getTime()) ? undefined : date;
}

/** The first of January is day 0. */
export function dayOfYear(date: Date): number {
  return (date.getTime() - new Date(date).setUTCMonth(0, 1)) / DAY_MS;
}

function padded(number: number, width = 2, filler = '0'): string {
  return String(number).padStart(width, filler);
}

function daysSinceMonday(date: Date): number {
  return (date.getUTCDay() + 6) % 7;
}

/** A week of ISO 8601 belongs to the year of its Thursday. */
function thursdayOf(date: Date): Date {
  return new Date(date.getTime() + (3 - daysSinceMonday(date)) * DAY_MS);
}

const WRITERS: Readonly<Record<string, (date: Date) => string | number | undefined>> = {
  a: (date) => DAYS[date.getUTCDay()]?.slice(0, 3),
  A: (date) => DAYS[date.getUTCDay()],
  b: (date) => MONTHS[date.getUTCMonth()]?.slice(0, 3),
  B: (date) => MONTHS[date.getUTCMonth()],
  C: (date) => padded(Math.floor(date.getUTCFullYear() / 100)),
  d: (date) => padded(date.getUTCDate()),
  e: (date) => padded(date.getUTCDate(), 2, ' '),
  g: (date) => padded(thursdayOf(date).getUTCFullYear() % 100),
  G: (date) => thursdayOf(date).getUTCFullYear(),
  H: (date) => padded(date.getUTCHours()),
  I: (date) => padded(date.getUTCHours() % 12 || 12),
  j: (date) => padded(dayOfYear(date) + 1, 3),
  m: (date) => padded(date.getUTCMonth() + 1),
  M: (date) => padded(date.getUTCMinutes()),
  p: (date) => (date.getUTCHours() < 12 ? 'AM' : 'PM'),
  s: (date) => date.getTime() / 1000,
  S: (date) => padded(date.getUTCSeconds()),
  u: (date) => daysSinceMonday(date) + 1,
  U: (date) => padded(Math.floor((dayOfYear(date) + 7 - date.getUTCDay()) / 7)),
  V: (date) => padded(Math.floor(dayOfYear(thursdayOf(date)) / 7) + 1),
  w: (date) => date.getUTCDay(),
  W: (date) => padded(Math.floor((dayOfYear(date) + 7 - daysSinceMonday(date)) / 7)),
  y: (date) => padded(date.getUTCFullYear() % 100),
  Y: (date) => date.getUTCFullYear(),
  z: () => '+0000',
  Z: () => 'GMT',
  '%': () => '%',
};

/** An unknown conversion is copied as it is. */
export function formatTime(date: Date, template: string): string {
  return expand(template).replaceAll(/%(.)/gs, (whole, letter: string) => String(WRITERS[letter]?.(date) ?? whole));
}

type TimePart = 'year' | 'month' | 'day' | 'hour' | 'minute' | 'second' | 'afternoon' | 'zoneMinutes' | 'ignored';

/** The text that a conversion accepts, the part of the time that it gives, and how, if the text is not just a number. */
type Reader = readonly [pattern: RegExp, part: TimePart, valueOf?: (text: string) => number];

function namesPattern(names: readonly string[]): RegExp {
  return new RegExp([...names, ...names.map((name) => name.slice(0, 3))].join('|'), 'iy');
}

const DAY_NAME: Reader = [namesPattern(DAYS), 'ignored'];
const MONTH_NAME: Reader = [
  namesPattern(MONTHS),
  'month',
  (text) => MONTHS.findIndex((month) => month.toLowerCase().startsWith(text.toLowerCase())) + 1,
];
const DAY_OF_MONTH: Reader = [/ ?(?:3[01]|[12]\d|0?[1-9])/y, 'day'];

const READERS: Readonly<Record<string, Reader>> = {
  a: DAY_NAME,
  A: DAY_NAME,
  b: MONTH_NAME,
  B: MONTH_NAME,
  d: DAY_OF_MONTH,
  e: DAY_OF_MONTH,
  H: [/2[0-3]|[01]?\d/y, 'hour'],
  I: [/1[0-2]|0?[1-9]/y, 'hour', (text) => Number(text) % 12],
  j: [/\d{1,3}/y, 'day'],
  m: [/1[0-2]|0?[1-9]/y, 'month'],
  M: [/[0-5]?\d/y, 'minute'],
  p: [/[ap]m/iy, 'afternoon', (text) => Number(text.toLowerCase() === 'pm')],
  s: [/\d{1,12}/y, 'second'],
  S: [/60|[0-5]?\d/y, 'second'],
  y: [/\d\d?/y, 'year', (text) => Number(text) + (Number(text) < 69 ? 2000 : 1900)],
  Y: [/\d{1,4}/y, 'year'],
  z: [/Z|[+-]\d\d(?::?\d\d)?/y, 'zoneMinutes', zoneMinutes],
  Z: [/GMT|UTC/y, 'ignored'],
  '%': [/%/y, 'ignored'],
};

const SPACES: Reader = [/\s*/y, 'ignored'];

function zoneMinutes(text: string): number {
  const digits = text.slice(1).replace(':', '');
  return (text.startsWith('-') ? -1 : 1) * (60 * Number(digits.slice(0, 2)) + Number(digits.slice(2)));
}

/** Returns the Unix timestamp, or undefined if the text does not begin as the template says. */
export function parseTime(text: string, template: string): number | undefined {
  const parts: Partial<Record<TimePart, number>> = {};
  let at = 0;
  for (const [piece, letter] of expand(template).matchAll(/%(.)|./gs)) {
    if (letter === undefined && piece.trim() !== '') {
      if (text.charAt(at++) !== piece) return undefined;
      continue;
    }
    const reader = letter === undefined ? SPACES : READERS[letter];
    if (reader === undefined) return undefined;
    const [pattern, part, valueOf = Number] = reader;
    pattern.lastIndex = at;
    const found = pattern.exec(text)?.[0];
    if (found === undefined) return undefined;
    at += found.length;
    parts[part] = valueOf(found);
  }
  const { year = 1970, month = 1, day = 1, hour = 0, minute = 0, second = 0, afternoon = 0 } = parts;
  const minutes = 60 * (hour < 12 ? hour + 12 * afternoon : hour) + minute - (parts.zoneMinutes ?? 0);
  return new Date(0).setUTCFullYear(year, month - 1, day) / 1000 + 60 * minutes + second;
}
