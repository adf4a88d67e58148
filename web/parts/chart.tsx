/** A chart with a line for each node. */

import type { VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import UPlot from 'uplot';
import { UNKNOWN } from '../lib/format.ts';

const HEIGHT = 150;

/** The time axis covers at least this many seconds, so that the first samples do not fill it. */
const LEAST_SECONDS = 30;

/** These greys work on light and dark backgrounds. */
const AXIS = { stroke: '#838b9b', font: '11px Inter, system-ui, sans-serif', ticks: { show: false } };
const GRID = { stroke: '#838b9b30', width: 1 };

/** Steps at which sizes in KiB or MiB are round numbers. */
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, exponent) => 2 ** exponent);

export interface Line {
  readonly name: string;
  readonly color: string;
  readonly values: (number | null)[];
}

interface ChartProps {
  readonly title: string;
  /** In seconds since 1970. */
  readonly times: number[];
  readonly lines: readonly Line[];
  readonly isBytes: boolean;
  format(value: number): string;
}

export function Chart({ title, times, lines, isBytes, format }: ChartProps): VNode {
  const element = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot>(null);
  const [pointedAt, setPointedAt] = useState<number | undefined>(undefined);

  useLayoutEffect(() => {
    const target = element.current;
    if (target === null) return undefined;
    const options: UPlot.Options = {
      width: target.clientWidth,
      height: HEIGHT,
      padding: [10, 8, 0, 0],
      legend: { show: false },
      cursor: { y: false, drag: { x: false } },
      scales: {
        x: { range: (_, first, last) => [Math.min(first, last - LEAST_SECONDS), last] },
        y: { range: (_, _least, most) => [0, most > 0 ? 1.1 * most : 1] },
      },
      axes: [
        { ...AXIS, size: 24, space: 80, grid: { show: false }, values: '{HH}:{mm}:{ss}' },
        {
          ...AXIS,
          ...(isBytes && { incrs: POWERS_OF_TWO }),
          size: 58,
          grid: GRID,
          values: (_, ticks) => ticks.map(format),
        },
      ],
      series: [{}, ...lines.map(({ color }) => ({ stroke: color, width: 1.75, points: { show: false } }))],
      hooks: { setCursor: [({ cursor }) => setPointedAt(cursor.idx ?? undefined)] },
    };
    const made = new UPlot(options, [[], ...lines.map(() => [])], target);
    plot.current = made;
    const sizes = new ResizeObserver(() => made.setSize({ width: target.clientWidth, height: HEIGHT }));
    sizes.observe(target);
    return () => {
      sizes.disconnect();
      made.destroy();
    };
  }, [lines.map(({ color }) => color).join()]);

  useLayoutEffect(() => plot.current?.setData([times, ...lines.map(({ values }) => values)]), [times, lines]);

  return (
    <figure class="card chart">
      <h2>{title}</h2>
      <div ref={element} aria-hidden />
      <figcaption>
        {lines.map(({ name, color, values }) => {
          const value = values.at(pointedAt ?? -1) ?? null;
          return (
            <span key={name} title={name}>
              <span class="dot" style={{ background: color }} role="img" aria-label={name} />
              {value === null ? UNKNOWN : format(value)}
            </span>
          );
        })}
      </figcaption>
    </figure>
  );
}
