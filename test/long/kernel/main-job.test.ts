/**
 * Tests the product's main job on the kernel of Debian 12: files that were synced survive a power cut together with the
 * loss of two disks out of six (I7). A copy that the cut interrupts leaves no wrong content (I3, I4).
 */
import { basename, join } from 'node:path';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { cannotEmulate, Guest } from '../../support/guest/guest.js';
import { bySoak } from '../../support/tier.js';
import { randomFile } from '../../support/tree.js';
import { DISK_BYTES, GuestPool, hostFolder, lines, MOUNTPOINT, POOL, offlineDisks } from './guest-pool.js';

/** In emulation, all of /usr/include takes more than ten minutes to copy. Its folder linux has about 800 files. */
const TREE = bySoak('/usr/include/linux', '/usr/include');
const NAME = basename(TREE);
const FIRST = `${MOUNTPOINT}/first`;
const SECOND = `${MOUNTPOINT}/second`;
const REMOVED = [1, 4];
/** The second copy has this many files before its sync. */
const SYNCED_FILES = 50;
/** rsync writes NAME as .NAME.XXXXXX, and renames it when it is complete. */
const TEMPORARY_NAME = /\/\.([^/]+)\.\w{6}$/;

const skip = await cannotEmulate('6.1');

t.test('a power cut during a copy, and the loss of two disks', { skip }, async (t) => {
  const large = join(await hostFolder(), 'large');
  await randomFile(large, 256 * MiB);
  const guest = await Guest.start(t, { kernel: '6.1', processors: 1, diskBytes: DISK_BYTES });
  const pool = await GuestPool.create(t, guest);
  const filesIn = async (folder: string): Promise<string[]> =>
    lines(await guest.shell(`cd ${folder}; find . -type f -printf '/%P\\n'`));

  await guest.run('rsync', ['-a', TREE, large, FIRST]);
  await pool.ostraka(['sync', POOL]);
  t.pass('the first copy is synced');

  // The limit keeps this copy running until the cut. A sync in its course makes sure that some of it must survive.
  await guest.run('mkdir', ['-p', `${SECOND}/${NAME}`]);
  const treeCopy = guest.run('rsync', ['-a', '--bwlimit=10k', TREE, SECOND]).catch(String);
  const largeCopy = guest.run('rsync', ['-a', '--bwlimit=2m', large, SECOND]).catch(String);
  await guest.shell(`until [ "$(find ${SECOND} -type f | wc -l)" -gt ${SYNCED_FILES} ]; do sleep 1; done`);
  const listed = await filesIn(SECOND);
  const synced = listed.filter((path) => !TEMPORARY_NAME.test(path));
  await pool.ostraka(['sync', POOL]);
  await guest.shell(`until find ${SECOND} -maxdepth 1 -name '*large*' -size +20M | grep -q .; do sleep 1; done`);
  await guest.cutPower();
  t.match(await treeCopy, /the guest has stopped/, 'the cut interrupts the second copy');
  await largeCopy;

  await pool.boot(REMOVED);
  t.same(offlineDisks(await pool.status()), REMOVED, 'the pool is mounted without two disks');
  t.same(await pool.differences(TREE, `${FIRST}/${NAME}`), [], 'the tree has its content');
  t.same(await pool.differences(large, `${FIRST}/large`), [], 'the large file has its content');
  const changes = await guest.shell(`rsync -a --dry-run --itemize-changes ${TREE} ${large} ${FIRST}`);
  t.same(lines(changes), [], 'all files have their modes, owners and times');

  const survivors = await filesIn(SECOND);
  const lost = synced.filter((path) => !survivors.includes(path));
  t.same(lost, [], `the second copy has its ${synced.length} synced files, and ${survivors.length} in all`);
  const differences = await pool.differences(TREE, `${SECOND}/${NAME}`);
  const wrong = differences.filter((line) => !line.startsWith('Only in '));
  t.same(wrong, [], 'each file that has its final name is whole');
  for (const path of survivors.filter((each) => each === '/large' || TEMPORARY_NAME.test(each))) {
    const finalPath = path.replace(TEMPORARY_NAME, '/$1');
    const original = finalPath === '/large' ? large : join(TREE, '..', finalPath);
    const sizeOf = path === finalPath ? original : SECOND + path;
    const bytes = Number(await guest.shell(`stat -c %s '${sizeOf}'`));
    const { code } = await guest.run('cmp', ['-n', String(bytes), original, SECOND + path], { mayFail: true });
    t.equal(code, 0, `${path} has the first ${bytes} bytes of its original`);
  }

  await pool.check(t);
  await pool.ostraka(['unmount', POOL]);
});
