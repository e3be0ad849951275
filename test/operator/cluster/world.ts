/** A cluster of hosts with a slow client, a console on every host, and a Prometheus that has the shipped rules. */
import { randomBytes } from 'node:crypto';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import { clusterProblems } from '../../../src/admin/monitoring/api/cluster-text.js';
import { must } from '../../../src/base/assert.js';
import { Prometheus, RULES } from '../../admin/monitoring/metrics/prometheus.js';
import { BUCKETS, HostCluster, WAIT_MS } from '../../support/cluster/rig/host-cluster.js';
import { Machines } from '../../support/cluster/rig/machines.js';
import { type Teardown, until } from '../../support/pool.js';
import { Dice } from '../dice.js';

export const MACHINES = ['h1', 'h2', 'h3', 'h4'];
export const PARTITIONS = [0, 1];
/** The operator changes these keys, and moves their bucket. The client has the other buckets. */
export const OWN_KEYS = ['roaming/a', 'roaming/z'];
const CLIENT_KEYS = 6;
const CLIENT_PAUSE_MS = 1000;

export class ClusterWorld {
  readonly cluster: HostCluster;
  token = '';
  /** The host that is dead or cut off. */
  away: string | undefined;
  #prometheus: Prometheus | undefined;
  #client: Promise<void> | undefined;
  #isStopped = false;

  private constructor(
    readonly machines: Machines,
    readonly keyOptions: string,
  ) {
    this.cluster = new HostCluster(machines, () => `${keyOptions} --disk /mnt/a`);
  }

  static async create(t: Teardown, seed: number): Promise<ClusterWorld> {
    const machines = await Machines.create(t, MACHINES.length);
    for (const host of MACHINES) await machines.limitDisks(t, host, '512M');
    const keyFile = join(machines.root, 'key');
    await writeFile(keyFile, randomBytes(64), { mode: 0o600 });
    const isEncrypted = seed % 2 === 1;
    const world = new ClusterWorld(machines, isEncrypted ? `--key-file ${keyFile} --remember-key-file` : '');
    const { cluster } = world;
    await cluster.setUp(MACHINES.slice(0, 3), isEncrypted ? '--encrypt' : '');
    await world.run('bucket create big roaming --owner alice');
    await world.run(`backup add big far --to ${machines.root}/vault --unencrypted`);
    world.token = (await world.run('token create big operator')).trim();
    for (const host of cluster.hosts) await world.watch(host);
    await world.#startPrometheus(t);
    await world.writeOwnKeys('first');
    world.#client = world.#runClient(new Dice(`client ${seed}`));
    t.teardown(() => world.stopClient());
    return world;
  }

  /** The machine that is no host. */
  get spare(): string {
    return must(
      MACHINES.find((each) => !this.cluster.hosts.includes(each) && each !== this.away),
      'one machine is spare',
    );
  }

  async run(words: string): Promise<string> {
    return (await this.cluster.run(this.cluster.first, words)).stdout;
  }

  consoleOf(host: string): string {
    return `${this.machines.place(host).address}:9001`;
  }

  /** Enables a host's console, and has Prometheus scrape it. */
  async watch(host: string): Promise<void> {
    await this.cluster.run(host, 'console enable big --listen :9001');
    await this.cluster.run(host, `console token big >../token-${host}`);
    await writeFile(
      join(this.machines.root, `targets-${host}.json`),
      JSON.stringify([{ targets: [this.consoleOf(host)], labels: { job: 'ostraka' } }]),
    );
  }

  async #startPrometheus(t: Teardown): Promise<void> {
    const { root } = this.machines;
    const rules = await readFile(RULES, 'utf8');
    // The rules fire without their waiting times.
    await writeFile(join(root, 'rules.yml'), rules.replace(/^ *for: .*\n/gm, ''));
    const jobs = MACHINES.map((host) => ({
      job_name: host,
      authorization: { credentials_file: join(root, `token-${host}`) },
      file_sd_configs: [{ files: [join(root, `targets-${host}.json`)], refresh_interval: '10s' }],
    }));
    const global = { scrape_interval: '15s', evaluation_interval: '5s' };
    this.#prometheus = await Prometheus.start(t, join(root, 'prometheus'), {
      global,
      rule_files: [join(root, 'rules.yml')],
      scrape_configs: jobs,
    });
  }

  /** The rules for a dead target and for one partition are left out, because they would hide a gap in these. */
  async alerts(): Promise<string[]> {
    const rules = await must(this.#prometheus, 'it runs').rules();
    return rules.filter(({ name, alerts }) => /Cluster|Host/.test(name) && alerts.length > 0).map(({ name }) => name);
  }

  /** Waits until the status names a fault, and a rule fires. */
  async noticed(fault: RegExp, alert = 'OstrakaClusterDegraded'): Promise<void> {
    await this.cluster.untilStatus(
      `the status says ${fault}`,
      (status) => status.health !== 'good' && fault.test(clusterProblems(status).join('\n')),
    );
    await until(`${alert} fires`, async () => (await this.alerts()).includes(alert), WAIT_MS, 1000);
  }

  /** Waits until the cluster has repaired itself, and the rules know it. */
  async quiet(): Promise<void> {
    await this.cluster.healthy();
    await until('no rule fires', async () => (await this.alerts()).length === 0, WAIT_MS, 1000);
  }

  async #withOwnKeys<T>(use: (name: { Bucket: string; Key: string }) => Promise<T>): Promise<T[]> {
    const results: T[] = [];
    for (const path of OWN_KEYS) {
      const [Bucket = '', Key = ''] = path.split('/');
      await until(`${path} is served`, async () => results.push(await use({ Bucket, Key })) > 0, WAIT_MS, 1000);
    }
    return results;
  }

  async writeOwnKeys(text: string): Promise<void> {
    await this.#withOwnKeys((name) =>
      this.cluster.client().send(new PutObjectCommand({ ...name, Body: text.padEnd(200_000) })),
    );
  }

  readOwnKeys(): Promise<(string | undefined)[]> {
    return this.#withOwnKeys(async (name) => {
      const { Body } = await this.cluster.client().send(new GetObjectCommand(name));
      return (await Body?.transformToString())?.trim();
    });
  }

  async #runClient(dice: Dice): Promise<void> {
    const { cluster } = this;
    const { history } = cluster;
    while (!this.#isStopped) {
      const client = cluster.client(dice.pick(cluster.hosts.length > 0 ? cluster.hosts : MACHINES));
      // The keys change every minute, which keeps their histories short and leaves values that must last.
      const path = `${dice.pick(BUCKETS)}/${Math.floor(process.uptime() / 60)}-${dice.between(1, CLIENT_KEYS)}`;
      if (dice.oneIn(2)) await history.get(client, path);
      else await history.write(client, path, history.newValue(dice.pick([100, 150_000])));
      await sleep(CLIENT_PAUSE_MS);
    }
  }

  async stopClient(): Promise<void> {
    this.#isStopped = true;
    await this.#client;
  }
}
