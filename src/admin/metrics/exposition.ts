/** The text that Prometheus reads, format 0.0.4: for each metric its type, then a line for each sample. */

export type MetricType = 'counter' | 'gauge' | 'histogram' | 'summary' | 'untyped';

export type Labels = Readonly<Record<string, string>>;

export interface Sample {
  readonly value: number;
  readonly labels?: Labels;
  /** Behind the metric's name: `_bucket`, `_sum`, `_count`. */
  readonly suffix?: string;
}

export interface Metric {
  readonly name: string;
  readonly type: MetricType;
  readonly help?: string;
  readonly samples: readonly Sample[];
}

export const CONTENT_TYPE = 'text/plain; version=0.0.4; charset=utf-8';

/** A metric with one sample. */
export function single(name: string, type: MetricType, value: number, help?: string): Metric {
  return { name, type, samples: [{ value }], ...(help === undefined ? {} : { help }) };
}

/** Joins the metrics of several processes, whose samples are told apart by further labels. */
export function mergeMetrics(parts: readonly { labels: Labels; metrics: readonly Metric[] }[]): Metric[] {
  const merged = new Map<string, Metric & { samples: Sample[] }>();
  for (const { labels, metrics } of parts) {
    for (const metric of metrics) {
      const all = merged.get(metric.name) ?? { ...metric, samples: [] };
      merged.set(metric.name, all);
      for (const sample of metric.samples) all.samples.push({ ...sample, labels: { ...labels, ...sample.labels } });
    }
  }
  return [...merged.values()];
}

export function expositionOf(metrics: readonly Metric[]): string {
  let text = '';
  for (const { name, type, help, samples } of metrics) {
    if (samples.length === 0) continue;
    if (help !== undefined) text += `# HELP ${name} ${help.replaceAll('\\', '\\\\').replaceAll('\n', '\\n')}\n`;
    text += `# TYPE ${name} ${type}\n`;
    for (const { value, labels, suffix = '' } of samples)
      text += `${name}${suffix}${labelsOf(labels)} ${numberOf(value)}\n`;
  }
  return text;
}

function labelsOf(labels: Labels | undefined): string {
  if (labels === undefined) return '';
  return `{${Object.entries(labels)
    .map(([name, value]) => `${name}="${escaped(value)}"`)
    .join(',')}}`;
}

function escaped(value: string): string {
  return value.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('\n', '\\n');
}

function numberOf(value: number): string {
  if (value === Number.POSITIVE_INFINITY) return '+Inf';
  if (value === Number.NEGATIVE_INFINITY) return '-Inf';
  return String(value);
}
