/**
 * Takes, reads, restores and deletes snapshots while the other clients work. At the commit of a snapshot it records the
 * committed tree, and has each client compare that with its model. The snapshot must show exactly that tree for as long
 * as it lives (I12).
 */
import { isDeepStrictEqual } from 'node:util';
import { must } from '../../../src/base/assert.js';
import type { Random } from '../../../src/base/async/clock.js';
import { pages } from '../../../src/metadata/index/kv/pages.js';
import { hasName, ROOT_INO } from '../../../src/metadata/index/schema/inode-row.js';
import { tableRange, TABLES } from '../../../src/metadata/index/schema/tables.js';
import { isDirectory, isRegular } from '../../../src/engine/namespace/api/modes.js';
import type { Ino } from '../../../src/engine/namespace/api/namespace.js';
import type { Snapshot, SnapshotTree } from '../../../src/engine/namespace/api/snapshots.js';
import { attributesOf } from '../../../src/engine/namespace/inodes/active-inode.js';
import { SavedState } from '../../../src/engine/history/snapshots/saved-state.js';
import { expect } from '../violation.js';
import type { World } from '../world/world.js';
import type { Client } from './client.js';
import {
  committedTree,
  DESCRIBING_TABLES,
  describingRows,
  type CommittedFile,
  type CommittedTree,
} from './committed-tree.js';
import { firstDifference } from './model.js';
import { Session } from './session.js';

export type SnapshotOperation = 'create' | 'verify' | 'delete' | 'restore';

const SNAPSHOTS_MAX = 5;
const READ_BYTES = 65_536;

interface Taken {
  readonly tree: CommittedTree;
  readonly rows: readonly string[];
  /** Only an answer makes a creation or a deletion certain. */
  state: 'maybe' | 'exists' | 'deleted';
}

export class SnapshotClient extends Session {
  readonly #taken = new Map<string, Taken>();
  /** The contents that the restored file may have; undefined stands for none. */
  #restored: (Buffer | undefined)[] = [undefined];
  #count = 0;

  constructor(
    world: World,
    private readonly clients: readonly Client[],
  ) {
    super(world, 'restored');
    world.storedBlobs = new Map();
  }

