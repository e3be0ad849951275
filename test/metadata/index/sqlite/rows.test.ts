/**
 * Compares the rows that native code writes and verifies with a map, for new, existing and mixed keys. What the file
 * records about its contents must match them.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import Database from 'better-sqlite3';
import t, { type Test } from 'tap';
import { DecodeError } from '../../../../src/base/data/bytes.js';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { decodeWrites } from '../../../../src/metadata/index/kv/entry.js';
import { SqliteFile, stageRows, INDEX_PAGE_BYTES } from '../../../../src/metadata/index/sqlite/sqlite-file.js';
import { temporaryFolder } from '../engines.js';
import { packedEntry, payloadOf } from '../payload.js';

const GROUP_ROWS = 16;
const DAMAGE = { code: 'SQLITE_CORRUPT' };
const TABLES = [...Buffer.from('abc')];
const KEYS = 400;

const point = (position: number): { position: number; epoch: number; chain: Uint8Array } => ({
  position,
  epoch: 1,
  chain: new Uint8Array(16),
});

function keyOf(number: number): Buffer {
  return Buffer.from([TABLES[number % TABLES.length] ?? 0, number >>> 8, number & 0xff]);
}

type Batch = ReadonlyMap<number, Buffer | undefined>;

function payloadFor(batch: Batch): Buffer {
  return payloadOf(
    [...batch].map(([number, value]) => ({ key: keyOf(number), value })).sort((a, b) => Buffer.compare(a.key, b.key)),
  );
}

async function newFile(test: Test): Promise<{ path: string; file: SqliteFile }> {
  const folder = await temporaryFolder();
  const path = join(folder, 'rows.sqlite');
  const file = new SqliteFile(path, 'durable', true);
  test.teardown(async () => {
    file.close();
    await rm(folder, { recursive: true });
  });
  return { path, file };
}

/** Writes entries from `position` on in one transaction. */
function write(file: SqliteFile, position: number, ...batches: readonly Batch[]): void {
  file.begin();
  const { contents = { rows: 0, sum: 0 } } = file.meta();
  const entries = batches.map((batch, at) => packedEntry(position + at, payloadFor(batch)));
  file.writeStaged(stageRows(Buffer.concat(entries)), contents, () => undefined);
  file.setMeta(point(position), contents);
  file.commit();
}

function everything(file: SqliteFile): string[] {
  return file
    .scan(Buffer.from([0]), Buffer.from([0xff]), 10 * KEYS, false)
    .map(({ key, value }) => `${key.toString('hex')} ${value.toString('hex')}`);
}

function shown(model: ReadonlyMap<number, Buffer>): string[] {
  return [...model].map(([number, value]) => `${keyOf(number).toString('hex')} ${value.toString('hex')}`).sort();
}

t.test('what is in the file is the last of what was written, and it knows how much that is', async (test) => {
  for (let seed = 1; seed <= 12; seed++) {
    const random = seededRandom(seed);
    const { file } = await newFile(test);
    const model = new Map<number, Buffer>();
    const waiting: Batch[] = [];
    let next = 0;
    for (let position = 1; position <= 25; position++) {
      const batch = new Map<number, Buffer | undefined>();
      const value = (): Buffer => Buffer.alloc([0, 3, 40, 700][random.below(4)] ?? 0, position);
      // Rows that never were, one after the other; old ones anywhere; removals of what is there and what is not; any
      // number of each.
      for (let count = random.below(3 * GROUP_ROWS); count > 0; count--) {
        const key = next % KEYS;
        next++;
        batch.set(key, value());
      }
      for (let count = random.below([1, 4, 40][random.below(3)] ?? 1); count > 0; count--) {
        batch.set(random.below(KEYS), value());
      }
      for (let count = random.below([1, 3, 40][random.below(3)] ?? 1); count > 0; count--) {
        batch.set(random.below(KEYS), undefined);
      }
      waiting.push(batch);
      if (position === 25 || random.below(3) === 0) {
        const due = waiting.splice(0);
        write(file, position + 1 - due.length, ...due);
      }
      for (const [number, written] of batch) {
        if (written === undefined) model.delete(number);
        else model.set(number, written);
      }
    }
    file.verify(() => undefined);
    test.same(everything(file), shown(model), `seed ${seed}`);
    test.equal(file.meta().contents?.rows, model.size, 'rows are counted');
  }
});

