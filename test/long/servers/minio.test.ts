/** Runs migration, replication and backup against MinIO. */
import t from 'tap';
import { lacksS3Program } from '../../support/s3-programs.js';
import { startMinio } from './servers.js';
import { runSuite } from './suite.js';

t.test('MinIO', { skip: lacksS3Program('minio'), timeout: 900_000 }, async (t) => runSuite(t, await startMinio(t)));
