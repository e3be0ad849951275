/** How a machine finds out whether it is a host of a cluster. */
import t from 'tap';
import { readHostAccess } from '../../../src/base/net/host-access.js';

t.test('a failed read does not pass for a machine that has not joined', async (t) => {
  process.env.OSTRAKA_CONFIG_DIR = t.testdir({ 'broken.host': { 'host.json': {} } });
  await t.rejects(readHostAccess('absent'), { code: 'EACCES', hint: 'Join with an invitation.' });
  await t.rejects(readHostAccess('broken'), { code: 'EISDIR' });
});
