/**
 * Keeps the daemon's memory use low. Buffers of the log and of packed files live just long enough to leave V8's young
 * generation. V8 gives little weight to memory outside its heap, and lets 64 MiB or more of them pile up. On a small
 * machine, this file starts an incremental collection earlier. Once the daemon is idle, it also returns the free memory
 * of the V8 and C heaps to the system.
 */
import type { Cancel, Clock } from '../../base/async/clock.js';
import { isDescriptorShortage } from '../../base/async/descriptors.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { MiB } from '../../base/limits.js';
import { nativeIo } from '../../base/native/native-io.js';
import { ownMemoryBytes } from './own-memory.js';

/** How often the daemon checks whether unused buffers have piled up. */
const MEMORY_CHECK_INTERVAL_MS = 250;
/**
 * Buffer memory may grow by this share of the memory before a garbage collection starts, but at least by the second
 * figure. A collection takes about 20 ms and makes V8 recompile much of the hot code.
 */
const GARBAGE_SHARE = 1 / 50;
const GARBAGE_BYTES_MIN = 10 * MiB;
/** V8's soft limit for the growth of external memory. It starts a collection when that is exceeded. */
const EXTERNAL_BYTES_LIMIT = 64 * MiB;
/**
 * The daemon is idle if it used little processor time in the last second. A collection alone stays below that
 * threshold.
 */
const QUIET_POLL_MS = 1000;
const QUIET_CPU_MS = 200;
/**
 * The steps that shrink an idle daemon, each with its delay after the previous one. A collection ends within two
 * seconds. The second collection and trim release the C memory and the V8 pages that the first one freed. That
 * collection also shrinks the young generation, because it finds that little has been allocated since the first.
 * Growing it again slows the next few thousand requests by a quarter, so a short pause must not cause it.
 */
const REST: readonly { readonly afterMs: number; readonly what: 'beginCollection' | 'trim' }[] = [
  { afterMs: 5000, what: 'beginCollection' },
  { afterMs: 3000, what: 'trim' },
  { afterMs: 112_000, what: 'beginCollection' },
  { afterMs: 3000, what: 'trim' },
];
/** The shortest interval between two runs of these steps, so that bursty work is not slowed after every pause. */
const REST_INTERVAL_MS = 60_000;

/** The operations on the process's memory. Tests replace them. */
export interface ProcessMemory {
  /** Bytes of buffers outside of V8's heap; undefined if that cannot be measured now. */
  bufferBytes(): number | undefined;
  /** Processor time of all threads since the start. */
  cpuMs(): number;
  /** Starts an incremental garbage collection, which marks on V8's own threads. */
  beginCollection(): void;
  /** Returns the free pages of the C heap to the system. This takes a few milliseconds. */
  trim(): void;
}

/** The operations on the memory of this process. */
export const ownMemory: ProcessMemory = {
  bufferBytes: () => {
    try {
      return process.memoryUsage().arrayBuffers;
    } catch (thrown) {
      // The call opens a file in /proc. A descriptor may be free at the next check.
      if (isDescriptorShortage(thrown)) return undefined;
      throw thrown;
    }
  },
  cpuMs: () => {
    const { user, system } = process.cpuUsage();
    return (user + system) / 1000;
  },
  beginCollection: () => {
    nativeIo().beginCollection(EXTERNAL_BYTES_LIMIT + 1);
  },
  trim: () => {
    nativeIo().trimMemory();
  },
};

/** Starts watching the memory. Returns the function that stops it. */
export function keepMemory(
  clock: Clock,
  garbageBytes = Math.max(GARBAGE_BYTES_MIN, GARBAGE_SHARE * ownMemoryBytes()),
  memory: ProcessMemory = ownMemory,
): Cancel {
  const cancels = [restWhenQuiet(clock, memory)];
  if (garbageBytes < EXTERNAL_BYTES_LIMIT) cancels.push(watchBuffers(clock, garbageBytes, memory));
  return () => {
    for (const cancel of cancels) cancel();
  };
}

function watchBuffers(clock: Clock, garbageBytes: number, memory: ProcessMemory): Cancel {
  let base = memory.bufferBytes() ?? Infinity;
  return repeatEvery(clock, MEMORY_CHECK_INTERVAL_MS, () => {
    const bytes = memory.bufferBytes();
    if (bytes === undefined) return;
    base = Math.min(base, bytes);
    if (bytes <= base + garbageBytes) return;
    memory.beginCollection();
    // The collection frees the garbage so far, so only further growth should start another.
    base = bytes;
  });
}

function restWhenQuiet(clock: Clock, memory: ProcessMemory): Cancel {
  let cpuMs = memory.cpuMs();
  let quietMs = 0; // since the last step
  let done = 0;
  let begunMs = -Infinity;
  return repeatEvery(clock, QUIET_POLL_MS, () => {
    const now = memory.cpuMs();
    const busy = now - cpuMs > QUIET_CPU_MS;
    cpuMs = now;
    if (busy) {
      quietMs = 0;
      done = 0;
    } else {
      quietMs += QUIET_POLL_MS;
    }
    const next = REST[done];
    if (next === undefined || quietMs < next.afterMs) return;
    if (done === 0) {
      if (clock.monotonicMs() < begunMs + REST_INTERVAL_MS) return;
      begunMs = clock.monotonicMs();
    }
    memory[next.what]();
    done++;
    quietMs = 0;
  });
}
