/** Tests the working replica in SQLite: its state after a kill, a file from another boot, damage, and memory use. */
import { execFile, spawn } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, statfsSync, writeFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import Database from 'better-sqlite3';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom, systemClock } from '../../../../src/base/async/clock.js';
import { emptyLogPoint } from '../../../../src/metadata/index/kv/log-point.js';
import { openWorkingReplica, type SqliteWorkingReplica } from '../../../../src/metadata/index/sqlite/sqlite-working.js';
import { currentBootId } from '../../../../src/metadata/index/sqlite/working-files.js';
import { run } from '../../../support/run.js';
import { silent, temporaryFolder } from '../engines.js';
import { everything, Model, shown } from '../model.js';
import { seededEntry } from '../seeded-entries.js';
import { longOnly } from '../../../support/tier.js';

const open = (directory: string, bootId = 'boot-1'): Promise<SqliteWorkingReplica> =>
  openWorkingReplica({ directory, bootId, clock: systemClock, log: silent });

/** Applies entries to a replica and to a model of its expected contents. */
class Follower {
  readonly model = new Model();
  at = emptyLogPoint;

  constructor(readonly replica: SqliteWorkingReplica) {}

  apply(entries = 1): void {
    for (let i = 0; i < entries; i++) {
      const entry = seededEntry(this.at);
      this.replica.apply(entry);
      this.model.apply(entry);
      this.at = entry.point;
    }
  }
}

async function folderFor(t: { teardown: (action: () => Promise<void>) => void }): Promise<string> {
  const folder = await temporaryFolder();
  t.teardown(() => rm(folder, { recursive: true }));
  return folder;
}

/**
 * Runs kill-target.js, kills it `afterMs` after `commits` commits, and returns the last position that it reported as
 * committed.
 */
