/**
 * Keeps the objects of a backup as files below a directory, each under its key.
 *
 * Creation needs neither hard links nor locks, which FAT and some network file systems lack. A writer syncs a temporary
 * file, deletes the other temporary files of that key, sees that the key is free, and renames its file. Of two writers,
 * at least one finds the other's file under one of its two names, so no rename replaces an object. A writer whose file
 * was deleted begins again.
 */
import { Buffer } from 'node:buffer';
import { basename, dirname } from 'node:path';
import type { Clock, Random } from '../../base/async/clock.js';
import { asOperatingError, isErrno, OperatingError, refuse } from '../../base/errors.js';
import { ignoreCodes, ignoreInCleanup, ignoreUntilRetry } from '../../base/expected-errors.js';
import { KiB, MiB } from '../../base/limits.js';
import { checksum } from '../../base/native/checksums.js';
import { backoffMs } from '../../base/tasks/backoff.js';
import { HeldDirectory, isMediumError } from './device/held-directory.js';
import type { VersionedClient, StoreVersions, WriteOptions } from './s3/versioned-client.js';
import { DirectoryListing } from './object/directory-listing.js';
import type { ListedPage, StoreListOptions } from './object/object-client.js';

const TEMPORARY = '.ostraka-partial';
/** Writers that have deleted each other's files pause for a random time, which grows with each attempt. */
const ATTEMPTS_MAX = 8;
const PAUSE_MS = 20;
/** The size of a write without and with a limit on the bandwidth. */
const WRITE_BYTES = 8 * MiB;
const PACED_BYTES = 64 * KiB;
/** An object can shrink or be repaired only by a new copy. This is room for a few, but a tiny disk gives less. */
const RESERVE_BYTES = 48 * MiB;
const RESERVE_SHARE_MAX = 1 / 4;

interface DirectoryOptions {
  readonly address: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly signal?: AbortSignal | undefined;
}

const noVersions = async (): Promise<never> => refuse('ENOTSUP', 'a directory has no versions');
const parentOf = (key: string): string => key.slice(0, Math.max(0, key.lastIndexOf('/')));
const unlessMissing = ignoreCodes('ENOENT');

export class DirectoryClient implements VersionedClient {
  readonly address: string;
  readonly isLocal = true;
  readonly versions: StoreVersions = {
    protection: async () => ({ isVersioned: false, hasLock: false }),
    list: noVersions,
    delete: noVersions,
    retain: noVersions,
  };
  readonly #listing: DirectoryListing;
  #cleaned: Promise<void> | undefined;

  constructor(
    private readonly held: HeldDirectory,
    private readonly options: DirectoryOptions,
  ) {
    this.address = options.address;
    this.#listing = new DirectoryListing(held, options.clock);
  }

  /**
   * Opens a client for an existing directory. It writes nothing.
   * @throws OperatingError ENXIO if the directory does not exist
   */
  static async open(options: DirectoryOptions): Promise<DirectoryClient> {
    return new DirectoryClient(await HeldDirectory.open(options.address, options.clock, options.signal), options);
  }

  /** Works like `open`, but makes the directory if its parent exists. */
  static async make(options: DirectoryOptions): Promise<DirectoryClient> {
    try {
      return await DirectoryClient.open(options);
    } catch (thrown) {
      if (!isErrno(thrown, 'ENXIO')) throw thrown;
    }
    const parent = await DirectoryClient.open({ ...options, address: dirname(options.address) });
    await parent.#makeDirectories(basename(options.address)).finally(() => parent.close());
    return DirectoryClient.open(options);
  }

  async create(key: string, content: readonly Uint8Array[], options: WriteOptions = {}): Promise<void> {
    const { clock, random } = this.options;
    await this.held.checkMounted();
    this.#cleaned ??= this.#removeTemporary('').catch(ignoreUntilRetry);
    await this.#cleaned;
    const stem = checksum(Buffer.from(key)).toString('hex');
    for (let attempt = 1; ; attempt++) {
      const temporary = `${TEMPORARY}/${stem}-${Buffer.from(random.bytes(8)).toString('hex')}`;
      try {
        await this.#write(temporary, content, options);
        await this.#checkReserve(options);
        await this.#removeTemporary(stem, temporary);
        await this.#publish(temporary, key, content);
        return await this.held.checkMounted();
      } catch (thrown) {
        const { code } = asOperatingError(thrown);
        await this.#unlink(temporary).catch(ignoreInCleanup);
        await this.held.checkReadable();
        const disk = this.address;
        if (code === 'ENOSPC' || code === 'EDQUOT') {
          throw new OperatingError('ENOSPC', "the backup's disk is full", {
            disk,
            hint: 'Free space on it, or keep fewer points. It needs room for the last point and the new data together.',
          });
        }
        if (code !== 'ENOENT' && code !== 'ESTALE') throw thrown;
        if (attempt === ATTEMPTS_MAX) {
          throw new OperatingError('EBUSY', 'another program keeps deleting new files of the backup', { disk });
        }
        await clock.sleep(random.below(backoffMs({ firstMs: 2 * PAUSE_MS, maxMs: Infinity }, attempt)));
      }
    }
  }

