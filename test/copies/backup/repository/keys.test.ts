/** What a store refuses, and what it hides. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { Secret } from '../../../../src/base/crypto/secret.js';
import { checksum } from '../../../../src/base/native/checksums.js';
import { newRepositoryKey, unlockRepository } from '../../../../src/copies/backup/repository/keys.js';
import {
  createRepository,
  openRepository,
  readRepositoryHeader,
} from '../../../../src/copies/backup/repository/open-repository.js';
import { MemoryBucket } from './memory-bucket.js';
import {
  file,
  locateTop,
  node,
  noise,
  pump,
  save,
  SECRET,
  senderOf,
  SENDERS,
  TestBackup,
  top,
  transferOf,
  twoPoints,
} from './support.js';

const headerOf = (bucket: MemoryBucket) =>
  readRepositoryHeader(TestBackup.optionsOf(bucket), async () => bucket.client());

/** Edits both copies, and gives them valid checksums. */
function editHeader(bucket: MemoryBucket, from: RegExp, to: string): void {
  for (const key of bucket.keys('ostraka-backup')) {
    const [line = ''] = String(bucket.get(key)).replace(from, to).split('\n');
    bucket.set(key, Buffer.from(`${line}\n${checksum(Buffer.from(line)).toString('hex')}\n`));
  }
}

t.test('only the right key opens a store', async (t) => {
  const { bucket, options, key } = await TestBackup.create();
  const header = must(await headerOf(bucket), 'the header');
  t.strictSame(await unlockRepository(header, SECRET), key);
  await t.rejects(unlockRepository(header, new Secret(noise(9, 64))), { code: 'EACCES', message: 'wrong key' });
  await t.rejects(unlockRepository(header, undefined), { code: 'ENOKEY' });
  const connect = async () => bucket.client();
  for (const master of ['0'.repeat(64), undefined]) {
    await t.rejects(openRepository(options, { ...key, master }, connect), { code: 'EACCES' });
  }
  await t.rejects(openRepository(options, (await TestBackup.create()).key, connect), {
    code: 'EXDEV',
    message: 'another backup',
  });
  await t.rejects(newRepositoryKey(options, new Secret(Buffer.alloc(0))), { code: 'EINVAL' });
});

t.test('a store whose key slot was changed or removed is refused', async (t) => {
  for (const [from, to] of [
    [/"salt":"\w+"/, `"salt":"${'0'.repeat(64)}"`],
    [/"slots":.*/, '"slots":[]}'],
  ] as const) {
    const backup = await TestBackup.create();
    editHeader(backup.bucket, from, to);
    await t.rejects(backup.open(), { code: 'EACCES', message: 'header was altered' });
    await t.rejects(unlockRepository(must(await headerOf(backup.bucket), 'the header'), SECRET), {
      code: /EACCES|EINVAL/,
    });
  }
});

t.test('a prefix that holds something else is refused, and stays as it is', async (t) => {
  const other = new MemoryBucket();
  const { backup } = await twoPoints();
  const { header } = await newRepositoryKey(backup.options, SECRET);
  const create = (bucket: MemoryBucket) => createRepository(backup.options, header, async () => bucket.client());
  t.equal(await headerOf(other), undefined);
  await t.rejects(
    openRepository(backup.options, backup.key, async () => other.client()),
    { code: 'ENOENT' },
  );
  other.set('holiday.jpg', Buffer.from('x'));
  await t.rejects(create(other), { code: 'ENOTEMPTY' });
  t.same(other.keys(), ['holiday.jpg']);
  await t.rejects(create(backup.bucket), { code: 'EEXIST' });
  for (const key of backup.bucket.keys('ostraka-backup')) backup.bucket.set(key, undefined);
  await t.rejects(
    create(backup.bucket),
    { code: 'EBADMSG', message: 'are missing' },
    'a backup without a header is not replaced',
  );
});

t.test('a later format is refused', async (t) => {
  const backup = await TestBackup.create();
  editHeader(backup.bucket, /"version":1.*/, '"version":2}');
  await t.rejects(backup.open(), { code: 'ENOTSUP', message: 'has format 2' });
});

t.test('a transfer that does not fit is refused', async (t) => {
  const store = await (await twoPoints()).backup.open();
  await t.rejects(pump(store, SENDERS.two), { code: 'EALREADY' });
  await t.rejects(save(store, 'x', 'unknown', [locateTop()]), { code: 'ESTALE' });
  await t.rejects(pump(store, senderOf(transferOf('x', 'two', 'another pool'), [locateTop()])), { code: 'ESTALE' });
  await t.rejects(save(store, 'x', 'two', [{ kind: 'locate', id: 9, place: { kind: 'top' } }]), { code: 'ESTALE' });
  await t.rejects(save(store, 'x', undefined, []), { code: 'EPROTO' });
  t.equal((await store.points()).length, 2);
});

t.test('no name, content, attribute or account reaches the store', async (t) => {
  const backup = await TestBackup.create();
  // Compression would hide a regular text by itself.
  const word = (seed: number): string => noise(seed, 12).toString('base64url');
  const directory = word(1);
  const name = word(2);
  const attribute = word(3);
  const value = word(4);
  const snapshot = word(5);
  const content = noise(6, 5000);
  const accounts = noise(7, 100);
  const changes = [
    top(),
    node(2, directory, 'directory'),
    { kind: 'xattr', name: attribute, value: Buffer.from(value) } as const,
  ];
  await pump(await backup.open(), senderOf(transferOf(snapshot), [...changes, ...file(3, name, content, 2)]), {
    accounts,
  });
  const { bucket, key } = backup;
  const stored = Buffer.concat(bucket.keys().map((each) => must(bucket.get(each), each)));
  const master = must(key.master, 'the master key');
  for (const secret of [
    directory,
    name,
    attribute,
    value,
    snapshot,
    '/top',
    content.subarray(0, 16),
    accounts.subarray(0, 16),
    master,
  ]) {
    t.notOk(stored.includes(secret));
  }
  t.notOk(stored.includes(master, 'hex'));
  for (const each of bucket.keys()) {
    t.match(each, /^(ostraka-backup\.[12]|log\/\d{10}(\.2)?|packs\/[\da-f]{8}\/[\da-f]{12}-0{7}[01])$/);
  }
});
