/**
 * Tests that the lost data of locked files can be put back or given up, and that neither is possible while the data may
 * still exist.
 */
import { createHash } from 'node:crypto';
import { rename, writeFile as save } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { putBackFromBackup } from '../../../src/admin/lost/from-backup.js';
import { systemClock, systemRandom } from '../../../src/base/async/clock.js';
import { BackupService } from '../../../src/copies/backup/backup-service.js';
import { newRepositoryKey } from '../../../src/copies/backup/repository/keys.js';
import { must } from '../../../src/base/assert.js';
import type { Pool } from '../../../src/pool/pool.js';
import { reportPool } from '../../../src/admin/monitoring/status/pool-report.js';
import type { LostFileId } from '../../../src/engine/durability/recover/lost-file.js';
import { recordEndangered } from '../../../src/engine/durability/survey/survey.js';
import { changedInode } from '../../../src/metadata/index/schema/inode-row.js';
import {
  encodeObject,
  encodeObjectParts,
  objectKey,
  objectPartsKey,
} from '../../../src/metadata/index/schema/object-rows.js';
import { extentRange } from '../../../src/metadata/index/schema/tables.js';
import { extentOfRow } from '../../../src/engine/namespace/content/content.js';
import { MISSING } from '../../../src/data/storage/format/location-codec.js';
import { checkRows } from '../../engine/namespace/check.js';
import { pattern } from '../../engine/namespace/fixture.js';
import { until } from '../../support/pool.js';
import { caller, PoolRig, readFile, writeFile } from '../../pool/pool-rig.js';
import { ask } from '../ask.js';
import type { LostList } from '../../../src/admin/lost/reports.js';

const SHARD_BYTES = 256 * 1024;
const content = pattern(2 * SHARD_BYTES, 1);
const rig = await PoolRig.create(t, 3);
let pool: Pool = await rig.open();

async function lockedFile(name: string, etag = '', data = content): Promise<number> {
  const ino = await writeFile(pool, name, data);
  if (etag !== '') {
    await pool.namespace.objects.changes.first('s3', async (change) =>
      change.putInode(changedInode(must(await change.inode(ino), 'it exists'), { etag })),
    );
  }
  await pool.namespace.locker.set(
    ino,
    { parent: 1, name },
    { retention: { mode: 'compliance', untilMs: Date.now() + 1e9 } },
  );
  return ino;
}

async function firstExtent(ino: number) {
  const { generation } = must(await pool.namespace.metadataStore.inode(ino), 'it exists');
  return extentOfRow(must((await pool.index.scan(extentRange(ino, generation, 0, undefined, 1)))[0], 'it has data'));
}

/** Destroys shards of the file's only blob. Without 1 and 2, the first half of the file is still readable. */
async function lose(ino: number, shards: readonly number[]): Promise<void> {
  const { metadataStore } = pool.namespace;
  await pool.namespace.syncAll();
  const extent = await firstExtent(ino);
  const location = must(
    extent.kind === 'blob' ? await metadataStore.locations.find(extent.blob) : undefined,
    'it has a blob',
  );
  await pool.storage.free({
    ...location,
    shards: location.shards.map((place, shard) => (shards.includes(shard) ? place : MISSING)),
  });
  await recordEndangered(pool.index, new Map([[location.blob, shards]]));
}

async function putBack(file: LostFileId, data: Buffer, unverified = false): Promise<unknown> {
  const copy = join(rig.root, 'copy');
  await save(copy, data);
  return ask(pool, { verb: 'lost-put-back', file, copy, unverified });
}

const giveUp = (file: LostFileId): Promise<unknown> => ask(pool, { verb: 'lost-give-up', files: [file] });
const listed = async (givenUp = false): Promise<LostList['files']> =>
  (await ask(pool, { verb: 'lost-list', givenUp })).files;
const problems = async (): Promise<string[]> =>
  (await reportPool({ pool, name: 'p', mountpoint: undefined, readOnly: false })).problems.map(({ code }) => code);
const alteredAt = (offset: number): Buffer => Buffer.from(content).fill('other', offset, offset + 5);

await t.test('every byte that can be read is compared, wherever its shard ends', async (t) => {
  const uneven = content.subarray(0, 2 * SHARD_BYTES - 40 * 1024);
  const readableBytes = uneven.length / 2;
  const ino = await lockedFile('uneven', '', uneven);
  await lose(ino, [1, 2]);
  const altered = Buffer.from(uneven).fill('other', readableBytes - 5, readableBytes);
  await t.rejects(putBack({ ino }, altered, true), { code: 'EINVAL' });
  t.match(await putBack({ ino }, uneven), { bytes: readableBytes });
});

