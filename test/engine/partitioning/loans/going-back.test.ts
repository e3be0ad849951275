/** Tests loans on real storage: after an index has gone back in time (I14), with missing disks, and with lost data. */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { systemClock } from '../../../../src/base/async/clock.js';
import { check } from '../../../../src/engine/durability/check/check.js';
import { LostFile, countLostBytes, proveLoss } from '../../../../src/engine/durability/recover/lost-file.js';
import { discardUnknown, finishRestore } from '../../../../src/engine/durability/recover/restore.js';
import { freeStranded } from '../../../../src/engine/durability/space/orphans.js';
import type { Row } from '../../../../src/metadata/index/api/index-store.js';
import type { LoanPeers } from '../../../../src/engine/namespace/api/loans.js';
import { lostBorrowed } from '../../../../src/engine/namespace/read/unreadable-data.js';
import { LOAN_STEP_BLOBS } from '../../../../src/engine/partitioning/limits.js';
import { DurabilityRig } from '../../durability/rig.js';
import { checkRows } from '../../namespace/check.js';
import { codeOf, openPool, pattern, ROOT, rowsByTable, writeFile, type Test } from '../../namespace/fixture.js';
import { MemoryStorage } from '../../namespace/memory-storage.js';
import { connectLoans, inoOf, readFile, settleLoans, shareFile } from './rig.js';
import { orElse } from '../../../../src/base/errors.js';

const DATA = pattern(300_000, 1);
const SHAPE = { disks: 6, k: 2, m: 1 };

const rowsOf = async ({ index }: DurabilityRig): Promise<Row[]> => [...(await rowsByTable(index)).values()].flat();

/** Partition 0 lends, and partition 1 borrows. */
class Pair {
  /** The reads that went through the lender's leader. */
  leaderReads = 0;

  constructor(
    readonly lender: DurabilityRig,
    readonly borrower: DurabilityRig,
  ) {
    this.#connect();
  }

  static async create(test: Test): Promise<Pair> {
    return new Pair(await DurabilityRig.create(test, SHAPE), await DurabilityRig.create(test, SHAPE));
  }

  #connect(): void {
    const { lender, borrower } = this;
    const peers: Partial<LoanPeers> = {
      stores: {
        sourceOf: async (_, location) => ({
          pool: lender.disks.membership.poolId,
          location,
          stores: [],
          timeoutMs: 0,
          key: undefined,
        }),
        read: ({ location }, offset, out) => lender.storage.read(location, offset, out).then(() => true, orElse(false)),
      },
      proveLoss: (location) => proveLoss({ storage: lender.storage, diskSet: lender.disks }, location),
    };
    connectLoans(
      [lender, borrower].map(({ namespace }) => ({ namespace, peers })),
      (deliver, { name }) => {
        if (name === 'read') this.leaderReads++;
        return deliver();
      },
    );
  }

  async write(): Promise<void> {
    await writeFile(this.lender.namespace, ROOT, 'f', DATA);
  }

  async move(): Promise<void> {
    await shareFile([this.lender, this.borrower], 0, 1, 'f');
    await this.lender.remove('f');
  }

  async moveShards(): Promise<void> {
    const { lender } = this;
    for (const location of (await lender.locations()).values()) {
      await lender.namespace.moved(location, await lender.storage.rebuild(location, [0, 1, 2]));
    }
    await this.free();
  }

  async goBack(rig: DurabilityRig, rows: readonly Row[]): Promise<void> {
    const present = await rowsOf(rig);
    await rig.index.transact((tx) => {
      for (const { key } of present) tx.delete(key);
      for (const { key, value } of rows) tx.put(key, value);
    });
    await finishRestore(rig.index, rig.pool.epoch + 1, true);
    await rig.restart();
    this.#connect();
  }

  /** Frees all that the lender may free, and returns the number of records left. */
  async free(): Promise<number> {
    const { lender } = this;
    await freeStranded({ ...lender.options, diskSet: lender.disks, stopped: () => false });
    await lender.index.durable();
    await lender.collect();
    return lender.countRecords();
  }

  async settle(): Promise<number> {
    for (const { namespace, index } of [this.lender, this.borrower]) {
      await namespace.loans.settle();
      await checkRows(index);
    }
    return this.free();
  }

  async isReadable(): Promise<boolean> {
    return DATA.equals(await readFile(this.borrower, 'f'));
  }

  async findings(): Promise<string[]> {
    const { options, storage, namespace } = this.borrower;
    const { findings } = await check({
      index: options.index,
      clock: systemClock,
      records: { storage, depth: 'frames' },
      loans: namespace.loans,
    });
    return findings.map(({ code }) => code);
  }

  /** Returns the bytes that were given up. */
  async giveUp(): Promise<number> {
    const { options, disks, namespace, storage } = this.borrower;
    const file = await LostFile.open(
      { ...options, storage, namespace, diskSet: disks },
      { ino: await inoOf(this.borrower, 'f') },
    );
    let bytes = 0;
    for await (const { row, pieces } of file.lostExtents()) {
      await namespace.lostExtents.replace(row, pieces, 0);
      bytes += countLostBytes(pieces);
    }
    return bytes;
  }
}

