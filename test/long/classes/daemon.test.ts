/**
 * Tests storage classes in an open pool on real directories: placement in groups, the requests, the conversion job and
 * the status.
 */
import t from 'tap';
import { randomBytes } from 'node:crypto';
import { mkdir, mkdtemp, rename, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { readDefinition, followMembership } from '../../../src/pool/config/pool-definition.js';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { createPool } from '../../../src/pool/offline/create-pool.js';
import { nativeEnvironment } from '../../../src/pool/environment.js';
import { openPool } from '../../../src/pool/open-pool.js';
import { reportPool } from '../../../src/admin/monitoring/status/pool-report.js';
import { whereIs } from '../../../src/admin/files/where.js';
import type { JobStatus } from '../../../src/engine/durability/jobs/progress.js';
import { forgetJournals } from '../../support/janitor.js';
import { until } from '../../support/pool.js';
import { readFile, writeFile } from '../../pool/pool-rig.js';
import type { ControlRequest } from '../../../src/admin/operations.js';
import { askHost } from '../../admin/ask.js';

const root = await mkdtemp(join(tmpdir(), 'ostraka-classes-'));
const folders = { config: join(root, 'config'), state: join(root, 'state'), run: join(root, 'run') };
const disk = (number: number): string => join(root, `disk${number}`);
const log = (): void => undefined;
const content = Buffer.concat([randomBytes(100_000), Buffer.alloc(400_000)]);

for (let number = 1; number <= 8; number++) await mkdir(disk(number));
await createPool({
  folders,
  name: 'p',
  disks: [1, 2, 3, 4, 5, 6, 7].map(disk),
  code: { k: 2, m: 1 },
  witnesses: [],
  zones: [],
});
const definition = await readDefinition(folders, 'p');
const pool = await openPool({
  environment: nativeEnvironment(folders, definition, log),
  definition,
  readOnly: false,
  log,
  progress: log,
  onInvalidate: log,
  membershipChanged: (membership) => followMembership(folders, 'p', membership),
});
t.teardown(async () => {
  await pool.close();
  await forgetJournals(folders.config);
  await rm(root, { recursive: true, force: true });
});

const ask = (request: ControlRequest): Promise<unknown> => askHost({ pool }, request);
const status = (): Promise<StatusReport> => reportPool({ pool, name: 'p', mountpoint: undefined, readOnly: false });
const blobsOf = async (ino: number): Promise<string[]> =>
  (await whereIs(pool, ino, 0)).blobs.map((blob) => `${blob.class} ${blob.code} on ${blob.shards.toSorted().join()}`);

async function ended(kind: string): Promise<JobStatus> {
  await until(`the end of ${kind}`, async () => !pool.jobs.isActive(kind));
  return pool.jobs.status(kind);
}

async function unplug(number: number, plugged = false): Promise<void> {
  await (plugged ? rename(`${disk(number)}.away`, disk(number)) : rename(disk(number), `${disk(number)}.away`));
  await until(`a change of disk ${number}`, async () => {
    await pool.diskSet.probeNow();
    return (pool.diskSet.disk(number) !== undefined) === plugged;
  });
}

const ino = await writeFile(pool, 'a', content);

await t.test('a definition that the disks cannot hold is refused', async (t) => {
  t.match(await status(), { classes: [{ name: 'STANDARD', survives: 1, survives_now: 1 }], index: { survives: 1 } });
  await t.rejects(
    ask({ verb: 'class-define', name: 'wide', code: '6+2' }),
    /code 6\+2 needs 8 disks, and the pool has 7/,
  );
  await t.rejects(
    ask({ verb: 'class-define', name: 'cold', disks: 'hdd' }),
    /needs 3 disks, and the group "hdd" has 0/,
  );
  await t.rejects(ask({ verb: 'class-define', name: '<a>' }), /not a valid name/);
  await t.rejects(ask({ verb: 'class-set', ino, name: 'cold' }), /no storage class "COLD"/);
  t.notOk(pool.namespace.metadataStore.features.has('classes'));
});

await t.test('a file is converted to the code, the compression and the disks of its class', async (t) => {
  await ask({ verb: 'class-group', group: 'hdd', disks: ['4', '5', '6', disk(7)] });
  const change = await ask({ verb: 'class-define', name: 'cold', code: '2+2', compression: 9, disks: 'hdd' });
  t.match(
    change,
    { name: 'COLD', created: true, converting: false, warnings: { length: 0 } },
    'the index has gained voters',
  );
  await ask({ verb: 'class-set', ino: 1, name: 'cold' });
  t.match(await ended('convert'), { state: 'done', result: { files: 1, bytes: content.length, left: 0 } });
  for (const file of [ino, await writeFile(pool, 'b', content)]) t.same(await blobsOf(file), ['COLD 2+2 on 4,5,6,7']);
  t.match((await whereIs(pool, ino, 0)).blobs, [{ compressed: true }]);
  t.ok((await readFile(pool, 'a')).equals(content));
  const classes = [{ name: 'STANDARD' }, { name: 'COLD', group: 'hdd', disks: 4, compression: 'zstd:9', survives: 2 }];
  t.match(await status(), { health: 'good', classes, awaiting_conversion: { files: 0, complete: true } });
});

await t.test('a disk that a class needs cannot leave it', async (t) => {
  const needs = /the class COLD \(code 2\+2, group "hdd"\) needs 4 disks, and 3 would be left/;
  await t.rejects(ask({ verb: 'disk-drain', disk: '4', on: true }), needs);
  await t.rejects(ask({ verb: 'class-group', group: 'none', disks: ['4'] }), needs);
  await t.rejects(ask({ verb: 'disk-replace', disk: '4', directory: disk(8), force: false, group: 'ssd' }), needs);
  await t.rejects(ask({ verb: 'class-remove', name: 'cold' }), { code: 'EBUSY' });
});

await t.test('each class is judged by its own code, and heal and conversion wait for the group', async (t) => {
  await ask({ verb: 'class-group', group: 'ssd', disks: ['1', '2', '3'] });
  await ask({ verb: 'class-define', name: 'STANDARD', disks: 'ssd' });
  await ask({ verb: 'class-set', ino, name: 'STANDARD' });
  await ended('convert');
  await until('a new count of the blobs', async () => {
    const [standard, cold] = (await status()).classes ?? [];
    return standard?.stored_bytes === content.length && cold?.stored_bytes !== 0;
  });
  for (const number of [6, 7]) await unplug(number);
  const degraded = await writeFile(pool, 'c', content);
  await pool.jobs.start('heal');
  t.match(await ended('heal'), { state: 'failed', message: /add a disk to their group/ });
  t.same(await blobsOf(degraded), ['COLD 2+2 on 4,5,,']);
  const report = await status();
  t.match(
    report,
    { health: 'endangered', classes: [{ survives_now: 1 }, { survives_now: 0 }] },
    'two lost disks are not too many',
  );
  await ask({ verb: 'class-set', ino, name: 'COLD' });
  t.match(await ended('convert'), {
    state: 'failed',
    message: /1 file cannot be converted now: class "COLD": too few of its disks/,
  });
  t.match(await status(), { awaiting_conversion: { files: 1, bytes: content.length } });
  await unplug(6, true);
  await ask({ verb: 'disk-replace', disk: '7', directory: disk(8), force: false });
  await until(
    'heal and conversion',
    async () => (await status()).endangered_blobs === 0 && !(await pool.namespace.classes.hasWork()),
  );
  for (const file of [ino, degraded]) t.same(await blobsOf(file), ['COLD 2+2 on 4,5,6,8']);
  t.ok((await readFile(pool, 'c')).equals(content));
});

await t.test('a class without parity fails with its first disk', async (t) => {
  t.match(await ask({ verb: 'class-define', name: 'scratch', code: '3+0', disks: 'ssd' }), { warnings: [/no parity/] });
  await unplug(3);
  const { health, problems } = await status();
  t.equal(health, 'failing');
  t.match(problems[0], { code: 'disks-missing', message: /1 disk of the class SCRATCH .* tolerates 0/ });
  await unplug(3, true);
});
