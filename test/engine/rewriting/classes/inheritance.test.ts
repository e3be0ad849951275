/** Tests which storage class a file gets, and that new data is stored in it. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { S_IFDIR } from '../../../../src/engine/namespace/api/modes.js';
import { checkRows } from '../../namespace/check.js';
import { codeOf, contentOf, openPool, pattern, root, ROOT, rowsByTable, writeFile } from '../../namespace/fixture.js';
import { md5, owner } from '../../objects/fixture.js';
import {
  ARCHIVE,
  classNameOf,
  convert,
  copyFile,
  IN_ARCHIVE,
  IN_STANDARD,
  kindsOf,
  openRig,
  setClass,
} from './fixture.js';

const data = pattern(150_000, 1);
const NOTHING = { files: 0, bytes: 0 };

t.test('files and directories inherit the class, keep it when they move, and need no conversion', async (t) => {
  const rig = await openRig(t);
  const { namespace } = rig;
  const cold = (await namespace.mkdir(ROOT, 'cold', S_IFDIR | 0o755, root)).ino;
  await setClass(rig, cold, 'ARCHIVE');
  const deep = (await namespace.mkdir(cold, 'deep', S_IFDIR | 0o755, root)).ino;
  const inside = await writeFile(namespace, deep, 'a', data);
  const outside = await writeFile(namespace, ROOT, 'b', data);
  await namespace.rename(deep, 'a', ROOT, 'a', { exchange: false, noReplace: false });
  await namespace.link(outside, cold, 'b');
  t.same([await classNameOf(rig, inside), await classNameOf(rig, outside)], ['ARCHIVE', 'STANDARD']);
  t.same([await kindsOf(rig, inside), await kindsOf(rig, outside)], [[IN_ARCHIVE], [IN_STANDARD]]);
  t.same(await namespace.classes.awaiting(), NOTHING);
  await checkRows(rig.s3.pool.index);
});

t.test('a pack never mixes classes', async (t) => {
  const rig = await openRig(t);
  const { namespace } = rig;
  const cold = (await namespace.mkdir(ROOT, 'cold', S_IFDIR | 0o755, root)).ino;
  await setClass(rig, cold, 'ARCHIVE');
  const files: number[] = [];
  for (let at = 0; at < 40; at++) {
    files.push(await writeFile(namespace, at % 2 === 0 ? cold : ROOT, `f${at}`, pattern(2000, at)));
  }
  await namespace.packer.packAll();
  for (const [at, ino] of files.entries()) {
    t.same(await kindsOf(rig, ino), [at % 2 === 0 ? IN_ARCHIVE : IN_STANDARD]);
    t.ok((await contentOf(namespace, ino)).equals(pattern(2000, at)));
  }
  t.same(await namespace.classes.awaiting(), NOTHING);
});

t.test('a copy and a restored file get the class of their directory, and are converted', async (t) => {
  const rig = await openRig(t);
  const { namespace } = rig;
  const source = await writeFile(namespace, ROOT, 'source', data);
  const snapshot = await namespace.snapshots.create('s');
  const cold = (await namespace.mkdir(ROOT, 'cold', S_IFDIR | 0o755, root)).ino;
  await setClass(rig, cold, 'ARCHIVE');
  const copy = await copyFile(rig, source, cold, 'copy');
  await namespace.snapshots.restore(snapshot, ['source'], ['cold', 'restored']);
  const restored = must(await namespace.lookup(cold, 'restored'), 'restored').ino;
  t.same(await namespace.classes.awaiting(), { files: 2, bytes: 2 * data.length });
  await convert(rig);
  t.same(
    [await kindsOf(rig, source), await kindsOf(rig, copy), await kindsOf(rig, restored)],
    [[IN_STANDARD], [IN_ARCHIVE], [IN_ARCHIVE]],
  );
  t.ok((await contentOf(namespace, restored)).equals(data));
});

t.test('an object gets the chosen class, or that of its directory', async (t) => {
  const rig = await openRig(t, true);
  const { store, bucket } = rig;
  const archive = must(store.classes.numberOf('ARCHIVE'), 'ARCHIVE');
  await setClass(rig, (await rig.place('cold/x'))[0], 'ARCHIVE');
  const put = async (key: string, storageClass?: number): Promise<unknown[]> => {
    const draft = await store.draft(bucket, key, data.length, storageClass);
    await draft.write(data);
    const summary = await store.put(bucket, key, draft, { owner, etag: md5(data), metadata: new Map() });
    await draft.close();
    return [store.classes.nameOf(summary.storageClass), ...(await kindsOf(rig, await rig.s3.existing(key)))];
  };
  const inParts = async (key: string, storageClass?: number): Promise<unknown[]> => {
    const fields = { initiator: '', metadata: new Map(), checksumAlgorithm: '', checksumType: '' };
    const upload = await store.uploads.get(
      bucket,
      await store.uploads.create(bucket, { key, storageClass, ...fields }),
    );
    const draft = await store.draft(bucket, key, data.length, upload.storageClass);
    await draft.write(data);
    const part = await store.uploads.putPart(bucket, upload, draft, { number: 1, etag: md5(data), checksum: '' });
    await draft.close();
    const summary = await store.uploads.complete(bucket, upload, [part], { owner, etag: 'e-1' });
    return [store.classes.nameOf(summary.storageClass), ...(await kindsOf(rig, await rig.s3.existing(key)))];
  };
  for (const write of [put, inParts]) {
    t.same(await write('cold/new/a'), ['ARCHIVE', IN_ARCHIVE]);
    t.same(await write('cold/b', 0), ['STANDARD', IN_STANDARD]);
    t.same(await write('c', archive), ['ARCHIVE', IN_ARCHIVE]);
    t.same(await write('d'), ['STANDARD', IN_STANDARD]);
  }
  await rig.write('c', 'through the mount');
  const [, older] = await rig.versions('c');
  await store.versions.restore(bucket, 'c', must(older, 'a version').version);
  t.match(await rig.versions('c'), Array(4).fill({ storageClass: archive }), 'versions keep the class');
  t.same((await rowsByTable(rig.s3.pool.index)).get('n'), undefined, 'nothing was queued');
  await checkRows(rig.s3.pool.index);
});

t.test('the class of a locked, older version changes in place if it is unchanged', async (t) => {
  const rig = await openRig(t, true);
  const { store, bucket } = rig;
  await store.buckets.setVersioning(bucket, { objectLock: true });
  await rig.s3.put('k', data, { lock: { retention: { mode: 'compliance', untilMs: 2 ** 44 }, legalHold: true } });
  await rig.s3.put('k', pattern(70_000, 2));
  await rig.s3.put('d/', '');
  const before = await rig.versions('k');
  const { version } = must(before[1], 'the older version');
  const precondition = (): never => {
    throw new Error('changed');
  };
  await t.rejects(store.setClass(bucket, 'k', 1, { version, precondition }), /changed/);
  t.equal(await codeOf(() => store.setClass(bucket, 'k', 2)), 'EINVAL');
  t.same([await store.setClass(bucket, 'none', 1), await store.setClass(bucket, 'd/', 1)], [false, false]);
  t.equal(await store.setClass(bucket, 'k', 1, { version }), true);
  t.same(await rig.namespace.classes.awaiting(), { files: 1, bytes: data.length });
  await convert(rig);
  t.same(await rig.versions('k'), [before[0], { ...before[1], storageClass: 1 }]);
  t.equal(await rig.read('k', version), data.toString('latin1'));
  t.same(
    [await kindsOf(rig), await kindsOf(rig, await rig.s3.existing('k'))],
    [[IN_ARCHIVE, IN_STANDARD], [IN_STANDARD]],
  );
});

t.test('a class is removed only when nothing uses it', async (t) => {
  const rig = await openRig(t);
  const { namespace } = rig;
  const { classes } = namespace;
  const ino = await writeFile(namespace, ROOT, 'a', data);
  await setClass(rig, ino, 'ARCHIVE');
  await convert(rig);
  await t.rejects(classes.remove('ARCHIVE'), /in use: files/);
  await setClass(rig, ino, 'STANDARD');
  await t.rejects(classes.remove('ARCHIVE'), /in use: it holds data/);
  await convert(rig);
  await classes.remove('ARCHIVE');
  t.same(
    [await codeOf(() => classes.remove('STANDARD')), await codeOf(() => classes.set(ino, 'ARCHIVE'))],
    ['EINVAL', 'ENOENT'],
  );
  for (let count = 1; count < 32; count++) await classes.define({ ...ARCHIVE, name: `C${count}` });
  t.equal(await codeOf(() => classes.define(ARCHIVE)), 'ENOSPC');
});

t.test('a pool without classes does not gain the feature', async (t) => {
  const { namespace } = await openPool(t);
  await namespace.classes.set(ROOT, 'STANDARD');
  await namespace.classes.search();
  await namespace.classes.setGroup([1], '');
  t.notOk(namespace.metadataStore.features.has('classes'));
});
