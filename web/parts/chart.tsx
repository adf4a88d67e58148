/** A chart with a line for each node. */

import type { VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import UPlot from 'uplot';
import { dateText, UNKNOWN } from '../lib/format.ts';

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
  /** Called with the time at which the user has clicked. */
  readonly onPick?: (seconds: number) => void;
}

export function Chart({ title, times, lines, isBytes, format, onPick }: ChartProps): VNode {
  const element = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot>(null);
  const [pointedAt, setPointedAt] = useState<number | undefined>(undefined);

  useLayoutEffect(() => {
    const target = element.current;
    if (target === null) return undefined;
    const options: UPlot.Options = {
      width: target.clientWidth,
      height: HEIGHT,
      // The last label of the time axis may be centred on its end.
      padding: [10, 26, 0, 0],
      legend: { show: false },
      cursor: { y: false, drag: { x: false } },
      scales: {
        x: { range: (_, first, last) => [Math.min(first, last - LEAST_SECONDS), last] },
        y: { range: (_, _least, most) => [0, most > 0 ? 1.1 * most : 1] },
      },
      axes: [
        { ...AXIS, size: 24, space: 60, grid: { show: false }, values: (_, ticks) => timeLabels(ticks) },
        {
          ...AXIS,
          ...(isBytes && { incrs: POWERS_OF_TWO }),
          size: 58,
          grid: GRID,
          values: (_, ticks) => ticks.map(format),
        },
      ],
      series: [
        {},
        ...lines.map(({ color }) => ({
          stroke: color,
          width: 1.75,
          points: { show: false, size: 5, fill: color, filter: lonePoints },
        })),
      ],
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

  const pick = (clientX: number): void => {
    const shown = plot.current;
    if (shown !== null) onPick?.(shown.posToVal(clientX - shown.over.getBoundingClientRect().left, 'x'));
  };
  const pointedTime = pointedAt === undefined ? undefined : times[pointedAt];
  return (
    <figure class="card chart">
      <h2>
        {title} {pointedTime !== undefined && <span class="muted">{timeLabels([pointedTime])}</span>}
      </h2>
      <div ref={element} aria-hidden onPointerUp={({ clientX, button }) => button === 0 && pick(clientX)} />
      <figcaption>
        {lines.map(({ name, color, values }) => {
          const value = values.at(pointedAt ?? -1) ?? null;
          return (
            <span key={name}>
              <span class="dot" style={{ background: color }} />
              {name} <b>{value === null ? UNKNOWN : format(value)}</b>
            </span>
          );
        })}
      </figcaption>
    </figure>
  );
}

/** Leaves out the seconds if all times are whole minutes. */
function timeLabels(times: readonly number[]): string[] {
  const end = times.every((seconds) => seconds % 60 === 0) ? -3 : undefined;
  return times.map((seconds) => dateText(1000 * seconds).slice(-8, end));
}

/** A value between two gaps is part of no line, so it is drawn as a point. */
function lonePoints({ data }: UPlot, series: number): number[] {
  const has = (i: number): boolean => typeof data[series]?.[i] === 'number';
  return Array.from(data[0], (_, i) => i).filter((i) => has(i) && !has(i - 1) && !has(i + 1));
}
