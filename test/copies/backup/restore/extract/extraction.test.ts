/** Extracts backups in memory into real directories, as root and as an ordinary user. */
import { chmod, lstat, mkdir, readdir, readFile, readlink, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { OperatingError } from '../../../../../src/base/errors.js';
import { BackupReader } from '../../../../../src/copies/backup/restore/browse/backup-reader.js';
import type { ExtractResult } from '../../../../../src/copies/backup/restore/extract/extraction.js';
import { ExtractionTally } from '../../../../../src/copies/backup/restore/extract/tally.js';
import { STAGING, ExtractionTarget } from '../../../../../src/copies/backup/restore/extract/target.js';
import { parseSshAddress } from '../../../../../src/copies/backup/ssh/address.js';
import { SshDestination } from '../../../../../src/copies/backup/destinations/ssh-destination.js';
import { ACCESS_ACL, encodePosixAcl } from '../../../../../src/engine/namespace/api/acl.js';
import type { Change } from '../../../../../src/engine/namespace/api/tree-changes.js';
import { run } from '../../../../support/run.js';
import {
  backupOf,
  extracted,
  hardLink,
  newWork,
  pathsIn,
  readerOf,
  scratch,
  symlinkNode,
  withAttributes,
} from '../browse/support.js';
import { largestOf, writeNoise } from '../../damage-support.js';
import { pair } from '../../machines.js';
import { data, digestOf, file, node, noise, top, TOP } from '../../repository/support.js';

const asRoot = { skip: process.getuid?.() !== 0 && 'it needs root' };
const NOBODY = 65534;
const TEXT = Buffer.from('text');
/** The user 7 may read, and the group may not. */
const ACL = encodePosixAcl([
  { tag: 1, permissions: 6, id: 0 },
  { tag: 2, permissions: 4, id: 7 },
  { tag: 4, permissions: 0, id: 0 },
  { tag: 16, permissions: 4, id: 0 },
  { tag: 32, permissions: 0, id: 0 },
]);

const xattr = (name: string, value: Buffer = TEXT): Change => ({ kind: 'xattr', name, value });
const modeOf = async (...names: string[]): Promise<string> => ((await lstat(join(...names))).mode & 0o7777).toString(8);
const xattrsOf = async (path: string): Promise<string> => (await run('getfattr', ['-hd', '-m', '-', path])).stdout;
const named = ({ problems }: ExtractResult): string[] => problems.map(({ path }) => path).sort();

const TREE = [
  top(),
  withAttributes(node(2, 'fixed', 'directory'), { mode: 0o40555 }),
  withAttributes(node(3, 'program', 4, 2), { mode: 0o106554, uid: 12, gid: 34 }, true),
  xattr('trusted.s3.acl'),
  xattr('user.note'),
  ...data(TEXT),
  hardLink(3, 'again', TOP),
  node(4, 'sparse', 2 ** 30),
  ...data(TEXT, 2 ** 29),
  symlinkNode(5, 'link', '../outside'),
  xattr('trusted.mark'),
  withAttributes(node(6, 'pipe', 0), { mode: 0o10644 }),
  withAttributes(node(7, 'shared', 0), { mode: 0o100640, gid: 34 }),
  xattr(ACCESS_ACL, ACL),
  ...file(8, 'caf\xe9', TEXT),
];

/** Returns work that stops between two batches, or once all files are written. */
function interruptedAt(step: 'receiving' | 'publishing'): ReturnType<typeof newWork> {
  const work = newWork();
  const stop = (): never => {
    throw new OperatingError('ECANCELED', 'stopped');
  };
  if (step === 'receiving') work.gauge.advance = stop;
  else work.gauge.begin = (next) => (next === step ? stop() : undefined);
  return work;
}

t.test('root gets every attribute, and nothing is inherited', asRoot, async (t) => {
  const root = await scratch(t);
  const to = join(root, 'out');
  await run('setfacl', ['-d', '-m', 'u:99:rwx', root]);
  const result = await extracted(readerOf(await backupOf(TREE)), to);
  t.match(result, { files: 7, directories: 1, problem_count: 0, notes: { length: 0 } });
  t.match(await lstat(join(to, 'again')), { mode: 0o106554, uid: 12, gid: 34, nlink: 2 });
  for (const name of ['', 'fixed', 'again', 'link', 'pipe', 'sparse']) {
    t.equal((await lstat(join(to, name), { bigint: true })).mtimeNs, 1_700_000_000_000_000_005n, name);
    t.notMatch(await xattrsOf(join(to, name)), /acl/);
  }
  t.same([await modeOf(to), await modeOf(to, 'fixed'), await modeOf(to, 'pipe')], ['755', '555', '644']);
  const sparse = await lstat(join(to, 'sparse'));
  t.ok(sparse.size === 2 ** 30 && sparse.blocks < 1000);
  t.equal(await readlink(join(to, 'link')), '../outside');
  t.match(await xattrsOf(join(to, 'link')), 'trusted.mark="text"');
  t.match(await xattrsOf(join(to, 'again')), 'user.note="text"');
  t.match(await xattrsOf(join(to, 'shared')), ACL.toString('base64'));
  t.same(await readFile(Buffer.from(`${to}/caf\xe9`, 'latin1')), TEXT);
  t.same(await readdir(root), ['out']);
});

t.test('an ordinary user admits nobody new, and can repeat the command', asRoot, async (t) => {
  const root = await scratch(t);
  const to = join(root, 'out');
  const backup = await backupOf([...TREE, withAttributes(node(9, 'device', 0), { mode: 0o20600, rdev: 0x103 })]);
  await chmod(root, 0o777);
  process.seteuid?.(NOBODY);
  try {
    await t.rejects(extracted(readerOf(backup), to, { paths: [['fixed'], ['pipe']] }, interruptedAt('publishing')));
    const result = await extracted(readerOf(backup), to);
    t.same(named(result), ['/device']);
    t.match(result.notes.join(), /needs root.*reduced/);
  } finally {
    process.seteuid?.(0);
  }
  t.match(await lstat(join(to, 'fixed/program')), { mode: 0o100544, uid: NOBODY, nlink: 2 });
  t.equal(await modeOf(to, 'fixed'), '555');
  t.match(await xattrsOf(join(to, 'again')), 'user.note');
});

t.test('no name or link leads outside, and nothing is replaced', async (t) => {
  const root = await scratch(t);
  const to = join(root, 'out');
  const outside = join(root, 'outside');
  await Promise.all([mkdir(to), mkdir(outside)]);
  await symlink(outside, join(to, 'docs'));
  await symlink(join(outside, 'new'), join(to, 'dangling'));
  await writeFile(join(to, 'mine'), 'mine');
  const bad = ['', '.', '../outside/a', join(outside, 'b'), 'link/c', 'd\0', 'dangling', STAGING];
  const backup = await backupOf([
    top(),
    symlinkNode(2, 'link', outside),
    node(3, '..', 'directory'),
    ...file(4, 'f', TEXT, 3),
    node(5, 'docs', 'directory'),
    ...file(6, 'g', TEXT, 5),
    withAttributes(node(7, 'mine', 4), {}, true),
    ...data(TEXT),
    hardLink(7, 'other name', TOP),
    ...bad.flatMap((name, at) => file(10 + at, name, TEXT)),
  ]);
  const before = await lstat(outside);
  const result = await extracted(readerOf(backup), to);
  t.same(named(result), [...bad, '..', 'docs', 'mine'].map((name) => `/${name}`).sort());
  t.same(await lstat(outside), before);
  t.same(await readdir(root), ['out', 'outside']);
  t.same(await readdir(to), ['dangling', 'docs', 'link', 'mine', 'other name']);
  t.equal(await readFile(join(to, 'mine'), 'utf8'), 'mine');
  t.same(await readFile(join(to, 'other name')), TEXT);

  await symlink(outside, join(to, STAGING));
  await t.rejects(extracted(readerOf(backup), to), { code: 'EEXIST' });
  t.same(await lstat(outside), before);
});

t.test('files from a private directory stay private', async (t) => {
  const root = await scratch(t);
  const home = withAttributes(node(2, 'home', 'directory'), { mode: 0o40700 });
  const backup = await backupOf([top(), home, node(3, 'open', 'directory', 2), ...file(4, 'diary', TEXT, 3)]);
  await chmod(root, 0o755);
  for (const path of [['home'], ['home', 'open'], ['home', 'open', 'diary']]) {
    const empty = join(root, `empty${path.length}`);
    await mkdir(empty, 0o755);
    for (const to of [empty, join(root, `new${path.length}`)]) {
      await extracted(readerOf(backup), to, { paths: [path] });
      t.equal(await modeOf(to), '700');
    }
    await t.rejects(extracted(readerOf(backup), root, { paths: [path] }), { code: 'ENOTEMPTY' });
  }
  t.equal((await readdir(root)).length, 6);
});

t.test("a file returns to its owner's home, and to no other", asRoot, async (t) => {
  const root = await scratch(t);
  const home = withAttributes(node(2, 'home', 'directory'), { mode: 0o40700, uid: 12 });
  const backup = await backupOf([top(), home, ...file(3, 'diary', TEXT, 2)]);
  await run(
    'sh',
    ['-ec', 'chmod 755 .; for id in 12 13; do mkdir -p $id/docs; chown -R $id $id; chmod 700 $id; done'],
    { cwd: root },
  );
  const putBack = (to: string) => extracted(readerOf(backup), join(root, to), { paths: [['home', 'diary']] });
  for (const to of ['12', '12/docs']) t.has(await putBack(to), { files: 1 });
  await t.rejects(putBack('13'), { code: 'ENOTEMPTY' });
});

t.test('a damaged file costs only itself, and does not get its name', async (t) => {
  const to = await scratch(t);
  const big = noise(1, 2_000_000);
  const backup = await backupOf([
    top(),
    withAttributes(node(2, 'a', big.length), {}, true),
    ...data(big),
    hardLink(2, 'b', TOP),
    ...file(3, 'c', TEXT),
  ]);
  backup.bucket.rot(largestOf(backup.bucket), 1_000_000);
  t.same(named(await extracted(readerOf(backup), to)), ['/a', '/b']);
  t.same(await readdir(to), ['a.ostraka-damaged', 'c']);
  const rest = await readFile(join(to, 'a.ostraka-damaged'));
  t.ok(rest.subarray(0, 500_000).equals(big.subarray(0, 500_000)));
});

t.test('damage to the tree is named', async (t) => {
  const to = await scratch(t);
  const files = Array.from({ length: 1500 }, (_, at) => node(at + 2, noise(at, 40).toString('hex'), 0));
  const backup = await backupOf([top(), ...files]);
  for (const key of backup.bucket.keys('packs/')) {
    if (backup.bucket.bytes(key) > 30_000) backup.bucket.rot(key, 30_000);
  }
  const result = await extracted(readerOf(backup), to);
  t.same(named(result), ['/']);
  t.equal(result.files, files.length, 'those without names are in lost+found');
});

t.test('an interrupted extraction shows nothing, and is completed by the next', async (t) => {
  const big = noise(1, 5_000_000);
  const backup = await backupOf([top(), ...file(2, 'a', TEXT), ...file(3, 'b', big), ...file(4, 'c', TEXT)]);
  for (const step of ['receiving', 'publishing'] as const) {
    const to = join(await scratch(t), 'out');
    await t.rejects(extracted(readerOf(backup), to, {}, interruptedAt(step)), { code: 'ECANCELED' });
    t.same(await readdir(to), [STAGING]);
    if (step === 'publishing') await run('mv', [join(to, STAGING, 'files/a'), to]);
    await writeFile(join(to, 'c'), 'mine');
    t.same(named(await extracted(readerOf(backup), to)), ['/c']);
    t.same(await readdir(to), ['a', 'b', 'c']);
    t.ok(big.equals(await readFile(join(to, 'b'))));
    t.equal(await readFile(join(to, 'c'), 'utf8'), 'mine');
    t.equal(await modeOf(to), '755');
  }
});

t.test('the files outlast a power cut', asRoot, async (t) => {
  const root = await scratch(t);
  const inRoot = (script: string) => run('sh', ['-ec', script], { cwd: root });
  await inRoot('truncate -s 16M disk; mkfs.ext4 -q disk; mkdir mounted; mount -o loop disk mounted');
  try {
    await extracted(readerOf(await backupOf([top(), ...file(2, 'a', TEXT)])), join(root, 'mounted/out'));
    await inRoot('cp disk cut; umount mounted; mount -o loop cut mounted');
    t.same(await readFile(join(root, 'mounted/out/a')), TEXT);
  } finally {
    await inRoot('umount mounted');
  }
});

t.test('an extraction that did not fit can be repeated', asRoot, async (t) => {
  const to = await scratch(t);
  const backup = await backupOf([top(), node(2, 'd', 'directory'), ...file(3, 'a', noise(1, 2_000_000), 2)]);
  await run('mount', ['-t', 'tmpfs', '-o', 'size=1M', 'none', to]);
  try {
    await t.rejects(extracted(readerOf(backup), to), { code: 'ENOSPC' });
    await run('mount', ['-o', 'remount,size=3M', to]);
    t.has(await extracted(readerOf(backup), to), { files: 1, problem_count: 0 });
  } finally {
    await run('umount', [to]);
  }
});

t.test('one extraction at a time', async (t) => {
  const to = await scratch(t);
  const other = await ExtractionTarget.open(
    to,
    new ExtractionTally({ onProblem: () => undefined, onRenaming: () => undefined }),
  );
  await t.rejects(extracted(readerOf(await backupOf([top()])), to), { code: 'EBUSY' });
  await other.close();
});

t.test('from another pool, over a link that breaks', async (t) => {
  const { world, nas, vault } = await pair(t);
  const digest = await writeNoise(nas, 'big', 9_000_000);
  await nas.copy();
  const work = newWork(world.clock);
  const connect = async (address: string) => new SshDestination(parseSshAddress(address), vault.connect(), work);
  const reader = new BackupReader(connect, 'ssh://vault/tank/copy');
  t.same(await pathsIn(await reader.open({}), ['big']), ['/big']);
  t.same(await pathsIn(await reader.open({})), ['/big', '/first']);
  vault.faults = { breaksAfterSentBytes: 5_000_000 };
  const to = await scratch(t);
  t.match(await extracted(reader, to, {}, work), { files: 2, problem_count: 0 });
  t.equal(digestOf(await readFile(join(to, 'big'))), digest);
});
