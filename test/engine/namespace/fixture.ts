/** Provides an in-memory pool (index, storage and namespace) and common helpers for tests of the namespace. */
import type t from 'tap';
import { must } from '../../../src/base/assert.js';
import { systemClock, seededRandom, type Clock } from '../../../src/base/async/clock.js';
import { Collector } from '../../../src/engine/durability/space/collector.js';
import { OperatingError } from '../../../src/base/errors.js';
import type { LogEntry } from '../../../src/metadata/quorum/api/state-machine.js';
import { MemoryWorkingReplica } from '../../support/simulated/memory-replica.js';
import { createIndexStore } from '../../../src/metadata/index/log-index.js';
import type { IndexStore, IndexRange, Row } from '../../../src/metadata/index/api/index-store.js';
import type { FileCaller, Ino, Namespace } from '../../../src/engine/namespace/api/namespace.js';
import type { NamespaceOptions } from '../../../src/engine/filesystem/options.js';
import type { PoolNamespace } from '../../../src/engine/filesystem/pool-namespace.js';
import { createNamespace } from '../../../src/engine/filesystem/served-namespace.js';
import { FakeLog } from '../../metadata/index/fake-log.js';
import { MemoryStorage } from './memory-storage.js';

export const root: FileCaller = { uid: 0, gid: 0, pid: 1 };
export const ROOT = 1;
export const O_RDONLY = 0;
export const O_WRONLY = 1;
export const O_RDWR = 2;
export const O_TRUNC = 0o1000;

export interface Pool {
  readonly index: IndexStore;
  readonly log: FakeLog;
  readonly working: MemoryWorkingReplica;
  readonly storage: MemoryStorage;
  /** The namespace, which also has the signatures that a front end calls. */
  readonly namespace: PoolNamespace & Namespace;
  /** The settings in effect. A test may change some of them. */
  readonly settings: { -readonly [Key in keyof NamespaceOptions['settings']]: NamespaceOptions['settings'][Key] };
  readonly invalidated: Ino[];
  /** The messages that the namespace has logged. */
  readonly logged: string[];
}

export interface PoolSettings {
  storage?: MemoryStorage;
  /** Log entries that are applied to the index before the namespace opens. */
  entries?: readonly LogEntry[];
  epoch?: number;
  previousEpoch?: number;
  clock?: Clock;
  readOnly?: boolean;
  operatorUid?: number;
  settings?: Partial<NamespaceOptions['settings']>;
  unsaved?: NamespaceOptions['unsaved'];
  written?: NamespaceOptions['written'];
  journal?: NamespaceOptions['journal'];
  inherited?: NamespaceOptions['inherited'];
  /** Wraps the index that the namespace uses. */
  wrap?: (index: IndexStore) => IndexStore;
}

/** Builds an index by applying these entries. */
export function indexAfter(entries: readonly LogEntry[]): {
  index: IndexStore;
  log: FakeLog;
  working: MemoryWorkingReplica;
} {
  const working = new MemoryWorkingReplica(true);
  for (const entry of entries) working.apply(entry);
  const log = new FakeLog(working);
  log.durablePosition = log.head.position;
  return { index: createIndexStore(log, working), log, working };
}

export async function openPool(test: typeof t | Test, options: PoolSettings = {}): Promise<Pool> {
  const storage = options.storage ?? new MemoryStorage();
  const epoch = options.epoch ?? 1;
  storage.epoch = epoch;
  const parts = indexAfter(options.entries ?? []);
  const invalidated: Ino[] = [];
  const logged: string[] = [];
  // Long enough that no test commits by itself.
  const settings: Pool['settings'] = {
    commitIntervalMs: 3_600_000,
    durability: 'interval',
    writeBackBytesMax: 1 << 20,
    readCacheBytesMax: 512 * 1024,
    ...options.settings,
  };
  const namespace = await createNamespace({
    index: options.wrap?.(parts.index) ?? parts.index,
    storage,
    clock: options.clock ?? systemClock,
    random: seededRandom(1),
    log: (_level, message) => void logged.push(message),
    settings,
    epoch,
    readOnly: options.readOnly ?? false,
    operatorUid: options.operatorUid ?? 0,
    onInvalidate: (ino) => invalidated.push(ino),
    ...(options.previousEpoch !== undefined && { previousEpoch: options.previousEpoch }),
    ...(options.unsaved !== undefined && { unsaved: options.unsaved }),
    ...(options.written !== undefined && { written: options.written }),
    ...(options.journal !== undefined && { journal: options.journal }),
    ...(options.inherited !== undefined && { inherited: options.inherited }),
  });
  test.teardown(() => namespace.close());
  return { ...parts, storage, namespace, settings, invalidated, logged };
}