  start(operation: SnapshotOperation, random: Random): void {
    const all = this.namespace.snapshots.all();
    const snapshot = this.pick(random, all);
    if (snapshot === undefined || (operation === 'create' && all.length < SNAPSHOTS_MAX)) this.begin(this.#create());
    else if (operation === 'verify') this.begin(this.#verify(snapshot));
    else if (operation === 'restore') this.begin(this.#restore(snapshot, random));
    else this.begin(this.#delete(snapshot));
  }

  async #create(): Promise<void> {
    this.#count++;
    const name = `s${this.#count}`;
    const { life, world } = this;
    const process = must(world.process, 'a running process');
    const { snapshots } = this.namespace;
    snapshots.onChange = async (snapshot, change) => {
      if (change !== 'created') return;
      const rows = must(process.working, 'it is open').rows();
      const tree = committedTree(rows, must(world.storedBlobs, 'they are recorded'));
      this.#taken.set(snapshot.name, { tree, rows: describingRows(rows), state: 'maybe' });
      if (life === this.life) {
        for (const client of this.clients) client.compareCommitted(tree);
      }
    };
    const { error } = await this.call(() => snapshots.create(name));
    if (error !== undefined) return this.excuse(error, 'snapshot:create');
    must(this.#taken.get(name), 'it was committed').state = 'exists';
    world.count('snapshots: taken');
  }

  async #delete({ name }: Snapshot): Promise<void> {
    const taken = must(this.#taken.get(name), name);
    taken.state = 'maybe';
    const { error } = await this.call(() => this.namespace.snapshots.delete(name));
    if (error !== undefined) return this.excuse(error, 'snapshot:delete');
    taken.state = 'deleted';
    this.world.count('snapshots: deleted');
  }

  async #restore(snapshot: Snapshot, random: Random): Promise<void> {
    const { tree } = must(this.#taken.get(snapshot.name), snapshot.name);
    const files = (ino: Ino, path: string[]): { path: string[]; content: Buffer }[] => {
      const { row, content, entries } = must(tree.get(ino), 'it has a name');
      return isRegular(row.mode)
        ? [{ path, content }]
        : [...entries].flatMap(([name, child]) => files(child, [...path, name]));
    };
    const file = this.pick(random, files(ROOT_INO, []));
    if (file === undefined) return;
    this.#restored.push(file.content);
    const { error } = await this.call(() => this.namespace.snapshots.restore(snapshot, file.path, [this.name, 'file']));
    if (error !== undefined) return this.excuse(error, 'snapshot:restore');
    this.#restored = [file.content];
    this.world.count('snapshots: files restored');
  }

  async #verify(snapshot: Snapshot): Promise<void> {
    const taken = this.#taken.get(snapshot.name);
    expect(
      taken !== undefined && taken.state !== 'deleted',
      'I4 prefix',
      `the deleted snapshot ${snapshot.name} is there`,
    );
    const tree = this.namespace.snapshots.tree(snapshot);
    const state = new SavedState(
      this.namespace.metadataStore.index,
      snapshot.id,
      must(this.world.process, 'it runs').clock,
      true,
    );
    const rows = await this.must(() => savedRows(state));
    expect(
      isDeepStrictEqual(rows, taken.rows),
      'I12 history',
      `snapshot ${snapshot.name} has other rows of objects, versions or buckets`,
    );
    for (const [ino, wanted] of taken.tree) {
      const { value: difference, error } = await this.call(() =>
        hasName(wanted.row) ? differenceIn(tree, wanted) : this.#differenceInVersion(state, wanted),
      );
      const what = difference ?? (error && `cannot be read: ${error.code} ${error.message}`);
      expect(
        what === undefined,
        'I12 history',
        () => `inode ${ino} of snapshot ${snapshot.name} ${what ?? ''}${this.world.describe()}`,
      );
    }
    this.world.count('snapshots: compared');
  }

  /** No front end reads an older version in a snapshot, so this follows its extents as a restore does. */
  async #differenceInVersion(state: SavedState, { row, content }: CommittedFile): Promise<string | undefined> {
    const { metadataStore } = this.namespace;
    if (!isDeepStrictEqual(await state.linkedInode(row.ino), row)) return 'has other attributes';
    const bytes = Buffer.alloc(content.length);
    for (let start = 0; start < bytes.length;) {
      const span = { start, end: bytes.length };
      const { extents, end } = await metadataStore.exclusively(() => state.extents(row, span));
      for (const extent of extents) {
        const data =
          extent.kind === 'inline'
            ? extent.data
            : this.world.storedBlobs?.get(extent.blob)?.subarray(extent.blobOffset);
        must(data, 'it was stored').copy(bytes, extent.offset, 0, extent.bytes);
      }
      start = end;
    }
    return bytes.equals(content) ? undefined : `differs at ${firstDifference(bytes, content)}`;
  }

  async compare(): Promise<void> {
    const { snapshots } = this.namespace;
    for (const [name, { state }] of this.#taken) {
      expect(
        state !== 'exists' || snapshots.get(name) !== undefined,
        'I4 prefix',
        `the acknowledged snapshot ${name} is lost`,
      );
    }
    for (const snapshot of snapshots.all()) await this.#verify(snapshot);
    const entry = await this.must(() => this.namespace.metadataStore.dirent(this.directory, 'file'));
    const found = entry && (await this.find(entry.ino)).content;
    const isPossible = this.#restored.some((content) => isDeepStrictEqual(content, found));
    expect(isPossible, 'I3 one swap', 'the restored file is neither the old nor the new one');
  }

  async removeAll(): Promise<void> {
    const { namespace } = this;
    await this.compare();
    for (const { name } of namespace.snapshots.all()) await this.must(() => namespace.snapshots.delete(name));
    if ((await namespace.metadataStore.dirent(this.directory, 'file')) !== undefined) {
      await this.must(() => namespace.unlink(this.directory, 'file'));
    }
  }
}

/** Returns what `describingRows` must have found when the snapshot was taken. */
async function savedRows(state: SavedState): Promise<string[]> {
  const found: string[] = [];
  for (const name of DESCRIBING_TABLES) {
    for await (const rows of pages(state, tableRange(TABLES[name], 7))) {
      for (const { key, value } of rows) found.push(`${key.toString('hex')} ${value.toString('hex')}`);
    }
  }
  return found.sort();
}

/** Describes how an inode of a snapshot differs from what was committed, if it does. */
async function differenceIn(
  tree: SnapshotTree,
  { row, content, xattrs, entries }: CommittedFile,
): Promise<string | undefined> {
  const { ino } = row;
  if (!isDeepStrictEqual(await tree.getattr(ino), attributesOf(row))) return 'has other attributes';
  const found = new Map<string, string | undefined>();
  for (const name of await tree.listxattr(ino)) found.set(name, (await tree.getxattr(ino, name))?.toString());
  if (!isDeepStrictEqual(found, xattrs)) return 'has other extended attributes';
  if (isDirectory(row.mode)) {
    const listed: [string, Ino][] = [];
    await tree.readdir(ino, 2, false, (entry) => listed.push([entry.name, entry.ino]) > 0);
    for (const [name, child] of entries) {
      if ((await tree.lookup(ino, name))?.ino !== child) return `has lost its entry ${name}`;
    }
    return isDeepStrictEqual(listed, [...entries]) ? undefined : 'has other entries';
  }
  for (let at = 0; at < content.length; at += READ_BYTES) {
    const read = await tree.read(ino, at, READ_BYTES);
    const bytes = Buffer.concat(read.pieces);
    const wanted = content.subarray(at, at + READ_BYTES);
    read.release();
    if (!bytes.equals(wanted)) return `differs at ${at + firstDifference(bytes, wanted)}`;
  }
  return undefined;
}
