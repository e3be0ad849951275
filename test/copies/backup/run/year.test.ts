/** Backs up a family's files each day for a year. The guard must notice every attack in time, and nothing else. */
import t, { type Test } from 'tap';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { parseKeep } from '../../../../src/copies/backup/common/retention.js';
import { byTier } from '../../../support/tier.js';
import { pointsOf, withStore } from '../damage-support.js';
import { DAY_MS } from '../machines.js';
import { type Attack, ATTACKS, Family, type FileName } from './family.js';

/** The everyday tests live through the first weeks. */
const DAYS = byTier(16, 365);
const attacks = byTier(ATTACKS.slice(0, 1), ATTACKS);
const DAYS_BETWEEN_ATTACKS = 46;

async function begin(t: Test, seed: number) {
  const { world, nas } = await withStore(t, { keep: parseKeep('daily=14'), verifySeconds: 0 });
  await nas.copy();
  const random = seededRandom(seed);
  const family = new Family(nas.pool.namespace, random);
  await family.begin();
  const scene = {
    nas,
    family,
    random,
    day: 0,
    lastAt: (await nas.copy()).at,
    async live(): Promise<void> {
      await family.live(scene.day);
      scene.day++;
    },
    /** Returns the alert after the day's run. */
    async pass(event: () => Promise<void> = () => scene.live()) {
      await world.clock.jump(DAY_MS);
      await event();
      scene.lastAt = (await nas.copy()).at;
      return (await nas.report()).mass_change;
    },
  };
  return scene;
}
type Scene = Awaited<ReturnType<typeof begin>>;

async function liveUntil(t: Test, scene: Scene, day: number): Promise<void> {
  let alert;
  while (scene.day < day && alert === undefined) alert = await scene.pass();
  t.equal(alert, undefined, `no false alarm until day ${scene.day}`);
}

async function suffer(t: Test, scene: Scene, attack: Attack): Promise<void> {
  const { nas, family, random } = scene;
  const goodAt = scene.lastAt;
  const victims = attack.folders.flatMap((folder) =>
    family[folder].map((file) => ({ file, day: random.below(attack.days) })),
  );
  const remains: FileName[] = [];
  let alert;
  for (let day = 0; day < attack.days; day++) {
    alert = await scene.pass(async () => {
      for (const { file } of victims.filter((victim) => victim.day === day)) {
        const left = await attack.harm(family, file);
        if (left !== undefined) remains.push(left);
      }
    });
  }
  t.ok(alert !== undefined && alert.since <= goodAt, `${attack.name}: the alert names a time before it`);
  const points = await pointsOf(nas);
  t.ok(
    points.some(({ at }) => at === goodAt),
    'the last good point is there',
  );

  await scene.pass(async () => {
    for (const file of remains) await family.remove(file);
    for (const { file } of victims) await family.write(file);
  });
  await nas.perform(undefined, (work) => nas.confirm('b', work));
}

for (const seed of byTier([1], [1, 2])) {
  void t.test(`a year without an attack, seed ${seed}`, async (t) => {
    await liveUntil(t, await begin(t, seed), DAYS);
  });

  void t.test(`a year with each kind of attack, seed ${seed}`, async (t) => {
    const scene = await begin(t, seed);
    for (const [at, attack] of attacks.entries()) {
      await liveUntil(t, scene, 2 + at * DAYS_BETWEEN_ATTACKS);
      await suffer(t, scene, attack);
    }
    await liveUntil(t, scene, Math.max(DAYS, scene.day + 10));
  });
}
