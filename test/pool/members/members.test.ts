/**
 * Tests adding, replacing and removing disks of an open pool on real directories, without a mount, and finishing such a
 * change after the daemon died.
 */
import t from 'tap';
import { mkdir, mkdtemp, rename, rm, writeFile as putFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemClock } from '../../../src/base/async/clock.js';
import { must } from '../../../src/base/assert.js';
import { OperatingError } from '../../../src/base/errors.js';
import { createPool } from '../../../src/pool/offline/create-pool.js';
import { changeMembers, describeVoters } from '../../../src/metadata/quorum/change-membership.js';
import { nativeEnvironment } from '../../../src/pool/environment.js';
import type { Folders } from '../../../src/pool/config/folders.js';
import type { MembershipChanger } from '../../../src/pool/members/membership-changer.js';
import type { Pool } from '../../../src/pool/pool.js';
import { reportPool } from '../../../src/admin/monitoring/status/pool-report.js';
import {
  changeDefinition,
  followMembership,
  readDefinition,
  writeDefinition,
} from '../../../src/pool/config/pool-definition.js';
import { inspectDisk } from '../../../src/pool/members/inspect.js';
import { nextVoterStep } from '../../../src/pool/members/voter-placement.js';
import { openPool } from '../../../src/pool/open-pool.js';
import { measureDisks } from '../../../src/engine/durability/survey/survey.js';
import type { PoolMember, Membership } from '../../../src/data/disk/identity/membership.js';
import { openNativeDirectory } from '../../../src/data/disk/device/native-disk.js';
import { promiseName, voterPath } from '../../../src/metadata/quorum/format/voter-format.js';
import { forgetJournals } from '../../support/janitor.js';
import { sleep, until, type Teardown } from '../../support/pool.js';
import { readFile, writeFile } from '../pool-rig.js';
import { longOnly } from '../../support/tier.js';

const content = Buffer.alloc(2 << 20, 'ostraka ');

class Rig {
  readonly folders: Folders;
  #pool: Pool | undefined;

  private constructor(readonly root: string) {
    this.folders = { config: join(root, 'config'), state: join(root, 'state'), run: join(root, 'run') };
  }

  static async create(t: Teardown, disks = 6): Promise<Rig> {
    const rig = new Rig(await mkdtemp(join(tmpdir(), 'ostraka-members-')));
    t.teardown(async () => {
      await rig.close().catch(() => undefined);
      await forgetJournals(rig.folders.config);
      await rm(rig.root, { recursive: true, force: true });
    });
    for (let number = 1; number <= disks; number++) await mkdir(rig.disk(number));
    const directories = Array.from({ length: disks }, (_, index) => rig.disk(index + 1));
    await createPool({
      folders: rig.folders,
      name: 'p',
      disks: directories,
      code: undefined,
      witnesses: [],
      zones: [],
    });
    return rig;
  }

  disk(number: number): string {
    return join(this.root, `disk${number}`);
  }

  async open(): Promise<{ pool: Pool; members: MembershipChanger }> {
    const definition = await readDefinition(this.folders, 'p');
    const log = (): void => undefined;
    const pool = await openPool({
      environment: nativeEnvironment(this.folders, definition, log),
      definition,
      readOnly: false,
      log,
      progress: () => undefined,
      onInvalidate: () => undefined,
      membershipChanged: (membership) => followMembership(this.folders, 'p', membership),
    });
    this.#pool = pool;
    return { pool, members: must(pool.members, 'it can be written') };
  }

  async close(): Promise<void> {
    const pool = this.#pool;
    this.#pool = undefined;
    await pool?.close();
  }
}

async function write(pool: Pool, name: string): Promise<void> {
  await writeFile(pool, name, content);
}

async function reads(pool: Pool, name: string): Promise<boolean> {
  return (await readFile(pool, name)).equals(content);
}

const voters = (pool: Pool): number[] => pool.log.voters().map(({ number }) => number);
const membersOf = (pool: Pool): string[] =>
  pool.diskSet.membership.members.map(({ number, state }) => `${number} ${state}`);