for (const before of ['the blob', 'the loan']) {
  t.test(`a lender whose index is older than ${before} frees nothing borrowed, even after the decision`, async (t) => {
    const pair = await Pair.create(t);
    const { lender, borrower } = pair;
    const empty = await rowsOf(lender);
    await pair.write();
    const written = await rowsOf(lender);
    await pair.move();
    if (before === 'the blob') await pair.moveShards();
    await pair.goBack(lender, before === 'the blob' ? empty : written);
    await discardUnknown(lender.index);
    if (before === 'the loan') await lender.remove('f');
    t.equal(await pair.free(), 3);
    await lender.namespace.loans.settle();
    t.equal(await pair.free(), 3);
    t.same([await pair.isReadable(), await pair.findings()], [true, []]);
    await borrower.remove('f');
    t.equal(await pair.settle(), 0);
  });
}

t.test('a lender that has gone back releases the loans that were returned since', async (t) => {
  const pair = await Pair.create(t);
  await pair.write();
  await pair.move();
  const lent = await rowsOf(pair.lender);
  await pair.borrower.remove('f');
  await pair.settle();
  await pair.goBack(pair.lender, lent);
  await pair.settle();
  t.equal((await pair.lender.locations()).size, 0);
});

for (const how of ['forgets', 'deletes']) {
  t.test(`a loan stays until the decision, if a recovered borrower ${how} its file`, async (t) => {
    const pair = await Pair.create(t);
    const { borrower } = pair;
    const empty = await rowsOf(borrower);
    await pair.write();
    await pair.move();
    await pair.goBack(borrower, how === 'forgets' ? empty : await rowsOf(borrower));
    if (how === 'deletes') await borrower.remove('f');
    t.equal(await pair.settle(), 3);
    await discardUnknown(borrower.index);
    t.equal(await pair.settle(), 0);
  });
}

t.test('a decided lender waits for a borrower that may still get a newer index', async (t) => {
  const pair = await Pair.create(t);
  const { lender, borrower } = pair;
  const empty = await rowsOf(lender);
  await pair.write();
  await pair.move();
  const newer = await rowsOf(borrower);
  for (const rig of [lender, borrower]) await pair.goBack(rig, empty);
  await discardUnknown(lender.index);
  t.equal(await pair.settle(), 3);
  await pair.goBack(borrower, newer);
  await discardUnknown(borrower.index);
  await pair.settle();
  t.ok(await pair.isReadable());
});

for (const lenderToo of [false, true]) {
  t.test(
    `a recovered borrower reports data that is gone${lenderToo ? ', also at a recovered lender' : ''}`,
    async (t) => {
      const pair = await Pair.create(t);
      const { lender, borrower } = pair;
      await pair.write();
      await pair.move();
      const old = await rowsOf(borrower);
      await borrower.remove('f');
      await pair.settle();
      await pair.goBack(borrower, old);
      if (lenderToo) await pair.goBack(lender, await rowsOf(lender));
      await pair.settle();
      t.equal((await lostBorrowed(borrower.index, systemClock)).length, 1);
      t.same(await pair.findings(), ['blob-lost']);
      await discardUnknown(borrower.index);
      await pair.settle();
      t.equal(await pair.giveUp(), DATA.length);
      t.same(await lostBorrowed(borrower.index, systemClock), []);
    },
  );
}

t.test('a statement of several pages keeps every loan', async (t) => {
  const pools = await Promise.all([openPool(t, { storage: new MemoryStorage(4096, 1024) }), openPool(t)]);
  connectLoans(pools);
  await writeFile(pools[0].namespace, ROOT, 'f', pattern(2 * LOAN_STEP_BLOBS * 4096, 1));
  await shareFile(pools, 0, 1, 'f');
  await pools[0].namespace.unlink(ROOT, 'f');
  for (const { index } of pools) {
    await finishRestore(index, 2);
    await discardUnknown(index);
  }
  await settleLoans(pools);
  t.equal(pools[0].storage.blobs.size, 2 * LOAN_STEP_BLOBS);
});

t.test("a read needs the lender's leader only to learn where shards have moved", async (t) => {
  const pair = await Pair.create(t);
  await pair.write();
  await pair.move();
  t.same([await pair.isReadable(), pair.leaderReads], [true, 0]);
  await pair.moveShards();
  t.same([await pair.isReadable(), pair.leaderReads], [true, 1]);
  await pair.settle();
  const [location] = (await pair.lender.locations()).values();
  pair.lender.disks.takeOut(must(location?.shards[0], 'a shard').disk);
  t.same([await pair.isReadable(), pair.leaderReads], [true, 1]);
});

t.test('borrowed data is given up only if the lender proves its loss, and the rest is kept', async (t) => {
  const pair = await Pair.create(t);
  const { lender } = pair;
  await pair.write();
  await pair.move();
  await lender.storage.sync();
  const [location] = (await lender.locations()).values();
  const disks = must(location, 'a blob')
    .shards.slice(1)
    .map(({ disk }) => disk);
  for (const disk of disks) lender.disks.takeOut(disk);
  t.equal(await codeOf(() => pair.giveUp()), 'EBUSY');
  for (const disk of disks) lender.setState(disk, 'failed');
  const bytes = await pair.giveUp();
  t.ok(bytes > 0 && bytes <= DATA.length / 2, `${bytes} bytes`);
  t.equal(await pair.settle(), 0);
});
