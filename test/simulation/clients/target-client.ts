/**
 * Changes two buckets whose events go to a webhook, and the versions of one to an S3 server. The service and the
 * replicator are the real ones. The targets are simulated, and may be down, or lose their answer to a request that they
 * have executed.
 */
import { createHash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { must } from '../../../src/base/assert.js';
import { seededRandom, type Random } from '../../../src/base/async/clock.js';
import { OperatingError } from '../../../src/base/errors.js';
import { decodeEvent } from '../../../src/metadata/index/schema/outbox-rows.js';
import { TABLES } from '../../../src/metadata/index/schema/tables.js';
import type { Bucket, ObjectReader } from '../../../src/engine/namespace/api/object-store.js';
import type { EventRow, TargetRow } from '../../../src/engine/namespace/api/outbox.js';
import type { PoolNamespace } from '../../../src/engine/filesystem/pool-namespace.js';
import { Replicator } from '../../../src/copies/targets/replicator.js';
import type { EventSender } from '../../../src/copies/targets/sender.js';
import { TargetService } from '../../../src/copies/targets/target-service.js';
import { expect, Violation } from '../violation.js';
import type { PoolProcess } from '../world/pool-process.js';
import { applyTo, has } from '../world/replicas.js';
import { Session } from './session.js';

export const HOUR_MS = 3_600_000;
const WATCHED = 'watched';
const COPIED = 'copied';
const FILES = ['a', 'b'];
/** The directory of the third key moves between "d" and "e" in the bucket without versioning. */
const KEYS = [...FILES, 'd/c', 'f//g'];
const LISTING = { prefix: '', delimiter: '', after: '', limit: 10_000 };
const NO_FLAGS = { noReplace: false, exchange: false };
const O_WRONLY = 1;
/** Stands for a removal, among the sizes of a key. */
const REMOVED = -1;
const owner = { uid: 0, gid: 0, name: 'ann' };

const sizeOf = ({ name, size }: EventRow): number => (name.startsWith('ObjectCreated') ? size : REMOVED);

function ofKeys(events: readonly EventRow[]): Map<string, EventRow[]> {
  const found = new Map<string, EventRow[]>();
  for (const event of events) {
    found.set(`${event.bucket}/${event.key}`, [...(found.get(`${event.bucket}/${event.key}`) ?? []), event]);
  }
  return found;
}

async function digestOf(reader: ObjectReader): Promise<string> {
  const hash = createHash('md5');
  for await (const piece of reader.read(0, reader.info.size)) hash.update(piece);
  return hash.digest('hex');
}

export class TargetClient extends Session {
  readonly #network = seededRandom(this.world.seed);
  /** The sizes that each "BUCKET/KEY" was acknowledged to have. Every content has a size of its own. */
  readonly #acknowledged = new Map<string, number[]>();
  readonly #received: EventRow[] = [];
  /** The digests of each key's versions at the S3 server, the oldest first. That of a delete marker is empty. */
  readonly #copies = new Map<string, string[]>();
  #running: { readonly process: PoolProcess; readonly service: TargetService } | undefined;
  #downUntilMs = 0;
  #size = 0;

  #bucket(name: string): Bucket {
    return must(this.namespace.objects.buckets.get(name), 'the bucket was acknowledged');
  }

  override async enter(): Promise<void> {
    const { objects, outbox } = this.namespace;
    const service = await this.#serve();
    const settings = { buckets: [], backlogMax: 10_000 };
    await service.add('hook', { kind: 'webhook', url: 'http://127.0.0.1:1' }, settings, false);
    // In some histories this queue overflows, and a scan must catch up.
    await service.add(
      'far',
      { kind: 's3', url: 's3://far?endpoint=http://127.0.0.1:1' },
      this.world.seed % 3 === 0 ? { ...settings, backlogMax: 2 } : settings,
      false,
    );
    const notification = [{ id: '', target: 'hook', events: ['s3:*'], prefix: '', suffix: '' }];
    const rule = {
      id: '',
      target: 'far',
      prefix: '',
      tags: [],
      enabled: true,
      priority: 0,
      delete_markers: true,
      existing: false,
    };
    for (const name of [WATCHED, COPIED]) {
      const versioning = { state: name === COPIED ? ('enabled' as const) : undefined };
      const bucket = await objects.buckets.create({ name, owner: 'main', creator: owner, versioning });
      await outbox.setRules(bucket, () => ({ notification, replication: name === COPIED ? [rule] : [] }));
    }
  }

  /** Starts the service of the present process, as the daemon does. */
  async #serve(): Promise<TargetService> {
    const process = must(this.world.process, 'a running process');
    if (this.#running?.process !== process) {
      const parts = {
        pool: must(process.pool, 'it is open'),
        clock: process.clock,
        random: this.#network,
        log: () => undefined,
      };
      const service = new TargetService({
        ...parts,
        region: () => '',
        connect: async (target) => this.#senderFor(process, target),
      });
      this.#running = { process, service };
      await service.start();
    }
    return this.#running.service;
  }

  async stop(): Promise<void> {
    if (this.#running?.process === this.world.process) await this.#running?.service.stop();
  }

  #senderFor(process: PoolProcess, target: TargetRow): EventSender {
    const request = async (execute: () => void): Promise<string> => {
      await process.clock.sleep(this.#network.below(40));
      // A cluster ends a leader before the next one starts.
      if (this.world.process !== process || this.world.time.nowMs < this.#downUntilMs) {
        throw new OperatingError('EIO', 'it is down');
      }
      execute();
      await process.clock.sleep(this.#network.below(40));
      if (this.#network.below(20) === 0) throw new OperatingError('ETIMEDOUT', 'the answer is lost');
      return 'id';
    };
    const close = (): void => undefined;
    if (target.kind !== 's3') {
      return {
        batch: 2,
        close,
        test: async () => [],
        send: async (events) => void (await request(() => this.#receive(process, events))),
      };
    }
    const add = (key: string, digest: string) =>
      request(() => this.#copies.set(key, [...(this.#copies.get(key) ?? []), digest]));
    const put = async (reader: ObjectReader): Promise<string> => add(reader.info.key, await digestOf(reader));
    const destination = {
      put,
      markDeleted: (key: string) => add(key, ''),
      update: async () => [],
      isVersioned: async () => true,
      close,
    };
    const { objects: store, outbox } = must(process.pool, 'it is open').namespace;
    return new Replicator({ target, store, queues: outbox.delivery, destination, log: () => undefined });
  }

  #receive({ log }: PoolProcess, events: readonly EventRow[]): void {
    const undurable = this.#queuedAfter(must(log, 'it is open').durablePosition);
    if (events.some((event) => undurable.some((other) => isDeepStrictEqual(other, event)))) {
      this.failure ??= new Violation('I4 durable', `${this.name}: an event was sent before it was durable`);
    }
    this.#received.push(...events);
  }

  /** Returns the webhook's events that the entries after a position of the history have queued. */
  #queuedAfter(position: number): EventRow[] {
    return this.world.trace.entries.slice(position).flatMap((entry) => {
      const rows = new Map<string, Buffer>();
      if (entry !== undefined) applyTo(rows, entry);
      const queued = [...rows].filter(([key]) => parseInt(key.slice(0, 2), 16) === TABLES.queued);
      return queued
        .map(([key, value]) => decodeEvent({ key: Buffer.from(key, 'hex'), value }))
        .filter(({ rule }) => rule !== '');
    });
  }

  /** Starts a random change. @param afterMs if it is an hour, the targets are down for all of it */
  start(random: Random, afterMs: number): void {
    const isLong = afterMs >= HOUR_MS;
    if (isLong || random.below(12) === 0) this.#downUntilMs = this.world.time.nowMs + afterMs + random.below(5000);
    if (isLong) this.world.count('targets: outages of an hour');
    const bucket = this.#bucket(random.below(2) === 0 ? WATCHED : COPIED);
    const key = must(this.pick(random, KEYS), 'there are keys');
    const file = must(this.pick(random, FILES), 'there are files');
    this.#size += 1 + random.below(400);
    const data = this.world.content(random.bytes(this.#size), 0);
    const operations = [
      () => this.#put(bucket, key, data),
      () => this.#put(bucket, key, data),
      () => this.#write(bucket, file, data),
      () => this.#write(bucket, file, data),
      () => this.#remove(bucket, key, random.below(2) === 0),
      () => this.#rename(bucket, bucket.versioning === undefined && random.below(2) === 0 ? ['d', 'e'] : FILES),
    ];
    this.begin(must(this.pick(random, operations), 'there are operations')());
  }

  /** @param work must make its change durable */
  async #change(
    { name }: Bucket,
    key: string,
    size: number,
    work: (namespace: PoolNamespace) => Promise<unknown>,
  ): Promise<void> {
    const { error } = await this.call(() => work(this.namespace));
    if (error !== undefined) return this.excuse(error, 'targets:change');
    this.#acknowledged.set(`${name}/${key}`, [...(this.#acknowledged.get(`${name}/${key}`) ?? []), size]);
    this.world.count('targets: acknowledged changes');
  }

  #put(bucket: Bucket, key: string, data: Buffer): Promise<void> {
    return this.#change(bucket, key, data.length, async ({ objects }) => {
      const draft = await objects.draft(bucket, key, data.length);
      const options = { owner, etag: createHash('md5').update(data).digest('hex'), metadata: new Map() };
      await draft
        .write(data)
        .then(() => objects.put(bucket, key, draft, options))
        .finally(() => draft.close());
    });
  }

  /** The sizes grow, so the write replaces the whole content. */
  #write(bucket: Bucket, name: string, data: Buffer): Promise<void> {
    return this.#change(bucket, name, data.length, async (namespace) => {
      const entry = await namespace.metadataStore.dirent(bucket.directory, name);
      const made = entry ? undefined : await namespace.create(bucket.directory, name, 0o644, O_WRONLY, this.caller);
      const { ino } = must(entry ?? made?.attributes, 'it was found or made');
      if (made !== undefined) namespace.forget(ino, 1);
      const handle = made?.handle ?? (await namespace.open(ino, O_WRONLY, this.caller));
      try {
        await namespace.write(ino, handle, 0, data, this.caller);
        await namespace.fsync(ino, handle);
      } finally {
        await namespace.release(ino, handle);
      }
    });
  }

  async #remove(bucket: Bucket, key: string, unlinks: boolean): Promise<void> {
    if ((await this.must(() => this.namespace.objects.head(bucket, key))) === undefined) return;
    await this.#change(bucket, key, REMOVED, async (namespace) => {
      if (!unlinks || !FILES.includes(key)) return namespace.objects.delete(bucket, key);
      await namespace.unlink(bucket.directory, key);
      return namespace.syncAll();
    });
  }

  /** Gives the first of two entries that exists the other's name. It waits for no sync, so a crash may undo it. */
  async #rename({ directory }: Bucket, names: readonly string[]): Promise<void> {
    const { namespace } = this;
    const found = await this.must(() =>
      Promise.all(names.map(async (name) => namespace.metadataStore.dirent(directory, name))),
    );
    const [from = '', to = ''] = found[0] === undefined ? names.toReversed() : names;
    const { error } = await this.call(() => namespace.rename(directory, from, directory, to, NO_FLAGS));
    if (error !== undefined && error.code !== 'ENOENT' && error.code !== 'ENOTEMPTY') {
      this.excuse(error, 'targets:rename');
    }
  }

  async compare(): Promise<void> {
    await this.#serve();
  }

  /** Ends the outage, and waits until nothing is queued. */
  async #deliver(): Promise<void> {
    this.#downUntilMs = 0;
    const { outbox } = this.namespace;
    const isBusy = ({ name, scan }: TargetRow): boolean =>
      scan !== undefined || outbox.delivery.get(name)?.first !== outbox.delivery.get(name)?.next;
    while (outbox.delayed > 0 || outbox.targets().some(isBusy)) {
      await must(this.world.process, 'it runs').clock.sleep(500);
    }
  }

  /** Compares the targets with the pool, once they have received everything. */
  async drain(): Promise<void> {
    await this.#deliver();
    const firsts = [...new Map(this.#received.map((event) => [event.sequence, event])).values()];
    const received = ofKeys(firsts);
    expect(
      isDeepStrictEqual(received, ofKeys(this.#queuedAfter(0))),
      'I4 prefix',
      `${this.name}: the events differ from the queued ones`,
    );
    for (const [name, sizes] of this.#acknowledged) {
      const arrived = (received.get(name) ?? []).map(sizeOf);
      const found = arrived.reduce((at, size) => (size === sizes[at] ? at + 1 : at), 0);
      expect(
        found === sizes.length,
        'I4 prefix',
        `${this.name}: ${name} had the sizes ${sizes.join()}, and events for ${arrived.join()}`,
      );
    }
    for (const name of [WATCHED, COPIED]) await this.#compareListing(this.#bucket(name));
    await this.#compareCopies(this.#bucket(COPIED));
    this.world.count('targets: compared');
  }

  async #compareListing(bucket: Bucket): Promise<void> {
    const mirror = new Map(
      this.#received.filter((event) => event.bucket === bucket.name).map((event) => [event.key, sizeOf(event)]),
    );
    const believed = [...mirror].flatMap(([key, size]) => (size === REMOVED ? [] : `${key} ${size}`)).sort();
    const listed = (await this.must(() => this.namespace.objects.list(bucket, LISTING))).objects.map(
      ({ key, size }) => `${key} ${size}`,
    );
    expect(
      believed.join() === listed.join(),
      'names',
      `${this.name}: the events leave ${believed.join()}, not ${listed.join()}`,
    );
  }

  /** A crash or a lost answer may repeat a copy. */
  async #compareCopies(bucket: Bucket): Promise<void> {
    const { objects } = this.namespace;
    const wanted = new Map<string, string[]>();
    for (const { key, version } of (await this.must(() => objects.versions.list(bucket, LISTING))).versions) {
      const reader = await this.must(() => objects.open(bucket, key, version));
      const digest = reader === undefined ? '' : await this.must(() => digestOf(reader).finally(() => reader.close()));
      wanted.set(key, [digest, ...(wanted.get(key) ?? [])]);
    }
    for (const key of new Set([...wanted.keys(), ...this.#copies.keys()])) {
      const [here, there] = [wanted, this.#copies].map((all) =>
        [...[...new Set(all.get(key))].sort(), all.get(key)?.at(-1)].join(),
      );
      expect(here === there, 'I12 history', `${this.name}: "${key}" has the versions ${here}, and the copies ${there}`);
    }
  }

  async removeAll(): Promise<void> {
    await this.drain();
    const { objects } = this.namespace;
    for (const bucket of [this.#bucket(WATCHED), this.#bucket(COPIED)]) {
      for (const { key, version } of (await this.must(() => objects.versions.list(bucket, LISTING))).versions) {
        await this.must(() => objects.delete(bucket, key, { version }));
      }
      // The removal of a current version has a row until the target has its delete marker.
      await this.#deliver();
      const rows = must(this.world.process?.working, 'it is open').rows();
      expect(
        bucket.name === WATCHED || !has(rows, 'Z'),
        'I10 stranded space',
        'the row of a copy outlasts its version',
      );
      await this.must(() => objects.buckets.delete(bucket));
    }
    const service = await this.#serve();
    for (const name of ['hook', 'far']) await this.must(() => service.remove(name, true));
  }
}
