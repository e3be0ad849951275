/**
 * Passes the master key of an encrypted pool to the next process in an anonymous file (memfd_create(2)), which has no
 * name and ends with its last descriptor. The environment holds only the descriptor's number.
 *
 * The keeper or systemd keeps one such file for the daemon that follows a crash. A daemon closes its own as soon as it
 * has read it, so that no child inherits it, and creates a new one for a restart.
 */
import { Buffer } from 'node:buffer';
import { closeSync, readSync, writeSync } from 'node:fs';
import { KEY_BYTES, PoolKeys } from '../../base/crypto/pool-keys.js';
import { asOperatingError, errnoName, OperatingError } from '../../base/errors.js';
import { nativeIo } from '../../base/native/native-io.js';

/** The environment variable with the descriptor's number. native/fuse/keeper.cc knows it too. */
export const KEY_DESCRIPTOR = 'OSTRAKA_KEY_FD';
/** The file's name in systemd's descriptor store. */
export const KEY_NAME = 'ostraka-key';

/** Returns the descriptor of a new anonymous file with the master key. It is closed on execve(2). */
export function createKeyDescriptor(keys: PoolKeys): number {
  const descriptor = nativeIo().createMemoryFile(KEY_NAME);
  if (descriptor < 0) {
    throw new OperatingError(errnoName(-descriptor), 'the key cannot be passed to the daemon: memfd_create failed');
  }
  try {
    writeSync(descriptor, keys.exportMaster());
    return descriptor;
  } catch (thrown) {
    closeSync(descriptor);
    throw asOperatingError(thrown);
  }
}

/**
 * Reads the master key from an inherited descriptor, and closes that. The caller must verify the key against the disks.
 */
export function takeKeyDescriptor(descriptor: number): PoolKeys {
  nativeIo().forbidCoreDumps();
  const bytes = Buffer.alloc(KEY_BYTES + 1);
  try {
    // The offset is shared with the keeper and with earlier daemons.
    const length = readSync(descriptor, bytes, 0, bytes.length, 0);
    closeSync(descriptor);
    if (length === KEY_BYTES) return new PoolKeys(bytes.subarray(0, KEY_BYTES));
  } catch (thrown) {
    throw new OperatingError('EACCES', `the inherited key cannot be read: ${asOperatingError(thrown).message}`);
  }
  throw new OperatingError('EACCES', 'the inherited descriptor holds no key');
}

/** Returns the keys that the previous process passed to this daemon, and removes their variable from `env`. */
export function inheritedKeys(env: NodeJS.ProcessEnv): PoolKeys | undefined {
  const text = env[KEY_DESCRIPTOR];
  Reflect.deleteProperty(env, KEY_DESCRIPTOR);
  return text === undefined || !/^\d{1,9}$/.test(text) ? undefined : takeKeyDescriptor(Number(text));
}
