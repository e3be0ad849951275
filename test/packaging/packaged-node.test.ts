/** Tests the choice of the Node for the packages. */
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { identifyNode, supportWarning } from '../../src/packaging/packaged-node.js';

t.test('only an LTS release before its end of life is packaged without a warning', async (t) => {
  const warning = (version: string, lts: boolean, day: string): unknown =>
    supportWarning({ version, lts }, new Date(day));
  t.equal(warning('26.15.1', true, '2029-04-30T23:59Z'), undefined);
  t.match(
    warning('26.15.1', true, '2029-05-01'),
    /Node 26\.15\.1, which reached its end of life on 2029-04-30.*--node FILE/,
  );
  t.match(warning('26.0.0', false, '2026-06-01'), /not an LTS release/);
  t.match(warning('99.0.0', true, '2026-05-01'), /no known end of life/);
});

t.test('a Node is identified by running it', async (t) => {
  t.same(await identifyNode(process.execPath), {
    path: process.execPath,
    version: process.versions.node,
    lts: process.release.lts !== undefined,
    isForeign: false,
  });
  await t.rejects(identifyNode('/bin/true'), { message: '/bin/true is not Node 26 or later' });
  await t.rejects(identifyNode('/absent/node'), { message: /absent\/node.*No such file/ });
});

t.test('a Node for arm64 is identified by its headers', { skip: process.arch === 'arm64' }, async (t) => {
  const prefix = await mkdtemp(join(tmpdir(), 'ostraka-node-'));
  t.teardown(() => rm(prefix, { recursive: true }));
  for (const folder of ['bin', 'include/node']) await mkdir(join(prefix, folder), { recursive: true });
  const path = join(prefix, 'bin/node');
  await writeFile(path, '7f454c460201010000000000000000000200b700', 'hex');
  await t.rejects(identifyNode(path), { message: /needs its headers/ });
  const macros = ['MAJOR_VERSION 26', 'MINOR_VERSION 11', 'PATCH_VERSION 1', 'VERSION_IS_LTS 1'];
  const header = macros.map((macro) => `#define NODE_${macro}\n`).join('');
  await writeFile(join(prefix, 'include/node/node_version.h'), header);
  t.same(await identifyNode(path), { path, version: '26.11.1', lts: true, isForeign: true });
});
