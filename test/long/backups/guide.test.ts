/** Runs the commands of docs/guides/backups.md and restore.md on three machines, with a real sshd and MinIO. */
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import type { CopiesReport } from '../../../src/copies/backup/common/backup-report.js';
import { BUCKET, TestStore } from '../../data/disk/s3/test-store.js';
import { lacksSshd, TestSshd } from '../../copies/backup/ssh/sshd.js';
import { Guide } from '../../support/manual/guide.js';
import { commandWithoutProgress, Machine } from '../../support/manual/machine.js';
import { untilBackedUp } from '../../support/manual/scheduled-backup.js';
import { TestPool } from '../../support/pool.js';
import { lacksS3Program } from '../../support/s3-programs.js';
import { readSource } from '../../support/sources.js';
import { digests, randomFile } from '../../support/tree.js';

t.test(
  'the guide leads from a first backup to a restore on a new machine',
  { skip: lacksSshd || lacksS3Program('minio') },
  async (t) => {
    const store = await TestStore.create(t, { kind: 'minio' });
    const nas = await TestPool.create(t, { name: 'photos' });
    const vault = await TestPool.create(t, { name: 'tank', disks: 3, encrypt: true });
    const fresh = await TestPool.create(t, { name: 'photos', disks: 3, raw: true });
    const vaultSshd = await TestSshd.start(t, vault.env, { ostraka: commandWithoutProgress });
    const nasSshd = await TestSshd.start(t, nas.env, { ostraka: commandWithoutProgress });
    vaultSshd.admit(nas.env);
    nasSshd.admit(vault.env);
    await Promise.all([nas.mount(), vault.mount()]);
    await mkdir(nas.at('2024'));
    await randomFile(nas.at('2024', 'a.jpg'), 5 << 20);
    await writeFile(nas.at('2024', 'bé.txt'), 'b');
    await nas.ostraka(['key', 'create', 'photos', 'alice']);
    const original = await digests(nas.mountpoint);

    const machines = {
      nas: await Machine.of(t, nas),
      vault: await Machine.of(t, vault),
      new: await Machine.of(t, fresh),
    };
    for (const machine of Object.values(machines)) {
      machine.replace({
        'https://s3.example.com': store.endpoint,
        's3://backups/': `s3://${BUCKET}/`,
        YOUR_KEY: store.credentials.accessKeyId,
        YOUR_SECRET: store.credentials.secretAccessKey,
        '/root/backup.key': join(store.folder, 'backup.key'),
      });
    }
    const copying = await Guide.open(t, 'docs/guides/backups.md', machines);
    await copying.run('backup add photos cloud');
    await untilBackedUp(nas, 'cloud');
    await copying.runUntil('backup add photos vault');

    const restoring = await Guide.open(t, 'docs/guides/restore.md', machines);
    await restoring.finish();

    await copying.run('backup add photos vault');
    await untilBackedUp(nas, 'vault');
    await copying.finish();
    const printed = copying.printed + restoring.printed;

    t.same(await digests(fresh.mountpoint), original, 'the new machine has the files');
    t.match((await fresh.ostraka(['user', 'list', 'photos'])).stdout, /alice/, 'and the accounts');
    t.same([...(await digests(nas.at('restored'))).values()], [original.get('2024/a.jpg')], 'one file was restored');
    t.equal(await readFile(nas.at('notes.txt'), 'utf8'), 'new\n', 'the change on vault has come back');
    t.same(await digests(vault.at('archive')), await digests(nas.at('2024')));
    await t.rejects(writeFile(vault.at('photos', 'x'), ''), { code: 'EROFS' }, 'vault has the mirror again');
    t.equal(
      printed.match(/after reading all files/g)?.length ?? 0,
      printed.match(/"(cloud|vault)".*after reading all files/g)?.length ?? 0,
      'only changes were sent back',
    );

    const { text } = await readSource('docs/guides/backups.md');
    const [, forced = ''] = /^restrict,command="(.*)"/m.exec(text) ?? [];
    // The schedule would repeat the run that is refused below, and expire a point while it is searched.
    await nas.ostraka(['backup', 'set', 'photos', 'vault', '--every', 'off']);
    await vaultSshd.authorise(forced);
    await writeFile(nas.at('later'), 'later');
    t.match(await nas.json(['backup', 'run', 'photos', 'vault']), { is_full: false }, 'the forced command takes a run');
    t.same(await digests(vault.at('photos')), await digests(nas.mountpoint));
    // The number of points depends on whether an hour has begun during the test.
    const listed = await nas.ostraka(['backup', 'list', 'photos', 'vault', '--json']);
    const points = JSON.parse(listed.stdout) as unknown[];
    const checked = await nas.json(['backup', 'check', 'photos', 'vault']);
    t.match(checked, { points: points.length, problems: { length: 0 } });
    t.match(await nas.ostraka(['backup', 'run', 'photos', 'vault', '--force'], { mayFail: true }), {
      code: 6,
      stderr: /forced command/,
    });
    await nas.ostraka([
      'backup',
      'restore',
      'photos',
      '--from',
      'ssh://vault/tank/photos',
      '--path',
      '2024',
      '--into',
      'again',
    ]);
    t.same(await digests(nas.at('again')), await digests(nas.at('2024')), 'a restore over ssh');
    const overSsh = ['--from', 'ssh://vault/tank/photos', '--path'];
    t.match(await nas.ostraka(['backup', 'find', ...overSsh, '2024/a.jpg']), { stdout: '/2024/a.jpg' });
    await nas.ostraka(['backup', 'extract', ...overSsh, '2024', '--to', join(nas.root, 'out')]);
    t.same(await digests(join(nas.root, 'out')), await digests(nas.at('2024')), 'an extraction over ssh');

    const { backups } = (await nas.json(['backup', 'list', 'photos'])) as CopiesReport;
    t.match(backups, [{ name: 'cloud', last_failure: null, overdue: false }, { name: 'vault' }]);
    const shown = [
      printed,
      JSON.stringify(backups),
      ...(await nas.daemonLog()),
      (await nas.ostraka(['audit', 'photos', '--json'])).stdout,
    ].join();
    t.match(shown, 'backup-add');
    t.notMatch(shown, store.credentials.secretAccessKey);
    t.notMatch(shown, 'master');
  },
);
