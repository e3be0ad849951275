/** Runs a cluster under load, causes faults, and checks the recorded history and the stores afterwards. */
import { join } from 'node:path';
import type { S3Client } from '@aws-sdk/client-s3';
import type { Test } from 'tap';
import { partitionFolders, serviceSocket } from '../../../../src/pool/config/cluster-settings.js';
import { ownFolders } from '../../../../src/pool/config/folders.js';
import { until } from '../../pool.js';
import { kill } from '../../run.js';
import { relayTo } from './daemon-relay.js';
import { History, Load, s3ClientOf } from './load.js';
import { Mover, MOVING_BUCKET } from './mover.js';
import { NAME, PORTS, Rig, type Host, type RigOptions } from './rig.js';

const BAIT_BYTES = 400_000;

/** What a leader did after it had been stopped, replaced and resumed. */
export interface Resumed {
  /** The requests that it answered as if it still led. */
  readonly answered: readonly string[];
  /** The keys that its requests changed. */
  readonly changed: readonly string[];
  /** The objects that it asked the stores to delete although they were needed. */
  readonly freed: readonly string[];
}

interface TrialOptions extends RigOptions {
  /** How many writes each node must acknowledge to each bucket before the next step of a fault. */
  readonly writesPerStep?: number;
}

export class Trial {
  readonly history = new History();
  readonly load: Load;
  /** The values of the keys with which `pauseLeader` tempts the old leader, and the objects that hold them. */
  readonly #baits = new Map<string, string>();
  readonly #baitObjects: string[] = [];
  #mover: Mover | undefined;

  private constructor(
    private readonly t: Test,
    readonly rig: Rig,
    private readonly writesPerStep: number | undefined,
  ) {
    this.load = new Load(this.history, rig.buckets.length > 1 ? [...rig.buckets, MOVING_BUCKET] : rig.buckets);
  }

