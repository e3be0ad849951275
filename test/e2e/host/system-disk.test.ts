/** A pool can be read after a reboot although the disk with its configuration, state and log takes no writes. */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { resolveUserFolders } from '../../../src/pool/config/folders.js';
import { readDefinition } from '../../../src/pool/config/pool-definition.js';
import { sharedPath } from '../../../src/pool/config/shared-files.js';
import { shell } from '../../support/place.js';
import { exists, TestPool } from '../../support/pool.js';
import { byTier, longOnly } from '../../support/tier.js';

/** The keeper exits a moment after its daemon, and has the log open until then. */
const READ_ONLY = 'for n in {1..100}; do mount -o remount,ro "$PWD" && exit; sleep 0.1; done; exit 1';

/** Each runs on the system disk. Without its working replica, the pool is as after a reboot. */
const faults = {
  'out of inodes': 'rm -r state/working state/*.log; for n in {1..200}; do : >$n || break; done',
  full: 'rm state/working/*/*/*; cat /dev/zero >filler || true',
  'full, without a reboot': 'cat /dev/zero >filler || true',
  'read-only': `for f in state/working/*/*/*.sqlite; do mv $f \${f%/*}/working-earlier.sqlite; done; ${READ_ONLY}`,
  'read-only, without a reboot': READ_ONLY,
};

for (const [index, [name, fault]] of Object.entries(faults).entries()) {
  t.test(`the system disk is ${name}`, { skip: index > 0 && longOnly }, async (t) => {
    const encrypt = index % 2 === 0;
    // Two disks need a witness, which is on the system disk.
    const pool = await TestPool.create(t, { disks: index === 2 ? 3 : 2, raw: true, encrypt });
    const system = join(pool.root, 'system');
    await shell('mkdir "$1"; mount -t tmpfs -o size=600M,nr_inodes=200 none "$1"', [system]);
    t.teardown(async () => void (await shell('umount -l "$1"', [system])));
    Object.assign(pool.env, { OSTRAKA_CONFIG_DIR: join(system, 'config'), OSTRAKA_STATE_DIR: join(system, 'state') });
    await pool.init(encrypt ? ['--encrypt', '--key-file', pool.keyFile, '--remember-key-file'] : []);
    await pool.mount();
    await writeFile(pool.at('private-name'), 'private-content');
    await pool.unmount();
    await shell(`mount -o remount,size=64M "$PWD"; ${fault}`, [], { cwd: system });
    if (name === 'full') await t.rejects(pool.mount(), { message: /mounted with\s+-o\s+ro/ });

    await pool.mount('-o', 'ro');
    if (byTier(false, true)) {
      await pool.ostraka(['restart', pool.name]);
      await pool.kill9();
      await pool.mount('-o', 'ro');
      t.equal((await pool.status()).state, 'read-only');
    }
    t.equal(await readFile(pool.at('private-name'), 'utf8'), 'private-content');
    const folders = resolveUserFolders(pool.env, 0);
    const replica = await sharedPath(folders, await readDefinition(folders, pool.name), 'working');
    if (index < 2) {
      t.equal((await shell('grep -rq private- "$1"', [replica], { mayFail: true })).code, encrypt ? 1 : 0, 'I13');
    }
    await pool.unmount();
    t.notOk(await exists(replica), 'the memory is freed');
    if (longOnly !== false) return;
    await shell('mount -o remount,rw,size=600M,nr_inodes=1000 "$1"', [system]);
    await pool.mount();
    await writeFile(pool.at('next'), await readFile(pool.at('private-name')));
    await pool.unmount();
  });
}
