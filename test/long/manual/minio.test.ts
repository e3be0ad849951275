/** Runs the guides to migration and to replication against a real MinIO. */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import t from 'tap';
import { Guide } from '../../support/manual/guide.js';
import { Peer } from '../../bench/s3/servers.js';
import type { Machine } from '../../support/manual/machine.js';
import { until, type Teardown } from '../../support/pool.js';
import { lacksS3Program } from '../../support/s3-programs.js';
import { s3Machine, startWebhook } from './s3-machine.js';

const PASSWORD = 'dummy-password';
const skip = lacksOwnNetwork || lacksS3Program('minio') || lacksS3Program('mc');

/** Starts a MinIO that stands for the manual's `url`. `name` is its alias in mc, and its AWS profile. */
async function startMinio(t: Teardown, machine: Machine, name: string, url: string): Promise<void> {
  const minio = await Peer.create(t);
  await minio.spawnMinio(`${minio.place.root}/disk0`, { MINIO_ROOT_USER: 'minioadmin', MINIO_ROOT_PASSWORD: PASSWORD });
  machine.replace({ [url]: `http://127.0.0.1:${minio.port}` });
  const answers = async (): Promise<boolean> => {
    const script = `mc alias set ${name} ${url} minioadmin ${PASSWORD}; mc admin user list ${name}`;
    const { code } = await machine.shell(script, { mayFail: true });
    return code === 0;
  };
  await until('MinIO answers', answers, 120_000, 1000);
  await machine.shell(`
    mkdir .aws
    printf '%s\\n' '[${name}]' aws_access_key_id=minioadmin aws_secret_access_key=${PASSWORD} >.aws/credentials`);
}

t.test('accounts and buckets move in', { skip }, async (t) => {
  const machine = await s3Machine(t, 'tank');
  await startMinio(t, machine, 'old', 'https://minio.example.com:9000');
  await machine.shell(`
    ostraka s3 enable tank
    install -m 600 <(echo ${PASSWORD}) root-secret.txt
    mc admin user add old alice dummy-secret
    mc admin policy attach old readwrite --user alice
    mc mb --with-versioning old/scans
    head -c 1M /dev/urandom | tee a.pdf b.pdf >c.pdf
    mc cp a.pdf b.pdf c.pdf old/scans/`);
  const guide = await Guide.open(t, 'docs/guides/minio.md', machine);
  await guide.finish();
});

t.test('a bucket gets a webhook and a copy', { skip }, async (t) => {
  const machine = await s3Machine(t);
  await startMinio(t, machine, 'far', 'https://far:9000');
  await startWebhook(t, machine);
  await machine.shell(`
    mc mb --with-versioning far/copy
    install -m 600 <(echo dummy) token
    ostraka bucket create photos site --versioning
    echo picture >/srv/photos/site/a.jpg`);
  const guide = await Guide.open(t, 'docs/guides/notifications.md', machine);
  await guide.run('target list', { eventually: true });
  await guide.finish();
});
