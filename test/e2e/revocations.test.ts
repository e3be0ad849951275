/** Tests that no way of going back undoes a revocation (I24). */
import { existsSync } from 'node:fs';
import { rm, stat, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { TestPool } from '../support/pool.js';

const PUBLIC = {
  Statement: { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::data/*' },
};

/** Returns a pool that has revoked a key, a policy and a file since its index backup, export, snapshot and backup. */
async function revoked(t: Test) {
  const pool = await TestPool.create(t, { disks: 3 });
  const ostraka = async (line: string): Promise<string> =>
    (await pool.ostraka(line.replace('POOL', pool.name).replaceAll('HERE', pool.root).split(' '))).stdout;
  await pool.mount();
  await writeFile(join(pool.root, 'public'), JSON.stringify(PUBLIC));
  await writeFile(join(pool.root, 'key'), 'some long words\n', { mode: 0o600 });
  await writeFile(pool.at('note'), 'password');
  const { access_key: leaked } = JSON.parse(await ostraka('key create POOL app --json')) as { access_key: string };
  await ostraka('bucket create POOL data --uid 1001 --gid 1001 --group 77');
  await ostraka('bucket set POOL data --no-private --policy HERE/public');
  await ostraka('snapshot create POOL monday');
  await rm(pool.at('note'));
  await ostraka('backup add POOL usb --to HERE/usb --backup-key-file HERE/key');
  await ostraka('backup run POOL usb');
  await ostraka('index backup POOL');
  await ostraka('index export POOL HERE/export');
  await ostraka(`key delete POOL ${leaked}`);
  await ostraka('bucket set POOL data --no-policy --uid 1002 --group none');
  await ostraka('snapshot purge POOL /note --yes');
  const staysRevoked = async (): Promise<void> => {
    t.notMatch(await ostraka('key list POOL'), leaked);
    t.match(JSON.parse(await ostraka('bucket show POOL data --json')), { policy: null, uid: 1002 });
    t.match(await stat(pool.at('data')), { uid: 1002, mode: 0o40700 });
    t.same(
      [existsSync(pool.at('.ostraka/snapshots/monday/data')), existsSync(pool.at('.ostraka/snapshots/monday/note'))],
      [true, false],
    );
  };
  return { pool, ostraka, leaked, staysRevoked };
}

for (const source of ['latest', 'HERE/export']) {
  await t.test(`a recovery from ${source}`, async (t) => {
    const { pool, ostraka, staysRevoked } = await revoked(t);
    await pool.unmount();
    for (const disk of pool.disks) await rm(join(disk, 'quorum'), { recursive: true });
    await ostraka(`recover POOL --from-index-backup ${source} --yes`);
    await pool.mount();
    await staysRevoked();
    await pool.unmount();
    await ostraka('check POOL');
  });
}

await t.test('a rollback, a restore of the accounts, and an earlier point in a new pool', async (t) => {
  const { pool, ostraka, leaked, staysRevoked } = await revoked(t);
  await ostraka('snapshot rollback POOL monday --yes');
  await ostraka('backup restore POOL --from usb --into old --accounts');
  await staysRevoked();

  await ostraka('backup run POOL usb');
  const [first] = JSON.parse(await ostraka('backup list POOL usb --json')) as { point: string }[];
  const next = await TestPool.create(t, { disks: 3 });
  const from = ['--from', join(pool.root, 'usb'), '--backup-key-file', join(pool.root, 'key')];
  await next.ostraka(['backup', 'restore', next.name, ...from, '--point', first?.point ?? '', '--into', '/']);
  t.match((await next.ostraka(['user', 'list', next.name])).stdout, 'app');
  t.notMatch((await next.ostraka(['key', 'list', next.name])).stdout, leaked);
});
