/** The part of `ostraka status --json` that describes the FUSE connection. The field names are stable. */
import type { Durations } from '../../base/async/histogram.js';
import type { Binding, Mount, OperationStats } from '../../frontend/api/mount.js';
import type { LoopDelay } from '../../process/loop-delay.js';

/** Times in microseconds. */
export interface DurationsReport {
  readonly count: number;
  readonly p50_us: number;
  readonly p99_us: number;
  readonly max_us: number;
  /** Element i counts the durations from 2^(i-1) µs up to, but not including, 2^i µs. */
  readonly histogram: readonly number[];
}

export interface OperationReport extends DurationsReport {
  readonly operation: string;
  readonly failures: number;
}

export interface FrontEndReport {
  /** The FUSE binding, which carries requests between the kernel and the daemon. */
  readonly binding: Binding;
  /** The negotiated protocol version, or null if the binding does not report it. */
  readonly protocol: string | null;
  readonly kernel_protocol: string | null;
  /** The flags that were negotiated with the kernel, or requested from the binding. */
  readonly flags: readonly string[];
  /** The flags that the kernel offered and the daemon does not use. */
  readonly flags_left: readonly string[];
  readonly requests: number;
  readonly under_way: number;
  /** The number of requests that failed with EIO. */
  readonly failures: number;
  readonly interrupts: number;
  readonly open_files: number;
  /** The replies and notifications that the kernel refused. Each one is a bug. */
  readonly refused_replies: number;
  readonly refused_notifications: number;
  readonly operations: readonly OperationReport[];
  /** The durations of event-loop ticks. A request that arrives during a tick waits for its end. */
  readonly loop_delay: DurationsReport;
  /** The ticks longer than 20 ms. `own` counts those spent working rather than waiting for a processor. Older daemons omit this. */
  readonly loop_stalls?: { readonly count: number; readonly own: number };
}

function durationsReport({ count, p50, p99, max, buckets }: Durations): DurationsReport {
  return { count, p50_us: p50, p99_us: p99, max_us: max, histogram: buckets };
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
