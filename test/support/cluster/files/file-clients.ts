/** The operations that a program on a mount and an S3 client make on the shared files of one bucket. */
import { constants } from 'node:fs';
import { join } from 'node:path';
import { GetObjectCommand, ListObjectsV2Command, PutObjectCommand, type S3Client } from '@aws-sdk/client-s3';
import type { Random } from '../../../../src/base/async/clock.js';
import { KiB } from '../../../../src/base/limits.js';
import { DIRECT_RANGE_BYTES_MIN } from '../../../../src/cluster/files/mount/direct-data.js';
import { ABSENT, PRESENT, recordOf, type FileHistory } from './file-history.js';
import { LINE_BYTES, LOCK_KINDS, type FileProcess, type Lines, type LockKind } from './file-process.js';

const { O_APPEND, O_CREAT, O_EXCL, O_RDONLY, O_RDWR, O_WRONLY } = constants;

/** The files that are overwritten in place, with their sizes. The last goes directly to the stores. */
const OVERWRITTEN: Readonly<Record<string, number>> = {
  small: LINE_BYTES,
  pages: 12 * KiB,
  large: DIRECT_RANGE_BYTES_MIN + 128 * KiB,
};
/** The files that a rename or a PUT replaces, and the sizes that they get. */
const REPLACED = ['replaced-1', 'replaced-2'];
const SIZES = [LINE_BYTES, LINE_BYTES, 8 * KiB, 160 * KiB, DIRECT_RANGE_BYTES_MIN];
const FILE_NAMES = ['file-1', 'file-2'];
const NAMES = [...FILE_NAMES, 'directory-1', 'directory-2'];
const LOG = 'log';
const OLD_SECONDS = 1000;
const REQUEST_MS = 60_000;

/** By name. */
export type Operations = Record<string, () => Promise<void>>;

let lastNumber = 0;
const newValue = (bytes: number): string => `v${++lastNumber}-${bytes}`;
export const codeOf = (error: unknown): string => (error as { code?: string }).code ?? String(error);

abstract class Client {
  constructor(
    readonly name: string,
    protected readonly history: FileHistory,
    protected readonly random: Random,
  ) {}

  protected pick<T>(items: readonly T[]): T {
    return items[this.random.below(items.length)] as T;
  }

  /** Records a change, which may still take effect if it fails. */
  protected async writing(file: string, value: string, change: () => Promise<unknown>): Promise<void> {
    const access = { client: this.name, value, startMs: performance.now(), endMs: Infinity };
    this.history.wrote(file, access);
    await change();
    access.endMs = performance.now();
  }

  protected saw(file: string, value: string, startMs: number): void {
    this.history.read(file, { client: this.name, value, startMs, endMs: performance.now() });
  }

  /** As on a local drive, a read that meets an overwrite may return parts of both contents. */
  protected async reading(file: string, read: () => Promise<Lines>): Promise<void> {
    const startMs = performance.now();
    const { bytes, values } = await read();
    for (const value of values) this.saw(file, value, startMs);
    const hasSize = values.length > 0 && values.every((value) => value.endsWith(`-${bytes}`));
    if (hasSize && (values.length === 1 || file in OVERWRITTEN)) return;
    this.history.fault(`${this.name} read ${bytes} bytes of ${file}: ${JSON.stringify(values).slice(0, 100)}`);
  }
}

export class MountClient extends Client {
  /** The descriptors that stay open, by file. */
  readonly #kept = new Map<string, number>();

  constructor(
    name: string,
    history: FileHistory,
    random: Random,
    private readonly process: FileProcess,
    private readonly folder: string,
  ) {
    super(name, history, random);
  }

  readonly fileOperations: Operations = {
    overwrite: () => this.#overwrite(this.pick(Object.keys(OVERWRITTEN))),
    'read an open file': async () => {
      for (const file of Object.keys(OVERWRITTEN)) await this.#readKept(file);
    },
    replace: () => this.#replace(this.pick(REPLACED)),
    'open and read': () => this.#read(this.pick([...REPLACED, ...REPLACED, 'small'])),
    append: () => this.#append(),
    'read the log': () => this.#readLog(),
    create: () => this.#create(this.pick(NAMES)),
    remove: () => this.#remove(this.pick(NAMES)),
    list: () => this.#list(),
    stat: () => this.#stat(this.pick(NAMES)),
  };

