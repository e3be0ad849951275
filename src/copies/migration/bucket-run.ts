/**
 * Migrates one bucket: its versioning and settings, its keys, second listings that verify them, and then its lifecycle
 * rules. The rules come last, because a half-copied history shows an old version as the current one.
 */
import type { Semaphore } from '../../base/async/semaphore.js';
import { asOperatingError, refuse, type OperatingError } from '../../base/errors.js';
import { storedBlocks } from '../../frontend/s3/access/bucket-rules.js';
import { LIFECYCLE_SETTING } from '../../engine/namespace/api/lifecycle.js';
import { ACCESS_SETTINGS } from '../../engine/namespace/api/access-settings.js';
import { shortDigest } from '../../engine/namespace/api/migration-marks.js';
import type { Hasher } from '../../frontend/s3/hashing/hasher.js';
import { ObjectError, type Bucket, type ObjectStore, type FileOwner } from '../../engine/namespace/api/object-store.js';
import type { ImportedVersions } from '../../engine/objects/imports/imported-versions.js';
import type { Origins } from '../../engine/objects/imports/origins.js';
import { checkBucketName } from '../../engine/objects/keys.js';
import type { PoolNamespace } from '../../engine/filesystem/pool-namespace.js';
import { bucketNamed } from '../../pool/lifecycle/bucket-names.js';
import { LeftOut } from './download.js';
import { compareHistories } from './history.js';
import { KeyCopier } from './key-copier.js';
import { KEY_VERSIONS_MAX } from './limits.js';
import { listsVersions, pairedKeys, sourceKeys, type KeyOnBothSides, type SourceBucket } from './listings.js';
import { commonPolicy } from './policies.js';
import { finishedMs, readMigrationRecord, updateRecord } from './record.js';
import {
  isUnknownAnswer,
  mayHaveAcls,
  readSourceProtection,
  QUOTA,
  SETTINGS,
  type SourceProtection,
} from './settings.js';
import { Refusal, type MigrationSource } from './source.js';
import type { MigrationTally } from './tally.js';
import { verifyCurrent } from './verification.js';
import { ignoreOptionalStep } from '../../base/expected-errors.js';

/** The keys of one bucket that are in progress. They hide the latency of the source. */
const KEYS_AT_A_TIME = 32;
/** A bucket that takes longer than this is counted by another listing, so that the progress has a total. */
const COUNT_AFTER_MS = 5000;

export interface BucketRunRequest {
  readonly bucket: string;
  readonly dryRun: boolean;
  readonly deletes: boolean;
  readonly recopies: boolean;
  /** The source is that of the earlier runs, under another URL. */
  readonly hasNewAddress: boolean;
  /** The owner of the files. */
  readonly owner: FileOwner;
  /** The S3 server was enabled with Block Public Access. */
  readonly blocksPublic: boolean;
}

export interface BucketRunDependencies {
  readonly store: ObjectStore;
  readonly imports: ImportedVersions;
  readonly origins: Origins;
  readonly quotas: Pick<PoolNamespace, 'quotasAround' | 'setQuota'>;
  readonly isEncrypted: boolean;
  readonly source: MigrationSource;
  readonly tally: MigrationTally;
}

export class BucketRun {
  /** The digest of each setting as the source last had it. */
  readonly #seen: Record<string, string>;
  /** The bucket may have objects that no migration has copied. */
  #hasOwnObjects = false;
  /** True if this run has narrowed the policy that an earlier one copied. */
  #hasNarrowed = false;

  constructor(
    private readonly request: BucketRunRequest,
    private readonly dependencies: BucketRunDependencies,
  ) {
    this.#seen = { ...readMigrationRecord(this.#bucket).seen };
  }

