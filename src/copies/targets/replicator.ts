/**
 * Copies the versions that a queue names to an S3 target, and records each copy in the version's row. A row of the
 * queue only says where to look: what is sent follows from the version and its row, so a repeated one sends nothing.
 */
import { autoClose } from '../../base/auto-close.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import type { Log } from '../../base/log.js';
import { isTransient, errorHttpStatus } from '../../data/disk/s3/failures.js';
import { objectTags } from '../../frontend/s3/protocol/tags.js';
import { type CopyState, type Lack, REMOVAL } from '../../metadata/index/schema/outbox-rows.js';
import type { Bucket, ListedVersion, ObjectStore } from '../../engine/namespace/api/object-store.js';
import {
  type EventRow,
  findReplicationRule,
  readOutboxRules,
  type TargetRow,
} from '../../engine/namespace/api/outbox.js';
import type { TargetQueues, VersionName } from '../../engine/objects/outbox/target-queues.js';
import { type ReplicationDestination, VersionFailure } from './destination.js';
import { MESSAGE_CHARACTERS_MAX, SCAN_VERSIONS } from './limits.js';
import { lacksCopy } from './scan.js';
import type { EventSender } from './sender.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';
import { actingAsOwner } from '../../engine/objects/file-access.js';
import { isFileForbidden } from '../../engine/namespace/api/object-store.js';

/**
 * A copy of an older version looks at this many of the key's newest, to find the one that must stay current at the
 * target.
 */
const NEWER_VERSIONS = 16;

/** With these, a server refuses one version rather than all. */
const REFUSALS: ReadonlySet<number | undefined> = new Set([400, 409, 411, 413, 414, 431, 501]);

function isFinal(error: OperatingError): boolean {
  return (
    error instanceof VersionFailure ||
    isFileForbidden(error) ||
    (error.code === 'EIO' && !isTransient(error) && REFUSALS.has(errorHttpStatus(error)))
  );
}

/** The id of a copy, which is undefined if its version is gone, and what the copy lacks. */
interface Sent {
  readonly id: string | undefined;
  readonly lacks?: readonly Lack[];
}

export interface ReplicatorOptions {
  readonly target: Pick<TargetRow, 'name' | 'generation' | 'refillBelow'>;
  readonly store: ObjectStore;
  readonly queues: TargetQueues;
  readonly destination: Pick<ReplicationDestination, 'put' | 'update' | 'markDeleted' | 'isVersioned' | 'close'>;
  readonly log: Log;
}

export class Replicator implements EventSender {
  readonly batch = 1;
  readonly #options: ReplicatorOptions;
  /** The transfers are numbered as they begin. These are the last number, and the highest of one that has succeeded. */
  #begun = 0;
  #accepted = 0;
  /** The value of `#begun` when each key was last denied. The window of the delivery bounds it. */
  readonly #denied = new Map<string, number>();

  constructor(options: ReplicatorOptions) {
    this.#options = options;
  }

