/** Tests what `ostraka server` sets up before it is ready, and what its next start keeps. */
import { HeadBucketCommand } from '@aws-sdk/client-s3';
import { once } from 'node:events';
import { mkdir, readdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { connect, createServer, type AddressInfo } from 'node:net';
import { join } from 'node:path';
import t from 'tap';
import { parse, parseAllDocuments } from 'yaml';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { packageRoot } from '../../../src/base/package-root.js';
import { certificate } from '../../base/net/rig.js';
import { codeBlocks } from '../../support/code-blocks.js';
import { until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { ROOT, TestServer } from './rig.js';

interface Container {
  readonly args: string[];
  readonly env: { name: string; value: string }[];
  readonly readinessProbe: { tcpSocket?: { port: number } };
}
type Manifest = [
  { data: { 'ostraka.yaml': string } },
  unknown,
  { spec: { template: { spec: { containers: [Container] } } } },
];

/** Other tests do not use this address, so the port stays free after its release. */
async function takePort(): Promise<{ listen: string; release: () => void }> {
  const holder = createServer().listen(0, '127.0.0.77').unref();
  await once(holder, 'listening');
  return { listen: `127.0.0.77:${(holder.address() as AddressInfo).port}`, release: () => holder.close() };
}

/** Probes as the kubelet does for `tcpSocket`. */
async function acceptsConnection({ hostname, port }: URL): Promise<boolean> {
  const socket = connect(Number(port), hostname);
  const isAccepted = await once(socket, 'connect').then(
    () => true,
    () => false,
  );
  socket.destroy();
  return isAccepted;
}

t.test('every volume of compose.yaml gets a label for SELinux', async (t) => {
  const text = await readFile(join(packageRoot, 'compose.yaml'), 'utf8');
  const { services } = parse(text) as { services: { ostraka: { volumes: string[] } } };
  for (const volume of services.ostraka.volumes) t.match(volume, /[:,]z$/);
});

t.test('the server of the Kubernetes guide is ready only with its keys and buckets', async (t) => {
  const server = await TestServer.create(t, { disks: 1 });
  const pod = join(server.place.root, 'pod');
  const [text = ''] = await codeBlocks('docs/start/kubernetes.md', 'The manifest', 'yaml');
  const documents = parseAllDocuments(text.replace(/ \/(config\/|secrets\/|(?=data\d))/g, ` ${pod}/`));
  const [{ data }, , { spec }] = documents.map((document) => document.toJS() as unknown) as Manifest;
  const [{ args, env, readinessProbe }] = spec.template.spec.containers;
  await mkdir(pod);
  await writeFile(join(pod, 'ostraka.yaml'), data['ostraka.yaml']);
  await writeFile(join(pod, 'root-password'), ROOT.secretAccessKey);
  const { listen, release } = await takePort();
  release();
  for (const { name, value } of env) server.env[name] = value;
  Object.assign(server.env, { OSTRAKA_ROOT_PASSWORD: '', OSTRAKA_LISTEN: listen });
  server.endpoint = `http://${listen}`;
  t.same(readinessProbe, { tcpSocket: { port: 9000 } }, 'the probe does not depend on the scheme');
  const isReady = (): Promise<boolean> => acceptsConnection(new URL(server.endpoint));

  t.match(await server.ostraka(args), { code: 2, stderr: /ostraka.yaml:5: secret-file: .*does not exist/ });
  t.notOk((await readdir(pod)).includes('data1'), 'a mistake leaves no pool');
  const shop = { accessKeyId: 'shop-key', secretAccessKey: '' };
  for (const secret of ['dummy-first', 'dummy-second']) {
    shop.secretAccessKey = secret;
    await writeFile(join(pod, 'shop-secret'), secret);
    server.spawn([...args.slice(1), '--bucket', secret]);
    await until('the probe succeeds', isReady, 120_000, 5);
    const upload = server.put('key', 'content', shop);
    const head = server.s3((client) => client.send(new HeadBucketCommand({ Bucket: secret })));
    await t.resolves(Promise.all([upload, head]));
    t.equal(await server.stop(), 0);
  }

  await server.json('key', 'delete', 'main', 'shop-key');
  await server.replaceMachine();
  await server.start(args.slice(1));
  await t.rejects(server.get('key', shop), { name: 'InvalidAccessKeyId' });
  t.match(server.stderr, /key "shop-key".*revoked/);
  await server.ostraka(['restart', 'main']);
  await t.resolves(until('the next daemon opens the ports by itself', isReady, 120_000));
  await server.stop();

  const [patch = ''] = await codeBlocks('docs/start/kubernetes.md', 'HTTPS', 'yaml');
  const forHttps = parse(patch.replaceAll(' /tls/', ` ${pod}/`)) as Pick<Container, 'env'>;
  const { cert, key } = await certificate(pod, 'made');
  await writeFile(join(pod, 'tls.crt'), cert);
  await writeFile(join(pod, 'tls.key'), key);
  for (const { name, value } of forHttps.env) server.env[name] = value;
  await server.start(args.slice(1));
  t.match(server.endpoint, /^https:/);
  t.ok(await isReady(), 'the same probe succeeds with HTTPS');
});

t.test('HTTPS and the address outlast changes, failures and new machines', async (t) => {
  const server = await TestServer.create(t, { disks: 1 });
  const { disks, root } = server.place;
  const { file, keyFile } = await certificate(root, 'cert');
  const taken = await takePort();
  t.teardown(taken.release);
  await server.start([...disks, '--listen', '127.0.0.2:0', '--cert', file, '--key', keyFile, '--block-public-access']);
  t.match(await server.json('s3', 'enable', 'main', '--compat', 'minio'), { endpoint: 'https://127.0.0.2:' });
  await server.json('console', 'enable', 'main', '--domain', 'files.test');
  await server.json('console', 'token', 'main');
  t.match(await server.ostraka(['s3', 'set', 'main', '--plain-http', '--listen', taken.listen]), { code: 1 });
  const s3 = { endpoint: 'https://', compat: 'minio', block_public_access: true };
  t.match(await server.json('status', 'main'), { s3 });

  await server.replaceMachine();
  await server.start(disks, { MINIO_BROWSER: 'off', MINIO_KMS_AUTO_ENCRYPTION: 'on' });
  const status = await server.json<StatusReport>('status', 'main');
  t.match(status.s3, s3);
  t.equal(status.console, null);
  t.match(server.stderr, 'MINIO_KMS_AUTO_ENCRYPTION is ignored');
  t.match(await server.json('console', 'enable', 'main', '--listen', '127.0.0.1:0', '--domain', 'files.test'), {
    url: 'https://',
  });
  await server.json('s3', 'disable', 'main');
  await server.stop();
  t.match(await server.ostraka(['server', ...disks, '--listen', taken.listen, '--plain-http']), {
    code: 1,
    stderr: /--listen or --console/,
  });
  await server.start();
  t.match(await server.json('status', 'main'), {
    s3,
    console: { url: 'https://', domains: ['files.test'], metrics_token: false },
  });

  await server.replaceMachine();
  await server.json('import', '--disk', ...disks);
  t.match(await server.ostraka(['s3', 'enable', 'main', '--region', 'moon']), { code: 0, stderr: /only this machine/ });
  await server.start([...disks, '--signature-v2']);
  t.match(server.stderr, 'changed these stored settings of S3: signature_v2');
  t.match(await server.json('status', 'main'), { s3: { ...s3, region: 'moon' } });
});

t.test('a start does not revive the root key', async (t) => {
  const server = await TestServer.create(t, { disks: 1 });
  const words = [...server.place.disks, '--bucket', 'data'];
  for (const revocation of [
    'key disable main admin',
    'key rotate main admin --grace 0',
    'key delete main admin',
    'user disable main root',
  ]) {
    const root = { ...ROOT, secretAccessKey: `dummy ${revocation}` };
    server.env.OSTRAKA_ROOT_PASSWORD = root.secretAccessKey;
    await server.start(words);
    await t.resolves(server.put('key', 'content', root), 'a new password makes a new key');
    await server.json(...revocation.split(' '));
    await server.replaceMachine();
    await server.start(words);
    await t.rejects(server.get('key', root), { name: 'InvalidAccessKeyId' }, revocation);
    t.match(server.stderr, 'still signs in to the console');
    await server.stop();
  }

  const first = { ...ROOT, secretAccessKey: 'dummy key disable main admin' };
  await server.json('user', 'enable', 'main', 'root');
  await server.start(words, { OSTRAKA_ROOT_PASSWORD: first.secretAccessKey });
  await t.rejects(server.get('key', first), { name: 'InvalidAccessKeyId' }, 'nor does the return to an old password');
});

t.test('a key makes an encrypted pool, and no second pool starts inside its disk', async (t) => {
  const server = await TestServer.create(t, { disks: 1 });
  const [disk = ''] = server.place.disks;
  const key = join(server.place.root, 'pool.key');
  await writeFile(key, '\ufeff\r\n', { mode: 0o600 });
  t.match(await server.ostraka(['server', disk, '--key-file', key]), { code: 2 });
  t.same(await readdir(disk), []);

  await writeFile(key, 'a dummy passphrase\n');
  await server.start([disk, '--key-file', key, '--bucket', 'data']);
  await server.put('marker-name', 'marker-content');
  t.match(await server.json('encryption', 'replace-recovery-key', 'main', '--key-file', key), { recovery_key: String });
  await server.replaceMachine();
  t.equal((await run('grep', ['-rl', 'marker-', disk], { mayFail: true })).stdout, '');

  await symlink(disk, `${disk}-link`);
  for (const inside of [`${disk}/d{1...3}`, `${disk}-link/d1`]) {
    t.match(await server.ostraka(['server', inside]), { code: 4, stderr: /lies inside/ });
  }
  t.notOk((await readdir(disk)).includes('d1'));
  await server.start([disk], { OSTRAKA_KEY_FILE: key });
  t.equal(await server.get('marker-name'), 'marker-content');
});
