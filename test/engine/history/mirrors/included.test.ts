/** Sends several directories of random histories. The mirror must have all of those, and nothing else. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { choosePaths } from '../../../../src/engine/namespace/api/included-paths.js';
import { checkRows } from '../../namespace/check.js';
import { openPool, type Pool, ROOT, root } from '../../namespace/fixture.js';
import { RandomHistory } from './random-history.js';
import { assertSameTree, describeTree, receiveStream, SOURCE, streamOf } from './support.js';

const included = [['home', 'ann'], ['taxes']];

function send({ namespace: { mirrors, snapshots } }: Pool, name: string, since = '') {
  const snapshot = must(snapshots.get(name), name);
  return mirrors.outgoing({ pool: SOURCE, snapshot, since: snapshots.get(since), path: [], included });
}

async function makeHome({ namespace }: Pool): Promise<void> {
  const home = await namespace.mkdir(ROOT, 'home', 0o755, root);
  for (const name of ['ann', 'bob']) await namespace.mkdir(home.ino, name, 0o755, root);
}

t.test('paths that overlap count once', async (t) => {
  t.same(
    choosePaths([
      ['a', 'c'],
      ['a', 'b', 'x'],
      ['a', 'b'],
      ['a', 'c'],
    ]),
    { path: ['a'], included: [['b'], ['c']] },
  );
  t.same(choosePaths([['a'], []]), { path: [], included: undefined });
});

for (const seed of [1, 2, 3]) {
  void t.test(`history ${seed}`, async (t) => {
    const random = seededRandom(seed);
    const source = await openPool(t);
    const mirror = await openPool(t);
    const { namespace } = source;
    await makeHome(source);
    const histories = [];
    for (const path of [...included, ['home', 'bob']]) histories.push(await RandomHistory.open(source, random, path));

    for (let round = 1; round <= 8; round++) {
      for (const history of histories) await history.run(40);
      await namespace.snapshots.create(`s${round}`);
      const sender = await send(source, `s${round}`, `s${round - 1}`);
      await receiveStream(mirror, await streamOf(sender), ['copy']);
      for (const path of included) {
        assertSameTree(await describeTree(mirror.namespace, ['copy', ...path]), await describeTree(namespace, path));
      }
      const all = Object.keys(await describeTree(mirror.namespace, ['copy']));
      t.equal(all.filter((path) => !/home\/ann|taxes/.test(path)).length, 2, 'only the top and home are added');
      await checkRows(mirror.index);
    }
  });
}

t.test('a directory on the way is replaced, or an included one is gone', async (t) => {
  const pool = await openPool(t);
  const { namespace } = pool;
  await makeHome(pool);
  const taxes = await namespace.mkdir(ROOT, 'taxes', 0o755, root);
  await namespace.snapshots.create('first');
  await namespace.rename(ROOT, 'home', taxes.ino, 'old', { noReplace: false, exchange: false }, root);
  await namespace.snapshots.create('without');
  await makeHome(pool);
  await namespace.snapshots.create('replaced');
  await t.rejects(send(pool, 'without', 'first'), /has no \/home\/ann/);
  await t.rejects(send(pool, 'replaced', 'first'), { code: 'ESTALE' });
});
