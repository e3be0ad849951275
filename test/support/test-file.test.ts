/** The runner counts a test file as failed however that file fails. */
import { join } from 'node:path';
import t from 'tap';
import { runTestFile } from './test-file.js';

const bodies = {
  passes: `t.test('a', async (t) => t.pass());`,
  'fails an assertion': `t.test('a', async (t) => t.fail());`,
  'throws after its tests': `await t.test('a', async (t) => t.pass()); setTimeout(() => { throw new Error('late'); }, 1);`,
  'never finishes a test': `t.test('a', (t) => { t.pass(); });`,
  'exits with 0 in a test': `t.test('a', async () => process.exit(0));`,
  'is killed': `t.test('a', async () => process.kill(process.pid, 'SIGKILL'));`,
  'runs no test': '',
};

for (const [name, body] of Object.entries(bodies)) {
  t.test(`a file that ${name}`, async (t) => {
    const folder = t.testdir({ 'case.mjs': `import t from '${import.meta.resolve('tap')}';\n${body}\n` });
    const { passed, stdout } = await runTestFile(join(folder, 'case.mjs'), { PATH: process.env.PATH }, 100);
    t.equal(passed, name === 'passes', 'the verdict', { stdout });
  });
}
