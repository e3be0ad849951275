/**
 * With the option idmap, a directory can be mounted with other ids, and a user who is mapped to uid 0 gains none of
 * root's rights.
 */
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../../src/base/package-root.js';
import { mountOptionWarnings } from '../../../src/pool/config/mount-options.js';
import { shell } from '../../support/place.js';
import { TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';

const [skip = false] = mountOptionWarnings(['idmap'], { root: true, byMount8: false });

t.test('an id-mapped mount', { skip }, async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  const root = async (script: string): Promise<string> => (await shell(script, [], { cwd: pool.root })).stdout;
  await pool.mount();
  await root('mkdir mapped; cd mnt; chmod 777 .; touch locked setid acl; chattr +i locked; chmod 6777 setid');
  await root('cd mnt; setfattr -n trusted.a -v b acl; chmod 600 acl; setfacl -m u:7:r acl');
  await pool.ostraka(['quota', 'set', pool.name, '--uid', '7', '--bytes', '1M']);
  await pool.unmount();
  await pool.mount('-o', 'idmap');
  const cwd = join(pool.root, 'mapped');
  await run('python3', [join(packageRoot, 'test/e2e/programs/idmapped.py'), pool.mountpoint, cwd]);
  t.teardown(async () => void (await root('umount -l mapped')));
  const as = async (id: number, script: string): Promise<string> => {
    const ids = [`--reuid=${100_000 + id}`, `--regid=${100_000 + id}`, '--clear-groups'];
    return (await run('setpriv', [...ids, 'sh', '-c', `exec 2>&1; ${script}`], { cwd, mayFail: true })).stdout;
  };

  t.equal(await as(7, 'echo a >file; mkdir dir; ln -s a link; mkfifo fifo; cat acl; stat -c %u file'), '100007\n');
  t.equal(await root('cd mnt; stat -c %u:%g file dir link fifo'), '7:7\n'.repeat(4));
  t.match(await as(8, 'cat acl'), /denied/);
  t.match(await as(7, 'head -c 2M /dev/zero >large'), /quota exceeded/);
  for (const change of ['chattr -i locked', 'rm -f locked', 'echo a >>locked', 'chown 100007 acl']) {
    t.match(await as(0, change), /not permitted/);
  }
  t.match(await as(0, 'touch .ostraka/new'), /cannot touch/);
  t.notMatch(await as(0, 'getfattr -m - acl'), /trusted/);
  t.equal(await as(0, 'echo a >>setid; stat -c %a setid'), '777\n');
});
