/**
 * Runs a private sshd on the loopback address, with temporary keys. Its sessions find the built `ostraka` on their
 * PATH, and use the folders of the receiving pool. Senders reach it as the host `TestSshd.HOST` through an `ssh` of
 * their own, so nothing in ~/.ssh is used.
 */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { shellWordForMessage } from '../../../../src/base/printable.js';
import { leaveNothing, pidsOf } from '../../../support/janitor.js';
import { detachOtherMounts } from '../../../support/mount-namespace.js';
import { mainProgram, until, type Teardown } from '../../../support/pool.js';
import { kill, run } from '../../../support/run.js';
import { freePort } from '../../../support/ports.js';

/** The set-up unpacks Debian's package into the cache, because installing it would start a server. */
const cache = join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'ostraka', 'sshd');
const sshdProgram = [join(cache, 'usr/sbin/sshd'), '/usr/sbin/sshd'].find((path) => existsSync(path));

/** The reason to skip a test, or false. */
export const lacksSshd: string | false =
  (sshdProgram === undefined || !existsSync('/usr/bin/ssh')) &&
  'there is no sshd or no ssh: run "sh native/setup.sh long"';

export interface SshdOptions {
  /** The default is 127.0.0.1. */
  readonly address?: string;
  /** The command that runs a program where the server lives, such as `ip netns exec NAME`. It must not fork. */
  readonly prefix?: readonly string[];
  /** What a session runs as `ostraka`. */
  readonly ostraka?: readonly string[];
}

/**
 * sshd wants to know the user whom the package would have added. Without that user, it gets a user database of its own.
 */
async function withSshdUser(folder: string): Promise<string[]> {
  await mkdir('/run/sshd', { recursive: true, mode: 0o755 });
  const users = await readFile('/etc/passwd', 'utf8');
  if (/^sshd:/m.test(users)) return [];
  await writeFile(join(folder, 'passwd'), `${users}sshd:x:65533:65534::/run/sshd:/usr/sbin/nologin\n`);
  return [
    'unshare',
    '--mount',
    'sh',
    '-c',
    `${detachOtherMounts()}; mount --bind "$0" /etc/passwd && exec "$@"`,
    join(folder, 'passwd'),
  ];
}

export class TestSshd {
  static readonly HOST = 'vault';

  private constructor(
    readonly folder: string,
    readonly port: number,
  ) {}

  /** @param receiver the environment of the receiving pool's commands, as `TestPool.env` */
  static async start(
    t: Teardown,
    receiver: NodeJS.ProcessEnv,
    { address = '127.0.0.1', prefix = [], ostraka = [process.execPath, mainProgram] }: SshdOptions = {},
  ): Promise<TestSshd> {
    const folder = await mkdtemp(join(tmpdir(), 'ostraka-sshd-'));
    leaveNothing(folder);
    const sshd = new TestSshd(folder, await freePort());
    const at = (...names: string[]): string => join(folder, ...names);
    const write = (path: string, ...lines: string[]): Promise<void> =>
      writeFile(path, `${lines.join('\n')}\n`, { mode: 0o700 });
    for (const name of ['client', 'server']) await mkdir(at(name));
    for (const name of ['host', 'user']) await run('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', at(name)]);
    await write(at('known_hosts'), `* ${await readFile(at('host.pub'), 'utf8')}`);
    await write(
      at('ssh_config'),
      `HostName ${address}`,
      `Port ${sshd.port}`,
      `IdentityFile ${at('user')}`,
      'IdentitiesOnly yes',
      'IdentityAgent none',
      `UserKnownHostsFile ${at('known_hosts')}`,
      'GlobalKnownHostsFile /dev/null',
      'UpdateHostKeys no',
    );
    await write(at('client', 'ssh'), '#!/bin/sh', `exec /usr/bin/ssh -F ${shellWordForMessage(at('ssh_config'))} "$@"`);
    // A session must see the disks as the test has mounted them.
    await write(
      at('server', 'ostraka'),
      '#!/bin/sh',
      `exec nsenter --mount --target ${process.pid} ${ostraka.map(shellWordForMessage).join(' ')} "$@"`,
    );
    const variables = Object.entries(receiver).flatMap(([name, value]) =>
      /^OSTRAKA_\w+_DIR$/.test(name) ? [`${name}=${value}`] : [],
    );
    await write(
      at('sshd_config'),
      `ListenAddress ${address}:${sshd.port}`,
      `HostKey ${at('host')}`,
      `AuthorizedKeysFile ${at('authorized_keys')}`,
      'PidFile none',
      'StrictModes no',
      'UsePAM no',
      'AuthenticationMethods publickey',
      'PermitUserRC no',
      'DisableForwarding yes',
      // With another HOME, the shell reads no start-up file of the user.
      `SetEnv ${[...variables, `HOME=${folder}`, `PATH=${at('server')}:/usr/bin:/bin:/usr/sbin:/sbin`].map((each) => `"${each}"`).join(' ')}`,
    );
    await sshd.authorise();
    const wrapper = await withSshdUser(folder);
    const command = [...prefix, ...wrapper, sshdProgram ?? 'sshd', '-D', '-e', '-f', at('sshd_config')];
    const [program = '', ...words] = command;
    const child = spawn(program, words, {
      env: { PATH: process.env.PATH, OSTRAKA_SSHD: folder },
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    let log = '';
    child.stderr.setEncoding('utf8').on('data', (text: string) => (log = (log + text).slice(-4000)));
    t.teardown(async () => {
      child.kill('SIGKILL');
      child.stderr.destroy();
      await sshd.killSessions();
      await rm(folder, { recursive: true, force: true });
    });
    await until(
      'sshd listens',
      async () => log.includes('Server listening') || Promise.reject(new Error(log)),
      30_000,
      20,
    );
    return sshd;
  }

  /** Accepts the user's key, and restricts it to `forcedCommand` if one is given. */
  async authorise(forcedCommand?: string): Promise<void> {
    const restriction = forcedCommand === undefined ? '' : `restrict,command="${forcedCommand}" `;
    await writeFile(
      join(this.folder, 'authorized_keys'),
      restriction + (await readFile(join(this.folder, 'user.pub'), 'utf8')),
    );
  }

  /** Puts the test's `ssh` on the PATH of a sender. Call it before the sender's daemon starts. */
  admit(sender: NodeJS.ProcessEnv): void {
    sender.PATH = `${join(this.folder, 'client')}:${sender.PATH ?? ''}`;
  }

  /** Kills each `ostraka backup serve` of this server with SIGKILL. */
  async killSessions(): Promise<void> {
    for (const pid of await pidsOf([join(this.folder, 'server')])) {
      const words = await readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '');
      if (words.includes('backup\0serve')) kill(pid, 'SIGKILL');
    }
  }
}
