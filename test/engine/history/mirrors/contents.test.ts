/**
 * The largest content that a pool can hold must travel. Content that no pool holds must be refused, and leave nothing
 * stuck.
 */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import type { OperatingError } from '../../../../src/base/errors.js';
import { KiB, MiB } from '../../../../src/base/limits.js';
import { encodeObject, encodeObjectParts } from '../../../../src/metadata/index/schema/object-rows.js';
import { S_IFDIR, S_IFREG } from '../../../../src/engine/namespace/api/modes.js';
import type { CarriedBucket, Change, NodeAttributes } from '../../../../src/engine/namespace/api/tree-changes.js';
import { FILE_BYTES_MAX } from '../../../../src/engine/namespace/limits.js';
import { checkRows } from '../../namespace/check.js';
import { ARCHIVE, convert, setClass } from '../../rewriting/classes/fixture.js';
import { openPool, pattern, ROOT, root, type Test, writeFile } from '../../namespace/fixture.js';
import { owner } from '../../objects/fixture.js';
import {
  assertSameTree,
  changesOf,
  describeTree,
  encodeStream,
  inoAt,
  outgoing,
  receiveStream,
  SOURCE,
  streamOf,
  TARGET,
} from './support.js';

const INTO = ['copy'];
const NOTHING = Buffer.alloc(0);
const TIME = { seconds: 1_700_000_000, nanoseconds: 0 };
const FILE: NodeAttributes = {
  mode: S_IFREG | 0o644,
  uid: 0,
  gid: 0,
  rdev: 0,
  size: 0,
  atime: TIME,
  mtime: TIME,
  ctime: TIME,
  btime: TIME,
  flags: 0,
  lockedUntilMs: 0,
  version: 0,
  etag: 'e',
  storageClass: '',
  target: NOTHING,
  object: NOTHING,
  parts: NOTHING,
};
const BUCKET: CarriedBucket = {
  name: 'photos',
  owner: '',
  createdSeconds: 0,
  madeDirectory: false,
  files: undefined,
  settings: new Map(),
};
/** The receiver refuses this only when it reaches it, and must then undo what precedes it. */
const MISFIT: Change = { kind: 'unlink', id: 0, place: { kind: 'name', parent: ROOT, name: 'missing' }, isGone: true };

const placeOf = (id: number) => ({ kind: 'name', parent: ROOT, name: `file-${id}` }) as const;
const file = (id: number, more: Partial<NodeAttributes> = {}): Change => {
  return { kind: 'node', id, place: placeOf(id), attributes: { ...FILE, ...more }, base: 0, hasLinks: false };
};
const bucket = (more: Partial<CarriedBucket> = {}, id = ROOT): Change => ({
  kind: 'bucket',
  id,
  bucket: { ...BUCKET, ...more },
});
const partsOf = (length: number, checksum: string): Buffer =>
  encodeObjectParts(Array.from({ length }, (_, at) => ({ number: at + 1, size: 5120 * MiB, checksum })));

/**
 * Returns a function that sends any changes to a mirror of an empty pool. It returns their refusal, after which nothing
 * may differ.
 */
async function openMirror(test: Test) {
  const source = await openPool(test);
  const target = await openPool(test);
  let states = 0;
  let held = 'first';
  await source.namespace.snapshots.create(held);
  await receiveStream(target, await streamOf(await outgoing(source, held)), INTO);
  const send = async (changes: Change[]): Promise<string> => {
    const serial = states++;
    const { name } = await source.namespace.snapshots.create(`state-${serial}`);
    const sender = await outgoing(source, name, held);
    const stream = encodeStream(sender.transfer, [...(await changesOf(sender)), ...changes]);
    const before = await describeTree(target.namespace, INTO);
    try {
      await receiveStream(target, stream, INTO);
      held = name;
      return 'none';
    } catch (error) {
      assertSameTree(await describeTree(target.namespace, INTO), before);
      return (error as OperatingError).message;
    } finally {
      await target.namespace.snapshots.create(`own-${states}`);
      await checkRows(target.index);
    }
  };
  return { source, target, send };
}

t.test('the longest list of parts travels, and is replaced, changed and brought back', async (t) => {
  const { send } = await openMirror(t);
  // A checksum with SHA-256 has 80 characters once a customer key has sealed it.
  const object = (letter: string) => ({ etag: 'e-10000', parts: partsOf(10_000, letter.repeat(80)) });
  const locate: Change = { kind: 'locate', id: 5, place: placeOf(5) };
  t.equal(await send([file(5, object('a'))]), 'none');
  t.equal(await send([locate, file(5, object('b'))]), 'none');
  t.match(
    await send([locate, { kind: 'update', id: 5, attributes: { ...FILE, ...object('c') } }, MISFIT]),
    /does not exist/,
  );
  t.match(await send([locate, file(5, object('d')), MISFIT]), /does not exist/);
});

