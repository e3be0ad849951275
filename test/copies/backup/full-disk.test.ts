/** A repository fills a real file system, and takes runs again once files are deleted. */
import { join } from 'node:path';
import t from 'tap';
import { newRepositoryKey } from '../../../src/copies/backup/repository/keys.js';
import { parseKeep } from '../../../src/copies/backup/common/retention.js';
import { ROOT, root } from '../../engine/namespace/fixture.js';
import { run } from '../../support/run.js';
import { scratch } from './restore/browse/support.js';
import { check, writeNoise } from './damage-support.js';
import { World } from './machines.js';

t.test('a full disk has room to free space', { skip: process.getuid?.() !== 0 && 'it needs root' }, async (t) => {
  const usb = await scratch(t);
  await run('mount', ['-t', 'tmpfs', '-o', 'size=48M', 'none', usb]);
  t.teardown(() => run('umount', ['-l', usb]));
  const nas = await new World(t).start('nas');
  const { header, key } = await newRepositoryKey(nas.backupContext, 'unencrypted');
  const target = { address: join(usb, 'nas'), key };
  const settings = { name: 'b', target, path: [], accounts: false, expiresOthers: false, keep: parseKeep('last=1') };
  await nas.perform(undefined, (work) => nas.add(settings, header, false, work));
  const write = async (first: number, end: number) => {
    for (let at = first; at < end; at++) await writeNoise(nas, `f${at}`, 2 ** 20);
  };
  const remove = async (...numbers: number[]) => {
    for (const at of numbers) await nas.pool.namespace.unlink(ROOT, `f${at}`, root);
  };

  await write(0, 35);
  await t.rejects(nas.copy(), { code: 'ENOSPC' }, 'a quarter of so small a disk is the reserve');
  await remove(0, 34);
  await t.resolves(nas.copy(), 'the run that did not fit is given up');

  await remove(4, 12, 20, 28);
  await nas.copy();
  await write(35, 39);
  await t.rejects(nas.copy(), { code: 'ENOSPC' });
  await t.resolves(nas.copy(), 'the failed run has freed the space of those few files');
  t.same((await check(nas)).problems, []);
});
