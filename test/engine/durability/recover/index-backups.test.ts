/**
 * Tests that an index backup reaches the required number of disks, that each copy is complete or absent after any
 * failure or crash, and that old backups are deleted.
 */
import t, { type Test } from 'tap';
import { seededRandom, systemClock } from '../../../../src/base/async/clock.js';
import { newUuid } from '../../../../src/base/data/ids.js';
import type { OperatingError } from '../../../../src/base/errors.js';
import type { Disk } from '../../../../src/data/disk/device/disk.js';
import { openNativeDisk } from '../../../../src/data/disk/device/identified-disk.js';
import {
  expireBackups,
  listBackups,
  parseBackupName,
  readBackup,
  BACKUP_DIRECTORY,
  backupName,
  IndexBackupWriter,
} from '../../../../src/engine/durability/recover/index-backups.js';
import { mkdtemp, mkdir, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const seconds = Date.UTC(2026, 0, 2, 3, 4, 5) / 1000;
const writer = new IndexBackupWriter();

async function* pieces(bytes: number, failAt = Infinity): AsyncGenerator<Buffer> {
  const random = seededRandom(1);
  for (let at = 0; at < bytes; at += 1000) {
    if (at >= failAt) throw new Error('the index cannot be read');
    yield Buffer.from(random.bytes(1000));
  }
}

async function contentOf(source: AsyncIterable<Buffer>): Promise<Buffer> {
  const parts: Buffer[] = [];
  for await (const piece of source) parts.push(piece);
  return Buffer.concat(parts);
}

/** Disks in folders. */
async function disks(test: Test, count: number): Promise<Disk[]> {
  const root = await mkdtemp(join(tmpdir(), 'ostraka-snapshots-'));
  const made: Disk[] = [];
  test.teardown(async () => {
    for (const disk of made) await disk.close();
    await rm(root, { recursive: true });
  });
  for (let i = 0; i < count; i++) {
    await mkdir(join(root, String(i)));
    made.push(
      await openNativeDisk(join(root, String(i)), async () => newUuid(seededRandom(i)), { clock: systemClock }),
    );
  }
  return made;
}

t.test('names', async (t) => {
  t.equal(backupName(seconds, 1234), 'INDEX-20260102T030405Z-1234.ostraka');
  t.same(parseBackupName('INDEX-20260102T030405Z-1234.ostraka'), {
    name: 'INDEX-20260102T030405Z-1234.ostraka',
    seconds,
    position: 1234,
  });
  for (const name of ['INDEX-20260102T030405Z-1234.ostraka.new', 'INDEX-2026-1.ostraka', 'x']) {
    t.equal(parseBackupName(name), undefined);
  }
});

t.test('on so many disks, and read again', async (t) => {
  const all = await disks(t, 4);
  const failures: OperatingError[] = [];
  const onFailure = (_: Disk, error: OperatingError): void => void failures.push(error);
  const name = backupName(seconds, 7);
  const written = await writer.write({ disks: all, copies: 3, name, pieces: pieces(50_000), onFailure });
  t.same(written, all.slice(0, 3));
  t.same(failures, []);
  for (const disk of written) t.ok((await contentOf(readBackup(disk, name))).equals(await contentOf(pieces(50_000))));
  t.same(await Promise.all(all.map(async (disk) => (await listBackups(disk, seconds)).length)), [1, 1, 1, 0]);
});

t.test('two at one time', async (t) => {
  const all = await disks(t, 2);
  const failures: OperatingError[] = [];
  const onFailure = (_: Disk, error: OperatingError): void => void failures.push(error);
  let second: Promise<Disk[]> | undefined;
  const name = backupName(seconds, 7);
  async function* slowly(): AsyncGenerator<Buffer> {
    for await (const piece of pieces(50_000)) {
      yield piece;
      second ??= writer.write({
        disks: all,
        copies: 2,
        name: backupName(seconds + 1, 8),
        pieces: pieces(50_000),
        onFailure,
      });
      await second;
    }
  }
  t.same(await writer.write({ disks: all, copies: 2, name, pieces: slowly(), onFailure }), all);
  t.same(await second, all);
  // The same second, and nothing was written in between: they have one name.
  const both = { disks: all, copies: 2, name, onFailure };
  await Promise.all([
    writer.write({ ...both, pieces: pieces(50_000) }),
    writer.write({ ...both, pieces: pieces(50_000) }),
  ]);
  t.same(failures, []);
  for (const disk of all) {
    t.equal((await disk.list(BACKUP_DIRECTORY)).length, 2, 'nothing else is left');
    t.ok((await contentOf(readBackup(disk, name))).equals(await contentOf(pieces(50_000))));
  }
});

t.test('a source that fails leaves nothing', async (t) => {
  const [disk] = await disks(t, 1);
  if (disk === undefined) return;
  const name = backupName(seconds, 7);
  await t.rejects(
    writer.write({ disks: [disk], copies: 1, name, pieces: pieces(50_000, 20_000), onFailure: () => undefined }),
    /cannot be read/,
  );
  t.same(await readdir(join(disk.directory, BACKUP_DIRECTORY)), []);
});

t.test('a disk that fails on the way is left out; what it has is no index backup', async (t) => {
  const all = await disks(t, 2);
  const [bad, good] = all;
  if (bad === undefined || good === undefined) return;
  let renamed = 0;
  const failing = new Proxy(bad, {
    get(target, property) {
      if (property === 'rename') {
        return () => {
          renamed++;
          return Promise.reject(Object.assign(new Error('no more'), { code: 'EIO' }));
        };
      }
      const value: unknown = Reflect.get(target, property, target);
      return typeof value === 'function' ? (value.bind(target) as unknown) : value;
    },
  });
  const failures: string[] = [];
  const onFailure = (_: Disk, { code }: OperatingError): void => void failures.push(code);
  const name = backupName(seconds, 7);
  const written = await writer.write({ disks: [failing, good], copies: 2, name, pieces: pieces(5000), onFailure });
  t.same(written, [good]);
  t.same([renamed, failures], [1, ['EIO']]);
  t.same(await listBackups(bad, seconds), []);
  await t.rejects(writer.write({ disks: [failing], copies: 1, name, pieces: pieces(5000), onFailure }), {
    code: 'EIO',
  });
});

t.test('only the newest stay', async (t) => {
  const [disk] = await disks(t, 1);
  if (disk === undefined) return;
  const take = async (day: number, position: number): Promise<void> => {
    const name = backupName(seconds + day * 86_400, position);
    await writer.write({ disks: [disk], copies: 1, name, pieces: pieces(1000), onFailure: () => undefined });
  };
  const left = async (day: number): Promise<number[]> =>
    (await listBackups(disk, seconds + day * 86_400)).map(({ position }) => position);
  for (let day = 0; day < 5; day++) await take(day, day);
  t.equal(await expireBackups(disk, 2, seconds + 4 * 86_400), 3);
  t.same(await left(4), [4, 3]);

  // The clock ran thirty years ahead for a while.
  await take(10_000, 5);
  t.same(await left(10_000), [5, 4, 3]);
  t.same(await left(5), [4, 3, 5], 'what is dated so is the oldest again');
  await take(6, 6);
  t.equal(await expireBackups(disk, 2, seconds + 6 * 86_400), 2);
  t.same(await left(6), [6, 4]);

  // Positions restart after a recovery. Then the clock falls back to its initial time, as with an empty battery.
  await take(7, 1);
  t.same(await left(7), [1, 6, 4]);
  t.same(await left(-9000), [1, 6, 4]);
});