  readonly lockOperations: Operations = {
    flock: () => this.#count('flock'),
    fcntl: () => this.#count('fcntl'),
  };

  /** Gives all files their first content. */
  async prepare(): Promise<void> {
    const { process } = this;
    await process.call('mkdir', this.#at('names'));
    for (const name of NAMES) await this.writing(name, ABSENT, () => Promise.resolve());
    for (const file of [...Object.keys(OVERWRITTEN), LOG, ...LOCK_KINDS, 'flock-count']) {
      await process.withFile(this.#at(file), O_WRONLY | O_CREAT, () => Promise.resolve());
    }
    for (const file of Object.keys(OVERWRITTEN)) await this.#overwrite(file);
    for (const file of REPLACED) await this.#replace(file);
  }

  /** Reads everything once more, so that a lost change shows. */
  async readAll(): Promise<void> {
    for (const file of Object.keys(OVERWRITTEN)) await this.#readKept(file);
    for (const file of REPLACED) await this.#read(file);
    for (const kind of LOCK_KINDS) await this.#count(kind);
    await this.#readLog();
    await this.#list();
  }

  async closeAll(): Promise<void> {
    this.#kept.clear();
    await this.process.call('closeAll');
  }

  #at(...names: string[]): string {
    return join(this.folder, ...names);
  }

  async #keep(file: string): Promise<number> {
    const fd = this.#kept.get(file) ?? (await this.process.call('open', this.#at(file), O_RDWR));
    this.#kept.set(file, fd);
    return fd;
  }

  /** With the mtime put back, no attribute but the ctime shows the change. */
  async #overwrite(file: string): Promise<void> {
    const { process } = this;
    const bytes = OVERWRITTEN[file] ?? 0;
    const value = newValue(bytes);
    const write = async (fd: number): Promise<void> => {
      await process.call('fill', fd, value, bytes);
      if (this.pick([true, true, false])) await process.call('setTimes', fd, OLD_SECONDS);
    };
    if (this.pick([true, false])) {
      return this.writing(file, value, () => process.withFile(this.#at(file), O_WRONLY, write));
    }
    const fd = await this.#keep(file);
    await this.writing(file, value, () => write(fd).then(() => process.call('fsync', fd)));
  }

  async #readKept(file: string): Promise<void> {
    const fd = await this.#keep(file);
    await this.reading(file, () => this.process.call('lines', fd));
  }

  #read(file: string): Promise<void> {
    const { process } = this;
    return this.reading(file, () => process.withFile(this.#at(file), O_RDONLY, (fd) => process.call('lines', fd)));
  }

  async #replace(file: string): Promise<void> {
    const { process } = this;
    const bytes = this.pick(SIZES);
    const value = newValue(bytes);
    await process.withFile(this.#at(value), O_WRONLY | O_CREAT | O_EXCL, (fd) =>
      process.call('fill', fd, value, bytes),
    );
    await this.writing(file, value, () => process.call('rename', this.#at(value), this.#at(file)));
  }

  async #append(): Promise<void> {
    const { process } = this;
    const records = Array.from({ length: 1 + this.random.below(3) }, () => {
      lastNumber++;
      return recordOf(lastNumber);
    });
    await process.withFile(this.#at(LOG), O_WRONLY | O_APPEND, async (fd) => {
      for (const record of records) await process.call('append', fd, `${record}\n`);
    });
    for (const record of records) this.history.appended(record, performance.now());
  }

