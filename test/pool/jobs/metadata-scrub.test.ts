/** Scrub and check verify and repair what a pool keeps besides shards. */
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { SLOT_BYTES, SUPERBLOCK_FILE } from '../../../src/data/disk/identity/superblock.js';
import type { MetadataReport } from '../../../src/engine/durability/metadata/report.js';
import { LINEAGE_FILE } from '../../../src/metadata/quorum/files/lineage-file.js';
import { LINEAGE_SLOT_BYTES } from '../../../src/metadata/quorum/format/lineage-record.js';
import { BLOCK_BYTES } from '../../../src/metadata/quorum/format/voter-format.js';
import { flipBit, rot } from '../../metadata/index/rot.js';
import { until } from '../../support/pool.js';
import { filesIn, intact, MARKED, Scene, voterFile } from './metadata-scene.js';
import { longOnly } from '../../support/tier.js';

const found = ({ problems }: MetadataReport): string[] =>
  problems.map(({ part, disk, state }) => `${part} ${disk} ${state}`).sort();

t.test(
  'all replicas are damaged: check reports it, and check --repair repairs them from the working replica',
  async (test) => {
    const scene = await Scene.create(test);
    await scene.open(true);
    const verified = { replica: 5, 'working-replica': 1, log: 5, superblock: 6, lineage: 6, backup: 0 };
    test.match(await scene.check(), { total: 0, metadata: { verified, unverified: 0 } });
    for (const path of scene.replicas) rot(path, MARKED);
    test.match(await scene.check(), { total: 5, left: 5, counts: { metadata: 5 } });
    test.same(new Set(scene.pool.log.voters().map(({ state }) => state)), new Set(['damaged']));
    test.notOk(scene.replicas.some(intact), 'a check alone changes nothing');
    test.match(await scene.check(true), { total: 5, repaired: 5, left: 0 });
    test.same(new Set(scene.pool.log.voters().map(({ state }) => state)), new Set(['online']));
    test.ok(await scene.reboot());
  },
);

t.test(
  'scrub repairs a data disk and a witness, which are a bare majority, while commits go on',
  { skip: longOnly },
  async (test) => {
    const scene = await Scene.create(test, 2);
    const [missing, ...others] = scene.voters;
    test.equal(others.length, 2);
    rmSync(must(missing, 'there is one'), { recursive: true });
    await scene.open();
    for (const path of scene.replicas.slice(1)) rot(path, MARKED);
    for (const voter of others) flipBit(voterFile(voter, 'log-'), BLOCK_BYTES + 20);
    const scrub = { running: true };
    const report = scene.scrub().finally(() => (scrub.running = false));
    // Not through the namespace, whose use slows scrub down.
    for (let round = 0; scrub.running; round++) {
      await scene.pool.changeSettings({ snapshotKeep: 2 + (round % 2) }).then(() => scene.pool.index.durable());
    }
    test.same(found(await report).filter((item) => item.endsWith('repaired')).length, 4);
    test.match(
      await report,
      { state: 'failed', damaged: 0, unverified: 3 },
      'what is on the missing disk is not called verified',
    );
    test.notOk(
      scene.rig.warnings.some((warning) => /read-only|voter \d is offline/.test(warning)),
      'no voter went offline',
    );
    test.ok(await scene.reboot());
  },
);

