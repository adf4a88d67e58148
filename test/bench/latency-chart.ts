/** Draws p99 latency against the request rate as an SVG. Both axes are logarithmic. */

export interface Curve {
  readonly server: string;
  readonly isCold: boolean;
  readonly points: readonly { readonly perSecond: number; readonly p99Ms: number }[];
}

const [WIDTH, HEIGHT] = [760, 400];
const PLOT = { left: 60, right: 570, top: 40, bottom: 350 };
const LATENCY_TICKS_MS = [1, 3, 10, 30, 100, 300];

/** From the palette of Okabe and Ito, which colour-blind readers can tell apart. */
const COLOURS = ['#0072b2', '#d55e00', '#009e73', '#cc79a7'];

/** Maps values between the first and the last tick to pixels. Values beyond them are drawn at the edge. */
function logScale(ticks: readonly number[], from: number, to: number): (value: number) => number {
  const [low, high] = [ticks[0] as number, ticks.at(-1) as number];
  return (value) => {
    const share = Math.log(value / low) / Math.log(high / low);
    return Math.round(from + (to - from) * Math.min(1, Math.max(0, share)));
  };
}

function rateTicks(curves: readonly Curve[]): number[] {
  const rates = curves.flatMap(({ points }) => points.map(({ perSecond }) => perSecond)).sort((a, b) => a - b);
  const ticks = [1000 * 2 ** Math.floor(Math.log2((rates[0] ?? 1000) / 1000))];
  do ticks.push(2 * (ticks.at(-1) as number));
  while ((ticks.at(-1) as number) < (rates.at(-1) ?? 0));
  return ticks;
}

function text(x: number, y: number, anchor: string, content: string): string {
  return `<text x="${x}" y="${y}" text-anchor="${anchor}">${content}</text>`;
}

export function latencyChart(title: string, curves: readonly Curve[], targetMs: number): string {
  const { left, right, top, bottom } = PLOT;
  const ticks = rateTicks(curves);
  const x = logScale(ticks, left, right);
  const y = logScale(LATENCY_TICKS_MS, bottom, top);
  const servers = [...new Set(curves.map(({ server }) => server))];
  const drawCurve = ({ server, isCold, points }: Curve, i: number): string[] => {
    const colour = COLOURS[servers.indexOf(server) % COLOURS.length] as string;
    const stroke = `fill="none" stroke="${colour}" stroke-width="2"${isCold ? ' stroke-dasharray="6 4"' : ''}`;
    const sorted = [...points].sort((a, b) => a.perSecond - b.perSecond);
    const pixels = sorted.map(({ perSecond, p99Ms }) => [x(perSecond), y(p99Ms)] as const);
    const legendY = top + 10 + 22 * i;
    return [
      `<polyline points="${pixels.join(' ')}" ${stroke}/>`,
      ...pixels.map(([cx, cy]) => `<circle cx="${cx}" cy="${cy}" r="3" fill="${colour}"/>`),
      `<path d="M${right + 15} ${legendY}h30" ${stroke}/>`,
      text(right + 52, legendY + 4, 'start', `${server}, ${isCold ? 'cold' : 'warm'}`),
    ];
  };
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${HEIGHT}" font-family="sans-serif" font-size="13">`,
    `<title>${title}</title>`,
    `<rect width="${WIDTH}" height="${HEIGHT}" fill="white"/>`,
    text(left, 22, 'start', title),
    ...ticks.map((tick) => `<path d="M${x(tick)} ${top}V${bottom}" stroke="#ddd"/>`),
    ...ticks.map((tick) => text(x(tick), bottom + 18, 'middle', tick.toLocaleString('en'))),
    ...LATENCY_TICKS_MS.map((ms) => `<path d="M${left} ${y(ms)}H${right}" stroke="#ddd"/>`),
    ...LATENCY_TICKS_MS.map((ms) => text(left - 6, y(ms) + 4, 'end', `${ms} ms`)),
    `<path d="M${left} ${y(targetMs)}H${right}" stroke="#555"/>`,
    text((left + right) / 2, bottom + 40, 'middle', 'requests a second'),
    ...curves.flatMap(drawCurve),
    '</svg>\n',
  ].join('\n');
}
