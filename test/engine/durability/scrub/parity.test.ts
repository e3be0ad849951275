/**
 * Shards with valid checksums and wrong content: digests expose them, and in blobs without digests a comparison of
 * parity with data does.
 */
import t, { type Test } from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom, systemClock } from '../../../../src/base/async/clock.js';
import { KiB } from '../../../../src/base/limits.js';
import type { Location } from '../../../../src/base/data/location.js';
import { pathsOfBlobs } from '../../../../src/pool/jobs/blob-paths.js';
import { reconstructShard } from '../../../support/simulated/reference-codec.js';
import { SimulatedStripeIo } from '../../../support/simulated/stripe.js';
import { check, repair, type PoolCheckOptions } from '../../../../src/engine/durability/check/check.js';
import { JobUnfinished } from '../../../../src/engine/durability/jobs/job.js';
import { BlobRebuilder } from '../../../../src/engine/durability/repair/rebuild.js';
import { relocate } from '../../../../src/engine/durability/recover/relocate.js';
import { Scrub, type ScrubResult } from '../../../../src/engine/durability/scrub/scrub.js';
import { countEndangered, recordEndangered } from '../../../../src/engine/durability/survey/survey.js';
import { bytesPerShard } from '../../../../src/data/storage/format/record.js';
import { segmentPath } from '../../../../src/data/storage/format/segment-format.js';
import { ROOT, writeFile } from '../../namespace/fixture.js';
import { dropDigests, forgeRecord, shardAt } from '../../../support/records.js';
import { TestContext } from '../job-context.js';
import { DurabilityRig } from '../rig.js';

/** A pool with one file, which is one blob. */
class OneBlob {
  private constructor(
    readonly rig: DurabilityRig,
    /** As it was written. */
    readonly written: Location,
  ) {}

  static async create(
    test: Test,
    { m = 2, digests = false, content }: { m?: number; digests?: boolean; content?: Buffer } = {},
  ): Promise<OneBlob> {
    const rig = await DurabilityRig.create(test, { disks: 4 + m + 1, k: 4, m });
    if (content === undefined) {
      await rig.write('file', 80 * KiB);
    } else {
      await writeFile(rig.namespace, ROOT, 'file', content);
      rig.files.set('file', content);
    }
    await rig.storage.sync();
    const pool = new OneBlob(rig, must([...(await rig.locations()).values()][0], 'a blob'));
    if (!digests) await dropDigests(rig.index, rig.namespace.metadataStore.locations);
    return pool;
  }

  async location(): Promise<Location> {
    return must((await this.rig.locations()).get(this.written.blob), 'the blob');
  }

  diskOf(shard: number): number {
    return must(this.written.shards[shard], 'a place').disk;
  }

