/**
 * The object store of a worker. It answers from its copy of the settings what the pool's own store answers from memory.
 */
import { assert, must } from '../../../base/assert.js';
import { refuse } from '../../../base/errors.js';
import type * as api from '../../../engine/namespace/api/object-store.js';
import type { Cause, EventRow, ReplicationStatus } from '../../../engine/namespace/api/outbox.js';
import type { OtherPartitions, SourceStore } from '../api/partition.js';
import type { Conditional, ReaderPurpose, ServedAccounts, ServedStore, WithTerms } from '../api/store.js';
import { AnswerCache, answerCacheKey } from './answer-cache.js';
import { OwnerLink, type LinkOptions } from './link.js';
import { unpackListing } from './packed-listing.js';
import {
  storedBytes,
  type Approved,
  type BucketName,
  type DraftContent,
  type WorkerHandle,
  type Rechecked,
  type StoreNotices,
} from './protocol.js';
import { RemoteDraft } from './remote-draft.js';
import { RemoteReader } from './remote-reader.js';
import { SettingsCopy } from './settings.js';

/** The attempts at a change whose permission depends on the object's ACL or tags, while others keep changing those. */
export const RECHECKS_MAX = 32;

export interface RemoteStoreOptions extends LinkOptions {
  /** Returns the owner's present generation of the settings. */
  readonly generation: () => number;
  /** Returns the owner's present count of commits. Without it, the store keeps no answers. */
  readonly commits: (() => number) | undefined;
}

const nameOf = ({ name, directory, owner, requester }: api.Bucket): BucketName => [name, directory, owner, requester];
/** The caller may give a user with all of its policies, or an upload with all of its metadata. */
const ownerOf = ({ uid, gid, name }: api.FileOwner): api.FileOwner =>
  name === undefined ? { uid, gid } : { uid, gid, name };
const uploadOf = ({ key, id }: api.UploadName): api.UploadName => ({ key, id });

function withTerms<Options extends Conditional<object>>(options: Options): WithTerms<Options> {
  return { ...options, precondition: options.precondition?.terms };
}

function publish<T>(draft: api.Draft, send: (content: DraftContent) => Promise<T>): Promise<T> {
  assert(draft instanceof RemoteDraft, 'the draft is of this store');
  return draft.publish(send);
}

/**
 * A check cannot run in the owner's transaction, so it runs here, and the transaction requires the metadata that it has
 * seen.
 */
async function rechecking(
  check: api.MetadataCheck | undefined,
  change: (approved: Approved) => Promise<Rechecked>,
): Promise<boolean> {
  let approved: Approved = check === undefined ? 'any' : undefined;
  for (let attempt = 0; attempt < RECHECKS_MAX; attempt++) {
    const result: Rechecked = await change(approved);
    if (typeof result === 'boolean') return result;
    if (check !== undefined) {
      approved = result;
      check(result);
    }
  }
  return refuse('EAGAIN', 'other requests keep changing the object');
}

export class RemoteStore implements ServedStore {
  readonly accounts: ServedAccounts;
  readonly classes: api.ClassNames;
  readonly buckets: ServedStore['buckets'];
  readonly uploads: ServedStore['uploads'];
  readonly versions: ServedStore['versions'];
  readonly outbox: ServedStore['outbox'];
  /** The other partitions, if the pool is one of a cluster. */
  readonly others: OtherPartitions;
  readonly #link: OwnerLink;
  readonly #channel: LinkOptions['channel'];
  readonly #settings: SettingsCopy;
  readonly #answers: AnswerCache;
  readonly #listeners = new Map<WorkerHandle, (event?: EventRow) => void>();

