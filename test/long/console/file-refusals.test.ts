/** Checks what the console's file routes refuse: changes on mounts that cannot take them, and the sessions of users. */
import { readdir, writeFile } from 'node:fs/promises';
import t from 'tap';
import { FilesClient } from '../../e2e/console/files-client.js';
import { S3Pool } from '../../support/s3-pool.js';

const s3 = await S3Pool.create(t);
const { pool } = s3;
await pool.ostraka(['console', 'enable', pool.name, '--listen', '127.0.0.1:0']);
await writeFile(pool.at('file'), 'content');

await t.test("a user's session reaches no file route, although the user is an admin", async (t) => {
  const user = await FilesClient.signIn(pool, {
    access_key: s3.credentials.accessKeyId,
    secret_key: s3.credentials.secretAccessKey,
  });
  const routes = ['GET list', 'GET tags', 'GET content', 'GET version', 'POST upload', 'PUT upload', 'DELETE upload'];
  for (const route of [
    ...routes,
    'POST finish',
    'POST directory',
    'DELETE entry',
    'POST rename',
    'GET archive',
    'GET archive-check',
  ]) {
    const [method = '', name = ''] = route.split(' ');
    await t.rejects(user.call(method, name, { path: 'file' }), { code: 'EACCES' }, route);
  }
});

for (const options of [
  ['-o', 'ro'],
  ['--binding', 'fuse-native'],
]) {
  await t.test(`with ${options.join(' ')}, files can be read but not changed`, async (t) => {
    await pool.unmount();
    await pool.mount(...options);
    const files = await FilesClient.signIn(pool);
    t.equal((await files.read('file')).toString(), 'content');
    await t.rejects(files.begin('new', 1), { code: 'EROFS' });
    await t.rejects(files.call('POST', 'directory', { path: 'new' }), { code: 'EROFS' });
    await t.rejects(files.remove('file'), { code: 'EROFS' });
    await t.rejects(files.rename('file', 'new'), { code: 'EROFS' });
    t.same(await readdir(pool.mountpoint), ['file']);
  });
}
