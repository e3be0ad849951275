/** Runs migration, replication and backup against the mock of each hosted provider. */
import t from 'tap';
import { lacksS3Program } from '../../support/s3-programs.js';
import { PROFILES, startProvider } from './providers.js';
import { runSuite } from './suite.js';

for (const [name, profile] of Object.entries(PROFILES)) {
  await t.test(name, { skip: lacksS3Program('minio'), timeout: 900_000 }, async (t) =>
    runSuite(t, await startProvider(t, profile), profile),
  );
}
