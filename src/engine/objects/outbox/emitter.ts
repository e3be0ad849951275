/** Passes the events of one transaction to the queues whose rules select them, and to the listeners. */
import { Buffer } from 'node:buffer';
import {
  type CopyState,
  decodeReplication,
  encodeReplication,
  type EventRow,
  replicationKey,
  type ReplicationRow,
  REMOVAL,
} from '../../../metadata/index/schema/outbox-rows.js';
import { tryDecode } from '../../../base/data/bytes.js';
import { obeysFilePermissions } from '../../namespace/api/access-settings.js';
import type { AccountView } from '../../namespace/api/accounts.js';
import type { Ino } from '../../namespace/api/namespace.js';
import type { Bucket, Metadata, FileRequester } from '../../namespace/api/object-store.js';
import { findReplicationRule, readOutboxRules, selects } from '../../namespace/api/outbox.js';
import { actingAsOwner, FileAccess, type AccessReader } from '../file-access.js';
import { summariseObject } from '../key-lookup.js';
import { toText } from '../keys.js';
import { readMetadata } from '../metadata.js';
import { findVersion } from '../version-store.js';
import type { KeyEvent, KeyVersion } from '../../namespace/transactions/key-reports.js';
import type { MetadataTransaction } from '../../namespace/transactions/metadata-transaction.js';
import type { QueueChange } from './queues.js';
import { admits } from './rules.js';
import { orElse } from '../../../base/errors.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

/** The most metadata that an event carries. S3 allows 2 KiB of user metadata. Only the mount can write more. */
const EVENT_METADATA_BYTES_MAX = 3072;

/** A subscriber to the events of one bucket, or of all. */
export interface Listener {
  /** The directory of the bucket to listen to. Undefined for all buckets. */
  readonly directory: Ino | undefined;
  readonly hear: (event: EventRow) => void;
  readonly requester: FileRequester | undefined;
}

/** The replication row of a version that is no replica and has no copies. */
export const NOT_REPLICATED: ReplicationRow = { isReplica: false, copies: [] };

/**
 * Reads a version's replication row. A damaged row counts as absent, because it must not keep the version from being
 * changed. At worst, the version is copied again.
 */
export async function readReplication(from: Pick<MetadataTransaction, 'get'>, key: Buffer): Promise<ReplicationRow> {
  const value = await from.get(key);
  return (value && tryDecode(() => decodeReplication({ value }))) ?? NOT_REPLICATED;
}

export function parseMetadataTags(metadata: Metadata): Map<string, string> {
  return new Map(new URLSearchParams(Buffer.from(metadata.get('tags') ?? '', 'latin1').toString()));
}

export class Emitter {
  readonly change: MetadataTransaction;
  /** The transaction has removed a version or a delete marker that some target still lacks. */
  #hasForgottenPending = false;

  constructor(
    readonly queues: QueueChange,
    private readonly listeners: ReadonlySet<Listener>,
    private readonly timeMs: number,
    private readonly storesMetadata: boolean,
    private readonly committed: AccessReader,
    private readonly accounts: Pick<AccountView, 'user'>,
  ) {
    this.change = queues.change;
  }

