/** Times as an operator types and reads them, in the time zone of this machine. */

import { LineMistake } from './command-line.ts';

const UNIT_MS: Readonly<Record<string, number>> = { s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** Returns the milliseconds of a text such as `15m`, or undefined if it has another form. */
export function durationIn(text: string): number | undefined {
  const [, amount, unit = ''] = /^(\d+(?:\.\d+)?)([smhd])$/.exec(text) ?? [];
  return amount === undefined ? undefined : Number(amount) * (UNIT_MS[unit] ?? 0);
}

/**
 * Returns the Unix time in milliseconds of an age, a time of day or a date. A time of day is its first occurrence from
 * `afterMs` on, or without that its latest one. Throws `LineMistake`.
 */
export function timeIn(text: string, nowMs: number, afterMs?: number): number {
  const ageMs = durationIn(text);
  if (ageMs !== undefined) return Math.max(0, Math.round(nowMs - ageMs));

  const [, hours, minutes, seconds = '0'] = /^([01]?\d|2[0-3]):([0-5]\d)(?::([0-5]\d))?$/.exec(text) ?? [];
  if (hours !== undefined) {
    const date = new Date(afterMs ?? nowMs);
    const sameDayMs = date.setHours(Number(hours), Number(minutes), Number(seconds), 0);
    const days = afterMs === undefined ? -Number(sameDayMs > nowMs) : Number(sameDayMs < afterMs);
    return date.setDate(date.getDate() + days);
  }

  const [, day, time = '00:00'] = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:.+))?$/.exec(text) ?? [];
  const ms = day === undefined ? NaN : Date.parse(`${day}T${time}`);
  // `Date.parse` takes 30 February for a day in March.
  if (ms >= 0 && new Date(`${day}T00:00Z`).toISOString().slice(0, 10) === day) return ms;
  throw new LineMistake(`'${text}' is not a time: use a form such as 15m, 03:00 or 2030-01-31T03:00`);
}

/** Such as `2030-01-31 03:00:00.000`, which `timeIn` reads back. */
export function localTimeText(ms: number): string {
  return new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString().slice(0, -1).replace('T', ' ');
}
