/**
 * Simulates one of several concurrent programs that use the pool. It works in its own directory, one call at a time and
 * occasionally two on one file. It compares every answer with the model and, after a crash, the pool's state with the
 * allowed states.
 */
import { must } from '../../../src/base/assert.js';
import type { Random } from '../../../src/base/async/clock.js';
import { isDirectory } from '../../../src/engine/namespace/api/modes.js';
import type { Ino } from '../../../src/engine/namespace/api/namespace.js';
import { firstDifference, matches, ModelFile, Tree } from './model.js';
import { RangeOperations } from './range-operations.js';
import { expect } from '../violation.js';
import type { CommittedTree } from './committed-tree.js';
import { LABEL } from './session.js';

export type Operation =
  | 'create'
  | 'createUnnamed'
  | 'write'
  | 'append'
  | 'overwrite'
  | 'bigWrite'
  | 'save'
  | 'truncate'
  | 'allocate'
  | 'copyRange'
  | 'seek'
  | 'date'
  | 'read'
  | 'flush'
  | 'fsync'
  | 'writeWhileSyncing'
  // Where reads are slow (profiles.ts).
  | 'replaceWhileReading'
  | 'release'
  | 'open'
  | 'openTruncated'
  | 'unlink'
  | 'rename'
  | 'exchange'
  | 'link'
  | 'chmod'
  | 'label'
  | 'mkdir'
  | 'rmdir'
  | 'list'
  | 'fsyncdir'
  | 'sync'
  // In some histories (history.ts).
  | 'quota'
  | 'duplicate'
  | 'scatter';

/** How often each is chosen. */
export const operationWeights: readonly (readonly [Operation, number])[] = [
  ['create', 12],
  ['createUnnamed', 4],
  ['write', 14],
  ['append', 8],
  ['overwrite', 8],
  ['bigWrite', 6],
  ['save', 8],
  ['truncate', 5],
  ['allocate', 5],
  ['copyRange', 5],
  ['seek', 2],
  ['date', 3],
  ['read', 10],
  ['flush', 4],
  ['fsync', 6],
  ['writeWhileSyncing', 2],
  ['release', 10],
  ['open', 6],
  ['openTruncated', 3],
  ['unlink', 7],
  ['rename', 9],
  ['exchange', 2],
  ['link', 4],
  ['chmod', 2],
  ['label', 3],
  ['mkdir', 3],
  ['rmdir', 3],
  ['list', 2],
  ['fsyncdir', 2],
  ['sync', 2],
];

export class Client extends RangeOperations {
  /** Starts an operation; `busy` until it is answered. */
  start(operation: Operation, random: Random): void {
    this.begin(this.perform(operation, random));
  }

  protected async perform(operation: Operation, random: Random): Promise<void> {
    this.world.trace.note(`${this.name} ${operation}`);
    switch (operation) {
      case 'create':
        return this.create(random);
      case 'createUnnamed':
        return this.createUnnamed(random);
      case 'write':
        return this.write(random, 1 + random.below(4000), (file, bytes) =>
          random.below(Math.max(1, file.content.length + 5000 - bytes)),
        );
      case 'append':
        return this.write(random, 1 + random.below(20_000), (file) => file.content.length);
      case 'overwrite':
        return this.write(random, 1 + random.below(30_000), (file, bytes) =>
          random.below(Math.max(1, file.content.length - bytes)),
        );
      case 'bigWrite':
        return this.write(random, 20_000 + random.below(180_000), (file) =>
          random.below(2) === 0 ? 0 : file.content.length,
        );
      case 'save':
        return this.save(random);
      case 'duplicate':
        return this.duplicate(random);
      case 'scatter':
        return this.scatter(random);
      case 'truncate':
        return this.truncate(random);
      case 'allocate':
        return this.allocate(random);
      case 'copyRange':
        return this.copyRange(random);
      case 'seek':
        return this.seek(random);
      case 'date':
        return this.date(random);
      case 'read':
        return this.read(random);
      case 'flush':
        return this.flush(random, false);
      case 'fsync':
        return this.flush(random, true);
      case 'writeWhileSyncing':
        return this.writeWhileSyncing(random);
      case 'replaceWhileReading':
        return this.replaceWhileReading(random);
      case 'release':
        return this.release(random);
      case 'open':
        return this.open(random, false);
      case 'openTruncated':
        return this.open(random, true);
      case 'unlink':
        return this.unlink(random);
      case 'rename':
        return this.rename(random, false);
      case 'exchange':
        return this.rename(random, true);
      case 'link':
        return this.link(random);
      case 'chmod':
        return this.chmod(random);
      case 'label':
        return this.label(random);
      case 'mkdir':
        return this.mkdir(random);
      case 'rmdir':
        return this.rmdir(random);
      case 'list':
        return this.list();
      case 'fsyncdir':
        return this.fsyncdir();
      case 'sync':
        return this.sync();
      case 'quota':
        return this.quota(random);
    }
  }

