/** Finds how much memory this process may use, and derives the sizes of the heap and the caches from it. */
import { readFile } from 'node:fs/promises';
import { totalmem } from 'node:os';
import { join, relative } from 'node:path';
import { orElse, refuse } from '../../base/errors.js';
import { GiB, MiB } from '../../base/limits.js';
import { parseSize } from '../../base/values/size.js';
import { parseMountTable } from '../../frontend/fuse/mount-table.js';
import { READ_CACHE_BYTES_MAX, WRITE_BACK_BYTES_MAX } from './limits.js';
import type { CachePlan } from './settings.js';

/** All fixed limits, such as those on open files and S3 requests, are chosen for this heap. */
const HEAP_BYTES_MIN = 176 * MiB;
/** The largest limit of the heap. It is enough for the largest `upload-memory`. */
const HEAP_BYTES_MAX = 32 * GiB;
/**
 * The young generation takes up to three times this. A small one promotes the objects of requests that are still in
 * progress, and their buffers then wait for a collection of the whole heap.
 */
const SEMI_SPACE_BYTES_MIN = 2 * MiB;
const SEMI_SPACE_BYTES_MAX = 16 * MiB;
/**
 * V8 marks the whole heap when it and the buffers have grown by this much. Its default comes to about 8 MiB, or 800
 * small files. Each step of memory allows one percent.
 */
const GROWTH_PERCENT = { min: 60, max: 300 } as const;
const GROWTH_STEP_BYTES = 16 * MiB;
/** What a busy daemon and the kernel need besides the two caches. */
const OTHER_BYTES = 384 * MiB;
/**
 * Each cache may take this share of the memory by default. It takes only what the streams of the moment need, and
 * returns that when idle.
 */
const DEFAULT_SHARE = 1 / 32;
/** The defaults stop at 32 streams with runs of four blobs. */
const DEFAULT_BYTES_MAX = 1 * GiB;
/** A busy S3 worker takes about half of this with its buffers, and the rest is left for the caches and the kernel. */
const WORKER_BYTES = 192 * MiB;
/** The caches hold whole blobs. */
const STEP_BYTES = 8 * MiB;

const HIERARCHIES = [
  { member: /^0::(.*)$/m, mount: /^cgroup2 /, files: ['memory.max', 'memory.high'] },
  {
    member: /^\d+:[^:\n]*\bmemory\b[^:\n]*:(.*)$/m,
    mount: /^cgroup \S*\bmemory\b/,
    files: ['memory.limit_in_bytes', 'memory.stat'],
  },
];

/** Returns the least of the machine's memory and the limits of this process's cgroup and its parents. */
export async function systemMemoryBytes(root = '/', machineBytes = totalmem()): Promise<number> {
  const read = (...path: string[]): Promise<string> => readFile(join(root, ...path), 'utf8').catch(orElse(''));
  const groups = await read('proc/self/cgroup');
  const mounts = parseMountTable(await readFile(join(root, 'proc/self/mountinfo'), 'latin1').catch(orElse('')));
  let bytes = machineBytes;
  for (const { member, mount, files } of HIERARCHIES) {
    for (const { root: top, mountpoint } of mounts.filter(({ type, options }) => mount.test(`${type} ${options}`))) {
      // A container may see only a part of the hierarchy. In version 1, memory.stat includes the limits of hidden
      // parents.
      const names = relative(top, member.exec(groups)?.[1] ?? '/').split('/');
      for (let depth = 0; depth <= names.length && names[0] !== '..'; depth++) {
        for (const file of files) {
          const limit = /^(?:hierarchical_memory_limit )?(\d+)$/m.exec(
            await read(mountpoint, ...names.slice(0, depth), file),
          )?.[1];
          bytes = Math.min(bytes, Number(limit ?? Infinity));
        }
      }
    }
  }
  return bytes;
}

/** Lowers the system's figure to OSTRAKA_MEMORY. @throws OperatingError EINVAL */
export function allowedMemoryBytes(systemBytes: number, { OSTRAKA_MEMORY: given = '' } = process.env): number {
  if (given === '') return systemBytes;
  return Math.min(
    systemBytes,
    parseSize(given) ?? refuse('EINVAL', `OSTRAKA_MEMORY is "${given}", which is not a size`, 'Give one such as 2GiB.'),
  );
}

function within(bytes: number, least: number, most = Infinity): number {
  return Math.max(least, Math.min(most, Math.floor(bytes / STEP_BYTES) * STEP_BYTES));
}

/** Returns the number of S3 workers for which there is room beside the daemon. */
export const workersWithin = (memoryBytes: number): number =>
  Math.max(1, Math.floor((memoryBytes - OTHER_BYTES) / WORKER_BYTES));

export const isHeapOption = (word: string): boolean =>
  /^--(max-(old|semi)-space-size|heap-growing-percent)=/.test(word);

/**
 * Returns V8's options for the limits of the heap. The heap takes only what it needs, so several processes may have the
 * same limits.
 */
export function heapOptions(memoryBytes: number): string[] {
  const oldBytes = within(memoryBytes / 4, HEAP_BYTES_MIN, HEAP_BYTES_MAX);
  const youngBytes = within(memoryBytes / 256, SEMI_SPACE_BYTES_MIN, SEMI_SPACE_BYTES_MAX);
  const growth = Math.round(
    Math.min(GROWTH_PERCENT.max, Math.max(GROWTH_PERCENT.min, memoryBytes / GROWTH_STEP_BYTES)),
  );
  return [
    `--max-old-space-size=${oldBytes / MiB}`,
    `--max-semi-space-size=${youngBytes / MiB}`,
    `--heap-growing-percent=${growth}`,
  ];
}

/**
 * Returns the default and the largest sizes of the caches for this much memory. The caches' data lies outside the heap,
 * but their bookkeeping is in it: under 1 KiB for each 256 KiB that is read, and for each 4 KiB of scattered writes. At
 * their largest they therefore take a quarter of the heap together.
 * @param heapBytes the limit that this process really has, which an earlier release may have chosen
 */
export function planCaches(memoryBytes: number, heapBytes: number): CachePlan {
  const spareBytes = memoryBytes - OTHER_BYTES;
  const most = {
    readCacheBytes: within(Math.min(spareBytes / 2, 32 * heapBytes), READ_CACHE_BYTES_MAX),
    uploadMemoryBytes: within(Math.min(spareBytes / 4, heapBytes / 2), WRITE_BACK_BYTES_MAX),
  };
  return {
    defaults: {
      readCacheBytes: within(
        memoryBytes * DEFAULT_SHARE,
        READ_CACHE_BYTES_MAX,
        Math.min(DEFAULT_BYTES_MAX, most.readCacheBytes),
      ),
      uploadMemoryBytes: within(
        memoryBytes * DEFAULT_SHARE,
        WRITE_BACK_BYTES_MAX,
        Math.min(DEFAULT_BYTES_MAX, most.uploadMemoryBytes),
      ),
    },
    most,
  };
}
