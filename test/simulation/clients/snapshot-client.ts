/**
 * Takes, reads, restores and deletes snapshots while the other clients work. At the commit of a snapshot it records the
 * committed tree, and has each client compare that with its model. The snapshot must show exactly that tree for as long
 * as it lives, less the directories that were excluded and the paths that were purged (I12).
 */
import { isDeepStrictEqual } from 'node:util';
import { must } from '../../../src/base/assert.js';
import type { Random } from '../../../src/base/async/clock.js';
import { pages } from '../../../src/metadata/index/kv/pages.js';
import { hasName } from '../../../src/metadata/index/schema/inode-row.js';
import { tableRange, TABLES } from '../../../src/metadata/index/schema/tables.js';
import { isDirectory, isRegular } from '../../../src/engine/namespace/api/modes.js';
import type { Ino } from '../../../src/engine/namespace/api/namespace.js';
import { NotKept } from '../../../src/engine/history/snapshots/undo-snapshot.js';
import type { Snapshot, SnapshotTree } from '../../../src/engine/namespace/api/snapshots.js';
import { statAttributes } from '../../../src/engine/namespace/inodes/active-inode.js';
import { SavedState } from '../../../src/engine/history/snapshots/saved-state.js';
import { expect, Violation } from '../violation.js';
import type { World } from '../world/world.js';
import type { Client } from './client.js';
import { committedTree, DESCRIBING_TABLES, describingRows, type CommittedFile } from './committed-tree.js';
import { firstDifference } from './model.js';
import { pathsIn, type SnapshotModel, withoutContents, withoutPath } from './partial-tree.js';
import { Session } from './session.js';

export type SnapshotOperation = 'create' | 'verify' | 'delete' | 'restore' | 'exclude' | 'purge';

const SNAPSHOTS_MAX = 5;
const READ_BYTES = 65_536;

interface Taken extends SnapshotModel {
  /** The paths that were to be purged from it, and whether that was acknowledged. */
  readonly purges: Map<string, boolean>;
  /** Only an answer makes a creation or a deletion certain. */
  state: 'maybe' | 'exists' | 'deleted';
}

export class SnapshotClient extends Session {
  readonly #taken = new Map<string, Taken>();
  /** The contents that the restored file may have; undefined stands for none. */
  #restored: (Buffer | undefined)[] = [undefined];
  /** Whether each directory is excluded. Undefined stands for a change that was not answered. */
  readonly #marks = new Map<Ino, boolean | undefined>();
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
    else if (operation === 'exclude') this.begin(this.#exclude(random));
    else if (operation === 'purge') this.begin(this.#purge(snapshot, random));
    else this.begin(this.#delete(snapshot));
  }

  /** Records the model of each snapshot that this daemon takes, also that of an undo snapshot. */
  #recordSnapshots(): void {
    const { life, world } = this;
    const process = must(world.process, 'a running process');
    const { snapshots } = this.namespace;
    snapshots.onChange = async (snapshot, change) => {
      if (change !== 'created') return;
      const rows = must(process.working, 'it is open').rows();
      const tree = committedTree(rows, must(world.storedBlobs, 'they are recorded'));
      this.#taken.set(snapshot.name, { tree, rows: describingRows(rows), purges: new Map(), state: 'maybe' });
      for (const ino of snapshot.excluded ?? []) {
        const mayBeMarked = this.#marks.has(ino) && this.#marks.get(ino) !== false;
        if (!mayBeMarked) this.failure ??= new Violation('I12 history', `directory ${ino} is excluded without a mark`);
      }
      if (life === this.life) {
        for (const client of this.clients) client.compareCommitted(tree);
      }
    };
  }

  async #create(): Promise<void> {
    this.#count++;
    const name = `s${this.#count}`;
    const { world } = this;
    const { snapshots } = this.namespace;
    this.#recordSnapshots();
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

  async #exclude(random: Random): Promise<void> {
    const { world } = this;
    const rows = must(world.process?.working, 'it is open').rows();
    const paths = pathsIn(committedTree(rows, must(world.storedBlobs, 'they are recorded')));
    // Only the clients' own directories have names that stay as they are.
    const tops = paths.filter(({ path, file }) => path.length === 1 && isDirectory(file.row.mode));
    const chosen = this.pick(random, tops);
    if (chosen === undefined) return;
    const { ino } = chosen.file.row;
    const isExcluded = this.#marks.get(ino) !== true;
    this.#marks.set(ino, undefined);
    const { error } = await this.call(() => this.namespace.snapshots.exclusions.set(chosen.path, isExcluded));
    // A bucket with versioning cannot be excluded.
    if (error?.code === 'EINVAL') return;
    if (error !== undefined) return this.excuse(error, 'snapshot:exclude');
    this.#marks.set(ino, isExcluded);
    world.count('snapshots: marks changed');
  }