  #record(shard: number, location = this.written): Parameters<typeof shardAt> {
    const { disk, segment, offset } = must(location.shards[shard], 'a place');
    return [this.rig.pool.backend.medium(disk).file(segmentPath(segment)), offset];
  }

  read(shard: number): Buffer {
    return shardAt(...this.#record(shard));
  }

  forge(shard: number, content: 'zeros' | 'noise' | Uint8Array, location = this.written): void {
    const bytes = bytesPerShard(this.written.bytes, 4);
    let shardBytes: Uint8Array;
    if (content === 'zeros') shardBytes = new Uint8Array(bytes);
    else if (content === 'noise') shardBytes = seededRandom(shard + 1).bytes(bytes);
    else shardBytes = content;
    forgeRecord(...this.#record(shard, location), shardBytes);
  }

  /** What a heal that trusts these sources makes of a shard. */
  reconstruct(shard: number, sources: readonly number[]): void {
    this.forge(shard, reconstructShard(4, new Map(sources.map((source) => [source, this.read(source)])), shard));
  }

  lose(shard: number): void {
    this.rig.disks.takeOut(this.diskOf(shard));
    this.rig.setState(this.diskOf(shard), 'failed');
  }

  /** Resolves with why the heal is unfinished, or with '' if it is done. */
  heal(): Promise<string> {
    return this.rig
      .heal()
      .run(new TestContext())
      .then(
        () => '',
        (error: unknown) => unfinished(error).message,
      );
  }

  async scrub(): Promise<ScrubResult & { failure: string }> {
    const { rig } = this;
    let wanted = false;
    let healing = false;
    const scrub = new Scrub({
      ...rig.options,
      clock: {
        ...systemClock,
        monotonicMs: () => systemClock.monotonicMs() * 50,
        sleep: (ms) => systemClock.sleep(ms / 50),
      },
      disks: rig.disks,
      pathsOfBlobs: (blobs, most) => pathsOfBlobs(rig.index, systemClock, blobs, most),
      repair: async (blob, shard) => {
        await recordEndangered(rig.index, new Map([[blob, [shard]]]));
        wanted = true;
      },
      isRepairing: () => {
        if (wanted) {
          wanted = false;
          healing = true;
          void this.heal().then(() => (healing = false));
        }
        return healing;
      },
      onStranded: () => undefined,
    });
    try {
      return { ...(await scrub.run(new TestContext())), failure: '' };
    } catch (error) {
      return { ...(unfinished(error).result as ScrubResult), failure: unfinished(error).message };
    }
  }

  checkOptions(depth: 'headers' | 'frames'): PoolCheckOptions {
    return { index: this.rig.index, clock: systemClock, records: { storage: this.rig.storage, depth } };
  }

  async findings(depth: 'headers' | 'frames'): Promise<string[]> {
    return (await check(this.checkOptions(depth))).findings.map(({ code }) => code);
  }

  /** The blob has the digests that it was written with, and every shard matches its digest. */
  async expectIntact(test: Test): Promise<void> {
    const location = await this.location();
    test.same(location.digests, must(this.written.digests, 'digests'));
    test.same(await this.rig.storage.inspect(location, 'frames'), []);
    test.equal(await countEndangered(this.rig.index, systemClock), 0);
    test.same(await this.rig.differing(), []);
  }
}

function unfinished(error: unknown): JobUnfinished {
  if (error instanceof JobUnfinished) return error;
  throw error;
}

t.test('with digests, records of another history are damage', async (test) => {
  const pool = await OneBlob.create(test, { digests: true });
  const { rig, written } = pool;
  const second = pool.read(0).subarray(100, 200);
  pool.forge(0, 'noise');
  pool.forge(4, 'noise');
  const small = Buffer.alloc(100);
  await rig.storage.read(written, 100, small);
  test.same(small, second, 'a small read');
  test.same(await rig.differing(), []);
  test.same(rig.pool.damage.map(({ shard }) => shard).sort(), [0, 4]);
  test.same(await pool.findings('headers'), ['record']);
  test.same(await pool.findings('frames'), ['record']);
  test.match(await pool.scrub(), { failure: /^$/, badRecords: 2, repairedRecords: 2, comparedBlobs: 0 });
  await pool.expectIntact(test);
});

t.test('with digests, more than m foreign records give an error and no bytes', async (test) => {
  const pool = await OneBlob.create(test, { digests: true });
  for (const shard of [0, 1, 2]) pool.forge(shard, 'noise');
  await test.rejects(pool.rig.storage.read(pool.written, 0, Buffer.alloc(100)), { code: 'EIO' });
  test.equal(await pool.rig.storage.verify(pool.written), false);
});

t.test('a move does not copy a foreign record', async (test) => {
  const pool = await OneBlob.create(test, { digests: true });
  pool.forge(2, 'noise');
  await new BlobRebuilder(pool.rig.options).rebuild(pool.written, [2], { avoid: new Set([pool.diskOf(2)]) });
  await pool.expectIntact(test);
});

t.test('a blob that is written degraded has the digests of its missing shards', async (test) => {
  const rig = await DurabilityRig.create(test, { disks: 6, k: 4, m: 2 });
  rig.disks.takeOut(1);
  rig.disks.takeOut(2);
  await rig.write('file', 80 * KiB);
  const before = must([...(await rig.locations()).values()][0], 'a blob');
  test.equal(before.digests?.length, 6);
  await rig.disks.bringBack(1);
  await rig.disks.bringBack(2);
  await rig.heal().run(new TestContext());
  test.same([...(await rig.locations()).values()][0]?.digests, before.digests);
});

t.test('heal keeps the location if a rebuilt shard does not match its digest', async (test) => {
  const pool = await OneBlob.create(test, { digests: true });
  const { stripeIo } = pool.rig.pool.backend;
  stripeIo.remake = async (geometry, _sources, targets) => {
    return {
      enough: true,
      sources: [],
      targets: await new SimulatedStripeIo().store(geometry, new Uint8Array(1), targets),
    };
  };
  pool.lose(5);
  test.match(await pool.heal(), /shard 5 of blob \d+ was computed again and does not match its digest/);
  test.same(await pool.location(), pool.written);
  test.same(pool.rig.disks.failures, [], 'no disk is blamed');
});

t.test('recovery adopts a moved record, and none of another history', async (test) => {
  for (const foreign of [false, true]) {
    const pool = await OneBlob.create(test, { digests: true });
    const { rig, written } = pool;
    const { location: moved } = await rig.storage.rebuild(written, [1], { avoid: new Set([pool.diskOf(1)]) });
    await rig.storage.sync();
    if (foreign) pool.forge(1, 'noise', moved);
    rig.disks.takeOut(pool.diskOf(1));
    const report = await relocate({
      index: rig.index,
      storage: rig.storage,
      diskSet: rig.disks,
      clock: systemClock,
      progress: () => undefined,
    });
    test.equal(report.movedShards, foreign ? 0 : 1);
    test.same(await pool.location(), foreign ? written : moved);
  }
});

t.test('a sound blob gains digests in a scrub, and is not compared again', async (test) => {
  const contents = [
    undefined,
    Buffer.alloc(80 * KiB),
    Buffer.alloc(80 * KiB, 0xff),
    Buffer.alloc(80 * KiB, '0123456789abcdef'),
  ];
  for (const m of [0, 1, 2, 3]) {
    for (const content of contents) {
      const pool = await OneBlob.create(test, { m, ...(content && { content }) });
      test.same(await pool.findings('frames'), []);
      test.match(await pool.scrub(), { failure: /^$/, comparedBlobs: 1, badRecords: 0 });
      await pool.expectIntact(test);
      test.match(await pool.scrub(), { failure: /^$/, comparedBlobs: 0 });
    }
  }
});

const repairable: Readonly<Record<string, { m?: number; wrong: number; damage: (pool: OneBlob) => void }>> = {
  'the second parity shard is zeros': { wrong: 1, damage: (pool) => pool.forge(5, 'zeros') },
  ...Object.fromEntries(
    [0, 1, 2, 3, 4, 5].map((shard) => [
      `shard ${shard} is noise`,
      { wrong: 1, damage: (pool: OneBlob) => pool.forge(shard, 'noise') },
    ]),
  ),
  'two of three parity shards are zeros': {
    m: 3,
    wrong: 2,
    damage: (pool) => [5, 6].forEach((shard) => pool.forge(shard, 'zeros')),
  },
  'the third parity shard is a copy of the second': { m: 3, wrong: 1, damage: (pool) => pool.forge(6, pool.read(5)) },
};

for (const [name, { m = 2, wrong, damage }] of Object.entries(repairable)) {
  t.test(`scrub repairs a blob without digests: ${name}`, async (test) => {
    const pool = await OneBlob.create(test, { m });
    damage(pool);
    test.same(await pool.findings('frames'), ['parity']);
    test.match(await pool.scrub(), {
      failure: /^$/,
      wrongShards: wrong,
      badRecords: wrong,
      repairedRecords: wrong,
      inconsistentBlobs: 0,
    });
    await pool.expectIntact(test);
  });
}

const unrepairable: Readonly<Record<string, { m?: number; damage: (pool: OneBlob) => void }>> = {
  'there is only one parity shard': { m: 1, damage: (pool) => pool.forge(4, 'noise') },
  'both parity shards are noise': { damage: (pool) => [4, 5].forEach((shard) => pool.forge(shard, 'noise')) },
  // Five shards agree, and the sixth is the only one that still knows the data.
  'a data shard was rebuilt from zeroed parity': {
    damage: (pool) => {
      pool.forge(5, 'zeros');
      pool.reconstruct(0, [1, 2, 3, 5]);
    },
  },
  // All six shards agree.
  'two data shards were rebuilt from zeroed parity': {
    damage: (pool) => {
      pool.forge(5, 'zeros');
      for (const shard of [0, 1]) pool.reconstruct(shard, [2, 3, 4, 5]);
    },
  },
  'two data shards were rebuilt from copied parity': {
    m: 3,
    damage: (pool) => {
      pool.forge(6, pool.read(5));
      for (const shard of [0, 1]) pool.reconstruct(shard, [2, 3, 4, 6]);
    },
  },
};

for (const [name, { m = 2, damage }] of Object.entries(unrepairable)) {
  t.test(`scrub names the file and rewrites nothing: ${name}`, async (test) => {
    const pool = await OneBlob.create(test, { m });
    damage(pool);
    test.same(await pool.findings('frames'), ['blob-inconsistent']);
    for (const run of ['first', 'second']) {
      test.match(
        await pool.scrub(),
        { failure: /^the parity of 1 blob disagrees[^;]*$/, inconsistentBlobs: 1, inconsistentFiles: ['file'] },
        run,
      );
    }
    test.match(await pool.heal(), /^the parity of 1 blob disagrees[^;]*$/);
    test.equal(await pool.rig.heal().canHelp(true), false);
    test.same(await pool.findings('headers'), ['blob-inconsistent']);
    test.equal(await countEndangered(pool.rig.index, systemClock), 1);
    test.same((await pool.location()).shards, pool.written.shards);
    await pool.rig.remove('file');
    await pool.rig.collect();
    test.match(await pool.scrub(), { failure: /^$/, inconsistentBlobs: 0 }, 'until the file is deleted');
  });
}

t.test(
  'an inconsistent blob is read only for salvage, from its data shards, and stays inconsistent through moves and losses',
  async (test) => {
    const pool = await OneBlob.create(test);
    const { rig } = pool;
    for (const shard of [4, 5]) pool.forge(shard, 'noise');
    await pool.scrub();
    await test.rejects(rig.storage.read(await pool.location(), 0, Buffer.alloc(100)), {
      code: 'EIO',
      message: /may hold wrong data/,
    });
    rig.pool.salvage = true;
    test.same(await rig.differing(), []);
    rig.disks.takeOut(pool.diskOf(0));
    await test.rejects(rig.storage.read(await pool.location(), 0, Buffer.alloc(100)), { code: 'EIO' });
    await rig.disks.bringBack(pool.diskOf(0));
    await new BlobRebuilder(rig.options).rebuild(await pool.location(), [4, 5]);
    test.equal(await countEndangered(rig.index, systemClock), 1);
    for (const { disk } of (await pool.location()).shards.slice(4)) {
      rig.disks.takeOut(disk);
      rig.setState(disk, 'failed');
    }
    test.match(await pool.scrub(), { inconsistentBlobs: 1 });
  },
);

t.test('a read of a blob without digests never reconstructs from zeroed parity', async (test) => {
  for (const zeroed of [false, true]) {
    for (const out of [[0], [0, 1], [0, 4]]) {
      const pool = await OneBlob.create(test);
      const first = pool.read(0);
      if (zeroed) pool.forge(5, 'zeros');
      for (const shard of out) pool.rig.disks.takeOut(pool.diskOf(shard));
      const read = Buffer.alloc(first.length);
      const reading = pool.rig.storage.read(await pool.location(), 0, read);
      if (zeroed && out.length === 2) await test.rejects(reading, { code: 'EIO', message: /disagrees with its data/ });
      else test.ok(await reading.then(() => read.equals(first)), `without shards ${out.join(' and ')}`);
    }
  }
});

t.test('an inconsistent blob is repaired once a right record is back', async (test) => {
  const pool = await OneBlob.create(test);
  const right = pool.read(4);
  for (const shard of [1, 4]) pool.forge(shard, 'noise');
  test.match(await pool.scrub(), { inconsistentBlobs: 1 });
  pool.forge(4, right);
  test.match(await pool.scrub(), { failure: /^$/, wrongShards: 1, inconsistentBlobs: 0 });
  await pool.expectIntact(test);
});

t.test('no verdict is recorded while a shard is on an offline disk', async (test) => {
  const pool = await OneBlob.create(test);
  pool.forge(0, 'noise');
  for (const shard of [4, 5]) pool.rig.disks.takeOut(pool.diskOf(shard));
  test.match(await pool.scrub(), { failure: /parity of 1 blob could not be compared/, uncomparedBlobs: 1 });
  test.same(await pool.findings('frames'), ['parity-unchecked']);
  for (const shard of [4, 5]) await pool.rig.disks.bringBack(pool.diskOf(shard));
  test.match(await pool.scrub(), { failure: /^$/, wrongShards: 1 });
  await pool.expectIntact(test);
});

t.test('heal compares a blob without digests before it reconstructs a shard', async (test) => {
  const pool = await OneBlob.create(test);
  pool.forge(5, 'zeros');
  pool.lose(0);
  test.equal(await pool.heal(), '');
  test.same(
    pool.rig.pool.damage.map(({ shard }) => shard),
    [5],
    'the wrong parity is reported',
  );
  await recordEndangered(pool.rig.index, new Map([[pool.written.blob, [5]]]));
  test.equal(await pool.heal(), '');
  await pool.expectIntact(test);
});

t.test('heal reconstructs nothing from shards that disagree, or from zeroed parity', async (test) => {
  for (const [wrong, content, lost] of [
    [1, 'noise', [5]],
    [5, 'zeros', [0, 4]],
  ] as const) {
    const pool = await OneBlob.create(test);
    pool.forge(wrong, content);
    for (const shard of lost) pool.lose(shard);
    test.match(await pool.heal(), /disagrees with its data/);
    test.same((await pool.location()).shards, pool.written.shards);
  }
});

t.test('a copy that was made before the blob gained digests is not taken', async (test) => {
  const pool = await OneBlob.create(test);
  const { rig } = pool;
  const old = await pool.location();
  const copied = await rig.storage.rebuild(old, [5]);
  await pool.scrub();
  test.equal(await rig.namespace.moved(old, copied), false);
});

t.test('check --repair records what the comparison found', async (test) => {
  for (const [wrong, left] of [
    [[5], []],
    [[4, 5], ['blob-inconsistent']],
  ] as const) {
    const pool = await OneBlob.create(test);
    for (const shard of wrong) pool.forge(shard, 'noise');
    const { after } = await repair({ ...pool.checkOptions('frames'), metadataStore: pool.rig.namespace.metadataStore });
    test.same(
      after.findings.map(({ code }) => code),
      left,
    );
    await pool.rig.restart();
    test.equal((await pool.heal()) === '', left.length === 0);
    if (left.length === 0) await pool.expectIntact(test);
  }
});
