/**
 * The names and attributes of one partition, from the cache while the lease lasts, and otherwise from the leader. Its
 * methods take and return the inode numbers of the mount.
 */
import type { Buffer } from 'node:buffer';
import { KiB } from '../../../base/limits.js';
import { isDirectory, isRegular, S_ISGID, S_ISUID } from '../../../engine/namespace/api/modes.js';
import type { Attributes, DirectoryEntry, EntryName, Ino } from '../../../engine/namespace/api/namespace.js';
import type { ChangingCalls, FileCalls, Recall, SplitPath, Success } from '../protocol.js';
import { inoInMount, localIno } from './inode-numbers.js';
import { KERNEL_VALIDITY_MS, type KernelCaches } from './kernel-caches.js';
import type { LeaderLink, OnSuccess, Result } from './leader-link.js';
import { LeaseCache, type InodeValues } from './lease-cache.js';

/** A larger extended attribute is not cached. */
const CACHED_VALUE_BYTES_MAX = 1 * KiB;

/** What a partition has in a directory. If `split` is set, other partitions have more. */
export interface DirectoryPart<T> {
  readonly found: T;
  readonly split?: SplitPath | undefined;
}

const ROOT_CALLER = { uid: 0, gid: 0, pid: 0 };
const isDots = (name: string): boolean => name === '.' || name === '..';
/** An append clears these bits, and the kernel does not notice. */
const runsWithSetId = ({ mode }: Attributes): boolean => isRegular(mode) && (mode & (S_ISUID | S_ISGID)) !== 0;

export class RemotePartition {
  readonly #cache = new LeaseCache();
  /** The changes that other mounts may not know of, and how many of them were awaited. */
  #recalling = 0;
  #recalled = 0;

  /** @param inoBase what the mount adds to the partition's inode numbers */
  constructor(
    readonly link: LeaderLink,
    readonly kernel: KernelCaches,
    private readonly inoBase: number,
  ) {}

  /** Returns the mount's number for an inode of this partition. */
  mountIno(ino: Ino): Ino {
    return inoInMount(this.inoBase, ino);
  }

  inMount(attributes: Attributes): Attributes {
    return { ...attributes, ino: this.mountIno(attributes.ino) };
  }

  async lookup(parent: Ino, name: string): Promise<DirectoryPart<Attributes | undefined>> {
    const cached = this.link.leaseLeftMs > 0 ? this.#cache.getName({ parent, name }) : undefined;
    const known = cached?.ino === undefined ? undefined : this.#cached(cached.ino, 'attributes');
    if (cached !== undefined && (cached.ino === undefined || known !== undefined)) return { found: known?.value };
    let found: Attributes | undefined;
    const { split } = await this.link.ask('lookup', [localIno(parent), name, ROOT_CALLER], (answer) => {
      found = answer.ok && this.#keepAttributes(answer, answer.ok);
      this.#keepName(answer, { parent, name }, found?.ino);
    });
    return { found, split };
  }

  async getattr(ino: Ino): Promise<Attributes> {
    const cached = this.#cached(ino, 'attributes');
    if (cached !== undefined) return cached.value;
    let found: Attributes | undefined;
    const { ok } = await this.link.ask('getattr', [localIno(ino)], (answer) => {
      found = this.#keepAttributes(answer, answer.ok);
    });
    return found ?? this.inMount(ok);
  }

  /** The entries have no attributes. Those go into the cache, where the kernel's lookups find them. */
  async readdir(ino: Ino, offset: number): Promise<DirectoryPart<readonly DirectoryEntry[]>> {
    const cached = this.#cached(ino, `entries/${offset}`);
    if (cached !== undefined) return { found: cached.value };
    const found: DirectoryEntry[] = [];
    const { split } = await this.link.ask('readdir', [localIno(ino), offset, this.link.leaseLeftMs > 0], (answer) => {
      for (const { attributes, ...entry } of answer.ok) {
        const listed = { ...entry, ino: this.mountIno(entry.ino), attributes: undefined };
        found.push(listed);
        if (attributes !== undefined) this.#keepAttributes(answer, attributes);
        this.#keepName(answer, { parent: ino, name: entry.name }, listed.ino);
      }
      this.#keep(answer, ino, `entries/${offset}`, found);
    });
    return { found, split };
  }

  async readlink(ino: Ino): Promise<Buffer> {
    const cached = this.#cached(ino, 'target');
    if (cached !== undefined) return cached.value;
    const keep: OnSuccess<'readlink'> = (answer) => this.#keep(answer, ino, 'target', answer.ok);
    return (await this.link.ask('readlink', [localIno(ino)], keep)).ok;
  }

  async listxattr(ino: Ino): Promise<string[]> {
    const cached = this.#cached(ino, 'xattrNames');
    if (cached !== undefined) return cached.value;
    const keep: OnSuccess<'listxattr'> = (answer) => this.#keep(answer, ino, 'xattrNames', answer.ok);
    return (await this.link.ask('listxattr', [localIno(ino)], keep)).ok;
  }

