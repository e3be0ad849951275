/** Implements `Disk` for a store that its superblock has identified. */
import type { Uuid } from '../../../base/data/ids.js';
import { addTraffic, noTraffic, type Traffic } from '../../../base/data/traffic.js';
import type { OperatingError } from '../../../base/errors.js';
import type { Capacity, Disk, DiskFile, DiskHealth, OpenMode } from '../device/disk.js';
import type { IdentifyDisk } from '../identity/disk-opener.js';
import type { ObjectDirectory } from './object-directory.js';

export class ObjectDisk implements Disk {
  readonly remote = true;
  readonly directory: string;
  readonly health: DiskHealth;
  onFull: (() => Promise<void>) | undefined;
  readonly #opened: ObjectDirectory;
  readonly #identify: IdentifyDisk;

  constructor(
    opened: ObjectDirectory,
    readonly id: Uuid,
    identify: IdentifyDisk,
  ) {
    this.#opened = opened;
    this.#identify = identify;
    this.directory = opened.directory;
    this.health = opened.store.health;
    opened.catalog.owned = true;
  }

  open(path: string, mode?: OpenMode): Promise<DiskFile> {
    return this.#opened.open(path, mode, this);
  }

  list(path: string): Promise<string[]> {
    return this.#opened.list(path);
  }

  makeDirectory(path: string): Promise<void> {
    return this.#opened.makeDirectory(path);
  }

  syncDirectory(): Promise<void> {
    return this.#opened.syncDirectory('');
  }

  unlink(path: string): Promise<void> {
    return this.#opened.unlink(path);
  }

  rename(from: string, to: string): Promise<void> {
    return this.#opened.rename(from, to);
  }

  capacity(): Promise<Capacity> {
    return this.#opened.capacity();
  }

  get listedUsage(): ObjectDirectory['listedUsage'] {
    return this.#opened.listedUsage;
  }

  syncAll(): Promise<void> {
    return this.#opened.syncDirectory('');
  }

  /** Takes one request, which lists the catalog. */
  async probe(): Promise<void> {
    const id = await this.#identify(this.#opened);
    if (id !== this.id) {
      throw this.#opened.store.error(
        'ESTALE',
        '',
        `is not the disk that was opened: its id is now ${id}, not ${this.id}`,
      );
    }
  }

  isAlive(): boolean {
    return this.#opened.store.isAlive();
  }

  harmfulSetting(): Promise<OperatingError | undefined> {
    return this.#opened.store.harmfulSetting();
  }

  writeRefusal(): Promise<OperatingError | undefined> {
    return this.#opened.store.writeRefusal();
  }

  tryWriting(): Promise<void> {
    return this.#opened.tryWriting();
  }

  externalPath(path: string): Promise<string> {
    return Promise.reject(
      this.#opened.store.error('ENOTSUP', path, 'is not a local file', 'A store cannot be a voter.'),
    );
  }

  /** Counts bytes that another node is about to read. */
  countRead(bytes: number): void {
    this.#opened.store.traffic.read.bytes += bytes;
  }

  traffic(): Traffic {
    return addTraffic(noTraffic(), this.#opened.store.traffic);
  }

  close(): Promise<void> {
    return this.#opened.close();
  }
}
