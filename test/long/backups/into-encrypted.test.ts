/** Runs docs/guides/encryption.md, which ends by moving a pool into an encrypted one. */
import { readFile, unlink } from 'node:fs/promises';
import t from 'tap';
import { Guide } from '../../support/manual/guide.js';
import { Machine } from '../../support/manual/machine.js';

/** Stands for what the reader types on the terminal. */
const PASSPHRASE = '--key-file - </root/passphrase';

t.test('the move keeps versions, locks and users', async (t) => {
  const machine = await Machine.withDisks(t, 'private', ['a', 'b', 'c', 'x', 'y', 'z', 'usb']);
  const encrypted = machine.pool;
  await machine.shell(`
    (umask 077; for name in passphrase new-passphrase wrong.key; do echo "the words of $name" >$name; done)
    mkdir /srv/photos
    ostraka init photos --disk /mnt/{a,b,c}
    ostraka mount photos /srv/photos
    ostraka key create photos alice
    ostraka bucket create photos docs --versioning
    for content in old new; do echo -n $content | dd of=/srv/photos/docs/plan; done
    head -c 8M /dev/urandom >/srv/photos/deed
    ostraka lock /srv/photos/deed --legal-hold on`);

  const guide = await Guide.open(t, 'docs/guides/encryption.md', machine);
  for (const command of ['ostraka init', 'ostraka mount', 'add-key']) {
    await guide.run(command, { append: PASSPHRASE });
  }
  await guide.run('change-passphrase', { append: `${PASSPHRASE} --new-key-file /root/new-passphrase` });
  await guide.run('wrong.key', { exitCode: 6 });
  await guide.finish();

  t.equal(await readFile(encrypted.at('docs/plan'), 'utf8'), 'new');
  t.match(await encrypted.json(['versions', encrypted.at('docs/plan')]), { versions: { length: 2 } });
  await t.rejects(unlink(encrypted.at('deed')), { code: 'EPERM' });
  t.match((await encrypted.ostraka(['key', 'list', 'private'])).stdout, 'alice');
});
