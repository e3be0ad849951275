/**
 * This child process writes and closes files in the pool of a `PoolRig`, prints their names, and is killed before they
 * are durable.
 */
import { writeSync } from 'node:fs';
import { join } from 'node:path';
import { nativeEnvironment } from '../../src/pool/environment.js';
import { readDefinition } from '../../src/pool/config/pool-definition.js';
import { openPool } from '../../src/pool/open-pool.js';
import { pattern } from '../engine/namespace/fixture.js';
import { writeFile } from '../pool/pool-rig.js';

const root = process.argv[2] ?? '';
const folders = { config: join(root, 'config'), state: join(root, 'state'), run: join(root, 'run') };
const definition = await readDefinition(folders, 'p');
const log = (): void => undefined;
const pool = await openPool({
  environment: nativeEnvironment(folders, definition, log),
  definition,
  readOnly: false,
  log,
  progress: () => undefined,
  onInvalidate: () => undefined,
});
await pool.changeSettings({ commitIntervalMs: 60_000 });
await pool.index.durable();
// One of a blob, and small things behind it.
const names = ['large', ...Array.from({ length: 20 }, (_, number) => `small${number}`)];
for (const name of names) await writeFile(pool, name, pattern(name === 'large' ? 1_000_000 : 100, 1));
writeSync(1, names.join(' '));
process.kill(process.pid, 'SIGKILL');
