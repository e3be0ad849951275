/** Counters of I/O, which disks and front ends keep for `ostraka iostat`. They only grow. */

/** The finished calls of one kind. */
export interface Transfers {
  operations: number;
  bytes: number;
  /** The sum of their durations. */
  ms: number;
}

export interface Traffic {
  readonly read: Transfers;
  readonly write: Transfers;
  readonly sync: Transfers;
}

/** Builds counters from a function that returns each kind. */
export function trafficFrom(of: (kind: keyof Traffic) => Transfers): Traffic {
  return { read: of('read'), write: of('write'), sync: of('sync') };
}

export function noTraffic(): Traffic {
  return trafficFrom(() => ({ operations: 0, bytes: 0, ms: 0 }));
}

/** Returns `a` plus `b`, or with a sign of -1, `a` minus `b`. */
export function addTraffic(a: Traffic, b: Traffic, sign: 1 | -1 = 1): Traffic {
  return trafficFrom((kind) => ({
    operations: a[kind].operations + sign * b[kind].operations,
    bytes: a[kind].bytes + sign * b[kind].bytes,
    ms: a[kind].ms + sign * b[kind].ms,
  }));
}
