/** Backups to a directory, and lost data. The checks restore the backup from its address and its key alone. */
import { readFile, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { must } from '../../../src/base/assert.js';
import { Secret } from '../../../src/base/crypto/secret.js';
import { exitCodes } from '../../../src/cli/shared/exit-codes.js';
import { unlockRepository } from '../../../src/copies/backup/repository/keys.js';
import { someOptions, type Action } from '../action.js';
import { claim, outcomeOf } from '../claims.js';
import { each, words } from '../words.js';
import type { Dice } from '../dice.js';
import { filesBelow, overwrite } from '../world/disks.js';
import { claimContents, claimTree, FOLDERS, PRIVATE_FILE, within, type State } from '../world/documents.js';
import type { World } from '../world/world.js';
import { newFile, saveAsEditor } from './subjects.js';

interface Backup {
  readonly name: string;
  readonly address: string;
  readonly secret: string | null;
}

export const drawBackup = (world: World, secret: string | null): Backup => ({
  name: world.fresh('backup'),
  address: world.scratch('usb'),
  secret,
});

/** Defines a backup, and runs it once. Most have no key, because deriving one is slow on purpose. */
export async function newBackup(world: World, secret: string | null = null, path = '/docs'): Promise<Backup> {
  const backup = drawBackup(world, secret);
  await world.call('backup-add', { ...backup, path, limit: 1e9, verifyEvery: 86_400 });
  await world.call('backup-run', { name: backup.name });
  return backup;
}

/** One backup lives through the whole history, and collects points and damage. */
export const lastingBackup = (world: World): Promise<Backup> => newBackup(world);

/** Changes the documents, and copies them. */
export async function addPoint(world: World, dice: Dice, { name }: Backup) {
  await world.documents.edit(dice);
  await world.call('backup-run', { name });
  const { items } = await world.call('backup-points', { name });
  return { point: must(items.at(-1), 'a run adds a point').point, state: world.documents.state };
}

/** Returns the directory of the restored copy. */
async function restore(world: World, { address, secret }: Backup, point?: string): Promise<string> {
  const { header } = await world.call('backup-header', { address });
  const typed = secret === null ? undefined : new Secret(secret);
  const key = await unlockRepository(must(header ?? undefined, 'the backup has a header'), typed);
  const into = `/${world.fresh('drill')}`;
  await world.call('backup-restore', { address, key, into, point });
  return world.pool.at(into);
}

export async function claimRestores(world: World, backup: Backup, state: State, point?: string): Promise<void> {
  const copy = await restore(world, backup, point);
  await claimTree(copy, state);
  await rm(copy, { recursive: true });
}

/**
 * Damages a pack, and returns its size. Parity repairs a few rotten bytes. A run must notice a pack that is gone, and a
 * check one that is ruined.
 */
export async function damage(
  world: World,
  dice: Dice,
  { address }: Backup,
  kind: 'rot' | 'ruin' | 'delete',
): Promise<number> {
  const paths = await filesBelow(join(address, 'packs'));
  const packs = await Promise.all(paths.map(async (path) => ({ path, size: (await stat(path)).size })));
  // The names are random, and the seed decides only the sizes.
  packs.sort((a, b) => b.size - a.size);
  const { path, size } = dice.pick(packs.slice(0, dice.pick([1, packs.length])));
  world.log(`  backup damage: ${kind} a pack of ${size} bytes`);
  if (kind === 'delete') await rm(path);
  else if (kind === 'ruin') await overwrite(path, size >> 2, Buffer.alloc(size >> 1));
  else await overwrite(path, size >> 1, Buffer.from('!'));
  return size;
}

async function claimPutBack(world: World, { path, content }: { path: string; content: Buffer }): Promise<void> {
  await world.crash();
  await world.start();
  claim('the repaired file', await readFile(world.pool.at(path)), content);
  await world.runJob('scrub');
}

async function hasNoLostFile(world: World): Promise<boolean> {
  const { files } = await world.call('lost-list', {});
  return files.length === 0;
}

export const backupActions: readonly Action[] = [
  {
    name: 'backup add',
    operations: ['backup-add'],
    async plan(world, dice) {
      const secret = dice.secret();
      const backup = drawBackup(world, secret);
      const { name, address } = backup;
      const folders = dice.few(FOLDERS);
      const paths = folders.map((folder) => `/docs/${folder}`);
      const keep = dice.few(['daily=30', 'monthly=12', 'yearly=5']);
      const options = [...each('--path', paths), ...each('--keep', keep)];
      const file = await saveAsEditor(world, dice, secret);
      return {
        command: words`backup add tank ${name} --to ${address} --backup-key-file ${file} ${options}`,
        sets: { [`backup/${name}`]: { target: address, keep: keep.toSorted().join(',') } },
        async check() {
          await world.call('backup-run', { name });
          await claimContents(await restore(world, backup), within(world.documents.state, folders));
        },
      };
    },
  },
  {
    name: 'backup set',
    operations: ['backup-set'],
    async plan(world, dice) {
      const backup = await newBackup(world);
      await world.call('backup-set', { name: backup.name, keep: { daily: 7 }, accounts: true, parity: 10 });
      const { options, sets } = someOptions(dice, `backup/${backup.name}`, [
        [words`--keep monthly=12 --keep yearly=5`, { keep: 'daily=7,monthly=12,yearly=5' }],
        [words`--limit 0`, { limit_bytes_per_second: undefined }],
        [words`--verify-every 7d`, { verify_every_seconds: 7 * 86_400 }],
        [words`--no-accounts`, { accounts: false }],
      ]);
      return {
        command: words`backup set tank ${backup.name} ${options}`,
        sets,
        async check() {
          const { state } = await addPoint(world, dice, backup);
          await claimRestores(world, backup, state);
        },
      };
    },
  },
  {
    name: 'backup run',
    operations: ['backup-run'],
    async plan(world, dice) {
      const backup = await world.lasting(lastingBackup);
      await world.documents.edit(dice);
      return {
        command: words`backup run tank ${backup.name}`,
        check: () => claimRestores(world, backup, world.documents.state),
      };
    },
  },
  {
    name: 'backup run after damage',
    operations: ['backup-run'],
    async plan(world, dice) {
      const backup = await newBackup(world);
      await damage(world, dice, backup, dice.pick(['rot', 'delete', 'delete']));
      await world.documents.edit(dice);
      return {
        command: words`backup run tank ${backup.name}`,
        check: () => claimRestores(world, backup, world.documents.state),
      };
    },
  },
  {
    name: 'backup check',
    operations: ['backup-check'],
    async plan(world, dice) {
      const backup = await newBackup(world);
      const { state } = await addPoint(world, dice, backup);
      const kind = dice.pick(['rot', 'ruin', 'delete']);
      await damage(world, dice, backup, kind);
      return {
        command: words`backup check tank ${backup.name}`,
        mayReport: kind === 'rot' ? undefined : exitCodes.found.code,
        async check(printed) {
          // A check that reports damage promises that the next run sends the data again.
          if (printed === undefined) await world.call('backup-run', { name: backup.name });
          await claimRestores(world, backup, state);
        },
      };
    },
  },
  {
    name: 'backup restore',
    operations: ['backup-restore'],
    async plan(world, dice) {
      const isPrivate = dice.oneIn(3);
      const backup = await world.lasting(lastingBackup);
      const { point, state } = await addPoint(world, dice, backup);
      await addPoint(world, dice, backup);
      await damage(world, dice, backup, 'rot');
      const paths = isPrivate ? [PRIVATE_FILE] : dice.few(dice.pick([FOLDERS, [...state.keys()]]));
      const typed = paths.map((path) => path.normalize(dice.pick(['NFC', 'NFD'])));
      const from = dice.pick([backup.name, backup.address]);
      const into = `/${world.fresh('copy')}`;
      const check = () => claimContents(world.pool.at(into), within(state, paths));
      return {
        command: words`backup restore tank --from ${from} --point ${point} --into ${into} ${each('--path', typed)}`,
        // An unfinished restore is listed among the mirrors.
        sets: { [`mirror${into}`]: undefined },
        hasSeveralSteps: true,
        isDone: async () => (await outcomeOf(check())) === 'done',
        check,
      };
    },
  },
  {
    name: 'backup forget',
    operations: ['backup-forget'],
    async plan(world, dice) {
      const backup = await world.lasting(lastingBackup);
      const older = await addPoint(world, dice, backup);
      const { point } = await addPoint(world, dice, backup);
      const newer = await addPoint(world, dice, backup);
      const isDone = async (): Promise<boolean> => {
        const { items } = await world.call('backup-points', { name: backup.name });
        return items.every((item) => item.point !== point);
      };
      return {
        command: words`backup forget tank ${backup.name} ${point} --yes`,
        isDone,
        async check() {
          claim('the point is gone', await isDone());
          for (const kept of [older, newer]) await claimRestores(world, backup, kept.state, kept.point);
        },
      };
    },
  },
  {
    name: 'backup change-key',
    operations: ['backup-change-key'],
    async plan(world, dice) {
      const backup = await newBackup(world, dice.secret());
      const secret = dice.secret();
      return {
        command: words`backup change-key tank ${backup.name} --new-key-file ${await saveAsEditor(world, dice, secret)}`,
        async check() {
          await claimRestores(world, { ...backup, secret }, world.documents.state);
          claim('a restore with the old key', await outcomeOf(restore(world, backup)), 'EACCES');
        },
      };
    },
  },
  {
    name: 'backup remove',
    operations: ['backup-remove'],
    async plan(world) {
      const backup = await newBackup(world);
      return {
        command: words`backup remove tank ${backup.name}`,
        sets: { [`backup/${backup.name}`]: undefined },
        check: () => claimRestores(world, backup, world.documents.state),
      };
    },
  },
  {
    name: 'lost put-back',
    operations: ['lost-put-back'],
    needsAllDisks: true,
    async plan(world, dice) {
      const file = await newFile(world, dice);
      await world.disks.lose(file.path);
      // The pool has no checksum of the plain bytes if it stores them compressed or encrypted.
      return {
        command: words`lost put-back tank ${file.path} ${await world.save(file.content)} --unverified`,
        isDone: () => hasNoLostFile(world),
        check: () => claimPutBack(world, file),
      };
    },
  },
  {
    name: 'lost put-back --from',
    operations: ['lost-from-backup'],
    needsAllDisks: true,
    async plan(world, dice) {
      const file = await newFile(world, dice);
      const { name } = await newBackup(world, null, file.folder);
      await world.disks.lose(file.path);
      return { command: words`lost put-back tank --from ${name}`, check: () => claimPutBack(world, file) };
    },
  },
  {
    name: 'lost give-up',
    operations: ['lost-give-up'],
    needsAllDisks: true,
    async plan(world, dice) {
      const { path } = await newFile(world, dice);
      await world.disks.lose(path);
      return {
        command: words`lost give-up tank ${path} --yes`,
        isDone: () => hasNoLostFile(world),
        async check() {
          await world.crash();
          await world.start();
          claim('reading the lost bytes', await outcomeOf(readFile(world.pool.at(path))), 'EIO');
          await world.runJob('scrub');
          await rm(world.pool.at(path));
        },
      };
    },
  },
];
