/**
 * Tests that an encrypted pool's index is checked, recovered and imported, and that a wrong key is not taken for
 * damage.
 */
import { readdir, readFile as readBytes, rm } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { systemClock } from '../../../src/base/async/clock.js';
import { readDefinition } from '../../../src/pool/config/pool-definition.js';
import { aboutView, writeFileDurably } from '../../../src/pool/jobs/index-backup-job.js';
import type { JobOptions } from '../../../src/engine/durability/jobs/job.js';
import { PoolRecovery, type RecoverySource } from '../../../src/pool/offline/recover-pool.js';
import { exportRows } from '../../../src/metadata/index/export.js';
import { flipBit } from '../../metadata/index/rot.js';
import { otherKeys } from '../../base/crypto/ciphers.js';
import { until } from '../../support/pool.js';
import { longOnly } from '../../support/tier.js';
import { PoolRig, readFile, writeFile } from '../pool-rig.js';

const rig = await PoolRig.create(t, 3, { encrypt: true });
const sealed = join(rig.root, 'sealed');
const plain = join(rig.root, 'plain');

async function recover(source: RecoverySource): Promise<void> {
  const definition = await readDefinition(rig.folders, 'p');
  const recovery = new PoolRecovery({
    folders: rig.folders,
    definition,
    keys: rig.keys,
    source,
    log: () => undefined,
    progress: () => undefined,
  });
  await recovery.plan();
  await recovery.carryOut();
  await recovery.forget();
}

async function content(): Promise<string> {
  const pool = await rig.open();
  return String(await readFile(pool, 'file').finally(() => rig.close(pool)));
}

async function allFiles(): Promise<Map<string, Buffer>> {
  const entries = await readdir(rig.root, { recursive: true, withFileTypes: true });
  const paths = entries.filter((entry) => entry.isFile()).map(({ parentPath, name }) => join(parentPath, name));
  return new Map(await Promise.all(paths.map(async (path) => [path, await readBytes(path)] as const)));
}

t.test('a scrub verifies the logs, the replicas and the index backups', async (t) => {
  const pool = await rig.open();
  const run = async (kind: string, options?: JobOptions): Promise<unknown> => {
    await pool.jobs.start(kind, options);
    await until(`${kind} ends`, () => Promise.resolve(!pool.jobs.isActive(kind)), 60_000, 20);
    return pool.jobs.status(kind);
  };
  await writeFile(pool, 'file', Buffer.from('kept'));
  await run('snapshot');
  await run('export', { path: sealed });
  t.match(await run('scrub'), { state: 'done', result: { metadata: { verified: { log: 3, replica: 3, backup: 2 } } } });
  const view = pool.index.view();
  await writeFileDurably(
    plain,
    exportRows(view, aboutView(view, pool.diskSet, systemClock), () => Promise.resolve()),
  );
  view.close();
  await rig.close(pool);
  t.same(rig.warnings, []);
});

t.test('a wrong or missing key changes nothing', async (t) => {
  const { keys } = rig;
  const before = await allFiles();
  for (rig.keys of [otherKeys, undefined]) await t.rejects(rig.open(), { code: 'EACCES' });
  rig.keys = keys;
  t.same(
    [...(await allFiles())].filter(([path, bytes]) => before.get(path)?.equals(bytes) !== true).map(([path]) => path),
    [],
  );
});

t.test('replicas with an altered page are rebuilt from another', async (t) => {
  for (const disk of rig.disks(2)) flipBit(join(disk, 'quorum/replica/replica.sqlite'), 9000);
  await rm(join(rig.folders.state, 'working'), { recursive: true });
  t.equal(await content(), 'kept');
  t.ok(rig.warnings.includes('a replica of the index is damaged'));
});

t.test(
  'the index comes back from a voter, a backup and an export, but not from plaintext',
  { skip: longOnly },
  async (t) => {
    for (const [lost, source] of [
      [2, { kind: 'survivor' }],
      [3, { kind: 'latest' }],
      [0, { kind: 'import', path: sealed }],
    ] as const) {
      for (const disk of rig.disks(lost)) await rm(join(disk, 'quorum'), { recursive: true });
      await recover(source);
      t.equal(await content(), 'kept', source.kind);
    }
    await t.rejects(recover({ kind: 'import', path: plain }), { code: 'EBADMSG', message: /unencrypted index/ });
  },
);