t.test('a group of new rows with one that is there, each place in turn', async (test) => {
  const { file } = await newFile(test);
  const model = new Map<number, Buffer>();
  const batch = (numbers: readonly number[], fill: number): Map<number, Buffer> =>
    new Map(numbers.map((number) => [number * TABLES.length, Buffer.alloc(9, fill)]));
  const put = (position: number, rows: Map<number, Buffer>): void => {
    write(file, position, rows);
    for (const [number, value] of rows) model.set(number, value);
  };
  // The table grows from here on.
  const numbers = Array.from({ length: GROUP_ROWS }, (_, at) => at);
  put(1, batch(numbers, 1));
  for (let old = 0; old < GROUP_ROWS; old++) {
    const from = (old + 1) * GROUP_ROWS;
    const rows = numbers.map((at) => (at === old ? from - GROUP_ROWS + at : from + at));
    put(2 + old, batch(rows, 2 + old));
    file.verify(() => undefined);
  }
  test.same(everything(file), shown(model));
});

/** Returns a damaged file, which still claims its original rows whatever its pages contain. */
async function damagedFile(
  test: Test,
  damage: (path: string) => void,
): Promise<{ file: SqliteFile; numbers: number[] }> {
  const { path, file } = await newFile(test);
  const numbers = Array.from({ length: 2 * GROUP_ROWS }, (_, at) => at * TABLES.length);
  write(file, 1, new Map(numbers.map((number) => [number, Buffer.alloc(3, number)])));
  file.close();
  damage(path);
  const damaged = new SqliteFile(path, 'durable', false);
  test.teardown(() => {
    damaged.close();
  });
  return { file: damaged, numbers };
}

for (const [name, checksum] of Object.entries({ 'no number': Buffer.alloc(9, 1), negative: -1 })) {
  t.test(`a row whose checksum is ${name} is damage, not a sum that is wrong`, async (test) => {
    const { file, numbers } = await damagedFile(test, (path) => {
      const db = new Database(path);
      db.prepare('UPDATE kv SET checksum = ? WHERE rowid = 5').run(checksum);
      db.close();
    });
    for (const value of [Buffer.alloc(4, 7), undefined]) {
      test.throws(() => {
        write(file, 2, new Map(numbers.map((number) => [number, value])));
      }, DAMAGE);
      file.rollback();
    }
  });
}

for (const change of [
  "value = x'0c0c0d'",
  'value = CAST(value AS TEXT)',
  'position = 2',
  'position = 1.5',
  'checksum = checksum + 1',
]) {
  t.test(`I6: a row with ${change} is handed to nobody`, async (test) => {
    const { file, numbers } = await damagedFile(test, (path) => {
      new Database(path).exec(`UPDATE kv SET ${change} WHERE rowid = 5`).close();
    });
    test.throws(() => file.get(keyOf(numbers[4] ?? 0)), DAMAGE);
    test.throws(() => everything(file), DAMAGE);
    test.throws(() => file.verify(() => undefined), DAMAGE);
    test.same(file.get(keyOf(3)), Buffer.alloc(3, 3), 'its neighbours are');
  });
}

/**
 * The key index of so few rows is one leaf: its cells are counted at byte 3, and pointed to from byte 8 on
 * (https://www.sqlite.org/fileformat2.html#b_tree_pages).
 */
function changeKeyIndex(path: string, change: (page: Buffer) => void): void {
  const db = new Database(path);
  const root = Number(db.prepare("SELECT rootpage FROM sqlite_schema WHERE type = 'index'").pluck().get());
  db.close();
  const bytes = readFileSync(path);
  change(bytes.subarray((root - 1) * INDEX_PAGE_BYTES, root * INDEX_PAGE_BYTES));
  writeFileSync(path, bytes);
}

