/** Alerts and the doctor. The checks send a message, and see who gets it. */
import { LOCAL, RUNNING, type Action } from '../action.js';
import { claim } from '../claims.js';
import { each, words } from '../words.js';
import { ANY } from '../world/settings.js';
import type { World } from '../world/world.js';

async function newReceiver(world: World) {
  const hook = world.fresh('pager');
  const { id } = await world.call('alert-add', {
    type: 'webhook',
    target: world.webhooks.urlOf(hook),
    level: 'critical',
  });
  return { hook, id };
}

const testMessages = (world: World, hook: string): number => world.webhooks.count(hook, '"kind":"test"');

/** Also removes all receivers but one, because a pool takes only a few. */
async function claimAlerts(world: World, counts: Readonly<Record<string, number>>): Promise<void> {
  await world.call('alert-test', {});
  for (const [hook, count] of Object.entries(counts)) {
    claim(`the messages to ${hook}`, testMessages(world, hook), count);
  }
  const { items } = await world.call('alert-list', {});
  for (const { id } of items.slice(1)) await world.call('alert-remove', { id });
}

export const monitoringActions: readonly Action[] = [
  {
    name: 'alert add',
    operations: [],
    routes: LOCAL,
    async plan(world) {
      const first = world.fresh('pager');
      const second = world.fresh('pager');
      return {
        command: words`alert add tank --webhook ${world.webhooks.urlOf(first)} --webhook ${world.webhooks.urlOf(second)}`,
        sets: { 'alert/+': ANY },
        check: () => claimAlerts(world, { [first]: 1, [second]: 1 }),
      };
    },
  },
  {
    name: 'alert set',
    operations: [],
    routes: LOCAL,
    async plan(world) {
      const { hook, id } = await newReceiver(world);
      const moved = world.fresh('pager');
      return {
        command: words`alert set tank ${id} --webhook ${world.webhooks.urlOf(moved)}`,
        sets: { [`alert/${id}/receiver`]: ANY },
        check: () => claimAlerts(world, { [hook]: 0, [moved]: 1 }),
      };
    },
  },
  {
    name: 'API alert-add',
    operations: ['alert-add'],
    routes: ['endpoint'],
    async plan(world) {
      const hook = world.fresh('pager');
      return {
        command: (api) => api.call('alert-add', { type: 'webhook', target: world.webhooks.urlOf(hook) }),
        sets: { 'alert/+': ANY },
        check: () => claimAlerts(world, { [hook]: 1 }),
      };
    },
  },
  {
    name: 'API alert-set',
    operations: ['alert-set'],
    routes: ['endpoint'],
    async plan(world) {
      const { hook, id } = await newReceiver(world);
      return {
        command: (api) => api.call('alert-set', { id, level: 'info' }),
        sets: { [`alert/${id}/level`]: 'info' },
        check: () => claimAlerts(world, { [hook]: 1 }),
      };
    },
  },
  {
    name: 'API alert-remove',
    operations: ['alert-remove'],
    routes: ['endpoint'],
    async plan(world) {
      const kept = await newReceiver(world);
      const { hook, id } = await newReceiver(world);
      return {
        command: (api) => api.call('alert-remove', { id }),
        sets: { [`alert/${id}`]: undefined },
        check: () => claimAlerts(world, { [kept.hook]: 1, [hook]: 0 }),
      };
    },
  },
  {
    name: 'alert test',
    operations: ['alert-test'],
    async plan(world) {
      const { hook, id } = await newReceiver(world);
      return {
        command: words`alert test tank ${id}`,
        check: async () => claim('the message has arrived', testMessages(world, hook) > 0),
      };
    },
  },
  {
    name: 'doctor --dismiss',
    operations: ['doctor-dismiss'],
    routes: RUNNING,
    async plan(world, dice) {
      const pointsIn = async (wanted: string): Promise<string[]> => {
        const { points } = await world.call('doctor', {});
        // A dismissal ends when its cause changes, and a step's fault changes those about the disks.
        return points.filter(({ state, threat }) => state === wanted && threat !== 'disk').map(({ id }) => id);
      };
      const ids = dice.few(await pointsIn('open')).sort();
      return {
        command: words`doctor tank ${each('--dismiss', ids)}`,
        async check() {
          const dismissed = await pointsIn('dismissed');
          claim('the dismissed points', dismissed.sort(), ids);
          for (const id of ids) await world.call('doctor-dismiss', { id, dismissed: false });
        },
      };
    },
  },
];
