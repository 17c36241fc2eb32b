import 'uplot/dist/uPlot.min.css';
import './Chart.css';
import { useComputedColorScheme } from '@mantine/core';
import { useMergedRef, useResizeObserver } from '@mantine/hooks';
import { useEffect, useRef, useState } from 'react';
import uPlot from 'uplot';

export interface Series {
  label: string;
  values: (number | null)[];
  /** One that stands for something, such as failures. */
  color?: string | undefined;
}

/** An event, drawn as a vertical line. */
export interface ChartMark {
  /** Seconds since the epoch. */
  time: number;
  label: string;
}

/** Neighbors differ in hue, and all are visible in both themes. Further series are dashed. */
const COLORS = [
  '#3b82f6',
  '#e8930c',
  '#2f9e6e',
  '#d6409f',
  '#8b5cf6',
  '#12a5b8',
  '#a16b3c',
  '#7c8b96',
];
const HEIGHTS = { lines: 180, histogram: 150 };
/** Seconds that a chart shows at least. */
const SPAN_MIN_S = 120;

/** Significant digits. Counts are not rounded. */
const VALUE_DIGITS = 3;
const COUNT_DIGITS = 15;
/** The distances between the ticks of an axis of counts. */
const WHOLE_STEPS = [1, 10, 100, 1e3, 1e4, 1e5].flatMap((power) => [power, 2 * power, 5 * power]);
const BAR_WIDTH_MAX = 40;

/** Seconds beyond which a time has its day, too. */
const DAY_S = 86_400;

/** Pixels of a character on an axis, and those between its values and the lines. */
const CHARACTER = 7;
const AXIS_GAP = 20;

const clock = (seconds: number) => new Date(seconds * 1000).toLocaleTimeString('sv-SE');
const minute = (seconds: number) => clock(seconds).slice(0, 5);
const day = (seconds: number) =>
  new Date(seconds * 1000).toLocaleString('sv-SE', { dateStyle: 'short', timeStyle: 'short' });

/** The values of a series that no line shows, because both neighbours are missing. */
function alone(plot: uPlot, series: number): number[] {
  const values = plot.data[series] ?? [];
  return [...values.keys()].filter(
    (at) => values[at] != null && values[at - 1] == null && values[at + 1] == null,
  );
}

const figure = (value: number, digits: number, unit: string) =>
  `${Number(value.toPrecision(digits)).toLocaleString('en-US')} ${unit}`.trimEnd();

const colorOf = (index: number, own: string | undefined): string =>
  own || (COLORS[index % COLORS.length] as string);

function drawMarks(plot: uPlot, marks: ChartMark[], color: string) {
  const { ctx, bbox } = plot;
  ctx.save();
  ctx.strokeStyle = color;
  ctx.lineWidth = uPlot.pxRatio;
  ctx.setLineDash([4 * uPlot.pxRatio]);
  ctx.beginPath();
  for (const { time } of marks) {
    const x = plot.valToPos(time, 'x', true);
    ctx.moveTo(x, bbox.top);
    ctx.lineTo(x, bbox.top + bbox.height);
  }
  ctx.stroke();
  ctx.restore();
}

/** The time axis of a histogram, with space for its first and last bar. */
function padForBars(plot: uPlot, min: number, max: number): uPlot.Range.MinMax {
  const [first = 0, second = first + 1] = plot.data[0];
  const half = (second - first) / 2;
  return [min - half, max + half];
}

/** Adds the later series to each one. Drawn in order, their bars then appear stacked. */
const stack = (series: Series[]): number[][] =>
  series.map(({ values }, index) =>
    values.map((_, at) => sum(series.slice(index).map((later) => later.values[at]))),
  );

const sum = (values: (number | null | undefined)[]) =>
  values.reduce<number>((total, value) => total + (value ?? 0), 0);

/** Series that a tooltip lists, highest value first. */
const TOOLTIP_SERIES_MAX = 8;

/** The point under the pointer. */
interface Hover {
  index: number;
  /** Pixels from the left edge of the chart. */
  left: number;
  /** For each series, whether it is turned on in the legend. */
  shown: boolean[];
}

function readHover(plot: uPlot): Hover | null {
  const { idx, left = -1 } = plot.cursor;
  if (idx == null || left < 0) return null;
  const shown = plot.series.slice(1).map(({ show }) => show !== false);
  return { index: idx, left: plot.over.offsetLeft + left, shown };
}

function ChartTooltip(props: {
  hover: Hover;
  time: string;
  mark: ChartMark | undefined;
  series: Series[];
  unit: string;
  digits: number;
  width: number;
}) {
  const { hover, width } = props;
  const rows = props.series
    .flatMap(({ label, values, color }, index) => {
      const value = values[hover.index];
      return value == null || !hover.shown[index] ? [] : [{ label, value, index, color }];
    })
    .sort((a, b) => b.value - a.value);
  const side =
    hover.left > width / 2 ? { right: width - hover.left + 12 } : { left: hover.left + 12 };
  return (
    <div className="card chart-tooltip" style={side}>
      <span className="quiet">{props.time}</span>
      {props.mark && <div>{props.mark.label}</div>}
      {rows.slice(0, TOOLTIP_SERIES_MAX).map(({ label, value, index, color }) => (
        <div key={index}>
          <i style={{ background: colorOf(index, color) }} />
          <span className="cut">{label}</span>
          <b>{figure(value, props.digits, props.unit)}</b>
        </div>
      ))}
      {rows.length === 0 && <div>No data</div>}
      {rows.length > TOOLTIP_SERIES_MAX && <div>and {rows.length - TOOLTIP_SERIES_MAX} more</div>}
    </div>
  );
}

