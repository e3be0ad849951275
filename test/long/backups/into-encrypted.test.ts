/** Runs the commands with which docs/guides/encryption.md moves a pool into an encrypted one. */
import { mkdir, readFile, unlink, writeFile } from 'node:fs/promises';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { shell } from '../../support/place.js';
import { TestPool } from '../../support/pool.js';
import { readSource } from '../../support/sources.js';

t.test('the move keeps versions, locks and users', async (t) => {
  const { text } = await readSource('docs/guides/encryption.md');
  const commands = must(/^## Moving a pool[^]*?^```sh\n([^]*?)\n```/m.exec(text)?.[1], 'the section has commands');
  const plain = await TestPool.create(t, { name: 'photos', disks: 3 });
  const encrypted = await TestPool.create(t, { name: 'private', disks: 3, encrypt: true });
  await Promise.all([plain.mount(), encrypted.mount(), mkdir(plain.scratch('usb'), { recursive: true })]);
  await plain.ostraka(['key', 'create', 'photos', 'alice']);
  await plain.ostraka(['bucket', 'create', 'photos', 'docs', '--versioning']);
  for (const content of ['old', 'new']) await writeFile(plain.at('docs/plan'), content);
  await writeFile(plain.at('deed'), 'locked');
  await plain.ostraka(['lock', plain.at('deed'), '--legal-hold', 'on']);

  const script = commands
    .replaceAll('/root/move.key', plain.scratch('move.key'))
    .replaceAll('/mnt/usb', plain.scratch('usb'));
  for (const line of script.split('\n')) {
    const [program, ...words] = line.replace(/ +#.*/, '').split(' ');
    if (program === 'ostraka') await (words.includes('private') ? encrypted : plain).ostraka(words);
    else await shell(line, []);
  }

  t.equal(await readFile(encrypted.at('docs/plan'), 'utf8'), 'new');
  t.match(await encrypted.json(['versions', encrypted.at('docs/plan')]), { versions: { length: 2 } });
  await t.rejects(unlink(encrypted.at('deed')), { code: 'EPERM' });
  t.match((await encrypted.ostraka(['key', 'list', 'private'])).stdout, 'alice');
});
