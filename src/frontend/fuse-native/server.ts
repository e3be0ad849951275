/**
 * Answers each of libfuse's calls exactly once, whatever its operation does. An unexpected exception is answered with
 * EIO and logged. The kernel bounds the calls in flight: one per waiting thread, plus a dozen in the background.
 * libfuse has a thread for each.
 *
 *   serving --stop()--> refusing --nothing in flight, handles released--> drained
 */
import { failureLog, type FailureLog } from '../fuse/session/failure-log.js';
import { ConditionVariable } from '../../base/async/waiting.js';
import type { Clock } from '../../base/async/clock.js';
import type { Traffic } from '../../base/data/traffic.js';
import { crashOnBug, errnoNumber, OperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { classifyFailure } from '../fuse/wire/errors.js';
import { RequestMeters } from '../fuse/session/meters.js';
import { Opcode } from '../fuse/wire/protocol.js';
import type { OperationStats } from '../api/mount.js';
import { FileOperations, XattrOperations } from './file-operations.js';
import {
  OPERATION_NUMBERS,
  OPERATIONS,
  type FuseNativeHandler,
  type Library,
  type FuseNativeOperation,
} from './library.js';
import { AttributeOperations, NameOperations, type FuseNativeContext } from './operations.js';
import { joinLength, statfsNumbers, statNumbers, wide } from './values.js';

/** The kernel's request behind each operation. */
const OPCODES: Readonly<Record<FuseNativeOperation, number>> = {
  init: Opcode.INIT,
  statfs: Opcode.STATFS,
  fgetattr: Opcode.GETATTR,
  getattr: Opcode.GETATTR,
  flush: Opcode.FLUSH,
  fsync: Opcode.FSYNC,
  fsyncdir: Opcode.FSYNCDIR,
  readdir: Opcode.READDIR,
  truncate: Opcode.SETATTR,
  ftruncate: Opcode.SETATTR,
  utimens: Opcode.SETATTR,
  readlink: Opcode.READLINK,
  chown: Opcode.SETATTR,
  chmod: Opcode.SETATTR,
  mknod: Opcode.MKNOD,
  setxattr: Opcode.SETXATTR,
  getxattr: Opcode.GETXATTR,
  listxattr: Opcode.LISTXATTR,
  removexattr: Opcode.REMOVEXATTR,
  open: Opcode.OPEN,
  read: Opcode.READ,
  write: Opcode.WRITE,
  release: Opcode.RELEASE,
  create: Opcode.CREATE,
  unlink: Opcode.UNLINK,
  rename: Opcode.RENAME,
  link: Opcode.LINK,
  symlink: Opcode.SYMLINK,
  mkdir: Opcode.MKDIR,
  rmdir: Opcode.RMDIR,
};

const ENOTCONN = errnoNumber('ENOTCONN');
const ATIME_AT = 104;
const MTIME_AT = 112;

/** The arguments of a signal function after the record: the result, then any values. */
type Values = readonly [result: number, ...values: unknown[]];

/** One call: its work, its reply, and the values that accompany an errno. */
interface Call<T> {
  readonly work: () => Promise<T>;
  readonly answer: (value: T) => Values;
  readonly failure?: readonly unknown[];
}

const done = (): Values => [0];

export class Server {
  readonly #connected = Promise.withResolvers<void>();
  /** Resolves once the kernel has connected. */
  readonly connected = this.#connected.promise;
  readonly #library: Library;
  readonly #context: FuseNativeContext;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #meters = new RequestMeters();
  readonly #drained = new ConditionVariable();
  #stopped = false;
  #requests = 0;
  #underWay = 0;
  #failures = 0;
  readonly #report: FailureLog;

  constructor(library: Library, context: FuseNativeContext, clock: Clock, log: Log) {
    this.#library = library;
    this.#context = context;
    this.#clock = clock;
    this.#log = log;
    this.#report = failureLog(clock, log);
  }

  /** The arguments for `fuse_native_mount`: the handlers by operation number, and which of them exist. */
  get handlers(): { handlers: readonly FuseNativeHandler[]; implemented: Uint32Array } {
    const table = this.#table();
    const handlers = new Array<FuseNativeHandler>(OPERATION_NUMBERS).fill(() => undefined);
    const implemented = new Uint32Array(OPERATION_NUMBERS);
    for (const operation of OPERATIONS) {
      const number = this.#library[`op_${operation}`];
      handlers[number] = table[operation];
      implemented[number] = 1;
    }
    return { handlers, implemented };
  }

  get counts(): { requests: number; underWay: number; failures: number } {
    return { requests: this.#requests, underWay: this.#underWay, failures: this.#failures };
  }

  operations(): OperationStats[] {
    return this.#meters.stats();
  }

  traffic(): Traffic {
    return this.#meters.traffic();
  }

  /** Arguments are as fuse-native.c passes them, answers as its signals take them. */
  #table(): Record<FuseNativeOperation, FuseNativeHandler> {
    const files = new FileOperations(this.#context);
    const xattrs = new XattrOperations(this.#context);
    return {
      ...this.#attributeTable(),
      ...this.#nameTable(),
      init: (record) => {
        this.#connected.resolve();
        this.#signal('init', record, [0]);
      },
      fgetattr: (record, _, _path: string, file: number) =>
        this.#serve('fgetattr', record, {
          work: () => files.fgetattr(file),
          answer: (stat) => [0, stat],
          failure: [statNumbers()],
        }),
      ftruncate: (record, _, _path: string, file: number, low: number, high: number) =>
        this.#serve('ftruncate', record, {
          work: async () => files.ftruncate(file, joinLength(low, high)),
          answer: done,
        }),
      open: (record, _, path: string, flags: number) =>
        this.#serve('open', record, { work: () => files.open(path, flags), answer: (file) => [0, file], failure: [0] }),
      create: (record, _, path: string, mode: number) =>
        this.#serve('create', record, {
          work: () => files.create(path, mode),
          answer: (file) => [0, file],
          failure: [0],
        }),
      read: (record, _, _path: string, file: number, room: Buffer, _bytes: number, low: number, high: number) => {
        const { buffer } = room;
        const work = (): Promise<number> => files.read(file, room, wide(low, high));
        this.#serve('read', record, {
          work,
          answer: (bytes) => [this.#count('readBytes', bytes), bytes, buffer],
          failure: [0, buffer],
        });
      },
      write: (record, _, _path: string, file: number, data: Buffer, _bytes: number, low: number, high: number) => {
        const { buffer } = data;
        const work = (): Promise<number> => files.write(file, data, wide(low, high));
        this.#serve('write', record, {
          work,
          answer: (bytes) => [this.#count('writtenBytes', bytes), bytes, buffer],
          failure: [0, buffer],
        });
      },
      flush: (record, _, _path: string, file: number) =>
        this.#serve('flush', record, { work: () => files.flush(file), answer: done }),
      fsync: (record, _, _path: string, dataOnly: number, file: number) =>
        this.#serve('fsync', record, { work: () => files.fsync(file, dataOnly !== 0), answer: done }),
      release: (record, _, _path: string, file: number) =>
        this.#serve('release', record, { work: () => files.release(file), answer: done }),
      setxattr: (record, _, path: string, name: string, value: Buffer, _position: number, flags: number) => {
        const { buffer } = value;
        const work = (): Promise<void> => xattrs.setxattr(path, name, value, flags);
        this.#serve('setxattr', record, { work, answer: () => [0, buffer], failure: [buffer] });
      },
      getxattr: (record, _, path: string, name: string, room: Buffer) => {
        const { buffer } = room;
        const work = (): Promise<number> => xattrs.getxattr(path, name, room);
        this.#serve('getxattr', record, { work, answer: (bytes) => [bytes, buffer], failure: [buffer] });
      },
      listxattr: (record, _, path: string, room: Buffer) => {
        const { buffer } = room;
        this.#serve('listxattr', record, {
          work: () => xattrs.listxattr(path, room),
          answer: (bytes) => [bytes, buffer],
          failure: [buffer],
        });
      },
      removexattr: (record, _, path: string, name: string) =>
        this.#serve('removexattr', record, { work: () => xattrs.removexattr(path, name), answer: done }),
    };
  }

  #attributeTable(): Pick<
    Record<FuseNativeOperation, FuseNativeHandler>,
    'statfs' | 'getattr' | 'truncate' | 'utimens' | 'readlink' | 'chown' | 'chmod'
  > {
    const attributes = new AttributeOperations(this.#context);
    return {
      statfs: (record, _, path: string) =>
        this.#serve('statfs', record, {
          work: () => attributes.statfs(path),
          answer: (numbers) => [0, numbers],
          failure: [statfsNumbers()],
        }),
      getattr: (record, _, path: string) =>
        this.#serve('getattr', record, {
          work: () => attributes.getattr(path),
          answer: (stat) => [0, stat],
          failure: [statNumbers()],
        }),
      truncate: (record, _, path: string, low: number, high: number) =>
        this.#serve('truncate', record, {
          work: async () => attributes.truncate(path, joinLength(low, high)),
          answer: done,
        }),
      utimens: (record, _, path: string, low: number, high: number) => {
        const atimeMs = BigInt.asIntN(64, (BigInt(high) << 32n) | BigInt(low));
        const work = async (): Promise<void> => attributes.utimens(path, atimeMs, modifiedMs(record, atimeMs));
        this.#serve('utimens', record, { work, answer: done });
      },
      readlink: (record, _, path: string) =>
        this.#serve('readlink', record, {
          work: () => attributes.readlink(path),
          answer: (target) => [0, target],
          failure: [''],
        }),
      chown: (record, _, path: string, uid: number, gid: number) =>
        this.#serve('chown', record, { work: () => attributes.chown(path, uid, gid), answer: done }),
      chmod: (record, _, path: string, mode: number) =>
        this.#serve('chmod', record, { work: () => attributes.chmod(path, mode), answer: done }),
    };
  }

  #nameTable(): Pick<
    Record<FuseNativeOperation, FuseNativeHandler>,
    'readdir' | 'fsyncdir' | 'mknod' | 'unlink' | 'rename' | 'link' | 'symlink' | 'mkdir' | 'rmdir'
  > {
    const names = new NameOperations(this.#context);
    const serve = (operation: FuseNativeOperation, record: Buffer, work: () => Promise<void>): void => {
      this.#serve(operation, record, { work, answer: done });
    };
    return {
      readdir: (record, _, path: string) =>
        this.#serve('readdir', record, {
          work: () => names.readdir(path),
          answer: ([list, numbers]) => [0, list, numbers],
          failure: [[], []],
        }),
      fsyncdir: (record, _, path: string) => serve('fsyncdir', record, () => names.fsyncdir(path)),
      mknod: (record, _, path: string, mode: number, rdev: number) =>
        serve('mknod', record, () => names.mknod(path, mode, rdev)),
      unlink: (record, _, path: string) => serve('unlink', record, () => names.unlink(path)),
      rename: (record, _, from: string, to: string) => serve('rename', record, () => names.rename(from, to)),
      link: (record, _, from: string, to: string) => serve('link', record, () => names.link(from, to)),
      symlink: (record, _, target: string, path: string) => serve('symlink', record, () => names.symlink(target, path)),
      mkdir: (record, _, path: string, mode: number) => serve('mkdir', record, () => names.mkdir(path, mode)),
      rmdir: (record, _, path: string) => serve('rmdir', record, () => names.rmdir(path)),
    };
  }

  #signal(operation: FuseNativeOperation, record: Buffer, values: Values): void {
    this.#library[`fuse_native_signal_${operation}`](record, ...values);
  }

  #serve<T>(operation: FuseNativeOperation, record: Buffer, call: Call<T>): void {
    this.#requests++;
    if (this.#stopped) {
      // Reply only after this call has returned to native code, like any other reply.
      process.nextTick(() => {
        this.#signal(operation, record, [-ENOTCONN, ...(call.failure ?? [])]);
      });
      return;
    }
    void this.#run(operation, record, call);
  }

  async #run<T>(
    operation: FuseNativeOperation,
    record: Buffer,
    { work, answer, failure: rest = [] }: Call<T>,
  ): Promise<void> {
    this.#underWay++;
    const startMs = this.#clock.monotonicMs();
    let failed = false;
    try {
      const values = answer(await work());
      this.#signal(operation, record, values);
    } catch (thrown) {
      const failure = classifyFailure(thrown);
      failed = !failure.expected;
      this.#signal(operation, record, [-failure.errno, ...rest]);
      if (failed) this.#report(operation, thrown, { errno: failure.errno });
      // A bug ends the process, but the caller gets its answer first.
      if (failure.fatal) {
        process.nextTick(() => {
          throw thrown;
        });
      }
    } finally {
      if (failed) this.#failures++;
      this.#meters.done(OPCODES[operation], this.#clock.monotonicMs() - startMs, failed);
      this.#underWay--;
      if (this.#underWay === 0) this.#drained.notify();
    }
  }

  #count(counter: 'readBytes' | 'writtenBytes', bytes: number): number {
    this.#meters[counter] += bytes;
    return bytes;
  }

  /** From now on every call is answered ENOTCONN. */
  stop(): void {
    this.#stopped = true;
  }

  /**
   * Call this when the connection has ended. It waits for the calls in flight and releases the handles that the kernel
   * left open. Afterwards the server makes no more calls to the namespace.
   */
  async drain(): Promise<void> {
    this.stop();
    if (this.#underWay > 0) await this.#drained.wait();
    const { namespace, files } = this.#context;
    for (const { ino, handle } of files.takeAll()) {
      try {
        await namespace.release(ino, handle);
      } catch (thrown) {
        crashOnBug(thrown);
        this.#log('warn', 'could not release an open file after the mount ended', { reason: String(thrown) });
      }
    }
  }
}

/**
 * Returns the mtime of a call of utimens, in milliseconds since 1970. fuse-native 2.2.6 passes the access time twice.
 * The right value follows it in the call's record, a fuse_thread_locals_t. The offsets assume 64-bit pointers.
 * @throws OperatingError EIO if the record does not have the expected layout
 */
export function modifiedMs(record: Buffer, atimeMs: bigint): bigint {
  if (record.length < MTIME_AT + 8 || record.readBigInt64LE(ATIME_AT) !== atimeMs) {
    throw new OperatingError(
      'EIO',
      'cannot set file times: the installed fuse-native does not have the memory layout of version 2.2.6',
    );
  }
  return record.readBigInt64LE(MTIME_AT);
}
