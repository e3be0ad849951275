/**
 * Hosts on a bridge, each in a network namespace. The namespaces have no names: each exists only as long as its
 * processes do, and the janitor finds those by the folder in their environment. A killed test therefore leaves nothing
 * behind.
 */
import { spawn } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { until } from '../../pool.js';
import { run } from '../../run.js';
import { lacksOwnNetwork } from './own-network.js';

let bridges = 0;
let links = 0;

const ip = (prefix: readonly string[], ...commands: string[]): Promise<unknown> =>
  inHost(prefix, 'sh', '-ec', commands.map((command) => `ip ${command}`).join('\n'));

function inHost(prefix: readonly string[], ...words: string[]): Promise<unknown> {
  const commandLine = [...prefix, ...words];
  const [command = '', ...rest] = commandLine;
  return run(command, rest);
}

export interface NetworkHost {
  readonly address: string;
  /** The command that runs a program on the host. It does not fork. */
  readonly prefix: readonly string[];
  /** The bridge's end of the host's link. */
  readonly link: string;
}

export class Network {
  readonly #bridge = `br${++bridges}`;
  readonly #subnet = `10.77.${bridges}`;
  /** The test's own address. */
  readonly #client = `${this.#subnet}.254`;

  static async create(): Promise<Network> {
    if (lacksOwnNetwork !== false) throw new Error(lacksOwnNetwork);
    const network = new Network();
    const name = network.#bridge;
    // A bridge without an address of its own changes it when a port goes away.
    const add = `link add ${name} address 02:00:00:00:00:fe type bridge`;
    await ip([], 'link set lo up', add, `addr add ${network.#client}/24 dev ${name}`, `link set ${name} up`);
    return network;
  }

  /**
   * Adds host `number`, from 1 to 9, which may replace one that is gone. It lasts until the processes of `folder` are
   * killed.
   */
  async addHost(number: number, folder: string): Promise<NetworkHost> {
    const holder = spawn('unshare', ['--net', 'sleep', '86400'], {
      env: { PATH: process.env.PATH, OSTRAKA_TEST_FOLDER: folder },
      stdio: 'ignore',
    });
    holder.unref();
    const pid = String(holder.pid);
    await until(
      'the namespace exists',
      async () => (await readFile(`/proc/${pid}/comm`, 'utf8')) === 'sleep\n',
      60_000,
      10,
    );
    links++;
    const link = `port${links}`;
    const host = { address: `${this.#subnet}.${number}`, prefix: ['nsenter', '--target', pid, '--net'], link };
    await ip(
      [],
      `link add ${link} type veth peer name eth0 address 02:00:00:00:00:0${number} netns ${pid}`,
      `link set ${link} master ${this.#bridge} up`,
    );
    await ip(host.prefix, 'link set lo up', `addr add ${host.address}/24 dev eth0`, 'link set eth0 up');
    return host;
  }

  /**
   * Drops all packets between a host and the other hosts, except those of the given TCP port. The test still reaches
   * it, as clients may.
   */
  async cutOff({ prefix }: NetworkHost, openPort?: number): Promise<void> {
    const open = openPort === undefined ? '' : `tcp dport ${openPort} accept; tcp sport ${openPort} accept;`;
    const chain = (hook: string, match: string): string =>
      `chain ${hook} { type filter hook ${hook} priority 0; ${open} ${match} != ${this.#client} drop; };`;
    await inHost(
      prefix,
      'nft',
      `table ip cut { ${chain('input', 'iifname eth0 ip saddr')} ${chain('output', 'oifname eth0 ip daddr')} }`,
    );
  }

  async reconnect({ prefix }: NetworkHost): Promise<void> {
    await inHost(prefix, 'nft', 'delete table ip cut');
  }
}