await t.test('only the original content is put back, and the lock stays', async (t) => {
  const ino = await lockedFile('tax');
  await t.rejects(putBack({ ino }, alteredAt(0), true), { code: 'EALREADY' }, 'a readable file cannot be replaced');
  await t.rejects(giveUp({ ino }), { code: 'EALREADY' });
  await lose(ino, [1, 2]);
  t.match(await listed(), [{ ino, path: 'tax' }]);
  t.ok((await problems()).includes('blobs-lost'));
  await t.rejects(putBack({ ino }, content.subarray(1)), { code: 'EINVAL', message: /bytes instead of/ });
  await t.rejects(putBack({ ino }, alteredAt(SHARD_BYTES + 9), true), { code: 'EINVAL', message: /digest/ });
  t.same(await putBack({ ino }, content), { bytes: SHARD_BYTES, verified_by: ['shard-digests'] });
  t.ok((await readFile(pool, 'tax')).equals(content));
  await t.rejects(async () => pool.namespace.unlink(1, 'tax'), { code: 'EPERM' });
  t.notOk((await problems()).includes('blobs-lost'));
});

await t.test('giving up keeps the readable bytes and the lock, and the rest can be put back later', async (t) => {
  const ino = await lockedFile('deed', createHash('md5').update(content).digest('hex'));
  await lose(ino, [1, 2]);
  t.same(await giveUp({ ino }), { bytes: SHARD_BYTES });
  t.same(await listed(), []);
  t.match(await listed(true), [{ ino, bytes: SHARD_BYTES }]);
  t.notOk((await problems()).includes('blobs-lost'));
  t.ok(pool.namespace.metadataStore.features.has('lost-data'));
  await checkRows(pool.index);
  await t.rejects(readFile(pool, 'deed'), { code: 'EIO', message: /given up/ });
  const start = await pool.namespace.read(ino, await pool.namespace.open(ino, 0, caller), 0, SHARD_BYTES);
  t.ok(Buffer.concat(start.pieces).equals(content.subarray(0, SHARD_BYTES)));
  start.release();
  await t.rejects(async () => pool.namespace.unlink(1, 'deed'), { code: 'EPERM' });
  await t.rejects(putBack({ ino }, alteredAt(9)), { code: 'EINVAL', message: /readable bytes/ });
  await t.rejects(putBack({ ino }, alteredAt(SHARD_BYTES + 9), true), { code: 'EINVAL', message: /ETag/ });
  t.match(await putBack({ ino }, content), { verified_by: ['etag'] });
  t.ok((await readFile(pool, 'deed')).equals(content));
});

await t.test('a file that only a snapshot has is given up, and put back without proof only on request', async (t) => {
  const { namespace } = pool;
  const ino = await writeFile(pool, 'old', content);
  await lose(ino, [0, 1, 2]);
  const { id: snapshot } = await namespace.snapshots.create('monday');
  await namespace.unlink(1, 'old');
  namespace.forget(ino, 1e6);
  await until('the snapshot has saved it', async () => (await listed())[0]?.snapshot === snapshot);
  t.match(await listed(), [{ ino, path: '.ostraka/snapshots/monday/old' }]);
  t.same(await giveUp({ ino, snapshot }), { bytes: content.length });
  await checkRows(pool.index);
  await t.rejects(putBack({ ino, snapshot }, content), { code: 'EPERM', hint: /--unverified/ });
  t.same(await putBack({ ino, snapshot }, content, true), { bytes: content.length, verified_by: [] });
  const { pieces } = await namespace.snapshots
    .tree(must(namespace.snapshots.get('monday'), 'it exists'))
    .read(ino, 0, content.length);
  t.ok(Buffer.concat(pieces).equals(content));
  await checkRows(pool.index);
});

await t.test('the parts and the checksum of an object prove a copy', async (t) => {
  const digest = (algorithm: string, data: Buffer): Buffer => createHash(algorithm).update(data).digest();
  const parts = [content.subarray(0, 1000), content.subarray(1000)];
  const ino = await lockedFile(
    'parted',
    `${digest('md5', Buffer.concat(parts.map((part) => digest('md5', part)))).toString('hex')}-2`,
  );
  await pool.index.transact((tx) => {
    const checksum = { algorithm: 'SHA256', type: 'FULL_OBJECT', value: digest('sha256', content).toString('base64') };
    tx.put(objectKey(ino), encodeObject({ checksum, upload: 0 }));
    tx.put(
      objectPartsKey(ino),
      encodeObjectParts(parts.map(({ length }, at) => ({ number: at + 1, size: length, checksum: '' }))),
    );
  });
  await lose(ino, [0, 1, 2]);
  await giveUp({ ino });
  await t.rejects(putBack({ ino }, alteredAt(2000), true), { code: 'EINVAL', message: /parts/ });
  t.match(await putBack({ ino }, content), { verified_by: ['etag', 'checksum'] });
});

await t.test('a file with data that was given up can be deleted', async (t) => {
  const ino = await writeFile(pool, 'plain', content);
  await lose(ino, [0, 2]);
  await giveUp({ ino });
  await pool.namespace.unlink(1, 'plain');
  pool.namespace.forget(ino, 1e6);
  await until('it is gone', async () => (await listed(true)).length === 0);
  await t.resolves(checkRows(pool.index));
});

