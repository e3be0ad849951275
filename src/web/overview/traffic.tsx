/** The charts of throughput and latency, for the mount and S3 together. */
import { useMemo, useRef } from 'preact/hooks';
import type { TrafficHistory, TrafficRates } from '../../admin/monitoring/api/traffic-report.js';
import { control } from '../api/client.js';
import { formatBytes } from '../ui/format.js';
import { useLoad } from '../ui/load.js';
import { Card } from '../ui/page.js';
import { ErrorState } from '../ui/states.js';
import { Chart, type ChartData } from './chart.js';

type Samples = TrafficHistory['samples'];

/** The daemon samples at this interval, and keeps this many samples. */
const SAMPLE_MS = 2000;
const SAMPLES_MAX = 300;
const BYTE_STEPS = Array.from({ length: 40 }, (_, power) => 2 ** power);

function seriesOf(
  samples: Samples,
  combine: (points: TrafficRates[], direction: 'read' | 'write') => number | null,
): ChartData {
  const points = samples.map(({ mount, s3 }) => [mount, s3].filter((point) => point !== null));
  return [
    samples.map(({ time }) => time),
    points.map((both) => combine(both, 'read')),
    points.map((both) => combine(both, 'write')),
  ];
}

function throughputOf(samples: Samples): ChartData {
  return seriesOf(samples, (points, direction) =>
    points.reduce((sum, point) => sum + point[`${direction}_bytes_per_second`], 0),
  );
}

/** The means of two front ends cannot be added, so the chart shows the slower one. */
function latencyOf(samples: Samples): ChartData {
  return seriesOf(samples, (points, direction) => {
    const means = points.map((point) => point[`${direction}_latency_ms`]).filter((mean) => mean !== null);
    return means.length === 0 ? null : Math.max(...means);
  });
}

const formatRate = (bytes: number) => `${formatBytes(Math.round(bytes))}/s`;
const formatLatency = (ms: number) =>
  ms >= 1000 ? `${Number((ms / 1000).toPrecision(3))} s` : `${Number(ms.toPrecision(ms < 1 ? 2 : 3))} ms`;

export function TrafficPanel() {
  const known = useRef<Samples>([]);
  const { data, error, reload } = useLoad(
    async () => {
      const { samples } = await control({ verb: 'traffic-history', after: known.current.at(-1)?.time });
      const last = known.current.at(-1)?.time ?? 0;
      const since = (samples.at(-1)?.time ?? last) - (SAMPLES_MAX * SAMPLE_MS) / 1000;
      known.current = [...known.current, ...samples.filter(({ time }) => time > last)].filter(
        ({ time }) => time > since,
      );
      return known.current;
    },
    [],
    SAMPLE_MS,
  );
  const [throughput, latency] = useMemo(() => [throughputOf(data ?? []), latencyOf(data ?? [])], [data]);
  if (data === undefined && error !== undefined) {
    return (
      <Card>
        <ErrorState title="The charts could not be loaded" error={error} retry={reload} />
      </Card>
    );
  }
  return (
    <div class="columns">
      <Chart title="Throughput" data={throughput} format={formatRate} floor={1024 * 1024} steps={BYTE_STEPS} />
      <Chart title="Latency" data={latency} format={formatLatency} floor={1} />
    </div>
  );
}
