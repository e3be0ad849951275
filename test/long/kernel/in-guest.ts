/** Runs the test files that depend most on the kernel in a guest. */
import { join } from 'node:path';
import type { Test } from 'tap';
import { packageRoot } from '../../../src/base/package-root.js';
import { buildAgent } from '../../posix/targets.js';
import { cannotEmulate, Guest, type GuestOptions } from '../../support/guest/guest.js';
import { runTestFile } from '../../support/test-file.js';

const FILE_LIMIT_SECONDS = 3000;

/** @param names paths below test/ without their ending */
export async function testInGuest(
  t: Test,
  options: GuestOptions,
  names: readonly string[],
  variables: NodeJS.ProcessEnv = {},
): Promise<void> {
  const skip = await cannotEmulate(options.kernel);
  await t.test(`Linux ${options.kernel}`, { skip }, async (t) => {
    // The compiler would take a minute in the guest.
    const [guest, agent] = await Promise.all([Guest.start(t, { ...options, processors: 1 }), buildAgent(t)]);
    const { OSTRAKA_SEED } = process.env;
    const env = { OSTRAKA_AGENT: agent, OSTRAKA_FILES: '2', ...(OSTRAKA_SEED && { OSTRAKA_SEED }), ...variables };
    t.ok((await guest.shell('uname -r')).startsWith(`${options.kernel}.`));

    for (const name of names) {
      const path = join(packageRoot, 'dist/test', `${name}.test.js`);
      const { passed, stdout, stderr, seconds } = await runTestFile(path, env, FILE_LIMIT_SECONDS, guest);
      if (!passed) t.comment(stdout, stderr);
      t.match(stdout, /^ok \d+ - [^#]*# time/m, `${name} has run a test`);
      t.ok(passed, `${name} (${seconds.toFixed(0)} s)`);
    }
    t.notMatch(await guest.kernelLog(), /\b(BUG|WARNING): /);
  });
}
