/** A full system disk never leaves a host with a certificate or a revocation list that is cut short. */
import { Buffer } from 'node:buffer';
import { X509Certificate } from 'node:crypto';
import { mkdir, mkdtemp, readFile, rm, statfs, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { systemRandom } from '../../../src/base/async/clock.js';
import { newUuid } from '../../../src/base/data/ids.js';
import { asOperatingError } from '../../../src/base/errors.js';
import { ignoreAbsent } from '../../../src/base/expected-errors.js';
import { DAY_MS } from '../../../src/base/limits.js';
import { hostFiles } from '../../../src/base/user-folders.js';
import { ensureAuthority, ensureCertificate, revokeHosts } from '../../../src/cluster/hosts/machine/certificates.js';
import type { Host } from '../../../src/cluster/hosts/machine/host.js';
import { leaveNothing } from '../../support/janitor.js';
import { run } from '../../support/run.js';

/** Enough for all files that openssl reads and writes. */
const FREE_BLOCKS_MAX = 12;

const asRoot = { skip: process.geteuid?.() !== 0 && 'needs root to mount a small file system' };

/** Returns a host without any files, on a small file system of its own. */
async function createHost(t: Test): Promise<Host> {
  const root = await mkdtemp(join(tmpdir(), 'ostraka-full-system-'));
  leaveNothing(root);
  await run('mount', ['-t', 'tmpfs', '-o', 'size=2m,mode=700', 'none', root]);
  t.teardown(async () => {
    await run('umount', [root]);
    await rm(root, { recursive: true });
  });
  const folders = { config: root, state: root, run: root };
  const files = hostFiles(folders, 'big');
  await mkdir(files.folder);
  const address = { host: '127.0.0.1', bind: '127.0.0.1', port: 0, s3: { host: '127.0.0.1', port: 0 } };
  return { ...address, cluster: 'big', name: 'h1', id: newUuid(systemRandom), secret: '', folders, files };
}

async function leaveFree({ folders }: Host, blocks: number): Promise<void> {
  const filler = join(folders.config, 'filler');
  await rm(filler, { force: true });
  const { bavail, bsize } = await statfs(folders.config);
  await writeFile(filler, Buffer.alloc((bavail - blocks) * bsize));
}

/** Frees one block after another until `write` succeeds. Each failure must name its cause, and keep the file. */
async function retryWithMoreSpace(t: Test, host: Host, path: string, write: () => Promise<unknown>): Promise<void> {
  const before = await readFile(path).catch(ignoreAbsent);
  for (let blocks = 0; blocks <= FREE_BLOCKS_MAX; blocks++) {
    await leaveFree(host, blocks);
    const failure = await write().then(() => undefined, asOperatingError);
    if (failure === undefined) return;
    t.match(failure.message, /no space left on device/i, `the cause is named with ${blocks} free blocks`);
    const after = await readFile(path).catch(ignoreAbsent);
    t.same(after, before, 'and the file is unchanged');
  }
  t.fail('the write succeeds once there is space');
}

async function readCertificate(path: string): Promise<X509Certificate> {
  return new X509Certificate(await readFile(path));
}

async function countRevoked({ files }: Host): Promise<number> {
  const { stdout } = await run('openssl', ['crl', '-inform', 'DER', '-in', files.revoked, '-noout', '-text']);
  return stdout.match(/Serial Number:/g)?.length ?? 0;
}

// The longer list takes several blocks, so a part of it may fit.
for (const count of [0, 150]) {
  t.test(`a list of ${count} revoked hosts`, asRoot, async (t) => {
    const host = await createHost(t);
    await ensureAuthority(host, Date.now());
    await revokeHosts(host, [newUuid(systemRandom)], Date.now());
    const ids = Array.from({ length: count }, () => newUuid(systemRandom));

    await retryWithMoreSpace(t, host, host.files.revoked, () => revokeHosts(host, ids, Date.now()));
    t.equal(await countRevoked(host), count);
  });
}

t.test("the renewal of a host's certificate", asRoot, async (t) => {
  const host = await createHost(t);
  const longAgo = Date.now() - 200 * DAY_MS;
  await ensureAuthority(host, longAgo);
  await ensureCertificate(host, longAgo);

  await retryWithMoreSpace(t, host, host.files.cert, () => ensureCertificate(host, Date.now()));
  const certificate = await readCertificate(host.files.cert);
  t.ok(Date.parse(certificate.validTo) > Date.now() + 300 * DAY_MS);
});

t.test('a new authority', asRoot, async (t) => {
  const host = await createHost(t);

  await retryWithMoreSpace(t, host, host.files.authority, () => ensureAuthority(host, Date.now()));
  const authority = await readCertificate(host.files.authority);
  t.ok(authority.verify(authority.publicKey));
});

t.test('an empty certificate and an empty list are replaced', asRoot, async (t) => {
  const host = await createHost(t);
  await ensureAuthority(host, Date.now());
  await writeFile(host.files.cert, '');
  await writeFile(host.files.revoked, '');

  t.equal(await ensureCertificate(host, Date.now()), true);
  await revokeHosts(host, [newUuid(systemRandom)], Date.now());
  t.equal(await countRevoked(host), 1);
});