  async #readLog(): Promise<void> {
    const fd = await this.#keep(LOG);
    const startMs = performance.now();
    this.history.readLog(this.name, startMs, await this.process.call('read', fd));
  }

  #create(name: string): Promise<void> {
    const { process } = this;
    const path = this.#at('names', name);
    const create = (): Promise<unknown> =>
      FILE_NAMES.includes(name)
        ? process.withFile(path, O_WRONLY | O_CREAT | O_EXCL, () => Promise.resolve())
        : process.call('mkdir', path);
    return this.#changeName(name, PRESENT, 'EEXIST', create);
  }

  #remove(name: string): Promise<void> {
    const call = FILE_NAMES.includes(name) ? 'unlink' : 'rmdir';
    return this.#changeName(name, ABSENT, 'ENOENT', () => this.process.call(call, this.#at('names', name)));
  }

  /** @param refusal the error which says that the name has the value already */
  async #changeName(name: string, value: string, refusal: string, change: () => Promise<unknown>): Promise<void> {
    // Others may see the change, and the history may be checked, before it returns.
    const access = { client: this.name, value, startMs: performance.now(), endMs: Infinity };
    this.history.wrote(name, access);
    try {
      await change();
      access.endMs = performance.now();
    } catch (error) {
      if (codeOf(error) !== refusal) throw error;
      this.history.withdraw(name, access);
      this.saw(name, value, access.startMs);
    }
  }

  async #list(): Promise<void> {
    const startMs = performance.now();
    const listed = await this.process.call('list', this.#at('names'));
    for (const name of NAMES) this.saw(name, listed.includes(name) ? PRESENT : ABSENT, startMs);
  }

  async #stat(name: string): Promise<void> {
    const startMs = performance.now();
    try {
      await this.process.call('size', this.#at('names', name));
      this.saw(name, PRESENT, startMs);
    } catch (error) {
      if (codeOf(error) !== 'ENOENT') throw error;
      this.saw(name, ABSENT, startMs);
    }
  }

  /** Adds one to a count under a lock. Only the unlock saves it, and that of `flock` is in another file. */
  async #count(kind: LockKind): Promise<void> {
    const { process } = this;
    const lock = await this.#keep(kind);
    const counter = kind === 'flock' ? await this.#keep('flock-count') : lock;
    await process.call('lock', lock, kind);
    const startMs = performance.now();
    const count = Number(await process.call('read', counter));
    const holding = { client: this.name, count, startMs, endMs: Infinity };
    this.history.held(kind, holding);
    await process.call('write', counter, String(count + 1).padStart(10));
    const endMs = performance.now();
    await process.call('unlock', lock, kind);
    // An unlock cannot report that the lock and the write were lost.
    await process.call('fsync', counter);
    holding.endMs = endMs;
  }
}

export class ObjectClient extends Client {
  constructor(
    history: FileHistory,
    random: Random,
    private readonly clients: readonly S3Client[],
    private readonly bucket: string,
  ) {
    super('S3', history, random);
  }

  readonly operations: Operations = {
    PUT: () => this.#put(this.pick(REPLACED)),
    GET: () => this.#read(this.pick([...REPLACED, ...Object.keys(OVERWRITTEN)])),
    'GET the log': async () => this.history.readLog(this.name, performance.now(), await this.#get(LOG)),
    LIST: () => this.#list(),
  };

  get #options(): { abortSignal: AbortSignal } {
    return { abortSignal: AbortSignal.timeout(REQUEST_MS) };
  }

  #put(Key: string): Promise<void> {
    const bytes = this.pick(SIZES);
    const value = newValue(bytes);
    const Body = Buffer.alloc(bytes, `${value.padEnd(LINE_BYTES - 1)}\n`);
    const command = new PutObjectCommand({ Bucket: this.bucket, Key, Body });
    return this.writing(Key, value, () => this.pick(this.clients).send(command, this.#options));
  }

  async #get(Key: string): Promise<string> {
    const { Body } = await this.pick(this.clients).send(
      new GetObjectCommand({ Bucket: this.bucket, Key }),
      this.#options,
    );
    return (await Body?.transformToString()) ?? '';
  }

  #read(key: string): Promise<void> {
    return this.reading(key, async () => {
      const text = await this.#get(key);
      const lines = new Set(text.split('\n').slice(0, -1));
      return { bytes: text.length, values: [...lines].map((line) => line.trim()) };
    });
  }

  async #list(): Promise<void> {
    const startMs = performance.now();
    const command = new ListObjectsV2Command({ Bucket: this.bucket, Prefix: 'names/' });
    const { Contents = [] } = await this.pick(this.clients).send(command, this.#options);
    const keys = Contents.map(({ Key }) => Key);
    for (const name of FILE_NAMES) this.saw(name, keys.includes(`names/${name}`) ? PRESENT : ABSENT, startMs);
  }
}
