/** Buckets with their versions and uploads, and migration. The checks are requests to S3. */
import { readFile, stat } from 'node:fs/promises';
import { RUNNING, type Action } from '../action.js';
import { claim, eventually } from '../claims.js';
import { each, words } from '../words.js';
import { FAR_KEY } from '../world/far-server.js';
import { elementOf } from '../world/http.js';
import type { Reader } from '../world/readers.js';
import { ANY } from '../world/settings.js';
import { ADMIN, type World } from '../world/world.js';
import { newBucket, publish, readPolicy, saveAsEditor } from './subjects.js';

function watchPublic(world: World, bucket: string, canRead: boolean): Promise<Reader> {
  return world.readers.add(`anyone in ${bucket}`, canRead, () => world.canGet(undefined, `${bucket}/index.html`));
}

async function textOf(world: World, name: string, versionId?: string): Promise<string> {
  return String(await world.get(name, versionId === undefined ? {} : { query: { versionId } }));
}

export const bucketActions: readonly Action[] = [
  {
    name: 'bucket create',
    operations: ['bucket-create'],
    async plan(world) {
      const bucket = world.fresh('bucket');
      return {
        command: words`bucket create tank ${bucket} --owner admin --versioning`,
        sets: { [`bucket/${bucket}`]: { owner: 'admin', versioning: 'enabled' } },
        async check() {
          const old = await world.put(`${bucket}/index.html`, 'old');
          await world.put(`${bucket}/index.html`, 'new');
          claim('the replaced version', await textOf(world, `${bucket}/index.html`, old), 'old');
          await watchPublic(world, bucket, false);
        },
      };
    },
  },
  {
    name: 'bucket set --policy',
    operations: ['bucket-set'],
    async plan(world, dice) {
      const bucket = await newBucket(world, dice);
      const file = await saveAsEditor(world, dice, readPolicy(bucket, '*'));
      return {
        command: words`bucket set tank ${bucket} --policy ${file}`,
        sets: { [`bucket/${bucket}/policy`]: ANY },
        grants: [await watchPublic(world, bucket, false)],
      };
    },
  },
  {
    name: 'bucket set --private',
    operations: ['bucket-set'],
    async plan(world, dice) {
      const bucket = await newBucket(world, dice);
      await publish(world, bucket);
      return {
        command: words`bucket set tank ${bucket} --private`,
        sets: { [`bucket/${bucket}/own_public_access_blocks`]: ANY },
        revokes: [await watchPublic(world, bucket, true)],
      };
    },
  },
  {
    name: 'bucket set --gid',
    operations: ['bucket-set'],
    async plan(world, dice) {
      const bucket = await newBucket(world, dice);
      await world.call('bucket-set', { name: bucket, uid: 2001, gid: 2002 });
      return {
        command: words`bucket set tank ${bucket} --gid 2003`,
        sets: { [`bucket/${bucket}/gid`]: 2003 },
        async check() {
          await world.put(`${bucket}/owned`, 'mine');
          const { uid, gid } = await stat(world.pool.at(bucket, 'owned'));
          claim('the owner of a new file', [uid, gid], [2001, 2003]);
        },
      };
    },
  },
  {
    name: 'bucket set --retention',
    operations: ['bucket-set'],
    async plan(world, dice) {
      const bucket = await newBucket(world, dice);
      const defaultRetention = { mode: dice.pick(['governance', 'compliance']), count: 1, unit: 'days' } as const;
      await world.call('bucket-set', {
        name: bucket,
        private: true,
        versioning: { state: 'enabled', objectLock: true, defaultRetention },
      });
      return {
        command: words`bucket set tank ${bucket} --retention 30d`,
        sets: { [`bucket/${bucket}/object_lock/default_retention/days`]: 30 },
        async check() {
          const versionId = await world.put(`${bucket}/kept`, 'kept');
          const { status } = await world.s3(ADMIN, `${bucket}/kept`, { method: 'DELETE', query: { versionId } });
          claim('the status of deleting a new version', status, 403);
        },
      };
    },
  },
  {
    name: 'bucket delete',
    operations: ['bucket-delete'],
    async plan(world) {
      const bucket = world.fresh('bucket');
      await world.call('bucket-create', { name: bucket });
      await world.put(`${bucket}/index.html`, 'kept');
      await publish(world, bucket);
      return {
        command: words`bucket delete tank ${bucket} --keep-files`,
        sets: { [`bucket/${bucket}`]: undefined },
        revokes: [await watchPublic(world, bucket, true)],
        check: async () => claim('the file', await readFile(world.pool.at(bucket, 'index.html'), 'utf8'), 'kept'),
      };
    },
  },
  {
    name: 'versions --restore',
    operations: ['version-restore'],
    async plan(world, dice) {
      const name = `${await newBucket(world, dice)}/a report`;
      const first = await world.put(name, 'first');
      const second = await world.put(name, 'second');
      return {
        command: words`versions tank /${name} --restore ${first}`,
        async check() {
          claim('the current version', await readFile(world.pool.at(name), 'utf8'), 'first');
          claim('the replaced version', await textOf(world, name, second), 'second');
        },
      };
    },
  },
  {
    name: 'versions --delete',
    operations: ['version-delete'],
    async plan(world, dice) {
      const name = `${await newBucket(world, dice)}/index.html`;
      const versionId = await world.put(name, 'a mistake');
      const isThere = () => world.canGet(ADMIN, name, { query: { versionId } });
      return {
        command: words`versions tank /${name} --delete ${versionId}`,
        isDone: async () => !(await isThere()),
        revokes: [await world.readers.add(`the reader of a version of ${name}`, true, isThere)],
        check: async () => claim('the current version', await textOf(world, name), 'welcome'),
      };
    },
  },
  {
    name: 'upload abort',
    operations: ['upload-abort'],
    async plan(world, dice) {
      const bucket = await newBucket(world, dice);
      const uploads = new Map<string, string>();
      for (const key of ['tmp/a', 'tmp/b', 'kept']) {
        const reply = await world.s3(ADMIN, `${bucket}/${key}`, { method: 'POST', query: { uploads: '' } });
        uploads.set(key, elementOf(reply, 'UploadId'));
      }
      return {
        command: words`upload abort tank ${bucket} --all --prefix tmp/`,
        async check() {
          for (const [key, uploadId] of uploads) {
            const part = { method: 'PUT', query: { partNumber: '1', uploadId }, body: 'part' };
            const { status } = await world.s3(ADMIN, `${bucket}/${key}`, part);
            claim(`the status of a part of ${key}`, status, key === 'kept' ? 200 : 404);
          }
        },
      };
    },
  },
  {
    name: 'migrate',
    operations: ['migrate-start'],
    async plan(world, dice) {
      const far = await world.far();
      const buckets = [await far.newBucket(), await far.newBucket()];
      const body = dice.bytes(200_000);
      for (const bucket of buckets) await far.s3(`${bucket}/index.html`, { method: 'PUT', body });
      return {
        command: words`migrate tank --from ${far.url} ${each('--bucket', buckets)} --watch`,
        sets: Object.fromEntries(buckets.map((bucket) => [`bucket/${bucket}`, { versioning: 'enabled' }])),
        hasSeveralSteps: true,
        async check() {
          for (const bucket of buckets) {
            claim(`the object in ${bucket}`, await world.get(`${bucket}/index.html`), body);
            await watchPublic(world, bucket, false);
          }
        },
      };
    },
  },
  {
    name: 'migrate --cancel',
    operations: ['migrate-cancel'],
    routes: RUNNING,
    async plan(world) {
      const far = await world.far();
      const bucket = await far.newBucket();
      await far.s3(`${bucket}/late`, { method: 'PUT', body: 'late' });
      const gate = await far.holdBack('/late');
      const credentials = { accessKeyId: FAR_KEY.id, secretAccessKey: FAR_KEY.secret };
      await world.call('migrate-start', { from: gate.url, credentials, bucket });
      await eventually('the migration asks for the object', async () => gate.waiting.size > 0);
      return {
        command: words`migrate tank --cancel --bucket ${bucket}`,
        async check() {
          await eventually('the pool gives up its requests', async () => gate.waiting.size === 0);
          const { items } = await world.call('migrate-list', {});
          claim('the state of the migration', items.find((item) => item.bucket === bucket)?.state, 'interrupted');
        },
      };
    },
  },
];
