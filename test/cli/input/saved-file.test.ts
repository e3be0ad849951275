/** Tests the readers of saved files and of typed paths. */
import { homedir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { readAuthorities } from '../../../src/base/crypto/authorities.js';
import { Secret } from '../../../src/base/crypto/secret.js';
import { readDocument } from '../../../src/cli/commands/s3/document.js';
import { readKeyFile, readNewKeyFile } from '../../../src/cli/keys/read-secret.js';
import { Output } from '../../../src/cli/shared/output.js';
import { readSecretText } from '../../../src/cli/input/saved-file.js';
import { pathInAnswer, pathsInAnswer } from '../../../src/cli/input/typed-paths.js';
import { resolveUserFolders } from '../../../src/pool/config/folders.js';
import { readSources } from '../../support/sources.js';

const ENCODINGS: Record<string, (text: string) => Buffer> = {
  'UTF-8': (text) => Buffer.from(`${text}\n`),
  'UTF-8 of Notepad': (text) => Buffer.from(`\ufeff${text}\r\n`),
  'UTF-16 of PowerShell': (text) => Buffer.from(`\ufeff${text}\r\n`, 'utf16le'),
  'UTF-16, big-endian': (text) => Buffer.from(`\ufeff${text}\r\n`, 'utf16le').swap16(),
};
const UNMARKED: typeof ENCODINGS = {
  'UTF-16 without a mark': (text) => Buffer.from(`${text}\r\n`, 'utf16le'),
  ANSI: (text) => Buffer.from(`${text} \r\n`, 'latin1'),
};
const WORD = 'Grüße aus Köln';
const PEM = '-----BEGIN CERTIFICATE-----';
const silent = { write: () => true };
const context = { folders: resolveUserFolders({}, 0), output: new Output(silent, silent) };

for (const [name, save] of Object.entries(ENCODINGS)) {
  void t.test(name, async (t) => {
    const folder = t.testdir({ word: save(WORD), blank: save(''), policy: save('{}'), pem: save(PEM) });
    const at = (file: string): string => join(folder, file);
    t.equal(await readSecretText(at('word'), 'the password'), WORD);
    t.same(JSON.parse(await readDocument(at('policy'))), {});
    t.equal((await readAuthorities(at('pem'))).indexOf(PEM), 0);
    const key = await readKeyFile(context, at('word'));
    t.same(key.plain().reveal(), new Secret(WORD).reveal());

    await t.rejects(readSecretText(at('blank'), 'the password'), /is empty/);
    await t.rejects(readNewKeyFile(context, at('blank')), /is empty/);
  });
}

for (const [name, save] of Object.entries(UNMARKED)) {
  void t.test(`${name} is refused, but still opens a key slot`, async (t) => {
    const file = join(t.testdir({ word: save(WORD) }), 'word');
    await t.rejects(readSecretText(file, 'the password'), { message: /not text in UTF-8/, hint: /Save it as UTF-8/ });
    const key = await readKeyFile(context, file);
    t.same(key.plain().reveal(), new Secret(WORD).reveal());
  });
}

t.test('a blank key that a release has accepted can still be read', async (t) => {
  const folder = t.testdir({ key: ' \n' });
  const key = await readKeyFile(context, join(folder, 'key'));
  t.equal(key.reveal().toString(), ' ');
});

t.test('no command has a reader of its own', async (t) => {
  const sources = await readSources('src/cli/commands', ['.ts']);
  const readers = sources.filter(({ text }) => /(?<![.\w])(readFile|createReadStream)\(/.test(text));
  // These read files that Ostraka or the system has written.
  const others = readers.filter(({ path }) => !/\/mounting\/|\/demo\.ts$/.test(path));
  t.ok(readers.length > 0);
  t.same(
    others.map(({ path }) => path),
    [],
  );
});

t.test('paths in answers', async (t) => {
  t.same(pathsInAnswer(String.raw`/a "/Ann's disk" '/b c'/d /e\ f ~/g`), [
    '/a',
    "/Ann's disk",
    '/b c/d',
    '/e f',
    join(homedir(), 'g'),
  ]);
  t.throws(() => pathsInAnswer('"/a b'), /not closed/);
  for (const answer of ['/My Disk', '"/My Disk"', String.raw`/My\ Disk`]) t.equal(pathInAnswer(answer), '/My Disk');
  t.equal(pathInAnswer("/Ann's/Bob's"), "/Ann's/Bob's");
});