/** The part of a tap test that registers clean-up actions. */
export interface Test {
  teardown(action: () => Promise<void> | void): void;
}

export async function readAll(
  namespace: PoolNamespace,
  ino: Ino,
  handle: number,
  offset: number,
  bytes: number,
): Promise<Buffer> {
  const read = await namespace.read(ino, handle, offset, bytes);
  const out = Buffer.concat(read.pieces);
  read.release();
  return out;
}

/** Reads an entire file through a new handle. */
export async function contentOf(namespace: PoolNamespace, ino: Ino): Promise<Buffer> {
  const handle = await namespace.open(ino, O_RDONLY, root);
  try {
    const { size } = await namespace.getattr(ino);
    const parts: Buffer[] = [];
    for (let at = 0; at < size;) {
      const part = await readAll(namespace, ino, handle, at, 100_000);
      if (part.length === 0) break;
      parts.push(part);
      at += part.length;
    }
    return Buffer.concat(parts);
  } finally {
    await namespace.flush(ino, handle);
    await namespace.release(ino, handle);
  }
}

/** Creates a file, writes `data` to it and closes it. */
export async function writeFile(namespace: PoolNamespace, parent: Ino, name: string, data: Uint8Array): Promise<Ino> {
  const { attributes, handle } = await namespace.create(parent, name, 0o644, O_WRONLY, root);
  for (let at = 0; at < data.length; at += 50_000) {
    await namespace.write(attributes.ino, handle, at, data.subarray(at, at + 50_000), root);
  }
  await namespace.flush(attributes.ino, handle);
  await namespace.release(attributes.ino, handle);
  return attributes.ino;
}

/** Frees the space of everything that is no longer referenced. */
export async function collect({ namespace, storage, index }: Pool): Promise<void> {
  const collector = new Collector({ namespace, storage, clock: systemClock, log: () => undefined });
  for (let round = 0; round < 3; round++) {
    await index.durable();
    await collector.collect();
  }
}

/** Runs `action` and returns the code of the operating error that it throws. */
export async function codeOf(action: () => unknown): Promise<string> {
  try {
    await action();
    return 'none';
  } catch (error) {
    if (error instanceof OperatingError) return error.code;
    throw error;
  }
}

/** Waits until `condition` holds, and fails the test if it never does. */
export async function until(condition: () => boolean): Promise<void> {
  for (let turn = 0; turn < 10_000; turn++) {
    if (condition()) return;
    await new Promise((resolve) => setImmediate(resolve));
  }
  throw new Error('what was waited for did not happen');
}

/** Counts the rows that are scanned from now on. */
export function countScanned(working: Pick<MemoryWorkingReplica, 'scan'>, scanned = { rows: 0 }): { rows: number } {
  const scan = working.scan.bind(working);
  working.scan = (range) => {
    const found = scan(range);
    scanned.rows += found.length;
    return found;
  };
  return scanned;
}

/** Returns the rows of the index, grouped by the letter of their table. */
export async function rowsByTable(index: Pick<IndexStore, 'scan'>): Promise<Map<string, Row[]>> {
  const tables = new Map<string, Row[]>();
  let start = Buffer.from([0]);
  for (;;) {
    const rows = await index.scan({ start, end: Buffer.from([0xff]), limit: 1000 });
    for (const row of rows) {
      const letter = String.fromCharCode(row.key[0] ?? 0);
      tables.set(letter, [...(tables.get(letter) ?? []), row]);
    }
    const last = rows.at(-1);
    if (last === undefined || rows.length < 1000) return tables;
    start = Buffer.concat([last.key, Buffer.alloc(1)]);
  }
}

/** Returns pseudo-random bytes that depend on the offset and the seed. */
export function pattern(bytes: number, seed: number): Buffer {
  const out = Buffer.allocUnsafe(bytes);
  let state = (seed * 2654435761 + 12345) >>> 0;
  for (let at = 0; at < bytes; at++) {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    out[at] = state >>> 24;
  }
  return out;
}

/** Makes the first row of a range unreadable, and returns its key and a function that restores it. */
export async function damageRow(
  index: IndexStore,
  range: IndexRange,
): Promise<{ key: Buffer; mend: () => Promise<void> }> {
  const [row] = await index.scan({ ...range, limit: 1 });
  const { key, value } = must(row, 'a row to damage');
  const put = async (bytes: Buffer): Promise<void> => {
    await index.transact((tx) => {
      tx.put(key, bytes);
    });
  };
  await put(Buffer.from([99]));
  return { key, mend: () => put(value) };
}
