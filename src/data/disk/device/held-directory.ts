/**
 * The directory of a backup, on a disk that may be unplugged or hang at any time. Every path is resolved below a
 * descriptor without following links, so nothing reaches a bare mount point. The calls run on threads of their own, and
 * never on Node's thread pool.
 */
import { Buffer } from 'node:buffer';
import { type Cancel, type Clock, limitWait } from '../../../base/async/clock.js';
import { Semaphore } from '../../../base/async/semaphore.js';
import { asOperatingError, isErrno, OperatingError } from '../../../base/errors.js';
import { KiB, MiB } from '../../../base/limits.js';
import {
  type DiskHandle,
  type FileHandle,
  type NativeIo,
  nativeIo,
  type Status,
} from '../../../base/native/native-io.js';
import { nativeError } from './native-error.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

/** A disk that has to spin up, or retries a bad sector, ends some call within this time. */
const SILENCE_MS_MAX = 180_000;
/** Each attempt on a hung disk leaves threads behind, and the pool's own disks must still get theirs. */
const HUNG_THREADS_MAX = 256;
/** The most concurrent calls. The limit keeps the native queues from filling up. */
const CALLS_MAX = 32;
/** A read that fails is repeated in pieces of the next size. The last is a page, which the kernel reads as a whole. */
const READ_BYTES = [16 * MiB, 128 * KiB, 4 * KiB];
/** How many entries of the top directory are tried to see whether the disk can be read. */
const PROBES_MAX = 16;

/** Whether the medium or the file system is damaged at this place. */
export const isMediumError = (thrown: unknown): boolean =>
  (['EIO', 'EBADMSG', 'ENODATA'] as const).some((code) => isErrno(thrown, code));

export class HeldDirectory {
  readonly #disk = nativeIo().createDisk();
  readonly #calls = new Semaphore(CALLS_MAX);
  #running = 0;
  #stopWatch: Cancel | undefined;
  #ended: OperatingError | undefined;
  /** The file that the last probe has read. */
  #probed: string | undefined;

  private constructor(
    readonly path: string,
    private readonly clock: Clock,
  ) {}

  /** @throws OperatingError ENXIO if the directory does not exist */
  static async open(path: string, clock: Clock, signal?: AbortSignal): Promise<HeldDirectory> {
    const held = new HeldDirectory(path, clock);
    const cancel = (): void =>
      held.close(new OperatingError('ECANCELED', 'the work on the backup was cancelled', { disk: path }));
    if (nativeIo().hungThreads() >= HUNG_THREADS_MAX) held.#giveUp();
    if (signal?.aborted === true) cancel();
    signal?.addEventListener('abort', cancel);
    try {
      await held.call('open', '', (io, disk) => io.openDirectory(disk, path));
      return held;
    } catch (thrown) {
      held.close();
      if (!isErrno(thrown, 'ENOENT')) throw thrown;
      const hint = 'Mount the disk, or correct the path.';
      throw new OperatingError('ENXIO', `the directory ${path} does not exist, so its disk may not be mounted`, {
        hint,
      });
    } finally {
      signal?.removeEventListener('abort', cancel);
    }
  }

  /** @param action a verb for the error's message */
  call<T>(action: string, path: string, start: (io: NativeIo, disk: DiskHandle) => Promise<T | Status>): Promise<T> {
    return this.#calls.run(async () => {
      this.#throwIfEnded();
      this.#running++;
      if (this.#running === 1) this.#watch();
      const result = await start(nativeIo(), this.#disk);
      this.#running--;
      this.#watch();
      this.#throwIfEnded();
      if (typeof result === 'number' && result < 0) throw nativeError(result, action, this.path, path);
      return result as T;
    });
  }

  #throwIfEnded(): void {
    if (this.#ended !== undefined) throw this.#ended;
  }