await t.test('a readable file in a lost pack is saved intact, and only its neighbour gives up data', async (t) => {
  const inos: number[] = [];
  for (let at = 0; at < 8; at++) inos.push(await writeFile(pool, `small${at}`, pattern(20_000, at)));
  await pool.namespace.packer.packAll();
  const [first = 0] = inos;
  await lose(first, [1, 2]);
  await t.rejects(giveUp({ ino: first }), { code: 'EALREADY' });
  t.ok((await readFile(pool, 'small0')).equals(pattern(20_000, 0)));
  await t.rejects(readFile(pool, 'small7'), { code: 'EIO' });
  await ask(pool, { verb: 'lost-give-up', files: (await listed()).map(({ ino, snapshot }) => ({ ino, snapshot })) });
  t.notOk((await problems()).includes('blobs-lost'));
  t.ok((await readFile(pool, 'small0')).equals(pattern(20_000, 0)));
});

await t.test(
  'a backup repairs every file that it has or that shares its data, and never gives other bytes',
  async (t) => {
    const { namespace } = pool;
    const environment = { clock: systemClock, random: systemRandom };
    const backups = new BackupService({ pool, ...environment, log: () => undefined });
    const { header, key } = await newRepositoryKey(environment, 'unencrypted');
    const settings = {
      name: 'usb',
      target: { address: join(rig.root, 'usb'), key },
      path: [],
      accounts: false,
      expiresOthers: false,
    };
    const run = () => backups.perform(undefined, (work) => backups.run('usb', false, work));
    const write = (name: string): Promise<number> => writeFile(pool, name, pattern(content.length, name.length));
    const inos = [await write('moved'), await write('given up'), await write('deleted'), await write('rewritten')];
    const [moved = 0, givenUp = 0, , rewritten = 0] = inos;
    await backups.perform(undefined, (work) => backups.add(settings, header, false, work));
    await run();
    await namespace.snapshots.create('tuesday');
    await lose(inos[2] ?? 0, [0, 1, 2]);
    await namespace.unlink(1, 'deleted');
    await run();
    await namespace.rename(1, 'moved', 1, 'elsewhere', { noReplace: false, exchange: false });
    const opened = async (ino: number) => ({ ino, handle: await namespace.open(ino, 2, caller), offset: 0 });
    const from = await opened(moved);
    const clone = await opened(await writeFile(pool, 'clone', Buffer.alloc(0)));
    const over = await opened(rewritten);
    const { mtime } = await namespace.getattr(rewritten);
    await namespace.copyRange(from, clone, content.length, caller);
    await namespace.write(rewritten, over.handle, 0, content, caller);
    await namespace.syncAll();
    await namespace.setattr(rewritten, { mtime }, caller);
    for (const ino of [moved, givenUp, rewritten]) await lose(ino, ino === moved ? [1, 2] : [0, 1, 2]);
    for (const ino of [givenUp, rewritten]) await giveUp({ ino });

    const result = await backups.perform(undefined, (work) => putBackFromBackup({ pool, backups }, 'usb', false, work));
    t.match(result, { files: 4, notes: [/--unverified/] });
    t.same(
      result.incomplete?.paths.filter((path) => !path.includes('small')),
      ['/rewritten'],
    );
    for (const [name, length] of Object.entries({ elsewhere: 5, clone: 5, 'given up': 8 })) {
      t.ok((await readFile(pool, name)).equals(pattern(content.length, length)), name);
    }
    t.same(await firstExtent(clone.ino), await firstExtent(moved), 'the clone still shares the data');
    const all = await listed(true);
    t.same(
      (await ask(pool, { verb: 'lost-list', givenUp: true, after: { ino: all[0]?.ino ?? 0 } })).files,
      all.slice(1),
    );
    await checkRows(pool.index);
  },
);

await t.test('nothing counts as lost while a disk is offline', async (t) => {
  const ino = await lockedFile('waiting');
  await pool.jobs.stop();
  await lose(ino, [0]);
  await rig.close(pool);
  await rename(join(rig.root, 'disk2'), join(rig.root, 'away'));
  pool = await rig.open();
  await t.rejects(giveUp({ ino }), { code: 'EBUSY', message: /disk 3 is offline/ });
  await t.rejects(putBack({ ino }, content), { code: 'EBUSY' });
});

await t.test('a restore replaces no good file with a version whose data is lost', async (t) => {
  const { namespace } = pool;
  const { snapshots, history } = namespace;
  await lose(await writeFile(pool, 'image', content), [0, 1, 2]);
  const snapshot = await snapshots.create('sunday');
  await namespace.unlink(1, 'image');
  await writeFile(pool, 'image', alteredAt(0));
  t.match(await history.versions(['image']), [{ lacksData: true }, { lacksData: false }]);
  await t.rejects(snapshots.restore(snapshot, ['image'], ['image']), { code: 'EIO', message: /present file stays/ });
  t.ok((await readFile(pool, 'image')).equals(alteredAt(0)));
  t.match(await snapshots.restore(snapshot, ['image'], ['beside']), { files: 1, failed: 1 });
});
