/** A live chart of reads and writes over time. Its legend shows the newest values, or those under the pointer. */
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import uPlot from 'uplot';
import 'uplot/dist/uPlot.min.css';
import { useStore } from '../ui/load.js';
import { Card } from '../ui/page.js';
import { theme } from '../ui/theme.js';

export type ChartData = [times: number[], reads: (number | null)[], writes: (number | null)[]];

interface ChartProps {
  readonly title: string;
  readonly data: ChartData;
  readonly format: (value: number) => string;
  /** The least top of the axis, so that an idle pool does not magnify noise. */
  readonly floor: number;
  /** The distances between grid lines that give round labels. */
  readonly steps?: number[];
}

const HEIGHT_PX = 170;
/** The time axis grows from this span to the ten minutes that the daemon keeps. */
const SPAN_SECONDS_MIN = 120;
const clockTime = new Intl.DateTimeFormat(undefined, { hour: '2-digit', minute: '2-digit', hourCycle: 'h23' });

/** A canvas cannot use the style sheet's variables, so it takes its colours from elements whenever it is drawn. */
function optionsFor(
  frame: HTMLElement,
  { format, floor, steps }: ChartProps,
  onHover: (index: number | null) => void,
): uPlot.Options {
  const colourOf = (series: string) =>
    getComputedStyle(frame.closest('.card')?.querySelector(`.series-${series} i`) ?? frame).color;
  const line = (series: string): uPlot.Series => ({
    width: 1.75,
    stroke: () => colourOf(series),
    fill: () => colourOf(series).replace(')', ', 0.08)'),
    // A value between two gaps has no line, so it gets a point.
    points: {
      show: false,
      size: 4,
      fill: () => colourOf(series),
      filter: (plot, index) => lonePoints(plot.data[index] ?? []),
    },
  });
  const axis: uPlot.Axis = {
    stroke: () => getComputedStyle(frame).color,
    font: `11px ${getComputedStyle(frame).fontFamily}`,
    ticks: { show: false },
  };
  return {
    width: frame.clientWidth,
    height: HEIGHT_PX,
    padding: [8, 14, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    hooks: {
      setCursor: [
        (plot) => {
          onHover(plot.cursor.idx ?? null);
        },
      ],
    },
    scales: {
      x: {
        range: ({ data: [times] }) => [
          Math.min(times[0] ?? 0, (times[times.length - 1] ?? 0) - SPAN_SECONDS_MIN),
          times[times.length - 1] ?? 0,
        ],
      },
      y: { range: (_plot, _min, max: number | null) => [0, Math.max(floor, (max ?? 0) * 1.1)] },
    },
    series: [{}, line('read'), { ...line('write'), dash: [5 * devicePixelRatio, 2 * devicePixelRatio] }],
    axes: [
      {
        ...axis,
        size: 26,
        space: 64,
        incrs: [60, 120, 300],
        grid: { show: false },
        values: (_plot, times) => times.map((time) => clockTime.format(time * 1000)),
      },
      {
        ...axis,
        size: 72,
        space: 32,
        ...(steps !== undefined && { incrs: steps }),
        grid: { width: 1, stroke: () => getComputedStyle(frame).borderColor },
        values: (_plot, values) => values.map((value) => (value === 0 ? '0' : format(value).replace('.0 ', ' '))),
      },
    ],
  };
}

function lonePoints(values: ArrayLike<number | null | undefined>): number[] {
  const has = (i: number) => typeof values[i] === 'number';
  return Array.from(values, (_, i) => i).filter((i) => has(i) && !has(i - 1) && !has(i + 1));
}

export function Chart(props: ChartProps) {
  const { title, data, format } = props;
  const frame = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  const [hovered, setHovered] = useState<number | null>(null);
  const chosenTheme = useStore(theme);

  useLayoutEffect(() => {
    const element = frame.current;
    if (element === null) return undefined;
    const chart = new uPlot(optionsFor(element, props, setHovered), data, element);
    plot.current = chart;
    const resizes = new ResizeObserver(() => {
      chart.setSize({ width: element.clientWidth, height: HEIGHT_PX });
    });
    resizes.observe(element);
    const scheme = matchMedia('(prefers-color-scheme: dark)');
    scheme.onchange = () => {
      chart.redraw();
    };
    return () => {
      scheme.onchange = null;
      resizes.disconnect();
      chart.destroy();
    };
  }, [chosenTheme]);
  useLayoutEffect(() => {
    plot.current?.setData(data);
  }, [data]);

  const valueOf = (values: readonly (number | null)[]) => {
    const value = values.at(hovered ?? -1) ?? null;
    return value === null ? 'idle' : format(value);
  };
  const legend = (
    <>
      <span class="series series-read">
        <i />
        <span class="muted">Read</span>
        <strong>{valueOf(data[1])}</strong>
      </span>
      <span class="series series-write">
        <i />
        <span class="muted">Write</span>
        <strong>{valueOf(data[2])}</strong>
      </span>
    </>
  );
  return (
    <Card title={title} actions={legend}>
      <div ref={frame} class="chart" role="img" aria-label={`${title} of reads and writes in the last minutes`} />
    </Card>
  );
}
