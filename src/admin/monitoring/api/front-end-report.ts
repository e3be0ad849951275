/** The part of `ostraka status --json` that describes the FUSE connection. The field names are stable. */
import * as v from 'valibot';
import type { Durations } from '../../../base/async/histogram.js';
import { count, decimal, about, type Infer, text, texts } from '../../../base/data/schemas.js';
import { type Mount, type OperationStats, BINDINGS } from '../../../frontend/api/mount.js';
import type { LoopDelay } from '../../../pool/process/loop-delay.js';

/** Times in microseconds. */
export const durationsReportSchema = v.object({
  count,
  p50_us: decimal,
  p99_us: decimal,
  max_us: decimal,
  histogram: about('Element i counts the durations from 2^(i-1) µs up to, but not including, 2^i µs.', v.array(count)),
});
export type DurationsReport = Infer<typeof durationsReportSchema>;

export const operationReportSchema = v.object({ ...durationsReportSchema.entries, operation: text, failures: count });
export type OperationReport = Infer<typeof operationReportSchema>;

export const frontEndReportSchema = v.object({
  binding: about('The FUSE binding, which carries requests between the kernel and the daemon.', v.picklist(BINDINGS)),
  protocol: about('The negotiated protocol version, or null if the binding does not report it.', v.nullable(text)),
  kernel_protocol: v.nullable(text),
  flags: about('The flags that were negotiated with the kernel, or requested from the binding.', texts),
  flags_left: about('The flags that the kernel offered and the daemon does not use.', texts),
  requests: count,
  under_way: count,
  failures: about('The number of requests that failed with EIO.', count),
  interrupts: count,
  open_files: count,
  refused_replies: about('The replies and notifications that the kernel refused. Each one is a bug.', count),
  refused_notifications: count,
  operations: v.array(operationReportSchema),
  loop_delay: about(
    'The durations of event-loop ticks. A request that arrives during a tick waits for its end.',
    durationsReportSchema,
  ),
  /** The ticks longer than 20 ms. `own` counts those spent working rather than waiting for a processor. */
  loop_stalls: v.optional(v.object({ count, own: count })),
});
export type FrontEndReport = Infer<typeof frontEndReportSchema>;

function durationsReport({ count: total, p50, p99, max, buckets }: Durations): DurationsReport {
  return { count: total, p50_us: p50, p99_us: p99, max_us: max, histogram: buckets };
}

function operationReport(stats: OperationStats): OperationReport {
  return { operation: stats.operation, failures: stats.failures, ...durationsReport(stats) };
}

export function reportFrontEnd(mount: Mount, loopDelay: LoopDelay): FrontEndReport {
  const stats = mount.stats();
  const { protocol, kernelProtocol, flags, flagsLeft } = mount.connection();
  return {
    binding: mount.binding,
    protocol: protocol ?? null,
    kernel_protocol: kernelProtocol ?? null,
    flags,
    flags_left: flagsLeft,
    requests: stats.requests,
    under_way: stats.underWay,
    failures: stats.failures,
    interrupts: stats.interrupts,
    open_files: stats.openFiles,
    refused_replies: stats.replyErrors,
    refused_notifications: stats.notifyErrors,
    operations: mount.operations().map(operationReport),
    loop_delay: durationsReport(loopDelay),
    loop_stalls: { count: loopDelay.stalls, own: loopDelay.ownStalls },
  };
}
