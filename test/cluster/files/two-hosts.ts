/** Mounts one pool twice, with separate caches in the kernel. The second mount is on this machine or in a guest. */
import { once } from 'node:events';
import { chmod } from 'node:fs/promises';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { Process, ROOT, type Agent } from '../../posix/process.js';
import { buildAgent } from '../../posix/targets.js';
import { User } from '../../posix/user.js';
import { HOST_ADDRESS, type Guest } from '../../support/guest/guest.js';
import { TestPool, until } from '../../support/pool.js';
import { run, type RunOptions, type RunResult } from '../../support/run.js';

const LOOPBACK = '127.0.0.1';
const MOUNT_LIMIT_MS = 900_000;
/** Each look costs a guest several processes. */
const MOUNT_POLL_MS = 3000;
const SERVING: RunOptions = { limitMs: 3_000_000, mayFail: true };
/** The arguments are a program, the device of the TCP port that it talks to, a uid and a gid. */
const CONNECT_AGENT = 'exec "$1" "$3" "$4" <>"$2" >&0';

const FIRST_PROGRAM = fileURLToPath(new URL('./forwarding-mount.js', import.meta.url));
const SECOND_PROGRAM = fileURLToPath(new URL('./second-mount.js', import.meta.url));

/** A machine on which the test runs programs. */
interface Machine {
  run(command: string, args: readonly string[], options?: RunOptions): Promise<RunResult>;
}

async function listen(t: Test): Promise<{ server: Server; port: string }> {
  const server = createServer({ noDelay: true }).listen(0, LOOPBACK);
  t.teardown(() => void server.close());
  await once(server, 'listening');
  return { server, port: String((server.address() as AddressInfo).port) };
}

/** Returns a port that leads to a Unix socket. */
async function forward(t: Test, path: string): Promise<string> {
  const { server, port } = await listen(t);
  server.on('connection', (near) => {
    const far = connect(path);
    near.on('error', () => far.destroy());
    far.on('error', () => near.destroy());
    near.pipe(far).pipe(near);
  });
  return port;
}

export class MountedHost {
  readonly #agents: Agent[] = [];
  #serving: Promise<RunResult> | undefined;

  /** @param address leads from the machine to the loopback interface of the test */
  constructor(
    private readonly t: Test,
    private readonly machine: Machine,
    private readonly address: string,
    private readonly agentProgram: string,
    private readonly mountpoint: string,
  ) {}

  at(name: string): string {
    return join(this.mountpoint, name);
  }

  async mount(args: readonly string[], options: RunOptions = {}): Promise<void> {
    const { machine, mountpoint } = this;
    await machine.run('mkdir', ['-p', mountpoint]);
    this.#serving = machine.run(process.execPath, args, { ...options, ...SERVING });
    let hasEnded = false;
    this.#serving.finally(() => (hasEnded = true)).catch(() => undefined);
    const isMounted = async (): Promise<boolean> => {
      const { code } = await machine.run('grep', ['-qF', ` ${mountpoint} `, '/proc/mounts'], { mayFail: true });
      return code === 0 || hasEnded;
    };
    await until('it is mounted', isMounted, MOUNT_LIMIT_MS, MOUNT_POLL_MS);
    const ended = await Promise.race([this.#serving, Promise.resolve(undefined)]);
    if (ended !== undefined) throw new Error(`the mount has ended: ${ended.stderr}`);
  }

  /** Starts an agent, which ends with its connection. */
  async startAgent({ uid, gid } = ROOT): Promise<Agent> {
    const { server, port } = await listen(this.t);
    const connected = once(server, 'connection') as Promise<[Socket]>;
    const args = [
      '-c',
      CONNECT_AGENT,
      'bash',
      this.agentProgram,
      `/dev/tcp/${this.address}/${port}`,
      `${uid}`,
      `${gid}`,
    ];
    const ended = this.machine.run('bash', args, SERVING).then(({ code }) => `exit ${String(code)}`, String);
    const started = await Promise.race([connected, ended]);
    if (typeof started === 'string') throw new Error(`the agent has not started: ${started}`);
    const [socket] = started;
    const agent = { pid: 0, commands: socket, answers: socket, ended, kill: (): void => void socket.destroy() };
    this.#agents.push(agent);
    return agent;
  }

  async startUser(who = ROOT): Promise<User> {
    return new User(new Process(await this.startAgent(who), who));
  }

  /** Ends the agents too. */
  async unmount(): Promise<void> {
    for (const agent of this.#agents) agent.kill();
    await Promise.all(this.#agents.map(({ ended }) => ended));
    await this.machine.run('umount', ['-i', this.mountpoint]);
    this.t.match(await this.#serving, { code: 0 }, 'the mount ends');
  }
}

export type TwoHosts = readonly [MountedHost, MountedHost];

/** Runs `body` on the two mounts of a new pool, and checks the pool afterwards. */
export async function withTwoHosts(
  t: Test,
  guest: Guest | undefined,
  body: (hosts: TwoHosts) => Promise<void>,
): Promise<void> {
  const [agent, pool] = await Promise.all([buildAgent(t), TestPool.create(t)]);
  await chmod(pool.root, 0o755);
  const first = new MountedHost(t, { run }, LOOPBACK, agent, pool.mountpoint);
  await first.mount([FIRST_PROGRAM, pool.name, pool.mountpoint], { env: pool.env });

  const port = await forward(t, join(must(pool.env.OSTRAKA_RUN_DIR, 'the pool has a run folder'), 'files'));
  const address = guest === undefined ? LOOPBACK : HOST_ADDRESS;
  const mountpoint = guest === undefined ? join(pool.root, 'second') : '/run/second';
  const second = new MountedHost(t, guest ?? { run }, address, agent, mountpoint);
  await second.mount([SECOND_PROGRAM, mountpoint, address, port], guest === undefined ? { env: pool.env } : {});
  try {
    await body([first, second]);
  } finally {
    await second.unmount();
    await first.unmount();
  }
  await pool.ostraka(['check', pool.name]);
}
