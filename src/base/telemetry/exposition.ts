// Prometheus' text format, version 0.0.4: families with help and type, samples with labels.

/** One metric value, in base units (seconds, bytes). Counter names end in `_total`. */
export interface Sample {
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

/** Samples without labels, by name. Those without a value are left out. */
export const samplesOf = (values: Readonly<Record<string, number | undefined>>): Sample[] =>
  Object.entries(values).flatMap(([name, value]) =>
    value === undefined ? [] : { name, labels: {}, value },
  );

/** The type and help text of a metric. */
export interface Family {
  readonly type: 'counter' | 'gauge' | 'histogram';
  readonly help: string;
}

/** Media type of the format. */
export const expositionType = 'text/plain; version=0.0.4; charset=utf-8';

const escapeHelp = (help: string): string => help.replaceAll('\\', '\\\\').replaceAll('\n', '\\n');

const escapeLabelValue = (value: string): string => escapeHelp(value).replaceAll('"', '\\"');

const formatLabels = ({ labels }: Pick<Sample, 'labels'>): string => {
  const pairs = Object.entries(labels)
    .sort(([left], [right]) => (left < right ? -1 : 1))
    .map(([key, value]) => `${key}="${escapeLabelValue(value)}"`);
  return pairs.length === 0 ? '' : `{${pairs.join(',')}}`;
};

const formatSample = (sample: Sample): string =>
  `${sample.name}${formatLabels(sample)} ${sample.value}\n`;

const histogramSuffixes = ['_bucket', '_sum', '_count'];

/** Prometheus takes a series of a histogram for complete once a line of another one follows. */
const groupBySeries = (samples: readonly Sample[]): Sample[] => {
  const seriesOf = ({ labels: { le: _bound, ...labels } }: Sample) => formatLabels({ labels });
  return [...Map.groupBy(samples, seriesOf).values()].flat();
};

/**
 * Renders all families, including empty ones, and drops samples without a family. Histogram samples
 * keep their bucket order; others are sorted.
 */
export const formatMetrics = (
  families: Readonly<Record<string, Family>>,
  samples: readonly Sample[],
): string => {
  const byName = Map.groupBy(samples, ({ name }) => name);
  const named = (name: string): Sample[] => byName.get(name) ?? [];
  return Object.entries(families)
    .map(([name, { type, help }]) => {
      const lines =
        type === 'histogram'
          ? groupBySeries(histogramSuffixes.flatMap((end) => named(name + end))).map(formatSample)
          : named(name).map(formatSample).sort();
      return `# HELP ${name} ${escapeHelp(help)}\n# TYPE ${name} ${type}\n${lines.join('')}`;
    })
    .join('');
};

/** Sums the samples that have the same name and labels. */
export const sumSamples = (parts: readonly (readonly Sample[])[]): readonly Sample[] => {
  const sums = new Map<string, Sample>();
  for (const sample of parts.flat()) {
    const key = `${sample.name}${formatLabels(sample)}`;
    const value = (sums.get(key)?.value ?? 0) + sample.value;
    sums.set(key, { ...sample, value });
  }
  return [...sums.values()];
};
