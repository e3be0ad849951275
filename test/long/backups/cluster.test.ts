/** Uses a cluster as the source and as the receiver of backups, while its leader changes. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import type { CopiesReport } from '../../../src/copies/backup/common/backup-report.js';
import { environmentIn, killAllIn } from '../../data/disk/s3/test-store.js';
import { TestSshd } from '../../copies/backup/ssh/sshd.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, FIRST, loopbackCluster, type LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { exists, TestPool, until } from '../../support/pool.js';
import { describeTree, differences, randomFile } from '../../support/tree.js';
import { copiesOf, isClean, reaches, skip, snapshotsOf } from './rig.js';

const FILE_BYTES = 32 * MiB;

void t.test('a cluster sends and receives', { skip: skip || lacksEtcd() }, async (t) => {
  const vault = await TestPool.create(t, { name: 'tank', disks: 3 });
  const vaultSshd = await TestSshd.start(t, vault.env);
  // The nodes inherit this process's PATH.
  vaultSshd.admit(process.env);
  const { nodes } = await loopbackCluster(t, 2);
  const [a, b] = nodes as [LoopbackNode, LoopbackNode];
  await a.lead();
  for (const node of nodes) await node.json('mount', CLUSTER, node.mountpoint);

  await t.test('a receiver whose leader moves during the transfer', async (t) => {
    (await TestSshd.start(t, environmentIn(b.folder))).admit(vault.env);
    await vault.mount();
    await randomFile(vault.at('own', 'large'), FILE_BYTES);
    const add = [
      'backup',
      'add',
      'tank',
      'near',
      '--replace',
      '--path',
      'own',
      '--to',
      `ssh://${TestSshd.HOST}/${CLUSTER}/received`,
    ];
    await vault.ostraka([...add, '--limit', '2M']);
    const running = vault.ostraka(['backup', 'run', 'tank', 'near'], { mayFail: true });
    const isFar = async (): Promise<boolean> =>
      ((await copiesOf(vault)).backups[0]?.running?.done_bytes ?? 0) > 12 * MiB;
    t.ok(await reaches(running, isFar), 'the session reaches the leader through another node');
    await b.lead();
    t.comment((await running).stderr);
    await vault.ostraka(add);
    const { sent_bytes: sent } = (await vault.json(['backup', 'run', 'tank', 'near'])) as { sent_bytes: number };
    t.ok(sent < FILE_BYTES - 4 * MiB, `the next run sends only ${sent} bytes`);
    const wanted = await describeTree(vault.at('own'));
    for (const { mountpoint } of nodes) {
      t.same(differences(wanted, await describeTree(join(mountpoint, 'received'))), []);
    }
    await t.rejects(writeFile(join(b.mountpoint, 'received', 'new'), ''), { code: 'EROFS' });
    await randomFile(vault.at('own', 'large'), 1000);
    await vault.json(['backup', 'run', 'tank', 'near']);
    const changed = await describeTree(vault.at('own'));
    for (const { mountpoint } of nodes) {
      t.same(differences(changed, await describeTree(join(mountpoint, 'received'))), []);
    }
  });

  await t.test('the schedule of a source follows a failover', async (t) => {
    await randomFile(join(b.mountpoint, 'sent', 'large'), FILE_BYTES);
    const to = `ssh://${TestSshd.HOST}/tank/copy`;
    await a.json('backup', 'add', FIRST, 'vault', '--path', 'sent', '--to', to, '--every', '1m', '--limit', '2M');
    const before = (await vault.status()).used_bytes;
    await until('a part has arrived', async () => (await vault.status()).used_bytes >= before + 8 * MiB, 120_000, 200);
    await killAllIn(b.folder);
    t.notOk(await exists(vault.at('copy', 'large')));
    await a.leads();
    await until('the new leader has completed the copy', () => exists(vault.at('copy', 'large')), 300_000);
    await writeFile(join(a.mountpoint, 'sent', 'later'), 'later');
    await a.json('backup', 'run', FIRST, 'vault');
    t.same(differences(await describeTree(join(a.mountpoint, 'sent')), await describeTree(vault.at('copy'))), []);
    t.match(await a.json<CopiesReport>('backup', 'list', FIRST), {
      backups: [{ last_failure: null, last_good: { is_full: false } }],
    });
    await a.json('backup', 'remove', FIRST, 'vault');
    t.notMatch(
      JSON.stringify(await a.json('snapshot', 'list', FIRST)),
      /backup-vault|receiving/,
      'no snapshot is left behind',
    );
  });

  await t.test("a restore by address joins the partitions of a cluster's mirror", async (t) => {
    const address = `ssh://${TestSshd.HOST}/tank/whole`;
    await a.json('backup', 'add', CLUSTER, 'whole', '--to', address);
    await a.json('backup', 'run', FIRST, 'whole');
    await a.json('backup', 'restore', CLUSTER, '--from', address, '--path', 'sent/later', '--into', 'back');
    t.ok(await exists(join(a.mountpoint, 'back', 'later')));

    const usedBytes = async (): Promise<number> => (await a.json<{ used_bytes: number }>('status', FIRST)).used_bytes;
    const before = await usedBytes();
    const slowly = ['--from', address, '--path', 'sent', '--into', 'resumed', '--limit', '1M'];
    const restoring = a.ostraka(['backup', 'restore', CLUSTER, ...slowly], true);
    t.ok(await reaches(restoring, async () => (await usedBytes()) >= before + MiB), 'the restore has begun');
    await vaultSshd.killSessions();
    t.match(await restoring, { code: 0 }, 'it connects again');
    const wanted = await describeTree(join(a.mountpoint, 'sent'));
    t.same(differences(wanted, await describeTree(join(a.mountpoint, 'resumed'))), []);
  });
  t.match(await a.ostraka(['check', FIRST], true), { code: 0 });
  t.notMatch((await snapshotsOf(vault)).join(), /receiving/);
  await isClean(t, vault);
});
