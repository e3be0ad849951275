/**
 * Remembers the directories that may still get entries while the changes of a whole tree arrive. Every sender goes
 * depth first, so a directory is complete once the changes have been inside it and go on outside it. The memory
 * therefore depends on the sub-directories along one path, and not on the size of the tree.
 */
import { refuse } from '../../../../base/errors.js';
import type { NodeId } from '../../../../engine/namespace/api/tree-changes.js';

interface Open<T> {
  readonly id: NodeId;
  readonly value: T;
  readonly parent: Open<T> | undefined;
  readonly depth: number;
  children?: Set<Open<T>>;
}

/** Throws the error for changes that do not arrive depth first. */
export const outOfOrder = (): never => refuse('EPROTO', 'the backup describes its files in an invalid order');

export class OpenDirectories<T> {
  readonly #byId = new Map<NodeId, Open<T>>();
  /** From the top to the directory that was entered last. */
  readonly #chain: Open<T>[] = [];

  /**
   * @param revisits as in `OutgoingTransfer`
   * @param onComplete gets each directory after all that lie in it
   */
  constructor(
    private readonly revisits: (id: NodeId) => boolean,
    private readonly onComplete: (value: T) => void = () => undefined,
  ) {}

  get values(): T[] {
    return [...this.#byId.values()].map(({ value }) => value);
  }

  get(id: NodeId): T {
    return (this.#byId.get(id) ?? outOfOrder()).value;
  }

  /** Adds the top, or a directory in the one that was entered last. */
  add(id: NodeId, value: T): void {
    if (this.#byId.has(id)) outOfOrder();
    const parent = this.#chain.at(-1);
    const open = { id, value, parent, depth: this.#chain.length };
    this.#byId.set(id, open);
    if (parent === undefined) {
      this.#chain.push(open);
    } else {
      parent.children ??= new Set();
      parent.children.add(open);
    }
  }

  /** Returns the directory that gets the next entry. @throws OperatingError EPROTO */
  enter(id: NodeId): T {
    const entered = this.#byId.get(id) ?? outOfOrder();
    const way: Open<T>[] = [];
    let common = entered;
    while (this.#chain[common.depth] !== common) {
      way.push(common);
      common = common.parent ?? outOfOrder();
    }
    this.#leaveBelow(common.depth);
    this.#chain.push(...way.reverse());
    return entered.value;
  }

  /** Follows the last change. */
  end(): void {
    this.#leaveBelow(0);
    this.#complete(this.#chain[0] ?? outOfOrder());
  }

  #leaveBelow(depth: number): void {
    const left = this.#chain.splice(depth + 1);
    for (const open of left.reverse()) {
      if (!this.revisits(open.id)) this.#complete(open);
    }
  }

  #complete(open: Open<T>): void {
    for (const child of open.children ?? []) this.#complete(child);
    open.parent?.children?.delete(open);
    this.#byId.delete(open.id);
    this.onComplete(open.value);
  }
}
