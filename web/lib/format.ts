/** Numbers, sizes and times for people. */

/** Stands for a figure that is not known. */
export const UNKNOWN = '–';

const whole = new Intl.NumberFormat('en', { maximumFractionDigits: 0 });
const rounded = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });
const compact = new Intl.NumberFormat('en', { notation: 'compact', maximumSignificantDigits: 3 });

const SIZE_UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];

export const countText = (count: number): string => whole.format(count);
export const compactText = (count: number): string => compact.format(count);
export const percentText = (share: number): string => `${Number((100 * share).toFixed(share < 0.1 ? 1 : 0))} %`;

export function counted(count: number, one: string, several = `${one}s`): string {
  return `${countText(count)} ${count === 1 ? one : several}`;
}

export function sizeText(bytes: number): string {
  const unit = Math.min(SIZE_UNITS.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${unit === 0 ? countText(bytes) : rounded.format(bytes / 1024 ** unit)} ${SIZE_UNITS[unit]}`;
}

export function microsText(us: number): string {
  if (us < 1e3) return `${countText(us)} µs`;
  return us < 1e6 ? `${rounded.format(us / 1e3)} ms` : `${rounded.format(us / 1e6)} s`;
}

export function durationText(seconds: number): string {
  if (seconds < 120) return `${countText(seconds)} s`;
  if (seconds < 2 * 3600) return `${countText(seconds / 60)} min`;
  return seconds < 2 * 86_400 ? `${countText(seconds / 3600)} h` : `${countText(seconds / 86_400)} days`;
}

export function agoText(timeMs: number): string {
  return `${durationText(Math.max(0, Date.now() - timeMs) / 1000)} ago`;
}

/** The local time, such as `2030-01-31 03:00:00`. */
export function dateText(timeMs: number): string {
  return new Date(timeMs - new Date(timeMs).getTimezoneOffset() * 60_000).toISOString().slice(0, 19).replace('T', ' ');
}

export function sumOf<T>(items: readonly T[], valueOf: (item: T) => number): number {
  return items.reduce((sum, item) => sum + valueOf(item), 0);
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
