/** Backs up and restores over a link of 10 Mbit/s, which the kernel shapes in both directions. */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { killAllIn } from '../../data/disk/s3/test-store.js';
import { Network, type NetworkHost } from '../../support/cluster/rig/network.js';
import { leaveNothing } from '../../support/janitor.js';
import { run } from '../../support/run.js';
import { describeTree, differences, randomFile } from '../../support/tree.js';
import { KINDS, Pair, skip, writeMany } from './rig.js';

/** Whole packs share the link, so each takes several times the time-out of a request. */
const FILE_BYTES = 34 * MiB;
const SHAPE = ['root', 'tbf', 'rate', '10mbit', 'burst', '32kb', 'latency', '300ms'];

/** Returns a host behind a slow link, and a function that counts the bytes on that link. */
async function distantHost(t: Test): Promise<NetworkHost & { carriedBytes(): Promise<number> }> {
  const folder = await mkdtemp(join(tmpdir(), 'ostraka-link-'));
  leaveNothing(folder);
  t.teardown(() => killAllIn(folder));
  const host = await (await Network.create()).addHost(1, folder);
  const [command = '', ...prefix] = host.prefix;
  await run(command, [...prefix, 'tc', 'qdisc', 'add', 'dev', 'eth0', ...SHAPE]);
  await run('tc', ['qdisc', 'add', 'dev', host.link, ...SHAPE]);
  const carriedBytes = async (): Promise<number> => {
    const { stdout } = await run(command, [...prefix, 'cat', '/proc/net/dev']);
    const fields = /eth0:(.*)/.exec(stdout)?.[1]?.trim().split(/\s+/) ?? [];
    return Number(fields[0]) + Number(fields[8]);
  };
  return { ...host, carriedBytes };
}

t.jobs = KINDS.length;
for (const kind of KINDS) {
  void t.test(`a link of 10 Mbit/s: ${kind}`, { skip: skip || lacksOwnNetwork }, async (t) => {
    const host = await distantHost(t);
    const pair = await Pair.create(t, kind, {
      sshd: host,
      store: { listen: `${host.address}:9000`, prefix: host.prefix },
    });
    const { source, restorer } = pair;
    await randomFile(source.at('large'), FILE_BYTES);
    await writeMany(source.at('many'), 100, 'text');
    const wanted = await describeTree(source.mountpoint);
    for (const transfer of [() => pair.attempt(), () => pair.restore('again')]) {
      const before = await host.carriedBytes();
      t.match(await transfer(), { code: 0 });
      const carried = (await host.carriedBytes()) - before;
      t.ok(carried > FILE_BYTES && carried < 1.25 * FILE_BYTES, `no time-out has repeated a request: ${carried} bytes`);
    }
    t.same(differences(wanted, await describeTree(restorer.at('again'))), []);
    await pair.leavesNothing(t);
  });
}
