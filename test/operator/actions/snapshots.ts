/** Snapshots of the documents. The checks read the snapshots, and compare the trees. */
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { basename } from 'node:path';
import { exists } from '../../support/pool.js';
import { someOptions, type Action } from '../action.js';
import { claim, eventually, outcomeOf } from '../claims.js';
import { words } from '../words.js';
import type { Dice } from '../dice.js';
import { claimContents, claimTree, FOLDERS, PRIVATE_FILE, within } from '../world/documents.js';
import { ANY } from '../world/settings.js';
import type { World } from '../world/world.js';

const documentsIn = (world: World, snapshot: string): string => world.pool.at('.ostraka/snapshots', snapshot, 'docs');

/** Takes a snapshot, and then changes the documents. */
export async function newSnapshot(world: World, dice: Dice) {
  const name = world.fresh('snapshot');
  const { state } = world.documents;
  await world.call('snapshot-create', { name });
  await world.documents.edit(dice);
  return { name, state };
}

/** Makes a directory with two files, which is no part of the documents. */
async function newFolder(world: World, dice: Dice) {
  const folder = world.fresh('folder');
  const content = dice.bytes(dice.pick([100, 300_000]));
  await mkdir(world.pool.at(folder));
  for (const name of ['kept', 'other']) await writeFile(world.pool.at(folder, name), content);
  const namesIn = (snapshot: string) => readdir(world.pool.at('.ostraka/snapshots', snapshot, folder));
  const claimUntouched = async () =>
    claim('the present file is unchanged', content.equals(await readFile(world.pool.at(folder, 'kept'))), true);
  return { folder, namesIn, claimUntouched };
}

