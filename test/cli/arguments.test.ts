/**
 * Tests naming pools by their mount points and disks by any path, and that one damaged definition affects no other
 * pool.
 */
import { mkdir, readFile, rename, symlink, writeFile } from 'node:fs/promises';
import { basename, join, relative } from 'node:path';
import type { Command } from 'commander';
import t from 'tap';
import { buildProgram } from '../../src/cli/program.js';
import { exitCodes } from '../../src/cli/shared/exit-codes.js';
import { Output } from '../../src/cli/shared/output.js';
import { pathResolver } from '../../src/frontend/fuse/physical-path.js';
import { resolveArguments } from '../../src/cli/shared/pool-arguments.js';
import { resolveUserFolders } from '../../src/pool/config/folders.js';
import { readDefinition, writeDefinition } from '../../src/pool/config/pool-definition.js';
import { exists, TestPool } from '../support/pool.js';
import { longOnly } from '../support/tier.js';

const pool = await TestPool.create(t, { disks: 4, raw: true });
const at = (...parts: string[]): string => join(pool.root, ...parts);
const folders = resolveUserFolders(pool.env, 0);
const [, second = ''] = pool.disks;
await symlink(relative(pool.root, pool.mountpoint), at('link'));
await symlink(second, at('disk-link'));
await mkdir(folders.config, { recursive: true });
await writeFile(join(folders.config, 'broken.json'), '{\n  "version": 1,,');
await pool.init(['--code', '2,1', '--zone', `${at('disk-link')}=left`]);
await pool.ostraka(['mount', pool.name, at('link')]);
await mkdir(pool.at('inside'));
process.chdir(pool.root);

let warnings = '';
const sink = { write: (text: string) => (warnings += text) };
const context = { folders, output: new Output(sink, sink) };
const verbsOf = (command: Command): Command[] =>
  command.commands.length === 0 ? [command] : command.commands.flatMap(verbsOf);
const verbs = verbsOf(await buildProgram(context));

async function resolved(verb: Command | string, ...args: string[]): Promise<unknown[]> {
  const command = typeof verb === 'string' ? verbs.find((each) => each.name() === verb) : verb;
  if (command === undefined) throw new Error('no such verb');
  command.processedArgs = args;
  await resolveArguments(context, command);
  return args;
}

t.test('every verb that takes a pool or a disk resolves it', async (t) => {
  for (const verb of verbs) {
    const [poolArgument, next] = verb.registeredArguments;
    if (poolArgument?.description.startsWith('the pool') !== true || verb.name() === 'init') continue;
    const takesDisk = next?.description.includes('number') === true && !['SLOT', 'ID'].includes(next.name());
    t.same(await resolved(verb, 'link', 'disk-link'), [pool.name, takesDisk ? second : 'disk-link'], verb.name());
  }
  t.same(await resolved('init', 'link'), ['link'], 'a new pool may have the name of a mount point');
});

t.test('a pool', async (t) => {
  for (const text of [
    pool.name,
    pool.mountpoint,
    `${pool.mountpoint}/`,
    basename(pool.mountpoint),
    './link/',
    'link/inside/..',
  ]) {
    t.same(await resolved('status', text), [pool.name], text);
  }
  t.same(await resolved('status', 'unknown'), ['unknown'], 'the verb reports an unknown name');
  await t.rejects(resolved('status', at('nowhere', 'x')), { code: 'ENOENT', message: /no known pool/ });
  await t.rejects(resolved('unmount', 'link/inside'), { code: 'ENOENT', hint: `inside pool "${pool.name}"` });
  await symlink('loop', at('loop'));
  await t.rejects(resolved('status', './loop'), { code: 'ENOENT' }, 'a loop of links ends');
});

t.test('a disk', async (t) => {
  const { members } = await readDefinition(folders, pool.name);
  const disk = async (text: string): Promise<unknown> => (await resolved('drain', pool.name, text))[1];
  for (const text of [second, `${second}/`, relative(pool.root, second), 'disk-link', at('disk-link')]) {
    t.equal(await disk(text), second, text);
  }
  for (const text of ['1', members[0]?.id.slice(0, 8) ?? '', 'unknown']) t.equal(await disk(text), text);

  const directories = [at('2'), at('disk-link'), at('dangling')];
  await symlink('gone/disk', at('dangling'));
  const linked = members.map((member, i) => ({ ...member, directory: directories[i] ?? member.directory }));
  await writeDefinition(folders, { ...(await readDefinition(folders, pool.name)), name: 'linked', members: linked });
  t.same(await resolved('drain', 'linked', second), ['linked', at('disk-link')], 'the pool knows it by a link');
  t.same(await resolved('drain', 'linked', 'gone/disk'), ['linked', at('dangling')], 'it is missing');
  t.same(await resolved('drain', 'linked', '2'), ['linked', '2'], 'a number stays a number');
  t.match(warnings, /taken as disk 2.*write\s+\.\/2/s);
  t.same(await resolved('status', 'link'), [pool.name], 'of two pools with this mount point, the mounted one is meant');
});

t.test('the daemon gets the disk, and a damaged definition is only reported', async (t) => {
  const { stdout } = await pool.ostraka(['disk', 'drain', 'link', 'disk-link', '--cancel', '--json'], {
    cwd: pool.root,
  });
  t.match(JSON.parse(stdout), { disk: { number: 2 } });
  t.match((await pool.status()).disks[1], { zone: 'left' });
  const list = await pool.ostraka(['list']);
  t.match(list.stdout, pool.name);
  t.match(list.stderr, /broken.*line\s+2\s+column\s+16/s);
  t.match(
    (await pool.ostraka(['systemd', 'fstab', pool.mountpoint, pool.mountpoint])).stdout,
    new RegExp(`^${pool.name} `),
  );
});

t.test('a hung mount is not entered', { skip: longOnly }, async (t) => {
  const pid = await pool.pid();
  process.kill(pid, 'SIGSTOP');
  try {
    t.same(await resolved('status', 'link'), [pool.name]);
    t.equal((await (await pathResolver())('link/never-seen')).path, pool.at('never-seen'));
  } finally {
    process.kill(pid, 'SIGCONT');
  }
});

t.test('a dead mount, and none', { skip: longOnly }, async (t) => {
  await pool.kill9();
  await pool.ostraka(['mount', pool.name, at('link')]);
  t.ok(await exists(pool.at('inside')), 'a dead mount behind a link is replaced');
  await pool.kill9();
  await pool.ostraka(['umount', at('link')]);
  t.notMatch(await readFile('/proc/self/mountinfo', 'utf8'), pool.mountpoint);
  await t.rejects(resolved('status', 'link'), { code: 'ENOENT', hint: /linked/ }, 'two pools were last mounted there');
  await rename(join(folders.config, 'linked.json'), at('linked.json'));
  t.same(await resolved('status', 'link'), [pool.name]);
  t.equal((await pool.ostraka(['umount', at('link')], { mayFail: true })).code, exitCodes.missing.code);
  process.chdir('/');
});
