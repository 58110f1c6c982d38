// A live line chart, drawn by uPlot.
import { useEffect, useLayoutEffect, useRef } from 'preact/hooks';
import UPlot from 'uplot';
import { Card } from './basics.tsx';
import { formatCompact } from './format.ts';

/** A canvas cannot use CSS variables, so these suit both themes. */
const colors = ['#14b8a6', '#8b5cf6', '#f59e0b', '#3b82f6', '#ec4899', '#84cc16', '#ef4444'];
const axis = { stroke: '#7b8794', font: '11px Inter, sans-serif', ticks: { show: false } };
const heightPx = 150;
const spanSecondsMin = 60;

interface ChartProps {
  readonly title: string;
  readonly unit: string;
  /** Seconds since 1970. */
  readonly times: readonly number[];
  /** One value for each time, by label. Null leaves a gap. */
  readonly series: readonly (readonly [string, readonly (number | null)[]])[];
}

const optionsOf = (labels: readonly string[]): UPlot.Options => ({
  width: 0,
  height: heightPx,
  padding: [10, 16, 0, 0],
  cursor: { show: false },
  legend: { show: false },
  scales: {
    x: {
      // Both are null until there is a sample.
      range: (_, min, max) => {
        const end = max ?? Date.now() / 1000;
        return [Math.min(min ?? end, end - spanSecondsMin), end];
      },
    },
    y: { range: (_, _min, max) => [0, Math.max(4, (max ?? 0) * 1.15)] },
  },
  axes: [
    {
      ...axis,
      size: 28,
      space: 90,
      grid: { show: false },
      values: (_, times) => times.map((time) => new Date(time * 1000).toLocaleTimeString('en-GB')),
    },
    {
      ...axis,
      size: 46,
      grid: { stroke: '#7b879426', width: 1 },
      values: (_, values) => values.map(formatCompact),
    },
  ],
  series: [
    {},
    ...labels.map((label, at) => {
      const stroke = colors[at % colors.length] ?? '';
      return { label, stroke, fill: `${stroke}18`, width: 1.75, points: { show: false } };
    }),
  ],
});

export const Chart = ({ title, unit, times, series }: ChartProps) => {
  const host = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot | null>(null);
  const labels = series.map(([label]) => label);

  useLayoutEffect(() => {
    const element = host.current;
    if (element === null) return undefined;
    const chart = new UPlot(optionsOf(labels), undefined, element);
    const observer = new ResizeObserver(() =>
      chart.setSize({ width: element.clientWidth, height: heightPx }),
    );
    observer.observe(element);
    plot.current = chart;
    return () => {
      observer.disconnect();
      chart.destroy();
    };
  }, [labels.join()]);

  useEffect(() => plot.current?.setData([[...times], ...series.map(([, values]) => [...values])]));

  return (
    <Card title={title} note={unit}>
      <div ref={host} class="chart" style={{ height: `${heightPx}px` }} />
      <ul class="legend">
        {series.map(([label, values], at) => {
          const value = values.at(-1) ?? null;
          return (
            <li key={label} style={{ '--color': colors[at % colors.length] }}>
              {label} <b>{value === null ? '–' : formatCompact(value)}</b>
            </li>
          );
        })}
      </ul>
    </Card>
  );
};