const keyDamage: readonly [name: string, change: (page: Buffer) => void, found: RegExp][] = [
  [
    'two keys changed places',
    (page) => Buffer.concat([page.subarray(10, 12), page.subarray(8, 10)]).copy(page, 8),
    /out of order/,
  ],
  ['a key is there twice', (page) => page.copyWithin(10, 8, 10), /out of order/],
  ['a key is gone', (page) => page.writeUInt16BE(page.readUInt16BE(3) - 1, 3), /31 rows found, 32 written/],
];

for (const [name, change, found] of keyDamage) {
  t.test(`every row is intact, but ${name}`, async (test) => {
    const { file } = await damagedFile(test, (path) => changeKeyIndex(path, change));
    test.throws(() => file.verify(() => undefined), found);
  });
}

t.test('a verification shows that it goes on, or a slow disk would be taken for a dead one', async (test) => {
  const { file } = await newFile(test);
  let signs = 0;
  file.verify(() => signs++);
  test.equal(signs, 0, 'no rows are in order, too');
  write(file, 1, new Map(Array.from({ length: 10_000 }, (_, number) => [number, Buffer.alloc(1)])));
  file.verify(() => signs++);
  test.ok(signs > 100 && signs < 1000, `${signs} times in 10,000 rows`);
});

t.test("a row's checksum is zlib's CRC-32 of key and value, from its position on", async (test) => {
  const { path, file } = await newFile(test);
  const random = seededRandom(1);
  const position = 2 ** 40 + 0xfedc_ba98;
  // More than one step of rows, and every length up to where the processor's own ways begin.
  const rows = new Map(Array.from({ length: 1100 }, (_, bytes) => [bytes, Buffer.from(random.bytes(bytes))]));
  write(file, position, rows);
  file.verify(() => undefined);
  const db = new Database(path);
  const found = db.prepare('SELECT position, checksum FROM kv ORDER BY length(value)').raw().all();
  db.close();
  test.same(
    found,
    [...rows].map(([number, value]) => [position, crc32(Buffer.concat([keyOf(number), value]), position >>> 0)]),
  );
});

t.test('what is staged is what the decoder takes, and nothing else', async (test) => {
  const random = seededRandom(2);
  const good = Buffer.from(
    payloadFor(new Map([0, 1, 2, 130].map((bytes) => [bytes, bytes === 1 ? undefined : Buffer.alloc(bytes, 1)]))),
  );
  const rowsBy = (count: () => number): number => {
    try {
      return count();
    } catch (error) {
      if (error instanceof DecodeError) return -1;
      throw error;
    }
  };
  const outcomes = new Set<number>();
  for (let round = 0; round < 20_000; round++) {
    const payload = Buffer.from(good.subarray(0, round % 4 === 0 ? random.below(good.length) : undefined));
    for (let flips = random.below(3); flips > 0; flips--) {
      payload[random.below(24)] = random.below(2) * 0x80 + random.below(6);
    }
    const rows = rowsBy(() => decodeWrites(payload).length);
    outcomes.add(rows);
    if (rowsBy(() => stageRows(packedEntry(1, payload))) !== rows) test.fail(payload.toString('hex'));
  }
  test.ok(outcomes.has(-1) && outcomes.has(4), 'some were taken, some refused');
  for (const positions of [[2, 2], [2, 1], [0], [NaN], [2 ** 53]]) {
    test.throws(
      () => stageRows(Buffer.concat(positions.map((at) => packedEntry(at, good)))),
      DecodeError,
      positions.join(),
    );
  }
  test.throws(() => stageRows(packedEntry(1, good).subarray(0, -1)), DecodeError, 'cut short');
});

t.test('a file that somebody prepared cannot call our functions', async (test) => {
  const { file } = await damagedFile(test, (path) => {
    new Database(path).exec('CREATE TRIGGER again AFTER INSERT ON kv BEGIN SELECT write_rows(0, 1); END').close();
  });
  test.throws(() => write(file, 2, new Map([[1, Buffer.alloc(1)]])), /unsafe use of write_rows/);
});
