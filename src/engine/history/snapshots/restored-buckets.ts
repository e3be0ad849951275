/**
 * Brings deleted buckets back. A bucket that still exists keeps its present settings, and the differences are reported.
 *
 * Nothing records what a deleted bucket allowed at its end, so it comes back without the grants of its policy and ACL.
 * The statements that deny access do come back. Only an empty directory becomes a bucket again, because its other files
 * were never published.
 */
import { isDeepStrictEqual } from 'node:util';
import * as v from 'valibot';
import { asOperatingError } from '../../../base/errors.js';
import { deletedUserKey } from '../../../metadata/index/schema/account-rows.js';
import type { InodeRow } from '../../../metadata/index/schema/inode-row.js';
import { savedRowRange } from '../../../metadata/index/schema/snapshot-rows.js';
import { tableRows } from '../../../metadata/index/schema/table-rows.js';
import { ACCESS_SETTINGS } from '../../namespace/api/access-settings.js';
import { heldText, isLifecycleHeld, withHeldLifecycle } from '../../namespace/api/lifecycle.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { Bucket } from '../../namespace/api/object-store.js';
import { hasRules, keepOutboxRules } from '../../namespace/api/outbox.js';
import type { RestorePath, RestoreRun } from './restore-run.js';

/** A bucket of the snapshot at or above the files that are being restored. */
export interface BucketAbove {
  readonly saved: Bucket;
  /** The bucket that takes its versions, if there is one. */
  readonly live: Bucket | undefined;
  /** The length of the path of its directory in the snapshot. */
  readonly depth: number;
}

const statement = v.looseObject({ Effect: v.string() });
const policySchema = v.pipe(
  v.string(),
  v.trim(),
  v.parseJson(),
  v.looseObject({ Statement: v.union([v.array(statement), statement]) }),
);

/** Returns a policy without the statements that allow something, or undefined if none is left. */
function denials(policy: string): string | undefined {
  const { success, output } = v.safeParse(policySchema, policy);
  // A policy that cannot be read allows nothing.
  if (!success) return policy;
  const all = [output.Statement].flat();
  const Statement = all.filter(({ Effect }) => Effect === 'Deny');
  if (Statement.length === all.length) return policy;
  return Statement.length === 0 ? undefined : JSON.stringify({ ...output, Statement });
}

/** Removes what a bucket's policy and ACL allow, and returns the names of what it has removed. */
export function removeGrants(settings: Map<string, string>): string[] {
  const policy = settings.get(ACCESS_SETTINGS.policy);
  const kept = policy === undefined ? undefined : denials(policy);
  if (kept === undefined) settings.delete(ACCESS_SETTINGS.policy);
  else settings.set(ACCESS_SETTINGS.policy, kept);
  const hadAcl = settings.delete(ACCESS_SETTINGS.acl);
  return [...(kept === policy ? [] : ['the Allow statements of its policy']), ...(hadAcl ? ['its ACL'] : [])];
}

/** Returns the names of the settings in which two buckets differ. */
function differingSettings(a: Bucket, b: Bucket): string[] {
  const fields = {
    owner: 'owner',
    files: 'file owner',
    versioning: 'versioning',
    objectLock: 'Object Lock',
    defaultRetention: 'retention',
  };
  const names = Object.keys(fields) as (keyof typeof fields)[];
  const settings = [...new Set([...a.settings.keys(), ...b.settings.keys()])].filter(
    (name) => name !== ACCESS_SETTINGS.objectAcls && name !== ACCESS_SETTINGS.aclId,
  );
  return [
    ...names.flatMap((name) => (isDeepStrictEqual(a[name], b[name]) ? [] : fields[name])),
    ...settings.filter((name) => a.settings.get(name) !== b.settings.get(name)),
  ];
}

export class RestoredBuckets {
  /** By their directories. The limits of a pool's buckets bound them. */
  readonly #saved = new Map<Ino, Bucket>();

  constructor(private readonly run: RestoreRun) {}

  async load(): Promise<void> {
    for await (const bucket of tableRows(this.run.state, 'bucket', this.run.dependencies.clock)) {
      this.#saved.set(bucket.directory, bucket);
    }
  }

