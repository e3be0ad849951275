/**
 * Changes a pool at random through the `Namespace` interface, with every kind of operation that a snapshot has to save
 * something for.
 */
import type { Random } from '../../../../src/base/async/clock.js';
import { S_IFDIR, S_IFREG } from '../../../../src/engine/namespace/api/modes.js';
import type { Ino } from '../../../../src/engine/namespace/api/namespace.js';
import { codeOf, O_RDWR, O_TRUNC, pattern, ROOT, root, writeFile, type Pool } from '../../namespace/fixture.js';

const SIZES = [1, 300, 700, 3000, 5000, 70_000, 150_000];

export class RandomChanges {
  /** Files that stay open, perhaps after their last name is gone. */
  readonly #open: { ino: Ino; handle: number }[] = [];

  constructor(
    private readonly namespace: Pool['namespace'],
    private readonly random: Random,
    /** Returns the directory at which a path begins. */
    private readonly top: () => Ino = () => ROOT,
  ) {}

  #pick<T>(list: readonly T[]): T {
    return list[this.random.below(list.length)] as T;
  }

  #data(): Buffer {
    return pattern(1 + this.random.below(this.#pick(SIZES)), this.random.below(1e9));
  }

  async #place(): Promise<{ parent: Ino; name: string; ino: Ino; type: number }> {
    for (let parent = this.top(); ;) {
      const name = this.#pick(['a', 'b', 'c', 'd', 'e']);
      const { ino = 0, type = 0 } = (await this.namespace.metadataStore.dirent(parent, name)) ?? {};
      if (type !== S_IFDIR || this.random.below(4) === 0) return { parent, name, ino, type };
      parent = ino;
    }
  }

  /** Refusals such as EEXIST are part of the workload. */
  async step(): Promise<void> {
    const code = await codeOf(() => (this.random.below(2) === 0 ? this.#changeName() : this.#changeFile()));
    if (['EIO', 'EFBIG'].includes(code)) throw new Error(`a change failed with ${code}`);
  }

  async #changeName(): Promise<unknown> {
    const { namespace, random } = this;
    const { parent, name, ino, type } = await this.#place();
    const other = await this.#place();
    const attribute = `user.${random.below(3)}`;
    const create = () => writeFile(namespace, parent, name, this.#data());
    const forFree = [
      create,
      create,
      create,
      () => namespace.mkdir(parent, name, 0o755, root),
      () => namespace.symlink(parent, name, Buffer.from(`to ${random.below(100)}`), root),
      () => namespace.link(other.ino, parent, name, root),
    ];
    const forTaken = [
      () => (type === S_IFDIR ? namespace.rmdir(parent, name, root) : namespace.unlink(parent, name, root)),
      () =>
        namespace.rename(
          parent,
          name,
          other.parent,
          other.name,
          { noReplace: false, exchange: random.below(4) === 0 },
          root,
        ),
      () => namespace.setattr(ino, { mode: random.below(0o777), uid: random.below(3) }, root),
      () => namespace.setxattr(ino, attribute, pattern(random.below(50), random.below(100)), 0, root),
      () => namespace.removexattr(ino, attribute, root),
    ];
    return this.#pick<() => unknown>(ino === 0 ? forFree : forTaken)();
  }

  async #changeFile(): Promise<void> {
    const { namespace, random } = this;
    const { ino, type } = await this.#place();
    if (type === S_IFREG) {
      this.#open.push({ ino, handle: await namespace.open(ino, O_RDWR | (random.below(8) === 0 ? O_TRUNC : 0), root) });
    }
    if (this.#open.length === 0) return;
    const file = this.#pick(this.#open);
    for (let left = random.below(3); left >= 0; left--) await this.#changeContent(file);
    await namespace.flush(file.ino, file.handle);
    while (this.#open.length > random.below(4)) await this.#closeOldest();
  }

  async #changeContent({ ino, handle }: { ino: Ino; handle: number }): Promise<unknown> {
    const { namespace, random } = this;
    const { size } = await namespace.getattr(ino);
    const offset = random.below(size + 2000);
    const source = this.#pick(this.#open);
    const write = () => namespace.write(ino, handle, offset, this.#data(), root);
    return this.#pick<() => unknown>([
      write,
      write,
      write,
      () => namespace.write(ino, handle, size, this.#data(), root),
      () => namespace.setattr(ino, { size: offset }, root, handle),
      () =>
        namespace.allocate(
          ino,
          handle,
          offset,
          this.#data().length,
          { keepSize: true, punch: true, zero: false },
          root,
        ),
      () =>
        source.ino === ino ||
        namespace.copyRange({ ...source, offset: random.below(3000) }, { ino, handle, offset }, 80_000, root),
      // Scattered writes give a file more extents and saved ranges than one step handles.
      async () => {
        if (random.below(4) === 0) {
          for (let at = 0; at < 300; at++) {
            await namespace.write(ino, handle, 7 * at + (offset % 7), Buffer.of(at), root);
          }
        }
      },
    ])();
  }

  async #closeOldest(): Promise<void> {
    for (const { ino, handle } of this.#open.splice(0, 1)) {
      await this.namespace.flush(ino, handle);
      await this.namespace.release(ino, handle);
    }
  }

  /** Commits the open files. */
  async flush(): Promise<void> {
    for (const { ino, handle } of this.#open) await this.namespace.flush(ino, handle);
  }

  async close(): Promise<void> {
    while (this.#open.length > 0) await this.#closeOldest();
  }
}
