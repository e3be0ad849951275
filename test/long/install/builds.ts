/** Builds what users install, with as little compilation as possible. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { packageRoot } from '../../../src/base/package-root.js';
import { leaveNothing } from '../../support/janitor.js';
import type { Teardown } from '../../support/pool.js';
import { run } from '../../support/run.js';

export const LIMIT_MS = 45 * 60_000;

/** `npm test` passes its own settings in variables, and a user's shell has none of those. */
const INHERITED =
  /^(npm_(package|lifecycle|command|execpath|config_(local_prefix|prefix|global_prefix))|NODE_OPTIONS|TAP)/;

/** Only SQLite is written in C, and its optimisation takes minutes. */
export const BUILD_ENV: NodeJS.ProcessEnv = {
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !INHERITED.test(name))),
  PATH: `/usr/lib/ccache:${process.env.PATH ?? ''}`,
  CFLAGS: '-O0',
};

/** With these options of unshare(1), a script's mounts and processes end with it. */
export const PRIVATE = ['--mount', '--net', '--pid', '--fork', '--mount-proc', '--kill-child'];

export async function scratchFolder(t: Teardown): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'ostraka-test-'));
  leaveNothing(folder);
  t.teardown(() => rm(folder, { recursive: true, force: true }));
  return folder;
}

export async function buildArchive(out: string, node = process.execPath): Promise<{ path: string; notes: string }> {
  const args = [join(packageRoot, 'dist/src/packaging/main.js'), '--only', 'archive', '--out', out, '--node', node];
  const { stdout, stderr } = await run(process.execPath, args, { env: BUILD_ENV, limitMs: LIMIT_MS });
  return { path: stdout.trim(), notes: stderr };
}