export const snapshotActions: readonly Action[] = [
  {
    name: 'snapshot create',
    operations: ['snapshot-create'],
    async plan(world, dice) {
      const name = world.fresh('snapshot');
      await world.documents.edit(dice);
      const { state } = world.documents;
      return {
        command: words`snapshot create tank ${name}`,
        sets: { [`snapshot/${name}`]: { name } },
        async check() {
          await world.documents.edit(dice);
          await claimTree(documentsIn(world, name), state);
        },
      };
    },
  },
  {
    name: 'snapshot restore',
    operations: ['snapshot-restore'],
    async plan(world, dice) {
      const { name, state } = await newSnapshot(world, dice);
      const folder = dice.pick(FOLDERS);
      world.documents.state = new Map([...world.documents.state, ...within(state, [folder])]);
      return { command: words`snapshot restore tank ${name} /docs/${folder}`, check: () => world.verifyFiles() };
    },
  },
  {
    name: 'snapshot restore --to',
    operations: ['snapshot-restore'],
    async plan(world, dice) {
      const { name, state } = await newSnapshot(world, dice);
      const path = dice.pick([PRIVATE_FILE, dice.pick([...state.keys()])]);
      const copy = world.fresh('copy');
      await mkdir(world.pool.at(copy));
      const typed = path.normalize(dice.pick(['NFC', 'NFD']));
      return {
        command: words`snapshot restore tank ${name} /docs/${typed} --to /${copy}/${basename(path)}`,
        isDone: async () => (await readdir(world.pool.at(copy))).length > 0,
        check: () => claimContents(world.pool.at(copy), within(state, [path])),
      };
    },
  },
  {
    name: 'snapshot rollback',
    operations: ['snapshot-rollback'],
    async plan(world, dice) {
      const { name, state } = await newSnapshot(world, dice);
      const present = world.documents.state;
      const listUndoing = async (): Promise<string[]> => {
        const { items } = await world.call('snapshot-list', {});
        return items.map((item) => item.name).filter((each) => each.startsWith('before-rollback-'));
      };
      const earlier = await listUndoing();
      world.documents.state = state;
      return {
        command: words`snapshot rollback tank ${name} --path /docs --yes`,
        async check() {
          const undoing = (await listUndoing()).find((each) => !earlier.includes(each));
          await claimTree(documentsIn(world, String(undoing)), present);
        },
      };
    },
  },
  {
    name: 'snapshot delete',
    operations: ['snapshot-delete'],
    async plan(world, dice) {
      const older = await newSnapshot(world, dice);
      const { name } = await newSnapshot(world, dice);
      return {
        command: words`snapshot delete tank ${name}`,
        sets: { [`snapshot/${name}`]: undefined },
        async check() {
          claim('the mount shows the snapshot', await exists(documentsIn(world, name)), false);
          await claimTree(documentsIn(world, older.name), older.state);
        },
      };
    },
  },
  {
    name: 'snapshot exclude',
    operations: ['snapshot-exclude'],
    async plan(world, dice) {
      const { folder, namesIn, claimUntouched } = await newFolder(world, dice);
      const isExcluded = dice.oneIn(2);
      if (!isExcluded) await world.call('snapshot-exclude', { path: [folder], excluded: true });
      return {
        command: words`snapshot ${isExcluded ? 'exclude' : 'include'} tank /${folder}`,
        async check() {
          const { name, state } = await newSnapshot(world, dice);
          claim('the files in the snapshot', await namesIn(name), isExcluded ? [] : ['kept', 'other']);
          await claimTree(documentsIn(world, name), state);
          await claimUntouched();
          await rm(world.pool.at(folder), { recursive: true });
        },
      };
    },
  },
  {
    name: 'snapshot purge',
    operations: ['snapshot-purge'],
    async plan(world, dice) {
      const { folder, namesIn, claimUntouched } = await newFolder(world, dice);
      const taken = [await newSnapshot(world, dice), await newSnapshot(world, dice)];
      await rm(world.pool.at(folder, 'other'));
      const purged = dice.pick(['kept', 'other']);
      const records = async () => {
        const { items } = await world.call('snapshot-list', {});
        const own = items.filter(({ name }) => taken.some((each) => each.name === name));
        return own.flatMap(({ purges = [] }) => purges.filter(({ path }) => path === `/${folder}/${purged}`));
      };
      return {
        command: words`snapshot purge tank /${folder}/${purged} --yes`,
        sets: Object.fromEntries(taken.map(({ name }) => [`snapshot/${name}/purges`, ANY])),
        isDone: async () => (await records()).length > 0,
        async check() {
          await eventually('the purge ends', async () => (await records()).every(({ state }) => state === 'done'));
          claim('the snapshots with a record', (await records()).length, taken.length);
          for (const { name, state } of taken) {
            claim('the files in the snapshot', await namesIn(name), [purged === 'kept' ? 'other' : 'kept']);
            await claimTree(documentsIn(world, name), state);
          }
          await claimUntouched();
        },
      };
    },
  },
  {
    name: 'snapshot hold',
    operations: ['snapshot-hold'],
    async plan(world, dice) {
      const { name } = await newSnapshot(world, dice);
      return {
        command: words`snapshot hold tank ${name} --until 30d`,
        sets: { [`snapshot/${name}/held_until`]: ANY },
        check: async () => claim('deleting it', await outcomeOf(world.call('snapshot-delete', { name })), 'EPERM'),
      };
    },
  },
  {
    name: 'snapshot schedule',
    operations: ['snapshot-schedule'],
    async plan(world, dice) {
      if (dice.oneIn(2)) await world.call('snapshot-schedule', { counts: { yearly: 3 } });
      const count = dice.between(1, 30);
      const { options, sets } = someOptions(dice, 'schedule', [
        [words`--daily ${count}`, { daily: count }],
        [words`--weekly ${count}`, { weekly: count }],
        [words`--monthly ${count}`, { monthly: count }],
      ]);
      const share = `${dice.between(40, 90)}%`;
      const hasTakenOne = async () => (await world.call('snapshot-list', {})).items.some(({ scheduled }) => scheduled);
      return {
        command: words`snapshot schedule tank ${options} --max-history ${share}`,
        sets: { ...sets, 'schedule/max_history': share },
        check: () => eventually('the schedule takes a snapshot', hasTakenOne),
      };
    },
  },
];
