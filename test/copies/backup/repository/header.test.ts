/** Repairs the header of a store and changes its key, in buckets with and without Object Lock. */
import assert from 'node:assert/strict';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemRandom } from '../../../../src/base/async/clock.js';
import { deriveSlotKey } from '../../../../src/base/crypto/key-slots.js';
import { Secret } from '../../../../src/base/crypto/secret.js';
import { checksum } from '../../../../src/base/native/checksums.js';
import { unlockRepository } from '../../../../src/copies/backup/repository/keys.js';
import {
  changeRepositoryKey,
  openRepository,
  readRepositoryHeader,
} from '../../../../src/copies/backup/repository/open-repository.js';
import { MemoryBucket } from './memory-bucket.js';
import { FILES, locateTop, noise, pump, restoredAll, save, SECRET, SENDERS, TestBackup, twoPoints } from './support.js';
import { ignoreFailure } from '../../../support/ignore-failure.js';

const NEW = new Secret(noise(77, 64));
const WEEK_SECONDS = 7 * 86_400;
const locked = () =>
  new MemoryBucket({ isVersioned: true, hasLock: true, retention: { mode: 'COMPLIANCE', seconds: WEEK_SECONDS } });

/** Whether a new machine restores with the old key, and with the new one. */
function opens({ bucket, options }: TestBackup): Promise<boolean[]> {
  const connect = async () => bucket.client();
  return Promise.all(
    [SECRET, NEW].map(async (secret) => {
      const key = await unlockRepository(
        must(await readRepositoryHeader(options, connect), 'the header'),
        secret,
      ).catch(ignoreFailure);
      if (key !== undefined) {
        assert.deepEqual((await restoredAll(await openRepository(options, key, connect))).two, FILES.two);
      }
      return key !== undefined;
    }),
  );
}

/** Returns the outcome, and the store as the pool opens it afterwards. */
async function change({ bucket, options, ...backup }: TestBackup, lifeRequests?: number, key = backup.key) {
  const record = async (changed: typeof key): Promise<void> => void (key = changed);
  const slotKey = await deriveSlotKey(systemRandom, NEW);
  const result = await changeRepositoryKey(options, key, slotKey, record, async () =>
    bucket.client(lifeRequests),
  ).catch(ignoreFailure);
  return { result, key, store: await openRepository(options, key, async () => bucket.client()) };
}

t.test('a run replaces any lost copies of the header', async (t) => {
  for (const { backup: start } of [await twoPoints(), await twoPoints(locked())]) {
    for (const harm of ['r-', '-r', 'd-', 'rr', 'rd', 'dd']) {
      const backup = start.copy();
      for (const [at, key] of backup.bucket.keys('ostraka').entries()) {
        if (harm[at] === 'r') backup.bucket.rot(key, 50);
        else if (harm[at] === 'd') backup.bucket.objects.delete(key);
      }
      await pump(await backup.open(), SENDERS.three);
      t.same([await opens(backup), (await (await backup.open()).check()).problems], [[true, false], []], harm);
    }
  }
});

t.test('a pool writes its header neither to an empty place nor into another backup', async (t) => {
  const { backup } = await twoPoints();
  const { options, key } = await TestBackup.create();
  for (const each of backup.bucket.keys('ostraka')) backup.bucket.objects.delete(each);
  await t.rejects(
    openRepository(options, key, async () => backup.bucket.client()),
    { code: 'EBADMSG' },
  );
  await t.rejects(
    openRepository(options, key, async () => new MemoryBucket().client()),
    { code: 'ENOENT' },
  );
  await change(backup, Infinity, { ...backup.key, slot: undefined });
  t.same(await opens(backup), [false, true], 'a pool without a copy of the slot sets a new key');
});

t.test('a change of the key can stop at any request', async (t) => {
  const { backup: start } = await twoPoints();
  for (let life = 0.5, isDone = false; !isDone; life++) {
    const backup = start.copy();
    const { result, key, store } = await change(backup, life);
    isDone = result?.oldKeyOpens === false;
    if (isDone) t.same(await opens(backup), [false, true]);
    assert((await opens(backup))[key === start.key ? 0 : 1]);
    await pump(store, SENDERS.three);
    assert.equal((await opens(backup))[0], key === start.key, 'a run removes the old key only after a recorded change');
    await change(backup, Infinity, key);
    assert.deepEqual([await opens(backup), backup.bucket.keys('ostraka').length], [[false, true], 2]);
  }
});

t.test('under Object Lock, the old key opens until its retention ends', async (t) => {
  const { backup } = await twoPoints(locked());
  const { result, store } = await change(backup);
  t.same([result?.oldKeyOpens, await opens(backup)], [true, [true, true]]);
  backup.bucket.nowSeconds += WEEK_SECONDS;
  await pump(store, SENDERS.three);
  backup.bucket.nowSeconds += WEEK_SECONDS;
  for (const key of ['ostraka-backup.3', 'ostraka-backup.4']) {
    t.notOk(backup.bucket.purge(key), 'the new header is retained');
  }
  await save(store, 'four', 'three', [locateTop()]);
  t.same(await opens(backup), [false, true]);
});

t.test('a later header that is not authentic hides nothing', async (t) => {
  const { backup } = await twoPoints();
  const [line = ''] = String(backup.bucket.get('ostraka-backup.1')).split('\n');
  for (const [at, other] of [line.replace('"number":1', '"number":2'), '{"version":9}'].entries()) {
    backup.bucket.set(
      `ostraka-backup.${3 + at}`,
      Buffer.from(`${other}\n${checksum(Buffer.from(other)).toString('hex')}\n`),
    );
  }
  t.same(await opens(backup), [true, false]);
});
