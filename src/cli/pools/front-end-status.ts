/** Prints what `ostraka status --verbose` adds: the FUSE connection, and the count and latency of each operation. */
import { plural } from '../../base/plural.js';
import { formatMicroseconds } from '../../base/values/duration.js';
import type { DurationsReport, FrontEndReport } from '../../monitoring/api/front-end-report.js';
import { STALL_MS } from '../../process/loop-delay.js';
import type { Output } from '../shared/output.js';

const BARS = ' ▁▂▃▄▅▆▇█';

/** Draws a histogram in one line, with a character for each power of two from 1 µs. A non-empty bucket is always visible. */
export function histogramText(histogram: readonly number[]): string {
  const most = Math.max(...histogram, 1);
  return histogram.map((count) => BARS[count === 0 ? 0 : Math.max(1, Math.round((count / most) * (BARS.length - 1)))]).join('');
}

function cells(durations: DurationsReport): string[] {
  return [...[durations.p50_us, durations.p99_us, durations.max_us].map(formatMicroseconds), histogramText(durations.histogram)];
}

function protocolFields({ protocol, kernel_protocol, flags, flags_left }: FrontEndReport): [string, string][] {
  const fields: [string, string][] = [['flags', flags.join(', ')]];
  if (protocol !== null) fields.unshift(['protocol', `FUSE ${protocol} (the kernel supports ${kernel_protocol ?? 'an unknown version'})`]);
  if (flags_left.length > 0) fields.push(['not used', flags_left.join(', ')]);
  return fields;
}

export function printFrontEnd(output: Output, frontEnd: FrontEndReport | null): void {
  output.line();
  if (frontEnd === null) {
    output.line('Not mounted: no requests are served.');
    return;
  }
  const fields: [string, string][] = [
    ['binding', frontEnd.binding],
    ...protocolFields(frontEnd),
    [
      'requests',
      `${frontEnd.requests}, ${frontEnd.under_way} in progress, ${frontEnd.failures} failed, ${plural(frontEnd.interrupts, 'interrupt')}; ` +
        `${plural(frontEnd.open_files, 'open file')}`,
    ],
  ];
  const stalls = frontEnd.loop_stalls;
  if (stalls !== undefined)
    fields.push(['stalls', `${stalls.count} of over ${STALL_MS} ms in the event loop, ${stalls.own} caused by its own work`]);
  const refused = frontEnd.refused_replies + frontEnd.refused_notifications;
  if (refused > 0) fields.push(['refused', output.colours.red(`${plural(refused, 'message')} to the kernel, which is a bug`)]);
  for (const [label, text] of fields) output.field(label, text);
  output.line();
  const row = (name: string, durations: DurationsReport, failures: string): string[] => [
    name,
    String(durations.count),
    failures,
    ...cells(durations),
  ];
  output.table(
    ['OPERATION', 'COUNT', 'FAILED', 'P50', 'P99', 'LONGEST', 'HISTOGRAM (1, 2, 4 … µs)'],
    [
      ...frontEnd.operations.map((each) => row(each.operation, each, String(each.failures))),
      row('event loop delay', frontEnd.loop_delay, '-'),
    ],
    [1, 2, 3, 4, 5],
  );
}
