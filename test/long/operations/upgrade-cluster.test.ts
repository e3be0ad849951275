/** Upgrades clusters with an ordinary and a split bucket: one of the previous release, and one of release 0.3.0. */
import { readdir, readFile, utimes, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, loopbackCluster, type LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { Writer } from '../../support/cluster/writer.js';
import { mainProgram } from '../../support/pool.js';
import { previousRelease, releasedProgram } from './release.js';

const previous = await previousRelease(t);
const older = await releasedProgram(t, '7e19a934', process.env.OSTRAKA_RELEASE_0_3, ['undici@6.29.1']);
const TIMEOUT_MS = 1_500_000;

async function createCluster(t: Test, program: string) {
  const { store, nodes } = await loopbackCluster(t, 2, ['--lease', '30', '--partitions', '2'], {}, program);
  const first = must(nodes[0], 'it has joined');
  const second = must(nodes[1], 'it has joined');
  await Promise.all([first.lead(0), second.lead(1)]);
  const writer = await Writer.create(t, first, ['whole', 'split']);
  await first.ostraka(['bucket', 'move', CLUSTER, 'whole', '--to', '1']);
  await first.ostraka(['bucket', 'move', CLUSTER, 'split', '--to', '0']);
  await first.ostraka(['bucket', 'split', CLUSTER, 'split', '--at', 'key-3', '--to', '1']);
  return { store, nodes, first, second, writer };
}

async function expectWhole(
  t: Test,
  { store, nodes, first, second, writer }: Awaited<ReturnType<typeof createCluster>>,
) {
  for (const node of nodes) t.same(await writer.missingOn(node), []);
  await second.ostraka(['backup', 'add', CLUSTER, 'far', '--to', store.address('far'), '--unencrypted']);
  t.match(await second.json('backup', 'run', CLUSTER, 'far'), { partitions: { length: 2 }, failed: { length: 0 } });
  t.match(await first.json('check', CLUSTER, '--data'), { partitions: [{ total: 0 }, { total: 0 }] });
  for (const node of nodes) t.notMatch(await node.logs(), /internal error/);
}

t.test(
  'the previous release is upgraded one node at a time, and no acknowledged write is lost',
  { skip: previous.skip || lacksEtcd(), timeout: TIMEOUT_MS },
  async (t) => {
    const cluster = await createCluster(t, previous.program);
    const { nodes, first, second, writer } = cluster;
    const at = ({ mountpoint }: LoopbackNode, path = 'file'): string => join(mountpoint, path);
    const read = (node: LoopbackNode): Promise<string> => readFile(at(node), 'utf8');
    const mount = (node: LoopbackNode): Promise<unknown> => node.json('mount', CLUSTER, node.mountpoint);
    const upgrade = async (node: LoopbackNode): Promise<void> => {
      await writer.progress(20);
      node.program = mainProgram;
      await node.ostraka(['restart', CLUSTER]);
      await node.lead(nodes.indexOf(node));
      await writer.progress(20);
    };
    for (const node of nodes) await mount(node);
    await writeFile(at(first), 'one');

    const expectShared = async (what: string): Promise<void> => {
      for (const writing of nodes) {
        const text = `${what}, from ${writing.name}`;
        await writeFile(at(writing), text);
        await utimes(at(writing), 1, 1);
        for (const reading of nodes) t.equal(await read(reading), text, text);
      }
    };

    // The client's own node goes away too, so some requests fail.
    await writer.during(async () => {
      await upgrade(second);
      await first.lead(0);
      t.equal(await read(second), 'one', 'an old mount outlives the upgrade of its node');
      await second.ostraka(['unmount', CLUSTER]);
      await mount(second);
      await expectShared('an old and a new mount under an old leader');
      await second.lead(0);
      await expectShared('under a new leader');
      await upgrade(first);
      await expectShared("an old mount on the new leader's node");
    });

    await first.ostraka(['unmount', CLUSTER]);
    t.match(await mount(first), { read_only: false });
    await writeFile(at(first), 'upgraded');
    t.equal(await read(second), 'upgraded');
    t.same((await readdir(second.mountpoint)).sort(), ['file', 'split', 'whole']);
    t.same((await readdir(at(second, 'split'))).sort(), (await readdir(at(first, 'split'))).sort());
    for (const node of nodes) await node.ostraka(['unmount', CLUSTER]);
    await expectWhole(t, cluster);
  },
);

t.test(
  'an upgrade that skips a release is refused until all nodes have stopped',
  { skip: older.skip || lacksEtcd(), timeout: TIMEOUT_MS },
  async (t) => {
    const cluster = await createCluster(t, older.program);
    const { first, second, writer } = cluster;
    const refusal = { stderr: /a release before 0\.6\.0.*: node1\b[^]*Stop all nodes/ };
    await writer.during(async () => {
      second.program = mainProgram;
      t.match(await second.ostraka(['restart', CLUSTER], true), refusal);
      await writer.progress(20);
    });
    await t.resolves(second.ostraka(['stop', CLUSTER]), 'the refusal has left the old node running');
    t.match(await second.ostraka(['serve', CLUSTER], true), refusal);

    first.program = mainProgram;
    await first.ostraka(['stop', CLUSTER]);
    for (const node of [first, second]) await node.ostraka(['serve', CLUSTER]);
    await Promise.all([first.lead(0), second.lead(1)]);
    await expectWhole(t, cluster);
  },
);
