/**
 * Quotas, locks and storage classes. The checks write beyond a limit, delete what is locked and look for the shards.
 */
import { readFile, unlink, writeFile } from 'node:fs/promises';
import type { Action } from '../action.js';
import { claim, outcomeOf } from '../claims.js';
import { words } from '../words.js';
import type { Dice } from '../dice.js';
import { PARITY } from '../world/disks.js';
import { elementOf, type Key } from '../world/http.js';
import type { World } from '../world/world.js';
import { inDays, newFile, newUser } from './subjects.js';

const LIMIT_BYTES = 400 * 1024;
const TOO_MUCH = Buffer.alloc(LIMIT_BYTES + 8192, 'x');

function writeTooMuch(world: World, folder: string): Promise<string> {
  return outcomeOf(writeFile(world.pool.at(folder, 'large'), TOO_MUCH));
}

/** Returns the code of the error, which is empty after a success. */
async function putTooMuch(world: World, key: Key): Promise<string> {
  return elementOf(await world.s3(key, `vault/${key.id}`, { method: 'PUT', body: TOO_MUCH }), 'Code');
}

const drawCode = (dice: Dice): string => `${dice.pick([1, 3])}+${PARITY}`;

async function newClass(world: World, code: string): Promise<string> {
  const name = world.fresh('CLASS');
  await world.call('class-define', { name, code, compression: 3 });
  return name;
}

async function claimCode(world: World, file: { path: string; content: Buffer }, code: string): Promise<void> {
  const { blobs } = await world.call('where', { path: file.path });
  claim('the codes of the blobs', [...new Set(blobs.map((blob) => blob.code))], [code]);
  claim('the converted file', await readFile(world.pool.at(file.path)), file.content);
}

export const fileActions: readonly Action[] = [
  {
    name: 'quota set',
    operations: ['quota-set'],
    async plan(world, dice) {
      const { folder } = await newFile(world, dice);
      await world.call('quota-set', { path: folder, inodes: 77 });
      return {
        command: words`quota set tank ${folder} --bytes 400K`,
        sets: { [`quota/${world.pool.at(folder)}/bytes_limit`]: LIMIT_BYTES },
        check: async () => claim('a write beyond the limit', await writeTooMuch(world, folder), 'EDQUOT'),
      };
    },
  },
  {
    name: 'quota clear',
    operations: ['quota-clear'],
    async plan(world, dice) {
      const { folder } = await newFile(world, dice);
      await world.call('quota-set', { path: folder, bytes: LIMIT_BYTES });
      return {
        command: words`quota clear tank ${folder}`,
        sets: { [`quota/${world.pool.at(folder)}`]: undefined },
        check: async () => claim('a write beyond the old limit', await writeTooMuch(world, folder), 'done'),
      };
    },
  },
  {
    name: 'quota set --user',
    operations: ['quota-owner-set'],
    async plan(world, dice) {
      const { user, key } = await newUser(world, dice);
      await world.call('quota-owner-set', { user, inodes: 77 });
      return {
        command: words`quota set tank --user ${user} --bytes 400K`,
        sets: { [`quota/${user}/bytes_limit`]: LIMIT_BYTES },
        check: async () => claim('an upload beyond the limit', await putTooMuch(world, key), 'QuotaExceeded'),
      };
    },
  },
  {
    name: 'quota clear --user',
    operations: ['quota-owner-clear'],
    async plan(world, dice) {
      const { user, key } = await newUser(world, dice);
      await world.call('quota-owner-set', { user, bytes: LIMIT_BYTES });
      return {
        command: words`quota clear tank --user ${user}`,
        sets: { [`quota/${user}`]: undefined },
        check: async () => claim('an upload beyond the old limit', await putTooMuch(world, key), ''),
      };
    },
  },
  {
    name: 'lock a tree',
    operations: ['lock-tree', 'lock-set'],
    async plan(world, dice) {
      const { folder, path } = await newFile(world, dice);
      const lock = dice.pick([words`--until 30d`, words`--until 1y --compliance`, words`--legal-hold on`]);
      return {
        command: words`lock tank ${folder} ${lock}`,
        check: async () => claim('deleting the file', await outcomeOf(unlink(world.pool.at(path))), 'EPERM'),
      };
    },
  },
  {
    name: 'lock: lift one of two',
    operations: ['lock-set'],
    async plan(world, dice) {
      const { path } = await newFile(world, dice);
      const retention = { mode: 'governance', untilMs: 1000 * inDays(30) } as const;
      await world.call('lock-set', { path, lock: { legalHold: true, retention } });
      const keepsHold = dice.oneIn(2);
      const lift = keepsHold ? words`--clear --bypass-governance` : words`--legal-hold off`;
      return {
        command: words`lock tank ${path} ${lift}`,
        async check() {
          const lock = await world.call('lock-show', { path });
          claim('the hold and the retention', [lock.legal_hold, lock.retention !== null], [keepsHold, !keepsHold]);
          claim('deleting the file', await outcomeOf(unlink(world.pool.at(path))), 'EPERM');
        },
      };
    },
  },
  {
    name: 'class define',
    operations: ['class-define'],
    needsAllDisks: true,
    async plan(world, dice) {
      const file = await newFile(world, dice);
      const name = await newClass(world, `2+${PARITY}`);
      await world.call('class-set', { path: file.path, name });
      const code = drawCode(dice);
      return {
        command: words`class define tank ${name} --code ${code} --watch`,
        sets: { [`class/${name}/code`]: code },
        check: () => claimCode(world, file, code),
      };
    },
  },
  {
    name: 'class set',
    operations: ['class-set'],
    needsAllDisks: true,
    async plan(world, dice) {
      const file = await newFile(world, dice);
      const code = drawCode(dice);
      const name = await newClass(world, code);
      return {
        command: words`class set tank ${file.folder} ${name} --watch`,
        check: () => claimCode(world, file, code),
      };
    },
  },
  {
    name: 'class convert',
    operations: ['job', 'class-search'],
    needsAllDisks: true,
    async plan(world, dice) {
      const file = await newFile(world, dice);
      const code = drawCode(dice);
      await world.call('class-set', { path: file.path, name: await newClass(world, code) });
      // The conversion may have ended by now.
      await outcomeOf(world.call('job', { kind: 'convert', action: 'cancel' }));
      return { command: words`class convert tank --watch`, check: () => claimCode(world, file, code) };
    },
  },
  {
    name: 'class remove',
    operations: ['class-remove'],
    async plan(world, dice) {
      const name = await newClass(world, drawCode(dice));
      return {
        command: words`class remove tank ${name}`,
        sets: { [`class/${name}`]: undefined },
        async check() {
          claim('using the class', await outcomeOf(world.call('class-set', { path: '/docs', name })), 'ENOENT');
        },
      };
    },
  },
];
