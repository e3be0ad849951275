/** Counters of I/O, which disks and front ends keep for `ostraka iostat`. They only grow. */

/** The finished calls of one kind. */
export interface TrafficCounters {
  operations: number;
  bytes: number;
  /** The sum of their durations. */
  ms: number;
}

export interface Traffic {
  readonly read: TrafficCounters;
  readonly write: TrafficCounters;
  readonly sync: TrafficCounters;
}

/** Builds counters from a function that returns each kind. */
export function buildTraffic(of: (kind: keyof Traffic) => TrafficCounters): Traffic {
  return { read: of('read'), write: of('write'), sync: of('sync') };
}

export function noTraffic(): Traffic {
  return buildTraffic(() => ({ operations: 0, bytes: 0, ms: 0 }));
}

/** Returns `a` plus `b`, or with a sign of -1, `a` minus `b`. */
export function addTraffic(a: Traffic, b: Traffic, sign: 1 | -1 = 1): Traffic {
  return buildTraffic((kind) => ({
    operations: a[kind].operations + sign * b[kind].operations,
    bytes: a[kind].bytes + sign * b[kind].bytes,
    ms: a[kind].ms + sign * b[kind].ms,
  }));
}
