/** A real tree fills its backup's disk to 60 %. The pool is lost, restored and rewritten, and the backup goes on. */
import { chmod, mkdir, statfs, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../../src/base/package-root.js';
import { shell } from '../../support/place.js';
import { mainProgram, TestPool } from '../../support/pool.js';
import { skip } from './rig.js';

const limitMs = 900_000;
const NOBODY = 65534;

t.test('a new pool sends under 2 %, and an ordinary user extracts all', { skip, timeout: 2 * limitMs }, async (t) => {
  const fresh = await TestPool.create(t, { disks: 3 });
  const lost = await TestPool.create(t, { disks: 3 });
  const usb = join(fresh.root, 'usb');
  const inRoot = (script: string, ...args: string[]) =>
    shell(`cd "$1"; shift; ${script}`, [fresh.root, ...args], { limitMs });
  const place = [join(usb, 'nas'), '--backup-key-file', join(fresh.root, 'backup.key')];
  const backUp = async (pool: TestPool): Promise<number> => {
    const { stdout } = await pool.ostraka(['backup', 'run', pool.name, 'usb', '--json'], { limitMs });
    return (JSON.parse(stdout) as { sent_bytes: number }).sent_bytes;
  };
  await writeFile(join(fresh.root, 'backup.key'), 'a passphrase of some length', { mode: 0o600 });
  await mkdir(usb);
  await inRoot('mount -t tmpfs none usb');
  t.teardown(() => inRoot('umount -l usb'));
  await lost.mount();
  await inRoot(
    'mkdir tree; cp -a /usr/sbin /usr/share/doc "$1/src" tree; cp "$2" tree; rsync -aH tree/ "$3/"',
    packageRoot,
    process.execPath,
    lost.mountpoint,
  );
  await lost.ostraka(['backup', 'add', lost.name, 'usb', '--to', ...place]);
  const firstBytes = await backUp(lost);
  const { blocks, bfree, bsize } = await statfs(usb);
  await inRoot(`mount -o remount,size=${Math.ceil(((blocks - bfree) * bsize) / 0.6)} usb`);
  await lost.unmount();
  await lost.ostraka(['destroy', lost.name, '--confirm', lost.name]);

  await fresh.mount();
  await fresh.ostraka(['backup', 'restore', fresh.name, '--into', '/', '--from', ...place], { limitMs });
  await fresh.ostraka(['backup', 'add', fresh.name, 'usb', '--to', ...place]);
  for (const what of ['without a base', 'with one']) {
    await inRoot('rsync -aHI tree/ "$1/"', fresh.mountpoint);
    const bytes = await backUp(fresh);
    t.ok(bytes < 0.02 * firstBytes, `${what}, ${bytes} of ${firstBytes} bytes are sent`);
  }

  const listed = await fresh.ostraka(['backup', 'list', fresh.name, 'usb', '--json']);
  const points = JSON.parse(listed.stdout) as { point: string }[];
  const extract = [
    'backup',
    'extract',
    '--point',
    String(points.at(-1)?.point),
    '--to',
    'home/copy',
    '--from',
    ...place,
  ];
  await chmod(fresh.root, 0o711);
  await inRoot(`mkdir home; chown -R ${NOBODY} home usb backup.key`);
  // The checkout and Node may lie in a private directory, so the user may read all files.
  const reading = '--inh-caps +dac_read_search --ambient-caps +dac_read_search';
  const asNobody = `setpriv --reuid ${NOBODY} --regid ${NOBODY} --clear-groups ${reading}`;
  await inRoot(`HOME=$PWD/home ${asNobody} "$@"`, process.execPath, mainProgram, ...extract);
  const { stdout } = await inRoot('rsync -nrltHci --delete tree/ home/copy/');
  t.equal(stdout, '');
});
