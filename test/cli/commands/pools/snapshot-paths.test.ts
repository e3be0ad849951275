/** Tests the spellings of the paths of `ostraka snapshot restore`. A plain directory stands for the mount point. */
import { mkdir, realpath, symlink } from 'node:fs/promises';
import t from 'tap';
import { sourcePath, targetPath } from '../../../../src/cli/commands/pools/snapshot-paths.js';

const top = await realpath(t.testdir());
const mount = `${top}/mnt`;
await mkdir(`${mount}/sub`, { recursive: true });
await symlink('mnt/sub', `${top}/link`);
await symlink('/etc', `${mount}/now-a-link`);
const mounts = [{ mountpoint: mount, locate: (names: string[]) => Promise.resolve({ names }) }];
const home = process.cwd();
t.afterEach(() => {
  process.chdir(home);
});

t.test('the path to restore', async (t) => {
  const cases: [cwd: string, text: string, names: string][] = [
    [top, '/', ''],
    [top, 'a//b/', 'a/b'],
    [top, '/a/b', 'a/b'],
    [top, mount, ''],
    [top, `${mount}/gone/b`, 'gone/b'],
    [top, 'mnt/gone', 'gone'],
    [top, `${mount}-2/a`, `${mount}-2/a`.slice(1)],
    [top, `${top}/link/a`, 'sub/a'],
    [top, `${mount}/now-a-link/a`, 'now-a-link/a'],
    [top, `${mount}/.ostraka/snapshots/s/a`, 'a'],
    [top, '.ostraka/snapshots/s', ''],
    [`${mount}/sub`, '.', 'sub'],
    [`${mount}/sub`, '../a', 'a'],
    [`${mount}/sub`, '/a', 'a'],
  ];
  for (const [cwd, text, names] of cases) {
    process.chdir(cwd);
    t.equal((await sourcePath(text, mounts, 's')).names.join('/'), names, `${text} in ${cwd}`);
  }
  process.chdir(top);
  for (const text of ['', '../a', '.ostraka/snapshots/other/a', '.ostraka/stats']) {
    await t.rejects(sourcePath(text, mounts, 's'), { code: 'EINVAL' }, text);
  }
});

t.test('the target', async (t) => {
  t.same((await targetPath(`${mount}/etc/old`, mounts)).names, ['etc', 'old']);
  t.same((await targetPath('etc/old', [])).names, ['etc', 'old']);
  t.same((await targetPath('/restored-files/old', mounts)).names, ['restored-files', 'old']);
  for (const text of ['/etc/old', `${mount}/.ostraka/snapshots/s/a`]) {
    await t.rejects(targetPath(text, mounts), { code: 'EINVAL' }, text);
  }
});
