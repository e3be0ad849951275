/** Helps the tests that open what a release has written into the archives in `test/golden`. */
import { lstat, readdir, readFile, readlink, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { GetObjectCommand, PutObjectCommand, type GetObjectCommandInput, type S3Client } from '@aws-sdk/client-s3';
import type { Test } from 'tap';
import { packageRoot } from '../../src/base/package-root.js';
import { BUCKET, type TestStore } from '../data/disk/s3/test-store.js';
import { TestPool } from './pool.js';
import { run } from './run.js';

/**
 * Superblocks and indexes name this address and the profile of a process's first store. A test needs its own network to
 * use it.
 */
export const STORE_ADDRESS = '127.0.0.1:9100';

export const filled = (bytes: number, line: string): Buffer => Buffer.alloc(bytes, `${line}\n`);

export async function extract(archive: string, folder: string): Promise<void> {
  await run('tar', ['-xJf', join(packageRoot, 'test/golden', `${archive}.tar.xz`), '-C', folder]);
}

export async function editDefinition(pool: TestPool, from: RegExp, to: string): Promise<void> {
  const definition = join(pool.root, 'config', `${pool.name}.json`);
  await writeFile(definition, (await readFile(definition, 'utf8')).replace(from, to));
}

/** Unpacks a pool with three local disks that was written under /tmp/golden-KIND. */
export async function unpackPool(t: Test, archive: string): Promise<TestPool> {
  const pool = await TestPool.create(t, { name: 'features', disks: 0, raw: true });
  await extract(archive, pool.root);
  await editDefinition(pool, /\/tmp\/golden-\w+/g, pool.root);
  pool.disks.push(...[1, 2, 3].map((number) => join(pool.root, `disk${number}`)));
  return pool;
}

export function fillStore(store: TestStore, folder: string, prefix = ''): Promise<void> {
  return store.withClient(async (client) => {
    for (const name of await readdir(folder, { recursive: true })) {
      const path = join(folder, name);
      const Key = join(prefix, name);
      if ((await lstat(path)).isFile()) {
        await client.send(new PutObjectCommand({ Bucket: BUCKET, Key, Body: await readFile(path) }));
      }
    }
  });
}

export async function contentOf(client: S3Client, input: GetObjectCommandInput): Promise<Buffer> {
  return Buffer.from((await (await client.send(new GetObjectCommand(input))).Body?.transformToByteArray()) ?? []);
}

/** Checks the links, attributes and locks that the tree of each pool has. */
export async function expectAttributes(t: Test, tree: string, { withLocks = true } = {}): Promise<void> {
  const medium = join(tree, 'docs/medium');
  t.match(await lstat(medium), { mode: 0o100640, uid: 1234, gid: 5678 });
  t.has(await lstat(join(tree, 'large')), { nlink: 2, ino: (await lstat(join(tree, 'docs/link'))).ino });
  t.equal(await readlink(join(tree, 'symlink')), 'docs/medium');
  t.equal((await run('getfattr', ['--only-values', '-n', 'user.note', medium])).stdout, 'kept');
  t.match(
    (await run('getfacl', ['-n', medium, join(tree, 'docs')])).stdout,
    /^user:4321:r--$[^]*^default:group:8765:r-x$/m,
  );
  if (!withLocks) return;
  for (const name of ['tax', 'held', 'immutable']) {
    await t.rejects(rm(join(tree, 'records', name)), { code: 'EPERM' }, name);
  }
}

export async function expectClean(t: Test, pool: TestPool): Promise<void> {
  const { code, stdout } = await pool.ostraka(['check', pool.name, '--data'], { mayFail: true });
  t.equal(code, 0, code === 0 ? 'check finds nothing' : stdout);
}