t.test('a disk is added to an open pool, and is there after the next start', async (t) => {
  const rig = await Rig.create(t);
  const { pool, members } = await rig.open();
  await write(pool, 'before');
  await mkdir(rig.disk(7));
  const member = await members.add({ directory: rig.disk(7), zone: undefined });
  t.match(member, { number: 7, state: 'active', voter: false, role: 'data' }, 'five voters are enough for 4+2');
  t.ok(pool.diskSet.disk(7));
  await t.rejects(members.add({ directory: rig.disk(7), zone: undefined }), { code: 'EEXIST' });
  await write(pool, 'after');
  const definition = await readDefinition(rig.folders, 'p');
  t.equal(definition.members.length, 7, 'the definition follows');
  for (const number of [1, 6, 7]) {
    const { superblock } = await inspectDisk(rig.disk(number));
    t.equal(superblock.membership.members.length, 7, `disk ${number} knows it`);
    t.equal(superblock.membership.epoch, pool.log.epoch);
  }
  await rig.close();
  const { pool: reopened } = await rig.open();
  t.equal(membersOf(reopened).length, 7);
  t.ok((await reads(reopened, 'before')) && (await reads(reopened, 'after')));
});

t.test('a disk that was drained and unplugged is missed by nobody, and can be removed', async (t) => {
  const rig = await Rig.create(t, 1);
  let { pool, members } = await rig.open();
  await write(pool, 'file');
  await mkdir(rig.disk(2));
  await members.add({ directory: rig.disk(2), zone: undefined });
  await members.setDraining(1, true);
  await pool.jobs.start('drain');
  await until('it is empty', async () => !pool.jobs.isActive('drain'));
  await rig.close();
  await rename(rig.disk(1), join(rig.root, 'drawer'));
  ({ pool, members } = await rig.open());
  const report = async () => reportPool({ pool, name: 'p', mountpoint: '/m', readOnly: false });
  t.match(await report(), { state: 'mounted', health: 'good', disks: [{ state: 'offline' }, { state: 'online' }] });
  t.same((await report()).messages, ['Disk 1 is empty: remove it with "ostraka disk remove".']);
  t.equal(await members.remove(1, false), true);
  t.same((await report()).messages, []);
  t.ok(await reads(pool, 'file'));
});

t.test(
  'a disk that was empty when it was last looked, and is offline now, is missed',
  { skip: longOnly },
  async (t) => {
    const rig = await Rig.create(t, 1);
    const { pool, members } = await rig.open();
    await mkdir(rig.disk(2));
    await members.add({ directory: rig.disk(2), zone: undefined });
    const report = async () => reportPool({ pool, name: 'p', mountpoint: '/m', readOnly: false });
    t.match(await report(), { health: 'good', disks: [{}, { shards: 0 }] });
    for (const name of ['a', 'b', 'c', 'd']) await write(pool, name);
    await pool.namespace.syncAll();
    await rename(rig.disk(2), join(rig.root, 'drawer'));
    pool.diskSet.reportFailure(2, new OperatingError('ENODEV', 'it was unplugged'));
    await members.setDraining(2, true);
    t.match(await report(), { health: 'failing', disks: [{ state: 'online' }, { state: 'offline' }] });
    t.notMatch((await report()).messages.join(), /Disk 2 is empty/);
  },
);

t.test('the definition keeps each of several changes at one moment', async (t) => {
  const { folders } = await Rig.create(t, 1);
  await Promise.all([
    changeDefinition(folders, 'p', (definition) => ({ ...definition, lastMountpoint: '/mnt' })),
    changeDefinition(folders, 'p', (definition) => ({ ...definition, settings: { snapshotKeep: 3 } })),
    changeDefinition(folders, 'p', (definition) => ({ ...definition, code: '1+1' })),
  ]);
  t.match(await readDefinition(folders, 'p'), { lastMountpoint: '/mnt', settings: { snapshotKeep: 3 }, code: '1+1' });
});

t.test('the definition keeps what another process changes meanwhile', async (t) => {
  const { folders } = await Rig.create(t, 1);
  const other = await openNativeDirectory(folders.config);
  await other.lock();
  const before = await readDefinition(folders, 'p');
  const changed = changeDefinition(folders, 'p', (definition) => ({ ...definition, lastMountpoint: '/mnt' }));
  await Promise.race([changed, sleep(200)]);
  await writeDefinition(folders, { ...before, settings: { snapshotKeep: 3 } });
  await other.close();
  await changed;
  t.match(await readDefinition(folders, 'p'), { lastMountpoint: '/mnt', settings: { snapshotKeep: 3 } });
});

t.test('directories that cannot be added change nothing', async (t) => {
  const rig = await Rig.create(t);
  const { pool, members } = await rig.open();
  await t.rejects(members.add({ directory: join(rig.root, 'nowhere'), zone: undefined }), { code: 'ENOENT' });
  await mkdir(join(rig.root, 'full', 'of'), { recursive: true });
  await t.rejects(members.add({ directory: join(rig.root, 'full'), zone: undefined }), { code: 'ENOTEMPTY' });
  await t.rejects(members.setDraining(1, true), { code: 'EINVAL' }, 'six disks are needed for 4+2');
  await t.rejects(members.remove(1, false), { code: 'EBUSY' });
  await t.rejects(members.remove(1, true), { code: 'EBUSY' }, 'it is alive');
  await t.rejects(members.remove(9, false), { code: 'ENOENT' });
  t.equal(membersOf(pool).length, 6);
  t.same(voters(pool), [1, 2, 3, 4, 5]);
});

