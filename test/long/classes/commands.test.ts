/**
 * Uses storage classes through the command and a mount, kills the daemon during a conversion, and recovers the index
 * from an export.
 */
import t from 'tap';
import { mkdir, readFile, rm, stat, statfs } from 'node:fs/promises';
import { join } from 'node:path';
import type { StatusReport } from '../../../src/admin/monitoring/api/status-report.js';
import { SUPERBLOCK_FILE } from '../../../src/data/disk/identity/superblock.js';
import { QUORUM_DIRECTORY } from '../../../src/metadata/quorum/format/voter-format.js';
import { TestPool, until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { differences, digests, randomFile } from '../../support/tree.js';

const MiB = 1024 ** 2;

t.test('a tree moves to another class while the pool is in use', async (t) => {
  const pool = await TestPool.create(t, { disks: 6, raw: true });
  const { name, disks } = pool;
  const text = async (...args: string[]): Promise<string> => (await pool.ostraka(args)).stdout;
  const status = async (): Promise<StatusReport> => (await pool.json(['status', name])) as StatusReport;
  await pool.init(['--code', '2+1', '--group', ...disks.slice(1, 4).map((disk) => `${disk}=hdd`)]);
  t.match(await text('disk', 'group', name, 'hdd', '5', disks[5] ?? ''), /Disks 5, 6 are in the group "hdd"/);
  t.match(
    await text('class', 'define', name, 'archive', '--code', '4+1', '--compression', 'zstd:9', '--disks', 'hdd'),
    /ARCHIVE is defined/,
  );
  await pool.mount();
  await mkdir(pool.at('old/deep'), { recursive: true });
  for (let i = 0; i < 4; i++) await randomFile(pool.at(`old/deep/f${i}`), 9 * MiB);
  await run('cp', ['-a', '/usr/include/asm-generic', pool.at('old/small')]);
  await pool.ostraka(['snapshot', 'create', name, 'before']);
  const file = pool.at('old/deep/f3');
  const want = await digests(pool.at('old'));
  const { ctimeMs } = await stat(file);

  await pool.ostraka(['class', 'define', name, 'STANDARD', '--code', '3+1', '--watch']);
  t.match(await pool.json(['where', file]), { class: 'STANDARD', blobs: [{ code: '3+1' }] });
  t.match(
    await text('class', 'set', pool.at('old'), 'archive'),
    /has the class ARCHIVE: code 4\+1, compression zstd:9/,
  );
  t.match(await pool.json(['class', 'show', file]), { class: { name: 'ARCHIVE', group: 'hdd' } });
  await pool.kill9();
  await pool.mount();
  await until('the conversion ends by itself', async () => (await status()).awaiting_conversion?.files === 0, 120_000);
  t.match(await pool.json(['where', file]), { class: 'ARCHIVE', blobs: [{ code: '4+1', class: 'ARCHIVE' }] });
  t.same([differences(want, await digests(pool.at('old'))), (await stat(file)).ctimeMs], [[], ctimeMs]);
  t.not(
    (await statfs(pool.at('old'))).blocks,
    (await statfs(pool.mountpoint)).blocks,
    'df shows the capacity of the class',
  );
  t.match(await text('status', name), /index: 1 lost disk[^]*\nARCHIVE +4\+1 +zstd:9 +hdd \(5\)/);

  await pool.ostraka(['class', 'convert', name, '--cancel']);
  await t.rejects(pool.ostraka(['class', 'convert', name, '--pause']), /no conversion is running/);
  await t.rejects(pool.ostraka(['class', 'remove', name, 'ARCHIVE']), /is in use/);
  t.match(await text('class', 'convert', name, '--watch'), /All data matches its class\./);

  await mkdir(pool.scratch(), { recursive: true });
  await pool.ostraka(['index', 'export', name, pool.scratch('export')]);
  await pool.unmount();
  for (const disk of disks) await rm(join(disk, QUORUM_DIRECTORY), { recursive: true, force: true });
  await pool.ostraka(['recover', name, '--from-index-backup', pool.scratch('export'), '--yes']);
  t.match(JSON.parse(await text('class', 'list', name, '--json')), [
    { name: 'STANDARD', code: '3+1' },
    { name: 'ARCHIVE', disks: 5 },
  ]);
  t.match(await readFile(join(disks[0] ?? '', SUPERBLOCK_FILE), 'utf8'), /"classes"/);
  await pool.ostraka(['check', name, '--data']);
  await pool.mount();
  t.same(differences(want, await digests(pool.at('old'))), []);
  t.match(await text('class', 'set', pool.mountpoint, 'STANDARD', '--watch'), /were converted/);
  t.match(await text('class', 'remove', name, 'ARCHIVE'), /is removed/);
});