/** Values over time. Loaded when it is first needed: `LazyChart.tsx`. */
export default function Chart(props: {
  /** A histogram shows counts as stacked bars, with the last series at the bottom. */
  kind?: keyof typeof HEIGHTS;
  times: number[];
  marks?: ChartMark[] | undefined;
  series: Series[];
  unit: string;
  label: string;
}) {
  const { times, series, unit, label, kind = 'lines' } = props;
  const isHistogram = kind === 'histogram';
  const height = HEIGHTS[kind];
  const marks = (props.marks ?? []).filter(
    ({ time }) => time >= (times[0] ?? 0) && time <= (times.at(-1) ?? 0),
  );
  const drawnMarks = useRef(marks);
  const place = useRef<HTMLDivElement>(null);
  const [measured, { width }] = useResizeObserver<HTMLDivElement>();
  const ref = useMergedRef(measured, place);
  const plot = useRef<uPlot>(null);
  const [hover, setHover] = useState<Hover | null>(null);
  const dark = useComputedColorScheme('light') === 'dark';
  const names = series.map((line) => line.label).join('\n');
  const colors = series.map((line) => line.color ?? '').join('\n');
  const moment = (times.at(-1) ?? 0) - (times[0] ?? 0) > DAY_S ? day : clock;

  useEffect(() => {
    if (!place.current || width === 0) return;
    const stroke = dark ? '#a3afb8' : '#59646c';
    const grid = { stroke: dark ? '#2c3338' : '#e3e7ea', width: 1 };
    const made = new uPlot(
      {
        width,
        height,
        cursor: { drag: { x: false, y: false }, ...(isHistogram && { points: { show: false } }) },
        legend: {
          live: false,
          markers: { width: 0, fill: (_, line) => colorOf(line - 1, colors.split('\n')[line - 1]) },
        },
        hooks: {
          setCursor: [(plot) => setHover(readHover(plot))],
          draw: [(plot) => drawMarks(plot, drawnMarks.current, stroke)],
        },
        scales: {
          x: {
            range: isHistogram
              ? padForBars
              : (_, min, max) => [Math.min(min, max - SPAN_MIN_S), max],
          },
          y: { range: (_, __, max) => [0, max > 0 ? max * 1.1 : 1] },
        },
        axes: [
          {
            stroke,
            grid,
            ticks: grid,
            space: 90,
            values: (_, all, __, ___, step) =>
              all.map(moment === clock && step % 60 === 0 ? minute : moment),
          },
          {
            stroke,
            grid,
            ticks: grid,
            ...(isHistogram && { incrs: WHOLE_STEPS, space: 20 }),
            // Long figures need more room.
            size: (_, all) =>
              AXIS_GAP + CHARACTER * Math.max(5, ...(all ?? []).map((label) => label.length)),
            values: (_, all) => all.map((value) => figure(value, 4, unit)),
          },
        ],
        series: [
          {},
          ...names.split('\n').map((name, index) => ({
            label: name,
            stroke: colorOf(index, colors.split('\n')[index]),
            dash: index < COLORS.length ? [] : [6, 4],
            width: 2,
            points: { size: 4, filter: alone },
            ...(isHistogram && {
              paths: uPlot.paths.bars?.({ size: [0.8, BAR_WIDTH_MAX] }),
              fill: colorOf(index, colors.split('\n')[index]),
              width: 0,
              points: { show: false },
            }),
          })),
        ],
      },
      [[], ...names.split('\n').map(() => [])],
      place.current,
    );
    plot.current = made;
    return () => {
      made.destroy();
      plot.current = null;
    };
  }, [width, dark, names, colors, unit, moment, isHistogram, height]);

  // biome-ignore lint/correctness/useExhaustiveDependencies: a plot that was made anew needs its data again
  useEffect(() => {
    drawnMarks.current = marks;
    const drawn = isHistogram ? stack(series) : series.map((line) => line.values);
    plot.current?.setData([times, ...drawn]);
  }, [times, series, props.marks, width, dark, names, colors, moment, isHistogram]);

  const digits = isHistogram ? COUNT_DIGITS : VALUE_DIGITS;
  const summary = series.map(({ label: name, values }) => {
    const value = isHistogram ? sum(values) : values.findLast((one) => one != null);
    return `${name} ${value == null ? 'unknown' : figure(value, digits, unit)}`;
  });
  const lastMark = marks.at(-1);
  const hovered = hover ? times[hover.index] : undefined;
  return (
    <div style={{ position: 'relative' }}>
      <div
        ref={ref}
        className={`chart-${kind}`}
        role="img"
        aria-label={`${label}: ${summary.join(', ')}`}
        style={{ minHeight: height + 30 }}
      />
      {lastMark && (
        <div className="chart-marks quiet">
          {lastMark.label} at {moment(lastMark.time)}
          {marks.length > 1 && `, and ${marks.length - 1} earlier`}
        </div>
      )}
      {hover && hovered !== undefined && (
        <ChartTooltip
          hover={hover}
          time={moment(hovered)}
          mark={marks.find(({ time }) => time === hovered)}
          series={series}
          unit={unit}
          digits={digits}
          width={width}
        />
      )}
    </div>
  );
}