t.test('a vote moves before its disk is drained, and back into use when that is cancelled', async (t) => {
  const rig = await Rig.create(t, 7);
  const { pool, members } = await rig.open();
  await write(pool, 'file');
  await members.setDraining(2, true);
  t.same(voters(pool).includes(2), false);
  t.equal(voters(pool).length, 5);
  t.ok(pool.log.voters().every(({ state }) => state === 'online'));
  await members.setDraining(2, false);
  t.equal(membersOf(pool)[1], '2 active');
});

t.test(
  'a disk that promised itself to a start that came to nothing can vote after the next one',
  { skip: longOnly },
  async (t) => {
    const rig = await Rig.create(t, 7);
    for (const number of [6, 7]) {
      await mkdir(join(rig.disk(number), 'quorum'));
      await putFile(join(rig.disk(number), voterPath(promiseName(50))), '');
    }
    const { pool, members } = await rig.open();
    await members.setDraining(1, true);
    t.same(voters(pool), [2, 3, 4, 5, 6]);
  },
);

t.test(
  'a disk that was drained, taken back and filled is not called empty when it is drained again',
  { skip: longOnly },
  async (t) => {
    const rig = await Rig.create(t, 7);
    const { pool, members } = await rig.open();
    const isEmpty = async (): Promise<boolean> => {
      const { messages } = await reportPool({ pool, name: 'p', mountpoint: undefined, readOnly: false });
      return messages.some((message) => message.startsWith('Disk 1 is empty'));
    };
    await members.setDraining(1, true);
    await pool.jobs.start('drain');
    await until('it is drained', isEmpty);
    await members.setDraining(1, false);
    for (const name of ['a', 'b', 'c', 'd']) await write(pool, name);
    await pool.namespace.syncAll();
    await members.setDraining(1, true);
    await pool.jobs.start('drain');
    await pool.jobs.request('drain', 'pause');
    t.equal(await isEmpty(), false);
    await pool.jobs.request('drain', 'cancel');
    t.equal(await isEmpty(), false, 'nor when that was cancelled');
    await pool.jobs.start('drain');
    await until('it is drained again', isEmpty);
    t.equal((await measureDisks(pool.index, systemClock, () => undefined)).contents.get(1), undefined);
  },
);

t.test(
  'a drained disk gets new data while others are offline: it is not called empty, and stays while it is needed',
  async (t) => {
    const rig = await Rig.create(t, 7);
    const { pool, members } = await rig.open();
    const away = async (...numbers: number[]): Promise<void> => {
      for (const number of numbers) await rename(rig.disk(number), `${rig.disk(number)}.away`);
      await pool.diskSet.probeNow();
    };
    const isEmpty = async (): Promise<boolean> => {
      const { messages } = await reportPool({ pool, name: 'p', mountpoint: undefined, readOnly: false });
      return messages.some((message) => message.startsWith('Disk 1 is empty'));
    };
    await away(2);
    await members.setDraining(1, true);
    await pool.jobs.start('drain');
    await until('it is drained', isEmpty);
    // Nothing asks for another drain before a disk comes or goes.
    pool.jobs.start = () => Promise.resolve();
    await write(pool, 'file');
    await until('it is not called empty any more', async () => !(await isEmpty()));
    await t.rejects(members.remove(1, false), { code: 'EBUSY', message: /is not empty yet/ });
    await away(3, 4);
    await t.rejects(members.remove(1, false), { code: 'EBUSY', message: /is needed/ });
  },
);

t.test(
  'a count that began before a disk was drained does not say that it was filled again',
  { skip: longOnly },
  async (t) => {
    const rig = await Rig.create(t, 7);
    const { pool, members } = await rig.open();
    await write(pool, 'file');
    const before = must(await pool.contents.current(), 'it was counted');
    const [number] = before.disks.keys();
    await members.setDraining(must(number, 'a disk with a shard'), true);
    await pool.jobs.start('drain');
    await until('it is drained', async () => !pool.jobs.isActive('drain'));
    // It took a while.
    pool.contents.current = () => Promise.resolve({ ...before, countedAt: systemClock.now().seconds + 60 });
    const { messages } = await reportPool({ pool, name: 'p', mountpoint: undefined, readOnly: false });
    t.same(messages, [`Disk ${number} is empty: remove it with "ostraka disk remove".`]);
  },
);

