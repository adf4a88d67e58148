/** Draws latency through the events of a bad day as an SVG. Each event has a panel, and all share a logarithmic scale. */

import { quantile } from '../statistics.ts';

export interface ChartedEvent {
  readonly name: string;
  /** The waits of the requests that were due in each second. */
  readonly waitsBySecond: readonly (readonly number[])[];
}

const [WIDTH, HEIGHT, LEFT, RIGHT, TOP, BOTTOM] = [900, 290, 64, 892, 34, 246];
const LINES = [
  { name: 'median', share: 0.5, colour: '#0072b2' },
  { name: '99th percentile', share: 0.99, colour: '#d55e00' },
];

function label(x: number, y: number, content: string, anchor: string, colour = 'black'): string {
  return `<text x="${Math.round(x)}" y="${Math.round(y)}" text-anchor="${anchor}" fill="${colour}">${content}</text>`;
}

export function badDayChart(title: string, events: readonly ChartedEvent[]): string {
  const longestMs = events.flatMap(({ waitsBySecond }) => waitsBySecond.flat()).reduce((a, b) => Math.max(a, b), 100);
  const highest = Math.ceil(Math.log10(longestMs));
  const y = (ms: number): number => Math.round(BOTTOM - ((BOTTOM - TOP) * Math.log10(Math.max(1, ms))) / highest);
  const width = (RIGHT - LEFT) / events.length;
  const panel = ({ name, waitsBySecond }: ChartedEvent, i: number): string[] => {
    const x = (part: number): number => LEFT + width * (i + part);
    const points = (share: number): string[] =>
      waitsBySecond.map((waits, second) => {
        const ms = quantile(Float64Array.from(waits).sort(), share);
        return `${x((second + 0.5) / waitsBySecond.length).toFixed(1)},${y(ms)}`;
      });
    return [
      `<rect x="${Math.round(x(0))}" y="${TOP}" width="${Math.round(width)}" height="${BOTTOM - TOP}" opacity="${i % 2 === 0 ? 0.05 : 0}"/>`,
      label(x(0.5), BOTTOM + 16, name, 'middle'),
      label(x(0.5), BOTTOM + 32, `${waitsBySecond.length} s`, 'middle', '#666'),
      ...LINES.map(
        ({ share, colour }) => `<polyline points="${points(share).join(' ')}" fill="none" stroke="${colour}"/>`,
      ),
    ];
  };
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${HEIGHT}" font-family="sans-serif" font-size="12">`,
    '<rect width="100%" height="100%" fill="white"/>',
    label(LEFT, 20, title, 'start'),
    ...LINES.map(({ name, colour }, i) => label(RIGHT - 64 * i, 20, name, 'end', colour)),
    ...Array.from({ length: highest + 1 }, (_, power) => 10 ** power).flatMap((ms) => [
      `<path d="M${LEFT} ${y(ms)}H${RIGHT}" stroke="#ccc"/>`,
      label(LEFT - 6, y(ms) + 4, `${ms} ms`, 'end'),
    ]),
    ...events.flatMap(panel),
    '</svg>\n',
  ].join('\n');
}
