/**
 * Changes one file through many descriptors and mappings at once, in a seeded random order, and compares every read
 * with a model. One descriptor, the auditor, only reads and syncs, and stays open throughout.
 *
 * Where space is short, any call may fail, and a read may show an earlier version. That is correct only if the
 * auditor's next fsync fails too. After a failure some more writes follow, and those that were synced must be in the
 * file once it has been closed everywhere.
 *
 * Several hosts can take turns at one file, each with descriptors and mappings that stay open during the others' turns.
 */
import type { Random } from '../../src/base/async/clock.js';
import { until } from '../support/pool.js';
import * as c from './constants.js';
import { FileModel } from './file-model.js';
import { Process, ROOT, type Agent, type Answer } from './process.js';
import { decodeStat, User } from './user.js';

export const SHARED_FILE_BYTES_MAX = 64 * c.PAGE;
const IO_BYTES_MAX = 10 * c.PAGE;
const DESCRIPTORS_MAX = 8;
const UNSYNCED_CHANGES_MAX = 30;
const WRITES_AFTER_FAILURE = 3;
const HISTORY_SHOWN = 60;
const REFUSALS = ['ENOSPC', 'EDQUOT', 'EIO', 'SIGBUS'];

const OPEN_MODES = {
  'read-only': c.O_RDONLY,
  'write-only': c.O_WRONLY,
  'read-write': c.O_RDWR,
  append: c.O_WRONLY | c.O_APPEND,
  truncating: c.O_WRONLY | c.O_TRUNC,
  synchronous: c.O_WRONLY | c.O_DSYNC,
  direct: c.O_RDWR | c.O_DIRECT,
  'direct append': c.O_WRONLY | c.O_APPEND | c.O_DIRECT,
};

export interface SharedFileTarget {
  /** The agent's program, or a function that returns a running agent. */
  readonly agent: string | (() => Agent);
  /** Has SHARED_FILE_BYTES_MAX bytes, never changes, and is on the same file system. */
  readonly original: { readonly path: string; readonly content: Buffer };
  /** Calls may fail for lack of space. */
  readonly mayRefuse?: boolean;
  /** Is called now and then, while the file is open. */
  readonly disturb?: () => Promise<void>;
  /** Reads and replaces the file through S3. */
  readonly object?: { get(): Promise<Buffer>; put(content: Buffer): Promise<void> };
}

interface Descriptor {
  readonly fd: number;
  readonly flags: number;
  /** The address of a shared mapping of the whole file. */
  mapping?: number;
}

/** A call has failed, or has shown something other than the latest version. */
class Irregularity extends Error {
  /** @param isReported the caller got an error */
  constructor(
    message: string,
    readonly isReported: boolean,
  ) {
    super(message);
  }
}

const reads = ({ flags }: Descriptor): boolean => (flags & c.O_WRONLY) === 0;
const writes = ({ flags }: Descriptor): boolean => (flags & (c.O_WRONLY | c.O_RDWR)) !== 0;
const appends = ({ flags }: Descriptor): boolean => (flags & c.O_APPEND) !== 0;
const overwrites = (descriptor: Descriptor): boolean => writes(descriptor) && !appends(descriptor);

export class SharedFile {
  /** The number of times that a call was refused. */
  failures = 0;
  readonly #target: SharedFileTarget;
  readonly #path: string;
  readonly #random: Random;
  readonly #model: FileModel;
  readonly #user: User;
  /** Reads while `#user` writes. */
  readonly #rival: User;
  #descriptors: Descriptor[] = [];
  #auditor = -1;
  #rivalFd = -1;
  #originalFd = -1;
  #sizeAfterTurn = 0;
  readonly #history: string[] = [];

  /**
   * @param path an empty file
   * @param model is the same for all hosts that change the file
   */
  constructor(target: SharedFileTarget, path: string, random: Random, model = new FileModel()) {
    const { agent } = target;
    const start = (): User => new User(new Process(typeof agent === 'string' ? agent : agent(), ROOT));
    this.#model = model;
    this.#target = target;
    this.#path = path;
    this.#random = random;
    this.#user = start();
    this.#rival = start();
  }

