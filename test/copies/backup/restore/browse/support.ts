/** Reads and extracts backups in memory. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Test } from 'tap';
import { systemClock, systemRandom } from '../../../../../src/base/async/clock.js';
import { BackupReader, type OpenPoint } from '../../../../../src/copies/backup/restore/browse/backup-reader.js';
import { PointListing } from '../../../../../src/copies/backup/restore/browse/listing.js';
import type { DestinationOptions } from '../../../../../src/copies/backup/destinations/destination.js';
import {
  extract,
  type ExtractOptions,
  type ExtractResult,
} from '../../../../../src/copies/backup/restore/extract/extraction.js';
import { TransferMeter } from '../../../../../src/copies/backup/common/meter.js';
import { RepositoryDestination } from '../../../../../src/copies/backup/destinations/repository-destination.js';
import type { Change, NodeAttributes } from '../../../../../src/engine/namespace/api/tree-changes.js';
import { node, save, TestBackup } from '../../repository/support.js';

export const newWork = (clock = systemClock): DestinationOptions => ({
  clock,
  random: systemRandom,
  gauge: new TransferMeter(clock),
  signal: new AbortController().signal,
});

/** Returns a repository without parity that has one point for each list of changes. */
export async function backupOf(...points: readonly Change[][]): Promise<TestBackup> {
  const backup = await TestBackup.create();
  const store = await backup.open({ parityPercent: 0 });
  for (const [at, changes] of points.entries()) await save(store, `state ${at}`, undefined, changes);
  store.close();
  return backup;
}

export function readerOf(backup: TestBackup): BackupReader {
  return new BackupReader(async () => new RepositoryDestination(await backup.open(), newWork()), 's3://memory/backup');
}

export function withAttributes(change: Change, attributes: Partial<NodeAttributes>, hasLinks = false): Change {
  return change.kind === 'node' ? { ...change, attributes: { ...change.attributes, ...attributes }, hasLinks } : change;
}

export function symlinkNode(id: number, name: string, target: string): Change {
  return withAttributes(node(id, name, target.length), { mode: 0o120777, target: Buffer.from(target) });
}

export const hardLink = (id: number, name: string, parent: number): Change => ({
  kind: 'link',
  id,
  place: { kind: 'name', parent, name },
});

export async function pathsIn(point: OpenPoint, path: readonly string[] = [], depth?: number): Promise<string[]> {
  const listing = await PointListing.open(point, path);
  const paths: string[] = [];
  for await (const entry of listing.entries({ depth })) paths.push(entry.path);
  return paths.sort();
}

export async function scratch(t: Test): Promise<string> {
  const path = await mkdtemp(join(tmpdir(), 'ostraka-extract-'));
  t.teardown(() => rm(path, { recursive: true }));
  return path;
}

export function extracted(
  reader: BackupReader,
  to: string,
  more: Partial<ExtractOptions> = {},
  work = newWork(),
): Promise<ExtractResult> {
  const options = { choice: {}, paths: [[]], to, onProblem: () => undefined, onRenaming: () => undefined, ...more };
  return extract(reader, options, work).finally(() => reader.close());
}