t.test('what is written while a drained disk is removed does not go there', async (t) => {
  const rig = await Rig.create(t, 7);
  const { pool, members } = await rig.open();
  await members.setDraining(1, true);
  await rename(rig.disk(2), `${rig.disk(2)}.away`);
  await pool.diskSet.probeNow();
  const { diskSet } = pool;
  const change = diskSet.changeMembership.bind(diskSet);
  diskSet.changeMembership = async (next, fence) => {
    await write(pool, 'file');
    t.equal((await measureDisks(pool.index, systemClock, () => undefined)).contents.get(1), undefined);
    return change(next, fence);
  };
  t.ok(await members.remove(1, false));
  t.ok(await reads(pool, 'file'));
});

t.test('a disk that is drained is not replaced by one that the pool has already', { skip: longOnly }, async (t) => {
  const rig = await Rig.create(t, 7);
  const { pool, members } = await rig.open();
  await members.setDraining(1, true);
  const before = membersOf(pool);
  await t.rejects(members.replace(1, { directory: rig.disk(3), zone: undefined }, false), {
    code: 'EEXIST',
    message: /disk3 is already disk 3 of pool "p"/,
  });
  t.same(membersOf(pool), before);
  await mkdir(rig.disk(8));
  t.match(await members.replace(1, { directory: rig.disk(8), zone: undefined }, false), { number: 8, state: 'active' });
});

t.test(
  'a dead disk is replaced: its vote moves, it leaves when nothing names it, and its return changes nothing',
  async (t) => {
    const rig = await Rig.create(t);
    let { pool, members } = await rig.open();
    await write(pool, 'file');
    await pool.namespace.syncAll();
    await rename(rig.disk(2), join(rig.root, 'gone'));
    await pool.diskSet.probeNow();
    await mkdir(rig.disk(7));
    const member = await members.replace(2, { directory: rig.disk(7), zone: undefined }, false);
    t.equal(member.number, 7);
    t.same(voters(pool).includes(2), false);
    t.equal(voters(pool).length, 5);
    await t.rejects(members.replace(2, { directory: rig.disk(7), zone: undefined }, false), 'asked again, it is done');
    t.notOk(membersOf(pool).some((text) => text.startsWith('8 ')));
    t.ok(await reads(pool, 'file'));
    await rig.close();
    // It comes back: the others know better.
    await rename(join(rig.root, 'gone'), rig.disk(2));
    ({ pool, members } = await rig.open());
    t.notOk(voters(pool).includes(2));
    t.equal(pool.diskSet.disk(2), undefined, 'what was given up is not used again');
    await until('it is rebuilt elsewhere', async () => {
      await members.remove(2, true).catch(() => undefined);
      return Promise.resolve(!membersOf(pool).some((text) => text.startsWith('2 ')));
    });
    t.ok(await reads(pool, 'file'));
  },
);

t.test('what a process that died left is finished by the next one', async (t) => {
  const rig = await Rig.create(t);
  let { pool } = await rig.open();
  // As after a crash between the change that gives a disk up and the move of its vote.
  const { membership } = pool.diskSet;
  const failed = membership.members.map((member): PoolMember =>
    member.number === 3 ? { ...member, state: 'failed' } : member,
  );
  await pool.diskSet.changeMembership({ ...membership, epoch: pool.log.epoch, members: failed }, () =>
    Promise.resolve(),
  );
  await rig.close();
  ({ pool } = await rig.open());
  await until('the vote has moved, and the disk has left', () =>
    Promise.resolve(!voters(pool).includes(3) && !membersOf(pool).some((text) => text.startsWith('3 '))),
  );
  t.equal(voters(pool).length, 5);
  await rig.close();
  ({ pool } = await rig.open());
  t.equal(membersOf(pool).length, 5);
  const { superblock } = await inspectDisk(rig.disk(3));
  t.equal(superblock.membership.members.length, 6, 'what was given up is left alone');
});