  /**
   * Starts a cluster, and the load through all its nodes. With several partitions, one bucket keeps being split and
   * moved.
   */
  static async start(t: Test, options: TrialOptions = {}): Promise<Trial> {
    const rig = await Rig.start(t, { ...options, imports: ['spy-target', ...(options.imports ?? [])] });
    const trial = new Trial(t, rig, options.writesPerStep);
    t.teardown(() => Promise.all([trial.load.stop(), trial.#mover?.stop()]));
    const { history } = trial;
    for (const bucket of rig.buckets) {
      for (const key of ['read', 'overwritten', 'deleted']) {
        let startMs = 0;
        await history.insist(() => {
          startMs = Date.now();
          // The index itself holds a small object, so the old leader could answer without the stores, which notice its
          // successor.
          const value = history.newValue(key === 'read' ? 100 : BAIT_BYTES);
          trial.#baits.set(`${bucket}/${key}`, value);
          return history.write(rig.client(rig.any()), `${bucket}/${key}`, value);
        });
        // The objects of a failed attempt may rightly be freed.
        for (const { kind, atMs, objects } of await rig.storeChanges()) {
          if (kind === 'create' && atMs >= startMs) {
            trial.#baitObjects.push(...objects.filter((object) => object.includes(' segments/')));
          }
        }
      }
    }
    if (rig.buckets.length > 1) {
      await rig.ostraka(rig.any(), 'bucket', 'create', NAME, MOVING_BUCKET);
      trial.#mover = new Mover(rig, history);
    }
    for (const client of rig.clients()) trial.load.through(client);
    await trial.#progress(rig.hosts);
    return trial;
  }

  /** Kills the leader's processes, and starts them again once another node leads. */
  async killLeader(): Promise<void> {
    const { rig } = this;
    const { host } = await rig.leader();
    await rig.killNode(host);
    await this.#takeOver('the leader was killed', host);
    await rig.startNode(host);
    await this.#progress(rig.hosts);
  }

  /**
   * Cuts the leader's host off from the others, while its clients still reach it.
   * @param withStores lets it reach all stores
   */
  async cutOffLeader(withStores: boolean): Promise<void> {
    const { rig, history } = this;
    const { host } = await rig.leader();
    await rig.network.cutOff(host, withStores ? PORTS.store : undefined);
    await this.#takeOver(`the leader was cut off${withStores ? ' from all but the stores' : ''}`, host);
    const path = `${rig.buckets[0] ?? ''}/minority`;
    const answers = await Promise.all([
      history.write(rig.client(host), path, history.newValue(100)),
      history.get(rig.client(host), path),
    ]);
    this.t.same(answers, [undefined, undefined], 'a node without a majority of etcd acknowledges nothing');
    await rig.network.reconnect(host);
    await this.#progress(rig.hosts);
    await rig.healthy();
  }

  /** Destroys a host with all its data. */
  async destroy(host: Host): Promise<void> {
    await this.rig.destroy(host);
    await this.#takeOver('a host was destroyed', host);
  }

  /**
   * Stops the leader until it is replaced. Its daemon then resumes before the node that would kill it, and finds
   * requests waiting on its own socket, so that nothing but fencing protects the cluster.
   */
  async pauseLeader(): Promise<Resumed> {
    const { rig, history } = this;
    const { host, node, daemons } = await rig.leader();
    const socket = serviceSocket(partitionFolders({ ...ownFolders(), run: join(host.folder, 'run') }), NAME, 's3');
    const relay = await relayTo(socket);
    this.t.teardown(relay.close);
    const direct = s3ClientOf(relay.endpoint, rig.credentials, false);
    // This also proves that the daemon answers such requests while it leads.
    const bucket = await this.#bucketOf(direct);
    const read = `${bucket}/read`;
    const overwritten = `${bucket}/overwritten`;
    const deleted = `${bucket}/deleted`;
    for (const pid of [node, ...daemons]) kill(pid, 'SIGSTOP');
    const stoppedMs = Date.now();
    await this.#takeOver('the leader was stopped', host);
    const elsewhere = rig.client(rig.others(host)[0] as Host);
    await history.insist(() => history.write(elsewhere, read, history.newValue(BAIT_BYTES)));

    const before = relay.sent();
    const waiting = [
      history.get(direct, read),
      history.write(direct, overwritten, history.newValue(BAIT_BYTES)),
      history.write(direct, deleted, null),
    ];
    await until('the requests wait', async () => relay.sent() >= before + waiting.length, 60_000, 20);
    const resumedMs = Date.now();
    for (const pid of daemons) kill(pid, 'SIGCONT');
    const answers = await Promise.all(waiting);
    direct.destroy();
    kill(node, 'SIGCONT');
    await this.#progress(rig.hosts);

    const changed: string[] = [];
    for (const path of [overwritten, deleted]) {
      if ((await history.insist(() => history.get(elsewhere, path))) !== this.#baits.get(path)) changed.push(path);
    }
    // A deletion that was confirmed just before the stop may still be sent. It concerns only what was dropped before
    // then.
    const changes = await rig.storeChanges();
    const needed = new Set(this.#baitObjects);
    for (const { kind, pid, atMs, objects } of changes) {
      if (kind === 'create' && !daemons.includes(pid) && atMs >= stoppedMs) {
        for (const object of objects) needed.add(object);
      }
    }
    const deletions = changes.filter(
      ({ kind, pid, atMs }) => kind === 'delete' && daemons.includes(pid) && atMs >= resumedMs,
    );
    return {
      answered: ['GET', 'PUT', 'DELETE'].filter((_, index) => answers[index] !== undefined),
      changed,
      freed: deletions.flatMap(({ objects }) => objects.filter((object) => needed.has(object))),
    };
  }

  /** Causes every kind of fault, one after the other. The last host is lost after the first has been replaced. */
  async sufferAll(): Promise<void> {
    await this.directTransfers();
    await this.killLeader();
    const { host } = await this.rig.leader();
    await this.destroy(host);
    const replacement = await this.rig.replace(host);
    await this.#progress(this.rig.hosts);
    await this.rig.healthy();
    this.t.same(await this.pauseLeader(), { answered: [], changed: [], freed: [] }, 'the old leader does nothing');
    await this.cutOffLeader(true);
    await this.cutOffLeader(false);
    await this.directTransfers();
    await this.checkShards();
    await this.destroy(this.rig.others(replacement)[0] as Host);
    await this.directTransfers();
  }

  /** Waits until further writes and reads of the load have succeeded without passing through a leader. */
  async directTransfers(): Promise<void> {
    const startMs = Date.now();
    for (const wanted of ['direct-write', 'direct-read']) {
      const happened = async (): Promise<boolean> =>
        (await this.rig.storeChanges()).some(({ kind, atMs }) => kind === wanted && atMs >= startMs);
      await until(`the history has a ${wanted}`, happened, 200_000);
    }
    this.t.pass('the load writes and reads directly');
  }

  /** Verifies the index and every shard. */
  async checkShards(): Promise<void> {
    const { rig } = this;
    await rig.healthy();
    for (const { pool } of (await rig.settled()).partitions) await rig.ostraka(rig.any(), 'check', pool, '--data');
  }

  /** Ends the load, and reads every key once more. */
  async finish(): Promise<void> {
    await Promise.all([this.load.stop(), this.#mover?.stop()]);
    await this.history.readAll(this.rig.clients());
    this.t.comment(JSON.stringify(this.history.outcomes));
  }

  /**
   * Ends the load, and asserts that the history is linearizable. With all hosts, it also verifies the index and every
   * shard.
   */
  async verify(): Promise<void> {
    const { t, rig, history } = this;
    await this.finish();
    t.same(history.violations(), {}, 'the history of each key is linearizable, so no acknowledged write is lost');
    t.same(history.unexpected, []);
    if (this.#mover !== undefined) {
      t.same(this.#mover.mislisted, [], 'no key is listed twice or skipped');
      t.ok(Object.values(this.#mover.counts).every(Boolean), JSON.stringify(this.#mover.counts));
    }
    t.ok(
      ['get', 'write', 'delete', 'swap', 'refused'].every((outcome) => (history.outcomes[outcome] ?? 0) > 0),
      'it has every kind of operation',
    );
    t.same(
      (await rig.logs()).filter((line) => line.includes('internal error')),
      [],
    );
    if (rig.hosts.length === 3) await this.checkShards();
  }

  /** Returns the bucket that a partition's daemon serves. */
  async #bucketOf(direct: S3Client): Promise<string> {
    const trial = new History();
    return trial.insist(async () => {
      for (const bucket of this.rig.buckets) {
        if (typeof (await trial.get(direct, `${bucket}/deleted`)) === 'string') return bucket;
      }
      return undefined;
    });
  }

  async #takeOver(cause: string, lost: Host): Promise<void> {
    const startMs = performance.now();
    const others = this.rig.others(lost);
    await this.load.progress(this.rig.clients(others), 3);
    this.t.comment(
      `${cause}, and writes had resumed through the other nodes after ${((performance.now() - startMs) / 1000).toFixed(1)} s`,
    );
    await this.rig.settled(others);
    await this.#progress(others);
  }

  #progress(hosts: readonly Host[]): Promise<void> {
    return this.load.progress(this.rig.clients(hosts), this.writesPerStep);
  }
}
