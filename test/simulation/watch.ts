/**
 * Observes running processes for violations that the final state would not show: where they write in segments (I1), and
 * what their entries record about missing shards (I2). `HarmWatch` adds I21. The driver throws its findings after each
 * step.
 */
import type { HarmWatch } from './harm-watch.js';
import { segmentEpoch } from '../../src/base/data/ids.js';
import { MiB } from '../../src/base/limits.js';
import type { DiskOpener } from '../../src/data/disk/identity/disk-opener.js';
import type { SimulatedMedium } from '../support/simulated/medium.js';
import { visitWrites } from '../../src/metadata/index/kv/entry.js';
import { decodeLocationRow } from '../../src/metadata/index/schema/blob-rows.js';
import { TABLES } from '../../src/metadata/index/schema/tables.js';
import type { LogEntry } from '../../src/metadata/quorum/api/state-machine.js';
import { decodeLocation, missingShards } from '../../src/data/storage/format/location-codec.js';
import { parseSegmentName, SEGMENT_DIRECTORY } from '../../src/data/storage/format/segment-format.js';
import { over, onFiles } from './world/override.js';
import type { Rows } from './world/replicas.js';
import { Violation, type Rule } from './violation.js';
import type { PoolProcess } from './world/pool-process.js';

/** With so little left a disk may refuse a shard. */
const FULL_BYTES = 8 * MiB;

/** A range of a segment file that was written. */
interface Written {
  readonly from: number;
  readonly to: number;
}

export class Watch {
  #failure: Violation | undefined;
  /** Records and headers, by the path of the segment. */
  readonly #written = new WeakMap<SimulatedMedium, Map<string, Written[]>>();
  /** The process that declared a disk offline or found one full, whatever happened to that disk later. */
  #excused: PoolProcess | undefined;
  /**
   * The shards that a row has lacked, as BLOB/SHARD. A drain may rewrite such a row after the offline disk has left the
   * pool.
   */
  readonly #lacked = new Set<string>();

  constructor(readonly harm: HarmWatch) {}

  /** What was seen first. */
  get failure(): Violation | undefined {
    return this.#failure ?? this.harm.failure;
  }

  #broken(rule: Rule, message: string): void {
    this.#failure ??= new Violation(rule, message);
  }

  /** An opener whose disks tell what is written in segments. */
  opener(inner: DiskOpener, process: PoolProcess): DiskOpener {
    const told = over(inner, {
      openDisk: async (path, identify, forReading) => {
        const disk = await inner.openDisk(path, identify, forReading);
        return over(disk, {
          capacity: async () => {
            const capacity = await disk.capacity();
            if (capacity.freeBytes < FULL_BYTES) this.#excused = process;
            return capacity;
          },
        });
      },
    });
    return onFiles(told, (file, disk) => {
      const name = file.path.startsWith(`${SEGMENT_DIRECTORY}/`) ? file.path.slice(SEGMENT_DIRECTORY.length + 1) : '';
      const segment = parseSegmentName(name);
      if (segment === undefined) return {};
      return {
        punch: (offset, bytes) => {
          if (process.pool !== undefined && !process.fenced) this.harm.freeing(segment, offset);
          return file.punch(offset, bytes);
        },
        write: (offset, buffers) => {
          const data = Buffer.concat(buffers);
          // What a hole is elsewhere.
          if (data.toString('latin1', 0, 8) === 'OSTKFREE') return file.write(offset, buffers);
          this.#write(disk.medium, file.path, offset, data);
          const epoch = process.log?.epoch ?? 0;
          if (segmentEpoch(segment) !== epoch) {
            this.#broken(
              'I1 written once',
              `epoch ${epoch} writes to ${file.path} of disk ${disk.directory}, which is of epoch ${segmentEpoch(segment)}`,
            );
          }
          return file.write(offset, buffers).catch((error: unknown) => {
            // A segment without its header is removed and created again.
            if (offset === 0) this.#written.get(disk.medium)?.delete(file.path);
            throw error;
          });
        },
      };
    });
  }

  #write(medium: SimulatedMedium, path: string, offset: number, data: Buffer): void {
    const files = this.#written.get(medium) ?? new Map<string, Written[]>();
    this.#written.set(medium, files);
    const written = files.get(path) ?? [];
    files.set(path, written);
    const to = offset + data.length;
    const before = written.find((each) => each.from < to && each.to > offset);
    if (before !== undefined) {
      this.#broken(
        'I1 written once',
        `${path}: ${offset} to ${to} is written, after ${before.from} to ${before.to} was`,
      );
    }
    // A zero in front of records to come makes the file as long as what is allocated.
    if (data.some((byte) => byte !== 0)) written.push({ from: offset, to });
  }

  /** An entry of `process` was appended. @param rows those after it */
  appended(entry: LogEntry, process: PoolProcess, rows: () => Rows): void {
    if (entry.kind !== 'data') return;
    visitWrites(entry.payload, (key, value) => {
      if (value === undefined) return;
      if (key[0] === TABLES.diskOut) this.#excused = process;
      if (key[0] !== TABLES.blob) return;
      const location = decodeLocation(decodeLocationRow(value));
      const missing = missingShards(location).filter((shard) => !this.#lacked.has(`${location.blob}/${shard}`));
      for (const shard of missing) this.#lacked.add(`${location.blob}/${shard}`);
      if (missing.length === 0 || this.#excused === process) return;
      const table = TABLES.diskOut.toString(16);
      for (const each of rows().keys()) {
        if (each.startsWith(table)) return;
      }
      this.#broken(
        'I2 data before pointer',
        `blob ${location.blob} lacks shards ${missing.join(', ')}, and no disk was declared out, nor full`,
      );
    });
  }
}
