/**
 * Exports the mount with a private smbd on an unprivileged loopback port, and uses it with smbclient. Samba stores
 * streams and DOS attributes in extended attributes, so those are tested too. The server also has the shares of
 * docs/guides/sharing.md.
 */
import t from 'tap';
import { spawn } from 'node:child_process';
import { lstat, mkdir, readFile, readdir, rm, stat, statfs, truncate, writeFile } from 'node:fs/promises';
import { adapted, codeBlocks } from '../../support/code-blocks.js';
import { Place, lacking, shell } from '../../support/place.js';
import { mainProgram, sleep, TestPool, until, type Teardown } from '../../support/pool.js';
import { run, type RunResult } from '../../support/run.js';
import { digests, randomFile, sha256, smallTree } from '../../support/tree.js';
import { offersFullSync } from './apple-relay.js';
import { freePort } from '../../support/ports.js';

const MiB = 1024 ** 2;
const GUIDE = 'docs/guides/sharing.md';
/** This user of every Debian system stands in for the guide's. */
const USER = 'daemon';
/** Settings with a folder of its own each. */
const FOLDERS = [
  'private dir',
  'lock directory',
  'state directory',
  'cache directory',
  'pid directory',
  'ncalrpc dir',
  'binddns dir',
];

/**
 * Names are as on Windows: upper and lower case are the same, a file that another one has open with a lock is refused.
 */
function configuration(place: Place, port: number): string {
  return `[global]
    smb ports = ${port}
    interfaces = lo
    bind interfaces only = yes
    disable netbios = yes
    server role = standalone server
    passdb backend = tdbsam
    load printers = no
    disable spoolss = yes
    log file = ${place.beside('samba', 'log')}
    ${FOLDERS.map((name) => `${name} = ${place.beside('samba', name.replace(' ', '-'))}`).join('\n    ')}
    kernel oplocks = no
    min protocol = SMB2
  [share]
    path = ${place.at('share')}
    read only = no
    vfs objects = acl_xattr streams_xattr
    store dos attributes = yes
    ea support = yes
    strict allocate = yes
    strict sync = yes
    posix locking = yes
`;
}

class Share {
  private constructor(
    readonly place: Place,
    readonly port: number,
    readonly settings: string,
  ) {}

  static async create(t: Teardown): Promise<Share> {
    const place = await Place.create(t);
    const share = new Share(place, await freePort(), place.beside('samba', 'smb.conf'));
    for (const name of FOLDERS) {
      await mkdir(place.beside('samba', name.replace(' ', '-')), { recursive: true, mode: 0o755 });
    }
    await mkdir(place.at('share'));
    const [example = ''] = await codeBlocks(GUIDE, 'Samba', 'ini');
    const guide = adapted(example, { '/srv/photos': place.root, '= ann': `= ${USER}`, '500G': '100M' });
    await writeFile(share.settings, configuration(place, share.port) + guide);
    await run('sh', ['-c', 'printf "secret\\nsecret\\n" | smbpasswd -L -c "$1" -s -a root', 'sh', share.settings]);
    share.#start(t);
    let said = '';
    const answers = async (): Promise<boolean> => {
      const { code, stdout, stderr } = await share.client('ls');
      said = stdout + stderr;
      return code === 0;
    };
    await until('smbd answers', answers, 60_000).catch(async (error: unknown) => {
      throw new Error(
        `${String(error)}\n${said}\n${await readFile(place.beside('samba', 'log'), 'utf8').catch(() => 'no log')}`,
      );
    });
    return share;
  }

  /** smbd has a process for each connection; they end with their group. */
  #start(t: Teardown): void {
    const server = spawn('smbd', ['-F', '--no-process-group', '-s', this.settings], {
      stdio: 'ignore',
      detached: true,
    });
    t.teardown(() => {
      try {
        process.kill(-(server.pid ?? 0), 'SIGKILL');
      } catch {
        // It has ended.
      }
    });
  }

  /** Runs commands of smbclient. */
  client(...commands: readonly string[]): Promise<RunResult> {
    const args = [
      '-s',
      this.settings,
      '-p',
      String(this.port),
      '-U',
      'root%secret',
      '//127.0.0.1/share',
      '-c',
      commands.join('; '),
    ];
    return run('smbclient', args, { mayFail: true, cwd: this.place.scratch });
  }

  /** Runs commands of smbclient on a share of the guide, as its user. */
  guideClient(name: string, commands: readonly string[], port = this.port): Promise<RunResult> {
    const args = [
      '-s',
      this.settings,
      '-p',
      String(port),
      '-U',
      `${USER}%secret`,
      '-m',
      'SMB2_10',
      `//127.0.0.1/${name}`,
    ];
    return run('smbclient', [...args, '-c', commands.join('; ')], { mayFail: true, cwd: this.place.scratch });
  }

  at(...parts: readonly string[]): string {
    return this.place.at('share', ...parts);
  }
}

