/** Tests that `ostraka apply` reaches all partitions of an encrypted cluster. */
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
  t.match(await cluster.json('one', 'apply', NAME, file, '--all'), { changes: { length: 13 } });
  t.match(await cluster.json('two', 'apply', NAME, file, '--all'), { changes: { length: 0 } });
  t.match(await cluster.json('two', 'snapshot', 'schedule', `${NAME}.1`), { daily: 3 });
  t.match(await cluster.json('two', 'settings', `${NAME}.1`), { 'scrub-interval': '9d' });
  const s3 = cluster.client('two', { accessKeyId: 'ann-key', secretAccessKey: 'dummy-secret' });
  for (const Bucket of ['first', 'second']) {
    t.match(await s3.putObject({ Bucket, Key: 'a', Body: 'a' }), { VersionId: String });
  }
});
