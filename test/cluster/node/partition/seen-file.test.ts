/** Tests the file with the latest point of the log that a node has seen. */
import { spawnSync } from 'node:child_process';
import t from 'tap';
import { SeenFile } from '../../../../src/cluster/node/partition/seen-file.js';

void t.test('a process that has nothing else to do waits until the point is saved', async (t) => {
  const folder = t.testdir();
  const point = { position: 7, epoch: 1, chain: 'a'.repeat(32) };
  const module = new URL('../../../../src/cluster/node/partition/seen-file.js', import.meta.url);
  const program = `
    const { SeenFile } = await import(${JSON.stringify(module)});
    const seen = await SeenFile.open(${JSON.stringify(folder)}, console.log);
    seen.raise(${JSON.stringify(point)});
    await seen.saved();
    console.log('saved');`;
  const child = spawnSync(process.execPath, ['--input-type=module', '-e', program], { encoding: 'utf8' });
  t.match(child, { status: 0, stdout: /^saved\n$/ });
  const reopened = await SeenFile.open(folder, () => undefined);
  t.same(reopened.point, point);
});
