/**
 * Implements a client's operations on names. Each starts in the model, runs on the pool, and is settled in the model by
 * its result.
 */
import type { Awaitable } from '../../../src/base/async/awaitable.js';
import { must } from '../../../src/base/assert.js';
import type { Random } from '../../../src/base/async/clock.js';
import type { Ino } from '../../../src/engine/namespace/api/namespace.js';
import type { Tree } from './model.js';
import { matches, ModelFile, type NameChange } from './model.js';
import { expect } from '../violation.js';
import { LABEL, Session } from './session.js';

const O_RDWR = 2;
const DIRECTORIES_MAX = 4;
/** These stand for inodes that a call created without returning their number. */
const UNKNOWN_FILE = -1;
const UNKNOWN_DIRECTORY = -2;

export class NameOperations extends Session {
  /**
   * Makes a call that changes names.
   * @param expected the code that it must be refused with, or 'none'
   * @param waits it is answered when it is durable
   * @returns what it was answered; undefined when it was refused or failed
   */
  protected async change<T>(
    what: string,
    expected: string,
    apply: (tree: Tree) => void,
    make: () => Awaitable<T>,
    waits = this.world.shape.durability === 'close',
  ): Promise<T | undefined> {
    const change = this.names.begin(this.head, expected === 'none' ? apply : () => undefined);
    const { value, error } = await this.call(make);
    if (error === undefined) {
      expect(expected === 'none', 'names', `${this.name}: ${what} was done, expected ${expected}`);
      this.names.done(change, this.head);
      if (waits) change.durable = true;
      return value;
    }
    if (error.code === expected) {
      this.names.refused(change);
      return undefined;
    }
    this.excuse(error, what);
    await this.reconcile(change);
    return undefined;
  }

  /** A change failed: either it was made, or it was not. */
  protected async reconcile(change: NameChange): Promise<void> {
    const found = await this.readTree();
    const without = this.names.tree;
    const having = without.copy();
    change.apply(having);
    if (matches(found, having) && !matches(found, without)) {
      this.names.done(change, this.head);
      this.learn(found);
    } else {
      expect(
        matches(found, without),
        'names',
        () => `${this.name}: ${found.text()} is there, expected ${without.text()} or ${having.text()}`,
      );
      this.names.refused(change);
    }
  }

  /** Takes over numbers of inodes that a failed call made. */
  protected learn(found: Tree): void {
    // Earlier states are of no use with unknown numbers in them: what is there now is taken as it is, which asks less
    // of a later crash.
    this.names.adopt(found);
    for (const entries of found.directories.values()) {
      for (const ino of entries.values()) {
        if (!found.isDirectory(ino) && !this.files.has(ino)) {
          this.files.set(ino, new ModelFile(ino, Buffer.alloc(0), 0));
        }
      }
    }
  }

  protected async create(random: Random): Promise<void> {
    const { directory, name, ino } = this.place(random);
    const made = { ino: UNKNOWN_FILE };
    const result = await this.change(
      `create ${name}`,
      ino === undefined ? 'none' : 'EEXIST',
      (tree) => tree.entries(directory).set(name, made.ino),
      async () => {
        const { attributes, handle } = await this.namespace.create(directory, name, 0o644, O_RDWR, this.caller);
        made.ino = attributes.ino;
        return handle;
      },
    );
    if (result === undefined) return;
    const file = new ModelFile(made.ino, Buffer.alloc(0), 0);
    file.handles.push(result);
    this.files.set(made.ino, file);
  }

  protected async unlink(random: Random): Promise<void> {
    const { directory, name, ino } = this.place(random);
    let expected = 'none';
    if (ino === undefined) expected = 'ENOENT';
    else if (this.names.tree.isDirectory(ino)) expected = 'EISDIR';
    const done = await this.change(
      `unlink ${name}`,
      expected,
      (tree) => tree.entries(directory).delete(name),
      async () => {
        await this.namespace.unlink(directory, name);
        return true;
      },
    );
    if (done === true && ino !== undefined) this.unlinked(ino);
  }

  protected unlinked(ino: Ino): void {
    const file = this.files.get(ino);
    if (file === undefined || this.names.tree.links(ino) > 0) return;
    this.namespace.forget(ino, 1e6);
    if (file.handles.length === 0) this.bury(file);
  }