t.test('scrub repairs logs, marks, promises, superblocks, lineage records and backups', async (test) => {
  const scene = await Scene.create(test);
  await scene.open();
  const { disks } = (await scene.run('snapshot')).result as { disks: string[] };
  const backups = disks.map((disk) => must(filesIn(join(disk, 'snapshots'), 'INDEX-')[0], 'it has one'));
  const good = readFileSync(must(backups[0], 'there are three'));
  const [first = '', second = '', third = '', fourth = '', fifth = ''] = scene.voters;
  await scene.pool.index.durable();
  flipBit(voterFile(first, 'log-'), BLOCK_BYTES + 20);
  flipBit(voterFile(second, 'log-'), 100);
  flipBit(voterFile(third, 'promise-'), 100);
  flipBit(join(fourth, SUPERBLOCK_FILE), 100);
  flipBit(join(fifth, SUPERBLOCK_FILE), SLOT_BYTES + 100);
  flipBit(join(first, LINEAGE_FILE), LINEAGE_SLOT_BYTES + 100);
  rmSync(join(second, LINEAGE_FILE));
  for (const path of backups.slice(1)) flipBit(path, good.length - 100);
  const report = await scene.scrub();
  test.match(report, { state: 'done', repaired: 9, damaged: 0, unverified: 0, verified: { backup: 3 } });
  test.same(
    found(report).filter((item) => !item.startsWith('backup')),
    ['lineage 1', 'lineage 2', 'log 1', 'log 2', 'log 3', 'superblock 4', 'superblock 5'].map(
      (item) => `${item} repaired`,
    ),
  );
  for (const path of backups) test.ok(good.equals(readFileSync(path)));
  for (const path of backups) flipBit(path, good.length - 100);
  test.match(await scene.scrub(), { state: 'done', repaired: 3 }, 'without an intact copy a new backup is taken');
  test.match(await scene.scrub(), { state: 'done', repaired: 0, verified: { backup: 3 } });
  scene.rig.warnings.length = 0;
  test.ok(await scene.reboot());
  test.notOk(
    scene.rig.warnings.some((warning) => warning.includes('is broken')),
    'a start finds nothing wrong',
  );
});

t.test('both slots of a mark are verified', async (test) => {
  const scene = await Scene.create(test);
  await scene.open(true);
  const [first, second] = scene.voters.map((voter) => voterFile(voter, 'mark-'));
  const written = (path = ''): boolean => readFileSync(path).readUInt8(0) !== 0;
  // Each write of a mark goes to the other slot, so the marks must have come to rest.
  await until('both slots are written', () => Promise.resolve(written(first) && written(second)));
  const newest = (path = ''): number =>
    Math.max(...[0, BLOCK_BYTES].map((at) => readFileSync(path).readUInt32LE(at + 56)));
  await until('the marks are at the end', () =>
    Promise.resolve([first, second].every((path) => newest(path) === scene.pool.log.head.position)),
  );
  flipBit(must(first, 'there is one'), 100);
  flipBit(must(second, 'there is one'), BLOCK_BYTES + 100);
  const audit = async (repair: boolean): Promise<string[]> =>
    (await scene.pool.log.audit({ repair, logs: true, pause: () => Promise.resolve() })).flatMap(
      ({ disk, state, message }) => (state === 'damaged' ? [`${disk}: ${message?.slice(0, 18)}`] : []),
    );
  test.same(await audit(false), ['1: a slot of its mark', '2: a slot of its mark']);
  test.same(await audit(true), []);
});

t.test('a damaged working replica is not copied: the one intact durable replica repairs the others', async (test) => {
  const scene = await Scene.create(test);
  await scene.open(true);
  for (const path of [scene.working, ...scene.replicas.slice(1)]) rot(path, MARKED);
  const parts = await scene.pool.log.audit({ repair: true, logs: false, pause: () => Promise.resolve() });
  test.same(
    parts.map(({ state }) => state),
    ['verified', 'repaired', 'repaired', 'repaired', 'repaired', 'damaged'],
  );
  test.ok(scene.replicas.every(intact));
});

t.test(
  'with every copy of the index damaged, scrub fails and the pool goes on serving',
  { skip: longOnly },
  async (test) => {
    const scene = await Scene.create(test);
    await scene.open();
    for (const path of [scene.working, ...scene.replicas]) rot(path, MARKED);
    const report = await scene.scrub();
    test.match(report, {
      state: 'failed',
      repaired: 0,
      damaged: 6,
      problems: [{ message: /no intact replica is left/ }],
    });
    test.ok(await scene.pool.namespace.lookup(1, 'filler3'));
  },
);

t.test('a pool without a majority is served from an intact replica, not from the first one', async (test) => {
  const scene = await Scene.create(test);
  for (const voter of scene.voters.slice(2)) rmSync(join(voter, 'quorum'), { recursive: true });
  for (const voter of scene.voters.slice(0, 2)) {
    for (const path of filesIn(join(voter, 'quorum'), 'log-')) rmSync(path);
  }
  rot(must(scene.replicas[0], 'there is one'), MARKED);
  rmSync(join(scene.rig.folders.state, 'working'), { recursive: true });
  await scene.open();
  test.ok(await scene.readsMarked());
  const { metadata } = await scene.check();
  test.ok(must(metadata, 'it is reported').unverified > 0, 'check does not call the closed replicas verified');
});
