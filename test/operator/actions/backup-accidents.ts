/** What befalls a backup over the years: lost bases, new pools, other disks, exclusions and ransomware. */
import { cp, mkdir, rename, rm, writeFile } from 'node:fs/promises';
import { must } from '../../../src/base/assert.js';
import { exitCodes } from '../../../src/cli/shared/exit-codes.js';
import { LOCAL, type Action } from '../action.js';
import { claim, outcomeOf } from '../claims.js';
import { each, words } from '../words.js';
import { claimTree, FOLDERS, within } from '../world/documents.js';
import { ANY } from '../world/settings.js';
import type { World } from '../world/world.js';
import { addPoint, claimRestores, damage, drawBackup, lastingBackup, newBackup } from './backups.js';

/** The lists of files take less, and each folder of the documents has more. */
const LISTS_BYTES_MAX = 100_000;

async function reportOf(world: World, name: string) {
  const { backups } = await world.call('backup-list', {});
  return must(
    backups.find((backup) => backup.name === name),
    'the backup',
  );
}

/** @param exceptBytes the size of a pack whose content may be sent again */
async function claimNothingResent(world: World, name: string, exceptBytes = 0): Promise<void> {
  const { items } = await world.call('backup-points', { name });
  const added = items.slice(1).map((point) => point.added_bytes ?? Infinity);
  const isSmall = Math.max(...added) < LISTS_BYTES_MAX + exceptBytes;
  claim(`the later points have added ${added.join()} bytes`, added.length > 0 && isSmall);
}

export const backupAccidents: readonly Action[] = [
  {
    name: 'backup run without its base',
    operations: ['backup-run'],
    async plan(world, dice) {
      const backup = await newBackup(world);
      const { items } = await world.call('snapshot-list', {});
      const base = must(
        items.find((snapshot) => snapshot.base_of === backup.name),
        'the base',
      );
      await world.call('snapshot-delete', { name: base.name });
      const kind = dice.pick(['rot', 'delete'] as const);
      await damage(world, dice, backup, kind);
      return {
        command: words`backup run tank ${backup.name}`,
        async check() {
          await claimRestores(world, backup, world.documents.state);
          if (kind === 'rot') await claimNothingResent(world, backup.name);
        },
      };
    },
  },
  {
    name: 'backup run in place of another pool',
    operations: ['backup-run'],
    async plan(world, dice) {
      const { pool: far } = await world.far();
      const backup = drawBackup(world, null);
      const { name, address } = backup;
      await cp(world.documents.root, far.at(name), { recursive: true });
      await far.ostraka(words`backup add far ${name} --to ${address} --unencrypted --path /${name}`);
      await far.ostraka(words`backup run far ${name}`);
      const kind = dice.pick(['rot', 'ruin'] as const);
      const packBytes = await damage(world, dice, backup, kind);
      await world.call('backup-add', { ...backup, path: '/docs' });
      return {
        command: words`backup run tank ${name}`,
        async check() {
          const { items } = await world.call('backup-points', { name });
          await claimRestores(world, backup, world.documents.state, items.at(-1)?.point);
          // The run reads another pool's packs whole, and reuses no damaged one.
          if (kind === 'rot') await claimNothingResent(world, name, packBytes);
        },
      };
    },
  },
  {
    name: 'backup run on disks that take turns',
    operations: ['backup-run'],
    async plan(world, dice) {
      const red = await newBackup(world);
      const blue = { ...drawBackup(world, null), address: red.address };
      const away = { away: 14 * 86_400, every: null };
      await rename(red.address, `${red.address}.red`);
      await world.call('backup-set', { name: red.name, ...away });
      await world.call('backup-add', { ...blue, path: '/docs', ...away });
      const { state } = await addPoint(world, dice, blue);
      await rename(blue.address, `${blue.address}.blue`);
      await world.documents.edit(dice);
      await rename(`${red.address}.red`, red.address);
      return {
        command: words`backup run tank ${red.name}`,
        async check() {
          await claimRestores(world, red, world.documents.state);
          await claimRestores(world, { ...blue, address: `${blue.address}.blue` }, state);
          claim('the disk that is away has a good copy', (await reportOf(world, blue.name)).last_good !== null);
        },
      };
    },
  },
  {
    name: 'backup set --to an outdated copy',
    operations: ['backup-set'],
    async plan(world, dice) {
      const backup = await newBackup(world);
      const moved = { ...backup, address: world.scratch('usb') };
      await cp(backup.address, moved.address, { recursive: true });
      const { state } = await addPoint(world, dice, backup);
      return {
        command: words`backup set tank ${backup.name} --to ${moved.address}`,
        sets: { [`backup/${backup.name}/target`]: moved.address, [`backup/${backup.name}/created_at`]: ANY },
        async check() {
          const { last_good: good } = await reportOf(world, backup.name);
          if (good === null) await world.call('backup-run', { name: backup.name });
          await claimRestores(world, moved, state);
        },
      };
    },
  },
  {
    name: 'backup set --exclude',
    operations: ['backup-set'],
    async plan(world, dice) {
      const backup = await newBackup(world);
      const whole = new Map(world.documents.state);
      await world.call('backup-set', { name: backup.name, exclude: dice.few(FOLDERS), keep: { last: 1 } });
      await addPoint(world, dice, backup);
      const excluded = dice.few(FOLDERS);
      const patterns = excluded.map((folder) => dice.pick([`${folder}/`, `/docs/${folder}`]));
      return {
        command: words`backup set tank ${backup.name} --clear-excludes ${each('--exclude', patterns)}`,
        sets: { [`backup/${backup.name}/exclude`]: patterns },
        async check() {
          const { state } = await addPoint(world, dice, backup);
          const copied = ['private', ...FOLDERS].filter((folder) => !excluded.includes(folder));
          await claimRestores(world, backup, within(state, copied));
          const { items } = await world.call('backup-points', { name: backup.name });
          await claimRestores(world, backup, whole, items[0]?.point);
          // A replacement does not widen a backup that anyone can read.
          await world.call('backup-add', { ...backup, replace: true });
          await world.call('backup-run', { name: backup.name });
          await claimRestores(world, backup, within(state, copied));
        },
      };
    },
  },
  {
    name: 'backup confirm',
    operations: ['backup-confirm'],
    async plan(world) {
      const folder = world.fresh('mail');
      const files = Array.from({ length: 12 }, (_, number) => world.pool.at(folder, String(number)));
      await mkdir(world.pool.at(folder));
      for (const file of files) await writeFile(file, file);
      const { name } = await newBackup(world, null, `/${folder}`);
      await world.call('backup-set', { name, keep: { last: 1 } });
      for (const file of files) await rm(file);
      const pointsAfterRun = async (): Promise<number> => {
        await world.call('backup-run', { name });
        return (await world.call('backup-points', { name })).items.length;
      };
      claim('the points before the confirmation', await pointsAfterRun(), 2);
      return {
        command: words`backup confirm tank ${name}`,
        check: async () => claim('the points after it', await pointsAfterRun(), 1),
      };
    },
  },
  {
    name: 'backup extract',
    operations: [],
    routes: LOCAL,
    async plan(world, dice) {
      const backup = await world.lasting(lastingBackup);
      const { state } = await addPoint(world, dice, backup);
      const to = world.scratch('extracted');
      const check = () => claimTree(to, state);
      return {
        command: words`backup extract --from ${backup.address} --to ${to}`,
        isDone: async () => (await outcomeOf(check())) === 'done',
        doneCode: exitCodes.incomplete.code,
        check,
      };
    },
  },
];
