/** Tests that the log and the shared memory of an encrypted pool show no names (I13). */
import t from 'tap';
import { OperatingError } from '../../../src/base/errors.js';
import { conceal, concealedLog } from '../../../src/pool/process/concealed-log.js';
import { OUTDATED_BYTES, OutdatedRecords } from '../../../src/frontend/fuse/session/outdated-records.js';
import { testCipher } from '../../base/crypto/ciphers.js';

t.test('quoted text is removed from a message', async (t) => {
  const cases = {
    'disk 3 is offline': 'disk 3 is offline',
    'there is no snapshot "secret"': 'there is no snapshot "…"',
    'entry "a" secret "b\nsecret" of directory 7': 'entry "…" of directory 7',
    'cut off at "secret': 'cut off at "…"',
    'run "ostraka check" or "ostraka scrub"': 'run "ostraka check" or "ostraka scrub"',
    'run "ostraka check" on "ostraka secret"': 'run "ostraka check" on "…"',
    "TypeError: Cannot read properties of null (reading 'secret')\n    at f (a.js:1:2)":
      'TypeError\n    at f (a.js:1:2)',
  };
  for (const [text, shown] of Object.entries(cases)) t.equal(conceal(text), shown);
  t.match(conceal(new OperatingError('EIO', '"secret" is lost').stack ?? ''), /^OperatingError: "…" is lost\n {4}at /);
});

t.test('only known fields are logged, and only an encrypted pool is affected', async (t) => {
  const detail = {
    ino: 7,
    disk: '/mnt/a',
    reason: '"secret" is lost',
    name: 'secret',
    novel: 'secret',
    files: ['secret'],
  };
  const lines: unknown[] = [];
  for (const encrypted of [true, false]) {
    concealedLog(
      (...line) => void lines.push(line),
      () => encrypted,
    )('warn', 'of "secret"', detail);
  }
  t.strictSame(lines, [
    ['warn', 'of "…"', { ino: 7, disk: '/mnt/a', reason: '"…" is lost' }],
    ['warn', 'of "secret"', detail],
  ]);
});

t.test('the next daemon reads sealed names from shared memory', async (t) => {
  const memory = new ArrayBuffer(OUTDATED_BYTES);
  const outdated = {
    names: ['secret', 'x'.repeat(255)].map((name) => ({ parent: 5, name })),
    inodes: [{ ino: 6, isDirectory: true }],
  };
  const records = new OutdatedRecords(memory, testCipher('mount-state'));
  const room = records.room(1);
  for (let count = 0; count < 2; count++) records.add(1, outdated);
  t.equal(room - records.room(1), 2 * records.bytesOf(outdated));
  t.notOk(Buffer.from(memory).includes('secret'));
  t.same(new OutdatedRecords(memory, testCipher('mount-state')).read(1), {
    names: [...outdated.names, ...outdated.names],
    inodes: [...outdated.inodes, ...outdated.inodes],
  });
});
