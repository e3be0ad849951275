/** Extracts onto exFAT, and onto a model of the file systems that change names or limit links. */
import { lstat, mkdir, readdir, readFile } from 'node:fs/promises';
import { constants } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { OperatingError } from '../../../../../src/base/errors.js';
import { nativeIo } from '../../../../../src/base/native/native-io.js';
import { nameFromStored, storedName } from '../../../../../src/base/printable.js';
import type { ExtractResult } from '../../../../../src/copies/backup/restore/extract/extraction.js';
import type { Renaming } from '../../../../../src/copies/backup/restore/extract/tally.js';
import type { Change } from '../../../../../src/engine/namespace/api/tree-changes.js';
import { lacking } from '../../../../support/place.js';
import { run } from '../../../../support/run.js';
import { largestOf } from '../../damage-support.js';
import { data, file, node, noise, top, TOP } from '../../repository/support.js';
import {
  backupOf,
  extracted,
  hardLink,
  newWork,
  readerOf,
  scratch,
  symlinkNode,
  withAttributes,
} from '../browse/support.js';

const { EINVAL, EMLINK, EPERM } = constants.errno;
const noRoot = process.getuid?.() !== 0 && 'it needs root';
const onExfat = { skip: noRoot || (await lacking('mkfs.exfat', 'mount.exfat-fuse')) };
const TEXT = Buffer.from('text');

// The functions of a native module cannot be replaced, so this process gets them in a plain object.
const dlopen = process.dlopen.bind(process);
process.dlopen = (module: { exports: object }, path, flags): void => {
  dlopen(module, path, flags);
  const names = Object.getOwnPropertyNames(module.exports);
  module.exports = Object.fromEntries(
    names.map((name): [string, unknown] => [name, Reflect.get(module.exports, name)]),
  );
};

async function withExfat(t: Test, use: (mounted: string) => Promise<void>): Promise<void> {
  const cwd = await scratch(t);
  const shell = (script: string) => run('sh', ['-ec', script], { cwd });
  const { stdout } = await shell('truncate -s 32M disk; mkfs.exfat disk >&2; mkdir mounted; losetup -f --show disk');
  const device = stdout.trim();
  try {
    await shell(`mount.exfat-fuse ${device} mounted`);
    await use(join(cwd, 'mounted')).finally(() => shell('umount --lazy mounted'));
  } finally {
    await shell(`losetup -d ${device}`);
  }
}

/** Each file holds its own name. */
const filesNamed = (names: readonly string[], parent = TOP): Change[] =>
  names.flatMap((name, at) => file(100 + at, name, Buffer.from(name, 'latin1'), parent));

const storedPath = ({ renamings }: ExtractResult, path: string): string =>
  renamings.find((renaming) => renaming.path === path)?.to ?? path;

/** Each file must be listed under the name that the result gives, and must hold what `filesNamed` put there. */
async function assertDelivered(t: Test, result: ExtractResult, names: readonly string[]): Promise<void> {
  const stored = names.map((name) => storedPath(result, `/${nameFromStored(name)}`).slice(1));
  const contents = await Promise.all(stored.map((name) => readFile(join(result.to, name), 'latin1')));
  t.same(contents, names);
  t.same((await readdir(result.to)).sort(), stored.sort());
  t.equal(result.problem_count, 0);
}

t.test('on exFAT, every name gets its own file', onExfat, async (t) => {
  const kept = ['Readme', 'caf\u00e9', 'cafe\u0301', 'x'.repeat(255)].map(storedName);
  const refused = ['README', 'readme', 'CAF\u00c9', 'a:b.txt', 'a?b.txt', 'line\n', `${'\u00e9'.repeat(126)}*`];
  const names = [...kept, ...refused.map(storedName), 'caf\xe9', 'y'.repeat(256)];
  const backup = await backupOf([top(), ...filesNamed(names)]);
  await withExfat(t, async (mounted) => {
    const reported: Renaming[] = [];
    const onRenaming = (renaming: Renaming): void => void reported.push(renaming);
    const result = await extracted(readerOf(backup), join(mounted, 'out'), { onRenaming });
    await assertDelivered(t, result, names);
    t.equal(result.renaming_count, names.length - kept.length);
    t.same(reported, result.renamings);
    t.match(storedPath(result, '/a:b.txt'), /^\/a_b~[\da-f]{8}\.txt$/);
    t.match(storedPath(result, `/${refused.at(-1)}`), /^\/\u00e9{56}~[\da-f]{8}$/);
  });
});

