/** The objects of a backup in a directory: creation, listing, and disks that fail. */
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readdir, rename, rm, stat, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { type Clock, systemClock, systemRandom } from '../../../src/base/async/clock.js';
import { errnoNumber, refuse } from '../../../src/base/errors.js';
import { KiB, MiB } from '../../../src/base/limits.js';
import type { NativeIo } from '../../../src/base/native/native-io.js';
import { HeldDirectory } from '../../../src/data/disk/device/held-directory.js';
import { DirectoryClient } from '../../../src/data/disk/directory-client.js';
import { DirectoryListing } from '../../../src/data/disk/object/directory-listing.js';
import type { StoreListOptions, ObjectClient } from '../../../src/data/disk/object/object-client.js';
import { noise } from '../../copies/backup/repository/support.js';
import { run } from '../../support/run.js';
import { ManualClock } from './manual-clock.js';

async function setUp(t: Test, clock: Clock = systemClock) {
  const root = await mkdtemp(join(tmpdir(), 'ostraka-directory-'));
  const address = join(root, 'usb');
  await mkdir(address);
  const options = { address, clock, random: systemRandom };
  const held = await HeldDirectory.open(address, clock);
  const client = new DirectoryClient(held, options);
  const other = await DirectoryClient.open(options);
  t.teardown(async () => {
    for (const each of [client, other]) each.close();
    await rm(root, { recursive: true });
  });
  const call = held.call.bind(held);
  /** Replaces some of the system calls of `client`. */
  const inject = (calls: (io: NativeIo) => Partial<NativeIo>): void => {
    held.call = (action, path, start) =>
      call(action, path, (io, disk) => start(Object.setPrototypeOf(calls(io), io) as NativeIo, disk));
  };
  return { root, address, client, other, inject };
}

async function listed(client: Pick<ObjectClient, 'list'>, options: StoreListOptions): Promise<string[]> {
  const keys: string[] = [];
  let token: string | undefined;
  do {
    const page = await client.list({ ...options, token });
    keys.push(...page.objects.map(({ key }) => key), ...page.prefixes);
    token = page.next;
  } while (token !== undefined);
  return keys;
}

const X = [Buffer.from('x')];

t.test('objects are private files, and are listed in pages', async (t) => {
  const { address, client, other } = await setUp(t);
  for (const name of ['lost+found', 'System Volume Information', '.Trash-1000', '.ostraka-partial']) {
    await mkdir(join(address, name));
    await writeFile(join(address, name, 'left'), 'x');
  }
  t.same(await listed(client, { prefix: '' }), []);
  const keys = ['a', 'p/1/a-0', 'p/1/a-1', 'p/1/b-0', 'p/2/a-0', 'z'];
  await Promise.all(keys.map((key) => client.create(key, [Buffer.from(key), Buffer.alloc(0), ...X])));
  t.same(await readdir(join(address, '.ostraka-partial')), []);
  for (const path of ['a', 'p', 'p/1/a-0']) t.equal((await stat(join(address, path))).mode & 0o077, 0);
  for (const limit of [1, 2, 1000]) {
    for (const prefix of ['', 'p', 'p/', 'p/1/a', 'p/3/', 'q']) {
      assert.deepEqual(
        await listed(client, { prefix, limit }),
        keys.filter((key) => key.startsWith(prefix)),
      );
    }
  }
  t.same(await listed(client, { prefix: '', delimited: true, limit: 1 }), ['a', 'p/', 'z']);
  t.same(await listed(client, { prefix: 'p/', after: 'p/1/a-1' }), ['p/1/b-0', 'p/2/a-0']);
  t.equal(String(await client.read('p/1/a-0', { offset: 4, bytes: 99 })), 'a-0x');
  t.equal((await client.read('a', { offset: 9, bytes: 1 })).length, 0);
  await t.rejects(client.read('p/3/a'), { code: 'ENOENT' });
  await client.create('p/1/c-0', X);
  t.same(await listed(client, { prefix: 'p/1/c' }), ['p/1/c-0']);
  await other.create('p/1/b-1', X);
  await other.delete(['p/1/b-0', 'p/2/a-0', 'p/9/none']);
  t.same(await listed(client, { prefix: 'p/1/b' }), ['p/1/b-1'], "another writer's new generation is found");
  t.same(await readdir(join(address, 'p')), ['1']);
});

