/**
 * Measures what it costs to keep a pool full. Each workload of the ageing test runs alone on a 4+2 pool, first to age
 * it and then to be measured. The image also runs in a pool with plenty of room, and is read before and after.
 */
import { createReadStream } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { basename } from 'node:path';
import { parseArgs } from 'node:util';
import { MiB } from '../../src/base/limits.js';
import { AgeingHistory } from '../support/ageing/history.js';
import { mountedDrive } from '../support/ageing/mounted-drive.js';
import { type WorkloadName, WORKLOADS } from '../support/ageing/workloads.js';
import { TestPool } from '../support/pool.js';
import { S3Pool } from '../support/s3-pool.js';
import { markdownTable } from './reports/markdown.js';

const { values } = parseArgs({
  options: {
    'disk-mib': { type: 'string', default: '512' },
    only: { type: 'string' },
    fills: { type: 'string', default: '50,90' },
  },
});
const DISKS = 6;
const SECTOR_BYTES = 512;
/** The field of /sys/block/DEVICE/stat that counts the written sectors. */
const WRITTEN_SECTORS = 6;
/** The pool in which an image has plenty of room is this many times as large. */
const ROOMY = 10;
/** The share of the capacity that is written to age the pool. It is twice the free space if that is more. */
const AGEING_SHARE = 0.5;
const MEASURED_SHARE = 0.25;
const STATUS_STEPS = 16;

interface Run {
  readonly workload: WorkloadName;
  readonly fill: number;
  readonly diskBytes: number;
  /** The pool is this many times as large as that of the other runs, and gets as much data as they do. */
  readonly scale?: number;
}

async function diskWrittenBytes({ loops }: TestPool): Promise<number> {
  await TestPool.dropCaches();
  const lines = await Promise.all(loops.map((loop) => readFile(`/sys/block/${basename(loop)}/stat`, 'utf8')));
  return lines.reduce((sum, line) => sum + SECTOR_BYTES * Number(line.trim().split(/\s+/)[WRITTEN_SECTORS]), 0);
}

/** Returns the rate of reading the image from the disks, in MiB/s. */
async function readRate(pool: TestPool): Promise<number> {
  await TestPool.dropCaches();
  const startMs = performance.now();
  let bytes = 0;
  for await (const piece of createReadStream(pool.at('image'), { highWaterMark: MiB })) {
    bytes += (piece as Buffer).length;
  }
  return bytes / MiB / ((performance.now() - startMs) / 1000);
}

async function measure({ workload, fill, diskBytes, scale = 1 }: Run): Promise<string[]> {
  const teardowns: (() => Promise<void> | void)[] = [];
  try {
    const s3 = await S3Pool.create(
      { teardown: (action) => teardowns.push(action) },
      { disks: DISKS, loopBytes: scale * diskBytes },
    );
    const { pool } = s3;
    const drive = await mountedDrive(s3);
    const capacityBytes = (await s3.status()).free_bytes;
    const options = {
      seed: 1,
      capacityBytes,
      fill: fill / scale,
      shares: { [workload]: 1 },
      takesSnapshots: false,
      stepBytes: 4 * MiB,
    };
    const history = new AgeingHistory(drive, options);
    // An image keeps its size. The others delete more as the index grows.
    const followIndex = async (): Promise<void> => {
      const { usable_bytes: usableBytes, space } = await s3.status();
      if (workload !== 'image') history.capacityBytes = usableBytes - (space?.other_bytes ?? 0);
    };
    let steps = 0;
    const pause = async (): Promise<void> => {
      steps++;
      if (steps % STATUS_STEPS === 0) await followIndex();
    };
    const write = async (share: number): Promise<number> => {
      const fromBytes = history.model.writtenBytes;
      while (history.model.writtenBytes < fromBytes + (share * capacityBytes) / scale) {
        await pause().then(() => history.step());
      }
      return history.model.writtenBytes - fromBytes;
    };
    await history.begin(pause);
    const newRate = workload === 'image' ? await readRate(pool) : undefined;
    await write(Math.max(AGEING_SHARE, 2 * (1 - fill)));
    const diskBytesBefore = await diskWrittenBytes(pool);
    const startMs = performance.now();
    const bytes = await write(MEASURED_SHARE);
    const rate = bytes / MiB / ((performance.now() - startMs) / 1000);
    const amplification = ((await diskWrittenBytes(pool)) - diskBytesBefore) / bytes;
    const reads = newRate === undefined ? ['', ''] : [newRate.toFixed(0), (await readRate(pool)).toFixed(0)];
    await history.verify();
    const row = [workload, `${(100 * history.fill).toFixed(0)} %`, amplification.toFixed(1), rate.toFixed(1), ...reads];
    process.stderr.write(`${row.join('  ')}\n`);
    return row;
  } finally {
    for (const action of teardowns.reverse()) await action();
  }
}

const diskBytes = Number(values['disk-mib']) * MiB;
const rows: string[][] = [];
for (const workload of (values.only?.split(',') ?? Object.keys(WORKLOADS)) as WorkloadName[]) {
  if (workload === 'image') rows.push(await measure({ workload, fill: 0.9, diskBytes, scale: ROOMY }));
  for (const percent of values.fills.split(',')) {
    rows.push(await measure({ workload, fill: Number(percent) / 100, diskBytes }));
  }
}
const header = [
  'workload',
  'full',
  'disk bytes for each byte',
  'written, MiB/s',
  'read when new, MiB/s',
  'read when aged, MiB/s',
];
process.stdout.write(`${markdownTable(header, rows)}\n`);