t.test('on exFAT, links become files, and only a special file is left out', onExfat, async (t) => {
  const big = noise(1, 1_500_000);
  const backup = await backupOf([
    top(),
    node(2, 'D', 'directory'),
    node(3, 'd', 'directory'),
    withAttributes(node(4, 'a?', 5_000_000, 3), { mode: 0o104755, uid: 12 }, true),
    { kind: 'xattr', name: 'user.note', value: TEXT },
    ...data(big, 2 ** 21),
    hardLink(4, 'z|', TOP),
    withAttributes(symlinkNode(5, 'link', '../target'), {}, true),
    hardLink(5, 'link again', TOP),
    withAttributes(node(6, 'pipe', 0), { mode: 0o10644 }),
  ]);
  await withExfat(t, async (mounted) => {
    const result = await extracted(readerOf(backup), join(mounted, 'out'));
    const contentOf = (path: string) => readFile(join(result.to, storedPath(result, path)));
    const expected = Buffer.concat([Buffer.alloc(2 ** 21), big], 5_000_000);
    t.ok(expected.equals(await contentOf('/d/a?')));
    t.ok(expected.equals(await contentOf('/z|')));
    for (const path of ['/link', '/link again']) {
      t.equal(storedPath(result, path), `${path}.ostraka-symlink`);
      t.equal(String(await contentOf(path)), '../target');
    }
    t.match(result, { files: 4, directories: 2, problem_count: 1, problems: [{ path: '/pipe' }] });
    t.equal((await readdir(result.to)).length, 5);
    for (const note of [/keeps no permissions/, /owner.*refuses/, /extended attribute/, /hard link/]) {
      t.match(result.notes.join('\n'), note);
    }
  });
});

t.test('on exFAT, no directory is called private', onExfat, async (t) => {
  const home = withAttributes(node(2, 'home', 'directory'), { mode: 0o40700 });
  const backup = await backupOf([top(), home, ...file(3, 'diary', TEXT, 2)]);
  await withExfat(t, async (mounted) => {
    const result = await extracted(readerOf(backup), join(mounted, 'out'), { paths: [['home', 'diary']] });
    t.equal(result.files, 1);
    t.notMatch(result.notes.join(), 'Only you');
  });
});

t.test('a file system that changes names gets none that it would change', async (t) => {
  const io = nativeIo();
  const openEntry = io.openEntry.bind(io);
  t.capture(io, 'openEntry', (fd: number, name: string, flags: number) => {
    if (/^aux(\.|$)/.test(name)) return -EINVAL;
    const composed = storedName(nameFromStored(name).normalize('NFC'));
    return openEntry(fd, composed.replace(/[. ]+$/, '').replace('\xff', '?'), flags);
  });
  const names = ['a', 'a.', 'b.', 'c ', 'd\xff', 'aux.tar.gz', storedName('\u00e9')];
  const to = await scratch(t);
  await assertDelivered(t, await extracted(readerOf(await backupOf([top(), ...filesNamed(names)])), to), names);

  const forms = ['\u00e9', 'e\u0301'].map(storedName);
  const both = await extracted(readerOf(await backupOf([top(), ...filesNamed(forms)])), await scratch(t));
  t.match(both, { files: 2, renaming_count: 1 });
  t.equal((await readdir(both.to)).length, 2);
});

for (const [title, refuses] of [
  ['without hard links', () => -EPERM],
  ['with a limit on links', (name: string) => (name === 'b' ? -EMLINK : 0)],
] as const) {
  t.test(`a copy keeps the attributes and the holes, ${title}`, async (t) => {
    const io = nativeIo();
    const linkEntry = io.linkEntry.bind(io);
    t.capture(
      io,
      'linkEntry',
      (fd: number, name: string, toFd: number, toName: string) => refuses(toName) || linkEntry(fd, name, toFd, toName),
    );
    const backup = await backupOf([
      top(),
      withAttributes(node(2, 'a', 2 ** 24), { mode: 0o100640 }, true),
      { kind: 'xattr', name: 'user.note', value: TEXT },
      ...data(TEXT),
      hardLink(2, 'b', TOP),
    ]);
    const to = await scratch(t);
    t.has(await extracted(readerOf(backup), to), { files: 2, problem_count: 0, renaming_count: 0 });
    const first = await lstat(join(to, 'a'));
    const copy = await lstat(join(to, 'b'));
    t.has(copy, { mode: 0o100640, size: 2 ** 24, nlink: 1, mtimeMs: first.mtimeMs });
    t.ok(copy.blocks < 4096);
    t.ok((await readFile(join(to, 'b'))).equals(Buffer.concat([TEXT], 2 ** 24)));
    t.match((await run('getfattr', ['-d', join(to, 'b')])).stdout, 'user.note="text"');
  });
}

t.test('a substitute takes the name of no other file, and is reported again after an interruption', async (t) => {
  const long = 'x'.repeat(256);
  const alone = await extracted(readerOf(await backupOf([top(), ...filesNamed([long])])), await scratch(t));
  const names = [storedPath(alone, `/${long}`).slice(1), long];
  const backup = await backupOf([top(), ...filesNamed(names)]);
  const to = join(await scratch(t), 'out');
  await mkdir(to);
  const work = newWork();
  work.gauge.begin = (step) => {
    if (step === 'publishing') throw new OperatingError('ECANCELED', 'stopped');
  };
  await t.rejects(extracted(readerOf(backup), to, {}, work), { code: 'ECANCELED' });
  await assertDelivered(t, await extracted(readerOf(backup), to), names);
});

t.test('the rest of a damaged file is kept also if its name has no room for the suffix', async (t) => {
  const backup = await backupOf([top(), node(2, 'x'.repeat(255), 2_000_000), ...data(noise(1, 2_000_000))]);
  backup.bucket.rot(largestOf(backup.bucket), 1_000_000);
  const result = await extracted(readerOf(backup), await scratch(t));
  t.match(result.problems[0]?.reason, /the rest is in x+~[\da-f]{8}\.ostraka-damaged$/);
});