  protected expectedRename(
    from: { directory: Ino; ino: Ino | undefined },
    to: { directory: Ino; ino: Ino | undefined },
    exchange: boolean,
  ): string {
    const { tree } = this.names;
    if (from.ino === undefined) return 'ENOENT';
    if (exchange && to.ino === undefined) return 'ENOENT';
    if (to.ino === from.ino) return 'none';
    if (tree.isDirectory(from.ino) && tree.isBelow(to.directory, from.ino)) return 'EINVAL';
    const target = to.ino !== undefined && tree.isDirectory(to.ino) ? tree.entries(to.ino) : undefined;
    if (exchange) {
      return target !== undefined && tree.isBelow(from.directory, must(to.ino, 'checked')) ? 'EINVAL' : 'none';
    }
    if (to.ino === undefined) return 'none';
    if (target !== undefined) {
      if (!tree.isDirectory(from.ino)) return 'EISDIR';
      return target.size > 0 ? 'ENOTEMPTY' : 'none';
    }
    return tree.isDirectory(from.ino) ? 'ENOTDIR' : 'none';
  }

  protected async rename(random: Random, exchange: boolean): Promise<void> {
    const from = this.place(random);
    const to = this.place(random);
    const expected = this.expectedRename(from, to, exchange);
    const moved = from.ino === undefined ? undefined : this.files.get(from.ino);
    const version = moved?.version ?? 0;
    const apply = (tree: Tree): void => {
      if (from.ino === undefined || from.ino === to.ino) return;
      tree.entries(to.directory).set(to.name, from.ino);
      if (exchange && to.ino !== undefined) tree.entries(from.directory).set(from.name, to.ino);
      else tree.entries(from.directory).delete(from.name);
      if (!exchange && to.ino !== undefined && tree.isDirectory(to.ino)) tree.directories.delete(to.ino);
    };
    const done = await this.change(`rename ${from.name} to ${to.name}`, expected, apply, async () => {
      const flags = { exchange, noReplace: false };
      await this.namespace.rename(from.directory, from.name, to.directory, to.name, flags);
      return true;
    });
    if (done !== true) return;
    // What was written before has its place before the name.
    if (moved !== undefined && !this.troubled) moved.committed(version, this.head);
    if (to.ino !== undefined && !exchange && to.ino !== from.ino) this.unlinked(to.ino);
  }

  protected async link(random: Random): Promise<void> {
    const files = [...this.files.values()];
    const unnamed = files.filter(({ linkable }) => linkable);
    const file = this.pick(random, unnamed.length > 0 ? unnamed : files);
    const { directory, name, ino } = this.place(random);
    if (file === undefined) return;
    const gone = this.names.tree.links(file.ino) === 0 && !file.linkable;
    const { version } = file;
    let expected = 'none';
    if (gone) expected = 'ENOENT';
    else if (ino !== undefined) expected = 'EEXIST';
    const done = await this.change(
      `link ${name}`,
      expected,
      (tree) => tree.entries(directory).set(name, file.ino),
      () => this.namespace.link(file.ino, directory, name),
    );
    if (this.names.tree.links(file.ino) > 0) file.linkable = false;
    // What was written before has its place before the name.
    if (done !== undefined && !this.troubled) file.committed(version, this.head);
  }

  protected async chmod(random: Random): Promise<void> {
    const file = this.pick(random, [...this.files.values()]);
    if (file === undefined) return;
    const { ino } = file;
    const mode = random.below(0o1000);
    const apply = (tree: Tree): void => void tree.attributes.set(ino, { ...tree.attributesOf(ino), mode });
    await this.change('chmod', 'none', apply, () => this.namespace.setattr(ino, { mode }, this.caller), false);
  }

  /** An extended attribute is set or taken away. */
  protected async label(random: Random): Promise<void> {
    const file = this.pick(random, [...this.files.values()]);
    if (file === undefined) return;
    const { ino } = file;
    const label = random.below(3) === 0 ? undefined : String(random.below(1000)).repeat(1 + random.below(20));
    const missing = label === undefined && this.names.tree.attributesOf(ino).label === undefined;
    await this.change(
      'label',
      missing ? 'ENODATA' : 'none',
      (tree) => tree.attributes.set(ino, { ...tree.attributesOf(ino), label }),
      () =>
        label === undefined
          ? this.namespace.removexattr(ino, LABEL)
          : this.namespace.setxattr(ino, LABEL, Buffer.from(label), 0),
      false,
    );
  }

