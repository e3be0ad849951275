/** A host retires only if the others have room, and its disks are administered from any node. */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import type { DifferenceReport } from '../../../src/admin/snapshots/reports.js';
import { needsChromium, openBrowser, signedIn, visit } from '../../e2e/console/rig.js';
import type { ClusterStatus } from '../../../src/admin/monitoring/api/whole-cluster.js';
import { MiB } from '../../../src/base/limits.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { HostCluster, WAIT_MS } from '../../support/cluster/rig/host-cluster.js';
import { Machines } from '../../support/cluster/rig/machines.js';
import { until } from '../../support/pool.js';

const HOSTS = ['h1', 'h2', 'h3', 'h4'];

t.test('retiring a host', { skip: lacksOwnNetwork || lacksEtcd(), timeout: 3_000_000, bail: true }, async (t) => {
  const machines = await Machines.create(t, HOSTS.length);
  for (const host of HOSTS) await machines.limitDisks(t, host, '256M');
  const cluster = new HostCluster(machines);
  await cluster.setUp(HOSTS);
  const { space } = await cluster.healthy();
  const usableBytes = space?.usable_bytes ?? 0;
  t.ok(usableBytes > 400 * MiB && usableBytes < (4 * 256 * MiB * 2) / 3, `the partitions share ${usableBytes} bytes`);
  const isLeaving = ({ hosts = [] }: ClusterStatus): boolean => hosts.some(({ leaving }) => leaving);
  await machines.fill('h3', 24 * MiB);
  for (let count = 0; count < 3; count++) await cluster.write(`large-${count}`, 8 * MiB);

  await t.test('without room, nothing changes', async (t) => {
    t.match(await cluster.run('h1', 'cluster retire big --host h4', true), { code: 5, stderr: /would be full/ });
    t.equal(isLeaving(await cluster.status()), false);
  });

  await t.test('a retirement that fills the cluster is cancelled', async (t) => {
    t.match(await cluster.run('h1', 'cluster retire big --host h4 --force', true), {
      code: 5,
      stderr: /stays in the cluster/,
    });
    t.equal(isLeaving(await cluster.status()), false);
    await cluster.write('later', 5 * MiB);
    await machines.unfill('h3');
    await cluster.healthy();
  });

  await t.test('the operator cancels that of a voter', async (t) => {
    const retiring = machines.start('h1', 'ostraka cluster retire big --host h2');
    const list = join(machines.folder('h1'), 'config/big.host/hosts.json');
    await until('it has begun', async () => (await readFile(list, 'utf8')).includes('leaving'), WAIT_MS, 20);
    process.kill(-(retiring.pid ?? NaN), 'SIGKILL');
    await cluster.untilStatus('its successor votes', ({ hosts = [] }) => hosts.at(-1)?.etcd !== undefined);
    t.match(await cluster.json('cluster retire big --host h2 --cancel'), { cancelled: true });
    t.match(await cluster.json('cluster retire big --host h2 --cancel'), { cancelled: false });
    await cluster.untilStatus('the spare member has left', ({ hosts = [] }) => hosts.at(-1)?.etcd === undefined);
    await cluster.healthy();
    t.notMatch(JSON.stringify(await cluster.json('disk list big.1')), /draining/);
  });

  await t.test("another node replaces a host's disk", async (t) => {
    t.match((await cluster.run('h1', 'disk replace big@h3 /mnt/a /mnt/b --watch')).stdout, /disk remove big@h3 1/);
    await cluster.run('h2', 'disk remove big@h3 1');
    t.match((await cluster.run('h1', 'audit big')).stdout, /disk.remove.*on.host\W+h3/);
    t.match(await cluster.json('disk list big-store', 'h3'), [{ path: '/mnt/b' }]);
    t.match(await cluster.json('disk list big-store', 'h1'), [{ path: '/mnt/a' }]);
    t.match((await cluster.run('h1', 'disk list big@h9', true)).stderr, /has no host "h9"/);
    t.match((await cluster.run('h1', 'bucket delete big@h3 shards', true)).stderr, /takes only the commands/);
  });

  await t.test("the console shows and changes another host's store", needsChromium, async (t) => {
    await cluster.run('h1', `console enable big --listen ${machines.place('h1').address}:9001`);
    const page = await openBrowser(t);
    const { url } = await cluster.json<{ url: string }>('console login big', 'h1');
    await page.goto(url);
    await signedIn(page);
    await visit(page, '#/disks');
    await page.getByLabel('Shown disks').selectOption('h3');
    await page.getByRole('table', { name: 'Disks' }).getByText('/mnt/b').waitFor();
    await page.evaluate("location.hash = '#/disks?schedule'");
    await page.getByRole('dialog').locator('input').fill('17');
    await page.keyboard.press('Enter');
    await page.getByText('The scrub schedule is saved.').waitFor();
    t.match((await cluster.run('h3', 'settings big-store scrub-interval')).stdout, /17/);
    t.notMatch((await cluster.run('h1', 'settings big scrub-interval')).stdout, /17/);
  });

  await t.test('with room, it ends, and no store keeps shards under its id', async (t) => {
    const prefixOf = async (host: string): Promise<string> => {
      const settings = await readFile(join(machines.folder(host), 'config/big.host/host.json'), 'utf8');
      return `/shards/${(JSON.parse(settings) as { id: string }).id}`;
    };
    const removed = await prefixOf('h4');
    const hasOldShards = async (): Promise<boolean> => {
      const changes = await cluster.json<DifferenceReport[]>('snapshot diff big-store before', 'h1');
      return changes.some(({ type, path }) => type === 'file' && path.startsWith(removed));
    };
    // Release 0.4.0 left such shards when it replaced a host on its own disks.
    await cluster.run('h1', 'snapshot create big-store before');
    await cluster.run('h1', `snapshot restore big-store before ${await prefixOf('h1')} --to ${removed}`);
    t.ok(await hasOldShards());
    await cluster.run('h1', 'cluster retire big --host h4');
    cluster.drop('h4');
    await until('the old shards are freed', async () => !(await hasOldShards()), WAIT_MS, 3000);
    await machines.reinstall('h4');
    t.match((await cluster.join('h4', '', true)).stderr, /holds no data of a present host/);
    await cluster.cutPower('h2');
    t.same(await cluster.losses(), []);
  });
});
