/** Tests the audit log of an encrypted pool: its files show nothing, and a search returns no forged request (I13). */
import { appendFile, readFile } from 'node:fs/promises';
import t from 'tap';
import { systemClock } from '../../../../src/base/async/clock.js';
import type { MessageCipher } from '../../../../src/base/crypto/message-cipher.js';
import { AdminLog } from '../../../../src/admin/monitoring/audit/admin-log.js';
import { filePath, lineText } from '../../../../src/admin/monitoring/audit/line.js';
import { AuditSearch } from '../../../../src/admin/monitoring/audit/search.js';
import { otherKeys, testCipher } from '../../../base/crypto/ciphers.js';

t.test('sealed, unsealed, moved and altered lines', async (t) => {
  const folder = t.testdir();
  const record = (operation: string, cipher?: MessageCipher): Promise<void> => {
    const log = new AdminLog(folder, systemClock, (error) => t.error(error), cipher);
    return log.record(log.begin({ uid: 0, user: 'root' }, operation), 'ok');
  };
  await record('secret', testCipher('audit'));
  const sealed = await readFile(filePath(folder, 'admin', 1), 'utf8');
  t.notMatch(
    sealed + Buffer.from((JSON.parse(sealed) as { sealed: string }).sealed, 'base64').toString(),
    /secret|root/,
  );
  await record('keyless');
  await record('foreign', testCipher('audit', otherKeys));
  await appendFile(filePath(folder, 'admin', 1), `${sealed.slice(0, 60)}AAAA${sealed.slice(64)}`);
  const forged = lineText({ time: '2031-05-17T14:30:00.000Z', kind: 'authenticated', result: 'ok' });
  await appendFile(filePath(folder, 'authenticated', 1), sealed + forged);

  for (const options of [{}, { last: 9 }]) {
    const search = new AuditSearch(folder, options, systemClock, testCipher('audit'));
    const found: unknown[] = [];
    for await (const lines of search.batches()) {
      found.push(...lines.map(({ operation, unauthenticated }) => [operation, unauthenticated]));
    }
    t.same(found, [
      ['secret', undefined],
      ['keyless', true],
    ]);
    t.equal(search.damaged, 4);
  }
});
