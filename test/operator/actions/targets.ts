/** Targets, notifications and replication. The checks write an object, and wait for it at the target. */
import type { Action } from '../action.js';
import { claim, eventually, outcomeOf } from '../claims.js';
import { words } from '../words.js';
import type { Dice } from '../dice.js';
import { FAR_KEY } from '../world/far-server.js';
import { REFUSED } from '../world/webhooks.js';
import type { World } from '../world/world.js';
import { newBucket, saveAsEditor } from './subjects.js';

async function newHook(world: World, dice: Dice) {
  const bucket = await newBucket(world, dice);
  const target = world.fresh('hook');
  const token = dice.secret();
  const url = world.webhooks.urlOf(target);
  await world.call('target-add', { name: target, kind: 'webhook', url, token, buckets: [bucket], backlog: 5000 });
  return { bucket, target, token };
}

function subscribe(world: World, bucket: string, target: string): Promise<unknown> {
  return world.call('notification-set', { bucket, rule: { id: target, target, events: ['s3:ObjectCreated:*'] } });
}

async function claimEvent(world: World, bucket: string, target: string, token: string): Promise<void> {
  await world.put(`${bucket}/wanted.jpg`, 'news');
  await eventually(
    'the event arrives with its token',
    async () => world.webhooks.count(target, 'wanted.jpg', token) > 0,
  );
}

async function newReplica(world: World, dice: Dice) {
  const far = await world.far();
  const bucket = await newBucket(world, dice);
  const target = await far.newBucket();
  const credentials = { accessKeyId: FAR_KEY.id, secretAccessKey: FAR_KEY.secret };
  await world.call('target-add', { name: target, kind: 's3', url: `s3://${target}?endpoint=${far.url}`, credentials });
  const fetchCopy = () => far.s3(`${target}/index.html`);
  const awaitCopy = () => eventually('the copy arrives', async () => String((await fetchCopy()).body) === 'welcome');
  return { far, bucket, target, fetchCopy, awaitCopy };
}

export const targetActions: readonly Action[] = [
  {
    name: 'target add',
    operations: ['target-add'],
    async plan(world, dice) {
      const bucket = await newBucket(world, dice);
      const target = world.fresh('hook');
      const token = dice.secret();
      const hook = words`--webhook ${world.webhooks.urlOf(target)} --token-file ${await saveAsEditor(world, dice, token)}`;
      return {
        command: words`target add tank ${target} ${hook} --bucket ${bucket} --bucket live`,
        sets: { [`target/${target}`]: { buckets: [bucket, 'live'] } },
        async check() {
          await subscribe(world, bucket, target);
          await claimEvent(world, bucket, target, token);
        },
      };
    },
  },
  {
    name: 'target set',
    operations: ['target-set'],
    async plan(world, dice) {
      const { bucket, target, token } = await newHook(world, dice);
      await subscribe(world, bucket, target);
      return {
        command: words`target set tank ${target} --backlog 7000`,
        sets: { [`target/${target}/backlog_max`]: 7000 },
        check: () => claimEvent(world, bucket, target, token),
      };
    },
  },
  {
    name: 'target add --replace',
    operations: ['target-add'],
    async plan(world, dice) {
      const { bucket, target, token } = await newHook(world, dice);
      await subscribe(world, bucket, target);
      return {
        command: words`target add tank ${target} --replace --webhook ${world.webhooks.urlOf(target)} --backlog 7000`,
        sets: { [`target/${target}/backlog_max`]: 7000 },
        check: () => claimEvent(world, bucket, target, token),
      };
    },
  },
  {
    name: 'target remove',
    operations: ['target-remove'],
    async plan(world, dice) {
      const { target } = await newHook(world, dice);
      return {
        command: words`target remove tank ${target}`,
        sets: { [`target/${target}`]: undefined },
        check: async () =>
          claim('a test event', await outcomeOf(world.call('target-test', { name: target })), 'ENOENT'),
      };
    },
  },
  {
    name: 'target clear',
    operations: ['target-clear'],
    async plan(world, dice) {
      const { bucket, target, token } = await newHook(world, dice);
      await subscribe(world, bucket, target);
      // Events arrive in order, so this one blocks all others until it is discarded.
      await world.put(`${bucket}/${REFUSED}`, 'stuck');
      return { command: words`target clear tank ${target}`, check: () => claimEvent(world, bucket, target, token) };
    },
  },
  {
    name: 'notification add',
    operations: ['notification-set'],
    async plan(world, dice) {
      const { bucket, target, token } = await newHook(world, dice);
      return {
        command: words`notification add tank ${bucket} ${target} --suffix .jpg --event created --event removed`,
        sets: { [`notification/${bucket}/${target}`]: { suffix: '.jpg' } },
        async check() {
          await world.put(`${bucket}/other.txt`, 'other');
          await claimEvent(world, bucket, target, token);
          claim('the events about another suffix', world.webhooks.count(target, 'other.txt'), 0);
        },
      };
    },
  },
  {
    name: 'notification change',
    operations: ['notification-set'],
    async plan(world, dice) {
      const { bucket, target, token } = await newHook(world, dice);
      await subscribe(world, bucket, target);
      return {
        command: words`notification change tank ${bucket} ${target} --prefix want`,
        sets: { [`notification/${bucket}/${target}/prefix`]: 'want' },
        check: () => claimEvent(world, bucket, target, token),
      };
    },
  },
  {
    name: 'replication: change a rule',
    operations: ['replication-set'],
    async plan(world, dice) {
      const { bucket, target, awaitCopy } = await newReplica(world, dice);
      const rule = { id: target, target, prefix: 'index', enabled: false, existing: true, delete_markers: false };
      await world.call('replication-set', { bucket, rule });
      const names = words`tank ${bucket} ${target}`;
      return {
        command: dice.pick([words`replication add ${names}`, words`replication change ${names} --unset disabled`]),
        sets: { [`replication/${bucket}/${target}/enabled`]: true },
        check: awaitCopy,
      };
    },
  },
  {
    name: 'replication add',
    operations: ['replication-set'],
    async plan(world, dice) {
      const { bucket, target, awaitCopy } = await newReplica(world, dice);
      return {
        command: words`replication add tank ${bucket} ${target}`,
        sets: { [`replication/${bucket}/${target}`]: { target } },
        check: awaitCopy,
      };
    },
  },
  {
    name: 'target resync',
    operations: ['target-resync'],
    async plan(world, dice) {
      const { far, bucket, target, fetchCopy, awaitCopy } = await newReplica(world, dice);
      await world.call('replication-set', { bucket, rule: { id: target, target, existing: true } });
      await awaitCopy();
      const { headers } = await fetchCopy();
      const versionId = String(headers['x-amz-version-id']);
      await far.s3(`${target}/index.html`, { method: 'DELETE', query: { versionId } });
      return { command: words`target resync tank ${target} --all`, check: awaitCopy };
    },
  },
];
