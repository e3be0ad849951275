/**
 * Gathers the metrics of one scrape in a registry of prom-client. The values are read from counters that the daemon
 * keeps anyway.
 */
import { Counter, Gauge, Registry, type Metric } from 'prom-client';
import type { OperationStats } from '../../../frontend/api/mount.js';
import type { PoolHealth } from '../api/status-report.js';

/** The first and last bucket of a latency histogram end at 2^4 µs and at 2^25 µs, which is about half a minute. */
const BUCKET_EXPONENT_MIN = 4;
const BUCKET_EXPONENT_MAX = 25;

type Labels = Readonly<Record<string, string | number>>;
/** A value that is not known is left out. */
type Value = number | boolean | null | undefined;
/** One time series of a metric: its labels and its present value. */
export type Series = readonly [Labels, Value];

const PREFIX = 'ostraka_';

function known(values: Value | readonly Series[]): (readonly [Labels, number])[] {
  const all: readonly Series[] = typeof values === 'object' && values !== null ? values : [[{}, values]];
  return all.flatMap(([labels, value]) =>
    value === null || value === undefined ? [] : [[labels, Number(value)] as const],
  );
}

/** Returns a series for each possible state. The current one has the value 1. */
export function stateSet(label: string, states: readonly string[], current: string, labels: Labels = {}): Series[] {
  return states.map((state) => [{ ...labels, [label]: state }, state === current]);
}

function histogramValues(name: string, { operation, buckets, count, totalMs }: OperationStats): object[] {
  const values: object[] = [];
  let below = 0;
  for (let exponent = 0; exponent <= BUCKET_EXPONENT_MAX; exponent++) {
    below += buckets[exponent] ?? 0;
    if (exponent >= BUCKET_EXPONENT_MIN) {
      values.push({ metricName: `${name}_bucket`, labels: { operation, le: 2 ** exponent / 1e6 }, value: below });
    }
  }
  return [
    ...values,
    { metricName: `${name}_bucket`, labels: { operation, le: '+Inf' }, value: count },
    { metricName: `${name}_sum`, labels: { operation }, value: totalMs / 1000 },
    { metricName: `${name}_count`, labels: { operation }, value: count },
  ];
}

export class Scrape {
  readonly #registry = new Registry();

  constructor(pool: string) {
    this.#registry.setDefaultLabels({ pool });
  }

  gauge(name: string, help: string, values: Value | readonly Series[]): void {
    this.#add(Gauge, name, help, values);
  }

  counter(name: string, help: string, values: Value | readonly Series[]): void {
    this.#add(Counter, name, help, values);
  }

  /**
   * prom-client's own histogram can only be filled one observation at a time, so this registers the finished buckets.
   */
  histogram(shortName: string, help: string, operations: readonly OperationStats[]): void {
    const name = PREFIX + shortName;
    const values = operations.flatMap((each) => histogramValues(name, each));
    this.#registry.registerMetric({
      name,
      get: () => ({ name, help, type: 'histogram', values }),
    } as unknown as Metric);
  }

  async render(): Promise<{ contentType: string; text: string }> {
    return { contentType: this.#registry.contentType, text: await this.#registry.metrics() };
  }

  #add(Kind: typeof Gauge | typeof Counter, name: string, help: string, values: Value | readonly Series[]): void {
    const series = known(values);
    if (series[0] === undefined) return;
    const metric = new Kind({
      name: PREFIX + name,
      help,
      labelNames: Object.keys(series[0][0]),
      registers: [this.#registry],
    });
    for (const [labels, value] of series) metric.inc(labels, value);
  }
}

export const HEALTH_STATES: readonly PoolHealth[] = ['good', 'degraded', 'endangered', 'failing', 'unknown'];
