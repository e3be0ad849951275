/** After an upgrade, a running daemon of 0.5.0 starts its new threads with the module of better-sqlite3 12. */
import { createRequire } from 'node:module';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { binding } from '../../../../src/metadata/index/sqlite/library.js';
import { openDatabase } from '../../../../src/metadata/index/sqlite/open-database.js';

t.test('a module that has the older name of its set-up function is used', async (t) => {
  const require = createRequire(import.meta.url);
  const path = require.resolve(must(binding?.nativeBinding, 'the main thread has chosen'));
  const { initialize, ...others } = require(path) as Record<string, unknown>;
  must(require.cache[path], 'it is loaded').exports = { ...others, setErrorConstructor: initialize };

  const db = openDatabase(':memory:', {});
  t.teardown(() => db.close());
  t.same(db.prepare('SELECT 7 AS number').get(), { number: 7 });
  t.throws(() => db.prepare('SELECT * FROM absent'), { code: 'SQLITE_ERROR' });
});
