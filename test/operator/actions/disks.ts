/** The members of the pool. The checks wipe a disk that is said to be free, and pull as many others as may fail. */
import { readdir, readlink, rm } from 'node:fs/promises';
import { must } from '../../../src/base/assert.js';
import { ignoreCodes } from '../../../src/base/expected-errors.js';
import { RUNNING, type Action } from '../action.js';
import { claim, eventually } from '../claims.js';
import { words } from '../words.js';
import type { Dice } from '../dice.js';
import { PARITY } from '../world/disks.js';
import { ANY } from '../world/settings.js';
import type { World } from '../world/world.js';
import { newFile } from './subjects.js';

/** The pool keeps this many, so that it has its five voters and one to spare. */
const DISKS_MIN = 6;

async function findDisk(world: World, path: string) {
  const { disks } = await world.call('status', {});
  return disks.find((disk) => disk.path === path);
}

const diskAt = async (world: World, path: string) => must(await findDisk(world, path), `${path} is a member`);

async function someDisk(world: World, dice: Dice) {
  await world.disks.awaitRedundancy();
  return dice.pick(await world.disks.present());
}

/** Picks a disk, and makes sure that enough are left without it. */
async function spareDisk(world: World, dice: Dice) {
  const disk = await someDisk(world, dice);
  const { length } = await world.disks.present();
  if (length <= DISKS_MIN) await world.call('disk-add', { directory: await world.disks.newDirectory() });
  return disk;
}

/** Returns whether the disk has left the pool. A dead one leaves by itself once it is rebuilt. */
async function remove(world: World, path: string): Promise<boolean> {
  await world.call('disk-remove', { disk: path }).catch(ignoreCodes('ENOENT'));
  return (await findDisk(world, path)) === undefined;
}

async function retire(world: World, dice: Dice, path: string): Promise<void> {
  claim('the disk can be removed', await remove(world, path));
  await world.disks.pullAllowed(dice, path);
}

async function openFiles(world: World): Promise<string[]> {
  const folder = `/proc/${await world.pool.pid()}/fd`;
  const descriptors = await readdir(folder);
  return Promise.all(descriptors.map((descriptor) => readlink(`${folder}/${descriptor}`).catch(() => '')));
}

async function drawGroup(world: World, dice: Dice, size: number) {
  await world.disks.awaitRedundancy();
  const disks = dice.shuffled(await world.disks.present()).slice(0, size);
  return {
    group: world.fresh('shelf'),
    paths: disks.map(({ path }) => path),
    numbers: disks.map(({ number }) => number),
  };
}

