/** Runs the guide to `ostraka apply`. */
import { writeFile } from 'node:fs/promises';
import t from 'tap';
import { codeBlocks } from '../support/code-blocks.js';
import { Guide } from '../support/manual/guide.js';
import { Machine } from '../support/manual/machine.js';

const PAGE = 'docs/guides/apply.md';

t.test('a file is applied, pruned, checked and exported', async (t) => {
  const machine = await Machine.withDisks(t, 'photos', ['a']);
  await machine.shell('ostraka init photos --disk /mnt/a; ostraka serve photos');
  await writeFile(machine.real('/root/ostraka.yaml'), await codeBlocks(PAGE, 'Write the file', 'yaml'));
  const guide = await Guide.open(t, PAGE, machine);
  await guide.run('--check', { exitCode: 7 });
  await guide.finish();
});
