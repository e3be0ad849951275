/**
 * Runs the C++ code of the native module under the address and undefined-behaviour sanitizers, if a compiler is
 * installed.
 */
import t from 'tap';
import { execFile, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { packageRoot } from '../../../src/base/package-root.js';
import { longOnly } from '../../support/tier.js';

const compiler = spawnSync('g++', ['--version']).status === 0;

t.setTimeout(280_000);

void t.test('sanitizers', { skip: longOnly || (compiler ? false : 'no g++ here') }, async (t) => {
  const result = await new Promise((resolve) => {
    execFile('sh', [join(packageRoot, 'native', 'io', 'test', 'run.sh')], (error, stdout, stderr) => {
      resolve({ error, stdout, stderr });
    });
  });
  t.match(result, { error: null, stdout: /^(.*is not installed.*\n)?native\/io: all good\n$/, stderr: /^$/ });
});
