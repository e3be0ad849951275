/**
 * Tests the figure of what a pool survives against every placement, and the index's rise and move on real directories.
 */
import { randomBytes } from 'node:crypto';
import { cp, mkdir, readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { seededRandom } from '../../../src/base/async/clock.js';
import { newUuid } from '../../../src/base/data/ids.js';
import { OperatingError } from '../../../src/base/errors.js';
import { followMembership } from '../../../src/pool/config/pool-definition.js';
import type { PoolMember, Membership } from '../../../src/data/disk/identity/membership.js';
import { reportClasses } from '../../../src/admin/monitoring/status/class-status.js';
import { reportPool } from '../../../src/admin/monitoring/status/pool-report.js';
import { SYSTEM_DISK } from '../../../src/admin/monitoring/status/pool-survival.js';
import { DISK_CONTENTS_WAIT_MS } from '../../../src/pool/jobs/disk-contents.js';
import { checkPlacement } from '../../../src/pool/members/index-protection.js';
import { FailureDomains } from '../../../src/pool/members/survival.js';
import { settledVoters } from '../../../src/pool/members/voter-placement.js';
import type { Pool } from '../../../src/pool/pool.js';
import { ask } from '../../admin/ask.js';
import { combinations } from '../../simulation/destruction.js';
import { sleep, until } from '../../support/pool.js';
import { PoolRig, readFile, writeFile } from '../pool-rig.js';

const NUMBERS = [1, 2, 3, 4, 5, 6];
const isIn = (): boolean => true;
const statusOf = (pool: Pool) => reportPool({ pool, name: 'p', mountpoint: undefined, readOnly: false });
const votersOf = ({ members }: Membership): number[] => members.flatMap(({ voter, number }) => (voter ? number : []));

/** The first three disks vote. @param zones a letter for each disk, or a dot */
function membershipOf(zones: string): Membership {
  const id = newUuid(seededRandom(1));
  const members = zones.split('').map((zone, at): PoolMember => {
    return {
      number: at + 1,
      id,
      role: 'data',
      state: 'active',
      voter: at < 3,
      zone: zone === '.' ? undefined : zone,
      directory: '/d',
    };
  });
  return { epoch: 1, version: 1, poolId: id, poolName: 'p', k: 2, m: 1, lastNumber: members.length, members };
}

t.test('the figure is the most devices whose loss every placement survives', async (t) => {
  const random = seededRandom(1);
  for (let round = 0; round < 60; round++) {
    const deviceOf = NUMBERS.map(() => random.below(8));
    const m = random.below(4);
    const lost = NUMBERS.filter(() => random.below(10) === 0);
    const devices = [...new Set(deviceOf)].map((device) => NUMBERS.filter((number) => deviceOf[number - 1] === device));
    const survives = (count: number): boolean =>
      combinations(devices, count).every((failed) =>
        combinations(NUMBERS, 2 + m).every(
          (blob) => blob.filter((disk) => [...lost, ...failed.flat()].includes(disk)).length <= m,
        ),
      );
    const domains = new FailureDomains(membershipOf('......').members, devices);
    t.equal(
      domains.survived([{ disks: new Set(NUMBERS), spare: m, zoneShards: 1 }], lost),
      NUMBERS.findIndex((count) => !survives(count)),
    );
  }
});

t.test('votes leave a crowded zone, and move to a group only if the index is as safe there', async (t) => {
  t.same(votersOf(settledVoters(membershipOf('aaabc'), isIn)), [1, 4, 5]);
  const chooses = (number: number): boolean => number > 3 && number < 7;
  t.same(votersOf(settledVoters(membershipOf('......'), isIn, chooses)), [4, 5, 6]);
  t.match(settledVoters(membershipOf('.....'), isIn, (number) => number === 4 || number === 5).members.slice(2), [
    { voter: false },
    { voter: true },
    { voter: true },
    { voter: true, role: 'witness' },
  ]);
  const place =
    (zones: string, more = {}) =>
    () =>
      checkPlacement(membershipOf(zones), { group: 'ssd', chooses, isIn, shared: [], ...more });
  t.doesNotThrow(place('abcabc'));
  t.throws(place('....'), { message: /needs 2 local disks, and the group "ssd" has 1/ });
  t.throws(place('abcddd'), { message: /share a zone/ });
  t.throws(place('......', { shared: [[4, 5]] }), { message: /share a device/ });
  t.throws(place('......', { isIn: (number: number) => number !== 5 }), { code: 'EBUSY' });
});

t.test('a pool grows from one disk, moves its index, and loses its first disk', async (t) => {
  const rig = await PoolRig.create(t, 1);
  let pool = await rig.open();
  const content = randomBytes(300_000);
  await writeFile(pool, 'old', content);
  const [first = ''] = rig.disks();
  const add = async (name: string, group: string): Promise<void> => {
    await mkdir(`${first}-${name}`);
    await ask(pool, { verb: 'disk-add', directory: `${first}-${name}`, zone: null, group });
  };
  for (const name of ['b', 'c']) await add(name, '');
  await ask(pool, { verb: 'class-define', name: 'SAFE', code: '1+1' });
  await rig.close(pool);
  pool = await rig.open();
  t.match(
    await statusOf(pool),
    { code: '1+0', disks_may_fail: 0, index: { survives_now: 1 } },
    'STANDARD keeps its code',
  );

  await pool.namespace.classes.define({ ...pool.namespace.classes.defined.get(), k: 2, m: 1 });
  const before = {
    lost: [],
    shared: [],
    counted: await pool.contents.current(),
    damaged: { endangered: 0, spare: new Map() },
  };
  t.match(await reportClasses(pool, before), {
    status: { disks_may_fail: 0 },
    facts: { shortfalls: [/survives no lost disk/] },
  });
  t.match((await reportClasses(pool, { ...before, counted: undefined })).status, {
    disks_may_fail: 0,
    survival: { known: false },
  });
  await pool.jobs.start('convert');
  await until('the data is converted', async () => (await statusOf(pool)).disks_may_fail === 1);
  t.match(await statusOf(pool), { health: 'good', survival: { on_one_device: true } });
  const shared = { ...before, counted: await pool.contents.current(), shared: [[1, 2]] };
  t.equal((await reportClasses(pool, shared)).status.disks_may_fail, 0, 'two disks on one device');

  for (const name of ['d', 'e', 'f']) await add(name, 'ssd');
  await pool.services?.renewal.coverNow();
  await ask(pool, { verb: 'index-place', group: 'ssd' });
  const newest = async (disk: string): Promise<string> => (await readdir(join(disk, 'snapshots'))).sort().at(-1) ?? '';
  t.ok(
    (await newest(first)) > (await newest(`${first}-d`).catch(() => '')),
    'the newest index backup is on a disk without a vote',
  );
  t.same(votersOf(pool.diskSet.membership), [4, 5, 6]);
  const times = async (): Promise<number[]> =>
    Promise.all(
      (await readdir(join(first, 'quorum'))).map(async (name) => (await stat(join(first, 'quorum', name))).mtimeMs),
    );
  const idle = await times();
  await writeFile(pool, 'later', content).then(() => pool.namespace.syncAll());
  t.same(await times(), idle, 'a former voter gets no change');
  await rig.close(pool);
  await followMembership(rig.folders, 'p', pool.diskSet.membership);
  await rm(first, { recursive: true });
  pool = await rig.open();
  t.ok(pool.log.writable && content.equals(await readFile(pool, 'old')));
});

t.test('heal finds what an outdated copy of a disk lacks, and secrets count too', async (t) => {
  const rig = await PoolRig.create(t, 3);
  let pool = await rig.open();
  const segments = join(rig.disks()[0] ?? '', 'segments');
  const copy = join(rig.root, 'copy');
  for (const name of ['a', 'b', 'c']) {
    await writeFile(pool, name, randomBytes(300_000)).then(() => pool.namespace.syncAll());
    if (name === 'a') await cp(segments, copy, { recursive: true });
  }
  await rig.close(pool);
  await cp(copy, segments, { recursive: true });
  pool = await rig.open();
  await pool.jobs.start('heal');
  await until('heal has ended', async () => !pool.jobs.isActive('heal'));
  t.match(pool.jobs.history('heal').at(-1)?.result, { whole: true, healedBlobs: 2 });

  await ask(pool, { verb: 'class-define', name: 'SAFE', code: '1+2' });
  await pool.secrets.seal('a secret');
  const survives = async (shared: number[][]) =>
    (
      await reportClasses(pool, {
        lost: [],
        shared,
        counted: undefined,
        damaged: { endangered: 0, spare: new Map() },
      })
    ).status.index?.survives;
  t.same([await survives([]), await survives([[SYSTEM_DISK, 1]])], [2, 1]);
});

t.test('the figure is unknown while the work of a repair cannot be synced', async (t) => {
  const rig = await PoolRig.create(t, 3);
  const pool = await rig.open();
  pool.jobs.isActive = () => true;
  await until('the figure is known', async () => (await statusOf(pool)).disks_may_fail === 1);
  const fails = () => Promise.reject(new OperatingError('EIO', 'the sync failed'));
  const isLate = () => sleep(2 * DISK_CONTENTS_WAIT_MS);
  const durable = pool.index.durable.bind(pool.index);
  for (const sync of [fails, isLate]) {
    pool.index.durable = sync;
    const status = await statusOf(pool);
    pool.index.durable = durable;
    t.match(status, { disks_may_fail: 0, survival: { known: false } }, sync.name);
  }
});
