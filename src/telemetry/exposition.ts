// Prometheus' text format, version 0.0.4: families with help and type, samples with labels.

/** One metric value, in base units (seconds, bytes). Counter names end in `_total`. */
export interface Sample {
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

/** The type and help text of a metric. */
export interface Family {
  readonly type: 'counter' | 'gauge' | 'histogram';
  readonly help: string;
}

/** Media type of the format. */
export const expositionType = 'text/plain; version=0.0.4; charset=utf-8';

const escapedHelp = (help: string): string => help.replaceAll('\\', '\\\\').replaceAll('\n', '\\n');

const escapedValue = (value: string): string => escapedHelp(value).replaceAll('"', '\\"');

const labelsOf = ({ labels }: Sample): string => {
  const pairs = Object.entries(labels)
    .sort(([left], [right]) => (left < right ? -1 : 1))
    .map(([key, value]) => `${key}="${escapedValue(value)}"`);
  return pairs.length === 0 ? '' : `{${pairs.join(',')}}`;
};

const lineOf = (sample: Sample): string => `${sample.name}${labelsOf(sample)} ${sample.value}\n`;

/** The sample names that belong to a family. */
const namesOf = (name: string, { type }: Family): readonly string[] =>
  type === 'histogram' ? [`${name}_bucket`, `${name}_sum`, `${name}_count`] : [name];

/**
 * Renders all families, including empty ones, and drops samples without a family. Histogram samples
 * keep their bucket order; others are sorted.
 */
export const exposition = (
  families: Readonly<Record<string, Family>>,
  samples: readonly Sample[],
): string => {
  const byName = Map.groupBy(samples, ({ name }) => name);
  return Object.entries(families)
    .map(([name, family]) => {
      const { type, help } = family;
      const lines = namesOf(name, family).flatMap((each) => (byName.get(each) ?? []).map(lineOf));
      const text = type === 'histogram' ? lines : lines.sort();
      return `# HELP ${name} ${escapedHelp(help)}\n# TYPE ${name} ${type}\n${text.join('')}`;
    })
    .join('');
};

/** Sums the samples that have the same name and labels. */
export const sumSamples = (parts: readonly (readonly Sample[])[]): readonly Sample[] => {
  const sums = new Map<string, Sample>();
  for (const sample of parts.flat()) {
    const key = `${sample.name}${labelsOf(sample)}`;
    const value = (sums.get(key)?.value ?? 0) + sample.value;
    sums.set(key, { ...sample, value });
  }
  return [...sums.values()];
};
