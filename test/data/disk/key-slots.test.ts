/**
 * Tests the key slots in the superblocks: their stored form, changes with absent disks and power cuts, and which keys
 * unlock afterwards.
 */
import t, { type Test } from 'tap';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { must } from '../../../src/base/assert.js';
import { seededRandom, systemClock } from '../../../src/base/async/clock.js';
import type { KeySlot, KeySlotList } from '../../../src/base/crypto/key-slot-format.js';
import { createSlot, proveChange, signSlots } from '../../../src/base/crypto/key-slots.js';
import { PoolKeys } from '../../../src/base/crypto/pool-keys.js';
import { newRecoveryKey } from '../../../src/base/crypto/recovery-key.js';
import { Secret } from '../../../src/base/crypto/secret.js';
import { packageRoot } from '../../../src/base/package-root.js';
import { collectSlotLists, openKeySlots } from '../../../src/cli/keys/unlock.js';
import { findPools } from '../../../src/data/disk/identity/find-pools.js';
import { initialiseDisks } from '../../../src/data/disk/identity/initialise-disks.js';
import type { PoolMember, Membership } from '../../../src/data/disk/identity/membership.js';
import { addFeatures, readSuperblock, writeKeySlots } from '../../../src/data/disk/identity/superblock-file.js';
import { decodeSlot, encodeSlot } from '../../../src/data/disk/identity/superblock.js';
import { PoolKeySlots } from '../../../src/data/disk/pool-key-slots.js';
import { SimulatedMachine } from '../../support/simulated/machine.js';
import { simulatedOpener } from '../../support/simulated/opener.js';
import { failure } from './failure.js';
import { newMembership, openOn } from './simulated-pool.js';
import { ignoreFailure } from '../../support/ignore-failure.js';

const DISKS = ['/d1', '/d2', '/d3', '/d4', '/d5'];
const keys = new PoolKeys(Buffer.alloc(32, 7));
const secrets = { old: new Secret(seededRandom(1).bytes(256)), new: new Secret(seededRandom(2).bytes(256)) };

interface Opened extends Awaited<ReturnType<typeof openOn>> {
  readonly slots: PoolKeySlots;
  /** Makes `next` the only slot. */
  replace(next: KeySlot): Promise<PoolMember[]>;
}

/** Five voters whose only key is the old one. */
class Disks {
  #epoch = 0;

  private constructor(
    readonly machine: SimulatedMachine,
    readonly membership: Membership,
    readonly newSlot: KeySlot,
  ) {}

  static async create(seed = 1): Promise<Disks> {
    const machine = new SimulatedMachine(seededRandom(seed));
    for (const directory of DISKS) machine.addDisk(directory);
    const membership = newMembership(machine, 'photos', DISKS);
    const slotOf = (number: number, secret: Secret): Promise<KeySlot> =>
      createSlot({ clock: systemClock, random: machine.random }, keys, membership.poolId, {
        number,
        kind: 'key-file',
        secret,
      });
    const keySlots = signSlots(keys, membership.poolId, {
      epoch: 0,
      version: 1,
      lastNumber: 1,
      slots: [await slotOf(1, secrets.old)],
    });
    await initialiseDisks({
      opener: simulatedOpener(machine),
      membership,
      settings: {},
      created: '2026-01-01T00:00:00Z',
      keySlots,
    });
    return new Disks(machine, membership, await slotOf(2, secrets.new));
  }

