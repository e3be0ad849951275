/** Tests mount options on real mounts, given to `ostraka mount` and to mount(8). */
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { detachOtherMounts } from '../../../support/mount-namespace.js';
import { TestPool } from '../../../support/pool.js';
import { run } from '../../../support/run.js';
import { longOnly } from '../../../support/tier.js';

const pool = await TestPool.create(t, { disks: 1 });
const env = { ...pool.env, NODE_OPTIONS: '', M: pool.mountpoint, POOL: pool.name, ROOT: pool.root };

/** Defines `probe`, which prints as whom a set-user-ID program runs, and how many bytes a device node yields. */
const PROBE =
  'probe() { echo "$1: $("$M/id" -u 2>/dev/null || echo noexec) $(head -c 4 "$M/zero" 2>/dev/null | wc -c)"; }';
const probe = async (): Promise<string> => (await run('sh', ['-c', `${PROBE}; probe got`], { env })).stdout;

t.test('suid and dev take effect, and relatime is reported', async (t) => {
  const { stderr } = await pool.mount('-o', 'suid,dev,relatime,acl,user_xattr');
  t.match(stderr, /"relatime" has no effect/);
  t.notMatch(stderr, /suid|dev|acl|xattr/);
  await run('sh', ['-ec', 'install -o 4242 -m 4755 /usr/bin/id "$M/id"; mknod "$M/zero" c 1 5'], { env });
  t.equal(await probe(), 'got: 4242 4\n');
  await pool.remount();
  t.equal(await probe(), 'got: 0 0\n', 'both are off by default');
  await pool.unmount();
});

/** Runs a script in a mount namespace of its own, in which /sbin holds only the helpers. */
async function withHelpers(script: string): Promise<{ lines: string[]; stderr: string }> {
  await mkdir(join(pool.root, 'sbin'), { recursive: true });
  await pool.ostraka(['install-helper', '--dir', join(pool.root, 'sbin')]);
  const all = `${detachOtherMounts(pool.root)}; ${PROBE}; mount --bind "$ROOT/sbin" /sbin; stop() { /sbin/umount.ostraka "$M" >/dev/null; }; ${script}`;
  const { stdout, stderr } = await run('unshare', ['-m', 'sh', '-ec', all], { env });
  return { lines: stdout.split('\n').filter((line) => line.startsWith('=')), stderr };
}

t.test('through mount(8), which does not pass suid and dev to its helper', async (t) => {
  const options = 'defaults,suid,acl,user_xattr,errors=remount-ro,X-mount.mkdir,x-gvfs-hide,comment=a,nofail';
  await writeFile(join(pool.root, 'fstab'), `${pool.name} ${pool.mountpoint}/ ostraka ${options} 0 0\n`);
  const { lines, stderr } = await withHelpers(`
    mount -T "$ROOT/fstab" "$M"; probe =fstab
    mount -o remount,dev "$M"; probe =dev
    mount -o remount,nosuid "$M"; probe =nosuid
    stop`);
  t.same(lines, ['=fstab: 4242 0', '=dev: 4242 4', '=nosuid: 0 4']);
  t.match(stderr, /"errors=remount-ro" has no effect/);
});

t.test('more options through mount(8)', { skip: longOnly }, async (t) => {
  const expected = {
    defaults: '0 0',
    'suid,dev': '4242 4',
    'suid,dev,nosuid': '0 4',
    user: 'noexec 0',
    'users,exec,suid': '4242 0',
    'suid,owner': '0 0',
    'group,dev': '0 4',
  };
  const script = Object.keys(expected).map(
    (options) => `mount -t ostraka "$POOL" "$M" -o ${options}; probe =${options}; stop`,
  );
  t.same(
    (await withHelpers(script.join('\n'))).lines,
    Object.entries(expected).map(([options, result]) => `=${options}: ${result}`),
  );
});
