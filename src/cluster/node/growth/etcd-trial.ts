/** Tests whether an etcd can serve a cluster. */
import { isErrno, OperatingError } from '../../../base/errors.js';
import { LOG_ENTRY_BYTES_MAX, KiB } from '../../../base/limits.js';
import { COMPACTION_HINT, type KeyValueStore } from '../../api/key-value.js';
import { TRIAL_KEY } from '../../api/keys.js';
import { ignoreInCleanup } from '../../../base/expected-errors.js';

/** The largest request to etcd: the largest entry, and the head that is written with it. */
const REQUEST_BYTES_MAX = LOG_ENTRY_BYTES_MAX + 4 * KiB;
const ETCD_VERSION_MIN = { major: 3, minor: 4 } as const;
/** The lease removes the trial's key if the command is interrupted. */
const TRIAL_LEASE_SECONDS = 60;
/** The most operations that a node puts into one transaction. */
const TRIAL_OPERATIONS = 100;

/** Checks the version of each member of etcd. @throws OperatingError ENOTSUP if a member of etcd is too old */
export async function checkEtcdVersion(kv: KeyValueStore): Promise<void> {
  for (const { url, version } of await kv.endpoints()) {
    // A member whose version is unknown passes.
    const [major = Infinity, minor = Infinity] = version?.split('.').map(Number) ?? [];
    if (major < ETCD_VERSION_MIN.major || (major === ETCD_VERSION_MIN.major && minor < ETCD_VERSION_MIN.minor)) {
      throw new OperatingError(
        'ENOTSUP',
        `etcd at ${url} has version ${version ?? ''}, and a cluster needs 3.4 or newer`,
      );
    }
  }
}

/**
 * Tries what a node will ask of etcd, and returns warnings.
 * @throws OperatingError if a cluster could not work with this etcd
 */
export async function tryEtcd(kv: KeyValueStore): Promise<string[]> {
  await checkEtcdVersion(kv);
  const lease = await kv.grantLease(TRIAL_LEASE_SECONDS);
  try {
    const deletions = Array.from({ length: TRIAL_OPERATIONS }, (_, number) => ({ delete: `${TRIAL_KEY}/${number}` }));
    await kv.transact([], deletions);
    await kv.transact([], [{ put: TRIAL_KEY, value: new Uint8Array(REQUEST_BYTES_MAX), lease }]);
  } finally {
    await lease.revoke().catch(ignoreInCleanup);
  }
  try {
    // The first revision has no history, so this tests only the permission.
    await kv.compact(1);
    return [];
  } catch (thrown) {
    if (!isErrno(thrown, 'EACCES')) throw thrown;
    return [
      `this etcd lets only its root role compact the history, which would otherwise fill its quota. ${COMPACTION_HINT}`,
    ];
  }
}
