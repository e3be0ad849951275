/** Tests help, import and settings without a mount, and the messages and exit codes of refused commands. */
import t from 'tap';
import { mkdir, open, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { chooseExitCode, exitCodes } from '../../src/cli/shared/exit-codes.js';
import { OperatingError } from '../../src/base/errors.js';
import { formatBytes } from '../../src/base/values/size.js';
import { ControlServer } from '../../src/admin/socket/control-server.js';
import { resolveUserFolders } from '../../src/pool/config/folders.js';
import { mainProgram, type Teardown } from '../support/pool.js';
import { run } from '../support/run.js';
import { Place, disks } from './place.js';
import { byTier, longOnly } from '../support/tier.js';
import { operations } from '../../src/admin/operations.js';

const { usage, missing, refused: busy, disks: bad } = exitCodes;
const six = ['d1', 'd2', 'd3', 'd4', 'd5', 'd6'];

async function withPool(t: Teardown): Promise<{ place: Place; paths: string[] }> {
  const place = await Place.create(t);
  const paths = await place.folders(...six);
  await place.ostraka(['init', 'photos', ...disks(paths)]);
  return { place, paths };
}

t.test('help', async (t) => {
  const place = await Place.create(t);
  const help = await place.ostraka(['--help']);
  t.equal(help.code, 0);
  t.match(help.stdout, /Exit codes:/);
  for (const { code, meaning } of Object.values(exitCodes)) t.match(help.stdout, `${code}  ${meaning}`);
  for (const verb of byTier(
    ['init'],
    ['init', 'mount', 'unmount', 'status', 'list', 'import', 'sync', 'quota', 'settings'],
  )) {
    const { code, stdout } = await place.ostraka([verb, '--help']);
    t.equal(code, 0, verb);
    t.match(stdout, /Example:\n {2}ostraka /, verb);
  }
  t.equal((await place.ostraka(['statsu'])).code, usage.code);
  t.match((await place.ostraka(['statsu'])).stderr, /Did you mean status/);
  t.match((await place.ostraka(['--version'])).stdout, /^\d+\.\d+\.\d+/);
});

t.test('output that has no room', async (t) => {
  const { env } = await Place.create(t);
  const { code, stderr } = await run('sh', ['-c', '"$@" >/dev/full', 'sh', process.execPath, mainProgram, 'list'], {
    env,
    mayFail: true,
  });
  t.equal(code, bad.code);
  t.match(stderr, /^ostraka: the output cannot be written: ENOSPC.*\n$/);
});

t.test('refusals', async (t) => {
  const { place } = await withPool(t);
  const refused = async (args: readonly string[], code: number, pattern: RegExp): Promise<void> => {
    const before = await place.content();
    const result = await place.ostraka(args);
    t.equal(result.code, code, `${args.join(' ')}: ${result.stderr}`);
    t.match(result.stderr, pattern, args.join(' '));
    t.match(result.stderr, /what to do/);
    t.same(await place.content(), before, 'nothing changed');
  };
  await place.folders('mnt', 'taken/inside');
  await writeFile(place.at('taken/inside/file'), '');
  await writeFile(place.at('file'), '');
  const mountpoint = place.at('mnt');
  await refused(['status', 'nobody'], missing.code, /no pool "nobody" is defined on this machine/);
  await refused(['mount', 'photos', place.at('none')], missing.code, /mount point does not exist/);
  await refused(['mount', 'photos', place.at('taken')], busy.code, /mount point is not empty/);
  await refused(['mount', 'photos', '/proc'], busy.code, /already mounted here/);
  await refused(
    ['mount', 'photos', mountpoint, '-o', 'ro,sideways'],
    usage.code,
    /"sideways" is not a supported mount option/,
  );
  await refused(
    ['mount', 'photos', place.root, '-o', 'nonempty'],
    busy.code,
    /would hide .*d1, a disk of pool "photos"/,
  );
  await refused(['unmount', 'photos'], missing.code, /pool "photos" is not mounted/);
  await refused(['settings', 'photos', 'colour=red'], usage.code, /no setting "colour"/);
  await refused(
    ['settings', 'photos', 'durability=close', 'read-cache=none'],
    usage.code,
    /"none" is not a valid value/,
  );
  if (!longOnly) {
    await refused(['mount', 'nobody', mountpoint], missing.code, /no pool "nobody" is defined on this machine/);
    await refused(['mount', 'photos', place.at('file')], missing.code, /mount point is not a directory/);
    await refused(['unmount', mountpoint], missing.code, /no known pool is mounted/);
    await refused(['sync', 'photos'], missing.code, /not mounted/);
    await refused(
      ['settings', 'photos', 'durability=often'],
      usage.code,
      /"often" is not a valid value for durability/,
    );
    await refused(['settings', 'nobody'], missing.code, /no pool "nobody"/);
  }
});

t.test('the empty folder of a disk that is away is no mount point', async (t) => {
  const { place, paths } = await withPool(t);
  await place.ostraka(['init', 'other', ...disks(await place.folders('o1'))]);
  const [first = ''] = paths;
  await rename(first, place.at('away'));
  await mkdir(first);
  for (const name of ['photos', 'other']) {
    const { code, stderr } = await place.ostraka(['mount', name, first]);
    t.equal(code, busy.code);
    t.match(stderr, /would hide .*d1, a disk of pool "photos"/);
  }
});

t.test(
  'a user without a home directory needs none where the folders are given',
  { skip: process.geteuid?.() !== 0 && 'needs root' },
  async (t) => {
    const { HOME } = process.env;
    const folders = { config: '/c', state: '/s', run: '/r' };
    delete process.env.HOME;
    process.seteuid?.(4242);
    try {
      t.same(
        resolveUserFolders({ OSTRAKA_CONFIG_DIR: '/c', OSTRAKA_STATE_DIR: '/s', OSTRAKA_RUN_DIR: '/r' }, 4242),
        folders,
      );
      t.throws(() => resolveUserFolders({ OSTRAKA_CONFIG_DIR: '/c' }, 4242), {
        code: 'ENOENT',
        message: 'user 4242 has no home directory',
        hint: /Set HOME/,
      });
    } finally {
      process.seteuid?.(0);
      process.env.HOME = HOME;
    }
  },
);

t.test('sync: a file that cannot be read keeps no other from the disks', async (t) => {
  const { place } = await withPool(t);
  const [mountpoint = ''] = await place.folders('mnt', 'run');
  for (const name of ['first', 'hidden', 'last']) {
    await writeFile(join(mountpoint, name), '', { mode: name === 'hidden' ? 0 : 0o600 });
  }
  const asked: string[] = [];
  const daemon = await ControlServer.open(place.at('run/photos.sock'), operations, ({ request: { verb } }) => {
    asked.push(verb);
    return Promise.resolve(verb === 'writers' ? { mountpoint, paths: ['first', 'hidden', 'removed', 'last'] } : {});
  });
  t.teardown(() => daemon.close());
  const command = [process.execPath, mainProgram, 'sync', 'photos'];
  // Root may read everything, unless it gives that up.
  const bounded =
    process.geteuid?.() === 0 ? ['setpriv', '--bounding-set=-dac_override,-dac_read_search', ...command] : command;
  const { code, stdout, stderr } = await run('env', bounded, { env: place.env, mayFail: true });
  t.equal(code, exitCodes.permission.code, stderr);
  t.match(stderr, /may not be durable: EACCES[^]*path: .*\/hidden\n[^]*All other writes are durable/);
  t.equal(stdout, '');
  t.same(asked, ['writers', 'sync']);
});

t.test('disk replace --watch: until the old disk is empty, also where something else cannot be healed', async (t) => {
  const { place } = await withPool(t);
  await place.folders('run');
  const drains = ['waiting', 'running', 'done'];
  let healed = 'done';
  const emptyDisks = [1];
  const nothing = {
    doneBytes: 0,
    totalBytes: 0,
    doneItems: 0,
    totalItems: 0,
    ratePerSecond: 0,
    secondsLeft: null,
    message: 'disks are out',
  };
  const daemon = await ControlServer.open(place.at('run/photos.sock'), operations, async ({ request }) => {
    if (request.verb === 'status') return { disks: [{ number: 1, path: '/old', role: 'data', state: 'draining' }] };
    if (request.verb !== 'job') return { disk: { number: 7, path: '/new' }, warnings: [] };
    const state = request.kind === 'heal' ? healed : drains.shift();
    return { job: { kind: request.kind, state, ...nothing, result: { emptyDisks } } };
  });
  t.teardown(() => daemon.close());
  const replace = ['disk', 'replace', 'photos', '/old', '/new', '--watch'];
  t.match(await place.ostraka(replace), { code: 0, stdout: /Disk 1 \(\/old\) is empty/ });
  t.same(drains, [], 'the drain was watched to its end');
  healed = 'failed';
  drains.push('running', 'done');
  t.match(await place.ostraka(replace), { code: bad.code, stdout: '', stderr: /heal failed: disks are out/ });
  t.same(drains, []);
  emptyDisks.pop();
  drains.push('done');
  t.match(
    await place.ostraka(replace),
    { code: 1, stderr: /before the disk was found empty/ },
    'the drain was cancelled',
  );
});

t.test('settings', { skip: longOnly }, async (t) => {
  const { place } = await withPool(t);
  t.match(JSON.parse((await place.ostraka(['settings', 'photos', '--json'])).stdout), {
    durability: 'interval',
    'commit-interval': '1s',
  });
  t.equal((await place.ostraka(['settings', 'photos', 'durability=close', 'commit-interval=200ms'])).code, 0);
  t.equal((await place.ostraka(['settings', 'photos', 'durability'])).stdout, 'close\n');
  t.match((await place.ostraka(['settings', 'photos'])).stdout, /commit-interval +200ms +1s/);
});

t.test('import', async (t) => {
  const { place, paths } = await withPool(t);
  const elsewhere = { OSTRAKA_CONFIG_DIR: place.at('config2') };
  const own = await place.ostraka(['import', ...disks(paths.slice(1))], elsewhere);
  t.equal(own.code, 0, own.stderr);
  t.match(own.stderr, /not given; it was last seen at .*d1/);
  t.same(
    JSON.parse(await readFile(place.at('config2/photos.json'), 'utf8')),
    JSON.parse(await readFile(place.at('config/photos.json'), 'utf8')),
    'the same definition, from the disks alone',
  );
  const few = await place.ostraka(['import', ...disks(paths.slice(3))], elsewhere);
  t.equal(few.code, bad.code, few.stderr);
  t.match(few.stderr, /has code 4\+2, and 3 of its disks were not given/);

  // Disks at other places, one of them moved.
  await rename(paths[0] ?? '', place.at('moved'));
  await place.ostraka(['import', ...disks([place.at('moved'), ...paths.slice(1)])], elsewhere);
  t.match(JSON.parse(await readFile(place.at('config2/photos.json'), 'utf8')), {
    members: [{ directory: place.at('moved') }],
  });
  t.match(JSON.parse((await place.ostraka(['status', 'photos', '--json'])).stdout), {
    disks: [{ state: 'offline' }, { state: 'online' }],
  });

  const [other = ''] = await place.folders('other');
  await place.ostraka(['init', 'other', '--disk', other]);
  const mixed = await place.ostraka(['import', ...disks([...paths.slice(1), other])], elsewhere);
  t.equal(mixed.code, usage.code);
  t.match(mixed.stderr, /2 pools/);
  const foreign = await place.ostraka(
    ['import', ...disks([...(await place.folders('empty')), ...paths.slice(1)])],
    elsewhere,
  );
  t.equal(foreign.code, missing.code);
  t.match(foreign.stderr, /empty is not a disk of a pool/);

  // The name is another pool's on this machine.
  await rm(place.at('config2'), { recursive: true });
  await place.ostraka(['init', 'photos', ...disks(await place.folders('x1'))], elsewhere);
  const taken = await place.ostraka(['import', ...disks(paths.slice(1))], elsewhere);
  t.equal(taken.code, busy.code);
  t.match(taken.stderr, /another pool is already named "photos"/);
  t.equal((await place.ostraka(['import', ...disks(paths.slice(1)), '--name', 'old-photos'], elsewhere)).code, 0);
  t.match((await place.ostraka(['list'], elsewhere)).stdout, /old-photos[^]*photos/);
});

t.test('damaged superblocks are told, and left as they are', async (t) => {
  const { place, paths } = await withPool(t);
  const path = `${paths[2] ?? ''}/ostraka.superblock`;
  const file = await open(path, 'r+');
  const { size } = await file.stat();
  await file.write(Buffer.alloc(size, 0x5a), 0, size, 0);
  await file.close();
  const before = await place.content();
  const result = await place.ostraka(['import', ...disks(paths)], { OSTRAKA_CONFIG_DIR: place.at('config2') });
  t.equal(result.code, bad.code, result.stderr);
  t.match(result.stderr, /d3\/ostraka.superblock are damaged/);
  const init = await place.ostraka(['init', 'new', ...disks(paths)]);
  t.not(init.code, 0);
  t.match(JSON.parse((await place.ostraka(['status', 'photos', '--json'])).stdout), {
    disks: { 2: { state: 'offline', reason: /damaged/ } },
  });
  t.same(await place.content(), before, 'nothing changed');
});

t.test('damaged definitions', async (t) => {
  const { place } = await withPool(t);
  await place.ostraka(['init', 'other', ...disks(await place.folders('o1'))]);
  for (const text of byTier([''], ['', '{}', '{"version":2}', 'null'])) {
    await writeFile(place.at('config/photos.json'), text);
    const result = await place.ostraka(['status', 'photos']);
    t.equal(result.code, usage.code, result.stderr);
    t.match(result.stderr, /photos\.json/);
    t.match(result.stderr, /import/);
    for (const [verb, code] of [
      ['list', 0],
      ['status', usage.code],
    ] as const) {
      const all = await place.ostraka([verb]);
      t.equal(all.code, code, `${verb} tells of the others`);
      t.match(all.stdout, /other/);
      t.match(all.stderr, /photos/);
    }
  }
});

t.test('exit codes and figures', async (t) => {
  t.equal(chooseExitCode(new OperatingError('EBUSY', '')), busy.code);
  t.equal(chooseExitCode(new OperatingError('ECONNRESET', '')), exitCodes.failed.code);
  t.equal(chooseExitCode(new TypeError('')), exitCodes.internal.code);
  t.equal(formatBytes(0), '0 B');
  t.equal(formatBytes(1023), '1023 B');
  t.equal(formatBytes(1536), '1.5 KiB');
  t.equal(formatBytes(250 * 1024 ** 3), '250 GiB');
});
