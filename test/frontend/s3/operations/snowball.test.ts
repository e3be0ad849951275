/** Tests MinIO's snowball upload, with archives of GNU tar and of minio-go. */
import type { S3 } from '@aws-sdk/client-s3';
import * as bzip2 from 'compress-utils/bz2/compress';
import * as lz4 from 'compress-utils/lz4/compress';
import * as zstd from 'compress-utils/zstd/compress';
import { link, mkdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { gzipSync } from 'node:zlib';
import t from 'tap';
import { Header } from 'tar/core/raw';
import type { EndedRequest } from '../../../../src/frontend/s3/api/audit.js';
import { readTar } from '../../../../src/frontend/s3/archives/tar-archive.js';
import { until } from '../../../support/pool.js';
import { run } from '../../../support/run.js';
import { AccessRig, allow, deny } from '../access/fixture.js';
import { codeOf } from './fixture.js';
import { SAMPLE_ARCHIVE, SAMPLE_OBJECTS } from './snowball-sample.js';

const Bucket = 'photos';
const audited: EndedRequest[] = [];
const rig = await AccessRig.open(t, { compat: 'minio', audit: { record: (request) => audited.push(request) } });
const admin = await rig.user('root', 'admin');
const root = t.testdir();
let folders = 0;

type Files = Readonly<Record<string, string>>;

async function folderOf(files: Files): Promise<string> {
  folders++;
  const folder = join(root, String(folders));
  for (const [name, content] of Object.entries(files)) {
    await mkdir(dirname(join(folder, name)), { recursive: true });
    await writeFile(join(folder, name), content);
  }
  return folder;
}

async function pack(folder: string, ...words: string[]): Promise<Buffer> {
  const format = words.includes('--format=gnu') ? [] : ['--format=pax'];
  await run('tar', ['-C', folder, ...format, '-cf', `${folder}.tar`, ...words]);
  return readFile(`${folder}.tar`);
}

async function tarOf(files: Files, ...options: string[]): Promise<Buffer> {
  return pack(await folderOf(files), ...options, ...Object.keys(files));
}

interface Sending {
  readonly client?: S3;
  readonly flags?: readonly ('ignore-dirs' | 'ignore-errors')[];
  readonly abortSignal?: AbortSignal;
}

function send(Body: Buffer, prefix: string, { client = admin, flags = [], ...options }: Sending = {}) {
  const Metadata: Record<string, string> = { 'snowball-auto-extract': 'true', 'minio-snowball-prefix': prefix };
  for (const flag of flags) Metadata[`minio-snowball-${flag}`] = 'true';
  return client.putObject({ Bucket, Key: `${prefix}.tar`, Body, Metadata }, options);
}

/** Returns the objects below a prefix, by the rest of their keys. */
async function stored(prefix: string): Promise<Files> {
  const { Contents = [] } = await admin.listObjectsV2({ Bucket, Prefix: `${prefix}/` });
  const files: Record<string, string> = {};
  for (const { Key = '' } of Contents) {
    const { Body } = await admin.getObject({ Bucket, Key });
    files[Key.slice(prefix.length + 1)] = (await Body?.transformToString()) ?? '';
  }
  return files;
}

const holds = new Map<string, { reached: PromiseWithResolvers<void>; release: PromiseWithResolvers<void> }>();
const storePut = rig.served.put.bind(rig.served);
rig.served.put = async (bucket, key, ...rest) => {
  holds.get(key)?.reached.resolve();
  await holds.get(key)?.release.promise;
  return storePut(bucket, key, ...rest);
};

/** Keeps the PUT of a key from reaching the store until `release` is resolved. */
function hold(key: string): { reached: Promise<void>; release: PromiseWithResolvers<void> } {
  const reached = Promise.withResolvers<void>();
  const release = Promise.withResolvers<void>();
  holds.set(key, { reached, release });
  return { reached: reached.promise, release };
}

const hasEnded = (prefix: string): Promise<void> =>
  until('the upload has ended', async () => audited.some(({ key }) => key === `${prefix}.tar`));

const BILLS = { 'bills/für mai': 'paid', 'bills/empty': '', 'bills/large': 'x'.repeat(700_000) };
const bills = await pack(await folderOf(BILLS), './bills');

t.test('each file and directory becomes an object', async (t) => {
  await send(bills, 'whole');
  t.same(await stored('whole'), { 'bills/': '', ...BILLS });
  t.same((await admin.headObject({ Bucket, Key: 'whole/bills/large' })).Metadata, {});
  await send(gzipSync(bills), 'files', { flags: ['ignore-dirs'] });
  t.same(await stored('files'), BILLS);
  await t.resolves(send(Buffer.alloc(0), 'none'), 'minio-go sends nothing for no objects');
});

t.test('an archive of minio-go', async (t) => {
  await send(SAMPLE_ARCHIVE, 'go');
  t.same(await stored('go'), SAMPLE_OBJECTS);
  const object = { Bucket, Key: 'go/bills/für mai' };
  const described = { ContentType: 'text/plain', CacheControl: 'no-cache', Metadata: { colour: 'red' } };
  t.match(await admin.headObject(object), described);
  t.same((await admin.getObjectTagging(object)).TagSet, [{ Key: 'a', Value: 'b' }]);
  t.same((await admin.headObject({ Bucket, Key: 'go/lines' })).Metadata, {}, 'headers belong to their entry');

  const codes = new Set<unknown>();
  for (let at = 10; at < SAMPLE_ARCHIVE.length; at += 29) {
    const damaged = Buffer.from(SAMPLE_ARCHIVE);
    damaged.writeUInt8(damaged.readUInt8(at) ^ 0x41, at);
    const isIntact = async (): Promise<boolean> => (await stored('go')).lines === SAMPLE_OBJECTS.lines;
    codes.add(await send(damaged, 'go').then(isIntact, (error: unknown) => (error as Error).name));
    codes.add(await codeOf(send(SAMPLE_ARCHIVE.subarray(0, at + 1), 'cut')));
  }
  codes.delete(true);
  t.same([...codes], ['InvalidRequest'], 'damage is noticed');
});

for (const [format, { compress }] of Object.entries({ zstd, lz4, bzip2 })) {
  t.test(`an archive in the format of ${format}`, async (t) => {
    const archive = Buffer.from(await compress(bills));
    await send(archive, format, { flags: ['ignore-dirs'] });
    t.same(await stored(format), BILLS);
    t.equal(await codeOf(send(archive.subarray(0, -9), 'cut')), 'InvalidRequest');
    const huge = Buffer.from(await compress(Buffer.alloc(70e6)));
    t.equal(await codeOf(send(huge, 'cut')), 'EntityTooLarge');
  });
}

t.test('an archive of several bzip2 streams', async (t) => {
  const streams = await Promise.all(
    [bills.subarray(0, 1000), bills.subarray(1000)].map((part) => bzip2.compress(part)),
  );
  await send(Buffer.concat(streams), 'streams', { flags: ['ignore-dirs'] });
  t.same(await stored('streams'), BILLS);
});

t.test('an archive that cannot be read stores nothing', async (t) => {
  for (const broken of [bills.subarray(0, 300_000), bills.subarray(0, 1600), gzipSync(bills).subarray(0, 99)]) {
    t.equal(await codeOf(send(broken, 'cut')), 'InvalidRequest');
  }
  t.equal(await codeOf(send(Buffer.alloc(2048, 'text'), 'cut')), 'InvalidRequest');
  t.equal(await codeOf(send(gzipSync(Buffer.alloc(70e6)), 'cut')), 'EntityTooLarge');
  const folder = await folderOf({ holes: 'x' });
  await run('truncate', ['-s', '1M', join(folder, 'holes')]);
  t.equal(await codeOf(send(await pack(folder, '--sparse', 'holes'), 'cut')), 'InvalidRequest');
  t.same(await stored('cut'), {});
});

/** Returns a header with its data, which no tar program would write in this form. */
function rawEntry(type: 'File' | 'Link' | 'ExtendedHeader' | 'NextFileHasLongPath', content = ''): Buffer {
  const entry = Buffer.alloc(512 + 512 * Math.ceil(content.length / 512));
  new Header({ type, path: 'a', size: content.length, ...(type === 'Link' && { linkpath: 'a' }) }).encode(entry);
  entry.write(content, 512);
  return entry;
}

const repeated = (count: number, ...parts: Buffer[]): Buffer =>
  Buffer.concat(Array<Buffer>(count).fill(Buffer.concat(parts)));

t.test('an archive that would cost far more than its size is refused', async (t) => {
  const file = rawEntry('File');
  const manyRecords = rawEntry('ExtendedHeader', '6 a=b\n'.repeat(40_000));
  const paddedS2 = Buffer.from(`ff060000${'00'.repeat(6)}${'fe000000'.repeat(300_000)}`, 'hex');
  const cases: [archive: Buffer, cause: RegExp][] = [
    [Buffer.concat([rawEntry('NextFileHasLongPath', 'a'.repeat(5000)), file]), /path of an entry is longer than 4096/],
    [Buffer.concat([repeated(9, rawEntry('ExtendedHeader')), file]), /more than 8 extended headers/],
    [Buffer.concat([manyRecords, manyRecords, file]), /an extended header is too large/],
    [repeated(26, manyRecords, file), /more than 1000000 PAX records/],
    [Buffer.concat([rawEntry('File', 'a'.repeat(1e6)), repeated(300, rawEntry('Link'))]), /more than 256 MiB/],
    [paddedS2, /compressed chunks/],
  ];
  for (const [archive, cause] of cases) await t.rejects(send(archive, 'costly'), cause);
  t.same(await stored('costly'), {});
  const Metadata = { 'snowball-auto-extract': 'true', 'minio-snowball-prefix': 'p'.repeat(1100) };
  await t.rejects(admin.putObject({ Bucket, Key: 'a.tar', Body: file, Metadata }), /prefix is longer than a key/);
});

t.test('an entry has the records of all its extended headers, and no others', async (t) => {
  const [first, second] = ['6 a=1\n', '6 b=2\n'].map((record) => rawEntry('ExtendedHeader', record));
  const archive = Buffer.concat([first, second, rawEntry('File'), rawEntry('File')].flatMap((part) => part ?? []));
  const entries = await readTar(archive, { yield: () => Promise.resolve() });
  t.same(
    entries.map(({ readRecords }) => [...readRecords().keys()]),
    [['a', 'b'], []],
  );
});

t.test('every name that PutObject accepts', async (t) => {
  const long = `a${Array.from({ length: 4 }, () => '文'.repeat(60)).join('/')}`;
  // The first file moves a character of the next name across 256 KiB. A header's own field holds 100 bytes of a name.
  const files = { first: 'x'.repeat(256 * 1024 - 2560), [long]: 'x', 'a\nb': 'y', [`${'d'.repeat(99)}/e`]: 'z' };
  for (const format of ['pax', 'gnu']) {
    await send(await tarOf(files, `--format=${format}`), format);
    t.same(await stored(format), files);
  }
});

t.test('links, and a name that comes twice', async (t) => {
  const folder = await folderOf({ a: 'first', b: 'second' });
  await link(join(folder, 'a'), join(folder, 'hard'));
  await symlink('a', join(folder, 'soft'));
  await send(await pack(folder, '--transform=s/^b$/a/', 'a', 'hard', 'soft', 'b'), 'links');
  t.same(await stored('links'), { a: 'second', hard: 'first' });
  t.match(
    audited.find(({ key }) => key === 'links/soft'),
    { error: 'InvalidRequest' },
  );
});

t.test('a refused entry costs only itself, and each key is audited', async (t) => {
  const client = await rig.user(
    'packer',
    allow('s3:PutObject', { Resource: 'arn:aws:s3:::photos/own/*' }),
    deny('s3:*', { Resource: 'arn:aws:s3:::photos/own/b' }),
  );
  const archive = await tarOf({ a: '1', b: '2', c: '3', up: '4' }, '-P', '--transform=s,^up,../up,');
  await t.rejects(send(archive, 'own', { client }), { name: 'AccessDenied', message: /2 .*"own\/b"/ });
  t.same(await stored('own'), { a: '1', c: '3' });
  await hasEnded('own');
  const id = audited.find(({ key }) => key === 'own.tar')?.id;
  const lines = audited.filter((each) => each.id === id);
  t.same(
    lines.map(({ key, error, notes }) => [notes.identity?.user.name, notes.operation, key, error]),
    [
      ['packer', 'PutObject', 'own/a', undefined],
      ['packer', 'PutObject', 'own/b', 'AccessDenied'],
      ['packer', 'PutObject', 'own/c', undefined],
      ['packer', 'PutObject', 'own/../up', 'InvalidArgument'],
      ['packer', 'PutObjectExtract', 'own.tar', 'AccessDenied'],
    ],
  );
  await t.resolves(send(archive, 'own', { client, flags: ['ignore-errors'] }));
  t.equal(await codeOf(send(archive, 'other', { client, flags: ['ignore-errors'] })), 'AccessDenied');
  t.same(await stored('other'), {});

  const copying = await tarOf({ copy: 'own' }, '--pax-option=minio.metadata.X-Amz-Copy-Source:=photos/own/a');
  await send(copying, 'plain');
  t.same(await stored('plain'), { copy: 'own' }, 'a record cannot make another operation of the PUT');
  const tagging = await tarOf({ tagged: '' }, '--pax-option=minio.metadata.X-Amz-Tagging:=a');
  const untagged = await rig.user('untagged', 'read-write', deny('s3:PutObjectTagging'));
  t.equal(await codeOf(send(tagging, 'plain', { client: untagged })), 'AccessDenied');
});

t.test('the upload stops when its client goes', async (t) => {
  const { reached, release } = hold('gone/a');
  const leaving = new AbortController();
  const upload = send(await tarOf({ a: 'old', b: 'old', c: 'old' }), 'gone', { abortSignal: leaving.signal });
  await reached;
  leaving.abort();
  await t.rejects(upload);
  await admin.putObject({ Bucket, Key: 'gone/c', Body: 'new' });
  release.resolve();
  await hasEnded('gone');
  t.same(await stored('gone'), { a: 'old', c: 'new' });
});

t.test('a write that comes after the archive stays', async (t) => {
  const put = (name: string, Body: string) => admin.putObject({ Bucket, Key: `late/${name}`, Body });
  for (const name of ['changed', 'repeated', 'deleted', 'untouched']) await put(name, 'before');
  const names = ['first', 'created', 'changed', 'repeated', 'deleted', 'untouched'];
  const { reached, release } = hold('late/first');
  const upload = send(await tarOf(Object.fromEntries(names.map((name) => [name, 'packed']))), 'late');
  await reached;
  await put('created', 'after');
  await put('changed', 'after');
  await put('repeated', 'before');
  await admin.deleteObject({ Bucket, Key: 'late/deleted' });
  release.resolve();
  await upload;
  const expected = { first: 'packed', created: 'after', changed: 'after', repeated: 'before', untouched: 'packed' };
  t.same(await stored('late'), { ...expected, deleted: 'packed' }, 'the removal of the old object is no later write');
});

t.test('an entry is stored although the removal of a version has uncovered an older one', async (t) => {
  const versioned = { Bucket: 'versioned' };
  await admin.createBucket(versioned);
  await admin.putBucketVersioning({ ...versioned, VersioningConfiguration: { Status: 'Enabled' } });
  await admin.putObject({ ...versioned, Key: 'second', Body: 'oldest' });
  const { VersionId } = await admin.putObject({ ...versioned, Key: 'second', Body: 'old' });
  const { reached, release } = hold('uncovering');
  const Body = await tarOf({ uncovering: 'packed', second: 'packed' });
  const upload = admin.putObject({ ...versioned, Key: 'a.tar', Body, Metadata: { 'snowball-auto-extract': 'true' } });
  await reached;
  await admin.deleteObject({ ...versioned, Key: 'second', VersionId });
  release.resolve();
  await upload;
  const object = await admin.getObject({ ...versioned, Key: 'second' });
  t.equal(await object.Body?.transformToString(), 'packed');
});

t.test('uploads run in parallel', async (t) => {
  const plain = await tarOf({ a: '1', b: '2' });
  const prefixes = Array.from({ length: 8 }, (_, at) => `parallel${at}`);
  const held = prefixes.map((prefix) => hold(`${prefix}/a`));
  const uploads = Promise.all(prefixes.map((prefix, at) => send(at % 2 === 0 ? plain : gzipSync(plain), prefix)));
  await Promise.race([Promise.all(held.map(({ reached }) => reached)), uploads]).finally(() => {
    for (const { release } of held) release.resolve();
  });
  await uploads;
  for (const prefix of prefixes) t.same(await stored(prefix), { a: '1', b: '2' });
});
