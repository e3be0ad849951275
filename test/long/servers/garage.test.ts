/** Runs migration, replication and backup against Garage. */
import t from 'tap';
import { lacksS3Program } from '../../support/s3-programs.js';
import { startGarage } from './servers.js';
import { runSuite } from './suite.js';

t.test('Garage', { skip: lacksS3Program('garage'), timeout: 900_000 }, async (t) =>
  runSuite(t, await startGarage(t), { lacks: ['locks', 'tags', 'versions'] }),
);