  /** Compares the pool with the states that a crash at `position` may leave, and continues from the one found. */
  async recover(position: number): Promise<void> {
    const found = await this.readTree();
    const candidates = this.names.candidates(position);
    expect(
      candidates.some((tree) => matches(found, tree)),
      'I4 prefix',
      () =>
        `${this.name}: after a crash at ${position}: ${found.text()}; expected ${candidates.map((tree) => tree.text()).join(' or ')}`,
    );
    this.names.adopt(found);
    for (const [ino, file] of this.buried) this.files.set(ino, file);
    this.buried.clear();
    for (const ino of this.files.keys()) {
      if (found.links(ino) === 0) this.files.delete(ino);
    }
    for (const entries of found.directories.values()) {
      for (const ino of entries.values()) {
        if (!found.isDirectory(ino)) {
          const there = await this.find(ino);
          const file = this.files.get(ino);
          if (file === undefined) {
            const { content } = there;
            expect(
              content.length === 0,
              'I3 one swap',
              `${this.name}: inode ${ino} was never written to and has ${content.length} bytes`,
            );
            this.files.set(ino, new ModelFile(ino, content, 0));
          } else {
            file.recovered(there, position, this.troubled);
          }
        }
      }
    }
  }

  /** Checks that a tree, which is the committed one at this moment, is one that the model allows. */
  compareCommitted(committed: CommittedTree): void {
    const found = new Tree();
    const visit = (ino: Ino): void => {
      const { row, entries, xattrs, content } = must(committed.get(ino), 'it has a name');
      if (isDirectory(row.mode)) found.directories.set(ino, new Map(entries));
      else found.attributes.set(ino, { mode: row.mode & 0o7777, label: xattrs.get(LABEL) });
      (this.files.get(ino) ?? this.buried.get(ino))?.checkCommitted(
        { content, mtime: row.mtime.seconds },
        this.head,
        this.troubled,
      );
      for (const child of entries.values()) visit(child);
    };
    visit(this.directory);
    const isPossible = this.names.candidates(this.head).some((tree) => matches(found, tree));
    expect(
      isPossible,
      'I12 history',
      () => `${this.name}: a snapshot has ${found.text()}; expected ${this.names.tree.text()}`,
    );
  }

  /** Everything that is there is as processes saw it last. */
  async compare(): Promise<void> {
    await this.list();
    for (const file of this.files.values()) {
      const links = this.names.tree.links(file.ino);
      const attributes = await this.must(() => this.namespace.getattr(file.ino));
      expect(
        attributes.links === links,
        'names',
        `${this.name}: inode ${file.ino} has ${attributes.links} links, expected ${links}`,
      );
      const found = await this.find(file.ino);
      if (file.is(found)) continue;
      const { content, mtime } = found;
      const differs = firstDifference(content, file.content);
      expect(
        this.troubled && file.handles.length > 0,
        'bytes',
        () =>
          `${this.name}: inode ${file.ino} has ${content.length} bytes of ${mtime}, expected ${file.content.length}; differs at ${differs}`,
      );
      file.fellBack(found);
      file.owesError = true;
    }
  }

  /** Deletes everything but the own directory. */
  async removeAll(): Promise<void> {
    const remove = async (directory: Ino): Promise<void> => {
      for (const [name, ino] of [...this.names.tree.entries(directory)]) {
        if (this.names.tree.isDirectory(ino)) {
          await remove(ino);
          await this.must(() => this.namespace.rmdir(directory, name));
        } else {
          await this.must(() => this.namespace.unlink(directory, name));
          this.namespace.forget(ino, 1e6);
        }
      }
    };
    await remove(this.directory);
    this.names.adopt(await this.readTree());
    this.files.clear();
    this.buried.clear();
  }

  /** Closes all files. */
  async closeAll(): Promise<void> {
    for (const file of [...this.files.values()]) {
      while (file.handles.length > 0) {
        await this.flushed(file, false, (handle) => this.namespace.flush(file.ino, handle));
        await this.must(() => {
          const oldest = file.handles.shift();
          return this.namespace.release(file.ino, must(oldest, 'it is open'));
        });
      }
    }
    for (const file of [...this.files.values()]) {
      if (this.names.tree.links(file.ino) === 0) this.bury(file);
    }
  }
}
