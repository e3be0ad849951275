/** Runs the guide to recovery. Each fault arises while the pool is closed, so that it is noticed in the same way. */
import t from 'tap';
import { forgetJournals } from '../../support/janitor.js';
import { Guide } from '../../support/manual/guide.js';
import { Machine } from '../../support/manual/machine.js';

async function loseStateDirectory(machine: Machine): Promise<void> {
  await forgetJournals(machine.real('/etc/ostraka'));
  await machine.shell('rm -rf /var/lib/ostraka');
}

t.test('a pool loses a disk, its voters, its machine and its data', async (t) => {
  const machine = await Machine.withDisks(t, 'photos', ['a', 'b', 'c', 'd', 'e']);
  const { pool } = machine;
  const guide = await Guide.open(t, 'docs/guides/recovery.md', machine);
  await machine.shell(`
    ostraka init photos --code 2+1 --disk /mnt/{a,b,c,d}
    ostraka mount photos /srv/photos
    head -c 64M /dev/urandom | tee film.mov >/srv/photos/film.mov
    ostraka unmount photos
    umount /mnt/b
    ostraka mount photos /srv/photos`);
  await guide.run('ostraka status', { eventually: true });

  await guide.runUntil('ostraka recover');
  await machine.shell('rm -rf /mnt/{c,d,e}/quorum');
  await guide.run('ostraka recover', { exitCode: 4 });

  await guide.runUntil('--from-index-backup');
  await machine.shell(`
    ostraka recover photos --discard-unknown --yes
    ostraka index backup photos
    rm -rf /mnt/{a,c,d,e}/quorum`);
  await loseStateDirectory(machine);
  await guide.run('--from-index-backup', { exitCode: 4 });

  await guide.runUntil('ostraka import');
  await loseStateDirectory(machine);
  await machine.shell('rm -r /etc/ostraka');

  await guide.runUntil('lost list');
  await machine.shell(`
    ostraka mount photos /srv/photos
    head -c 32 /dev/urandom | base64 >backup.key
    ostraka backup add photos cloud --to /mnt/cloud --backup-key-file backup.key
    ostraka backup run photos cloud
    mkdir /srv/photos/records
    for name in tax deed; do head -c 2M /dev/urandom | tee $name.pdf >/srv/photos/records/$name.pdf; done
    ostraka unmount photos
    find /mnt/{a,c,d}/segments -type f -delete
    ostraka mount photos /srv/photos`);
  await machine.shell('ostraka scrub photos --watch', { mayFail: true });
  await guide.run('--from cloud', { exitCode: 10 });
  await guide.finish();

  await pool.remount();
  await t.resolves(machine.shell('cmp film.mov /srv/photos/film.mov'));
  await t.resolves(machine.shell('cmp tax.pdf /srv/photos/records/tax.pdf'));
});
