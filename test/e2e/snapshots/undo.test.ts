/** Restores from a snapshot, a version and a backup with the real command, and undoes each as the command says. */
import { chmod, mkdir, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import t from 'tap';
import { shell } from '../../support/place.js';
import { mainProgram, TestPool } from '../../support/pool.js';

const pool = await TestPool.create(t, { disks: 2 });
await pool.mount();
const ostraka = (line: string) =>
  pool.ostraka(line.replace('POOL', pool.name).replaceAll('HERE', pool.root).split(' '), { mayFail: true });
const json = async (line: string): Promise<unknown> => JSON.parse((await ostraka(`${line} --json`)).stdout);
const read = (path: string): Promise<string> => readFile(pool.at(path), 'utf8');
const modeOf = async (path: string): Promise<number> => (await stat(pool.at(path))).mode & 0o777;
const snapshots = (): Promise<string[]> => readdir(pool.at('.ostraka/snapshots'));

/** Runs the command that a restore has printed. */
async function undo({ stdout }: { stdout: string }): Promise<void> {
  const [, words = 'nothing'] = /^To undo this, run: ostraka (.*)$/m.exec(stdout) ?? [];
  await shell(`"$1" "$2" ${words}`, [process.execPath, mainProgram], { env: pool.env });
}

await mkdir(pool.at('my office'));
await mkdir(pool.at('team/docs'), { recursive: true });
await chmod(pool.at('team'), 0o750);
for (const path of ['my office/ledger', 'team/docs/plan', 'team/docs/letter']) await writeFile(pool.at(path), 'old');
await chmod(pool.at('team/docs/letter'), 0o664);
await writeFile(`${pool.root}/key`, 'some long words\n', { mode: 0o600 });
await ostraka('snapshot create POOL monday');
await ostraka('backup add POOL usb --to HERE/usb --backup-key-file HERE/key');
await ostraka('backup run POOL usb');

await t.test('a snapshot, at the old path', async (t) => {
  await writeFile(pool.at('my office/ledger'), 'newer');
  const before = await snapshots();
  t.match(await ostraka('snapshot restore POOL monday / --dry-run'), {
    code: 0,
    stdout: /^replace +\/my office\/ledger\n[^]*Would replace 1 file/,
  });
  t.match(await json('snapshot restore POOL monday / --overwrite if-newer'), { replaced: 0, skipped: 1 });
  t.same(await snapshots(), before);
  const done = await ostraka('snapshot restore POOL monday /');
  t.match(done, { code: 0, stdout: /Replaced 1 file/ });
  t.equal(await read('my office/ledger'), 'old');
  t.match(await ostraka('snapshot list POOL'), { stdout: /before-restore-.* undo +-/ });
  t.match(await ostraka('tasks POOL'), { stdout: /undo-expiry +idle/ });
  await undo(done);
  t.equal(await read('my office/ledger'), 'newer');
});

await t.test('a snapshot, at a new place', async (t) => {
  await mkdir(pool.at('taken'));
  await writeFile(pool.at('taken/mine'), 'mine');
  for (const words of [
    'team --to taken',
    'team/docs/plan --to taken/mine',
    'team --to team',
    'team --to taken --dry-run',
  ]) {
    t.match(await ostraka(`snapshot restore POOL monday ${words}`), { code: 4, stderr: /exists/ }, words);
  }
  t.same(await readdir(pool.at('taken')), ['mine']);
  t.match(await json('snapshot restore POOL monday team --to taken --overwrite never'), { files: 3 });
});

await t.test('a file of a backup joins its folder', async (t) => {
  await rm(pool.at('team/docs/letter'));
  await writeFile(pool.at('team/docs/plan'), 'newer');
  const before = [await snapshots(), await readdir(pool.mountpoint)];
  const restore = 'backup restore POOL --from usb --into team/docs --path team/docs';
  t.match(await ostraka(`${restore}/letter`), { code: 0, stderr: /^$/ });
  t.same([await read('team/docs/letter'), await modeOf('team/docs/letter')], ['old', 0o664]);
  t.equal(await modeOf('team/docs'), 0o755);
  for (const words of [restore, `${restore}/plan`, `${restore} --dry-run`]) {
    t.match(await ostraka(words), { code: 4, stderr: /--overwrite/ }, words);
  }
  t.match(await json(`${restore} --overwrite never`), { replaced: 0, skipped: 2 });
  t.match(await json(`${restore} --overwrite always --dry-run`), { replaced: 1, replacements: ['/team/docs/plan'] });
  t.same([await snapshots(), await readdir(pool.mountpoint)], before);

  const done = await ostraka(`${restore} --overwrite always`);
  t.match(done, { code: 0, stdout: /Replaced 1 file/ });
  t.equal(await read('team/docs/plan'), 'old');
  await undo(done);
  t.equal(await read('team/docs/plan'), 'newer');
});

await t.test('a file of a backup is private outside its private folder, and spares an excluded one', async (t) => {
  const restore = 'backup restore POOL --from usb --into taken --path team/docs/letter';
  await chmod(pool.at('taken'), 0o755);
  t.match(await ostraka(restore), { code: 0 });
  t.same([await modeOf('taken'), await modeOf('taken/letter')], [0o755, 0o600]);
  await writeFile(pool.at('taken/letter'), 'newer');
  await ostraka('snapshot exclude POOL taken');
  t.match(await ostraka(`${restore} --overwrite always`), { code: 1, stderr: /excluded from snapshots/ });
  t.equal(await read('taken/letter'), 'newer');
});

await t.test('a version, with versioning enabled and suspended', async (t) => {
  await ostraka('bucket create POOL box --versioning');
  for (const text of ['first', 'second']) await writeFile(pool.at('box/file'), text);
  const { versions } = (await json('versions POOL box/file')) as { versions: { id: string }[] };
  const restore = `versions POOL box/file --restore ${versions.at(-1)?.id}`;
  const before = await snapshots();
  await undo(await ostraka(restore));
  t.equal(await read('box/file'), 'second');

  t.match(await ostraka('bucket set POOL box --suspend-versioning'), { code: 0 });
  await writeFile(pool.at('box/file'), 'only here');
  t.match(await ostraka(`${restore} --dry-run`), { stdout: /Would replace 1 file/ });
  t.match(await ostraka(`${restore} --overwrite never`), { stdout: /present file stays/ });
  t.same([await read('box/file'), await snapshots()], ['only here', before]);
  const done = await ostraka(restore);
  t.equal(await read('box/file'), 'first');
  await undo(done);
  t.equal(await read('box/file'), 'only here');
});