  /** Returns the bucket that a directory was in the snapshot. */
  savedAt(directory: Ino): Bucket | undefined {
    return this.#saved.get(directory);
  }

  /** Makes `row` the bucket that `saved` was, if that is possible. Returns the bucket. */
  async restore(saved: Bucket, row: InodeRow, path: RestorePath): Promise<Bucket | undefined> {
    const { run } = this;
    const { name } = saved;
    const live = run.dependencies.buckets.get(name);
    if (run.inPlace && live?.directory === row.ino) return this.#compare(saved, live, path);
    let why = 'the directory holds other files';
    if (!run.inPlace) {
      why = 'a copy at another path is not published';
    } else if (live !== undefined) {
      why = 'a bucket with this name has another directory';
    } else if (row.size === 0) {
      try {
        return await this.#create(saved, row, path);
      } catch (thrown) {
        const error = asOperatingError(thrown);
        // The name is taken in the cluster, the directory is in another bucket, or the pool has too many buckets or
        // settings.
        if (!['EEXIST', 'EINVAL', 'E2BIG', 'ENOSPC'].includes(error.code)) throw error;
        why = error.message;
      }
    }
    run.omit(path, 'bucket', `the bucket "${name}" is left out with its settings, because ${why}`);
    return undefined;
  }

  /** Reports the differences, after it has restored the grants if the caller wants the old permissions. */
  async #compare(saved: Bucket, live: Bucket, path: RestorePath): Promise<Bucket> {
    const { run } = this;
    const { buckets } = run.dependencies;
    run.checkLive();
    if (run.options.oldPermissions === true) {
      for (const name of [ACCESS_SETTINGS.policy, ACCESS_SETTINGS.acl]) {
        if (saved.settings.get(name) !== live.settings.get(name)) {
          await buckets.configure(live, name, saved.settings.get(name));
        }
      }
    }
    const bucket = buckets.get(saved.name) ?? live;
    for (const name of differingSettings(saved, bucket)) {
      run.omit(
        path,
        'bucket-setting',
        `the bucket "${saved.name}" keeps its present setting "${name}", which differs from the snapshot's`,
      );
    }
    return bucket;
  }

  async #create(saved: Bucket, row: InodeRow, path: RestorePath): Promise<Bucket> {
    const { run } = this;
    const { name, files, madeDirectory, versioning: state, objectLock, defaultRetention } = saved;
    const settings = withHeldLifecycle(keepOutboxRules(undefined, saved.settings));
    const leftOut = hasRules(saved) ? ['its rules for notifications and replication'] : [];
    if (run.options.oldPermissions !== true) {
      leftOut.push(...removeGrants(settings).map((what) => `${what}, which may have been withdrawn since`));
    }
    settings.delete(ACCESS_SETTINGS.aclId);
    const hadObjectAcls = settings.delete(ACCESS_SETTINGS.objectAcls);
    if (hadObjectAcls) {
      leftOut.push('the ACLs of its objects, which ended with the deleted bucket');
    }
    const owner = (await this.#wasDeleted(saved.owner)) ? '' : saved.owner;
    if (owner !== saved.owner) leftOut.push(`its owner, because the user "${saved.owner}" was deleted since`);
    run.checkLive();
    const versioning = { state, objectLock, defaultRetention };
    const bucket = await run.dependencies.buckets.create({
      name,
      owner,
      creator: row,
      directory: row.ino,
      madeDirectory,
      files,
      settings,
      versioning,
    });
    if (isLifecycleHeld(settings)) run.omit(path, 'bucket-setting', `the ${heldText(name)}`);
    for (const what of leftOut) run.omit(path, 'bucket-setting', `the bucket "${name}" is restored without ${what}`);
    return bucket;
  }

  /** The name may belong to a new user by now. */
  async #wasDeleted(user: string): Promise<boolean> {
    const { dependencies, snapshot } = this.run;
    return (
      (await dependencies.metadataStore.index.scan(savedRowRange(deletedUserKey(user), snapshot.id, 1))).length > 0
    );
  }
}
