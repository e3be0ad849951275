/**
 * Checks the addresses of destinations, and connects to them. The code of each kind is loaded when it is first used.
 */
import { autoClose } from '../../../base/auto-close.js';
import { asOperatingError, crashOnBug, refuse } from '../../../base/errors.js';
import { isDirectoryAddress, isRelativePath, normaliseDirectory } from '../../../data/disk/object/directory-address.js';
import { normaliseStoreAddress, storesOverlap } from '../../../data/disk/s3/address.js';
import { RetrySeries } from '../transfer/retries.js';
import { formatSshAddress, isSshAddress, parseSshAddress } from '../ssh/address.js';
import type { DestinationAccess } from '../common/definitions.js';
import type { BackupWork } from '../common/backup-context.js';
import type { BackupDestination, DestinationOptions } from './destination.js';

/** The other machine answers ECANCELED while its daemon restarts. */
const BROKEN_LINK: readonly string[] = ['ECONNRESET', 'EHOSTUNREACH', 'ETIMEDOUT', 'EPIPE', 'ECANCELED'];
/** A session that has lasted this long ends an outage. One outage takes about 45 sessions. */
const RECOVERED_MS = 300_000;
const SESSIONS_MAX = 500;

/** Returns the normal form of an address. @throws OperatingError EINVAL */
export function normaliseDestination(text: string): string {
  if (isSshAddress(text)) return formatSshAddress(parseSshAddress(text));
  if (/^s3:\/\//i.test(text)) return normaliseStoreAddress(text);
  if (isDirectoryAddress(text) || isRelativePath(text)) return normaliseDirectory(text);
  return refuse(
    'EINVAL',
    'the address must begin with ssh:// or s3://, or be the path of a directory',
    "Write /DIR, ./DIR, ssh://HOST/POOL/DIR, or 's3://BUCKET/PREFIX?endpoint=URL' in quotes.",
  );
}

/**
 * Whether a text is the address of a destination. A relative path is not, because a daemon cannot know what it starts
 * from.
 */
export function isValidDestination(text: string): boolean {
  try {
    return !isRelativePath(text) && normaliseDestination(text) !== '';
  } catch (thrown) {
    crashOnBug(thrown);
    return false;
  }
}

/** Whether two addresses in normal form are the same place, or one lies inside the other. */
export function destinationsOverlap(a: string, b: string): boolean {
  if (a.startsWith('s3://') && b.startsWith('s3://')) return storesOverlap(a, b);
  return `${a}/`.startsWith(`${b}/`) || `${b}/`.startsWith(`${a}/`);
}

/** Refuses a destination whose key and credentials the pool can no longer decrypt. @throws OperatingError ENOKEY */
export function refuseSealed(access: DestinationAccess): void {
  if (access.sealed !== undefined) {
    refuse(
      'ENOKEY',
      'the pool has lost the key and the credentials of this backup',
      'Give them again with "ostraka backup add --replace".',
    );
  }
}

/**
 * Opens a destination, calls `use` with it, and closes it. If an ssh session breaks during a transfer, `use` is called
 * again with a new one. A repository repeats its single requests instead.
 */
export function withDestination<T>(
  access: DestinationAccess,
  options: DestinationOptions,
  use: (destination: BackupDestination) => Promise<T>,
): Promise<T> {
  const attempt = (): Promise<T> => connected(access, options, use);
  return isSshAddress(access.address) ? reconnecting(options, attempt) : attempt();
}

/**
 * Repeats work that resumes by itself. A failure before the work has begun is more likely a wrong address than an
 * outage.
 */
export async function reconnecting<T>({ clock, gauge, signal }: BackupWork, attempt: () => Promise<T>): Promise<T> {
  let retries: RetrySeries | undefined;
  for (let attempts = 1; ; attempts++) {
    const startMs = clock.monotonicMs();
    try {
      return await attempt();
    } catch (thrown) {
      const error = asOperatingError(thrown);
      const hasBegun = gauge.report().step !== 'connecting';
      if (hasBegun && (retries === undefined || clock.monotonicMs() - startMs > RECOVERED_MS)) {
        retries = new RetrySeries({ clock, signal, onRetry: gauge.onRetry });
      }
      // The other machine holds the directory for the broken session until it notices the silence.
      const mayPass = BROKEN_LINK.includes(error.code) || (error.code === 'EBUSY' && attempts > 1);
      if (retries === undefined || signal.aborted || attempts >= SESSIONS_MAX || !mayPass) throw error;
      gauge.begin('connecting');
      await retries.after(error);
    }
  }
}

/** Connects to a repository or a mirror. The caller must close the destination. */
export async function openDestination(
  access: DestinationAccess,
  options: DestinationOptions,
): Promise<BackupDestination> {
  refuseSealed(access);
  if (isSshAddress(access.address)) {
    const { connectOverSsh } = await import('./ssh-destination.js');
    return connectOverSsh(access.address, options);
  }
  const { RepositoryDestination } = await import('./repository-destination.js');
  return RepositoryDestination.open(access, options);
}

async function connected<T>(
  access: DestinationAccess,
  options: DestinationOptions,
  use: (destination: BackupDestination) => Promise<T>,
): Promise<T> {
  await using destination = autoClose(await openDestination(access, options));
  return await use(destination);
}
