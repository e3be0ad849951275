/**
 * Loads and declares the native module of the optional package fuse-native, version 2.2.6. We bypass the package's
 * JavaScript for three reasons. It does not pass the length of extended attributes, so libfuse replies with unrelated
 * memory. It gives `fgetattr` no handle. And it times every call out after 15 seconds, so a late read writes to freed
 * memory.
 *
 * libfuse's threads hand each call to the event loop and wait. A call arrives as (record, operation number,
 * arguments…). It must be answered exactly once, by calling the operation's signal function with the same record. Its
 * buffers then belong to libfuse again.
 */
import { createRequire } from 'node:module';
import { dirname } from 'node:path';
import { OperatingError } from '../../base/errors.js';
import { launchers } from '../../base/packaged-layout.js';

/** Operations of libfuse 2 that the package passes on, and that we serve. */
export const OPERATIONS = [
  'init',
  'statfs',
  'fgetattr',
  'getattr',
  'flush',
  'fsync',
  'fsyncdir',
  'readdir',
  'truncate',
  'ftruncate',
  'utimens',
  'readlink',
  'chown',
  'chmod',
  'mknod',
  'setxattr',
  'getxattr',
  'listxattr',
  'removexattr',
  'open',
  'read',
  'write',
  'release',
  'create',
  'unlink',
  'rename',
  'link',
  'symlink',
  'mkdir',
  'rmdir',
] as const;
export type FuseNativeOperation = (typeof OPERATIONS)[number];

/**
 * The callback that the native module calls for one operation. `record` is the package's state for this call. The
 * remaining arguments depend on the operation.
 */
export type FuseNativeHandler = (record: Buffer, operation: number, ...args: never[]) => void;

/** The exports of the native module, as defined in fuse-native.c. */
export type Library = {
  /** The size of the module's state for one mount. */
  readonly sizeof_fuse_thread_t: number;
  /**
   * Mounts, starts libfuse's threads and returns. `handlers` is indexed by operation number, and `implemented` has a 1
   * for each handler. `context` becomes the handlers' `this`. The module calls `allocate` to get memory for records.
   */
  fuse_native_mount(
    mountpoint: string,
    options: string,
    thread: Buffer,
    context: object,
    allocate: (bytes: number) => Buffer,
    handlers: readonly FuseNativeHandler[],
    implemented: Uint32Array,
  ): void;
  /** Call this after a mount has ended, so that it no longer keeps the process alive. It does not unmount. */
  fuse_native_unmount(mountpoint: string, thread: Buffer): void;
} & Readonly<Record<`op_${FuseNativeOperation}`, number>> &
  Readonly<
    Record<`fuse_native_signal_${FuseNativeOperation}`, (record: Buffer, result: number, ...values: unknown[]) => void>
  >;

/** The size of the native module's table of operations. */
export const OPERATION_NUMBERS = 35;

const HINT =
  'Install it with "npm install fuse-native@2.2.6" and, on Debian, "apt-get install libfuse2"; or mount without --binding, which needs neither.';
const PACKAGED_HINT = 'Only an installation by npm has it. Mount without --binding.';

/**
 * Loads the native module of fuse-native.
 * @throws OperatingError ENOSYS if the package or libfuse 2 is not installed
 */
export function loadLibrary(): Library {
  const require = createRequire(import.meta.url);
  try {
    const package_ = require.resolve('fuse-native/package.json');
    const load = createRequire(package_)('node-gyp-build') as (folder: string) => Library;
    return load(dirname(package_));
    // eslint-disable-next-line local/keep-bugs -- Any error from loading an optional package means that it is not installed properly.
  } catch (thrown) {
    const reason = thrown instanceof Error ? (thrown.message.split('\n')[0] ?? '') : String(thrown);
    throw new OperatingError('ENOSYS', `the fuse-native binding cannot be loaded: ${reason}`, {
      hint: launchers === undefined ? HINT : PACKAGED_HINT,
      cause: thrown,
    });
  }
}