  protected async mkdir(random: Random): Promise<void> {
    const { directory, name, ino } = this.place(random);
    if (this.names.tree.directories.size >= DIRECTORIES_MAX) return;
    const made = { ino: UNKNOWN_DIRECTORY };
    await this.change(
      `mkdir ${name}`,
      ino === undefined ? 'none' : 'EEXIST',
      (tree) => {
        tree.entries(directory).set(name, made.ino);
        tree.directories.set(made.ino, new Map());
      },
      async () => {
        made.ino = (await this.namespace.mkdir(directory, name, 0o755, this.caller)).ino;
      },
    );
  }

  protected async rmdir(random: Random): Promise<void> {
    const { directory, name, ino } = this.place(random);
    const { tree } = this.names;
    let expected = 'none';
    if (ino === undefined) expected = 'ENOENT';
    else if (!tree.isDirectory(ino)) expected = 'ENOTDIR';
    else if (tree.entries(ino).size > 0) expected = 'ENOTEMPTY';
    await this.change(
      `rmdir ${name}`,
      expected,
      (each) => {
        each.entries(directory).delete(name);
        if (ino !== undefined) each.directories.delete(ino);
      },
      () => this.namespace.rmdir(directory, name),
    );
  }

  protected async list(): Promise<void> {
    const found = await this.readTree();
    expect(
      matches(found, this.names.tree),
      'names',
      () => `${this.name}: ${found.text()} is there, expected ${this.names.tree.text()}`,
    );
  }

  protected async fsyncdir(): Promise<void> {
    const { error } = await this.call(() => this.namespace.fsyncdir(this.directory));
    if (error !== undefined) this.excuse(error, 'fsyncdir');
    else this.names.durable();
  }

  /** A directory or an owner gets limits that are near what is there, or loses them. */
  protected async quota(random: Random): Promise<void> {
    const directory = must(this.pick(random, [...this.names.tree.directories.keys()]), 'there is the own one');
    const clears = random.below(3) === 0;
    const limits = {
      bytesMax: random.below(3) === 0 ? null : random.below(300_000),
      inodesMax: random.below(3) === 0 ? null : 1 + random.below(10),
    };
    this.world.quotas = true;
    if (random.below(3) === 0) return this.#ownerQuota(random, clears);
    const { error } = await this.call(() =>
      clears ? this.namespace.clearQuota(directory) : this.namespace.setQuota(directory, limits),
    );
    this.world.count(`quota: ${clears ? 'cleared' : 'set'}${error === undefined ? '' : `, ${error.code}`}`);
    if (error !== undefined && !(clears && error.code === 'ENODATA')) this.excuse(error, 'quota');
  }

  /** All clients have the same owners. */
  async #ownerQuota(random: Random, clears: boolean): Promise<void> {
    const owner = must(this.pick(random, ['uid:0', 'gid:0', 'user:ann'] as const), 'the list is not empty');
    const { ownerQuotas } = this.namespace;
    const limits = {
      bytesMax: random.below(2) === 0 ? null : random.below(1_000_000),
      inodesMax: random.below(2) === 0 ? null : random.below(60),
    };
    const { error } = await this.call(async () =>
      clears ? await ownerQuotas.clear(owner) : await ownerQuotas.set(owner, limits),
    );
    this.world.count(`quota of an owner: ${clears ? 'cleared' : 'set'}`);
    if (error !== undefined) this.excuse(error, 'quota');
  }

  protected async sync(): Promise<void> {
    const versions = [...this.files.values()].map((file) => ({ file, version: file.version }));
    const { error } = await this.call(() => this.namespace.syncAll());
    if (error !== undefined) {
      this.excuse(error, 'sync');
      return;
    }
    this.names.durable();
    if (!this.troubled) {
      for (const { file, version } of versions) {
        if (this.names.tree.links(file.ino) > 0) file.durable(version);
      }
    }
  }
}