  async raise(event: KeyEvent): Promise<void> {
    const { bucket, cause } = event;
    const { notification, replication } = readOutboxRules(bucket);
    if (cause?.isReplica === true && bucket.versioning !== undefined && makesVersion(event)) {
      this.change.put(
        replicationKey(bucket.directory, event.key, event.version),
        encodeReplication({ isReplica: true, copies: [] }),
      );
    }
    if (notification.length + replication.length + this.listeners.size === 0) return;
    const row = this.#rowOf(event);
    const metadata = notification.length + this.listeners.size > 0 ? await this.#metadataOf(event) : undefined;
    const notified = new Set<string>();
    const owner = notification.length > 0 ? actingAsOwner(this.accounts, bucket).requester : undefined;
    const isShownToOwner = owner === undefined || (await this.#isShown(event, owner));
    for (const rule of isShownToOwner ? notification : []) {
      if (!notified.has(rule.target) && selects(rule, row) && this.#takes(rule.target, bucket, false)) {
        notified.add(rule.target);
        this.queues.append(rule.target, { ...row, rule: rule.id, ...(this.storesMetadata && { metadata }) });
      }
    }
    if (replication.length > 0 && bucket.versioning !== undefined && cause?.isReplica !== true) {
      await this.#replicate(event, row);
    }
    for (const listener of this.listeners) {
      const { directory = bucket.directory, hear, requester } = listener;
      if (directory !== bucket.directory || !(await this.#isShown(event, requester))) continue;
      this.change.onCommit(() => {
        if (this.listeners.has(listener)) hear({ ...row, metadata });
      });
    }
  }

  /** Returns true if the requester could list the version, or could before its removal. Damage hides the event. */
  async #isShown(
    { bucket, key, version, row, moved }: KeyEvent,
    requester: FileRequester | undefined,
  ): Promise<boolean> {
    const { change, committed } = this;
    if (requester === undefined || !obeysFilePermissions(bucket, requester)) return true;
    const access = FileAccess.of(row === undefined ? committed : change, bucket, requester);
    if (access === undefined) return true;
    const judge = async (): Promise<boolean> => {
      if (moved !== undefined && !(await access.mayListMoved(moved))) return false;
      return access.may('list', key, row ?? (await findVersion(committed, committed, bucket, key, version)));
    };
    return judge().catch(orElse(false));
  }

  /** Deletes the replication row of a version that is removed. */
  async forget({ bucket, key, version }: KeyVersion): Promise<void> {
    const rowKey = replicationKey(bucket.directory, key, version);
    if ((await this.change.get(rowKey)) === undefined) return;
    const old = await readReplication(this.change, rowKey);
    this.#hasForgottenPending ||= old.copies.some(({ state }) => state !== 'completed');
    this.queues.putReplication(rowKey, old, NOT_REPLICATED);
  }

  /** Tells the targets of a bucket that changes will get no events. */
  drop(bucket: Bucket): void {
    for (const target of new Set(readOutboxRules(bucket).notification.map((rule) => rule.target))) {
      if (this.#takes(target, bucket, false)) this.queues.drop(target);
    }
  }

  #takes(name: string, bucket: Bucket, isS3: boolean): boolean {
    const target = this.queues.get(name)?.target;
    return target !== undefined && (target.kind === 's3') === isS3 && admits(target, bucket);
  }

  async #metadataOf({ name, row }: KeyEvent): Promise<EventRow['metadata']> {
    if (row === undefined || !name.startsWith('ObjectCreated')) return undefined;
    let bytes = 0;
    // A damaged attribute must not refuse the change.
    const all = await readMetadata(this.change, row).catch(ignoreAsUnknown);
    return (
      all &&
      [...all].filter(
        ([entry, value]) =>
          /^(content-|meta\.)/.test(entry) && (bytes += entry.length + value.length) <= EVENT_METADATA_BYTES_MAX,
      )
    );
  }

  #rowOf({ name, bucket, key, version, row, cause }: KeyEvent): EventRow {
    const { size, etag } = row === undefined ? { size: 0, etag: '' } : summariseObject(key, row);
    return {
      name,
      bucket: bucket.name,
      directory: bucket.directory,
      owner: bucket.owner,
      key: toText(key),
      version: bucket.versioning && version,
      size,
      etag,
      timeMs: this.timeMs,
      sequence: this.change.newIno(),
      rule: '',
      user: cause?.user ?? '',
      address: cause?.address ?? '',
      requestId: cause?.requestId ?? '',
    };
  }

  /** The version's own row says that it is pending, so a scan finds it even if the queue is full. */
  async #replicate(event: KeyEvent, row: EventRow): Promise<void> {
    const { name, bucket, vacates } = event;
    const isRemoval = vacates !== undefined && name === 'ObjectRemoved:Delete';
    const isChange = name.startsWith('ObjectTagging') || name.startsWith('ObjectRetention');
    if (!isRemoval && !isChange && !makesVersion(event)) return;
    if (vacates === 'marker' && !this.#hasForgottenPending) return;
    const version = isRemoval ? REMOVAL : event.version;
    const key = replicationKey(bucket.directory, event.key, version);
    // A version that becomes current again has a row already.
    const old = await readReplication(this.change, key);
    const wanted = isChange
      ? old.copies.filter(({ target }) => this.#takes(target, bucket, true))
      : await this.#newCopies(event, row.key);
    if (wanted.length === 0) return;
    const revision = Math.max(-1, ...old.copies.map((copy) => copy.revision)) + 1;
    this.queues.putReplication(key, old, {
      ...old,
      copies: wanted.map((copy) => ({ ...copy, state: 'pending', revision })),
    });
    for (const { target } of wanted) this.queues.append(target, { ...row, version });
  }

  async #newCopies({ bucket, row }: KeyEvent, key: string): Promise<CopyState[]> {
    const { replication: rules } = readOutboxRules(bucket);
    const needsTags = row !== undefined && rules.some(({ tags }) => tags.length > 0);
    const tags = row && parseMetadataTags(needsTags ? await readMetadata(this.change, row) : new Map());
    return [...new Set(rules.map(({ target }) => target))]
      .filter(
        (target) => this.#takes(target, bucket, true) && findReplicationRule(rules, target, key, tags) !== undefined,
      )
      .map((target) => ({
        target,
        generation: this.queues.get(target)?.target.generation ?? '',
        state: 'pending',
        revision: 0,
      }));
  }
}

/** As in Amazon S3, the delete markers of lifecycle rules are not replicated. */
function makesVersion({ name }: KeyEvent): boolean {
  return name.startsWith('ObjectCreated') || name === 'ObjectRemoved:DeleteMarkerCreated';
}
