/** The cluster `big` of `cluster create` on test machines, which it knows by their addresses. */
import type { S3Client } from '@aws-sdk/client-s3';
import { clusterFigures, clusterProblems } from '../../../../src/admin/monitoring/api/cluster-text.js';
import type { ClusterStatus } from '../../../../src/admin/monitoring/api/whole-cluster.js';
import { must } from '../../../../src/base/assert.js';
import { until } from '../../pool.js';
import type { RunResult } from '../../run.js';
import { History, s3ClientOf } from './load.js';
import type { Machines } from './machines.js';

export const WAIT_MS = 400_000;
/** One for each partition. */
export const BUCKETS = ['one', 'two'];

export class HostCluster {
  readonly history = new History();
  /** The hosts that belong to the cluster, and run. */
  hosts: string[] = [];
  /** The variables with which a host runs the command. */
  readonly variables = new Map<string, string>();
  #credentials = { accessKeyId: '', secretAccessKey: '' };

  /** @param optionsOf returns a host's options besides its name and its addresses */
  constructor(
    readonly machines: Machines,
    private readonly optionsOf: (host: string) => string = () => '--disk /mnt/a',
  ) {}

  get first(): string {
    return must(this.hosts[0], 'a host runs');
  }

  run(host: string, words: string, mayFail = false): Promise<RunResult> {
    return this.machines.run(host, `${this.variables.get(host) ?? ''} ostraka ${words}`, mayFail);
  }

  async json<T>(words: string, host = this.first): Promise<T> {
    const { stdout } = await this.run(host, `${words} --json`);
    return JSON.parse(stdout) as T;
  }

  #options(host: string): string {
    return `--node ${host} --advertise ${this.machines.place(host).address} --listen :9000 ${this.optionsOf(host)}`;
  }

  /** All hosts share one busy machine, on which a leader cannot renew the usual lease in time. */
  found(host: string, options = ''): Promise<RunResult> {
    this.hosts = [host];
    return this.run(
      host,
      `cluster create big ${this.#options(host)} --partitions ${BUCKETS.length} --lease 20s ${options}`,
    );
  }

  async join(host: string, options = '', mayFail = false): Promise<RunResult> {
    const others = this.hosts.filter((each) => each !== host);
    await this.run(must(others[0], 'another host runs'), `cluster invite big >../invitation-${host}`);
    const result = await this.run(
      host,
      `cluster join big --invite-file ../invitation-${host} ${this.#options(host)} ${options}`,
      mayFail,
    );
    if (result.code === 0) this.hosts = [...others, host];
    return result;
  }

  async createBuckets(): Promise<void> {
    const key = await this.json<{ access_key: string; secret_key: string }>('key create big alice --admin');
    this.#credentials = { accessKeyId: key.access_key, secretAccessKey: key.secret_key };
    for (const [partition, bucket] of BUCKETS.entries()) {
      await this.run(this.first, `bucket create big.${partition} ${bucket} --owner alice`);
    }
  }

  async setUp([first = '', ...others]: readonly string[], options = ''): Promise<void> {
    await this.found(first, options);
    for (const host of others) await this.join(host);
    await this.createBuckets();
  }

  client(host = this.first): S3Client {
    return s3ClientOf(`http://${this.machines.place(host).address}:9000`, this.#credentials, false);
  }

  /** Stops counting on a host. */
  drop(host: string): void {
    this.hosts = this.hosts.filter((each) => each !== host);
  }

  async cutPower(host: string): Promise<void> {
    this.drop(host);
    await this.machines.cutPower(host);
  }

  async start(host: string, options = ''): Promise<void> {
    await this.run(host, `cluster start big ${options}`);
    if (!this.hosts.includes(host)) this.hosts.push(host);
  }

  async status(host = this.first): Promise<ClusterStatus> {
    const { stdout, stderr } = await this.run(host, 'status big --json', true);
    if (stdout === '') throw new Error(stderr);
    return JSON.parse(stdout) as ClusterStatus;
  }

  async untilStatus(what: string, holds: (status: ClusterStatus) => boolean): Promise<ClusterStatus> {
    let status: ClusterStatus | undefined;
    const look = async (): Promise<boolean> => {
      status = await this.status();
      if (holds(status)) return true;
      throw new Error([status.health, ...clusterFigures(status), ...clusterProblems(status)].join('\n'));
    };
    await until(what, look, WAIT_MS, 3000);
    return must(status, 'it was read');
  }

  healthy(): Promise<ClusterStatus> {
    return this.untilStatus('the cluster is healthy', ({ health }) => health === 'good');
  }

  /** Writes a key to each bucket. */
  async write(key: string, bytes: number): Promise<void> {
    const { history } = this;
    for (const bucket of BUCKETS) {
      await history.insist(() => history.write(this.client(), `${bucket}/${key}`, history.newValue(bytes)));
    }
  }

  /** Reads every key, and returns what contradicts the answers that the clients have got. */
  async losses(): Promise<unknown[]> {
    await this.history.readAll([this.client()]);
    return [...Object.entries(this.history.violations()), ...this.history.unexpected];
  }
}
