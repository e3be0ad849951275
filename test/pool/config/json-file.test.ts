/** Tests reading pool definitions that were saved by an editor, or damaged in one. */
import { Buffer } from 'node:buffer';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import t from 'tap';
import { definitionPath, readDefinition } from '../../../src/pool/config/pool-definition.js';
import { run } from '../../support/run.js';
import { PoolRig } from '../pool-rig.js';

t.test('a definition', async (t) => {
  const { folders } = await PoolRig.create(t, 1);
  const file = definitionPath(folders, 'p');
  const text = (await readFile(file, 'utf8')).replace('"lastMountpoint": null', '"lastMountpoint": "/mnt/é😀\uFFFD"');
  const windows = text.replaceAll('\n', '\r\n');
  const marked = `\uFEFF${windows}`;
  const wide = Buffer.from(marked, 'utf16le');
  const saved = [Buffer.from(windows), Buffer.from(marked), wide, Buffer.from(wide).swap16()];
  for (const bytes of saved) {
    await writeFile(file, bytes);
    t.same(await readDefinition(folders, 'p'), JSON.parse(text), `beginning with ${bytes.toString('hex', 0, 4)}`);
  }

  const line = text.split('\n').findIndex((each) => each.includes('"settings"')) + 1;
  for (const [settings, message] of [
    ['"settings": {"durability": "closed"},', '"settings.durability" has a wrong value'],
    ['"settings": {"colour": 1},', 'there is no field "settings.colour"'],
    ['"settings": {},,', `line ${line} column 18`],
    ['', 'the field "settings" is missing'],
  ] as const) {
    await writeFile(file, text.replace('"settings": {},', settings));
    await t.rejects(readDefinition(folders, 'p'), { code: 'EINVAL', path: file, message }, message);
  }

  await writeFile(file, Buffer.from(text, 'latin1'));
  await t.rejects(readDefinition(folders, 'p'), { code: 'EINVAL', message: /not UTF-8/ });

  await rm(file);
  await run('mkfifo', [file]);
  await t.rejects(
    readDefinition(folders, 'p'),
    { code: 'EINVAL', message: /not a regular file/ },
    'a FIFO does not block',
  );
  await rm(file);
  await mkdir(file);
  await t.rejects(readDefinition(folders, 'p'), { code: 'EINVAL', message: /not a regular file/ });
  await rm(file, { recursive: true });
  await writeFile(file, text);
});
