/** The jobs and the settings of the pool. */
import { readFile, rm, writeFile } from 'node:fs/promises';
import { exitCodes } from '../../../src/cli/shared/exit-codes.js';
import { someOptions, type Action } from '../action.js';
import { claim } from '../claims.js';
import { words } from '../words.js';
import type { World } from '../world/world.js';
import { inDays, newFile } from './subjects.js';

async function blobsOf(world: World, path: string) {
  return (await world.call('where', { path })).blobs;
}

/** Dedup and compaction say that they fail if they meet damage. They must succeed once it is repaired. */
async function repairAndRepeat(world: World, job: string): Promise<void> {
  claim(`${job} has failed because of real damage`, world.disks.rotten !== undefined);
  await world.runJob('scrub');
  await world.runJob(job);
}

export const jobActions: readonly Action[] = [
  {
    name: 'scrub',
    operations: ['job'],
    needsAllDisks: true,
    async plan(world, dice) {
      await world.awaitJob('scrub');
      await world.disks.rot(dice);
      return {
        command: words`scrub tank --watch`,
        async check() {
          world.disks.rotten = undefined;
          await world.disks.pullAllowed(dice);
        },
      };
    },
  },
  {
    name: 'heal, rebalance or compact',
    operations: ['job'],
    needsAllDisks: true,
    async plan(world, dice) {
      const offline = await world.disks.takeOffline(dice);
      await world.documents.edit(dice);
      for (const disk of offline) await world.call('online', { disk });
      const job = dice.pick(['heal', 'rebalance', 'compact']);
      return {
        command: words`${job} tank --watch`,
        mayReport: job === 'compact' ? exitCodes.disks.code : undefined,
        async check(printed) {
          if (printed === undefined) await repairAndRepeat(world, job);
          await world.disks.pullAllowed(dice);
        },
      };
    },
  },
  {
    name: 'dedup',
    operations: ['job'],
    needsAllDisks: true,
    async plan(world, dice) {
      const { folder, path, content } = await newFile(world, dice);
      const twin = `${folder}/twin`;
      await world.disks.awaitRedundancy();
      await world.awaitJob('dedup');
      await writeFile(world.pool.at(twin), content);
      return {
        command: words`dedup tank --watch`,
        mayReport: exitCodes.disks.code,
        async check(printed) {
          if (printed === undefined) await repairAndRepeat(world, 'dedup');
          claim('the blobs of an equal file', await blobsOf(world, twin), await blobsOf(world, path));
          await rm(world.pool.at(path));
          claim('the file that is left', await readFile(world.pool.at(twin)), content);
        },
      };
    },
  },
  {
    name: 'settings',
    operations: ['settings'],
    async plan(world, dice) {
      const count = dice.between(2, 30);
      const { options, sets } = someOptions(dice, 'pool', [
        [words`index-backup-keep=${count}`, { snapshotKeep: count }],
        [words`upload-expiry=${count}d`, { uploadExpiryDays: count }],
        [words`commit-interval=${100 * count}ms`, { commitIntervalMs: 100 * count }],
        [words`durability=close`, { durability: 'close' }],
      ]);
      const compresses = dice.oneIn(2);
      const compression = compresses ? 'zstd:5' : 'off';
      return {
        command: words`settings tank compression=${compression} ${options}`,
        sets: { ...sets, 'pool/compressionLevel': compresses ? 5 : 0, 'class/STANDARD/compression': compression },
        async check() {
          const path = `/${world.fresh('text')}`;
          await writeFile(world.pool.at(path), Buffer.alloc(300_000, dice.secret()));
          const [blob] = await blobsOf(world, path);
          claim('a new file is compressed', blob?.compressed === true, compresses);
        },
      };
    },
  },
  {
    name: 'API dedup-set',
    operations: ['dedup-set'],
    routes: ['endpoint'],
    async plan(world) {
      const isEnabled = async () => (await world.call('status', {})).dedup?.enabled;
      const enabled = !(await isEnabled());
      return {
        command: (api) => api.call('dedup-set', { enabled }),
        sets: { 'pool/dedup': enabled },
        check: async () => claim('the running pool deduplicates', await isEnabled(), enabled),
      };
    },
  },
  {
    name: 'API scrub-schedule',
    operations: ['scrub-schedule'],
    routes: ['endpoint'],
    async plan(world, dice) {
      const days = dice.between(1, 35);
      return {
        command: (api) => api.call('scrub-schedule', { days }),
        sets: { 'pool/scrubIntervalMs': days * 86_400_000 },
        async check() {
          const { next_at: next } = await world.call('scrub-schedule', {});
          claim(`the next scrub, at ${next}, is due in time`, next !== null && next <= inDays(days));
        },
      };
    },
  },
];
