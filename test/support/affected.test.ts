/** Tests which files `npm test -- --changed` chooses. */
import t from 'tap';
import { affectedTests, changedSince } from './affected.js';

const CASES = [
  { changed: 'src/data/storage/operations/writer.ts', runs: 'long/faults/kill', spares: 'base/async/mutex' },
  {
    changed: 'src/metadata/index/sqlite/replica-worker.ts',
    runs: 'metadata/index/sqlite/sqlite-durable',
    spares: 'base/async/mutex',
  },
  { changed: 'src/cluster/hosts/removal.ts', runs: 'long/hosts/guide', spares: 'long/faults/kill' },
  { changed: 'src/web/overview/verdict.tsx', runs: 'long/console/everyday', spares: 'long/programs/sqlite' },
  { changed: 'src/packaging/debian/postinst.sh', runs: 'long/operations/debian-package', spares: 'e2e/owner' },
  { changed: 'test/e2e/faults/bug-target.ts', runs: 'e2e/faults/bugs', spares: 'e2e/owner' },
  { changed: 'test/support/cluster/rig/unfenced-target.ts', runs: 'long/cluster/unfenced', spares: 'e2e/owner' },
  { changed: 'docs/guides/quotas.md', runs: 'long/manual/quotas', spares: 'long/manual/dedup' },
  { changed: 'test/e2e/owner.test.ts', runs: 'e2e/owner', spares: 'e2e/restart' },
];

for (const { changed, runs, spares } of CASES) {
  t.test(changed, async (t) => {
    const names = await affectedTests([changed]);
    t.ok(names.includes(runs), `${runs} runs`);
    t.notOk(names.includes(spares), `${spares} does not`);
  });
}

t.test('the closest tests come first', async (t) => {
  const names = await affectedTests(['src/base/async/mutex.ts']);
  const chosen = ['base/async/mutex', 'long/faults/kill'];
  t.same(
    names.filter((name) => chosen.includes(name)),
    chosen,
  );
});

t.test('native code affects everything, and no change nothing', async (t) => {
  const names = await affectedTests(['native/io/codec/codec.cc']);
  t.ok(names.includes('base/native/checksums') && names.includes('long/faults/kill'));
  t.same(await affectedTests([]), []);
  await t.rejects(changedSince('no-such-commit'));
});
