/**
 * Tests the keys of encrypted pools through the command: unlocking, wrong keys, passing the key to the next daemon, and
 * changing keys.
 */
import t from 'tap';
import { bundlePath } from '../../src/base/entry-points.js';
import { randomBytes } from 'node:crypto';
import { chmod, mkdir, readdir, readFile, readlink, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { must } from '../../src/base/assert.js';
import { exitCodes } from '../../src/cli/shared/exit-codes.js';
import { decodeSlot, encodeSlot, SUPERBLOCK_FILE } from '../../src/data/disk/identity/superblock.js';
import { cannotResend } from '../support/place.js';
import { exists, mainProgram, TestPool, until } from '../support/pool.js';
import { run, type RunResult } from '../support/run.js';
import { longOnly } from '../support/tier.js';

const DENIED = exitCodes.permission.code;

/** Runs a command on a terminal, and answers each prompt with the next of the lines in its first argument. */
const ON_TERMINAL = `
import json, os, pty, sys
answers, shown, seen = json.loads(sys.argv[1]), b'', 0
pid, terminal = pty.fork()
if pid == 0: os.execv(sys.argv[2], sys.argv[2:])
while True:
  try: data = os.read(terminal, 4096)
  except OSError: break
  shown += data
  if answers and shown[seen:].endswith((b'passphrase: ', b'": ')):
    seen = len(shown)
    answer = answers.pop(0).encode()
    os.write(terminal, answer if answer == b'\\x03' else answer + b'\\r')
sys.stdout.buffer.write(shown)
sys.exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) & 255)
`;

function typing(
  pool: Pick<TestPool, 'env'>,
  answers: readonly string[],
  ...args: readonly string[]
): Promise<RunResult> {
  const command = [JSON.stringify(answers), process.execPath, mainProgram, ...args];
  return run('python3', ['-I', '-c', ON_TERMINAL, ...command], { env: pool.env, mayFail: true });
}

function piping(pool: TestPool, input: string, ...args: readonly string[]): Promise<RunResult> {
  return run('sh', ['-c', 'printf "%s\\n" "$0" | "$@"', input, process.execPath, mainProgram, ...args], {
    env: pool.env,
    mayFail: true,
  });
}

function attempt(pool: TestPool, ...args: readonly string[]): Promise<RunResult> {
  return pool.ostraka(args, { mayFail: true });
}

async function keyFile(pool: TestPool, name: string, content: Buffer | string = randomBytes(256)): Promise<string> {
  await writeFile(join(pool.root, name), content, { mode: 0o600 });
  return join(pool.root, name);
}

/** Lists the name, time and checksum of every file of the disks and of the configuration, state and run directories. */
async function allFiles({ root }: TestPool): Promise<string> {
  return (
    await run('sh', ['-c', "find . -printf '%p %T@\\n' | sort; find . -type f -exec cksum {} + | sort"], { cwd: root })
  ).stdout;
}

async function keyDescriptors(pid: number): Promise<number> {
  const links = await Promise.all(
    (await readdir(`/proc/${pid}/fd`)).map((fd) => readlink(`/proc/${pid}/fd/${fd}`).catch(() => '')),
  );
  return links.filter((link) => link.includes('ostraka-key')).length;
}

t.test('a restart and a crash need no key file', async (t) => {
  const pool = await TestPool.create(t, { disks: 3, encrypt: true });
  await pool.mount();
  await writeFile(pool.at('file'), 'content');
  await rm(pool.keyFile);
  await pool.ostraka(['restart', pool.name]);
  const first = await pool.pid();
  t.equal(await keyDescriptors(first), 0, 'the daemon has nothing that a child could inherit');
  await pool.killPid(first);
  await until('the next daemon runs', async () => (await pool.pid()) !== first && (await exists(pool.at('file'))));
  t.equal(await readFile(pool.at('file'), 'utf8'), 'content');
  t.match(await pool.status(), { encrypted: true, state: 'mounted' });
});

t.test('a missing, wrong or unusable key changes nothing', { skip: longOnly }, async (t) => {
  const pool = await TestPool.create(t, { encrypt: true });
  const { name } = pool;
  await pool.ostraka(['snapshot', 'create', name]);
  await pool.ostraka(['index', 'export', name, join(pool.root, 'export')]);
  await pool.ostraka(['encryption', 'forget-key-file', name]);
  const wrong = await keyFile(pool, 'wrong');
  const unusable = { empty: await keyFile(pool, 'empty', '\n'), larger: '/dev/zero', directory: pool.root };
  const before = await allFiles(pool);
  const commands = [
    ['mount', name, pool.mountpoint],
    ['serve', name],
    ['check', name],
    ['scrub', name, '--watch'],
    ['settings', name, 'durability=close'],
    ['user', 'list', name],
    ['recover', name, '--yes'],
    ['index', 'import', name, join(pool.root, 'export'), '--yes'],
    ['import', '--disk', ...pool.disks],
    ['encryption', 'replace-recovery-key', name],
  ];
  for (const command of commands) {
    t.match(
      await attempt(pool, ...command),
      { code: DENIED, stderr: /is encrypted, and no key was given/ },
      command.join(' '),
    );
    t.match(
      await attempt(pool, ...command, '--key-file', wrong),
      { code: DENIED, stderr: /wrong key or passphrase/ },
      command.join(' '),
    );
  }
  for (const [cause, file] of Object.entries(unusable)) {
    t.match(await attempt(pool, 'check', name, '--key-file', file), { code: exitCodes.usage.code, stderr: cause });
  }
  t.match(await attempt(pool, 'check', name, '--key-file', `${wrong}.none`), { code: exitCodes.missing.code });
  t.match((await pool.ostraka(['status', name])).stdout, /encrypted +yes/);
  t.match(await pool.json(['encryption', 'status', name]), {
    encrypted: true,
    slots: [{ kind: 'key-file' }, { kind: 'recovery' }],
  });
  t.equal(await allFiles(pool), before);

  const daemon = [process.execPath, bundlePath('daemon'), name, '', '', 'check'];
  const inherited = await run(
    'sh',
    ['-c', 'head -c 32 "$0" >"$0.32"; OSTRAKA_KEY_FD=5 "$@" 5<"$0.32"', wrong, ...daemon],
    {
      env: pool.env,
      mayFail: true,
    },
  );
  t.match(
    inherited,
    { code: 1, stderr: /the master key does not belong to pool/ },
    'the daemon verifies an inherited key',
  );

  await chmod(pool.keyFile, 0o644);
  t.match((await pool.mount('-o', `key-file=${pool.keyFile}`)).stderr, /other users can read the key file/);
  t.equal((await attempt(pool, 'scrub', name, '--watch')).code, 0, 'a running daemon needs no key');
  await pool.unmount();
  await mkdir(pool.scratch(), { recursive: true });
  await rename(pool.keyFile, pool.scratch(`ostraka-${name}`));
  await pool.ostraka(['check', name], { env: { ...pool.env, CREDENTIALS_DIRECTORY: pool.scratch() } });
  const destroy = ['destroy', name, '--confirm', name];
  t.match(
    await attempt(pool, ...destroy),
    { code: DENIED, stderr: /may have held snapshots/ },
    'omitting the key bypasses no hold',
  );
  await pool.ostraka([...destroy, '--ignore-locks']);
});

t.test('disks that claim to be unencrypted are refused', { skip: longOnly }, async (t) => {
  const pool = await TestPool.create(t, { encrypt: true });
  for (const disk of pool.disks) {
    const slot = decodeSlot((await readFile(join(disk, SUPERBLOCK_FILE))).subarray(0, 65_536));
    const superblock = must(slot.state === 'good' ? slot.superblock : undefined, 'it is intact');
    await writeFile(
      join(disk, SUPERBLOCK_FILE),
      encodeSlot({ ...superblock, features: undefined, keySlots: undefined }, 9),
    );
  }
  const refused = { code: exitCodes.disks.code, stderr: /its disks claim that it is not/ };
  t.match(await attempt(pool, 'mount', pool.name, pool.mountpoint), refused);
  t.match(await attempt(pool, 'import', '--disk', ...pool.disks), refused);
  await rm(join(pool.root, 'config'), { recursive: true });
  const given = { code: exitCodes.usage.code, stderr: /a key was given, but pool .* is not encrypted/ };
  t.match(await attempt(pool, 'import', '--disk', ...pool.disks, '--key-file', pool.keyFile), given);
  await pool.ostraka(['import', '--disk', ...pool.disks]);
  t.match(await attempt(pool, 'mount', pool.name, pool.mountpoint, '--key-file', pool.keyFile), given);
});

t.test('passphrases and the recovery key', { skip: longOnly }, async (t) => {
  const pool = await TestPool.create(t, { raw: true });
  const { name } = pool;
  const init = ['init', name, '--encrypt', '--disk', ...pool.disks];
  t.match(await attempt(pool, ...init), { code: exitCodes.usage.code, stderr: /no terminal/ });
  t.match(await typing(pool, ['one passphrase', 'another one'], ...init), {
    code: exitCodes.usage.code,
    stdout: /differ/,
  });
  const created = await typing(pool, ['caf\u00e9 au lait, hot', 'cafe\u0301 au lait, hoX\x7ft'], ...init);
  t.equal(created.code, 0);
  t.notMatch(created.stdout, /lait/, 'the terminal shows no passphrase');
  const recoveryKey = /Recovery key: (\S+)/.exec(created.stdout)?.[1] ?? '';
  t.equal((await typing(pool, ['\x03'], 'check', name)).code, 256 - 2, 'Ctrl-C ends the prompt with SIGINT');
  const root = { OSTRAKA_ROOT_USER: 'admin', OSTRAKA_ROOT_PASSWORD: 'dummy-password' };
  const server = await typing({ env: { ...pool.env, ...root } }, ['\x03'], 'server', ...pool.disks);
  t.match(server, { code: DENIED, stdout: /no passphrase was entered/ }, 'and that of a command which handles it');
  const mounted = await typing(pool, ['wrong', 'caf\u00e9 au lait, hot'], 'mount', name, pool.mountpoint);
  t.match(mounted, { code: 0, stdout: /wrong key or passphrase[^]*is mounted/ });
  await writeFile(pool.at('file'), 'content');
  const forgotten = [recoveryKey.toLowerCase(), 'the second passphrase', 'the second passphrase'];
  t.equal((await typing(pool, forgotten, 'encryption', 'change-passphrase', name)).code, 0);
  await pool.unmount();
  t.match(await piping(pool, 'caf\u00e9 au lait, hot', 'check', name, '--key-file', '-'), { code: DENIED });

  const passphrase = await keyFile(pool, 'passphrase', 'the second passphrase\n');
  const replace = [process.execPath, mainProgram, 'encryption', 'replace-recovery-key', name, '--key-file', passphrase];
  for (const script of ['"$@" | true', '"$@" >/dev/full']) {
    await run('sh', ['-c', script, 'sh', ...replace], { env: pool.env, mayFail: true });
  }
  t.equal(
    (await piping(pool, recoveryKey, 'check', name, '--key-file', '-')).code,
    0,
    'a recovery key stays until its successor is printed',
  );
  const replaced = await piping(
    pool,
    'the second passphrase',
    'encryption',
    name,
    'replace-recovery-key',
    '--key-file',
    '-',
    '--json',
  );
  const { recovery_key: next } = JSON.parse(replaced.stdout) as { recovery_key: string };
  for (const folder of ['config', 'state']) await rm(join(pool.root, folder), { recursive: true });
  const importing = (key: string): Promise<RunResult> =>
    piping(pool, key, 'import', '--key-file', '-', '--disk', ...pool.disks.slice(2));
  t.match(await importing(recoveryKey), { code: DENIED, stderr: /has been replaced/ });
  t.match(await importing(`${next.startsWith('A') ? 'B' : 'A'}${next.slice(1)}`), {
    code: DENIED,
    stderr: /typing error/,
  });
  t.equal((await importing(next.replaceAll('-', ' '))).code, 0);
  await pool.mount('--key-file', passphrase);
  t.equal(await readFile(pool.at('file'), 'utf8'), 'content');
});

t.test('keys change without two disks, and survive new disks and a recovery', { skip: longOnly }, async (t) => {
  const pool = await TestPool.create(t, { encrypt: true });
  const { name } = pool;
  const second = await keyFile(pool, 'second');
  const move = async (disks: readonly string[], from: string, to: string): Promise<void> => {
    for (const disk of disks) await rename(disk + from, disk + to);
  };
  const states = async (): Promise<string> =>
    ((await pool.json(['encryption', 'status', name])) as { disks: { state: string }[] }).disks
      .map(({ state }) => state[0])
      .join('');
  const onDisk = await keyFile(pool, 'disk0/key');
  t.match(await attempt(pool, 'encryption', 'add-key', name, '--new-key-file', onDisk), {
    stderr: /is on a disk of the pool/,
  });
  await rm(onDisk);
  await move(pool.disks.slice(0, 2), '', '.away');
  await pool.mount();
  await writeFile(pool.at('file'), 'content');
  t.match(await pool.json(['encryption', 'add-key', name, '--new-key-file', second]), { added_slots: [3] });
  t.match(await attempt(pool, 'encryption', 'add-key', name, '--new-key-file', second), {
    stderr: /already in slot 3/,
  });
  t.equal(
    (await attempt(pool, 'encryption', 'remove-key', name)).code,
    DENIED,
    'the remembered file does not select itself',
  );
  const removed = await pool.ostraka(['encryption', 'remove-key', name, '1']);
  t.match(removed.stderr, /2 disks still hold the old key slots[^]*remembered key file .* no longer unlocks/);
  await pool.ostraka(['encryption', 'remember-key-file', name, '--key-file', second]);
  t.match((await pool.ostraka(['encryption', 'remove-key', name, '2'])).stderr, /no recovery key now/);
  t.match(await attempt(pool, 'encryption', 'remove-key', name, '3'), {
    code: exitCodes.refused.code,
    stderr: /last key/,
  });
  t.match((await pool.ostraka(['audit', name])).stdout, /encryption-add-key[^]*encryption-remove-key/);
  await pool.unmount();

  await move(pool.disks.slice(0, 2), '.away', '');
  t.equal(await states(), 'oocccc');
  t.match(await attempt(pool, 'check', name, '--key-file', pool.keyFile), {
    code: DENIED,
    stderr: /this key was removed/,
  });
  t.match(await attempt(pool, 'check', name), { code: exitCodes.found.code, stdout: /key slots are outdated/ });
  await attempt(pool, 'check', name, '--repair');
  t.equal(await states(), 'cccccc');
  await mkdir(pool.scratch('disk'), { recursive: true });
  await pool.ostraka(['disk', 'add', name, pool.scratch('disk')]);
  await pool.ostraka(['heal', name]);
  await pool.ostraka(['index', 'backup', name]);
  for (const disk of [...pool.disks, pool.scratch('disk')]) {
    await rm(join(disk, 'quorum'), { recursive: true, force: true });
  }
  await pool.ostraka(['recover', name, '--from-index-backup', 'latest', '--yes']);
  t.equal(await states(), 'ccccccc');
  await pool.mount();
  t.equal(await readFile(pool.at('file'), 'utf8'), 'content');
});

t.test(
  'a daemon without a majority reopens the pool without the key file',
  { skip: longOnly || cannotResend() },
  async (t) => {
    const pool = await TestPool.create(t, { encrypt: true });
    const away = pool.disks.slice(0, 3);
    for (const disk of away) await rename(disk, `${disk}.away`);
    t.match((await pool.mount()).stdout, /read-only/);
    const refused = await attempt(pool, 'encryption', 'remove-key', pool.name, '2');
    t.match(refused, { code: exitCodes.disks.code, stderr: /must reach a majority/ });
    await rm(pool.keyFile);
    for (const disk of away) await rename(`${disk}.away`, disk);
    await until('the pool is writable', () => writeFile(pool.at('file'), 'content').then(() => true), 120_000);
    t.equal(await readFile(pool.at('file'), 'utf8'), 'content');
  },
);
