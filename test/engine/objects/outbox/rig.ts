/** Provides an in-memory pool whose bucket "photos" sends all events to a queue, and a clock that the test moves. */
import { must } from '../../../../src/base/assert.js';
import type { Bucket } from '../../../../src/engine/namespace/api/object-store.js';
import type { EventRow, NotificationRule } from '../../../../src/engine/namespace/api/outbox.js';
import { SWEEP_MS } from '../../../../src/engine/objects/outbox/pool-outbox.js';
import { ManualClock } from '../../../data/disk/manual-clock.js';
import { O_WRONLY, type PoolSettings, root, type Test, writeFile } from '../../namespace/fixture.js';
import { BucketRig } from '../fixture.js';

export const everything: NotificationRule = { id: '', target: 'hook', events: ['s3:*'], prefix: '', suffix: '' };

/** The packer's pauses would keep the pool from closing. */
class SleeplessClock extends ManualClock {
  override sleep(): Promise<void> {
    return this.yield();
  }
}

export class OutboxRig {
  private constructor(
    readonly objects: BucketRig,
    readonly clock: ManualClock,
  ) {}

  static async open(t: Test, settings: PoolSettings = {}, backlogMax = 100_000): Promise<OutboxRig> {
    const clock = new SleeplessClock();
    const rig = new OutboxRig(await BucketRig.open(t, { clock, ...settings }), clock);
    if (settings.entries !== undefined) return rig;
    const unused = { address: '', access: '', generation: '', buckets: [], dropped: 0, failed: 0 };
    await rig.queues.define('hook', () => ({ ...unused, name: 'hook', kind: 'webhook', backlogMax }));
    await rig.watch(rig.bucket);
    return rig;
  }

  get namespace() {
    return this.objects.pool.namespace;
  }

  get store() {
    return this.objects.store;
  }

  get queues() {
    return this.namespace.outbox.delivery;
  }

  get bucket(): Bucket {
    return must(this.store.buckets.get('photos'), 'it exists');
  }

  async watch(bucket: Bucket, ...rules: NotificationRule[]): Promise<void> {
    await this.store.outbox.setRules(bucket, () => ({ notification: rules.length === 0 ? [everything] : rules }));
  }

  /** Returns the directory and the last name of a path from the pool's root. */
  async place(path: string): Promise<[number, string]> {
    const names = path.split('/');
    let at = 1;
    for (const name of names.slice(0, -1)) at = must(await this.namespace.metadataStore.dirent(at, name), path).ino;
    return [at, names.at(-1) ?? ''];
  }

  async ino(path: string): Promise<number | undefined> {
    return (await this.namespace.metadataStore.dirent(...(await this.place(path))))?.ino;
  }

  async mkdir(path: string): Promise<void> {
    await this.namespace.mkdir(...(await this.place(path)), 0o755, root);
  }

  /** Creates a file, or appends to it. */
  async write(path: string, text = path): Promise<void> {
    const ino = await this.ino(path);
    if (ino === undefined) {
      return void (await writeFile(this.namespace, ...(await this.place(path)), Buffer.from(text)));
    }
    const handle = await this.namespace.open(ino, O_WRONLY, root);
    await this.namespace.write(ino, handle, (await this.namespace.getattr(ino)).size, Buffer.from(text), root);
    await this.namespace.flush(ino, handle);
    await this.namespace.release(ino, handle);
  }

  async rename(from: string, to: string, exchange = false): Promise<void> {
    await this.namespace.rename(...(await this.place(from)), ...(await this.place(to)), { noReplace: false, exchange });
  }

  async unlink(path: string): Promise<void> {
    await this.namespace.unlink(...(await this.place(path)));
  }

  /** Lets the sweeps run until only open files wait, and empties the queue. */
  async take(openFiles = 0): Promise<EventRow[]> {
    do await this.clock.advance(SWEEP_MS);
    while (this.namespace.outbox.delayed > openFiles);
    const events = (await this.queues.read('hook', 0, 16_384)).map(({ event }) => must(event, 'it is intact'));
    await this.queues.trim('hook', Infinity);
    return events;
  }

  /** Such as "Put a 3". */
  async lines(openFiles = 0): Promise<string[]> {
    return (await this.take(openFiles)).map(({ name, key, size, etag }) =>
      [name.replace(/^Object(Created|Removed):/, ''), key, ...(etag === '' ? [] : [size])].join(' '),
    );
  }
}