t.test('which disk votes next', async (t) => {
  const member = (number: number, more: Partial<PoolMember> = {}): PoolMember => ({
    number,
    id: String(number).padStart(32, '0') as PoolMember['id'],
    role: 'data',
    state: 'active',
    voter: true,
    zone: undefined,
    directory: `/d${number}`,
    ...more,
  });
  const pool = (m: number, members: readonly PoolMember[]): Membership => ({
    epoch: 1,
    version: 1,
    poolId: member(1).id,
    poolName: 'p',
    k: 2,
    m,
    lastNumber: members.length,
    members,
  });
  const all = (): boolean => true;
  const spare = { voter: false };
  t.same(
    nextVoterStep(pool(1, [member(1), member(2), member(3), member(4, spare)]), all),
    undefined,
    'three are enough',
  );
  t.same(nextVoterStep(pool(1, [member(1), member(2), member(4, spare)]), all), { add: 4 });
  t.same(
    nextVoterStep(pool(1, [member(1), member(2, { state: 'draining' }), member(3), member(4, spare)]), all),
    { add: 4 },
    'add first',
  );
  const added = [member(1), member(2, { state: 'draining' }), member(3), member(4)];
  t.same(nextVoterStep(pool(1, added), all), { remove: 2 });
  t.same(
    nextVoterStep(pool(1, [member(1), member(2, { state: 'failed' }), member(3)]), all),
    { remove: 2 },
    'the dead need no successor',
  );
  t.same(
    nextVoterStep(pool(1, [member(1), member(2, { state: 'draining' }), member(3)]), all),
    undefined,
    'the living stay until there is one',
  );
  t.same(nextVoterStep(pool(1, [member(1), member(2)]), all), { witness: true });
  const out = (number: number): boolean => number !== 4;
  t.same(
    nextVoterStep(pool(1, [member(1), member(2), member(4, spare), member(5, spare)]), out),
    { add: 5 },
    'one that is in',
  );
  const zones = [
    member(1, { zone: 'a' }),
    member(2, { zone: 'b' }),
    member(3, { zone: 'a', voter: false }),
    member(4, { zone: 'c', voter: false }),
  ];
  t.same(nextVoterStep(pool(1, zones), all), { add: 4 }, 'zones alternate');
});

t.test(
  'a change that is refused for want of a majority leaves nothing that the next start would believe',
  async (t) => {
    const rig = await Rig.create(t, 2);
    const { pool } = await rig.open();
    await rename(rig.disk(2), `${rig.disk(2)}.away`);
    await pool.diskSet.probeNow();
    const members = pool.diskSet.membership.members.map((member) => ({ ...member, voter: member.role === 'data' }));
    await t.rejects(changeMembers({ log: pool.log, disks: pool.diskSet }, members), { code: 'EROFS' });
    await rig.close();
    t.equal((await rig.open()).pool.log.readOnlyReason, undefined);
  },
);

t.test('a witness can be replaced while a disk is offline', async (t) => {
  const rig = await Rig.create(t, 2);
  const { pool, members } = await rig.open();
  await rename(rig.disk(2), `${rig.disk(2)}.away`);
  await pool.diskSet.probeNow();
  t.ok(await members.remove(3, false));
  await rig.close();
  const reopened = (await rig.open()).pool;
  t.equal(reopened.log.readOnlyReason, undefined);
  t.same(describeVoters(reopened.diskSet.membership).voters, [1, 2, 4]);
});

t.test('a witness whose removal is refused stays in use', { skip: longOnly }, async (t) => {
  const rig = await Rig.create(t, 2);
  const { pool, members } = await rig.open();
  const { diskSet } = pool;
  const before = membersOf(pool);
  const change = diskSet.changeMembership.bind(diskSet);
  let changes = 0;
  // It is marked, and cannot give up its vote.
  diskSet.changeMembership = (next, fence) => {
    changes++;
    return changes === 2 ? Promise.reject(new OperatingError('EIO', 'not now')) : change(next, fence);
  };
  await t.rejects(members.remove(3, false), { message: 'not now' });
  t.same(membersOf(pool), before);
});

t.test('the index is not reported as moved if the disks of its group fail meanwhile', async (t) => {
  const rig = await Rig.create(t, 3);
  const { pool, members } = await rig.open();
  for (const number of [4, 5, 6]) {
    await mkdir(rig.disk(number));
    await members.add({ directory: rig.disk(number), zone: undefined, group: 'ssd' });
  }
  // The disks vanish once the first of them has a vote.
  const all = pool.diskSet.members.bind(pool.diskSet);
  const failing = t.capture(pool.diskSet, 'members', () => {
    const first = voters(pool).find((number) => number > 3);
    return all().filter(({ member: { number } }) => first === undefined || number <= 3 || number === first);
  });
  await t.rejects(members.placeIndex('ssd'), { code: 'EBUSY', message: /is still a voter/ });
  failing.restore();
  await members.placeIndex('ssd');
  t.same(voters(pool).sort(), [4, 5, 6]);
});
