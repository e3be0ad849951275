/** Three mounts and an S3 client share files while leaders are killed and links are cut. */
import { SESSION_MS } from '../../../src/cluster/files/leader/sessions.js';
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { constants } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { FileLoad, mountpointOf } from '../../support/cluster/files/file-load.js';
import { FileProcess, lacksFileProcess } from '../../support/cluster/files/file-process.js';
import { NAME, FIRST, PORTS, Rig, type Host } from '../../support/cluster/rig/rig.js';
import { pidsOf } from '../../support/janitor.js';
import { until } from '../../support/pool.js';
import { kill, run } from '../../support/run.js';
import { bySoak } from '../../support/tier.js';

const skip = lacksOwnNetwork || lacksEtcd() || (await lacksFileProcess());
/** The operations of each client between two faults. */
const STEP = bySoak(15, 100);
const ROUNDS = bySoak(1, 5);

void t.test('three hosts with a mount each', { skip, timeout: 3_000_000 }, async (t) => {
  const rig = await Rig.start(t);
  const mountPids = new Set<number>();
  const mount = async (host: Host): Promise<void> => {
    const before = await pidsOf([host.folder]);
    await mkdir(mountpointOf(host));
    await rig.ostraka(host, 'mount', NAME, mountpointOf(host));
    t.teardown(async () => void (await run('umount', ['-il', mountpointOf(host)], { mayFail: true })));
    for (const pid of await pidsOf([host.folder])) {
      if (!before.includes(pid)) mountPids.add(pid);
    }
  };
  await Promise.all(rig.hosts.map(mount));

  /** Kills all processes of a host's node, and leaves its mount. */
  const killNode = (host: Host): Promise<void> =>
    until('the node has ended', async () => {
      const pids = (await pidsOf([host.folder])).filter((pid) => !mountPids.has(pid));
      for (const pid of pids) kill(pid, 'SIGKILL');
      return pids.length === 0;
    });

  await t.test('no read is stale, no change is lost or doubled, and no lock has two holders', async (t) => {
    const load = new FileLoad(rig);
    t.teardown(() => load.kill());

    /** A busy machine can draw out a cut until the host loses its locks, which alone excuses an error. */
    const check = (what: string, longCut?: Host): void => {
      const failures = load.failures.splice(0).filter(({ host, code }) => host !== longCut || code !== 'EIO');
      const messages = failures.map(({ host, message }) => `${host.name}: ${message}`);
      t.same(messages, [], `${what}: no call fails`);
      t.same(load.history.violations(), {}, `${what}: the history is correct`);
    };
    const cut = async (what: string, host: Host, openPort?: number): Promise<void> => {
      const startMs = performance.now();
      await rig.network.cutOff(host, openPort);
      await load.progressWithout(host, 10);
      await rig.network.reconnect(host);
      await load.progress(1);
      const outageMs = performance.now() - startMs;
      t.comment(`all clients worked again ${Math.round(outageMs / 1000)} s after the cut`);
      const longCut = outageMs >= SESSION_MS ? host : undefined;
      if (longCut !== undefined) load.reopenFiles(longCut);
      await load.progress(STEP);
      check(what, longCut);
    };

    await load.start();
    await load.progress(2 * STEP);
    check('without a fault');
    for (let round = 0; round < ROUNDS; round++) {
      const killed = await rig.leader();
      await killNode(killed.host);
      await load.progress(STEP);
      await rig.startNode(killed.host);
      check("the leader's node is killed");

      for (const pid of (await rig.leader()).daemons) kill(pid, 'SIGKILL');
      await load.progress(STEP);
      check("the leader's daemon is killed");

      const [follower] = rig.others((await rig.leader()).host) as [Host];
      await cut('another host is cut off', follower);
      await rig.ostraka(follower, 'cluster', 'move', NAME, '--partition', '0', '--to', follower.name);
      await load.progress(STEP);
      check('the leadership is moved');

      await cut('the leader is cut off from all but the stores', (await rig.leader()).host, PORTS.store);
      await cut('the leader is cut off', (await rig.leader()).host);
    }
    await load.finish();
    check('at the end');
    t.comment(JSON.stringify(load.counts));
  });

  await t.test('a host that stays cut off loses its lock, and what it wrote under it', async (t) => {
    const { host: leader } = await rig.leader();
    const [absent] = rig.others(leader) as [Host];
    const holder = new FileProcess(rig.root);
    const successor = new FileProcess(rig.root);
    t.teardown(() => [holder, successor].forEach((process) => process.kill()));
    const flags = constants.O_RDWR | constants.O_CREAT;
    const held = await holder.call('open', join(mountpointOf(absent), 'guarded'), flags);
    const wanted = await successor.call('open', join(mountpointOf(leader), 'guarded'), flags);
    await holder.call('lock', held, 'fcntl');
    await rig.network.cutOff(absent);
    const late = t.rejects(
      holder.call('write', held, 'too late').then(() => holder.call('fsync', held)),
      { code: 'EIO' },
    );
    await successor.call('lock', wanted, 'fcntl');
    await successor.call('write', wanted, 'next');
    await successor.call('fsync', wanted);
    await rig.network.reconnect(absent);
    await late;
    await holder.call('closeAll');
    const again = await holder.call('open', join(mountpointOf(absent), 'guarded'), flags);
    t.equal(await holder.call('read', again), 'next');
    await t.rejects(holder.call('tryLock', again, 'fcntl'), { code: 'EAGAIN' });
  });

  const internalErrors = (await rig.logs()).filter((line) => line.includes('internal error'));
  t.same(internalErrors, []);
  await rig.healthy();
  await rig.ostraka(rig.any(), 'check', FIRST, '--data');
});