  #watch(): void {
    this.#stopWatch?.();
    this.#stopWatch = this.#running === 0 ? undefined : limitWait(this.clock, SILENCE_MS_MAX, () => this.#giveUp());
  }

  #giveUp(): void {
    this.close(this.#gone('does not answer'));
  }

  #gone(what: string): OperatingError {
    const hint = 'Check its cable or its server, and the kernel log (dmesg). Then mount it again.';
    return new OperatingError('ENODEV', `the disk of ${this.path} ${what}`, { hint });
  }

  async withFile<T>(
    path: string,
    mode: 'read' | 'write' | 'create',
    use: (file: FileHandle) => Promise<T>,
  ): Promise<T> {
    const file = await this.call<FileHandle>('open', path, (io, disk) =>
      io.openFile(disk, path, mode === 'create', mode !== 'read'),
    );
    return use(file).finally(() => this.call('close', path, (io) => io.close(file)).catch(ignoreInCleanup));
  }

  names(path: string): Promise<string[]> {
    return this.call<string[]>('list', path, (io, disk) => io.list(disk, path));
  }

  stat(path: string): Promise<{ bytes: number; modifiedMs?: number }> {
    return this.withFile(path, 'read', async (file) => ({
      bytes: await this.call<number>('measure', path, (io) => io.size(file)),
      modifiedMs: await this.call<number>('measure', path, (io) => io.modifiedMs(file)),
    }));
  }

  async capacity(): Promise<{ totalBytes: number; freeBytes: number }> {
    const [totalBytes, freeBytes] = await this.call<readonly [number, number]>('measure', '', (io, disk) =>
      io.capacity(disk),
    );
    return { totalBytes, freeBytes };
  }

  async syncDirectory(path: string): Promise<void> {
    await this.call('sync', path, (io, disk) => io.syncDirectory(disk, path)).catch((thrown: unknown) => {
      // Some network file systems lack the call, because their servers change names synchronously.
      if (!isErrno(thrown, 'EINVAL') && !isErrno(thrown, 'ENOTSUP')) throw thrown;
    });
  }

  /**
   * Reads from the medium, and not from the page cache. Pages that a working disk cannot read are zeros, which parity
   * can repair.
   */
  read(path: string, offset: number, bytes: number): Promise<Buffer> {
    return this.withFile(path, 'read', async (file) => {
      const pieces: Buffer[] = [];
      const readRange = async (start: number, end: number, [step, ...finer]: readonly number[]): Promise<void> => {
        if (step === undefined) {
          pieces.push(Buffer.alloc(end - start));
          return;
        }
        for (let at = start, next = 0; at < end; at = next) {
          next = Math.min(end, at - (at % step) + step);
          try {
            pieces.push(await this.call<Buffer>('read', path, (io) => io.read(file, at, next - at)));
          } catch (thrown) {
            if (!isMediumError(thrown)) throw thrown;
            await this.checkReadable();
            await readRange(at, next, finer);
          }
        }
      };
      await this.call('read', path, (io) => io.dropCache(file));
      await readRange(
        offset,
        Math.min(offset + bytes, await this.call<number>('measure', path, (io) => io.size(file))),
        READ_BYTES,
      );
      return pieces.length === 1 ? (pieces[0] as Buffer) : Buffer.concat(pieces);
    });
  }

  /** @throws OperatingError ENODEV */
  async checkMounted(): Promise<void> {
    await this.call('find', '', (io, disk) => io.identityStillAt(disk, this.path)).catch((thrown: unknown) => {
      throw (
        this.#ended ?? this.#gone(`is no longer mounted, or the directory was moved (${asOperatingError(thrown).code})`)
      );
    });
  }

  /**
   * An unplugged disk stays mounted, and the kernel answers from its caches, so this reads a file.
   * @throws OperatingError ENODEV
   */
  async checkReadable(): Promise<void> {
    await this.checkMounted();
    const failures: OperatingError[] = [];
    const note = (thrown: unknown): undefined => void failures.push(asOperatingError(thrown));
    const reads = (name: string): Promise<boolean | undefined> =>
      this.withFile(name, 'read', async (file) => {
        await this.call('read', name, (io) => io.dropCache(file));
        return (await this.call<Buffer>('read', name, (io) => io.read(file, 0, 1))).length > 0;
      }).catch(note);
    if (this.#probed !== undefined && (await reads(this.#probed))) return;
    for (const name of (await this.names('').catch(note))?.slice(0, PROBES_MAX) ?? []) {
      if (await reads(name)) {
        this.#probed = name;
        return;
      }
    }
    this.#throwIfEnded();
    if (failures.some(isMediumError)) throw this.#gone('cannot be read, and may have been unplugged');
  }

  /** Ends the running calls at once. */
  close(reason = new OperatingError('EBADF', 'the directory of the backup is closed', { disk: this.path })): void {
    if (this.#ended !== undefined) return;
    this.#ended = reason;
    if (this.#running > 0) nativeIo().abandon(this.#disk);
    else void nativeIo().closeDisk(this.#disk);
  }
}