async function runAndKill(folder: string, commits: number, afterMs: number): Promise<number> {
  const child = spawn(process.execPath, [join(import.meta.dirname, 'kill-target.js'), folder, 'boot-1'], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  let committed = 0;
  let lines = 0;
  createInterface(child.stdout).on('line', (line) => {
    if (lines === commits) setTimeout(() => child.kill('SIGKILL'), afterMs);
    lines++;
    committed = Number(line.split(' ')[1]);
  });
  await new Promise((resolve) => child.on('close', resolve));
  return committed;
}

t.test('killed at any moment, it stands at a point and holds what the entries up to there made', async (t) => {
  const folder = await folderFor(t);
  const random = seededRandom(9);
  const model = new Model();
  let at = emptyLogPoint;
  for (let round = 0; round < 8; round++) {
    const committed = await runAndKill(folder, random.below(4), random.below(100));
    const replica = await open(folder);
    const point = must(replica.point, 'a kill does not damage it');
    t.ok(point.position >= committed, `${point.position} is not before ${committed}, which was committed`);
    while (at.position < point.position) {
      const entry = seededEntry(at);
      model.apply(entry);
      at = entry.point;
    }
    t.same(point, at, 'point and chain are those of the history');
    t.same(shown(replica.scan(everything)), shown(model.scan(everything)), 'and so are the rows');
    await replica.close();
  }
  t.ok(at.position > 1000, `${at.position} entries`);
});

t.test('another boot begins without a point and removes what was left', async (t) => {
  const folder = await folderFor(t);
  const first = await open(folder);
  await first.rebuildFrom(undefined);
  first.apply(seededEntry(emptyLogPoint));
  await first.close();
  writeFileSync(join(folder, 'working-boot-1.sqlite-wal'), 'left by a kill');
  writeFileSync(join(folder, 'other'), 'not ours');
  const second = await open(folder, 'boot-2');
  t.equal(second.point, undefined);
  await t.rejects(async () => second.get(Buffer.from('a')), { code: 'EIO' });
  t.same(readdirSync(folder), ['other']);
  await second.close();
  t.match(await currentBootId(), /^[0-9a-f-]{36}$/);
});

t.test('what was applied is written by itself after a while', async (t) => {
  const folder = await folderFor(t);
  let fire = (): void => undefined;
  const replica = await openWorkingReplica({
    directory: folder,
    bootId: 'b',
    clock: {
      ...systemClock,
      after: (_delay, action) => {
        fire = action;
        return () => undefined;
      },
    },
    log: silent,
  });
  await replica.rebuildFrom(undefined);
  replica.apply(seededEntry(emptyLogPoint));
  const reader = new Database(replica.path, { readonly: true });
  const position = (): unknown => reader.prepare('SELECT position FROM meta').pluck().get();
  t.equal(position(), 0, 'it lies in memory');
  fire();
  for (let tries = 0; position() !== 1 && tries < 10_000; tries++) {
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
  t.equal(position(), 1);
  reader.close();
  await replica.close();
});

t.test('damage is found at the start, or by the read that meets it; the file goes', async (t) => {
  const folder = await folderFor(t);
  let replica = await open(folder);
  await replica.rebuildFrom(undefined);
  let at = emptyLogPoint;
  const model = new Model();
  for (let i = 0; i < 3000; i++) {
    const entry = seededEntry(at);
    replica.apply(entry);
    model.apply(entry);
    at = entry.point;
  }
  await replica.close();
  const good = readFileSync(replica.path);
  const [row] = model.scan(everything).filter(({ value }) => value.length > 100);
  const { key, value } = must(row, 'a row');
  const bad = Buffer.from(good);
  for (let spot = bad.indexOf(value); spot >= 0; spot = bad.indexOf(value)) bad[spot + 50] = (bad[spot + 50] ?? 0) ^ 4;

  writeFileSync(replica.path, bad);
  replica = await open(folder);
  t.equal(replica.point, undefined, 'found at the start');
  await replica.close();

  writeFileSync(replica.path, good);
  replica = await open(folder);
  t.same(replica.point, at);
  writeFileSync(replica.path, bad);
  // What is in the page cache is good still; a scan of everything goes past it.
  t.throws(
    () => {
      for (let i = 0; i < 3; i++) {
        replica.scan(everything);
        replica.get(key);
      }
    },
    { code: 'EIO' },
  );
  t.equal(replica.point, undefined);
  t.notOk(existsSync(replica.path), 'the next start does not meet it again');
  t.throws(() => replica.apply(seededEntry(at)), { name: 'AssertionError' });
  await replica.rebuildFrom(undefined);
  t.same(replica.point, emptyLogPoint, 'and it can be created again');
  await replica.close();

  writeFileSync(replica.path, 'no database');
  replica = await open(folder);
  t.equal(replica.point, undefined);
  await replica.close();
});

t.test('reads see what lies in memory, what is being written, and the file, as one', async (t) => {
  const folder = await folderFor(t);
  const replica = await open(folder);
  await replica.rebuildFrom(undefined);
  const follower = new Follower(replica);
  const { model } = follower;
  const same = (message: string): void => {
    t.same(shown(replica.scan(everything)), shown(model.scan(everything)), message);
    const backwards = { ...everything, reverse: true };
    t.same(shown(replica.scan(backwards)), shown(model.scan(backwards)), `${message}, backwards`);
    for (const { key, value } of model.scan(everything).slice(0, 50)) t.same(replica.get(key), value, message);
  };
  follower.apply(300);
  await replica.flush();
  follower.apply(300);
  const flushed = replica.flush();
  follower.apply(300);
  same('all three');
  const view = replica.view();
  const held = shown(model.scan(everything));
  follower.apply(100);
  await flushed;
  await replica.flush();
  t.same(shown(view.scan(everything)), held, 'a view stands still');
  t.equal(view.point.position, 900);
  view.close();
  same('written');
  await replica.close();
});

t.test('a batch that cannot be written takes the replica away', async (t) => {
  const folder = await folderFor(t);
  const replica = await open(folder);
  await replica.rebuildFrom(undefined);
  const db = new Database(replica.path);
  db.exec('DROP TABLE kv');
  db.close();
  replica.apply(seededEntry(emptyLogPoint));
  await t.rejects(replica.flush(), { code: 'EIO' });
  t.equal(replica.point, undefined);
  t.throws(() => replica.room(), { code: 'EIO' }, 'the log is given nothing that cannot be applied');
  await replica.close();
});

t.test('its file is deleted: no view can be opened, and the rest goes on', async (t) => {
  const folder = await folderFor(t);
  const replica = await open(folder);
  await replica.rebuildFrom(undefined);
  const follower = new Follower(replica);
  follower.apply();
  await replica.flush();
  for (const name of readdirSync(folder)) await rm(join(folder, name));
  t.throws(() => replica.view(), /open/);
  for (let i = 0; i < 10; i++) {
    follower.apply();
    await replica.flush();
  }
  t.same(replica.point, follower.at);
  t.same(shown(replica.scan(everything)), shown(follower.model.scan(everything)));
  await replica.close();
});

const skip = process.getuid?.() === 0 ? false : 'mounting a small file system needs root';

t.test(
  'the machine’s own disk is full: nothing is lost, commits are refused in time, and it goes on by itself',
  { skip },
  async (t) => {
    const folder = await folderFor(t);
    await run('mount', ['-t', 'tmpfs', '-o', 'size=4m', 'tmpfs', folder]);
    t.teardown(() => run('umount', ['-l', folder]));
    const logged: string[] = [];
    const replica = await openWorkingReplica({
      directory: folder,
      bootId: 'boot-1',
      clock: systemClock,
      log: (_, text) => logged.push(text),
    });
    await replica.rebuildFrom(undefined);
    const follower = new Follower(replica);
    const { model } = follower;
    follower.apply(50);
    await replica.flush();
    const { bavail, bsize } = statfsSync(folder);
    writeFileSync(join(folder, 'filler'), Buffer.alloc(bavail * bsize));
    const refused = (): unknown => {
      try {
        return replica.room();
      } catch (error) {
        return error;
      }
    };
    let room = refused();
    for (; !(room instanceof Error); room = refused()) {
      if (room instanceof Promise) await room;
      else follower.apply();
    }
    t.match(room, { code: 'ENOSPC', path: folder });
    t.equal(replica.trouble, room);
    t.same(shown(replica.scan(everything)), shown(model.scan(everything)), 'all of it can be read');
    t.same(logged, [room.message]);
    await t.rejects(replica.flush(), { code: 'ENOSPC' });
    const other = await open(join(folder, 'other'));
    await t.rejects(
      other.rebuildFrom(undefined),
      { code: 'ENOSPC', path: join(folder, 'other') },
      'and no new one is made',
    );
    await other.close();
    await rm(join(folder, 'filler'));
    while (replica.trouble !== undefined) await systemClock.sleep(50);
    follower.apply();
    await replica.flush();
    t.same(logged.slice(1), ['the working replica can be written again']);
    await replica.close();
    const again = await open(folder);
    t.same(again.point, follower.at);
    t.same(shown(again.scan(everything)), shown(model.scan(everything)), 'and it is in the file');
    await again.close();
  },
);

t.test('100,000 rows: memory and write-ahead file stay within bounds', { skip: longOnly }, async (t) => {
  const folder = await folderFor(t);
  const { stdout } = await promisify(execFile)(process.execPath, [join(import.meta.dirname, 'fill-target.js'), folder]);
  const { wrong, grownMiB, walMiB } = JSON.parse(stdout) as { wrong: number; grownMiB: number; walMiB: number };
  t.equal(wrong, 0);
  t.comment(stdout);
  // Page caches, a thread, rows on their way, garbage; 100 MB of rows are not in it.
  t.ok(grownMiB < 150, `memory grew by ${grownMiB} MiB`);
  t.ok(walMiB < 512, `write-ahead file of ${walMiB} MiB`);
});

t.test('nothing keeps the process alive', async (t) => {
  const folder = await folderFor(t);
  const program = `
    import { openWorkingReplica } from ${JSON.stringify(new URL('../../../../src/metadata/index/sqlite/sqlite-working.js', import.meta.url).href)};
    import { systemClock } from ${JSON.stringify(new URL('../../../../src/base/async/clock.js', import.meta.url).href)};
    const options = { directory: process.argv[1], bootId: 'b', clock: systemClock, log() {} };
    const first = await openWorkingReplica(options);
    await first.rebuildFrom(undefined);
    await first.close();
    const second = await openWorkingReplica(options);
    process.stdout.write(String(second.point.position));`;
  const run = promisify(execFile)(process.execPath, ['--input-type=module', '-e', program, folder], {
    timeout: 20_000,
  });
  t.equal((await run).stdout, '0');
});