export const diskActions: readonly Action[] = [
  {
    name: 'status',
    operations: [],
    routes: RUNNING,
    async plan(world, dice) {
      return {
        command: words`status tank`,
        check: (printed) => world.disks.pull(dice, Number(printed?.disks_may_fail)),
      };
    },
  },
  {
    name: 'disk add',
    operations: ['disk-add'],
    async plan(world, dice) {
      const path = await world.disks.newDirectory();
      return {
        command: words`disk add tank ${path} --group new`,
        sets: { 'disk/+': ANY },
        async check() {
          const { number, group } = await diskAt(world, path);
          claim('the group of the disk', group, 'new');
          await eventually('the disk receives new data', async () => {
            const file = await newFile(world, dice);
            const { disks } = await world.call('where', { path: file.path });
            await rm(world.pool.at(file.folder), { recursive: true });
            return disks.some((disk) => disk.number === number);
          });
        },
      };
    },
  },
  {
    name: 'disk drain',
    operations: ['disk-drain'],
    needsAllDisks: true,
    async plan(world, dice) {
      const { path } = await spareDisk(world, dice);
      return { command: words`disk drain tank ${path} --watch`, check: () => retire(world, dice, path) };
    },
  },
  {
    name: 'disk replace',
    operations: ['disk-replace'],
    needsAllDisks: true,
    async plan(world, dice) {
      const { path, number } = await someDisk(world, dice);
      if (dice.oneIn(2)) await world.disks.kill(path);
      return {
        command: words`disk replace tank ${number} ${await world.disks.newDirectory()} --watch`,
        sets: { 'disk/+': ANY, [`disk/${number}`]: ANY },
        async check(printed) {
          // A command that finds the new disk in place does not watch, and the pool must finish by itself.
          if (printed === undefined) await eventually('the old disk can be removed', () => remove(world, path));
          await retire(world, dice, path);
        },
      };
    },
  },
  {
    name: 'disk remove',
    operations: ['disk-remove'],
    needsAllDisks: true,
    async plan(world, dice) {
      const { path, number } = await spareDisk(world, dice);
      await world.ostraka(words`disk drain tank ${path} --watch`);
      return {
        command: words`disk remove tank ${path}`,
        sets: { [`disk/${number}`]: undefined },
        check: () => world.disks.pullAllowed(dice, path),
      };
    },
  },
  {
    name: 'disk offline',
    operations: ['offline'],
    needsAllDisks: true,
    async plan(world, dice) {
      const { path, number } = await someDisk(world, dice);
      return {
        command: words`disk offline tank ${path}`,
        sets: { [`disk/${number}/offline`]: true },
        async check() {
          await world.documents.edit(dice);
          const files = await openFiles(world);
          const onDisk = files.filter((file) => `${file}/`.startsWith(`${path}/`));
          claim('the open files on the disk', onDisk, []);
          await world.disks.pullAllowed(dice);
          await world.disks.bringOnline([path]);
        },
      };
    },
  },
  {
    name: 'disk online',
    operations: ['online'],
    needsAllDisks: true,
    async plan(world, dice) {
      const { path, number } = await someDisk(world, dice);
      await world.call('offline', { disk: path });
      await world.documents.edit(dice);
      return {
        command: words`disk online tank ${path} --watch`,
        sets: { [`disk/${number}/offline`]: false },
        check: () => world.disks.pullAllowed(dice),
      };
    },
  },
  {
    name: 'disk clear',
    operations: ['disk-clear'],
    needsAllDisks: true,
    async plan(world, dice) {
      const path = await world.disks.rot(dice);
      await world.runJob('scrub');
      return {
        command: words`disk clear tank ${path}`,
        async check() {
          const { errors } = await diskAt(world, path);
          // The step's own fault may have damaged the disk again.
          if (world.disks.rotten !== path) claim('the errors of the disk', errors, 0);
        },
      };
    },
  },
  {
    name: 'disk group',
    operations: ['class-group'],
    needsAllDisks: true,
    async plan(world, dice) {
      const { group, paths, numbers } = await drawGroup(world, dice, 2 + PARITY);
      return {
        command: words`disk group tank ${group} ${paths}`,
        sets: Object.fromEntries(numbers.map((number) => [`disk/${number}/group`, group])),
        async check() {
          const name = world.fresh('CLASS');
          const { path } = await newFile(world, dice);
          await world.call('class-define', { name, disks: group });
          await world.call('class-set', { path, name });
          await eventually('a file of the class lies on the group', async () => {
            const { disks } = await world.call('where', { path });
            return disks.every(({ number }) => numbers.includes(number));
          });
          await world.call('class-define', { name, disks: '' });
        },
      };
    },
  },
  {
    name: 'index place',
    operations: ['index-place'],
    needsAllDisks: true,
    async plan(world, dice) {
      const { group, paths } = await drawGroup(world, dice, 2 * PARITY + 1);
      await world.call('class-group', { group, disks: paths });
      return {
        command: words`index place tank --disks ${group}`,
        sets: { index: group },
        async check() {
          const { voters } = await world.call('status', {});
          claim('the voters', voters.map(({ path }) => path).sort(), paths.toSorted());
          await world.disks.pullAllowed(dice);
          await world.call('index-place', { group: '' });
        },
      };
    },
  },
];