t.test('a writer that is overtaken just before its rename replaces nothing', async (t) => {
  const { client, other, inject } = await setUp(t);
  await other.create('first', X);
  inject((io) => ({ rename: (...all) => other.create('log/1', X).then(() => io.rename(...all)) }));
  await t.rejects(client.create('log/1', [Buffer.from('late')]), { code: 'EEXIST' });
  t.equal(String(await client.read('log/1')), 'x');
  await t.resolves(client.create('log/1', X), 'the same content is no conflict');
});

t.test('a failed write leaves nothing, and no link is followed', async (t) => {
  const { root, address, client, inject } = await setUp(t);
  await symlink(root, join(address, 'log'));
  await t.rejects(client.create('log/1', X), { code: 'ENOTDIR' });
  inject(() => ({ sync: async () => -errnoNumber('ENOSPC') }));
  await t.rejects(client.create('a', X), { code: 'ENOSPC' });
  await t.rejects(client.read('a'), { code: 'ENOENT' });
  t.same([await readdir(root), await readdir(join(address, '.ostraka-partial'))], [['usb'], []]);
});

t.test('a bad sector reads as zeros, and a dead disk is an error', async (t) => {
  const { client, inject } = await setUp(t);
  const content = noise(1, MiB);
  const bad = 300 * KiB;
  await client.create('header', X);
  await client.create('p/a', [content]);
  inject((io) => ({
    read: async (file, at, bytes) => (at <= bad && bad < at + bytes ? -errnoNumber('EIO') : io.read(file, at, bytes)),
  }));
  t.ok((await client.read('p/a', { offset: 7, bytes: MiB })).equals(content.fill(0, bad, bad + 4 * KiB).subarray(7)));
  inject(() => ({ read: async () => -errnoNumber('EIO'), list: async () => [] }));
  for (const key of ['p/a', 'missing']) await t.rejects(client.read(key), { code: 'ENODEV' });
  await t.rejects(client.list({ prefix: 'p/' }), { code: 'ENODEV' });
});

t.test('a disk that leaves during a write gets no successor at its mount point', async (t) => {
  const { root, address, client, inject } = await setUp(t);
  const leave = (): Promise<void> => rename(address, join(root, 'away')).then(() => mkdir(address));
  inject((io) => ({ write: (...all) => leave().then(() => io.write(...all)) }));
  await t.rejects(client.create('p/a', X), { code: 'ENODEV', message: 'no longer mounted' });
  await t.rejects(client.list({ prefix: '' }), { code: 'ENODEV' });
  t.same(await readdir(address), []);
});

t.test('a hung disk is given up, and blocks nothing else', async (t) => {
  const clock = new ManualClock();
  const { root, client, inject } = await setUp(t, clock);
  const fifo = join(root, 'fifo');
  await run('mkfifo', [fifo]);
  inject((io) => ({ openFile: (disk) => io.hangForTest(disk, fifo) }));
  const reads = Array.from({ length: 8 }, () =>
    t.rejects(client.read('a'), { code: 'ENODEV', message: 'does not answer' }),
  );
  await stat(root);
  await clock.jump(180_000);
  await Promise.all(reads);
});

t.test('a large directory is read once for all pages and prefixes', async (t) => {
  const names =
    noise(2, 6 * 30_000)
      .toString('hex')
      .match(/.{12}/g) ?? ([] as string[]);
  const calls = { names: 0, size: 0 };
  const held = {
    names: async () => {
      calls.names++;
      return names;
    },
    stat: async () => ({ bytes: ++calls.size }),
    checkReadable: async () => undefined,
  };
  const listing = new DirectoryListing(held, systemClock);
  const client = { list: (options: StoreListOptions) => listing.page(options) };
  assert.deepEqual(await listed(client, { prefix: 'p/' }), names.map((name) => `p/${name}`).sort());
  for (const name of names.slice(0, 100)) {
    assert.deepEqual(await listed(client, { prefix: `p/${name}` }), [`p/${name}`]);
  }
  t.equal(calls.names, 1);
  t.ok(calls.size < 1.1 * names.length);
});

t.test("the unreadable directory of one run hides only that run's packs", async (t) => {
  const tree: Record<string, string[]> = { packs: ['1', '2'], 'packs/2': ['b'] };
  const held = {
    names: async (path: string) => tree[path] ?? refuse('EBADMSG', 'bad block'),
    stat: async (path: string) => (path.endsWith('b') ? { bytes: 1 } : refuse('EISDIR', 'a directory')),
    checkReadable: async () => undefined,
  };
  const listing = new DirectoryListing(held, systemClock);
  t.same((await listing.page({ prefix: 'packs/' })).objects, [{ key: 'packs/2/b', bytes: 1 }]);
  await t.rejects(listing.page({ prefix: 'log/' }), { code: 'EIO', hint: /fsck/ });
});
