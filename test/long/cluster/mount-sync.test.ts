/** Tests what sync and unmount promise on the mount of a cluster (I15, I22). */
import { mkdir, open, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { cannotRun } from '../../posix/targets.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, FIRST, loopbackCluster, type LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { pidsOf } from '../../support/janitor.js';
import { mapFile } from '../../support/mapped-file.js';
import { until } from '../../support/pool.js';
import { kill, run } from '../../support/run.js';

const skip = lacksEtcd() || (await cannotRun());
const LOST = /data written through the mount was lost/;
const at = ({ mountpoint }: LoopbackNode, path: string): string => join(mountpoint, path);

void t.test('a mount on a node that does not lead', { skip, timeout: 900_000 }, async (t) => {
  const { nodes } = await loopbackCluster(t, 2);
  const [a, b] = nodes as [LoopbackNode, LoopbackNode];
  await a.lead();
  for (const node of nodes) await node.json('mount', CLUSTER, node.mountpoint);
  // The other mount shows only what the leader has made durable.
  const saved = (name: string): Promise<string> => readFile(at(a, name), 'utf8');

  await t.test('sync(2) saves open and mapped files', async (t) => {
    await writeFile(at(b, 'mapped'), 'old');
    const mapped = await mapFile(t, at(b, 'mapped'));
    const file = await open(at(b, 'open'), 'w');
    t.teardown(() => file.close());
    await mapped.change('new');
    await file.write('written');
    await run('sync', []);
    t.same([await saved('open'), await saved('mapped')], ['written', 'new']);
    await mapped.end();
  });

  await t.test('"sync" fails once for a write that the leader has refused', async (t) => {
    await writeFile(at(b, 'locked'), 'old');
    const mapped = await mapFile(t, at(b, 'locked'));
    await run('chattr', ['+i', at(a, 'locked')]);
    await mapped.change('new');
    const { code, stderr } = await b.ostraka(['sync', FIRST], true);
    t.not(code, 0);
    t.match(stderr, LOST);
    t.equal(await saved('locked'), 'old');
    await mapped.end();
    await t.resolves(b.ostraka(['sync', FIRST]));
  });

  await t.test('it is mounted again after "umount -f" of a bind mount', async (t) => {
    const bind = join(b.folder, 'bind');
    await mkdir(bind);
    await run('mount', ['--bind', b.mountpoint, bind]);
    await run('umount', ['-i', '-f', bind]);
    await until('the mount works again', () => writeFile(at(b, 'again'), 'again').then(() => true), 200_000);
    t.equal(await saved('again'), 'again');
  });

  await t.test('"sync" reaches a mount whose node is stopped', async (t) => {
    await b.ostraka(['stop', CLUSTER]);
    const mapped = await mapFile(t, at(b, 'mapped'));
    await mapped.change('end');
    await b.ostraka(['sync', FIRST]);
    t.equal(await saved('mapped'), 'end');
    await mapped.end();
  });

  await t.test('"unmount --lazy" fails if no leader takes the last writes', async (t) => {
    await a.ostraka(['unmount', CLUSTER]);
    const mapped = await mapFile(t, at(b, 'mapped'));
    const leaderPids = await pidsOf([a.folder]);
    await mapped.change('bad');
    for (const pid of leaderPids) kill(pid, 'SIGKILL');
    const { code, stderr } = await b.ostraka(['unmount', CLUSTER, '--lazy'], true);
    t.equal(code, 1);
    t.match(stderr, LOST);
  });
});
