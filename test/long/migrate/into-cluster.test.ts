/** Runs the commands of docs/guides/cluster.md that turn a pool on one machine into a cluster. */
import { appendFile, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { S3 } from '@aws-sdk/client-s3';
import t from 'tap';
import type { NewKeyReport } from '../../../src/admin/accounts/reports.js';
import type { BucketReport } from '../../../src/admin/buckets/reports.js';
import { credentialsFile, environmentIn } from '../../data/disk/s3/test-store.js';
import { historiesOf } from '../../copies/migration/support.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';
import { CLUSTER, loopbackCluster, type LoopbackNode } from '../../support/cluster/loopback-cluster.js';
import { shell } from '../../support/place.js';
import { TestPool } from '../../support/pool.js';
import { readSource } from '../../support/sources.js';
import { lacksSshd, TestSshd } from '../../copies/backup/ssh/sshd.js';
import { freePort } from '../../support/ports.js';

process.env.AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED = 'true';

const BUCKETS = ['holidays', 'work'];
const blocks = [...(await readSource('docs/guides/cluster.md')).text.matchAll(/^```sh\n# On (nas|h1)\n([^]*?)^```/gm)];

for (const [way, steps] of Object.entries({ backup: blocks.slice(0, 1), migrate: blocks.slice(1) })) {
  t.test(`a pool becomes a cluster with ${way}`, { skip: lacksEtcd() || lacksSshd, timeout: 900_000 }, async (t) => {
    const [node] = (await loopbackCluster(t, 1, ['--partitions', '2', '--lease', '30'])).nodes as [LoopbackNode];
    await Promise.all([node.leads(0), node.leads(1)]);
    const nas = await TestPool.create(t, { name: 'photos', disks: 3 });
    const sshd = await TestSshd.start(t, environmentIn(node.folder));
    sshd.admit(nas.env);
    const listen = `127.0.0.1:${await freePort()}`;
    await nas.ostraka(['s3', 'enable', 'photos', '--listen', listen]);
    await nas.mount();
    const alice = (await nas.json(['key', 'create', 'photos', 'alice'])) as NewKeyReport;
    const admin = (await nas.json(['key', 'create', 'photos', 'admin', '--admin'])) as NewKeyReport;
    await appendFile(
      credentialsFile,
      `[${way}]\naws_access_key_id=${admin.access_key}\naws_secret_access_key=${admin.secret_key}\n`,
    );
    const client = (endpoint: string, key: NewKeyReport): S3 => {
      const credentials = { accessKeyId: key.access_key, secretAccessKey: key.secret_key };
      const s3 = new S3({ endpoint, credentials, region: 'us-east-1', forcePathStyle: true, defaultsMode: 'legacy' });
      t.teardown(() => s3.destroy());
      return s3;
    };
    const old = client(`http://${listen}`, alice);
    for (const Bucket of BUCKETS) {
      await old.createBucket({ Bucket, ObjectLockEnabledForBucket: true });
      for (const Body of ['older', 'newer']) await old.putObject({ Bucket, Key: 'a/b', Body });
    }
    await writeFile(nas.at('outside'), 'of any bucket');
    const histories = (s3: S3): Promise<unknown> => Promise.all(BUCKETS.map((bucket) => historiesOf(s3, bucket)));
    const wanted = await histories(old);

    const replacements = {
      big: CLUSTER,
      h1: TestSshd.HOST,
      'https://nas:9000': `http://${listen}`,
      'profile nas': `profile ${way}`,
      '/srv/photos': nas.mountpoint,
    };
    for (const [, machine, commands = ''] of steps) {
      const env = machine === 'nas' ? nas.env : environmentIn(node.folder);
      const script = Object.entries(replacements).reduce((all, [from, to]) => all.replaceAll(from, to), commands);
      const path = `${join(sshd.folder, 'server')}:${env.PATH ?? ''}`;
      await shell(`set -e\n${script}`, [], { env: { ...env, NODE_OPTIONS: '', PATH: path }, limitMs: 600_000 });
    }

    t.strictSame(await histories(client(node.endpoint, admin)), wanted);
    await t.resolves(
      client(node.endpoint, alice).putObject({ Bucket: 'holidays', Key: 'new', Body: 'new' }),
      'the owner keeps her key',
    );
    const buckets = await node.json<BucketReport[]>('bucket', 'list', CLUSTER);
    t.same(buckets.map(({ partition }) => partition).sort(), way === 'backup' ? [0, 0] : [0, 1]);
    t.match(
      await node.ostraka(['bucket', 'create', `${CLUSTER}.1`, 'holidays'], true),
      { code: 4 },
      'the name is taken everywhere',
    );
    if (way !== 'backup') return;
    await node.json('mount', CLUSTER, node.mountpoint);
    t.equal(await readFile(join(node.mountpoint, 'outside'), 'utf8'), 'of any bucket');
  });
}
