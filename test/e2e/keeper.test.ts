/**
 * Tests the keeper (native/fuse/keeper.cc) with a stand-in for the daemon. restart.test.ts tests it with real daemons.
 */
import t from 'tap';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { packageRoot } from '../../src/base/package-root.js';
import { sleep } from '../support/pool.js';

const keeper = join(packageRoot, 'native/fuse/build/Release/ostraka-keeper');
const reloading = fileURLToPath(new URL('../../../test/e2e/programs/reloading.py', import.meta.url));
/** Long enough for a signal to be passed on, if it is. */
const PASSED_MS = 200;

t.test('a stop that comes while one daemon becomes the next', async (t) => {
  const child = spawn(keeper, ['5', '600', 'python3', reloading], { stdio: ['pipe', 'pipe', 'inherit'] });
  t.teardown(() => void child.kill('SIGKILL'));
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  t.equal((await lines.next()).value, 'ready');
  child.kill('SIGTERM');
  await sleep(PASSED_MS);
  child.stdin.write('\n');
  t.equal((await lines.next()).value, 'stopped');
});

t.test('what its caller had open is not kept', async (t) => {
  const child = spawn(keeper, ['5', '600', 'sleep', '60'], { stdio: ['ignore', 'inherit', 'inherit', 'pipe'] });
  t.teardown(() => void child.kill('SIGTERM'));
  const other = child.stdio[3] as Readable;
  const ended = once(other.resume(), 'end').then(() => 'ended');
  t.equal(await Promise.race([ended, sleep(10_000)]), 'ended');
  t.equal(child.exitCode, null);
});