  async getxattr(ino: Ino, name: string): Promise<Buffer | undefined> {
    const isAcl = name.startsWith('system.posix_acl_');
    if (isAcl) this.kernel.grantAcl(ino);
    const cached = this.#cached(ino, `xattr/${name}`);
    if (cached !== undefined) return cached.value;
    // The kernel and `ls` ask every file for these.
    const isUsual = isAcl || name.startsWith('security.');
    if (isUsual && this.#cached(ino, 'attributes')?.value.hasXattrs === false) return undefined;
    const { ok } = await this.link.ask('getxattr', [localIno(ino), name], (answer) => {
      if ((answer.ok?.length ?? 0) <= CACHED_VALUE_BYTES_MAX) this.#keep(answer, ino, `xattr/${name}`, answer.ok);
    });
    return ok;
  }

  /** Returns true if the cache shows that an inode is the directory of a bucket. */
  isBucket(ino: Ino, bucket: string): boolean {
    return this.#cached(ino, `bucket/${bucket}`) !== undefined;
  }

  /** Returns the directory with this path in the partition's part of a bucket. */
  async bucketDirectory(bucket: string, path: readonly string[]): Promise<Attributes | undefined> {
    let found: Attributes | undefined;
    await this.link.ask('bucketDirectory', [bucket, path], (answer) => {
      found = answer.ok && this.#keepAttributes(answer, answer.ok);
      if (found !== undefined && path.length === 0) this.#keep(answer, found.ino, `bucket/${bucket}`, true);
    });
    return found;
  }

  /** Makes a change exactly once. The caller must call `awaitRecalls` before it reports the change as done. */
  change<Name extends keyof ChangingCalls>(
    id: string,
    name: Name,
    given: Parameters<FileCalls[Name]>,
    onSuccess?: OnSuccess<Name>,
  ): Promise<Result<Name>> {
    return this.link.change(id, name, given, (answer) => {
      if (answer.hasRecalls === true) this.#recalling++;
      for (const attributes of answer.changed ?? []) this.#keepAttributes(answer, attributes);
      onSuccess?.(answer);
    });
  }

  /** Records that an earlier process may have made changes whose recalls it has not awaited. */
  assumeRecalls(): void {
    this.#recalling++;
  }

  /** Resolves when no other mount can show the state before this mount's changes (I11). */
  async awaitRecalls(): Promise<void> {
    const recalling = this.#recalling;
    if (this.#recalled >= recalling) return;
    await this.link.ask('awaitRecalls', []);
    this.#recalled = Math.max(this.#recalled, recalling);
  }

  /**
   * Returns attributes for a reply, marked with what the kernel may cache of them. It may only if they are still in the
   * cache, so the caller must not wait before it replies.
   * @param entry the name that has led to them
   */
  forKernel(attributes: Attributes, entry?: EntryName): Attributes {
    const { ino } = attributes;
    const isLeased = this.link.leaseLeftMs >= KERNEL_VALIDITY_MS;
    const isCurrent = isLeased && this.#cache.get(ino, 'attributes')?.value === attributes;
    if (!isCurrent || this.kernel.mustCheckBeforeRead(ino)) return { ...attributes, provisional: true };
    if (this.kernel.hasDoubtfulAcls(ino) || runsWithSetId(attributes)) return { ...attributes, provisional: true };
    if (entry !== undefined && isDirectory(attributes.mode)) {
      if (this.#cache.getName(entry)?.ino !== ino) return { ...attributes, provisional: true };
      this.kernel.grant(entry);
    }
    this.kernel.grant(ino);
    return attributes;
  }

  /** Drops the items from the cache at once, and resolves when the kernel cannot use them either. */
  async recall({ inodes = [], names = [], evicted = [], sizes, isOwn = false }: Recall): Promise<void> {
    if (evicted === 'all') return this.dropCache();
    const changedInodes = inodes.map((ino) => this.mountIno(ino));
    const changedNames = names.map(({ parent, name }) => ({ parent: this.mountIno(parent), name }));
    const evictedInodes = evicted.map((ino) => this.mountIno(ino));
    for (const ino of changedInodes) this.#cache.outdate(ino);
    for (const name of changedNames) this.#cache.outdateName(name);
    for (const ino of evictedInodes) this.#cache.evict(ino);
    if (isOwn) {
      for (const [ino, size] of sizes ?? []) this.kernel.sizes.note(this.mountIno(ino), size);
      return;
    }
    await Promise.all([
      ...changedInodes.map((ino) => this.kernel.recallInode(ino, sizes?.get(localIno(ino)))),
      ...changedNames.map((name) => this.kernel.recallName(name)),
      evictedInodes.length > 0 && this.kernel.evict(evictedInodes),
    ]);
  }

  dropCache(): Promise<void> {
    this.#cache.clear();
    return this.kernel.evict();
  }

  #cached<Key extends keyof InodeValues>(ino: Ino, key: Key): { readonly value: InodeValues[Key] } | undefined {
    return this.link.leaseLeftMs > 0 ? this.#cache.get(ino, key) : undefined;
  }

  #keep<Key extends keyof InodeValues>({ leased }: Success, ino: Ino, key: Key, value: InodeValues[Key]): void {
    if (leased?.some((each) => this.mountIno(each) === ino) === true) this.#cache.set(ino, key, value);
  }

  /** Returns the attributes with the mount's inode number. */
  #keepAttributes(answer: Success, attributes: Attributes): Attributes {
    const shown = this.inMount(attributes);
    this.#keep(answer, shown.ino, 'attributes', shown);
    return shown;
  }

  #keepName({ leased }: Success, entry: EntryName, ino: Ino | undefined): void {
    if (leased?.includes(localIno(entry.parent)) === true && !isDots(entry.name)) this.#cache.setName(entry, ino);
  }
}
