/** Tests that SQLite reports a failed read, which older versions of the cipher's layer hide (I8). */
import { closeSync, existsSync, openSync, readdirSync, readlinkSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { verifyLibrary } from '../../../../src/metadata/index/sqlite/library.js';
import { openDatabase } from '../../../../src/metadata/index/sqlite/open-database.js';

t.test('a page that cannot be read is an I/O error, and is not replaced by the contents of a buffer', async (t) => {
  const path = join(realpathSync(t.testdir()), 'replica');
  const db = openDatabase(path, {});
  t.teardown(() => void db.close());
  db.exec('CREATE TABLE kept(value); INSERT INTO kept VALUES (1); PRAGMA shrink_memory; BEGIN IMMEDIATE');
  const leadsToFile = (link: string): boolean => existsSync(link) && readlinkSync(link) === path;
  const descriptor = Number(readdirSync('/proc/self/fd').find((name) => leadsToFile(`/proc/self/fd/${name}`)));

  // SQLite's descriptor is replaced by one that cannot read. Lower numbers may be free, and are taken first.
  closeSync(descriptor);
  const lower: number[] = [];
  for (let opened = openSync(path, 'a'); opened < descriptor; opened = openSync(path, 'a')) lower.push(opened);
  for (const each of lower) closeSync(each);
  t.throws(() => db.prepare('SELECT value FROM kept').all(), { code: /^SQLITE_IOERR/ });
});

t.test('an SQLite that hides a failed read or has no cipher is refused', async (t) => {
  verifyLibrary((path, options) => openDatabase(path, options ?? {}));
  const readsAnything = (): ReturnType<typeof openDatabase> => openDatabase(':memory:', {});
  t.throws(() => verifyLibrary(readsAnything), { message: /takes a failed read for a success/, hint: /ostraka build/ });
  t.throws(() => verifyLibrary(() => Object.assign(readsAnything(), { pragma: () => undefined })), {
    message: /has no cipher/,
  });
});