type Checks = Pick<typeof t, 'same'>;

/** Fails with smbclient's output after an error, even if smbclient exited with 0. */
function went(t: Checks, { code, stdout, stderr }: RunResult): void {
  const errors = (stdout + stderr).split('\n').filter((line) => /NT_STATUS_(?!OK)/.test(line));
  t.same({ code, errors }, { code: 0, errors: [] });
}

const skip = await lacking('smbd', 'smbclient', 'smbpasswd', 'getfattr');

t.test('a share on the mount', { skip }, async (t) => {
  const share = await Share.create(t);
  const { place } = share;

  await t.test('put and get of a large file, a tree, and names', async (t) => {
    const sum = await randomFile(place.beside('large'), 48 * MiB + 77);
    went(t, await share.client('put large', 'get large large-back'));
    t.equal(await sha256(share.at('large')), sum, 'on the mount');
    t.equal(await sha256(place.beside('large-back')), sum, 'and back');
    const want = await digests(`${smallTree}/v4/core`);
    await run('cp', ['-a', `${smallTree}/v4/core`, place.beside('tree')]);
    went(t, await share.client('recurse', 'prompt', 'mput tree'));
    t.same(await digests(share.at('tree')), want, 'a tree');
    await mkdir(place.beside('back'));
    went(t, await share.client(`lcd ${place.beside('back')}`, 'recurse', 'prompt', 'mget tree'));
    t.same(await digests(place.beside('back', 'tree')), want, 'and back');
    await writeFile(place.beside('a'), 'a');
    went(t, await share.client('put a "Ünïcode Näme.txt"', 'get "üNÏCODE näme.TXT" found'));
    t.equal(await readFile(place.beside('found'), 'utf8'), 'a', 'upper and lower case are the same');
    t.ok((await readdir(share.place.at('share'))).includes('Ünïcode Näme.txt'));
  });

  await t.test('mkdir, rename, delete, links', async (t) => {
    went(
      t,
      await share.client('mkdir d', 'mkdir d\\e', 'cd d', 'put a one', 'rename one e\\two', 'hardlink e\\two three'),
    );
    t.same([await readdir(share.at('d')), await readdir(share.at('d', 'e'))], [['e', 'three'], ['two']]);
    t.equal((await stat(share.at('d', 'three'))).ino, (await stat(share.at('d', 'e', 'two'))).ino);
    t.match((await share.client('rmdir d')).stdout, /NT_STATUS_DIRECTORY_NOT_EMPTY/);
    went(
      t,
      await share.client(
        'put a d\\four',
        'rename d\\four d\\three -f',
        'del d\\three',
        'del d\\e\\two',
        'rmdir d\\e',
        'rmdir d',
      ),
    );
    await t.rejects(lstat(share.at('d')), { code: 'ENOENT' });
    // smbd takes the other name for the file that it has just opened, and refuses; on an ext4 just so.
    went(t, await share.client('put a five', 'hardlink five six'));
    t.match(
      (await share.client('rename five six -f')).stdout,
      /NT_STATUS_ACCESS_DENIED/,
      'one link over another of the same file',
    );
    went(t, await share.client('del five', 'del six', 'deltree tree'));
    await t.rejects(lstat(share.at('tree')), { code: 'ENOENT' });
  });

  await t.test('attributes, streams, times', async (t) => {
    went(t, await share.client('put a attributes', 'put a attributes:stream', 'setmode attributes +rhs'));
    t.match(
      (await share.client('allinfo attributes')).stdout,
      /attributes: RHSA \(27\)[\s\S]*stream: \[:stream:\$DATA\], 1 bytes/,
    );
    const names = (await run('getfattr', ['-m', '-', share.at('attributes')])).stdout;
    for (const name of ['user.DOSATTRIB', 'user.DosStream.stream:$DATA']) t.ok(names.includes(name), name);
    went(t, await share.client('get attributes:stream stream'));
    t.equal(await readFile(place.beside('stream'), 'utf8'), 'a');
    went(t, await share.client('utimes attributes -1 -1 2011:11:11-11:11:11 -1'));
    t.equal((await stat(share.at('attributes'))).mtime.getUTCFullYear(), 2011);
  });

  await t.test('several clients at a time, and what changes on the mount is seen', async (t) => {
    const sums = await Promise.all([0, 1, 2].map((i) => randomFile(place.beside(`client${i}`), 8 * MiB + i)));
    const put = await Promise.all(
      sums.map((_, i) => share.client(`put client${i}`, `get client${i} again${i}`, `rename client${i} moved${i}`)),
    );
    for (const result of put) went(t, result);
    for (const [i, sum] of sums.entries()) {
      t.equal(await sha256(share.at(`moved${i}`)), sum);
      t.equal(await sha256(place.beside(`again${i}`)), sum);
    }
    await truncate(share.at('moved0'), 1234);
    await writeFile(share.at('beside'), 'made on the mount');
    await rm(share.at('moved1'));
    went(t, await share.client('get moved0 short', 'get beside beside'));
    t.equal((await stat(place.beside('short'))).size, 1234);
    t.equal(await readFile(place.beside('beside'), 'utf8'), 'made on the mount');
    t.match((await share.client('get moved1')).stdout, /NT_STATUS_OBJECT_NAME_NOT_FOUND/);
    t.match((await share.client('ls')).stdout, /\d+ blocks of size \d+\. \d+ blocks available/);
  });
});

