/** Tests the logger, which writes a repeated line only occasionally and adds a count. */
import { readFile, stat, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { withoutRepeats } from '../../../src/pool/process/logger.js';
import { run } from '../../support/run.js';

t.test('repeats', async (t) => {
  const lines: unknown[] = [];
  let now = 0;
  const log = withoutRepeats(
    (level, message, detail) => lines.push([level, message, detail]),
    () => now,
  );
  for (let i = 0; i < 100; i++) log('error', 'lost', { ino: i });
  log('info', 'other');
  now = 999;
  log('error', 'lost', { ino: 1 });
  now = 1000;
  log('error', 'lost', { ino: 2 });
  now = 2000;
  log('error', 'lost', { ino: 3 });
  t.same(lines, [
    ['error', 'lost', { ino: 0 }],
    ['info', 'other', undefined],
    ['error', 'lost', { ino: 2, leftOut: 100 }],
    ['error', 'lost', { ino: 3 }],
  ]);
  for (let i = 0; i < 1000; i++) log('info', `message ${i}`);
  t.equal(lines.length, 1004, 'different ones are all written');
});

t.test('a log file that gets long while the daemon runs is put aside', async (t) => {
  const path = join(t.testdir(), 'p.log');
  const logger = join(import.meta.dirname, '../../../src/pool/process/logger.js');
  const program = `const { stderrLog } = await import(${JSON.stringify(logger)});
    const log = await stderrLog('p', ${JSON.stringify(path)}, {});
    for (let i = 0; i < 300; i++) log('error', \`line \${i}\`, { text: 'x'.repeat(50_000) });`;
  await run('sh', ['-c', 'exec "$0" --input-type=module -e "$1" 2>>"$2"', process.execPath, program, path]);
  const numbersIn = async (file: string): Promise<number[]> =>
    [...(await readFile(file, 'utf8')).matchAll(/"msg":"line (\d+)"/g)].map(([, number]) => Number(number));
  const before = await numbersIn(`${path}.1`);
  const now = await numbersIn(path);
  t.ok(before.length > 0 && now.length > 0);
  t.same([...before, ...now], [...Array(300).keys()], 'no line is missing');
});

t.test('of a log file that an earlier version let grow the end is kept, whatever room there is', async (t) => {
  const path = join(t.testdir(), 'p.log');
  await writeFile(path, '');
  await truncate(path, 2 ** 40);
  const logger = join(import.meta.dirname, '../../../src/pool/process/logger.js');
  const program = `(await (await import(${JSON.stringify(logger)})).stderrLog('p', ${JSON.stringify(path)}, {}))('info', 'last');`;
  await run('sh', ['-c', 'exec "$0" --input-type=module -e "$1" 2>>"$2"', process.execPath, program, path]);
  t.equal((await stat(path)).size, 0);
  t.match((await readFile(`${path}.1`, 'latin1')).slice(-100), /"msg":"last"/);
});

t.test('a log file on a full disk', async (t) => {
  const logger = join(import.meta.dirname, '../../../src/pool/process/logger.js');
  const program = `const { stderrLog } = await import(${JSON.stringify(logger)});
    const log = await stderrLog('p');
    for (let i = 0; i < 1000; i++) log('error', \`line \${i}\`, { text: 'x'.repeat(1000) });
    await new Promise((resolve) => setTimeout(resolve, 10));
    console.log('goes on');`;
  for (const journal of ['', '$(stat -L -c %d:%i /dev/full)']) {
    const shell = `JOURNAL_STREAM=${journal} exec "$0" --input-type=module -e "$1" 2>/dev/full`;
    t.equal((await run('sh', ['-c', shell, process.execPath, program])).stdout, 'goes on\n');
  }
});