  /**
   * Returns the content with which the file was synced and closed.
   * @throws Error with the last calls, if the file differs from the model
   */
  async run(steps: number): Promise<Buffer> {
    try {
      await this.begin();
      await this.takeTurn(steps);
      await this.#closeAll();
      return this.#model.latest;
    } finally {
      await this.end();
    }
  }

  async begin(): Promise<void> {
    this.#originalFd = (await this.#call(this.#user.open(this.#target.original.path, c.O_RDONLY))).value;
    await this.#openReaders();
  }

  /**
   * Takes some steps, and syncs the file.
   * @param other the same file on another host, which reads during some of the steps
   * @throws Error with the last calls, if the file differs from the model
   */
  async takeTurn(steps: number, other?: SharedFile): Promise<void> {
    try {
      this.#history.push('# a turn begins');
      // The kernel learns only through a call such as fstat that another host has changed the size.
      if (other !== undefined && this.#model.size !== this.#sizeAfterTurn) await this.#checkSize();
      for (let step = 0; step <= steps; step++) {
        const change = this.#attempt(() => (step < steps ? this.#step() : this.#sync()));
        await Promise.all([change, other?.readAnywhere()]);
      }
      this.#sizeAfterTurn = this.#model.size;
    } catch (error) {
      const history = this.#history.slice(-HISTORY_SHOWN).join('\n');
      throw new Error(`${error instanceof Error ? error.message : String(error)}\nThe last calls:\n${history}`, {
        cause: error,
      });
    }
  }

  /** Now and then fills this host's cache with a page, which may happen at any moment of another host's change. */
  async readAnywhere(): Promise<void> {
    if (this.#random.below(3) > 0) return;
    const offset = this.#random.below(SHARED_FILE_BYTES_MAX);
    // The read may also tell the kernel a size that does not last.
    this.#sizeAfterTurn = -1;
    const { error, call } = await this.#rival.pread(this.#rivalFd, 1, offset);
    // The other host may be truncating the file.
    if (error !== undefined && error !== 'EINTR') throw new Error(`${call}: got ${error}`);
  }

  async end(): Promise<void> {
    await Promise.all([this.#user.process.end(), this.#rival.process.end()]);
  }

  async #attempt(action: () => Promise<void>): Promise<void> {
    try {
      await action();
    } catch (error) {
      if (!(error instanceof Irregularity) || this.#target.mayRefuse !== true) throw error;
      const { error: syncError } = await this.#record(this.#user.fsync(this.#auditor));
      if (!error.isReported && syncError === undefined) {
        throw new Error(`${error.message}, and fsync reports no error`, { cause: error });
      }
      this.failures++;
      await this.#recover();
    }
  }

  #step(): Promise<void> {
    if (this.#model.unsyncedChanges >= UNSYNCED_CHANGES_MAX) return this.#sync();
    const weighted: [number, () => Promise<void>][] = [
      [10, () => this.#open()],
      [4, () => this.#close()],
      [16, () => this.#write()],
      [10, () => this.#append()],
      [22, () => this.#read()],
      [7, () => this.#writeMapped()],
      [7, () => this.#readMapped()],
      [5, () => this.#truncate()],
      [4, () => this.#punch()],
      [5, () => this.#clone()],
      [3, () => this.#seek()],
      [3, () => this.#sync()],
      [2, () => this.#evict()],
      [2, () => this.#useObject()],
      [1, async () => this.#target.disturb?.()],
    ];
    const actions = weighted.flatMap(([weight, action]) => Array.from({ length: weight }, () => action));
    return (this.#pick(actions) as () => Promise<void>)();
  }

  #pick<T>(items: readonly T[]): T | undefined {
    return items.length === 0 ? undefined : items[this.#random.below(items.length)];
  }

  /** Mistakes are most likely at the boundaries of pages, and at the end of the file. */
  #range(): { offset: number; bytes: number } {
    const anywhere = this.#random.below(SHARED_FILE_BYTES_MAX);
    const nearEnd = this.#model.size - 50 + this.#random.below(100);
    const wanted = this.#pick([anywhere, anywhere - (anywhere % c.PAGE), nearEnd]) ?? 0;
    const offset = Math.max(0, Math.min(wanted, SHARED_FILE_BYTES_MAX - 1));
    const bytes = 1 + this.#random.below(this.#pick([100, 2 * c.PAGE, IO_BYTES_MAX]) ?? 1);
    return { offset, bytes: Math.min(bytes, SHARED_FILE_BYTES_MAX - offset) };
  }

  #rangeInFile(): { offset: number; bytes: number } {
    const { offset: anywhere, bytes } = this.#range();
    const offset = anywhere % Math.max(1, this.#model.size);
    return { offset, bytes: Math.min(bytes, this.#model.size - offset) };
  }

  #data(bytes: number): Buffer {
    const start = this.#random.below(SHARED_FILE_BYTES_MAX - bytes + 1);
    return this.#target.original.content.subarray(start, start + bytes);
  }

  async #record(call: Promise<Answer>): Promise<Answer> {
    const answer = await call;
    this.#history.push(`${answer.call} = ${answer.error ?? answer.value}`);
    return answer;
  }

  /** @param wanted the result of a complete call */
  async #call(call: Promise<Answer>, wanted?: number): Promise<Answer> {
    const answer = await this.#record(call);
    const message = `${answer.call}: got ${answer.error ?? answer.value}`;
    if (answer.error !== undefined) {
      throw REFUSALS.includes(answer.error) ? new Irregularity(message, true) : new Error(message);
    }
    if (wanted !== undefined && answer.value !== wanted) throw new Irregularity(message, true);
    return answer;
  }

  #compare(offset: number, bytes: number, { call, out: [found = Buffer.alloc(0)] }: Answer): void {
    if (this.#model.isLatest(offset, bytes, found)) return;
    const invented = this.#model.findInvented(offset, found);
    if (invented !== undefined) throw new Error(`${call}: ${invented}`);
    throw new Irregularity(`${call} returned ${found.length} bytes of an earlier version`, false);
  }

  async #openReaders(): Promise<void> {
    this.#auditor = (await this.#call(this.#user.open(this.#path, c.O_RDONLY))).value;
    this.#rivalFd = (await this.#call(this.#rival.open(this.#path, c.O_RDONLY))).value;
  }

  async #open(): Promise<void> {
    if (this.#descriptors.length >= DESCRIPTORS_MAX) return this.#close();
    const [name, flags] = this.#pick(Object.entries(OPEN_MODES)) as [string, number];
    this.#history.push(`# ${name}`);
    if ((flags & c.O_TRUNC) !== 0) this.#model.resize(0);
    const { value: fd } = await this.#call(this.#user.open(this.#path, flags));
    this.#descriptors.push({ fd, flags });
  }

  async #close(): Promise<void> {
    const descriptor = this.#pick(this.#descriptors);
    if (descriptor === undefined) return;
    this.#descriptors = this.#descriptors.filter((other) => other !== descriptor);
    await this.#unmap(descriptor);
    await this.#call(this.#user.close(descriptor.fd));
  }

  async #unmap({ mapping }: Descriptor): Promise<void> {
    if (mapping !== undefined) await this.#call(this.#user.munmap(mapping, SHARED_FILE_BYTES_MAX));
  }

  /** The caller has learned from fsync whether the content is safe. */
  async #closeAll(): Promise<void> {
    for (const descriptor of this.#descriptors.splice(0)) {
      await this.#unmap(descriptor);
      await this.#record(this.#user.close(descriptor.fd));
    }
    await this.#record(this.#user.close(this.#auditor));
    await this.#record(this.#rival.close(this.#rivalFd));
  }

  /** The rival's read may fill the cache at any moment of the change, and must leave no old page there. */
  async #race(offset: number, change: () => Promise<Answer>, wanted: number): Promise<void> {
    const read = this.#random.below(2) === 0 ? this.#rival.pread(this.#rivalFd, 1, offset) : undefined;
    await this.#call(change(), wanted).finally(() => read);
  }

  async #write(): Promise<void> {
    const descriptor = this.#pick(this.#descriptors.filter(overwrites));
    if (descriptor === undefined) return this.#open();
    const { offset, bytes } = this.#range();
    const data = this.#data(bytes);
    this.#model.write(offset, data);
    await this.#race(offset, () => this.#user.pwrite(descriptor.fd, data, offset), bytes);
  }

  async #append(): Promise<void> {
    const descriptor = this.#pick(this.#descriptors.filter(appends));
    if (descriptor === undefined) return this.#open();
    const { size } = this.#model;
    const data = this.#data(Math.min(this.#range().bytes, SHARED_FILE_BYTES_MAX - size));
    if (data.length === 0) return this.#truncate();
    await this.#checkSize();
    this.#model.write(size, data);
    await this.#race(Math.max(0, size - 1), () => this.#user.write(descriptor.fd, data), data.length);
  }

  async #checkSize(): Promise<void> {
    const { out } = await this.#call(this.#user.statx('', c.AT_EMPTY_PATH, this.#auditor));
    const { size } = decodeStat(out[0] as Buffer);
    if (size !== this.#model.size) throw new Irregularity(`the size is ${size}, not ${this.#model.size}`, false);
  }

  async #read(): Promise<void> {
    const fd = this.#pick(this.#descriptors.filter(reads))?.fd ?? this.#auditor;
    const { offset, bytes } = this.#range();
    this.#compare(offset, bytes, await this.#call(this.#user.pread(fd, bytes, offset)));
  }

  async #readAll(): Promise<void> {
    const bytes = SHARED_FILE_BYTES_MAX + 1;
    this.#compare(0, bytes, await this.#call(this.#user.pread(this.#auditor, bytes, 0)));
  }

  /** Returns the address of a mapping, which stays until its descriptor is closed. */
  async #map(descriptor: Descriptor): Promise<number> {
    if (descriptor.mapping !== undefined) return descriptor.mapping;
    const protection = writes(descriptor) ? c.PROT_READ | c.PROT_WRITE : c.PROT_READ;
    const { value } = await this.#call(this.#user.mmap(descriptor.fd, SHARED_FILE_BYTES_MAX, protection, c.MAP_SHARED));
    descriptor.mapping = value;
    return value;
  }

  async #writeMapped(): Promise<void> {
    const descriptor = this.#pick(this.#descriptors.filter(reads).filter(writes));
    if (descriptor === undefined) return this.#open();
    const { offset, bytes } = this.#rangeInFile();
    if (bytes === 0) return;
    const address = await this.#map(descriptor);
    const data = this.#data(bytes);
    this.#model.write(offset, data);
    await this.#call(this.#user.poke(address + offset, data.toString('latin1')));
  }

  async #readMapped(): Promise<void> {
    const descriptor = this.#pick(this.#descriptors.filter(reads));
    const { offset, bytes } = this.#rangeInFile();
    if (descriptor === undefined || bytes === 0) return;
    const address = await this.#map(descriptor);
    this.#compare(offset, bytes, await this.#call(this.#user.peek(address + offset, bytes)));
  }

  async #truncate(): Promise<void> {
    const descriptor = this.#pick([undefined, ...this.#descriptors.filter(writes)]);
    const size = this.#random.below(4) === 0 ? 0 : this.#range().offset;
    this.#model.resize(size);
    await this.#call(descriptor ? this.#user.ftruncate(descriptor.fd, size) : this.#user.truncate(this.#path, size));
  }

  async #punch(): Promise<void> {
    const descriptor = this.#pick(this.#descriptors.filter(overwrites));
    const { offset, bytes } = this.#rangeInFile();
    if (descriptor === undefined || bytes === 0) return;
    const mode = c.FALLOC_FL_KEEP_SIZE | (this.#pick([c.FALLOC_FL_PUNCH_HOLE, c.FALLOC_FL_ZERO_RANGE]) ?? 0);
    this.#model.write(offset, Buffer.alloc(bytes));
    await this.#race(offset, () => this.#user.fallocate(descriptor.fd, mode, offset, bytes), 0);
  }

  /** The model cannot tell which version a clone within the file copies after a failure. */
  async #clone(): Promise<void> {
    const descriptor = this.#pick(this.#descriptors.filter(overwrites));
    if (descriptor === undefined) return this.#open();
    const { offset } = this.#range();
    const isWithin = this.#target.mayRefuse !== true && this.#random.below(2) === 0;
    const source = isWithin ? this.#rangeInFile() : this.#range();
    const distance = isWithin ? Math.abs(source.offset - offset) : Infinity;
    const bytes = Math.min(source.bytes, distance, SHARED_FILE_BYTES_MAX - offset);
    if (bytes === 0) return;
    const content = isWithin ? this.#model.latest : this.#target.original.content;
    const from = isWithin ? this.#auditor : this.#originalFd;
    this.#model.write(offset, content.subarray(source.offset, source.offset + bytes));
    await this.#race(offset, () => this.#user.copyRange(from, source.offset, descriptor.fd, offset, bytes), bytes);
  }

  /** A program that copies the file takes what SEEK_DATA skips for zeros. */
  async #seek(): Promise<void> {
    const { offset } = this.#rangeInFile();
    const { error, value, call } = await this.#record(this.#user.lseek(this.#auditor, offset, c.SEEK_DATA));
    if (error !== undefined && error !== 'ENXIO') throw new Irregularity(`${call}: got ${error}`, true);
    const skipped = this.#model.latest.subarray(offset, error === undefined ? value : undefined);
    if (skipped.some((byte) => byte !== 0)) throw new Irregularity(`${call} skips data`, false);
  }

  async #sync(): Promise<void> {
    await this.#readAll();
    await this.#call(this.#user.fsync(this.#auditor));
    this.#model.settle();
  }

  /** Later reads come from the file system. */
  async #evict(): Promise<void> {
    await this.#call(this.#user.call('fadvise64', `i${this.#auditor}`, 'i0', 'i0', `i${c.POSIX_FADV_DONTNEED}`));
    await this.#readAll();
  }

  async #useObject(): Promise<void> {
    const { object } = this.#target;
    if (object === undefined) return;
    if (this.#random.below(2) === 0) {
      await this.#sync();
      this.#history.push('GET');
      if (!this.#model.latest.equals(await object.get())) throw new Error('S3 returns other content than was synced');
      return;
    }

    // The descriptors keep the file that the object replaces, and their writes must not reach the object.
    const content = this.#data(this.#range().offset);
    this.#history.push(`PUT of ${content.length} bytes`);
    await object.put(content);
    if (this.#descriptors.some(overwrites)) await this.#write();
    await this.#readAll();
    await this.#closeAll();
    this.#model.settle(content);
    await this.#openReaders();
    await this.#readAll();
  }

  /** Writes on, as a careless program does, and returns the last write if it succeeded and was synced. */
  async #writeCarelessly(): Promise<{ offset: number; data: Buffer } | undefined> {
    const descriptor = this.#pick(this.#descriptors.filter(overwrites));
    if (descriptor === undefined) return undefined;
    let synced: { offset: number; data: Buffer } | undefined;
    for (let left = WRITES_AFTER_FAILURE; left > 0 && synced === undefined; left--) {
      const { offset, bytes } = this.#range();
      const data = this.#data(bytes);
      this.#model.write(offset, data);
      const { value: written } = await this.#record(this.#user.pwrite(descriptor.fd, data, offset));
      const { error } = await this.#record(this.#user.fsync(descriptor.fd));
      if (written === bytes && error === undefined) synced = { offset, data };
    }
    return synced;
  }

  /** Checks what a failure has left, and continues from there. */
  async #recover(): Promise<void> {
    const synced = await this.#writeCarelessly();
    await this.#closeAll();

    const content = await this.#readClosedFile();
    const invented = this.#model.findInvented(0, content);
    if (invented !== undefined) throw new Error(`after a failure, ${invented}`);
    if (!this.#model.allowsSize(content.length)) throw new Error(`after a failure, the size is ${content.length}`);
    if (synced !== undefined) {
      const found = content.subarray(synced.offset, synced.offset + synced.data.length);
      if (!found.equals(synced.data)) throw new Error(`the synced write at ${synced.offset} is not in the file`);
    }
    this.#model.settle(content);
    await this.#openReaders();
  }

  /** Reads fail until the kernel has forgotten the size that a lost write gave the file. */
  async #readClosedFile(): Promise<Buffer> {
    let content: Buffer | undefined;
    await until('the closed file can be read', async () => {
      const { value: fd } = await this.#call(this.#user.open(this.#path, c.O_RDONLY));
      const { out } = await this.#record(this.#user.pread(fd, 2 * SHARED_FILE_BYTES_MAX, 0));
      const { value: size } = await this.#record(this.#user.lseek(fd, 0, c.SEEK_END));
      await this.#record(this.#user.close(fd));
      content = out[0];
      return content?.length === size;
    });
    return content as Buffer;
  }
}
