/** Kills the process of a node's mount while programs use it. The kernel must be able to resend requests. */
import { mkdir, open, readdir, readFile, rename, writeFile } from 'node:fs/promises';
import { release } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { MiB } from '../../../src/base/limits.js';
import { pattern } from '../../engine/namespace/fixture.js';
import { cannotRun } from '../../posix/targets.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, FIRST, loopbackCluster } from '../../support/cluster/loopback-cluster.js';
import { pidsOf } from '../../support/janitor.js';
import { until } from '../../support/pool.js';
import { kill } from '../../support/run.js';

const [major = 0, minor = 0] = release().split('.').map(Number);
const lacksResend = 100 * major + minor < 609 && 'a mount survives a crash only on Linux 6.9 or later';
const skip = lacksResend || lacksEtcd() || (await cannotRun());
const KILLS = 4;

async function findMountProcess(folder: string): Promise<number | undefined> {
  for (const pid of await pidsOf([folder])) {
    const commandLine = await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '');
    if (commandLine.startsWith('ostraka mount')) return pid;
  }
  return undefined;
}

void t.test(
  'programs do not notice that the process of their mount was killed',
  { skip, timeout: 900_000 },
  async (t) => {
    const { nodes } = await loopbackCluster(t, 1);
    const node = must(nodes[0], 'it has a node');
    const at = (name: string): string => join(node.mountpoint, name);
    await node.json('mount', CLUSTER, node.mountpoint);
    await writeFile(at('kept'), 'kept');
    await node.ostraka(['snapshot', 'create', FIRST, 'before']);
    const readers = await Promise.all(['kept', '.ostraka/snapshots/before/kept'].map((name) => open(at(name))));
    const log = await open(at('log'), 'a');
    const large = await open(at('large'), 'w');
    const block = pattern(MiB, 1);

    const done = { lines: 0, blocks: 0, directories: 0 };
    let isStopped = false;
    const repeat = async (kind: keyof typeof done, step: (count: number) => Promise<unknown>): Promise<void> => {
      for (; !isStopped; done[kind]++) await step(done[kind]);
    };
    const working = Promise.all([
      repeat('lines', (count) => log.write(`line ${count}\n`)),
      repeat('blocks', (count) => large.write(block, 0, MiB, (count % 20) * MiB)),
      repeat('directories', (count) => mkdir(at('new')).then(() => rename(at('new'), at(`directory ${count}`)))),
    ]);
    const kills = async (): Promise<void> => {
      for (let round = 0; round <= KILLS; round++) {
        const before = { ...done };
        const hasGoneOn = (): boolean => done.directories > before.directories + 20 && done.blocks > before.blocks + 20;
        await until('the programs go on', async () => hasGoneOn(), 200_000);
        if (round < KILLS) kill(must(await findMountProcess(node.folder), 'it is mounted'), 'SIGKILL');
      }
    };
    await Promise.race([working, kills()]).finally(() => (isStopped = true));
    await working;
    await Promise.all([log.close(), large.close()]);

    const lines = Array.from({ length: done.lines }, (_, count) => `line ${count}\n`);
    t.ok((await readFile(at('log'), 'utf8')) === lines.join(''), 'each line is there once');
    t.ok((await readFile(at('large'))).equals(Buffer.concat(Array.from({ length: 20 }, () => block))));
    t.equal((await readdir(node.mountpoint)).length, 3 + done.directories);
    for (const reader of readers) t.equal(await reader.readFile('utf8').finally(() => reader.close()), 'kept');
    await node.ostraka(['unmount', CLUSTER]);
    await node.ostraka(['check', FIRST, '--data']);
    const logs = await node.logs();
    t.equal(logs.match(/took over the mount/g)?.length, KILLS);
    t.notMatch(logs, /internal error/);
  },
);