  async send(events: readonly EventRow[]): Promise<void> {
    for (const { bucket: name, directory, key, version } of events) {
      const bucket = this.#options.store.buckets.get(name);
      if (bucket?.directory === directory && bucket.versioning !== undefined) {
        await this.#options.queues.whileOwned(bucket, key, () =>
          version === undefined ? this.#copyKey(bucket, key) : this.#copy({ bucket, key, version }),
        );
      }
      this.#denied.delete(key);
    }
  }

  async test(): Promise<string[]> {
    if (await this.#options.destination.isVersioned()) return [];
    return ['versioning is not enabled at the target, so it keeps only the current versions, and gets no deletions.'];
  }

  close(): void {
    this.#options.destination.close();
  }

  /** Returns undefined for a version that is not replicated to this target. */
  async #stateOf(name: VersionName): Promise<{ copy: CopyState | undefined; isReplica: boolean }> {
    const { queues, target } = this.#options;
    const { copies, isReplica } = await queues.replicationOf(name);
    const copy = copies.find((each) => each.target === target.name);
    return { copy: copy && copy.generation !== target.generation ? this.#pendingState(copy) : copy, isReplica };
  }

  #pendingState(old: CopyState | undefined): CopyState {
    const { name, generation } = this.#options.target;
    return { target: name, generation, state: 'pending', revision: old?.revision ?? 0 };
  }

  /** Copies all versions of a key that lack a copy, the oldest first. */
  async #copyKey(bucket: Bucket, key: string): Promise<void> {
    const { store, queues, target } = this.#options;
    const removal = { bucket, key, version: REMOVAL };
    const lacking: VersionName[] = (await this.#stateOf(removal)).copy === undefined ? [] : [removal];
    for (let page: ListedVersion[] | undefined; page === undefined || page.length === SCAN_VERSIONS;) {
      page = await store.versions.of(bucket, key, SCAN_VERSIONS, page?.at(-1)?.version);
      for (const listed of page) {
        if ((await lacksCopy(this.#options, target, bucket, listed)) !== false) {
          lacking.push({ bucket, key, version: listed.version });
        }
      }
    }
    for (const name of lacking.reverse()) {
      const retried = (old: CopyState | undefined): CopyState =>
        old?.generation !== target.generation ? this.#pendingState(old) : { ...old, state: 'pending' };
      await queues.change(target.name, (change) => queues.updateCopy(change, name, target.name, retried));
      await this.#copy(name);
    }
  }

  async #copy(name: VersionName): Promise<void> {
    const { queues, target, log } = this.#options;
    const { copy, isReplica } = await this.#stateOf(name);
    if (copy?.state !== 'pending') return;
    // A copy that goes back only to stay current must not cause another, or two pools could answer each other for ever.
    if (copy.id === undefined && name.version !== REMOVAL && (!isReplica || name.version < (target.refillBelow ?? 0))) {
      await this.#keepNewerCurrent(name);
    }
    const outcome = await this.#attempt(name, copy.id);
    const refusal = outcome instanceof OperatingError ? outcome : undefined;
    const { id, lacks = [] } = outcome instanceof OperatingError ? copy : outcome;
    const next = (old: CopyState | undefined): CopyState | undefined => {
      let state: CopyState['state'] = 'pending';
      if (refusal) state = 'failed';
      else if (old?.revision === copy.revision) state = 'completed';
      if (old === undefined || (name.version === REMOVAL && state === 'completed' && lacks.length === 0)) {
        return undefined;
      }
      // A version that has become current again meanwhile has lost its id, and needs a new copy.
      const keepsId = name.version !== REMOVAL && (copy.id === undefined || old.id !== undefined);
      return {
        ...this.#pendingState(old),
        state,
        ...(keepsId && { id }),
        ...(lacks.length > 0 && { lacks: [...lacks] }),
      };
    };
    await queues.change(target.name, async (change, { target: { failed, lacks: known = [] } }) => {
      if (lacks.some((lack) => !known.includes(lack))) {
        change.update(target.name, { lacks: [...new Set([...known, ...lacks])].sort() });
      }
      if (!(await queues.updateCopy(change, name, target.name, next)) || refusal === undefined) return;
      const lastRefusal = `"${name.bucket.name}/${name.key}": ${refusal.message}`.slice(0, MESSAGE_CHARACTERS_MAX);
      change.update(target.name, { lastRefusal });
      if (failed === 0) {
        change.change.onCommit(() => log('warn', `a version was not replicated: ${lastRefusal}`, { id: target.name }));
      }
    });
  }

  /**
   * Returns the result of `#transfer`, or the refusal of this one version. The status 403 may also mean that the
   * credentials are not valid at present, so it is final only if it is repeated after the target has accepted another
   * request.
   */
  async #attempt(name: VersionName, id: string | undefined, isAdmitted = false): Promise<Sent | OperatingError> {
    this.#begun++;
    const number = this.#begun;
    const outcome = await this.#transfer(name, id).catch(asOperatingError);
    if (!(outcome instanceof OperatingError) && outcome.id !== undefined && id === undefined) {
      this.#accepted = Math.max(this.#accepted, number);
    }
    if (!(outcome instanceof OperatingError) || isFinal(outcome)) return outcome;
    if (outcome.code !== 'EACCES' || errorHttpStatus(outcome) !== 403) throw outcome;
    if (isAdmitted) return outcome;
    const takesOthers = this.#accepted > (this.#denied.get(name.key) ?? Infinity);
    this.#denied.set(name.key, this.#begun);
    if (!takesOthers) {
      const probeAnswer = await this.#options.destination.isVersioned().catch(ignoreAsUnknown);
      if (probeAnswer === undefined) throw outcome;
    }
    return this.#attempt(name, id, true);
  }

  async #transfer(name: VersionName, id: string | undefined): Promise<Sent> {
    const { store, destination, target } = this.#options;
    const { key, version } = name;
    // The permissions of a file do not travel with its copy.
    const bucket = actingAsOwner(store.accounts, name.bucket);
    if (version === REMOVAL) return (await store.head(bucket, key)) === undefined ? this.#sendDeletion(key) : { id };
    await using reader = autoClose(await store.open(bucket, key, version));
    if (reader === undefined) {
      const isNewMarker = id === undefined && (await store.versions.marker(bucket, key, version)) !== undefined;
      return isNewMarker ? this.#sendDeletion(key) : { id };
    }
    const { info } = reader;
    if (info.customerKey !== undefined) throw new VersionFailure('ENOKEY', 'only its S3 client has the key (SSE-C)');
    const rule = findReplicationRule(
      readOutboxRules(bucket).replication,
      target.name,
      key,
      new Map(objectTags(info.metadata)),
    );
    // Without versions, the target has only the current one.
    if (id === '' && !info.age.isCurrent) return { id };
    const isNew = id === undefined;
    const hasLocks = bucket.objectLock === true;
    const copy = id ?? (await destination.put(reader, rule?.storage_class));
    const lacks = await destination.update(info, copy, { hasLocks, isNew }).catch((thrown: unknown) => {
      // The target's own rules may have removed the copy.
      if (isNew || errorHttpStatus(asOperatingError(thrown)) !== 404 || asOperatingError(thrown).code === 'ENXIO') {
        throw thrown;
      }
      return [];
    });
    return { id: copy, lacks };
  }

  /** A target without versioning would lose its only copy (I23). */
  async #sendDeletion(key: string): Promise<Sent> {
    const { destination } = this.#options;
    const isVersioned = await destination.isVersioned().catch((thrown: unknown) => {
      if (errorHttpStatus(asOperatingError(thrown)) !== 403 && !isFinal(asOperatingError(thrown))) throw thrown;
    });
    return isVersioned === true ? { id: await destination.markDeleted(key) } : { id: undefined, lacks: ['deletions'] };
  }

  /**
   * A copy becomes the current version at the target. If the target has a newer one already, that is sent again
   * afterwards.
   */
  async #keepNewerCurrent({ bucket, key, version }: VersionName): Promise<void> {
    const { store, queues, target } = this.#options;
    for (const newer of await store.versions.of(bucket, key, NEWER_VERSIONS)) {
      if (newer.version === version) return;
      const name = { bucket, key, version: newer.version };
      const { copy, isReplica } = await this.#stateOf(name);
      if (copy?.state === 'pending' && copy.id === undefined) return;
      if (copy?.id === undefined && !isReplica) continue;
      await queues.change(target.name, async (change) => {
        if (await queues.updateCopy(change, name, target.name, (old) => this.#pendingState(old))) {
          queues.ask(change, target.name, bucket, key, newer.version);
        }
      });
      // The older copy must not outlast the reminder.
      return store.settled();
    }
  }
}
