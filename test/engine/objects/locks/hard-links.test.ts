/** Tests that a lock protects the directories above every name of a file (I12). */
import t from 'tap';
import { systemClock, type Clock } from '../../../../src/base/async/clock.js';
import { NO_END } from '../../../../src/metadata/index/schema/lock-rows.js';
import { toMs } from '../../../../src/engine/namespace/api/locks.js';
import { checkRows } from '../../namespace/check.js';
import { codeOf, countScanned, openPool, ROOT, root, type Pool, type Test } from '../../namespace/fixture.js';

/** Makes /monday/deep/file and /tuesday/deep/file, which are one file, and /other with 300 files. */
async function linked(test: Test, clock: Clock = systemClock): Promise<Pool & { file: number; tops: number[] }> {
  const pool = await openPool(test, { clock });
  const { namespace } = pool;
  const mkdir = async (parent: number, name: string) => (await namespace.mkdir(parent, name, 0o755, root)).ino;
  const monday = await mkdir(ROOT, 'monday');
  const tuesday = await mkdir(ROOT, 'tuesday');
  const other = await mkdir(ROOT, 'other');
  for (let at = 0; at < 300; at++) {
    for (const parent of [tuesday, other]) await namespace.mknod(parent, `${at}`, 0o644, 0, root);
  }
  const { ino: file } = await namespace.mknod(await mkdir(monday, 'deep'), 'file', 0o644, 0, root);
  await namespace.link(file, await mkdir(tuesday, 'deep'), 'file', root);
  return { ...pool, file, tops: [monday, tuesday] };
}

/** Renames a directory in the root and back, and returns the error. */
const move = ({ namespace }: Pool, name: string): Promise<string> =>
  codeOf(async () => {
    await namespace.rename(ROOT, name, ROOT, 'away', { noReplace: false, exchange: false }, root);
    await namespace.rename(ROOT, 'away', ROOT, name, { noReplace: false, exchange: false }, root);
  });

const moves = async (pool: Pool): Promise<string[]> => [
  await move(pool, 'monday'),
  await move(pool, 'tuesday'),
  await move(pool, 'other'),
];

void t.test('no directory above any name moves while the lock lasts, also under the next daemon', async (test) => {
  const pool = await linked(test);
  const { namespace, file, tops } = pool;
  for (let round = 0; round < 2; round++) {
    await namespace.locker.set(file, undefined, { legalHold: true });
    test.same(await moves(pool), ['EPERM', 'EPERM', 'none']);
    for (const name of ['monday', 'tuesday']) {
      test.equal(
        await codeOf(() => namespace.rename(ROOT, 'other', ROOT, name, { noReplace: false, exchange: true }, root)),
        'EPERM',
      );
    }
    for (const top of tops) test.equal(await namespace.locker.lockedBelowUntilMs(top), NO_END);
    test.same(await moves(await openPool(test, { entries: [...pool.log.entries], epoch: 2 })), [
      'EPERM',
      'EPERM',
      'none',
    ]);
    await namespace.locker.set(file, undefined, { legalHold: false });
    test.same(await moves(pool), ['none', 'none', 'none']);
  }
  await checkRows(pool.index);
});

void t.test('after the end of the retention, a rename works and searches nothing', async (test) => {
  let aheadSeconds = 0;
  const clock: Clock = {
    ...systemClock,
    now: () => ({ ...systemClock.now(), seconds: systemClock.now().seconds + aheadSeconds }),
  };
  const pool = await linked(test, clock);
  await pool.namespace.locker.set(pool.file, undefined, {
    retention: { mode: 'compliance', untilMs: toMs(clock.now()) + 3_600_000 },
  });
  test.same(await moves(pool), ['EPERM', 'EPERM', 'none']);
  aheadSeconds = 3601;
  const scanned = countScanned(pool.working);
  test.same(await moves(pool), ['none', 'none', 'none']);
  test.ok(scanned.rows < 100, `${scanned.rows} rows were scanned`);
});