  get #bucket(): Bucket | undefined {
    return this.dependencies.store.buckets.get(this.request.bucket);
  }

  async #hasVersions(): Promise<boolean> {
    const bucket = this.#bucket;
    const page =
      bucket &&
      (await this.dependencies.store.versions.list(bucket, { prefix: '', delimiter: '', after: '', limit: 1 }));
    return page?.versions[0] !== undefined || page?.next !== undefined;
  }

  /** A second server with a bucket of the same name would replace and remove what the first has given. */
  async #checkAddress(): Promise<void> {
    const earlier = readMigrationRecord(this.#bucket).last?.from;
    if (
      earlier === undefined ||
      earlier === this.dependencies.tally.report.from ||
      this.request.hasNewAddress ||
      !(await this.#hasVersions())
    ) {
      return;
    }
    const hint = 'If this is the same server, add --new-address. A bucket cannot be migrated from two servers.';
    refuse('EEXIST', `the bucket "${this.request.bucket}" was copied from ${earlier}`, hint);
  }

  /**
   * Creates the bucket once the source has shown that it exists. It has no owner, so policies alone decide who may use
   * it.
   */
  async prepare(): Promise<void> {
    const { store, source } = this.dependencies;
    const { bucket: name, owner: creator, dryRun } = this.request;
    checkBucketName(name);
    const { state, objectLock } = await readSourceProtection({ source, name });
    await this.#checkAddress();
    await source.identify();
    // The bucket's ACLs stay off, also if a proxy hides the server from a later run.
    this.dependencies.tally.report.from_minio =
      source.isMinio || readMigrationRecord(this.#bucket).last?.from_minio === true;
    if (!dryRun) await this.dependencies.origins.enable();
    if (dryRun || this.#bucket !== undefined) return;
    await store.buckets.create({ name, owner: '', creator, versioning: { state, objectLock } });
  }

  async run(hasher: Hasher, large: Semaphore): Promise<void> {
    const { store, source, origins, tally } = this.dependencies;
    const { bucket: name, dryRun } = this.request;
    const { report } = tally;
    const protection = await readSourceProtection({ source, name });
    const from = {
      source,
      name,
      isVersioned: protection.state !== undefined && (await listsVersions({ source, name })),
    };
    if (protection.state !== undefined && !from.isVersioned) {
      this.#leaveOut('the older versions: the source does not list them as S3 does');
    }
    const hadVersions = await this.#hasVersions();
    this.#hasOwnObjects = hadVersions;
    await this.#protect(protection);
    if (!dryRun) await this.#settings(false);
    const bucket = dryRun ? this.#bucket : bucketNamed(store, name);
    // A source that has lost its disks, or is still starting, can look like this.
    let doubt: string | undefined = 'the source lists nothing at all in this bucket';
    const lostVersioning =
      !from.isVersioned && 'versioning' in this.#seen ? 'the bucket at the source has lost its versioning' : undefined;
    const copiedMs = finishedMs(readMigrationRecord(bucket));
    const copier = new KeyCopier({
      ...this.request,
      ...this.dependencies,
      hasher,
      large,
      from,
      bucket,
      hasObjectLock: protection.objectLock === true,
      mayHaveAcls: await mayHaveAcls(from),
      unrecordedMs: bucket !== undefined && (await origins.recordedMs(bucket)) < copiedMs ? copiedMs : 0,
      doubt: () => doubt ?? lostVersioning,
    });
    // The listed metadata shows what has changed in versions that the pool has, and in a dry run which ones have a
    // customer key.
    const metadata = source.isMinio && (dryRun || hadVersions) ? 'true' : undefined;
    async function* batches(): AsyncGenerator<KeyOnBothSides[], void, undefined> {
      for await (const batch of sourceKeys(from, { metadata })) {
        if (batch.length > 0) doubt = undefined;
        yield batch;
      }
    }
    const stopCounting = source.clock.after(COUNT_AFTER_MS, () => void this.#count(from).catch(ignoreOptionalStep));
    await this.#copy(pairedKeys(batches(), store, bucket), copier).finally(stopCounting);
    this.#hasOwnObjects = copier.hasOwnObjects;
    report.total_versions = report.done_versions;
    report.total_bytes = report.done_bytes;
    report.state = 'verifying';
    if (!dryRun && report.failures === 0) await origins.setRecorded(bucketNamed(store, name), report.started_at);
    await store.settled();
    // A run that has changed nothing was itself a comparison of the histories.
    if (!dryRun && from.isVersioned && report.copied_versions + report.removed_versions > 0) {
      await this.#verifyHistories(from);
    }
    if (!dryRun) await verifyCurrent(from, store, bucketNamed(store, name), tally, copier);
    report.total_versions = report.done_versions;
    report.total_bytes = report.done_bytes;
    await store.settled();
    if (JSON.stringify(await readSourceProtection(from)) !== JSON.stringify(protection)) {
      tally.problem({
        key: null,
        version: null,
        reason: 'the versioning or Object Lock has changed during the run',
        failed: true,
      });
    }
    await this.#settings(true);
  }

  async #count(from: SourceBucket): Promise<void> {
    const { report } = this.dependencies.tally;
    let versions = 0;
    let bytes = 0;
    for await (const batch of sourceKeys(from)) {
      for (const { size } of batch.flatMap(({ there }) => there)) {
        versions = versions + 1;
        bytes = bytes + size;
      }
    }
    if (report.state === 'copying') {
      report.total_versions = versions;
      report.total_bytes = bytes;
    }
  }

  async #copy(pairs: AsyncGenerator<KeyOnBothSides, void, undefined>, copier: KeyCopier): Promise<void> {
    const { store, source } = this.dependencies;
    const unknownClasses = new Set<string>();
    const running = { keys: 0, versions: 0, failures: new Array<OperatingError>(), wake: (): void => undefined };
    const until = async (holds: () => boolean): Promise<void> => {
      while (!holds()) await new Promise<void>((resolve) => (running.wake = resolve));
    };
    const work = async (pair: KeyOnBothSides): Promise<void> => {
      const versions = Math.max(pair.there.length, pair.here.length);
      running.keys = running.keys + 1;
      running.versions = running.versions + versions;
      await copier.copy(pair).catch((thrown: unknown) => running.failures.push(asOperatingError(thrown)));
      running.keys = running.keys - 1;
      running.versions = running.versions - versions;
      running.wake();
    };
    try {
      for await (const pair of pairs) {
        source.signal.throwIfAborted();
        for (const { storageClass: name } of pair.there) {
          if (store.classes.numberOf(name) === undefined && unknownClasses.size < KEYS_AT_A_TIME) {
            unknownClasses.add(name);
          }
        }
        void work(pair);
        await until(() => running.keys < KEYS_AT_A_TIME && running.versions < KEY_VERSIONS_MAX);
        if (running.failures.length > 0) break;
      }
    } finally {
      await until(() => running.keys === 0);
    }
    if (running.failures[0] !== undefined) throw running.failures[0];
    for (const name of unknownClasses) {
      this.#leaveOut(`the storage class "${name}": the pool has none of this name, so the objects get its default`);
    }
  }

  async #verifyHistories(from: SourceBucket): Promise<void> {
    const { store, tally } = this.dependencies;
    for await (const { key, there, here } of pairedKeys(sourceKeys(from), store, bucketNamed(store, from.name))) {
      const own = here.map((listed) => ({ listed }));
      const { newer, gaps, extra } = compareHistories(there, own);
      // The order is left to the plain listing, which shows the current version.
      const missing = gaps[0] ?? compareHistories(newer, extra).newer[0];
      if (missing !== undefined && !tally.hasProblem(key)) {
        tally.problem({
          key,
          version: from.isVersioned ? missing.id : null,
          reason: 'the key has changed during the run',
          failed: true,
        });
      }
    }
  }

  #leaveOut(reason: string): void {
    this.dependencies.tally.problem({ key: null, version: null, reason, failed: false });
  }

  /**
   * Gives a setting the source's value, unless it was changed in this pool.
   * @param harm what the value would do to the objects of this pool's clients
   * @throws LeftOut if both sides have changed it, or if it could harm such objects
   */
  async #follow(
    name: string,
    theirs: string | undefined,
    ours: string | undefined,
    apply: (bucket: Bucket) => Promise<unknown>,
    harm?: string,
  ): Promise<void> {
    const { store, tally } = this.dependencies;
    const wanted = shortDigest(theirs ?? '');
    const present = shortDigest(ours ?? '');
    const seen = this.#seen[name] ?? shortDigest('');
    if (wanted === seen) return;
    if (present !== wanted && present !== seen) {
      throw new LeftOut('the bucket in this pool has a setting of its own, which stays');
    }
    if (present !== wanted && harm !== undefined && this.#hasOwnObjects) {
      throw new LeftOut(
        `the setting would also ${harm} objects that clients have written in this pool; apply it yourself if you want that`,
      );
    }
    if (present !== wanted) tally.report.changed_settings++;
    if (this.request.dryRun) return;
    if (present !== wanted) await apply(bucketNamed(store, this.request.bucket));
    this.#seen[name] = wanted;
    await updateRecord(store, this.request.bucket, { seen: this.#seen });
  }

  async #protect({ state, objectLock, defaultRetention, hasExemptions, unknownLock }: SourceProtection): Promise<void> {
    const { buckets } = this.dependencies.store;
    const report = (title: string) => (thrown: unknown) => {
      const error = asOperatingError(thrown);
      if (!(error instanceof LeftOut || error.code === 'EINVAL') || this.#bucket?.versioning === undefined) throw error;
      this.#leaveOut(`${title}: ${error.message}`);
    };
    const text = (rule: SourceProtection['defaultRetention']): string | undefined =>
      rule && `${rule.mode} ${rule.count} ${rule.unit}`;
    if (hasExemptions) {
      this.#leaveOut('the prefixes that are exempt from versioning: all keys of the bucket get versions');
    }
    if (state === undefined) return;
    await this.#follow('versioning', state, this.#bucket?.versioning, (bucket) =>
      buckets.setVersioning(bucket, { state }),
    ).catch(report('the versioning'));
    const bucket = this.#bucket;
    if (objectLock && bucket !== undefined && !bucket.objectLock && !this.request.dryRun) {
      await buckets.setVersioning(bucket, { state, objectLock });
    }
    if (unknownLock !== undefined) return this.#leaveOut(`Object Lock: ${unknownLock}`);
    await this.#follow('retention', text(defaultRetention), text(bucket?.defaultRetention), (now) =>
      buckets.setVersioning(now, { defaultRetention: defaultRetention ?? null }),
    ).catch(report('the default retention'));
  }

  /** @param waitsForKeys a new quota is not set yet, because the source may hold more than its quota allows */
  async #quota(bytes: string | undefined, waitsForKeys: boolean): Promise<void> {
    const { quotas } = this.dependencies;
    const directory = this.#bucket?.directory;
    const own =
      directory === undefined
        ? undefined
        : (await quotas.quotasAround(directory)).find(([ino]) => ino === directory)?.[1];
    if (waitsForKeys && own?.bytesMax === undefined) return;
    await this.#follow(QUOTA, bytes, own?.bytesMax?.toString(), (bucket) =>
      quotas.setQuota(bucket.directory, { bytesMax: bytes === undefined ? null : Number(bytes) }),
    );
  }

  /** Rules that the source has changed since the last run must not expire what this run copies. */
  async #dropOutdatedRules(theirs: string | undefined): Promise<void> {
    const ours = this.#bucket?.settings.get(LIFECYCLE_SETTING);
    if (ours === undefined || ours === theirs || shortDigest(ours) !== this.#seen[LIFECYCLE_SETTING]) return;
    await this.#follow(LIFECYCLE_SETTING, undefined, ours, (now) =>
      this.dependencies.store.buckets.configure(now, LIFECYCLE_SETTING, undefined),
    );
  }

  /**
   * A grant that the source has withdrawn since the last run must not cover what this run copies (I17).
   * @param theirs is undefined if the source's policy cannot be carried
   */
  async #dropOutdatedGrants(theirs: string | undefined): Promise<void> {
    const { policy } = ACCESS_SETTINGS;
    const ours = this.#bucket?.settings.get(policy);
    if (this.request.dryRun || ours === undefined || shortDigest(ours) !== this.#seen[policy]) return;
    const common = commonPolicy(ours, theirs);
    await this.#follow(policy, common, ours, (now) => this.dependencies.store.buckets.configure(now, policy, common));
    this.#hasNarrowed ||= common !== ours;
  }

  /** @param isLast the keys are copied; only this round reports problems */
  async #settings(isLast: boolean): Promise<void> {
    const { store, source, tally, isEncrypted } = this.dependencies;
    const { bucket: name } = this.request;
    let { blocksPublic } = this.request;
    const waitsForKeys = !isLast || tally.report.failures > 0;
    const leaveOut = (reason: string): void => (isLast ? this.#leaveOut(reason) : undefined);
    for (const { title, stored, read, harm } of SETTINGS) {
      if (stored === undefined && !isLast) continue;
      const bucket = this.#bucket;
      const blocksPublicPolicy =
        blocksPublic || (bucket && storedBlocks(bucket))?.includes('BlockPublicPolicy') === true;
      const isPolicy = stored === ACCESS_SETTINGS.policy;
      try {
        const context = { source, name, classes: store.classes.names(), isEncrypted, blocksPublicPolicy, leaveOut };
        const value = await read(context).catch(async (thrown: unknown) => {
          if (isPolicy && thrown instanceof LeftOut) await this.#dropOutdatedGrants(undefined);
          throw thrown;
        });
        const damage = value && harm?.(value, name);
        if (isPolicy && damage !== undefined && this.#hasOwnObjects) await this.#dropOutdatedGrants(value);
        if (stored === QUOTA) {
          await this.#quota(value, waitsForKeys);
        } else if (stored === LIFECYCLE_SETTING && waitsForKeys) {
          await this.#dropOutdatedRules(value);
        } else if (stored !== undefined) {
          const apply = (now: Bucket): Promise<void> => store.buckets.configure(now, stored, value);
          await this.#follow(stored, value, this.#bucket?.settings.get(stored), apply, damage);
          if (
            stored === LIFECYCLE_SETTING &&
            value === undefined &&
            !this.request.dryRun &&
            this.#bucket?.settings.has(stored) === true
          ) {
            leaveOut(
              'the source has no lifecycle rules, but those of the bucket in this pool stay, and can expire the copied versions',
            );
          }
        }
      } catch (thrown) {
        const error = asOperatingError(thrown);
        const isLeftOut =
          error instanceof LeftOut ||
          isUnknownAnswer(error) ||
          (error instanceof ObjectError && error.reason === 'MetadataTooLarge');
        if (!(isLeftOut || error instanceof Refusal)) throw error;
        // The source may keep its own public policy from taking effect (I17).
        blocksPublic ||= stored === ACCESS_SETTINGS.publicBlocks;
        // A server that does not know a request may call it invalid.
        if (stored === undefined && error instanceof Refusal && error.status === 400) continue;
        const note =
          isPolicy && this.#hasNarrowed ? '; the outdated grants of the earlier policy were removed here' : '';
        if (isLast) {
          tally.problem({ key: null, version: null, reason: `${title}: ${error.message}${note}`, failed: !isLeftOut });
        }
      }
    }
  }
}