  async #purge(snapshot: Snapshot, random: Random): Promise<void> {
    const model = await this.#model(snapshot);
    const path = model && this.pick(random, pathsIn(model.tree))?.path;
    if (path === undefined) return;
    const { snapshots, purges } = this.namespace;
    const chosen = snapshots.all().filter(({ id }) => id === snapshot.id || random.below(4) > 0);
    for (const { name } of chosen) {
      const known = must(this.#taken.get(name), name).purges;
      known.set(path.join('/'), known.get(path.join('/')) ?? false);
    }
    const begun = await this.call(() => purges.begin(path, chosen));
    // A locked file cannot be purged.
    if (begun.error?.code === 'EPERM') return;
    if (begun.error !== undefined) return this.excuse(begun.error, 'snapshot:purge');
    must(this.#taken.get(snapshot.name), snapshot.name).purges.set(path.join('/'), true);
    const ended = await this.call(() => purges.ended(begun.value));
    if (ended.error !== undefined) return this.excuse(ended.error, 'snapshot:purge');
    this.world.count('snapshots: paths purged');
  }

  /** Returns what a snapshot must show. It is undefined while faults keep a purge from completing. */
  async #model(snapshot: Snapshot): Promise<SnapshotModel | undefined> {
    const { purges, metadataStore } = this.namespace;
    const { runningPurge } = metadataStore.snapshots;
    if (runningPurge !== undefined) {
      const { error } = await this.call(() => purges.ended(runningPurge));
      if (error !== undefined) return void this.excuse(error, 'snapshot:purge');
    }
    const taken = must(this.#taken.get(snapshot.name), snapshot.name);
    const records = purges.of(snapshot);
    const recorded = records.map(({ path }) => path.join('/'));
    for (const [path, isAcknowledged] of taken.purges) {
      expect(!isAcknowledged || recorded.includes(path), 'I4 prefix', `the purge of ${path} is lost`);
    }
    for (const path of recorded) expect(taken.purges.has(path), 'I12 history', `${path} was purged unasked`);
    if (records.some(({ phase }) => phase !== 'done')) {
      expect(this.troubled, 'progress', 'a purge is incomplete');
      return undefined;
    }
    const { tree, rows } = records.reduce<SnapshotModel>((model, { path }) => withoutPath(model, path), taken);
    return { tree: withoutContents(tree, snapshot.excluded ?? []), rows };
  }

  async #restore(snapshot: Snapshot, random: Random): Promise<void> {
    const model = await this.#model(snapshot);
    const paths = model === undefined ? [] : pathsIn(model.tree);
    const files = paths.filter(({ file }) => isRegular(file.row.mode));
    const found = this.pick(random, files);
    if (found === undefined) return;
    const file = { path: found.path, content: found.file.content };
    this.#restored.push(file.content);
    this.#recordSnapshots();
    const { error } = await this.call(() => this.namespace.snapshots.restore(snapshot, file.path, [this.name, 'file']));
    // No undo snapshot can keep a file in an excluded directory.
    const mayBeExcluded = this.#marks.has(this.directory) && this.#marks.get(this.directory) !== false;
    if (error instanceof NotKept && error.code === 'EBUSY' && mayBeExcluded) return;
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
    const model = await this.#model(snapshot);
    if (model === undefined) return;
    const tree = this.namespace.snapshots.tree(snapshot);
    const state = new SavedState(
      this.namespace.metadataStore.index,
      snapshot,
      must(this.world.process, 'it runs').clock,
      true,
    );
    const rows = await this.must(() => savedRows(state));
    expect(
      isDeepStrictEqual(rows, model.rows),
      'I12 history',
      `snapshot ${snapshot.name} has other rows of objects, versions or buckets`,
    );
    for (const [ino, wanted] of model.tree) {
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
    const { marked } = this.namespace.metadataStore.snapshots;
    for (const [ino, isExcluded] of this.#marks) {
      expect(isExcluded === undefined || marked.has(ino) === isExcluded, 'I4 prefix', `the mark of ${ino} is lost`);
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
  if (!isDeepStrictEqual(await tree.getattr(ino), statAttributes(row))) return 'has other attributes';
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
