/**
 * Simulates an S3 client with a bucket of its own. Whatever was acknowledged must survive every crash. A call that
 * failed or got no answer may or may not have taken effect, but never in part.
 */
import { createHash } from 'node:crypto';
import { must } from '../../../src/base/assert.js';
import type { Random } from '../../../src/base/async/clock.js';
import type { ReaderPurpose, ServedStore, Terms } from '../../../src/frontend/s3/api/store.js';
import { createWriteCondition } from '../../../src/frontend/s3/calls/condition.js';
import { S3Error } from '../../../src/frontend/s3/protocol/errors.js';
import type {
  Bucket,
  Draft,
  ObjectStore,
  PartName,
  MultipartUpload,
} from '../../../src/engine/namespace/api/object-store.js';
import { expect } from '../violation.js';
import { WorkerKilled } from './front-end.js';
import { applyRule } from './lifecycle-pass.js';
import { Session } from './session.js';

const KEYS = ['a', 'a/b', 'a/c/d', 'e', 'e//f'];
/** This key is always a file of that name, so the console's operator can replace and delete it too. */
const PATH_KEY = 'e';
const owner = { uid: 0, gid: 0, name: 'ann' };
/** Stands for a key or part that does not exist. */
const NONE = '';

const md5 = (data: Uint8Array): string => createHash('md5').update(data).digest('hex');

type Work<T, Store = ObjectStore> = (store: Store, bucket: Bucket) => Promise<T>;

/** A multipart upload whose creation was acknowledged. */
interface OpenUpload {
  readonly name: MultipartUpload;
  /** The acknowledged parts, by number. */
  readonly parts: Map<number, Buffer>;
  /** True once a completion or an abort was tried. */
  ending: boolean;
}

export class ObjectClient extends Session {
  /** The MD5s that each key may have. After an acknowledged change there is only one. */
  readonly #possible = new Map(KEYS.map((key) => [key, new Set([NONE])]));
  /** The MD5s of the operator's uploads, whose ETags are no digests. */
  readonly #uploadedByPath = new Set<string>();
  #upload: OpenUpload | undefined;

