/** Installed units, the package's exports and running daemons of earlier releases name these files. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/package-root.js';

const PATHS = [
  'admin/backups/key-thread.js',
  'admin/http/client.js',
  'base/async/limit-imports.js',
  'cli/main.js',
  'daemon/main.js',
  'daemon/partition-main.js',
  'daemon/s3-worker-main.js',
  'daemon/transfer-worker-main.js',
  'index/sqlite/replica-worker.js',
  'monitoring/alerts/smtp.js',
];

for (const path of PATHS) t.ok(existsSync(join(packageRoot, 'dist/src', path)), path);