  constructor(options: RemoteStoreOptions) {
    const channel = options.channel;
    this.#channel = channel;
    const settings = new SettingsCopy(options.generation);
    this.#settings = settings;
    this.#link = new OwnerLink(options);
    this.#answers = new AnswerCache(options.commits);
    this.accounts = settings.accounts;
    this.classes = settings;
    channel.serve<StoreNotices>({
      settings: (change) => settings.apply(change),
      event: (handle, event) => this.#listeners.get(handle)?.(event),
      encodeBlob: (draft, recipe) => must(this.#link.senders.get(draft), 'a blob was offered').encode(recipe),
      writeBlob: (draft, places) => must(this.#link.senders.get(draft), 'a blob was offered').write(places),
    });
    this.buckets = {
      get: (name) => settings.buckets.get(name),
      all: () => [...settings.buckets.values()].sort((a, b) => (a.name < b.name ? -1 : 1)),
      create: (bucket) => channel.call('createBucket', bucket),
      delete: (bucket, keepFiles) => channel.call('deleteBucket', nameOf(bucket), keepFiles),
      configure: (bucket, name, value) => channel.call('configureBucket', nameOf(bucket), name, value),
      setVersioning: (bucket, change) => channel.call('setVersioning', nameOf(bucket), change),
    };
    this.uploads = {
      create: (bucket, upload) => channel.call('createUpload', nameOf(bucket), upload),
      get: (bucket, name) => channel.call('getUpload', nameOf(bucket), uploadOf(name)),
      list: (bucket, wanted) => channel.call('listUploads', nameOf(bucket), wanted),
      parts: (bucket, name, after, limit) =>
        channel.call('partsOfUpload', nameOf(bucket), uploadOf(name), after, limit),
      usage: (upload) => channel.call('usageOfUpload', upload),
      abort: (bucket, name) => channel.call('abortUpload', nameOf(bucket), uploadOf(name)),
      putPart: (bucket, name, draft, part) =>
        publish(draft, (content) => channel.call('putPart', nameOf(bucket), uploadOf(name), content, part)),
      complete: (bucket, name, parts, wanted, trailer) =>
        channel.call(
          'completeUpload',
          nameOf(bucket),
          uploadOf(name),
          parts,
          withTerms({ ...wanted, owner: ownerOf(wanted.owner) }),
          trailer,
        ),
    };
    this.versions = {
      list: (bucket, wanted) => channel.call('listVersions', nameOf(bucket), wanted),
      of: (bucket, key, limit, after) => channel.call('versionsOf', nameOf(bucket), key, limit, after),
      bySourceId: (bucket, key, id) => channel.call('bySourceId', nameOf(bucket), key, id),
      marker: (bucket, key, version) => channel.call('marker', nameOf(bucket), key, version),
      lock: (bucket, key, change, version, check, cause) =>
        rechecking(check, (approved) => channel.call('lock', nameOf(bucket), key, change, version, approved, cause)),
    };
    this.outbox = {
      targets: () => channel.call('targets'),
      setRules: (bucket, change) => channel.call('setRules', nameOf(bucket), change()),
      enable: () => channel.call('enableOutbox'),
      replicationStatus: (bucket, key, version) => this.#replicationStatus(nameOf(bucket), key, version),
      listen: (bucket, hear, requester) => this.#listen(bucket, hear, requester),
    };
    this.others = {
      exist: () => channel.call('othersExist'),
      buckets: () => channel.call('otherBuckets'),
      source: (name) => this.#source(name),
    };
  }

  refresh(): Promise<void> | undefined {
    return this.#settings.refresh();
  }

  settled(): Promise<void> {
    return this.#channel.call('settled');
  }

  checkWritable(): Promise<void> {
    return this.#channel.call('checkWritable');
  }

  space(): ReturnType<api.ObjectStore['space']> {
    return this.#channel.call('space');
  }

  async isInMirror(bucket: api.Bucket, key: string): Promise<boolean> {
    return this.#settings.hasMirrors && this.#channel.call('isInMirror', nameOf(bucket), key);
  }

  head(bucket: api.Bucket, key: string, version?: api.VersionId): Promise<api.ObjectInfo | undefined> {
    return this.#channel.call('head', nameOf(bucket), key, version);
  }

  open(
    bucket: api.Bucket,
    key: string,
    version?: api.VersionId,
    purpose?: ReaderPurpose,
  ): Promise<api.ObjectReader | undefined> {
    return purpose === undefined
      ? this.#open(nameOf(bucket), key, version)
      : this.#openCached(nameOf(bucket), key, version, purpose);
  }

  list(bucket: api.Bucket, options: api.ObjectListOptions): Promise<api.ObjectListing> {
    return this.#channel.call('list', nameOf(bucket), options).then(unpackListing);
  }

  draft(...[bucket, key, bytes, storageClass, part, owner]: Parameters<ServedStore['draft']>): Promise<api.Draft> {
    return RemoteDraft.open(this.#link, [nameOf(bucket), key, bytes, storageClass, part, owner && ownerOf(owner)]);
  }

  put(
    bucket: api.Bucket,
    key: string,
    draft: api.Draft,
    options: Conditional<api.PutOptions>,
  ): Promise<api.ObjectSummary> {
    const sent = withTerms({ ...options, owner: ownerOf(options.owner) });
    return publish(draft, (content) => this.#channel.call('put', nameOf(bucket), key, content, sent));
  }

  updateMetadata(
    bucket: api.Bucket,
    key: string,
    changes: ReadonlyMap<string, string | undefined>,
    version?: api.VersionId,
    check?: api.MetadataCheck,
    cause?: Cause,
  ): Promise<boolean> {
    return rechecking(check, (approved) =>
      this.#channel.call('updateMetadata', nameOf(bucket), key, changes, version, approved, cause),
    );
  }

  delete(bucket: api.Bucket, key: string, options: Conditional<api.DeleteOptions> = {}): Promise<api.Deleted> {
    return this.#channel.call('delete', nameOf(bucket), key, withTerms(options));
  }

  close(): void {
    this.#link.close();
  }

  /** Opens an object that the owner keeps open, so that a draft can share its content. */
  async #open(
    bucket: BucketName,
    key: string,
    version: api.VersionId | undefined,
  ): Promise<api.ObjectReader | undefined> {
    const handle = this.#link.newHandle();
    const opened = await this.#channel.call('open', bucket, key, version, handle, 'handle');
    return opened && new RemoteReader(this.#link, opened.info, handle, undefined, opened.canPin);
  }

  async #openCached(
    bucket: BucketName,
    key: string,
    version: api.VersionId | undefined,
    purpose: ReaderPurpose,
  ): Promise<api.ObjectReader | undefined> {
    const link = this.#link;
    const answers = this.#answers;
    const question = answerCacheKey('open', bucket, key, version);
    const kept = answers.get(question);
    if (kept !== undefined && (kept.info === undefined || purpose === 'describe')) {
      return kept.info && new RemoteReader(link, kept.info, undefined, undefined, false);
    }
    const buffer = purpose === 'read' ? link.small.take() : undefined;
    if (kept?.info !== undefined && kept.content !== undefined) {
      // The cache may reuse its memory while the response is being sent.
      buffer?.set(kept.content);
      return new RemoteReader(link, kept.info, undefined, buffer, false);
    }
    const handle = link.newHandle();
    const commits = answers.validate();
    let content: typeof buffer;
    try {
      const wanted = buffer === undefined ? 'info' : link.placeOf(buffer, buffer.length);
      const opened = await this.#channel.call('open', bucket, key, version, handle, wanted);
      if (opened?.left === 'handle') return new RemoteReader(link, opened.info, handle, undefined, opened.canPin);
      const info = opened?.info;
      if (opened?.left === 'content') content = buffer;
      answers.keep(question, commits, { info, content: info && content?.subarray(0, storedBytes(info)) });
      return info && new RemoteReader(link, info, undefined, content, false);
    } finally {
      if (buffer !== undefined && content === undefined) link.small.give(buffer);
    }
  }

  async #replicationStatus(
    bucket: BucketName,
    key: string,
    version: api.VersionId,
  ): Promise<ReplicationStatus | undefined> {
    const answers = this.#answers;
    const question = answerCacheKey('replicationStatus', bucket, key, version);
    const kept = answers.get(question);
    if (kept !== undefined) return kept.replication;
    const commits = answers.validate();
    const replication = await this.#channel.call('replicationStatus', bucket, key, version);
    answers.keep(question, commits, { replication });
    return replication;
  }

  async #listen(
    bucket: api.Bucket | undefined,
    hear: (event?: EventRow) => void,
    requester: api.FileRequester | undefined,
  ): Promise<() => void> {
    const handle = this.#link.newHandle();
    this.#listeners.set(handle, hear);
    try {
      await this.#channel.call('listen', bucket && nameOf(bucket), handle, requester);
    } catch (error) {
      this.#listeners.delete(handle);
      throw error;
    }
    return () => {
      const wasListening = this.#listeners.delete(handle);
      if (wasListening) this.#channel.notify('release', handle);
    };
  }

  async #source(name: string): ReturnType<OtherPartitions['source']> {
    const channel = this.#channel;
    const bucket = await channel.call('otherBucket', name);
    if (bucket === undefined) return undefined;
    const named = ({ requester }: api.Bucket): BucketName => [name, bucket.directory, bucket.owner, requester, true];
    const store: SourceStore = {
      head: (given, key, version) => channel.call('head', named(given), key, version),
      open: (given, key, version) => this.#open(named(given), key, version),
      versions: {
        marker: (given, key, version) => channel.call('marker', named(given), key, version),
        bySourceId: (given, key, id) => channel.call('bySourceId', named(given), key, id),
      },
    };
    return { bucket, store };
  }
}