t.test('values that would break their readers are refused', async (t) => {
  const { send } = await openMirror(t);
  const far = { seconds: 2 ** 50, nanoseconds: 0 };
  const marker = (key: string): Change => {
    return { kind: 'marker', place: { kind: 'version', bucket: ROOT, key, version: 9, order: 9 }, deleted: TIME };
  };
  const retention = (count: number) => ({ defaultRetention: { mode: 'compliance', count, unit: 'years' } }) as const;
  const lost = (id: number): Change[] => [
    file(id, { size: FILE_BYTES_MAX }),
    { kind: 'lost', offset: 0, bytes: FILE_BYTES_MAX },
  ];
  const cases: [Change[], RegExp][] = [
    [[file(5, { ctime: far })], /invalid time/],
    [[file(5, { btime: far })], /invalid time/],
    [[file(5, { etag: 'e-x 0 00' })], /invalid ETag/],
    [[file(5, { etag: 'e-1', parts: partsOf(10_001, '') })], /invalid list of parts/],
    [
      [file(5, { object: encodeObject({ upload: 0, checksum: { algorithm: 'A><B', type: '', value: 'x' } }) })],
      /invalid checksum/,
    ],
    [[file(5, { version: 2 ** 37 })], /version id/],
    [[bucket({ versioning: 'enabled' }), marker('a/\xff\xff')], /invalid key/],
    [[bucket({ versioning: 'enabled', objectLock: true, ...retention(2 ** 40) })], /default retention lasts/],
    [[bucket({ objectLock: true })], /must be enabled/],
    [[bucket({ owner: 'x'.repeat(100 * KiB) })], /invalid bucket/],
    [[bucket({ settings: new Map([['x'.repeat(100 * KiB), '']]) })], /invalid bucket/],
    [
      [bucket({ settings: new Map(Array.from({ length: 1000 }, (_, at) => [`s${at}`, 'x'.repeat(100)])) })],
      /invalid bucket/,
    ],
    [Array.from({ length: 2 ** 54 / FILE_BYTES_MAX }, (_, at) => lost(at + 5)).flat(), /larger than a pool can count/],
  ];
  for (const [changes, cause] of cases) t.match(await send(changes), cause);
});

t.test('a bucket may begin around one that the same transfer removes, and that can be undone', async (t) => {
  const { send, target } = await openMirror(t);
  const inner = [file(5, { mode: S_IFDIR | 0o755, etag: '' }), bucket({ name: 'inner' }, 5)];
  const outer: Change[] = [{ kind: 'unlink', id: 5, place: placeOf(5), isGone: true }, bucket()];
  t.equal(await send(inner), 'none');
  t.equal(await send(outer), 'none');
  t.match(await send([{ kind: 'bucket', id: ROOT, bucket: undefined }, ...inner, MISFIT]), /does not exist/);
  t.same([...target.namespace.metadataStore.buckets.keys()], [await inoAt(target.namespace, INTO)]);
});

t.test('too many extended attributes are refused, and their file gets the old ones back', async (t) => {
  const { send } = await openMirror(t);
  const names = (stem: string, length: number) => Array.from({ length }, (_, at) => `user.${stem}-${at}`);
  const set = (name: string): Change => ({ kind: 'xattr', name, value: Buffer.alloc(63 * KiB) });
  const remove = (name: string): Change => ({ kind: 'xattr', name, value: undefined });
  const update: Change = { kind: 'update', id: 5, attributes: FILE };
  const locate: Change = { kind: 'locate', id: 5, place: placeOf(5) };
  t.equal(await send([file(5), ...names('old', 31).map(set)]), 'none');
  t.match(
    await send([locate, update, ...names('old', 31).map(remove), update, ...names('new', 100).map(set)]),
    /too many extended/,
  );
  t.equal(await send([locate, update, ...names('new', 60).map(set)]), 'none');
  t.equal(await send([{ kind: 'unlink', id: 5, place: placeOf(5), isGone: true }]), 'none');
});

t.test('an unfinished upload and a storage class are no obstacle to changes that are sent back', async (t) => {
  const { source, target } = await openMirror(t);
  const { namespace } = source;
  const { buckets, uploads } = namespace.objects;
  const photos = await buckets.create({ name: 'photos', owner: '', creator: owner });
  await uploads.create(photos, {
    key: 'k',
    initiator: '',
    metadata: new Map(),
    checksumAlgorithm: '',
    checksumType: '',
  });
  await writeFile(namespace, photos.directory, 'file', pattern(300_000, 1));
  await namespace.snapshots.create('common');
  await receiveStream(target, await streamOf(await outgoing(source, 'common')), ['there'], { promote: true });
  await target.namespace.objects.buckets.setVersioning(must(target.namespace.objects.buckets.get('photos'), 'it'), {
    state: 'enabled',
  });
  await target.namespace.mkdir(await inoAt(target.namespace, ['there']), 'new', 0o755, root);
  await target.namespace.snapshots.create('back');
  const sender = await outgoing(target, 'back', 'common', ['there'], TARGET);
  const changes = await changesOf(sender);
  const top = await inoAt(target.namespace, ['there']);
  const receive = (more: Change[]) =>
    receiveStream(source, encodeStream(sender.transfer, [...changes, ...more]), [], { pool: SOURCE, adopt: true });
  await t.rejects(receive([{ kind: 'link', id: top, place: { kind: 'name', parent: top, name: 'loop' } }]), {
    code: 'EBADMSG',
  });
  await namespace.classes.define(ARCHIVE);
  await setClass(source, photos.directory, ARCHIVE.name);
  await convert(source);
  await t.resolves(receive([]));
});
