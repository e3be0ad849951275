/** Counts the bytes that transfers, restores and expiries move. */
import t from 'tap';
import { KiB, MiB } from '../../../../src/base/limits.js';
import type { Change } from '../../../../src/engine/namespace/api/tree-changes.js';
import { PACK_BYTES } from '../../../../src/copies/backup/limits.js';
import { Expiry } from '../../../../src/copies/backup/repository/expiry.js';
import { Objects } from '../../../../src/copies/backup/repository/packs/objects.js';
import { PackSealer } from '../../../../src/copies/backup/repository/packs/sealer.js';
import { RepositoryDependencies } from '../../../../src/copies/backup/repository/dependencies.js';
import {
  data,
  digestOf,
  file,
  FILES,
  locateTop,
  node,
  noise,
  pump,
  restored,
  restoredAll,
  save,
  senderOf,
  SENDERS,
  TestBackup,
  top,
  transferOf,
  twoPoints,
  unlink,
} from './support.js';

t.test('a restore of a part fetches only that part, and a run sends only the change', async (t) => {
  const backup = await TestBackup.create();
  const large = noise(1, 4 * MiB);
  const changes = [top()];
  const small = (id: number): Buffer => large.subarray(id, id + KiB);
  for (let directory = 1000; directory <= 20_000; directory += 1000) {
    changes.push(node(directory, `d${directory}`, 'directory'));
    for (let id = directory + 1; id <= directory + 100; id++) {
      changes.push(...file(id, `f${id}`, noise(id, KiB), directory));
    }
  }
  const point = await save(await backup.open(), 'one', undefined, [
    ...changes,
    ...file(2, 'large', large),
    ...file(3, 'small', small(3)),
  ]);
  t.equal(backup.bucket.keys('packs/').length, 3, 'two thousand files share their objects');

  const fetch = async (...path: string[]) => {
    const store = await backup.open();
    return { files: await restored(store, point, path), bytes: store.traffic.fetchedBytes };
  };
  const single = await fetch('d7000', 'f7050');
  const subtree = await fetch('d7000');
  t.strictSame(single.files, { f7050: digestOf(noise(7050, KiB)) });
  t.ok(single.bytes < 160 * KiB, `one file takes ${single.bytes} bytes`);
  t.equal(Object.keys(subtree.files).length, 100);
  t.ok(subtree.bytes < 256 * KiB, `a directory takes ${subtree.bytes} bytes`);
  await t.rejects(fetch('d7000', 'nothing'), { code: 'ENOENT', message: 'has no "d7000/nothing"' });
  await t.rejects(fetch('small', 'x'), { code: 'ENOTDIR' });

  const store = await backup.open();
  const patch = noise(2, 4 * KiB);
  const keep = (offset: number, end: number): Change => ({ kind: 'keep', offset, bytes: end - offset });
  const next = await save(store, 'two', 'one', [
    locateTop(),
    node(2, 'large', large.length, 1, 2),
    keep(0, MiB),
    ...data(patch, MiB),
    keep(MiB + patch.length, large.length),
  ]);
  t.ok(store.traffic.sentBytes < 16 * KiB, `4 KiB of changes take ${store.traffic.sentBytes} bytes`);
  patch.copy(large, MiB);
  t.strictSame(await restored(store, next, ['large']), { large: digestOf(large) });
});

t.test('an expiry frees space, and uploads only what is left of sparse packs', async (t) => {
  const backup = await TestBackup.create();
  const store = await backup.open();
  const kept = noise(1, MiB);
  const rest = noise(2, 20 * KiB);
  const points = [
    await save(store, 'one', undefined, [top(), ...file(2, 'kept', kept), ...file(3, 'little', noise(3, 40 * KiB))]),
    await save(store, 'two', 'one', [locateTop(), ...file(4, 'much', noise(4, MiB)), ...file(5, 'rest', rest)]),
    await save(store, 'three', 'two', [locateTop(), ...file(6, 'all', noise(5, MiB))]),
  ];
  await save(store, 'four', 'three', [locateTop(), unlink(3, 'little'), unlink(4, 'much'), unlink(6, 'all')]);
  const expiring = await backup.open();
  const { removedPoints, freedBytes } = await expiring.expire(points);
  t.equal(removedPoints, 3);
  t.ok(freedBytes > 2 * MiB && backup.bucket.bytes() < 1.15 * MiB);
  t.ok(expiring.traffic.sentBytes < 24 * KiB, `it sends ${expiring.traffic.sentBytes} bytes`);
  t.strictSame(
    await restoredAll(store),
    { four: { kept: digestOf(kept), rest: digestOf(rest) } },
    'a reader with old indexes follows',
  );
  backup.bucket.requests.length = 0;
  await expiring.expire([]);
  t.notMatch(backup.bucket.requests.join(), 'packs/', 'a run without garbage does not sweep');
});

t.test('a sweep in several passes keeps the same', async (t) => {
  const { backup, one } = await twoPoints();
  await pump(await backup.open(), SENDERS.three);
  const other = backup.copy();
  const { options, bucket, key } = backup;
  await (await other.open()).expire([one], { isThorough: true });
  const parts = new RepositoryDependencies(
    await Objects.open(bucket.client(), options),
    new PackSealer(key, options.random),
    options.clock,
    options.random,
  );
  await new Expiry(parts, true, 1).run([one]);
  t.strictSame(bucket.keys(), other.bucket.keys());
  t.strictSame(await restoredAll(await backup.open()), { two: FILES.two, three: FILES.three });
});

t.test('a transfer that was killed continues within a large file', async (t) => {
  const backup = await TestBackup.create();
  const content = noise(1, PACK_BYTES + 7 * MiB);
  const sender = senderOf(transferOf('one'), [top(), ...file(2, 'large', content)]);
  let killed: TestBackup | undefined;
  backup.bucket.onAnswer = (request) => {
    if (request === 'PUT log/0000000002') killed = backup.copy();
  };
  await pump(await backup.open(), sender);
  const store = await (killed ?? backup).open();
  t.strictSame([await store.points(), await store.interrupted()], [[], sender.transfer]);
  await store.expire([]);
  const point = await pump(store, sender);
  t.ok(store.traffic.sentBytes < 8 * MiB, `it sends ${store.traffic.sentBytes} bytes`);
  t.strictSame(await restored(store, point), { large: digestOf(content) });
});

t.test('a long transfer spreads its packs over several prefixes', async (t) => {
  const backup = await TestBackup.create();
  const store = await backup.open();
  const content = noise(1, 4 * PACK_BYTES);
  const point = await pump(store, senderOf(transferOf('one'), [top(), ...file(2, 'large', content)]), {
    prefixPacks: 1,
  });
  await store.expire([], { isThorough: true });
  t.ok(new Set(backup.bucket.keys('packs/').map((key) => key.split('/')[1])).size > 1);
  t.strictSame(await restored(store, point), { large: digestOf(content) });
});

t.test('another transfer discards an interrupted one, and frees its space', async (t) => {
  const backup = await TestBackup.create();
  const store = await backup.open();
  const incoming = await store.incoming(transferOf('dropped'));
  await incoming.add([top(), ...file(2, 'large', noise(1, MiB))]);
  await incoming.close();
  await pump(store, SENDERS.one);
  await store.expire([]);
  t.ok(backup.bucket.bytes() < 120 * KiB);
  t.equal(await store.interrupted(), undefined);
});