  async open(t: Test, readOnly = false): Promise<Opened> {
    const pool = await openOn(t, this.machine, this.membership);
    this.#epoch++;
    const leader = { epoch: this.#epoch, writable: true };
    const slots = await PoolKeySlots.open({ diskSet: pool.set, keys, leader, readOnly, log: () => undefined });
    const replace = (next: KeySlot): Promise<PoolMember[]> => {
      const base = slots.list.mac;
      const content = { lastNumber: next.number, slots: [next] };
      return slots.change({ base, ...content, proof: proveChange(keys, base, content) });
    };
    return { ...pool, slots, replace };
  }

  async lists(directories = DISKS): Promise<KeySlotList[]> {
    return collectSlotLists(
      (await findPools(simulatedOpener(this.machine), directories)).pools.flatMap(({ superblocks }) => superblocks),
    );
  }

  /** Returns the names of the secrets that unlock these disks. */
  async unlockedBy(directories = DISKS): Promise<string> {
    const pool = { name: 'photos', poolId: this.membership.poolId };
    const lists = await this.lists(directories);
    const names: string[] = [];
    for (const [name, secret] of Object.entries(secrets)) {
      const unlocked = await openKeySlots(pool, lists, secret).catch(ignoreFailure);
      if (unlocked) names.push(name);
    }
    return names.join();
  }
}

void t.test('a stored superblock opens with its passphrase, its key file and its recovery key', async (t) => {
  const path = join(packageRoot, 'test/golden/superblock-encrypted.hex');
  const recoveryKey = newRecoveryKey(seededRandom(3));
  const given = [
    { kind: 'passphrase', secret: new Secret('cafe\u0301 au lait\n') },
    { kind: 'key-file', secret: secrets.old },
    { kind: 'recovery', secret: new Secret(recoveryKey) },
  ] as const;
  if (process.env.OSTRAKA_WRITE_GOLDEN === '1') {
    const { machine, membership } = await Disks.create();
    const environment = { clock: systemClock, random: machine.random };
    const slots = await Promise.all(
      given.map((key, i) => createSlot(environment, keys, membership.poolId, { ...key, number: i + 1 })),
    );
    const keySlots = signSlots(keys, membership.poolId, { epoch: 4, version: 2, lastNumber: 3, slots });
    const bytes = encodeSlot({ ...(await readSuperblock(machine.open('/d1'))), keySlots }, 7);
    writeFileSync(path, `${(bytes.toString('hex').match(/.{1,128}/g) ?? []).join('\n')}\n`);
  }
  const bytes = Buffer.from(readFileSync(path, 'latin1').replaceAll('\n', ''), 'hex');
  const decoded = decodeSlot(bytes);
  const superblock = must(decoded.state === 'good' ? decoded.superblock : undefined, 'it is intact');
  t.same(encodeSlot(superblock, 7), bytes);
  t.same(superblock.features, ['encryption']);
  t.same(superblock.keySlots?.slots[0]?.argon2id, { memoryKiB: 65_536, passes: 3, lanes: 4 });
  for (const { kind, secret } of given) {
    const unlocked = await openKeySlots(
      { name: 'photos', poolId: superblock.membership.poolId },
      collectSlotLists([superblock]),
      secret,
    );
    t.same([unlocked.slot.kind, unlocked.keys.exportMaster()], [kind, keys.exportMaster()]);
  }
});

void t.test('a change without two disks holds against them, and reaches them and new disks', async (t) => {
  const disks = await Disks.create();
  const { machine } = disks;
  const fourth = machine.unmount('/d4');
  const fifth = machine.unmount('/d5');
  const pool = await disks.open(t);
  t.match(await pool.replace(disks.newSlot), [{ number: 4 }, { number: 5 }]);
  await pool.set.close();
  machine.mount('/d4', fourth);
  t.equal(await disks.unlockedBy(['/d4']), 'old', 'the stale disk alone still has the slot');
  t.equal(await disks.unlockedBy(['/d4', '/d1']), 'new');
  t.match(await failure(openKeySlots({ name: 'p', ...disks.membership }, await disks.lists(), secrets.old)), {
    message: /was removed/,
  });

  const { set, slots, clock } = await disks.open(t);
  machine.mount('/d5', fifth);
  await clock.advance(1000);
  const joining = {
    ...must(set.membership.members[0], 'one'),
    number: 6,
    id: machine.addDisk('/d6').id,
    voter: false,
    directory: '/d6',
  };
  await set.changeMembership({ ...set.membership, epoch: 2, members: [...set.membership.members, joining] }, () =>
    Promise.resolve(),
  );
  await addFeatures(must(set.disk(1), 'online'), ['s3']);
  await slots.close();
  for (const directory of [...DISKS, '/d6']) t.equal(await disks.unlockedBy([directory]), 'new', directory);
});

void t.test('a change needs the master key, the current list, a remaining slot and a majority', async (t) => {
  const disks = await Disks.create();
  const pool = await disks.open(t);
  const attempt = async (key: PoolKeys, base: string, slots: KeySlot[]): Promise<string> => {
    const content = { lastNumber: 2, slots };
    return (await failure(pool.slots.change({ base, ...content, proof: proveChange(key, base, content) }))).code;
  };
  const { mac } = pool.slots.list;
  t.equal(await attempt(new PoolKeys(Buffer.alloc(32)), mac, [disks.newSlot]), 'EACCES');
  t.equal(await attempt(keys, '0'.repeat(64), [disks.newSlot]), 'EBUSY');
  t.equal(await attempt(keys, mac, []), 'EINVAL');
  for (const directory of DISKS.slice(2)) disks.machine.medium(directory).failNext('sync', 'ENOSPC');
  t.equal(await attempt(keys, mac, [disks.newSlot]), 'EROFS');
  t.equal(await disks.unlockedBy(), 'old', 'the two disks that took it were set back');
});

void t.test(
  'after a power cut at any point exactly one key works, and an absent disk does not change that later',
  async (t) => {
    const outcomes = new Set<string>();
    for (let seed = 0; seed < 60; seed++) {
      const disks = await Disks.create(seed);
      const { machine } = disks;
      const first = await disks.open(t);
      let left = 40 + seed;
      machine.schedule = (_operation, run) => {
        left--;
        if (left >= 0) queueMicrotask(run);
      };
      const change = first.replace(disks.newSlot).catch(ignoreFailure);
      await new Promise((resolve) => setImmediate(resolve));
      machine.crash({ power: true });
      machine.schedule = (_operation, run) => {
        queueMicrotask(run);
      };
      await change;
      await first.set.close();
      const withAll = await disks.unlockedBy();
      const away = ['/d1', '/d2'].map((directory) => ({ directory, medium: machine.unmount(directory) }));
      const withoutTwo = await disks.unlockedBy();
      await (await disks.open(t)).set.close();
      for (const { directory, medium } of away) machine.mount(directory, medium);
      outcomes.add(`${withAll} ${withoutTwo} ${await disks.unlockedBy()}`);
    }
    t.same([...outcomes].sort(), ['new new new', 'new old old', 'old old old']);
  },
);

void t.test('an altered list locks no key out, and is reported and repaired like an outdated one', async (t) => {
  const disks = await Disks.create();
  const outdated = must((await disks.lists())[0], 'it has one');
  const first = await disks.open(t);
  await first.replace(disks.newSlot);
  await writeKeySlots(must(first.set.disk(1), 'online'), { ...outdated, epoch: 99 });
  await writeKeySlots(must(first.set.disk(2), 'online'), outdated);
  await first.set.close();
  t.equal(await disks.unlockedBy(), 'new');
  t.match(await failure(openKeySlots({ name: 'p', ...disks.membership }, await disks.lists(['/d1']), secrets.old)), {
    code: 'EBADMSG',
  });
  const { set, slots } = await disks.open(t, true);
  const inspect = (): Promise<Awaited<ReturnType<PoolKeySlots['inspect']>>[]> =>
    Promise.all([1, 2, 3].map((number) => slots.inspect(must(set.disk(number), 'online'))));
  const found = await inspect();
  t.same(
    found.map(({ damage }) => damage),
    ['its key slots are damaged', 'its key slots are outdated', undefined],
  );
  for (const { rewrite } of found) await rewrite();
  t.same((await inspect()).filter(({ damage }) => damage !== undefined).length, 0);
});
