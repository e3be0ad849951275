/** The lifecycle rules and the websites of buckets. The checks apply the rules, and visit the websites. */
import type { Action } from '../action.js';
import { claim } from '../claims.js';
import { words } from '../words.js';
import type { Dice } from '../dice.js';
import { isServed, send, type Reply } from '../world/http.js';
import { ADMIN, type World } from '../world/world.js';
import { newBucket, publish } from './subjects.js';

export const PAST = '2020-01-01';

/** The rule expires the objects in the folder of its name at once. */
async function addRule(world: World, bucket: string, ID: string): Promise<void> {
  const rule = { ID, Status: 'Enabled', Filter: { Prefix: `${ID}/` }, Expiration: { Date: `${PAST}T00:00:00Z` } };
  await world.call('lifecycle-set', { bucket, document: JSON.stringify({ Rules: [rule] }), merge: true });
}

export async function bucketWithRule(world: World, dice: Dice): Promise<string> {
  const bucket = await newBucket(world, dice);
  await addRule(world, bucket, 'tmp');
  return bucket;
}

/** Fills some folders, applies the rules, and sees which of them are emptied. */
export async function claimExpiry(world: World, bucket: string, expiring: readonly string[]): Promise<void> {
  const folders = ['tmp', 'logs', 'kept'];
  for (const folder of folders) await world.put(`${bucket}/${folder}/a`, 'a');
  await world.call('lifecycle-run', { bucket });
  for (const folder of folders) {
    claim(`${folder}/a is left`, await world.canGet(ADMIN, `${bucket}/${folder}/a`), !expiring.includes(folder));
  }
}

export async function newWebsite(world: World, dice: Dice): Promise<string> {
  const bucket = await newBucket(world, dice);
  await publish(world, bucket);
  const document = JSON.stringify({ IndexDocument: { Suffix: 'index.html' } });
  await world.call('website-set', { bucket, document });
  await world.call('website-set', { bucket, servePrivateFiles: false });
  return bucket;
}

export async function visit(world: World, bucket: string, path = '/', domain = 'localhost'): Promise<Reply> {
  return send(await world.addressOf('website'), path, { headers: { host: `${bucket}.${domain}` } });
}

export const ruleActions: readonly Action[] = [
  {
    name: 'lifecycle set',
    operations: ['lifecycle-set'],
    async plan(world, dice) {
      const bucket = await bucketWithRule(world, dice);
      return {
        command: words`lifecycle set tank ${bucket} logs --prefix logs/ --expire ${PAST}`,
        sets: { [`lifecycle/${bucket}/logs`]: { Status: 'Enabled' } },
        check: () => claimExpiry(world, bucket, ['tmp', 'logs']),
      };
    },
  },
  {
    name: 'lifecycle: change a rule',
    operations: ['lifecycle-set'],
    async plan(world, dice) {
      const bucket = await bucketWithRule(world, dice);
      return {
        command: words`lifecycle ${dice.pick(['set', 'change'])} tank ${bucket} tmp --expire 2021-01-01`,
        sets: { [`lifecycle/${bucket}/tmp/Expiration/Date`]: '2021-01-01T00:00:00.000Z' },
        check: () => claimExpiry(world, bucket, ['tmp']),
      };
    },
  },
  {
    name: 'lifecycle set with a further prefix first',
    operations: ['lifecycle-set'],
    async plan(world, dice) {
      const bucket = await bucketWithRule(world, dice);
      return {
        command: words`lifecycle set tank ${bucket} tmp --prefix logs/ --prefix tmp/ --expire ${PAST}`,
        sets: { [`lifecycle/${bucket}/tmp-logs/`]: { Status: 'Enabled' } },
        hasSeveralSteps: true,
        check: () => claimExpiry(world, bucket, ['tmp', 'logs']),
      };
    },
  },
  {
    name: 'lifecycle remove',
    operations: ['lifecycle-set'],
    async plan(world, dice) {
      const bucket = await bucketWithRule(world, dice);
      await addRule(world, bucket, 'logs');
      return {
        command: words`lifecycle remove tank ${bucket} tmp`,
        sets: { [`lifecycle/${bucket}/tmp`]: undefined },
        check: () => claimExpiry(world, bucket, ['logs']),
      };
    },
  },
  {
    name: 'lifecycle run',
    operations: ['lifecycle-step', 'lifecycle-run'],
    async plan(world, dice) {
      const bucket = await bucketWithRule(world, dice);
      await world.put(`${bucket}/tmp/a`, 'a');
      return {
        command: words`lifecycle run tank ${bucket}`,
        async check() {
          claim('the expired object is left', await world.canGet(ADMIN, `${bucket}/tmp/a`), false);
          claim('the other object is left', await world.canGet(ADMIN, `${bucket}/index.html`));
        },
      };
    },
  },
  {
    name: 'lifecycle confirm',
    operations: ['lifecycle-confirm'],
    async plan(world, dice) {
      const bucket = await bucketWithRule(world, dice);
      const name = world.fresh('snapshot');
      await world.call('snapshot-create', { name });
      await world.call('lifecycle-set', { bucket });
      await world.call('snapshot-rollback', { name, path: [bucket] });
      const { held } = await world.call('lifecycle-show', { bucket });
      claim('a rollback holds the rules that it brings back', held);
      return {
        command: words`lifecycle confirm tank ${bucket}`,
        sets: { [`lifecycle/${bucket}/held`]: undefined },
        check: () => claimExpiry(world, bucket, ['tmp']),
      };
    },
  },
  {
    name: 'website set',
    operations: ['website-set'],
    async plan(world, dice) {
      const bucket = await newWebsite(world, dice);
      await world.put(`${bucket}/sorry.html`, 'sorry');
      return {
        command: words`website set tank ${bucket} --error sorry.html`,
        sets: { [`site/${bucket}/ErrorDocument/Key`]: 'sorry.html' },
        async check() {
          const { body } = await visit(world, bucket, '/missing');
          claim('the page for a missing key', String(body), 'sorry');
        },
      };
    },
  },
  {
    name: 'website remove',
    operations: ['website-set'],
    async plan(world, dice) {
      const bucket = await newWebsite(world, dice);
      const tryToVisit = async () => isServed(await visit(world, bucket));
      return {
        command: words`website remove tank ${bucket}`,
        sets: { [`site/${bucket}`]: undefined },
        revokes: [await world.readers.add(`a visitor of ${bucket}`, true, tryToVisit)],
      };
    },
  },
];
