/** Runs migration, replication and backup against Ceph. */
import t from 'tap';
import { lacksCeph, startCeph } from './servers.js';
import { runSuite } from './suite.js';

t.test('Ceph', { skip: lacksCeph, timeout: 900_000 }, async (t) => runSuite(t, await startCeph(t)));