  get #store(): ObjectStore {
    return this.namespace.objects;
  }

  get #bucket(): Bucket {
    return must(this.#store.buckets.get(this.name), 'the bucket was acknowledged');
  }

  override async enter(): Promise<void> {
    await this.#store.buckets.create({ name: this.name, owner: 'main', creator: owner });
  }

  /** Starts a random operation. */
  start(random: Random): void {
    const key = must(this.pick(random, KEYS), 'there are keys');
    const data = this.world.content(random.bytes(random.below(random.below(2) === 0 ? 3000 : 200_000)));
    this.frontEnd.follow(random);
    const operations = [
      () => (this.frontEnd.choose(true, false) ? this.#put(key, data) : this.#putIf(key, data)),
      () => (key === PATH_KEY ? this.#putByPath(data) : this.#put(key, data)),
      () => (key === PATH_KEY && data.length % 2 === 0 ? this.#removeByPath() : this.#delete(key)),
      () => this.#copy(must(this.pick(random, KEYS), 'there are keys'), key),
      () => (this.frontEnd.choose(true, false, false) ? this.#verify(key) : this.#readAtRisk(key)),
      () => (random.below(2) === 0 ? this.#expire(key) : this.#transition(key, random)),
      () => this.#continueUpload(key, data, random),
      () => this.#continueUpload(key, data, random),
      () => this.#continueUpload(key, data, random),
    ];
    this.begin(must(this.pick(random, operations), 'there are operations')());
  }

  /** Runs a call on the present process, which it keeps using after a crash. Returns undefined if it failed. */
  async #try<T>(what: string, work: Work<T>): Promise<{ value: T } | undefined> {
    const { value, error } = await this.call(() => work(this.#store, this.#bucket));
    if (error === undefined) this.world.count(`objects: ${what}`);
    else this.excuse(error, `objects:${what}`);
    return error === undefined ? { value } : undefined;
  }

  /** Makes a call a request of S3, which may pass through a worker. */
  #request<T>(work: Work<T, ServedStore>): Work<T> {
    return (_, bucket) => this.frontEnd.serve((store) => work(store, bucket));
  }

  /** Runs a request that only reads, in a worker that is not killed. */
  #ask<T>(work: Work<T, ServedStore>): Promise<T> {
    const bucket = this.#bucket;
    return this.must(() => this.frontEnd.serve((store) => work(store, bucket), false));
  }

  async #change(key: string, digest: string, what: string, work: Work<unknown>): Promise<void> {
    this.#possible.get(key)?.add(digest);
    if ((await this.#try(what, work)) !== undefined) this.#possible.set(key, new Set([digest]));
  }

  #put(key: string, data: Buffer, terms?: Terms): Promise<void> {
    return this.#change(
      key,
      md5(data),
      terms === undefined ? 'put' : 'put with a condition',
      this.#putting(key, data, terms),
    );
  }

  #putting(key: string, data: Buffer, terms: Terms | undefined): Work<void> {
    const options = {
      owner,
      etag: md5(data),
      metadata: new Map([['meta.a', 'b']]),
      precondition: terms && createWriteCondition(terms),
    };
    const bytes = this.frontEnd.choose(undefined, data.length, data.length);
    return this.#request((store, bucket) =>
      withDraft(store, bucket, { key, bytes }, async (draft) => {
        await draft.write(data);
        await store.put(bucket, key, draft, options);
      }),
    );
  }

  /** Puts an object on a condition that holds, or on one that does not. */
  async #putIf(key: string, data: Buffer): Promise<void> {
    const present = await this.#ask((store, bucket) => store.head(bucket, key));
    const isAbsent = { key, ifNoneMatch: ['*'] };
    const isPresent = { key, ifMatch: [present?.etag ?? '*'] };
    if (this.frontEnd.choose(true, false)) return this.#put(key, data, present === undefined ? isAbsent : isPresent);
    const put = this.#putting(key, data, present === undefined ? isPresent : isAbsent);
    const { error } = await this.call(() => put(this.#store, this.#bucket));
    expect(error !== undefined, 'names', `${this.name}: "${key}" was put despite its condition`);
    if (error instanceof S3Error) this.world.count(`objects: ${error.s3Code}`);
    else this.excuse(error, 'objects:put');
  }

  #delete(key: string): Promise<void> {
    return this.#change(
      key,
      NONE,
      'delete',
      this.#request((store, bucket) => store.delete(bucket, key)),
    );
  }

  #putByPath(data: Buffer): Promise<void> {
    const path = [this.name, PATH_KEY];
    this.#uploadedByPath.add(md5(data));
    return this.#change(PATH_KEY, md5(data), 'put by path', async () => {
      const { paths } = this.namespace;
      const draft = await paths.draft(path, data.length, true);
      await draft
        .write(data)
        .then(() => paths.put(path, draft, true))
        .finally(() => draft.close());
    });
  }

  #removeByPath(): Promise<void> {
    return this.#change(PATH_KEY, NONE, 'remove by path', async () => {
      const { namespace } = this;
      const found = await namespace.lookup(this.#bucket.directory, PATH_KEY);
      if (found === undefined) return namespace.syncAll();
      namespace.forget(found.ino, 1);
      await namespace.paths.remove([this.name, PATH_KEY], found.ino, 1);
    });
  }

  async #copy(from: string, key: string): Promise<void> {
    const etag = await this.#verify(from);
    if (etag === NONE) return;
    await this.#change(
      key,
      etag,
      'copy',
      this.#request((store, bucket) =>
        withDraft(store, bucket, { key }, async (draft) => {
          const source = must(await store.open(bucket, from), 'it was just read');
          await draft.share(source, 0, source.info.size).finally(() => source.close());
          await store.put(bucket, key, draft, { owner, etag, metadata: new Map() });
        }),
      ),
    );
  }

  /** A lifecycle rule deletes the objects below a prefix, and aborts the uploads there. */
  async #expire(prefix: string): Promise<void> {
    const keys = KEYS.filter((key) => key.startsWith(prefix));
    for (const key of keys) this.#possible.get(key)?.add(NONE);
    if (this.#upload?.name.key.startsWith(prefix) === true) this.#upload.ending = true;
    const rule = { Expiration: { Days: 1 }, AbortIncompleteMultipartUpload: { DaysAfterInitiation: 1 } };
    const done = await this.#try('expire', (store, bucket) => applyRule(this.world, { store, bucket, prefix }, rule));
    for (const { action, key } of done?.value ?? []) {
      if (action === 'expire') this.#possible.set(key, new Set([NONE]));
    }
    if (done !== undefined) {
      for (const key of keys) {
        expect((await this.#verify(key)) === NONE, 'names', `${this.name}: "${key}" has not expired`);
      }
    }
  }

  /** A lifecycle rule moves the objects below a prefix to another class, which changes no content. */
  async #transition(prefix: string, random: Random): Promise<void> {
    const rule = {
      Transitions: [
        { Days: 1, StorageClass: must(this.pick(random, this.namespace.classes.defined.names()), 'STANDARD') },
      ],
    };
    await this.#try('transition', (store, bucket) => applyRule(this.world, { store, bucket, prefix }, rule));
  }

  async #continueUpload(key: string, data: Buffer, random: Random): Promise<void> {
    const upload = this.#upload;
    if (upload === undefined || upload.ending) {
      const wanted = { key, initiator: 'main', metadata: new Map(), checksumAlgorithm: '', checksumType: '' };
      const made = await this.#try(
        'create upload',
        this.#request((store, bucket) => store.uploads.create(bucket, wanted)),
      );
      this.#upload = made && { name: made.value, parts: new Map(), ending: false };
    } else if (upload.parts.size === 0 || random.below(2) === 0) {
      await this.#putPart(upload, 1 + random.below(3), data);
    } else {
      await this.#end(upload, random.below(4) > 0);
    }
  }

  async #putPart({ name, parts }: OpenUpload, number: number, data: Buffer): Promise<void> {
    parts.delete(number);
    const announced = this.frontEnd.choose({}, { bytes: data.length, part: { upload: name.id, number } });
    const done = await this.#try(
      'put part',
      this.#request((store, bucket) =>
        withDraft(store, bucket, { key: name.key, ...announced }, async (draft) => {
          await draft.write(data);
          await store.uploads.putPart(bucket, name, draft, { number, etag: md5(data), checksum: '' });
        }),
      ),
    );
    if (done !== undefined) parts.set(number, data);
  }

  async #end(upload: OpenUpload, completes: boolean): Promise<void> {
    const { name, parts } = upload;
    const all = await this.#ask((store, bucket) => store.uploads.parts(bucket, name, 0, 9));
    const found = all.filter(
      ({ number, etag }) => parts.has(number) && etag === md5(parts.get(number) ?? Buffer.alloc(0)),
    );
    expect(found.length === parts.size, 'I4 prefix', `${this.name}: an acknowledged part of upload ${name.id} is lost`);
    upload.ending = true;
    if (!completes) {
      return void (await this.#try(
        'abort',
        this.#request((store, bucket) => store.uploads.abort(bucket, name)),
      ));
    }
    const digest = md5(Buffer.concat(found.map(({ number }) => must(parts.get(number), 'filtered above'))));
    const options = { owner, etag: `${digest}-${found.length}` };
    await this.#change(
      name.key,
      digest,
      'complete',
      this.#request((store, bucket) => store.uploads.complete(bucket, name, found, options)),
    );
  }

  /** Reads a key, compares it with the model, and returns its MD5. */
  async #verify(key: string): Promise<string> {
    return this.#checked(key, await this.#ask(this.#reading(key)));
  }

  /** Reads a key in a worker that may be killed meanwhile. */
  async #readAtRisk(key: string): Promise<void> {
    const { value, error } = await this.call(() => this.#request(this.#reading(key))(this.#store, this.#bucket));
    if (error === undefined) this.#checked(key, value);
    else expect(error instanceof WorkerKilled, 'bytes', `${this.name}: cannot read: ${error.code} ${error.message}`);
  }

  #checked(key: string, digest: string): string {
    expect(
      this.#possible.get(key)?.has(digest) === true,
      'I4 prefix',
      `${this.name}: "${key}" is not as it was acknowledged`,
    );
    return digest;
  }

  /** Returns the call that computes the MD5 of a key, as a GET or a copy reads it. A HEAD may come first. */
  #reading(key: string): Work<string, ServedStore> {
    const purpose = this.frontEnd.choose<ReaderPurpose | undefined>(undefined, 'read', 'read');
    const describes = this.frontEnd.choose(false, true);
    return async (store, bucket) => {
      const described = describes ? await store.open(bucket, key, undefined, 'describe') : undefined;
      if (described !== undefined) await described.parts().finally(() => described.close());
      const reader = await store.open(bucket, key, undefined, purpose);
      if (reader === undefined) return NONE;
      const hash = createHash('md5');
      try {
        for await (const piece of reader.read(0, reader.info.size)) hash.update(piece);
      } finally {
        await reader.close();
      }
      const found = hash.digest('hex');
      const { etag } = reader.info;
      const matches =
        (etag.startsWith(found) || this.#uploadedByPath.has(found)) && (!describes || described?.info.etag === etag);
      expect(matches, 'I3 one swap', `${this.name}: the content of "${key}" does not match its ETag`);
      return found;
    };
  }

  /** Compares all keys and the listing with the model. */
  async compare(): Promise<void> {
    const existing: string[] = [];
    for (const key of KEYS) {
      if ((await this.#verify(key)) !== NONE) existing.push(key);
    }
    const { objects } = await this.#ask((store, bucket) =>
      store.list(bucket, { prefix: '', delimiter: '', after: '', limit: 100 }),
    );
    const listed = objects.map(({ key }) => key);
    expect(
      listed.join() === existing.join(),
      'names',
      `${this.name}: the listing has ${listed.join()}, expected ${existing.join()}`,
    );
  }

  /** Deletes all keys, and the bucket with its uploads. */
  async removeAll(): Promise<void> {
    for (const key of KEYS) await this.must(() => this.#store.delete(this.#bucket, key));
    await this.must(() => this.#store.buckets.delete(this.#bucket));
  }
}

async function withDraft(
  store: ServedStore,
  bucket: Bucket,
  { key, bytes, part }: { key: string; bytes?: number | undefined; part?: PartName },
  use: (draft: Draft) => Promise<void>,
): Promise<void> {
  const draft = await store.draft(bucket, key, bytes, undefined, part);
  await use(draft).finally(() => draft.close());
}
