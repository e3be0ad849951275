/** Tests that `ostraka apply` reaches all partitions of an encrypted cluster. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { EncryptedCluster, NAME } from '../../support/cluster/encrypted-cluster.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';

const CONFIG = `
users:
  ann:
    quota: { bytes: 1G }
    keys: { ann-key: { secret-file: secret } }
buckets:
  first: &bucket { owner: ann, versioning: true, quota: { bytes: 1M }, lifecycle: { old: { expire: 9d } } }
  second: *bucket
snapshots: { daily: 3 }
settings: { scrub-interval: 9d }
`;

t.test('a file that one node has applied holds on the other', { skip: lacksEtcd() }, async (t) => {
  const cluster = await EncryptedCluster.start(t);
  const file = join(t.testdir({ config: CONFIG, secret: 'dummy-secret' }), 'config');
  await cluster.json('one', 'snapshot', 'schedule', `${NAME}.0`, '--daily', '3');
  t.match(await cluster.json('one', 'apply', NAME, file), { changes: { length: 13 } });
  t.match(await cluster.json('two', 'apply', NAME, file), { changes: { length: 0 } });
  t.match(await cluster.json('two', 'snapshot', 'schedule', `${NAME}.1`), { daily: 3 });
  t.match(await cluster.json('two', 'settings', `${NAME}.1`), { 'scrub-interval': '9d' });
  const s3 = cluster.client('two', { accessKeyId: 'ann-key', secretAccessKey: 'dummy-secret' });
  for (const Bucket of ['first', 'second']) {
    t.match(await s3.putObject({ Bucket, Key: 'a', Body: 'a' }), { VersionId: String });
  }

  await cluster.json('one', 'settings', `${NAME}.1`, 'scrub-interval=3d');
  t.match(await cluster.json('two', 'apply', NAME, file), { changes: { length: 1, 0: { state: 'drifted' } } });
  const { text } = await cluster.json<{ text: string }>('two', 'config', 'export', NAME);
  await writeFile(`${file}.exported`, text);
  t.match(await cluster.json('one', 'apply', NAME, `${file}.exported`, '--dry-run'), {
    changes: { length: 0 },
  });

  await writeFile(`${file}.one`, 'name: one\nsettings: { compression: zstd }');
  t.match(await cluster.json('two', 'apply', `${NAME}.1`, `${file}.one`), { changes: { length: 1 } });
  t.match(await cluster.json('one', 'settings', `${NAME}.1`), { compression: /zstd/ });
  t.match(await cluster.json('one', 'settings', `${NAME}.0`), { compression: 'off' });

  await writeFile(file, `${CONFIG.replace('  second:', '  third: {}\n  fourth: {}\n  second:')}`);
  await cluster.json('one', 'apply', NAME, file);
  await writeFile(file, 'buckets: { first: {} }');
  t.match(await cluster.json('two', 'apply', NAME, file, '--prune'), {
    kept: { length: 1, 0: { subject: 'bucket "second"' } },
    failed: { length: 0 },
  });
  t.match(await cluster.json('one', 'bucket', 'list', NAME), { length: 2, 0: { owner: null }, 1: { owner: null } });
  t.match(await cluster.json('one', 'snapshot', 'schedule', `${NAME}.1`), { daily: 0 });
  await t.rejects(s3.putObject({ Bucket: 'first', Key: 'a', Body: 'a' }), { name: 'InvalidAccessKeyId' });
});
