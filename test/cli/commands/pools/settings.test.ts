/** Tests that `ostraka settings` stores settings on the disks, and reports when it cannot. */
import { readFile, rename, rm, writeFile } from 'node:fs/promises';
import t from 'tap';
import { Place, disks } from '../../place.js';

t.test('settings of an unmounted pool travel with its disks', async (t) => {
  const place = await Place.create(t);
  const paths = await place.folders('d1', 'd2', 'd3');
  const settings = (...args: string[]): ReturnType<Place['ostraka']> => place.ostraka(['settings', 'photos', ...args]);
  const importAgain = async (): Promise<void> => {
    for (const folder of ['config', 'state']) await rm(place.at(folder), { recursive: true });
    t.equal((await place.ostraka(['import', ...disks(paths)])).code, 0);
  };
  await place.ostraka(['init', 'photos', ...disks(paths)]);
  t.match(await settings('durability=close', 'upload-memory=64M'), { code: 0, stdout: /^$/, stderr: /^$/ });
  await importAgain();
  t.match(await settings('durability'), { stdout: /^close\n$/, stderr: /^$/ });

  const definition = place.at('config/photos.json');
  await writeFile(definition, `\uFEFF${(await readFile(definition, 'utf8')).replaceAll('\n', '\r\n')}`);
  t.match(
    await settings('durability=default', 'durability'),
    { code: 0, stdout: /^interval\n$/ },
    'a definition with a BOM and CRLF',
  );

  for (const path of paths.slice(1)) await rename(path, `${path}.away`);
  t.match(await settings('index-backup-keep=3'), {
    code: 0,
    stderr: /could not be stored on the disks: .*only in this machine's pool definition/,
  });
  await rename(place.at('d1'), place.at('d1.away'));
  t.match(await settings('index-backup-keep'), {
    code: 0,
    stdout: /^3\n$/,
    stderr: /could not be read from the disks/,
  });
  for (const path of paths) await rename(`${path}.away`, path);
  t.equal((await settings('index-backup-keep')).stdout, '3\n');

  const stale = await readFile(definition, 'utf8');
  await settings('upload-memory=32M');
  await writeFile(definition, stale);
  t.match(await settings('upload-memory'), {
    stdout: /^32MiB\n$/,
    stderr: /upload-memory is 32MiB, as stored on the disks.*had 64MiB/,
  });

  await importAgain();
  t.match(JSON.parse((await settings('--json')).stdout), {
    durability: 'interval',
    'upload-memory': '32MiB',
    'index-backup-keep': '3',
  });
  t.same(JSON.parse((await settings('index-backup-interval=2h', 'index-backup-interval', '--json')).stdout), {
    'index-backup-interval': '2h',
    snapshot_interval_ms: 7_200_000,
  });
});
