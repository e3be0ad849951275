/**
 * s3fs-fuse mounts a bucket. A tree that is copied into it must come back after a remount, and appear in the pool's own
 * mount.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFile, chmod, mkdir, open, readdir, readFile, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { lacking } from '../../support/place.js';
import { until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';
import { randomFile, sha256 } from '../../support/tree.js';

/** Makes the changes that s3fs turns into copies, of objects and of parts. */
async function edit(tree: string): Promise<void> {
  await rename(join(tree, 'large'), join(tree, 'docs/moved'));
  await rename(join(tree, 'docs'), join(tree, 'renamed + more'));
  await appendFile(join(tree, 'notes'), 'second line\n');
  await chmod(join(tree, 'notes'), 0o640);
  const file = await open(join(tree, 'image'), 'r+');
  // At 17 MiB, s3fs 1.90 would copy a part of 1 MiB, which AWS refuses too.
  await file.write('changed', 12 * MiB);
  await file.close();
  await rm(join(tree, 'gone'), { recursive: true });
}

t.test('s3fs', { skip: await lacking('s3fs', 'rsync'), timeout: 600_000 }, async (t) => {
  const s3 = await S3Pool.create(t);
  const { pool, credentials } = s3;
  const source = pool.scratch('source');
  const mounted = pool.scratch('s3fs');
  const restored = pool.scratch('restored');
  const keys = pool.scratch('keys');
  for (const folder of [mounted, ...['docs/deep', 'empty', 'gone/below'].map((name) => join(source, name))]) {
    await mkdir(folder, { recursive: true });
  }
  for (const name of ['notes', 'docs/a b&c+d%ü.txt', 'docs/deep/leaf', 'gone/below/file']) {
    await writeFile(join(source, name), `${name}\n`);
  }
  await writeFile(join(source, 'nothing'), '');
  await symlink('notes', join(source, 'link'));
  await randomFile(join(source, 'large'), 64 * MiB + 1);
  await randomFile(join(source, 'image'), 40 * MiB);
  await writeFile(keys, `${credentials.accessKeyId}:${credentials.secretAccessKey}\n`, { mode: 0o600 });
  await pool.ostraka(['bucket', 'create', pool.name, 'files']);

  const withMount = async (use: () => Promise<unknown>): Promise<void> => {
    const options = `url=${s3.endpoint},use_path_request_style,passwd_file=${keys},singlepart_copy_limit=32,multipart_copy_size=16`;
    const s3fs = spawn('s3fs', ['files', mounted, '-f', '-o', options], {
      env: { PATH: process.env.PATH, HOME: source },
      stdio: 'ignore',
    });
    const exited = once(s3fs, 'exit');
    try {
      await until('s3fs has mounted', async () =>
        (await readFile('/proc/self/mounts', 'utf8')).includes(` ${mounted} `),
      );
      await use();
    } finally {
      await run('umount', ['--lazy', mounted], { mayFail: true });
      await exited;
    }
  };
  await withMount(async () => {
    await run('cp', ['-a', source, join(mounted, 'tree')]);
    for (const tree of [source, join(mounted, 'tree')]) await edit(tree);
  });
  await mkdir(pool.at('files/local'));
  await writeFile(pool.at('files/local/file'), 'from the mount');
  await withMount(async () => {
    await run('cp', ['-a', join(mounted, 'tree'), restored]);
    t.equal(await readFile(join(mounted, 'local/file'), 'utf8'), 'from the mount');
  });
  const compared = await run('rsync', ['-rlpc', '--delete', '--dry-run', '--itemize-changes', `${source}/`, restored]);
  t.equal(compared.stdout, '', 'names, contents, links and modes agree');
  t.equal(await sha256(pool.at('files/tree/renamed + more/moved')), await sha256(join(source, 'renamed + more/moved')));

  await withMount(() => rm(join(mounted, 'tree'), { recursive: true }));
  t.same(await readdir(pool.at('files')), ['local']);
});
