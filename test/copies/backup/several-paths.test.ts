/** Tests a backup of several directories when one of them is gone, and its restore beside other files. */
import t from 'tap';
import { parseKeep } from '../../../src/copies/backup/common/retention.js';
import { ROOT, root, type Test } from '../../engine/namespace/fixture.js';
import { check, pointsOf, restored, withStore, writeNoise } from './damage-support.js';
import { HOUR_MS, STORE } from './machines.js';

const PLAIN = { noReplace: false, exchange: false };

async function withTwoPaths(test: Test, address: string) {
  const { world, nas } = await withStore(test);
  await world.start('vault');
  const digests: string[] = [];
  for (const name of ['a', 'b']) {
    const { ino } = await nas.pool.namespace.mkdir(ROOT, name, 0o755, root);
    digests.push(await writeNoise(nas, `in-${name}`, 100, ino));
  }
  await nas.define({ included: [['a'], ['b']], keep: parseKeep('hourly=1') }, address);
  const { at } = await nas.copy();
  return { world, nas, digests, at };
}

for (const address of [STORE, 'ssh://vault/tank/copy']) {
  t.test(`a renamed directory costs only itself, at ${address}`, async (t) => {
    const { world, nas, digests, at } = await withTwoPaths(t, address);
    await nas.pool.namespace.rename(ROOT, 'b', ROOT, 'c', PLAIN, root);
    for (let runs = 0; runs < 2; runs++) {
      await world.pass(HOUR_MS);
      t.has(await nas.copy(), { is_full: false, absent_paths: ['/b'], incomplete: { count: 1 }, expired_points: 0 });
    }
    await check(nas);
    t.match(await nas.report(), { last_good: { at }, last_failure: { message: /\/b" any more/ }, damage: null });
    const partial = await restored(world, {}, address);
    t.same([await partial.digest('/a/in-a'), await partial.find('/b'), await partial.find('/c')], [digests[0], 0, 0]);
    const paths = (await pointsOf(nas)).map((point) => point.paths);
    if (address === STORE) t.same(paths, [['/a', '/b'], ['/a'], ['/a']]);

    await nas.pool.namespace.rename(ROOT, 'c', ROOT, 'b', PLAIN, root);
    await world.pass(HOUR_MS);
    t.match(await nas.copy(), { incomplete: undefined, expired_points: 3 });
    const whole = await restored(world, {}, address);
    t.equal(await whole.digest('/b/in-b'), digests[1]);
  });

  t.test(`the directories return beside other files, from ${address}`, async (t) => {
    const { world, nas, digests } = await withTwoPaths(t, address);
    await t.rejects(restored(world, {}, address, nas), { message: '/a is not empty' });
    const next = await world.start('next');
    await next.write('other');
    const { digest, find } = await restored(world, {}, address, next);
    t.same([await digest('/a/in-a'), await digest('/b/in-b')], digests);
    await t.rejects(restored(world, {}, address, next), { message: /earlier restore of this point is complete/ });

    await next.pool.namespace.rename(ROOT, 'b', ROOT, 'c', PLAIN, root);
    await restored(world, {}, address, next);
    t.ok(await find('/b/in-b'), 'a repeated restore brings what is missing');
  });
}
