/**
 * Exports the mount with NFS-Ganesha as docs/guides/sharing.md says, in a network namespace of its own. The client is
 * libnfs, which needs no NFS in the kernel.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, readFile, rename, stat, writeFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { adapted, codeBlocks } from '../../support/code-blocks.js';
import { lacking, Place, shell } from '../../support/place.js';
import { until } from '../../support/pool.js';
import { run, type RunResult } from '../../support/run.js';
import { randomFile, sha256 } from '../../support/tree.js';

/** native/setup.sh unpacks it here. */
const GANESHA = join(process.env.XDG_CACHE_HOME ?? join(homedir(), '.cache'), 'ostraka/ganesha');
const PROGRAM = join(GANESHA, 'usr/bin/ganesha.nfsd');
/** An address in the guide's network. */
const ADDRESS = '192.168.1.1';
const UID = 1234;

const skip =
  (await lacking('nfs-cp', 'ip')) || (!existsSync(PROGRAM) && 'there is no ganesha.nfsd: run "sh native/setup.sh nfs"');

t.test('an export of the mount', { skip }, async (t) => {
  const place = await Place.create(t);
  await shell('install -d -o "$1" "$2"', [String(UID), place.at('family')]);
  const libraries = (await shell('echo "$1"/usr/lib/*-linux-*', [GANESHA])).stdout.trim();
  const [example = ''] = await codeBlocks('docs/guides/sharing.md', 'NFS', 'text');
  const own = {
    '/srv/photos': place.root,
    'NFS_CORE_PARAM {': `NFS_CORE_PARAM { Plugins_Dir = "${libraries}/ganesha";`,
  };
  await mkdir(place.beside('recovery'));
  const state = `NFSv4 { Graceless = true; UseGetpwnam = true; RecoveryRoot = "${place.beside('recovery')}"; }\nNFS_KRB5 { Active_krb5 = false; }\n`;
  await writeFile(place.beside('ganesha.conf'), adapted(example, own) + state);

  const options = ['-F', '-f', place.beside('ganesha.conf'), '-L', place.beside('log'), '-p', place.beside('pid')];
  const network = `ip link set lo up && ip address add ${ADDRESS}/32 dev lo && echo && exec "$@"`;
  const server = spawn('unshare', ['--net', 'sh', '-c', network, 'sh', PROGRAM, ...options], {
    stdio: ['ignore', 'pipe', 'inherit'],
    env: {
      PATH: `${process.env.PATH ?? ''}:/usr/sbin`,
      LD_LIBRARY_PATH: `${libraries}:${GANESHA}/usr/lib/ganesha:${GANESHA}/usr/lib`,
      DBUS_SYSTEM_BUS_ADDRESS: `unix:path=${place.beside('no-bus')}`,
    },
  });
  const ended = once(server, 'exit');
  t.teardown(async () => {
    server.kill('SIGKILL');
    await ended;
  });
  await Promise.race([once(server.stdout, 'data'), ended]);

  const url = (path: string, uid = UID, host = ADDRESS): string =>
    `nfs://${host}/family/${path}?version=4&uid=${uid}&gid=${uid}`;
  const client = (...command: readonly string[]): Promise<RunResult> =>
    run('nsenter', [`--net=/proc/${server.pid ?? 0}/ns/net`, ...command], { cwd: place.scratch });
  await until('the server answers', async () => (await client('nfs-ls', url(''))).code === 0, 60_000).catch(
    async (error: unknown) => {
      throw new Error(`${String(error)}\n${await readFile(place.beside('log'), 'utf8').catch(() => 'no log')}`);
    },
  );

  // Over NFS 4, Debian's libnfs fails to write a large file, even to ext4.
  const sums = await Promise.all([0, 1, 2, 3].map((at) => randomFile(place.beside(`file${at}`), 3000 + at)));
  await Promise.all(sums.map((_, at) => client('nfs-cp', `file${at}`, url(`file${at}`))));
  t.same(
    await Promise.all(sums.map((_, at) => sha256(place.at('family', `file${at}`)))),
    sums,
    'four clients write at a time',
  );
  t.equal((await stat(place.at('family', 'file0'))).uid, UID, 'as the user that they state');
  await t.rejects(client('nfs-cp', 'file0', url('of-root', 0)), /ACCESS/, 'except for root');
  await t.rejects(
    client('nfs-cp', url('file0', UID, '127.0.0.1'), 'refused'),
    /NOENT|ACCESS/,
    'another network has no access',
  );

  await writeFile(place.at('family', 'note'), 'first');
  t.equal((await client('nfs-cat', url('note'))).stdout, 'first');
  await writeFile(place.at('family', 'new'), 'the second');
  await rename(place.at('family', 'new'), place.at('family', 'note'));
  t.equal((await client('nfs-cat', url('note'))).stdout, 'the second', 'a change on the mount is seen at once');

  const large = await randomFile(place.at('family', 'large'), 20 * 1024 ** 2 + 1);
  await place.pool?.ostraka(['restart', place.pool.name]);
  await client('nfs-cp', url('large'), 'back');
  t.equal(await sha256(place.beside('back')), large, 'the export outlasts the daemon');
});
