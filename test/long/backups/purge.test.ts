/** Purges a file from a pool and then from its mirror, which must never need a second copy of everything. */
import { rm, writeFile } from 'node:fs/promises';
import t from 'tap';
import { COPY, Pair, skip } from './rig.js';

void t.test('a mirror goes on after a purge, and a restore names what its own pool has purged', { skip }, async (t) => {
  const pair = await Pair.create(t, 'ssh');
  const { source, other } = pair;
  await writeFile(source.at('scan'), 'secret');
  await source.ostraka(['snapshot', 'create', source.name, 'mine']);
  await pair.run();
  await rm(source.at('scan'));
  const purged = await source.ostraka(['snapshot', 'purge', source.name, 'scan', '--yes']);
  t.match(purged.stdout, /from 1 snapshot[^]*keeps it until backup "copy" has run again/);
  t.has(await pair.run(), { is_full: false });
  const found = await source.ostraka(['snapshot', 'find', source.name, 'scan'], { mayFail: true });
  t.match(found, { code: 3, stdout: /No name matches/ });

  await other.ostraka(['snapshot', 'purge', other.name, `${COPY}/scan`, '--yes']);
  const listed = await source.ostraka(['backup', 'list', source.name, COPY, '--json']);
  const [first] = JSON.parse(listed.stdout) as { point: string; purged: string[] }[];
  t.same(first?.purged, ['/scan']);
  const { stdout, stderr } = await pair.restore('restored', '--point', first?.point ?? '');
  t.match(stdout + stderr, /Not restored:\s+- \/scan/);
  t.has(await pair.run(), { is_full: false });
  await pair.hasCopy(t);
});
