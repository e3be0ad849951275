/**
 * Decides whether a mount gets a block device, which makes the kernel wait for the daemon in sync(2), syncfs(2) and
 * umount(2). native/fuse/block-mount.h describes the device.
 */
import { open, readlink, type FileHandle } from 'node:fs/promises';
import { release } from 'node:os';
import { basename } from 'node:path';
import { asOperatingError } from '../../base/errors.js';
import { ignoreAbsent, ignoreOptionalStep } from '../../base/expected-errors.js';
import type { Log } from '../../base/log.js';
import { fuseMount, type FuseMountRequest, type NewFuseMount } from '../../base/native/native-fuse.js';
import type { MountEntry } from './mount-table.js';
import { sendsSyncfs } from './wire/kernel-features.js';

/** The kernel gives its first PID namespace a fixed number (PROC_PID_INIT_INO). */
const FIRST_PID_NAMESPACE = 'pid:[4026531836]';

let mountNamespace: Promise<FileHandle | undefined> | undefined;

/** A process must call this before it holds the connection of such a mount (native/fuse/mount-namespace.h). */
export async function holdMountNamespace(): Promise<void> {
  mountNamespace ??= open('/proc/self/ns/mnt').catch(ignoreOptionalStep);
  await mountNamespace;
}

/** The service manager of a container keeps the connection too, and may be killed without holding its namespace. */
async function isInContainer(): Promise<boolean> {
  // A kernel without PID namespaces lacks the link.
  const pidNamespace = await readlink('/proc/self/ns/pid').catch(ignoreAbsent);
  return pidNamespace !== undefined && pidNamespace !== FIRST_PID_NAMESPACE;
}

/** Mounts on a block device. Resolves with undefined if the mount has to do without one. */
export async function mountOnBlockDevice(request: FuseMountRequest, log?: Log): Promise<NewFuseMount | undefined> {
  if (request.readOnly) return undefined;
  const doWithout = (reason: string): undefined => {
    log?.('info', `sync and umount do not wait for this mount, because ${reason}`);
    return undefined;
  };
  if (request.byHelper) return doWithout('only root can give it a loop device');
  if (await isInContainer()) return doWithout('it is in a container');
  await holdMountNamespace();
  const device = sendsSyncfs(release()) ? 'new' : 'relayed';
  return fuseMount({ ...request, device }).catch((error: unknown) =>
    doWithout(`it cannot be made on a loop device (${asOperatingError(error).code})`),
  );
}

/** Returns the path of a mount's block device. */
export async function blockDevicePath({ device }: MountEntry): Promise<string> {
  const folder = await readlink(`/sys/dev/block/${device}`);
  return `/dev/${basename(folder)}`;
}
