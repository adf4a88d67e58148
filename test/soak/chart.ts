/** Draws a soak as an SVG: a row for each kind of event, and below them a panel for each series. Faults are shaded throughout. */

import { quantile } from '../bench/statistics.ts';
import type { Period } from './timeline.ts';
import type { Point } from './trend.ts';

const [WIDTH, LEFT, RIGHT, TOP] = [1200, 190, 1180, 36];
const [ROW, PANEL, GAP] = [14, 64, 12];
const COLOURS = { fault: '#d55e00', step: '#0072b2' };

function label(x: number, y: number, content: string | number, anchor = 'start'): string {
  return `<text x="${x}" y="${y}" text-anchor="${anchor}">${content}</text>`;
}

export function soakChart(
  title: string,
  periods: readonly Period[],
  series: ReadonlyMap<string, readonly Point[]>,
  endMs: number,
): string {
  const x = (ms: number): number => Math.round(LEFT + (RIGHT - LEFT) * Math.min(1, ms / endMs));
  const names = [...new Set(periods.toSorted((a, b) => b.kind.localeCompare(a.kind)).map(({ name }) => name))];
  const panelsTop = TOP + ROW * names.length + GAP;
  const bottom = panelsTop + (PANEL + GAP) * series.size;
  const bar = ({ kind, fromMs, untilMs }: Period, y: number, height: number, opacity: number): string =>
    `<rect x="${x(fromMs)}" y="${y}" width="${Math.max(2, x(untilMs) - x(fromMs))}" height="${height}" fill="${COLOURS[kind]}" opacity="${opacity}"/>`;
  const panel = ([name, points]: [string, readonly Point[]], i: number): string[] => {
    const top = panelsTop + (PANEL + GAP) * i;
    // A few peaks would flatten the rest, so they are cut off.
    const most = Math.ceil(1.3 * quantile(Float64Array.from(points, ({ value }) => value).sort(), 0.95)) || 1;
    const pixels = points.map(
      ({ atMs, value }) => `${x(atMs)},${(top + PANEL * (1 - Math.min(1, value / most))).toFixed(1)}`,
    );
    return [
      label(8, top + PANEL / 2 + 4, name),
      label(LEFT - 4, top + 9, most, 'end'),
      label(LEFT - 4, top + PANEL, 0, 'end'),
      `<path d="M${LEFT} ${top}v${PANEL}H${RIGHT}" fill="none" stroke="#999"/>`,
      `<polyline points="${pixels.join(' ')}" fill="none" stroke="black"/>`,
    ];
  };
  const tickMinutes = Math.ceil(endMs / 60_000 / 12);
  const ticks = Array.from({ length: 1 + endMs / 60_000 / tickMinutes }, (_, i) => i * tickMinutes);
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${bottom + 16}" font-family="sans-serif" font-size="12">`,
    '<rect width="100%" height="100%" fill="white"/>',
    label(8, 20, title),
    ...names.map((name, i) => label(8, TOP + ROW * i + 10, name)),
    ...periods.map((period) => bar(period, TOP + ROW * names.indexOf(period.name), ROW - 3, 1)),
    ...periods
      .filter(({ kind }) => kind === 'fault')
      .map((fault) => bar(fault, panelsTop, bottom - GAP - panelsTop, 0.12)),
    ...[...series].flatMap(panel),
    ...ticks.map((minutes) => label(x(60_000 * minutes), bottom + 6, `${minutes} min`, 'middle')),
    '</svg>\n',
  ].join('\n');
}
