/** What happens to the cluster while the operator's requests run. Each event ends with three hosts that work. */
import assert from 'node:assert/strict';
import { rename } from 'node:fs/promises';
import { join } from 'node:path';
import { MiB } from '../../../src/base/limits.js';
import type { Dice } from '../dice.js';
import { type ClusterWorld, MACHINES, PARTITIONS } from './world.js';

/** It calls `meanwhile` once, which sends the requests. */
type Event = (world: ClusterWorld, dice: Dice, meanwhile: () => Promise<void>) => Promise<unknown>;

/** Takes a host away, sends the requests before or after the cluster has noticed, and returns the host. */
async function lose(
  world: ClusterWorld,
  dice: Dice,
  meanwhile: () => Promise<void>,
  strike: (host: string) => Promise<void>,
): Promise<string> {
  const host = dice.pick(world.cluster.hosts);
  const isSudden = dice.oneIn(2);
  world.cluster.drop(host);
  world.away = host;
  await strike(host);
  if (isSudden) await meanwhile();
  await world.noticed(new RegExp(`"${host}".* offline`));
  if (!isSudden) await meanwhile();
  return host;
}

/** Requests must succeed during these. */
export const HARMLESS = ['nothing happens', 'a bucket moves'];

export const EVENTS: Readonly<Record<string, Event>> = {
  'nothing happens': (_world, _dice, meanwhile) => meanwhile(),
  async 'a bucket moves'(world, dice, meanwhile) {
    const to = dice.pick(PARTITIONS);
    const splits = !dice.oneIn(3);
    const move = async (): Promise<void> => {
      await world.run(`bucket move big roaming --to ${to}`);
      if (splits) await world.run(`bucket split big roaming --at m --to ${1 - to}`);
    };
    await Promise.all([move(), meanwhile()]);
  },
  async 'a host is killed'(world, dice, meanwhile) {
    await world.cluster.start(await lose(world, dice, meanwhile, (host) => world.machines.cutPower(host)));
  },
  async 'a host is cut off'(world, dice, meanwhile) {
    const { machines, cluster } = world;
    const host = await lose(world, dice, meanwhile, (each) => machines.network.cutOff(machines.place(each)));
    assert.notEqual((await cluster.run(host, 'status big --check', true)).code, 0, 'the host itself knows it');
    await machines.network.reconnect(machines.place(host));
    cluster.hosts.push(host);
  },
  async 'a host is filled'(world, dice, meanwhile) {
    const { machines, cluster } = world;
    const host = dice.pick(cluster.hosts);
    await machines.fill(host, dice.between(0, 30) * MiB);
    const { history } = cluster;
    const paths: string[] = [];
    let isAccepted = true;
    while (isAccepted) {
      assert(paths.length < 100, 'the cluster takes more than its disks hold');
      paths.push(`one/filler-${paths.length}`);
      isAccepted = (await history.write(cluster.client(), paths.at(-1) ?? '', history.newValue(2 * MiB))) !== undefined;
    }
    await world.noticed(/full|space/, 'OstrakaClusterSpaceLow');
    await meanwhile();
    await machines.unfill(host);
    for (const path of paths) await history.insist(() => history.write(cluster.client(), path, null));
  },
  async "a host's disk is unplugged"(world, dice, meanwhile) {
    const host = dice.pick(world.cluster.hosts);
    const disk = join(world.machines.folder(host), 'mnt/a');
    await rename(disk, `${disk}-away`);
    await world.noticed(new RegExp(`Host "${host}"`), 'OstrakaHostDiskOffline');
    await meanwhile();
    await rename(`${disk}-away`, disk);
  },
  async 'a host is replaced'(world, dice, meanwhile) {
    const old = await lose(
      world,
      dice,
      async () => undefined,
      (host) => world.machines.destroy(host),
    );
    const host = dice.pick([old, world.spare]);
    const sending = meanwhile();
    await world.cluster.join(host, `--replace ${old}`).finally(() => sending);
    await world.watch(host);
  },
  async 'a host is reinstalled'(world, dice, meanwhile) {
    const host = await lose(world, dice, meanwhile, (each) => world.machines.reinstall(each));
    if (dice.oneIn(2)) await world.machines.renumber(host, 10 * dice.between(1, 20) + MACHINES.indexOf(host));
    await world.cluster.join(host);
    await world.watch(host);
  },
  async 'a host is retired'(world, dice, meanwhile) {
    const { cluster, spare } = world;
    const old = dice.pick(cluster.hosts);
    await cluster.join(spare);
    await world.watch(spare);
    cluster.drop(old);
    await Promise.all([world.run(`cluster retire big --host ${old}`), meanwhile()]);
    await world.machines.destroy(old);
  },
};