  async #write(path: string, content: readonly Uint8Array[], { pace }: WriteOptions): Promise<void> {
    const { held } = this;
    const step = pace === undefined ? WRITE_BYTES : PACED_BYTES;
    await held.call('create', TEMPORARY, (io, disk) => io.makeDirectory(disk, TEMPORARY));
    await held.withFile(path, 'create', async (file) => {
      let offset = 0;
      for (const part of content) {
        for (let at = 0; at < part.length; at += step) {
          const piece = part.subarray(at, at + step);
          await pace?.(piece.length);
          await held.call('write', path, (io) => io.write(file, offset, [piece]));
          offset += piece.length;
        }
      }
      await held.call('sync', path, (io) => io.sync(file));
      await held.call('sync', path, (io) => io.dropCache(file));
    });
  }

  /**
   * Throws ENOSPC if only the reserve is left. The check follows the write, so that it also counts the writes beside
   * this one.
   */
  async #checkReserve({ reserveShare = 0 }: WriteOptions): Promise<void> {
    if (reserveShare === 0) return;
    const { totalBytes, freeBytes } = await this.held.capacity();
    const reserveBytes = Math.min(RESERVE_BYTES, RESERVE_SHARE_MAX * totalBytes);
    if (freeBytes < reserveShare * reserveBytes) refuse('ENOSPC', 'only the reserve is left');
  }

  async #publish(temporary: string, key: string, content: readonly Uint8Array[]): Promise<void> {
    const { held } = this;
    await this.#makeDirectories(parentOf(key));
    const existing = await held.stat(key).catch(unlessMissing);
    if (existing === undefined) {
      await held.call('create', key, (io, disk) => io.rename(disk, temporary, key));
    } else {
      const wanted = Buffer.concat(content);
      if (!wanted.equals(await held.read(key, 0, wanted.length + 1))) {
        throw new OperatingError('EEXIST', 'the store already has another object with this key', {
          disk: this.address,
          path: key,
        });
      }
      await this.#unlink(temporary);
    }
    await this.#listing.note(key, true);
    // FAT has no journal, and keeps a file's size beside its name. The old name must not return, and the new one needs
    // the file's sync.
    await held.syncDirectory(TEMPORARY);
    await held.withFile(key, 'write', (file) => held.call('sync', key, (io) => io.sync(file)));
    await held.syncDirectory(parentOf(key));
  }

  /** A directory that exists may be that of a writer who has not synced it. */
  async #makeDirectories(path: string): Promise<void> {
    if (path === '') return;
    await this.#makeDirectories(parentOf(path));
    await this.held.call('create', path, (io, disk) => io.makeDirectory(disk, path));
    await this.#listing.note(path, true);
    await this.held.syncDirectory(parentOf(path));
  }

  async #removeTemporary(stem: string, own?: string): Promise<void> {
    for (const name of await this.held.names(TEMPORARY)) {
      if (name.startsWith(stem) && `${TEMPORARY}/${name}` !== own) await this.#unlink(`${TEMPORARY}/${name}`);
    }
  }

  async #unlink(path: string): Promise<void> {
    await this.held.call('delete', path, (io, disk) => io.unlink(disk, path)).catch(unlessMissing);
  }

  /** A file that the file system cannot open reads as empty, as the listing shows it. */
  async read(key: string, { offset, bytes } = { offset: 0, bytes: Infinity }): Promise<Buffer> {
    try {
      return await this.held.read(key, offset, bytes);
    } catch (thrown) {
      await this.held.checkReadable();
      if (isMediumError(thrown) || isErrno(thrown, 'ELOOP') || isErrno(thrown, 'EINVAL')) return Buffer.alloc(0);
      throw thrown;
    }
  }

  async delete(keys: readonly string[]): Promise<void> {
    const { held } = this;
    await held.checkMounted();
    for (const key of keys) {
      await this.#unlink(key);
      await this.#listing.note(key, false);
    }
    for (const parent of new Set(keys.map(parentOf))) {
      await held.syncDirectory(parent).catch(unlessMissing);
      if (parent !== '') {
        await held
          .call('delete', parent, (io, disk) => io.removeDirectory(disk, parent))
          .then(() => this.#listing.note(parent, false), ignoreInCleanup);
      }
    }
  }

  list(options: StoreListOptions): Promise<ListedPage> {
    return this.#listing.page(options);
  }

  close(): void {
    this.held.close();
  }
}
