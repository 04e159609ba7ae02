import { useLayoutEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { bytes, time, type Format } from "../lib/format";
import { useStore } from "../lib/store";
import { isDark } from "../lib/theme";
import { isolated } from "../lib/values";

const COLOURS = 6;
const TICK_SECONDS = [5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 6 * 3600, 86400];
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, power) => 2 ** power);

export interface Line {
  label: string;
  values: (number | null)[];
}

interface Props {
  /** Seconds since 1970, ascending. */
  times: number[];
  lines: Line[];
  format: Format;
  axisFormat?: Format;
  /** Fits the axis to the values, instead of beginning at zero. */
  fitted?: boolean;
}

const colourOf = (index: number) => `--line-${index % COLOURS}`;

/** Lines over time. The legend has their values under the pointer, or else the latest. */
export function Chart(props: Props) {
  const { times, lines, format } = props;
  const host = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(null);
  const [pointed, setPointed] = useState<number | null>();
  const dark = useStore(isDark);

  useLayoutEffect(() => {
    const element = host.current;
    if (!element) return undefined;
    const hooks = { setCursor: [({ cursor }: uPlot) => setPointed(cursor.idx)] };
    const chart = new uPlot({ ...options(props, element), hooks }, [], element);
    const observer = new ResizeObserver(() =>
      chart.setSize({ width: element.clientWidth, height: element.clientHeight }),
    );
    observer.observe(element);
    plot.current = chart;
    return () => {
      observer.disconnect();
      chart.destroy();
    };
  }, [dark, lines.length]);
  useLayoutEffect(() => plot.current?.setData([times, ...lines.map((line) => line.values)]), [dark, times, lines]);

  return (
    <figure class="chart">
      <div ref={host} aria-hidden="true" />
      <figcaption>
        {lines.map(({ label, values }, index) => (
          <span key={label}>
            <i style={{ background: `var(${colourOf(index)})` }} />
            {label} <b>{format(values.at(pointed ?? -1))}</b>
          </span>
        ))}
        {typeof pointed === "number" && <time>{time(times[pointed])}</time>}
      </figcaption>
    </figure>
  );
}

function options({ lines, format, axisFormat = format, fitted }: Props, element: HTMLElement): uPlot.Options {
  const style = getComputedStyle(element);
  const colour = (name: string) => style.getPropertyValue(name);
  const axis = { stroke: colour("--muted"), font: `11px ${style.fontFamily}`, ticks: { show: false } };
  return {
    width: element.clientWidth,
    height: element.clientHeight,
    padding: [10, 28, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    scales: {
      x: { range: (_, first, last) => [Math.min(first, last - 20), last] },
      y: fitted ? {} : { range: (_, _least, greatest) => [0, greatest * 1.15 || 1] },
    },
    axes: [
      {
        ...axis,
        size: 30,
        gap: 9,
        space: 64,
        incrs: TICK_SECONDS,
        grid: { show: false },
        values: (_, ticks) => timeLabels(ticks),
      },
      {
        ...axis,
        size: 62,
        space: 22,
        grid: { stroke: colour("--border"), width: 1 },
        values: (_, ticks) => ticks.map(axisFormat),
        ...(format === bytes && { incrs: POWERS_OF_TWO }),
      },
    ],
    series: [
      {},
      ...lines.map((_, index): uPlot.Series => {
        const stroke = colour(colourOf(index));
        return {
          stroke,
          fill: lines.length < 3 ? `${stroke}10` : undefined,
          width: 1.75,
          points: { show: false, fill: stroke, filter: ({ data }, series) => isolated(data[series] ?? []) },
        };
      }),
    ],
  };
}

function timeLabels(ticks: number[]): string[] {
  const wholeMinutes = ticks.every((tick) => tick % 60 === 0);
  return ticks.map((tick) => (wholeMinutes ? time(tick).slice(0, 5) : time(tick)));
}
