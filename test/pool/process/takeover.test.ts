/** Tests a process that becomes the next daemon of its own mount, as it does for `ostraka restart`. */
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { DAEMON_NICE_STEPS } from '../../../src/base/limits.js';
import { nativeIo } from '../../../src/base/native/native-io.js';
import { WRITE_JOURNAL_BYTES_MIN } from '../../../src/engine/namespace/inodes/write-journal.js';
import { journalFolder, ownFolders } from '../../../src/pool/config/folders.js';
import { openMountState, removeMountState, keepGhosts, takeGhosts } from '../../../src/pool/process/takeover.js';
import {
  MOUNT_STATE_BYTES,
  MOUNT_STATE_BYTES_MIN,
  MountState,
  WRITTEN_BYTES,
} from '../../../src/frontend/fuse/session/mount-state.js';
import { OUTDATED_BYTES } from '../../../src/frontend/fuse/session/outdated-records.js';
import { decodeInode } from '../../../src/metadata/index/schema/inode-row.js';
import { inodeKey } from '../../../src/metadata/index/schema/tables.js';
import { otherKeys, testKeys } from '../../base/crypto/ciphers.js';
import { detachOtherMounts } from '../../support/mount-namespace.js';
import { run } from '../../support/run.js';
import { PoolRig } from '../pool-rig.js';

const source = (path: string): string => JSON.stringify(join(import.meta.dirname, '../../../src', path));

/** Goes before others as a daemon does, and becomes a program that prints its own priority. */
const DAEMON = `
  import { openSync } from 'node:fs';
  import { getPriority } from 'node:os';
  import { nativeIo } from ${source('base/native/native-io.js')};
  import { execNextDaemon } from ${source('pool/process/takeover.js')};
  console.log(getPriority());
  if (nativeIo().raisePriority(${DAEMON_NICE_STEPS}) < 0) console.log('not permitted');
  else console.log(execNextDaemon({ connection: openSync('/dev/null'), stop: false }, [process.execPath, '-p', 'os.getPriority()']));`;

t.test('it begins with the priority that the last daemon began with', async (t) => {
  const { stdout } = await run(process.execPath, ['--input-type=module', '-e', DAEMON]);
  const [before, after] = stdout.trim().split('\n');
  if (after === 'not permitted') t.pass('nobody may go before others here');
  else t.equal(after, before);
});

t.test('it goes on with the state of a mount that an earlier version made, which has fewer places', async (t) => {
  const folders = ownFolders();
  const poolId = randomUUID();
  t.teardown(() => removeMountState(folders, { name: 'p', poolId }));
  const memory = nativeIo().mapShared(join(await journalFolder(folders), `mount-${poolId}`), MOUNT_STATE_BYTES_MIN);
  if (typeof memory === 'number') throw new Error(`errno ${-memory}`);
  new MountState(memory).opened(7, 8, 0, false, 2);
  t.same([...(await openMountState(folders, { name: 'p', poolId }, true)).entries()], [[7, 8]]);
  t.same(
    [...(await openMountState(folders, { name: 'p', poolId }, false)).entries()],
    [],
    'the next mount starts afresh',
  );
});

/**
 * Prints how large the mount's state is, and what was written, where shared memory has room for the smaller state only.
 */
const LITTLE_ROOM = `
  import { readdirSync, statSync } from 'node:fs';
  import { journalFolder, ownFolders } from ${source('pool/config/folders.js')};
  import { openMountState } from ${source('pool/process/takeover.js')};
  await openMountState(ownFolders(), { name: 'p', poolId: 'p' }, false);
  const folder = await journalFolder(ownFolders());
  console.log(readdirSync(folder).sort().map((name) => name.replace(/-.*-/, '-') + ' ' + statSync(folder + '/' + name).size).join());`;

t.test(
  'it has fewer places where there is little shared memory',
  { skip: process.geteuid?.() !== 0 && 'needs root' },
  async (t) => {
    const bytes = MOUNT_STATE_BYTES + WRITTEN_BYTES + OUTDATED_BYTES - 100_000;
    const inside = `${detachOtherMounts()}; mount -t tmpfs -o size=${bytes} none /dev/shm && exec "$@"`;
    const { stdout } = await run('unshare', [
      '-m',
      'sh',
      '-c',
      inside,
      'sh',
      process.execPath,
      '--input-type=module',
      '-e',
      LITTLE_ROOM,
    ]);
    t.same(stdout.trim().split(','), [
      `mount-p ${MOUNT_STATE_BYTES_MIN}`,
      `outdated-p ${OUTDATED_BYTES}`,
      `writes-p ${WRITE_JOURNAL_BYTES_MIN}`,
      `written-p ${WRITTEN_BYTES}`,
    ]);
  },
);

t.test("the deleted inodes that an encrypted pool's daemon passes on are sealed", async (t) => {
  const rig = await PoolRig.create(t, 3);
  const { index } = await rig.open();
  const root = decodeInode(1, must(await index.get(inodeKey(1)), 'the root'));
  const pool = { name: 'p', poolId: randomUUID() };
  for (const [keys, expected] of [
    [testKeys, [root]],
    [otherKeys, []],
  ] as const) {
    await keepGhosts(rig.folders, pool, [root], testKeys);
    t.same(await takeGhosts(rig.folders, pool, keys), expected);
  }
});
