/** How the backup of a cluster is told from a directory with other files. */
import t from 'tap';
import { systemClock, systemRandom } from '../../../../src/base/async/clock.js';
import { findRepository } from '../../../../src/copies/backup/repository/open-repository.js';

const find = (address: string) => findRepository({ address, clock: systemClock, random: systemRandom });

t.test('a damaged header of partition 0 does not pass for "no backup"', async (t) => {
  const address = t.testdir({ 'partition-0': { 'ostraka-backup.1': 'damaged' } });
  await t.rejects(find(address), { code: 'EBADMSG' });
});

t.test('other files are no backup', async (t) => {
  const folder = t.testdir({
    absent: { photo: 'x' },
    file: { 'partition-0': 'x' },
    foreign: { 'partition-0': { photo: 'x' } },
  });
  for (const name of ['absent', 'file', 'foreign']) {
    await t.rejects(find(`${folder}/${name}`), { code: 'ENOTEMPTY' }, name);
  }
});
