/** Tests that replicas use only their own files, because the machine's temporary directory may be full or read-only. */
import { Buffer } from 'node:buffer';
import { mkdirSync, statSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { SqliteFile, stageRows } from '../../../../src/metadata/index/sqlite/sqlite-file.js';
import { temporaryFolder } from '../engines.js';
import { packedEntry, payloadOf, type Write } from '../payload.js';

const folder = await temporaryFolder();
t.teardown(() => rm(folder, { recursive: true }));
// SQLite looks for it once, when the first file is opened.
const temporary = join(folder, 'temporary');
mkdirSync(temporary);
process.env['SQLITE_TMPDIR'] = temporary;

const row = (number: number, position: number): Write => {
  const key = Buffer.alloc(4);
  key.writeUInt32BE(number);
  const value = Buffer.alloc(3000, position);
  return { key, value };
};

for (const use of ['working', 'durable'] as const) {
  t.test(use, (t) => {
    const file = new SqliteFile(join(folder, use), use, true);
    const rows = (position: number): Write[] => Array.from({ length: 64 }, (_, number) => row(number, position));
    const before = statSync(temporary, { bigint: true }).mtimeNs;
    // Twice in one transaction: the second time each of the pages may have to go back to what the first one made of it.
    for (const positions of [[1], [2, 3]]) {
      file.begin();
      for (const position of positions) {
        file.writeStaged(
          stageRows(packedEntry(position, payloadOf(rows(position)))),
          { rows: 0, sum: 0 },
          () => undefined,
        );
      }
      file.commit();
    }
    file.close();
    t.equal(statSync(temporary, { bigint: true }).mtimeNs, before, 'no file came and went');
    t.end();
  });
}
