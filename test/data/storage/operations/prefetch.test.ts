/** Tests which records small reads prefetch into the page cache. */
import t from 'tap';
import { OperatingError } from '../../../../src/base/errors.js';
import { KiB, MiB, READ_ALONE_BYTES_MAX } from '../../../../src/base/limits.js';
import type { Location } from '../../../../src/base/data/location.js';
import type { Disk } from '../../../../src/data/disk/device/disk.js';
import { shardLocation } from '../../../../src/data/storage/disks/pool.js';
import { READ_HEDGE_MS_MIN } from '../../../../src/data/storage/disks/slow-disks.js';
import {
  PREFETCH_EXCUSE_MS,
  PREFETCH_INTERVAL_MS,
  PREFETCH_REGIONS_MIN,
} from '../../../../src/data/storage/operations/prefetcher.js';
import { bytesPerRecord } from '../../../../src/data/storage/format/record.js';
import { settle } from '../../disk/manual-clock.js';
import { Rig, simulatedBackend } from '../rig.js';

const shape = { disks: 3, k: 2, m: 1, segmentBytesMax: 16 * MiB };
const SHARD_BYTES = 512 * KiB;
const REGION_BYTES = SHARD_BYTES / 32;

/** Starts a pool whose disks record each prefetch request and complete it with `outcome`. */
async function begin(outcome = (): Promise<void> => Promise.resolve()) {
  const backend = simulatedBackend(shape);
  const advised: string[] = [];
  const open = async (directory: string): Promise<Disk> => {
    const disk = await backend.open(directory);
    const openFile = disk.open.bind(disk);
    disk.open = async (path, mode) => {
      const file = await openFile(path, mode);
      file.prefetch = (offset, bytes) => {
        advised.push(`${directory} ${offset}+${bytes}`);
        return outcome();
      };
      return file;
    };
    return disk;
  };
  const rig = await new Rig({ ...backend, open }, shape).start();
  const data = Buffer.from(rig.content(2 * SHARD_BYTES));
  const put = async (): Promise<Location> => {
    const location = await rig.put(data);
    // Which opens its segments.
    await rig.get(location);
    return location;
  };
  /** Reads a page in each of so many regions of a shard. */
  const read = async (location: Location, shard: number, regions: number, first = 0): Promise<void> => {
    for (let region = first; region < first + regions; region++) {
      const at = shard * SHARD_BYTES + region * REGION_BYTES;
      if (!(await rig.get(location, at, 4 * KiB)).equals(data.subarray(at, at + 4 * KiB))) {
        throw new Error(`wrong content at ${at}`);
      }
    }
    await settle();
  };
  return { rig, backend, advised, data, put, read };
}

function recordOf(location: Location, shard: number): string {
  const { disk, offset } = shardLocation(location, shard);
  return `/disk${disk} ${offset}+${bytesPerRecord(location.bytes, location.k)}`;
}

t.test('a record that is read in many places is fetched, once', async (t) => {
  const { rig, advised, put, read } = await begin();
  const location = await put();
  for (let times = 0; times < 3; times++) await read(location, 1, PREFETCH_REGIONS_MIN - 1);
  await read(location, 0, 1, 20);
  t.same(advised, [], 'not for the same places again, nor for those of another shard');
  await read(location, 1, 1, 31);
  t.same(advised, [recordOf(location, 1)]);
  await read(location, 1, 32);
  t.equal(advised.length, 1);
  await rig.clock.advance(PREFETCH_INTERVAL_MS);
  await read(location, 1, PREFETCH_REGIONS_MIN);
  t.equal(advised.length, 2, 'later the kernel may have let go of it');
});

t.test('reads that come seldom fetch nothing', async (t) => {
  const { rig, advised, put, read } = await begin();
  const location = await put();
  for (let region = 0; region < 32; region++) {
    await read(location, 0, 1, region);
    await rig.clock.advance(PREFETCH_INTERVAL_MS / 4);
  }
  t.same(advised, []);
});

t.test('a disk gets one at a time, and one that fails harms no reader', async (t) => {
  let fail = (): void => undefined;
  const { rig, advised, put, read } = await begin(
    () =>
      new Promise((_, reject) => {
        fail = () => {
          reject(new OperatingError('EIO', 'no advice'));
        };
      }),
  );
  // Of four data shards on three disks two lie on one.
  const shards = [await put(), await put()].flatMap((location) => [0, 1].map((shard) => ({ location, shard })));
  const diskOf = ({ location, shard }: (typeof shards)[number]): number => shardLocation(location, shard).disk;
  const [first, second] = shards
    .filter((one) => shards.some((other) => other !== one && diskOf(other) === diskOf(one)))
    .sort((a, b) => diskOf(a) - diskOf(b));
  if (first === undefined || second === undefined) throw new Error('no two on one disk');
  for (const { location, shard } of [first, second]) await read(location, shard, PREFETCH_REGIONS_MIN);
  t.same(advised, [recordOf(first.location, first.shard)]);
  fail();
  await settle();
  await read(second.location, second.shard, 1, PREFETCH_REGIONS_MIN);
  t.same(advised.slice(1), [recordOf(second.location, second.shard)], 'the other one with its next read');
  t.same(rig.diskSet.failures, []);
});

for (const bytes of [4 * KiB, READ_ALONE_BYTES_MAX + 4 * KiB]) {
  t.test(
    `a disk that fetches is waited for, but one that hangs in it is gone around: a read of ${bytes} bytes`,
    async (t) => {
      const { rig, backend, data, put, read } = await begin(() => new Promise(() => undefined));
      const location = await put();
      await read(location, 0, PREFETCH_REGIONS_MIN);
      backend.medium(shardLocation(location, 0).disk).stalledPath = '';
      let answered = false;
      const reading = rig.get(location, 20 * REGION_BYTES, bytes).finally(() => (answered = true));
      await settle();
      await rig.clock.advance(PREFETCH_EXCUSE_MS - 1);
      t.notOk(answered);
      await rig.clock.advance(2 * READ_HEDGE_MS_MIN);
      t.ok((await reading).equals(data.subarray(20 * REGION_BYTES, 20 * REGION_BYTES + bytes)), 'by the other disks');
    },
  );
}
