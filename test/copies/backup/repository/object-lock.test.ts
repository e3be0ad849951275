/** Backs up to a bucket with Object Lock over several periods of its retention. */
import assert from 'node:assert/strict';
import t from 'tap';
import { MemoryBucket } from './memory-bucket.js';
import { CONTENT, file, FILES, locateTop, restoredAll, save, TestBackup, top, twoPoints, unlink } from './support.js';

const DAY_SECONDS = 86_400;
const lockedBucket = (): MemoryBucket =>
  new MemoryBucket({ isVersioned: true, hasLock: true, retention: { mode: 'COMPLIANCE', seconds: 7 * DAY_SECONDS } });

t.test('a point survives the loss of all that is not retained for as long as its manifest does', async (t) => {
  const { backup } = await twoPoints(lockedBucket());
  const { bucket } = backup;
  let base = 'two';
  for (let day = 2; day <= 24; day += 2) {
    bucket.nowSeconds += 2 * DAY_SECONDS;
    const store = await backup.open();
    const older = await store.points();
    await save(store, `day ${day}`, base, [locateTop()]);
    base = `day ${day}`;
    await store.expire(older);

    const harmed = backup.copy();
    harmed.bucket.nowSeconds += 7 * DAY_SECONDS - 1;
    for (const key of harmed.bucket.keys()) {
      harmed.bucket.purge(key);
      if (harmed.bucket.objects.has(key)) {
        for (const content of [Buffer.from('other'), undefined]) harmed.bucket.set(key, content);
      }
    }
    assert.deepEqual(await restoredAll(await harmed.open()), { [base]: FILES.two });
  }
  t.equal((await (await backup.open()).points()).length, 4, 'the points of seven days stay');
  t.ok(bucket.bytes() < CONTENT.a.length, 'the deleted file is freed in the end');
});

t.test('a point retains the old pack of a chunk that it reuses', async (t) => {
  const backup = await TestBackup.create(lockedBucket());
  const store = await backup.open();
  await save(store, 'old', undefined, [top(), ...file(2, 'a', CONTENT.a)]);
  backup.bucket.nowSeconds += 30 * DAY_SECONDS;
  await save(store, 'without', 'old', [locateTop(), unlink(2, 'a')]);
  const { addedBytes } = await save(store, 'again', 'without', [locateTop(), ...file(3, 'a', CONTENT.a)]);
  t.ok(addedBytes < CONTENT.a.length / 10);
  for (const key of backup.bucket.keys()) backup.bucket.purge(key);
  t.same(await restoredAll(await backup.open()), { without: {}, again: { a: FILES.one.a } });
});

t.test('a retained point stays listed, and expires later', async (t) => {
  const { backup, one } = await twoPoints(lockedBucket());
  const store = await backup.open();
  t.match(await store.expire([one]), { removedPoints: 0, retainedPoints: 1 });
  // The clock of this machine is ahead, so the store is the one that refuses.
  const clock = {
    ...backup.options.clock,
    now: () => ({ seconds: backup.bucket.nowSeconds + 8 * DAY_SECONDS, nanoseconds: 0 }),
  };
  t.match(await (await backup.open({ clock })).expire([one]), { removedPoints: 0, retainedPoints: 1 });
  t.strictSame(await restoredAll(await backup.open()), { one: FILES.one, two: FILES.two });
  backup.bucket.nowSeconds += 8 * DAY_SECONDS;
  t.match(await store.expire([one]), { removedPoints: 1, retainedPoints: 0 });
  t.same((await store.check()).problems, []);
});