t.test('the shares of the guide', { skip }, async (t) => {
  const share = await Share.create(t);
  const { place } = share;
  const { pool } = place;
  const [commands = ''] = await codeBlocks(GUIDE, 'Samba', 'sh');
  const script = adapted(commands, {
    '/srv/photos': place.root,
    ' ann': ` ${USER}`,
    smbpasswd: 'printf "secret\\nsecret\\n" | smbpasswd -L -c "$1" -s',
    'ostraka snapshot schedule photos': pool === undefined ? ':' : `"$2" "$3" snapshot schedule ${pool.name}`,
  });
  await shell(script, [share.settings, process.execPath, mainProgram], {
    env: { ...(pool?.env ?? process.env), NODE_OPTIONS: '' },
  });
  const family = (...commands: readonly string[]): Promise<RunResult> => share.guideClient('family', commands);
  const local = (name: string): Promise<string> => readFile(place.beside(name), 'utf8');
  const tokenOf = (name: string): string => name.replace(/(.*)-(.*)-(.*)T(.*)-(.*)-(.*)Z/, '@GMT-$1.$2.$3-$4.$5.$6');

  await t.test('a client learns of a full quota when it writes', { skip: pool === undefined }, async (t) => {
    await mkdir(share.at('limited'));
    await pool?.ostraka(['quota', 'set', share.at('limited'), '--bytes', '2M']);
    await randomFile(place.beside('three'), 3 * MiB);
    const { stdout, stderr } = await share.client('cd limited', 'put three');
    t.match(stdout + stderr, /cli_push returned NT_STATUS_DISK_FULL/);
    await rm(share.at('limited'), { recursive: true });
  });

  await t.test('snapshots are the previous versions of a file', { skip: pool === undefined }, async (t) => {
    if (pool === undefined) return;
    const names = async (): Promise<string[]> => readdir(place.at('.ostraka', 'snapshots'));
    await until('the schedule takes a snapshot', async () => (await names()).length > 0, 120_000);
    const [scheduled = ''] = await names();
    // A second snapshot in the same second would get a name that Samba cannot parse.
    await sleep(1000);
    await writeFile(place.beside('draft'), 'first draft');
    went(t, await family('mkdir letters', 'put draft letters\\one', 'put draft letters\\two'));
    const { name } = (await pool.json(['snapshot', 'create', pool.name])) as { name: string };
    await pool.ostraka(['snapshot', 'create', pool.name, 'not-a-time']);
    await writeFile(place.beside('draft'), 'second');
    went(t, await family('put draft letters\\one', 'del letters\\two'));

    const token = tokenOf(name);
    const listed: string[] = (await family('allinfo letters')).stdout.match(/@GMT-[\d.-]+/g) ?? [];
    t.same([listed.includes(token), listed.includes(tokenOf(scheduled))], [true, true]);
    t.ok(listed.length < (await names()).length, 'a snapshot with another name is not listed');
    t.match(
      (await family(`ls ${token}\\letters\\*`)).stdout,
      /\btwo\b/,
      'the folder of that time has the deleted file',
    );
    went(t, await family(`get ${token}\\letters\\one one`, `get ${token}\\letters\\two two`, 'get letters\\one now'));
    t.same(await Promise.all(['one', 'two', 'now'].map(local)), ['first draft', 'first draft', 'second']);
    // Otherwise Windows could not restore a version without shadow:fixinodes.
    const old = await stat(place.at('.ostraka/snapshots', name, 'family/letters/one'));
    const present = await stat(place.at('family/letters/one'));
    t.not(old.ino, present.ino, 'a version has its own inode number');
  });

  await t.test("a Mac's streams", async (t) => {
    await writeFile(place.beside('draft'), 'text');
    const info = Buffer.alloc(60);
    info.write('AFP\0\0\0\x01\0');
    info.write('TEXTttxt', 16);
    await writeFile(place.beside('info'), info);
    const fork = await randomFile(place.beside('fork'), MiB + 1);
    const other = await randomFile(place.beside('other'), pool ? 60_000 : 999);
    went(
      t,
      await family(
        'put draft mac',
        'put info mac:AFP_AfpInfo',
        'put fork mac:AFP_Resource',
        'put other mac:tags',
        'rename mac moved',
      ),
    );
    went(
      t,
      await family('get moved:AFP_AfpInfo info-back', 'get moved:AFP_Resource fork-back', 'get moved:tags other-back'),
    );
    t.match(await local('info-back'), 'TEXTttxt');
    t.same([await sha256(place.beside('fork-back')), await sha256(place.beside('other-back'))], [fork, other]);
    t.ok((await stat(place.at('family', '._moved'))).size > MiB, 'the resource fork is a file');
  });

  await t.test('Time Machine', async (t) => {
    const offers = (name: string): Promise<boolean | undefined> =>
      offersFullSync(share.port, (port) => share.guideClient(name, ['ls'], port));
    t.same([await offers('macs'), await offers('family')], [true, false], 'only its share has the capability');
    const spaceMiB = async (): Promise<number[]> => {
      const [, all, size, free] =
        /(\d+) blocks of size (\d+)\. (\d+) blocks/.exec((await share.guideClient('macs', ['ls'])).stdout) ?? [];
      return [all, free].map((blocks) => (Number(blocks) * Number(size)) / MiB);
    };
    t.same(await spaceMiB(), [100, 100], 'the disk has the size of the limit');
    await writeFile(
      place.beside('Info.plist'),
      `<dict>\n<key>band-size</key>\n<integer>${8 * MiB}</integer>\n</dict>\n`,
    );
    const band = await randomFile(place.beside('band'), 8 * MiB);
    const bundle = [
      'mkdir a.sparsebundle',
      'cd a.sparsebundle',
      'put Info.plist',
      'mkdir bands',
      'put band bands\\0',
      'put band bands\\1',
    ];
    went(t, await share.guideClient('macs', bundle));
    t.equal(await sha256(place.at('macs/a.sparsebundle/bands/1')), band);
    t.same(await spaceMiB(), [100, 84], 'the bands count');
  });
});

t.test('copies to a pool that fills', { skip }, async (t) => {
  const share = await Share.create(t);
  const { place } = share;
  const { bavail, bsize } = await statfs(place.root);
  await run('fallocate', ['-l', String(bavail * bsize - 20 * MiB), place.at('filler')]);
  await randomFile(place.beside('film'), 7 * MiB);
  const sum = await sha256(place.beside('film'));
  const copied: string[] = [];
  let said = '';
  for (let number = 0; number < 10 && said === ''; number++) {
    const { stdout, stderr } = await share.client(`put film film${number}`);
    said = /NT_STATUS_\w+/.exec(stdout + stderr)?.[0] ?? '';
    if (said === '') copied.push(`film${number}`);
  }
  t.equal(said, 'NT_STATUS_DISK_FULL');
  t.ok(copied.length >= 2, `${copied.length} copies have succeeded`);
  await rm(place.at('filler'));
  went(t, await share.client('put film again'));
  await TestPool.dropCaches();
  for (const name of [...copied, 'again']) t.equal(await sha256(share.at(name)), sum, name);
});
