/** A probe's thread may end after the environment that started it, as it does when a short command exits. */
import t from 'tap';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { run } from '../../support/run.js';

const ADDON = fileURLToPath(new URL('../../../../native/fuse/build/Release/ostraka_fuse.node', import.meta.url));

/** It takes the waiter's place, and ends once it can remove the probed path. */
const WAITER = `#!/bin/sh
for attempt in $(seq 600); do rm "$2" 2>/dev/null && exit; sleep 0.1; done
`;

const PROGRAM = `
  const { existsSync, writeFileSync } = require('node:fs');
  const { setTimeout } = require('node:timers/promises');
  const { Worker } = require('node:worker_threads');
  const [addon, waiter, path] = process.argv.slice(1);
  require(addon);
  const probe = 'const [addon, ...rest] = process.argv.slice(2); require(addon).probe(...rest)';
  new Worker(probe, { eval: true, argv: [addon, waiter, path] }).on('exit', async () => {
    writeFileSync(path, '');
    while (existsSync(path)) await setTimeout(50);
    await setTimeout(500);
    console.log('alive');
  });`;

t.test('a probe that outlives its environment does not end the process', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'ostraka-test-'));
  t.teardown(() => rm(directory, { recursive: true }));
  const waiter = join(directory, 'waiter');
  await writeFile(waiter, WAITER, { mode: 0o755 });
  // glibc then overwrites all memory that is freed.
  const env = { ...process.env, MALLOC_PERTURB_: '165', GLIBC_TUNABLES: 'glibc.malloc.tcache_count=0' };
  const args = ['-e', PROGRAM, ADDON, waiter, join(directory, 'go')];
  const { code, stdout } = await run(process.execPath, args, { env, mayFail: true });
  t.same({ code, stdout }, { code: 0, stdout: 'alive\n' });
});
