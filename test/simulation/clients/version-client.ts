/** Changes a versioned bucket of its own, through the object store and through the interface of the mount. */
import { must } from '../../../src/base/assert.js';
import type { Random } from '../../../src/base/async/clock.js';
import { isErrno } from '../../../src/base/errors.js';
import type { Retention } from '../../../src/engine/namespace/api/locks.js';
import type { OpenHandle, Ino } from '../../../src/engine/namespace/api/namespace.js';
import type { VersioningChange } from '../../../src/engine/namespace/api/object-store.js';
import type { PoolNamespace } from '../../../src/engine/filesystem/pool-namespace.js';
import { expect } from '../violation.js';
import type { World } from '../world/world.js';
import { applyRule } from './lifecycle-pass.js';
import { importVersion, owner, putObject } from './object-writes.js';
import { LABEL } from './session.js';
import * as model from './version-model.js';
import { VersionSession } from './version-session.js';

/** How the bucket begins. Only a bucket with Object Lock gets locks, and only the others are suspended. */
export type BucketKind = 'unversioned' | 'versioned' | 'locked';

export const versionWeights = [
  ['put', 5],
  ['delete', 2],
  ['deleteVersion', 5],
  ['restore', 2],
  ['list', 2],
  ['read', 1],
  ['configure', 2],
  ['lock', 5],
  ['write', 5],
  ['writeAmidOthers', 3],
  ['interruptWrite', 2],
  ['truncate', 2],
  ['rename', 3],
  ['unlink', 2],
  ['tamper', 1],
  ['lifecycle', 3],
] as const;

export type VersionOperation = (typeof versionWeights)[number][0];

const DIRECTORY = 'd';
/** No path begins with another, because a rename treats such a name as that of a backup. */
const PATHS = ['a', 'b', `${DIRECTORY}/c`];
/** The last key cannot be a path. */
const KEYS = [...PATHS, 'e//f'];
/** Beyond this number the client deletes versions, because it reads all of them after each crash. */
const VERSIONS_MAX = 16;
/** A pass removes each version on its own, so the model needs a state for each subset of those that are due. */
const EXPIRING_MAX = 4;
const O_RDWR = 2;
const NO_FLAGS = { noReplace: false, exchange: false };

interface OpenFile {
  readonly key: string;
  readonly ino: Ino;
  readonly handle: OpenHandle;
}

export class VersionClient extends VersionSession {
  #subdirectory: Ino = 0;

  constructor(
    world: World,
    private readonly kind: BucketKind,
  ) {
    super(world, 'versioned');
  }

  override async enter(): Promise<void> {
    const versioning: VersioningChange = {
      state: this.kind === 'unversioned' ? undefined : 'enabled',
      objectLock: this.kind === 'locked' || undefined,
    };
    ({ directory: this.directory } = await this.namespace.objects.buckets.create({
      name: this.name,
      owner: 'main',
      creator: owner,
      versioning,
    }));
    ({ ino: this.#subdirectory } = await this.namespace.mkdir(this.directory, DIRECTORY, 0o755, this.caller));
    this.assume({ versioning: versioning.state, hasDefaultRetention: false, keys: new Map() });
  }

  start(operation: VersionOperation, random: Random): void {
    this.begin(this.#run(operation, random));
  }

  async #run(operation: VersionOperation, random: Random): Promise<unknown> {
    const state = await this.state();
    const key = must(this.pick(random, KEYS), 'there are keys');
    const path = must(this.pick(random, PATHS), 'there are paths');
    const files = PATHS.filter((each) => model.fileOf(state, each) !== undefined);
    const file = this.pick(random, files);
    const onFile = (action: (key: string) => Promise<unknown>) => () =>
      file === undefined ? this.#write(path, random) : action(file);
    const migrates = this.world.seed % 5 === 4 && random.below(2) === 0;
    const operations: Record<VersionOperation, () => Promise<unknown>> = {
      put: () => (migrates ? this.#migrate(key, contentOf(this.world, random)) : this.#put(key, random)),
      delete: () => (migrates && state.versioning !== undefined ? this.#migrate(key, undefined) : this.#delete(key)),
      deleteVersion: () =>
        this.#withVersion(random, (...chosen) => this.#deleteVersion(...chosen, random.below(3) === 0)),
      restore: () => this.#withVersion(random, (...chosen) => this.#restore(...chosen)),
      list: () => this.observe(false),
      read: () => this.observe(true),
      configure: () => this.#configure(),
      lock: () =>
        this.#withVersion(random, (...chosen) =>
          this.#lock(...chosen, this.#lockChange(random), random.below(2) === 0),
        ),
      write: () => this.#write(path, random),
      writeAmidOthers: onFile((each) => this.#write(each, random, true)),
      interruptWrite: onFile((each) => this.#interruptWrite(each, random)),
      truncate: onFile((each) => this.#truncate(each, random)),
      rename: onFile((each) =>
        this.#rename(each, must(PATHS[(PATHS.indexOf(each) + 1 + random.below(2)) % PATHS.length], 'a path')),
      ),
      unlink: onFile((each) => this.#unlink(each)),
      lifecycle: () => this.#lifecycle(key, random),
      tamper: onFile((each) => this.#tamper(each, random)),
    };
    const isCrowded = [...state.keys.values()].flat().length > VERSIONS_MAX && random.below(4) > 0;
    return operations[isCrowded ? 'deleteVersion' : operation]();
  }

  async #put(key: string, random: Random): Promise<void> {
    const content = contentOf(this.world, random);
    const isLocked = this.kind === 'locked' && random.below(3) === 0;
    const lock = isLocked ? { retention: this.#retention(random), legalHold: random.below(4) === 0 } : model.UNLOCKED;
    this.frontEnd.follow(random);
    const done = await this.change('put', {
      work: (_, bucket) => this.frontEnd.serve((store) => putObject(store, bucket, key, content, lock)),
      outcomes: [model.put(await this.state(), key, content, lock)],
      isDurable: true,
    });
    if (done !== undefined) this.acknowledged(key, done.value.version);
  }

  /** Appends a version or a delete marker with an earlier time, as `ostraka migrate` does. */
  async #migrate(key: string, content: Buffer | undefined): Promise<void> {
    const state = await this.observe(false);
    const done = await this.change('migrate', {
      work: (namespace, bucket) => importVersion(namespace, bucket, key, content, Math.floor(this.nowMs / 1000) - 3600),
      outcomes: [model.added(state, key, { content, lock: model.UNLOCKED })],
      isDurable: true,
    });
    if (done !== undefined) this.acknowledged(key, done.value.version);
  }

  async #delete(key: string): Promise<void> {
    const done = await this.change('delete', {
      work: ({ objects }, bucket) => objects.delete(bucket, key),
      outcomes: [model.deleted(await this.state(), key)],
      isDurable: true,
    });
    if (done !== undefined) this.acknowledged(key, done.value.marker);
  }

  /** Picks a version, and in half of the cases the latest of its key. */
  async #withVersion(random: Random, action: (key: string, version: model.Version) => Promise<unknown>): Promise<void> {
    const { keys } = await this.stateWithIds();
    const count = random.below(2) === 0 ? 1 : Infinity;
    const all = [...keys].flatMap(([key, versions]) =>
      versions.slice(0, count).map((version) => [key, version] as const),
    );
    const chosen = this.pick(random, all);
    if (chosen !== undefined) await action(...chosen);
  }

  async #deleteVersion(key: string, { id, lock }: model.Version, bypassGovernance: boolean): Promise<void> {
    const state = await this.state();
    const others = model.versionsOf(state, key).filter((version) => version.id !== id);
    this.promised.delete(must(id, 'it was shown'));
    await this.change('delete version', {
      work: ({ objects }, bucket) => objects.delete(bucket, key, { version: id, bypassGovernance }),
      outcomes: [model.withVersions(state, key, others)],
      isForbidden: (nowMs) => model.forbidsRemoval(lock, nowMs, bypassGovernance),
      isDurable: true,
    });
  }

  async #restore(key: string, { id, content }: model.Version): Promise<void> {
    if (content === undefined) return;
    const done = await this.change('restore', {
      work: ({ objects }, bucket) => objects.versions.restore(bucket, key, must(id, 'it was shown')),
      outcomes: [model.addedFile(await this.state(), key, content)],
      isDurable: true,
    });
    if (done !== undefined) this.acknowledged(key, done.value?.version);
  }

  /**
   * A lifecycle rule moves all versions of a key to another class. It also removes the oldest ones, unless they are
   * locked.
   */
  async #lifecycle(key: string, random: Random): Promise<void> {
    // A pass lists the versions, after which a file no longer counts as new. The model learns that from a listing of
    // its own.
    const state = await this.observe(false);
    const versions = model.versionsOf(state, key);
    const kept = 1 + random.below(3);
    const due = model.beyondNewest(versions, kept);
    const expiring = due.length > EXPIRING_MAX ? [] : due;
    const StorageClass = must(this.pick(random, this.namespace.classes.defined.names()), 'STANDARD');
    const rule = {
      Transitions: [{ Days: 1, StorageClass }],
      NoncurrentVersionTransitions: [{ NoncurrentDays: 1, StorageClass }],
      ...(expiring === due && { NoncurrentVersionExpiration: { NoncurrentDays: 1, NewerNoncurrentVersions: kept } }),
    };
    const isLocked = ({ lock }: model.Version): boolean => model.forbidsRemoval(lock, this.nowMs, false);
    const unlocked = expiring.filter((version) => !isLocked(version));
    const survivors = expiring.reduce(
      (lists, gone) => [...lists, ...lists.map((list) => list.filter((each) => each !== gone))],
      [versions],
    );
    const stateOf = (list: readonly model.Version[]): model.BucketState => model.withVersions(state, key, list);
    for (const { id } of expiring) this.promised.delete(must(id, 'it was shown'));
    const done = await this.change('lifecycle', {
      work: ({ objects }, bucket) => applyRule(this.world, { store: objects, bucket, prefix: key }, rule),
      outcomes: survivors.filter((list) => !unlocked.some((version) => list.includes(version))).map(stateOf),
      partial: survivors.map(stateOf),
    });
    if (done === undefined) return;
    const locked = expiring.filter(isLocked);
    const left = model.versionsOf(await this.state(), key);
    for (const { id } of locked) {
      expect(
        left.some((version) => version.id === id),
        'I12 history',
        `${this.name}: a lifecycle rule removed the locked version ${id}`,
      );
    }
  }

  /** Switches the default retention of a bucket with Object Lock, and the versioning of any other. */
  async #configure(): Promise<void> {
    const state = await this.state();
    const versioning = state.versioning === 'enabled' && this.kind !== 'locked' ? 'suspended' : 'enabled';
    const hasDefaultRetention = this.kind === 'locked' && !state.hasDefaultRetention;
    const defaultRetention = hasDefaultRetention
      ? ({ mode: model.DEFAULT_RETENTION.mode, count: 1, unit: 'days' } as const)
      : null;
    await this.change('configure', {
      work: ({ objects }, bucket) => objects.buckets.setVersioning(bucket, { state: versioning, defaultRetention }),
      outcomes: [{ ...state, versioning, hasDefaultRetention }],
      isDurable: true,
    });
  }

  #retention(random: Random): Retention {
    const untilMs = this.nowMs + 1 + random.below(must(this.pick(random, [300, 3000, 20_000]), 'there are periods'));
    return { mode: random.below(2) === 0 ? 'governance' : 'compliance', untilMs };
  }

  #lockChange(random: Random): LockRequest {
    if (random.below(3) === 0) return { legalHold: random.below(2) === 0 };
    return {
      retention: random.below(5) === 0 ? null : this.#retention(random),
      bypassGovernance: random.below(2) === 0,
    };
  }

  /** @param byPath true to lock a current file as `ostraka lock` does */
  async #lock(key: string, { id, content, lock }: model.Version, request: LockRequest, byPath: boolean): Promise<void> {
    if (this.kind !== 'locked' || content === undefined) return;
    const state = await this.state();
    const { retention, legalHold = lock.legalHold, bypassGovernance = false } = request;
    const next = retention === undefined ? { ...lock, legalHold } : { retention: retention ?? undefined, legalHold };
    const ino =
      byPath && PATHS.includes(key) && model.fileOf(state, key)?.id === id ? await this.#inoOf(key) : undefined;
    const versions = model
      .versionsOf(state, key)
      .map((version) => (version.id === id ? { ...version, lock: next } : version));
    await this.change<unknown>('lock', {
      work: ({ objects, locker }, bucket) =>
        ino === undefined
          ? objects.versions.lock(bucket, key, request, id)
          : locker.set(ino, this.#place(key), request),
      outcomes: [model.withVersions(state, key, versions)],
      isForbidden: (nowMs) => model.forbidsRetention(lock, next.retention, nowMs, bypassGovernance),
      isDurable: true,
    });
  }

  #place(key: string): { parent: Ino; name: string } {
    const [first = '', second] = key.split('/');
    return second === undefined
      ? { parent: this.directory, name: first }
      : { parent: this.#subdirectory, name: second };
  }

  async #inoOf(key: string): Promise<Ino | undefined> {
    const { parent, name } = this.#place(key);
    return (await this.must(() => this.namespace.metadataStore.dirent(parent, name)))?.ino;
  }

  async #existingIno(key: string): Promise<Ino> {
    const ino = await this.#inoOf(key);
    expect(ino !== undefined, 'I12 history', `${this.name}: the current version of "${key}" has no file`);
    return ino;
  }

  /** Opens a file for writing, and creates it if necessary. */
  async #withOpen(key: string, use: (file: OpenFile, isCreated: boolean) => Promise<unknown>): Promise<void> {
    const state = await this.state();
    const { parent, name } = this.#place(key);
    const existing = model.fileOf(state, key) && (await this.#existingIno(key));
    const opened = await this.change(existing === undefined ? 'create' : 'open', {
      work: async (namespace) => {
        if (existing !== undefined) {
          return { ino: existing, handle: await namespace.open(existing, O_RDWR, this.caller) };
        }
        const { attributes, handle } = await namespace.create(parent, name, 0o644, O_RDWR, this.caller);
        namespace.forget(attributes.ino, 1);
        return { ino: attributes.ino, handle };
      },
      outcomes: [
        existing === undefined ? model.addedFile(state, key, Buffer.alloc(0), state.versioning !== undefined) : state,
      ],
      isForbidden: (nowMs) => model.locksFile(state, key, nowMs),
    });
    if (opened === undefined) return;
    const { ino, handle } = opened.value;
    await use({ key, ino, handle }, existing === undefined);
    const { error } = await this.call(() => this.namespace.release(ino, handle));
    if (error !== undefined) this.excuse(error, 'versions:release');
  }

  /** @param amidOthers true to show, replace, delete or lock the file while it is open */
  #write(key: string, random: Random, amidOthers = false): Promise<void> {
    const others = [
      () => this.observe(false),
      () => this.#put(key, random),
      () => this.#delete(key),
      () => this.#unlink(key),
      async () => {
        const version = model.fileOf(await this.observe(false), key);
        if (version !== undefined) await this.#lock(key, version, this.#lockChange(random), random.below(2) === 0);
      },
    ];
    return this.#withOpen(key, async (file, isCreated) => {
      const writesTwice = random.below(2) === 0;
      if (writesTwice && !(await this.#writeOnce(file, random, isCreated))) return;
      if (amidOthers) await must(this.pick(random, others), 'there are some')();
      await this.#writeOnce(file, random, !amidOthers && (isCreated || writesTwice));
    });
  }

  /** Writes and commits, perhaps after a truncation. Returns false if that failed. */
  async #writeOnce({ key, ino, handle }: OpenFile, random: Random, continues: boolean): Promise<boolean> {
    const state = await this.state();
    const old = (await this.#inoOf(key)) === ino ? model.fileOf(state, key)?.content : undefined;
    const data = contentOf(this.world, random);
    const truncates = random.below(3) === 0;
    const syncs = random.below(4) === 0;
    const base = truncates || old === undefined ? Buffer.alloc(0) : old;
    const offset = random.below(base.length + 1);
    const work = async (namespace: PoolNamespace): Promise<void> => {
      if (truncates) await namespace.setattr(ino, { size: 0 }, this.caller, handle);
      await namespace.write(ino, handle, offset, data, this.caller);
      await (syncs ? namespace.fsync(ino, handle) : namespace.flush(ino, handle));
    };
    // The file is now an older version, or is gone. Whatever the answer is, no version may change.
    if (old === undefined) {
      return (await this.change('write to a replaced file', { work, isForbidden: () => undefined })) !== undefined;
    }
    const done = await this.change('write', {
      work,
      outcomes: [model.overwritten(state, key, patched(base, offset, data), continues)],
      partial: truncates ? [model.overwritten(state, key, base, continues)] : [],
      isForbidden: (nowMs) => model.locksFile(state, key, nowMs),
      isDurable: syncs,
    });
    return done !== undefined;
  }

  /** Replaces a file, or puts it under a legal hold, while a write to it is not committed. */
  #interruptWrite(key: string, random: Random): Promise<void> {
    return this.#withOpen(key, async ({ ino, handle }) => {
      const state = await this.state();
      const data = contentOf(this.world, random);
      const content = contentOf(this.world, random);
      const holds = this.kind === 'locked' && random.below(2) === 0;
      const written = model.overwritten(
        state,
        key,
        patched(must(model.fileOf(state, key), 'it is open').content, 0, data),
        false,
      );
      const interrupted = (from: model.BucketState): model.BucketState =>
        holds
          ? model.withLatest(from, key, {
              lock: { ...must(model.fileOf(from, key), 'it is open').lock, legalHold: true },
              isNew: false,
            })
          : model.put(from, key, content, model.UNLOCKED);
      await this.change(holds ? 'lock during a write' : 'put during a write', {
        work: async (namespace, bucket) => {
          await namespace.write(ino, handle, 0, data, this.caller);
          if (holds) await namespace.objects.versions.lock(bucket, key, { legalHold: true });
          else await putObject(namespace.objects, bucket, key, content, model.UNLOCKED);
          await namespace.flush(ino, handle);
        },
        // A lock commits the write first, and a PUT need not.
        outcomes: holds ? [interrupted(written)] : [interrupted(written), interrupted(state)],
        partial: [written, interrupted(state)],
        isDurable: true,
      });
    });
  }

  async #truncate(key: string, random: Random): Promise<void> {
    const state = await this.state();
    const { content } = must(model.fileOf(state, key), 'the caller has chosen a file');
    const ino = await this.#existingIno(key);
    const resized = Buffer.alloc(random.below(3) === 0 ? 0 : random.below(content.length + 5000));
    if (resized.length === content.length) return;
    content.copy(resized);
    await this.change('truncate', {
      work: (namespace) => namespace.setattr(ino, { size: resized.length }, this.caller),
      outcomes: [model.overwritten(state, key, resized, false)],
      isForbidden: (nowMs) => model.locksFile(state, key, nowMs),
    });
  }

  async #rename(key: string, target: string): Promise<void> {
    const state = await this.state();
    const from = this.#place(key);
    const to = this.#place(target);
    await this.change('rename', {
      work: (namespace) => namespace.rename(from.parent, from.name, to.parent, to.name, NO_FLAGS),
      outcomes: [model.renamed(state, key, target)],
      isForbidden: (nowMs) => model.locksFile(state, key, nowMs) || model.locksFile(state, target, nowMs),
    });
  }

  async #unlink(key: string): Promise<void> {
    const state = await this.state();
    const { parent, name } = this.#place(key);
    await this.change('unlink', {
      work: (namespace) => namespace.unlink(parent, name),
      outcomes: [model.deleted(state, key)],
      isForbidden: (nowMs) => model.locksFile(state, key, nowMs),
    });
  }

  /** Tries a change that makes no version, and that a lock forbids. */
  async #tamper(key: string, random: Random): Promise<void> {
    const state = await this.state();
    const ino = await this.#existingIno(key);
    const mode = 0o600 | random.below(0o100);
    const label = Buffer.from(random.bytes(8));
    const renameParent = async (namespace: PoolNamespace): Promise<void> => {
      try {
        await namespace.rename(this.directory, DIRECTORY, this.directory, 'moved', NO_FLAGS);
      } catch (error) {
        if (isErrno(error, 'EXDEV')) return;
        throw error;
      }
      expect(false, 'I12 history', `${this.name}: a directory with a versioned file was renamed`);
    };
    const works: ((namespace: PoolNamespace) => unknown)[] = [
      (namespace) => namespace.setattr(ino, { mode }, this.caller),
      (namespace) => namespace.setxattr(ino, LABEL, label, 0),
      ...(state.versioning !== undefined && key.startsWith(DIRECTORY) ? [renameParent] : []),
    ];
    const work = must(this.pick(random, works), 'there are some');
    await this.change('tamper', { work, isForbidden: (nowMs) => model.locksFile(state, key, nowMs) });
  }

  /** Compares all versions with the model, and the files of the mount with the current ones. */
  async compare(): Promise<void> {
    const state = await this.observe(true);
    for (const key of PATHS) {
      const ino = await this.#inoOf(key);
      const wanted = model.fileOf(state, key)?.content;
      const isRight =
        ino === undefined ? wanted === undefined : wanted?.equals((await this.find(ino)).content) === true;
      expect(isRight, 'I12 history', `${this.name}: the file "${key}" is not the current version`);
    }
  }

  /**
   * Deletes all versions and the bucket. With an even seed, a snapshot then brings everything back for a second
   * deletion.
   */
  async removeAll(): Promise<void> {
    if (this.world.seed % 2 === 1) return this.#deleteBucket();
    const { snapshots, metadataStore, ownerQuotas } = this.namespace;
    // A restore leaves out what does not fit.
    for (const each of [...metadataStore.ownerQuotas.rows.keys()]) {
      await this.must(() => ownerQuotas.set(each, { bytesMax: null, inodesMax: null }));
    }
    const state = await this.observe(true);
    const snapshot = await this.must(() => snapshots.create(this.name));
    await this.#deleteBucket();
    await this.must(() => snapshots.restore(snapshot, [this.name], [this.name]));
    await this.must(() => snapshots.delete(this.name));
    this.directory = this.bucket.directory;
    this.#subdirectory = must(await metadataStore.dirent(this.directory, DIRECTORY), 'it was restored').ino;
    this.assume(state);
    await this.compare();
    this.world.count('versions: buckets restored');
    await this.#deleteBucket();
  }

  /** It tries each version in compliance mode just before the end of its retention, and at the end. */
  async #deleteBucket(): Promise<void> {
    const { clock } = must(this.world.process, 'a running process');
    for (const [key, versions] of (await this.observe(true)).keys) {
      for (const version of versions) {
        if (version.lock.legalHold) await this.#lock(key, version, { legalHold: false }, false);
        const released = { ...version, lock: { ...version.lock, legalHold: false } };
        const endMs = version.lock.retention?.mode === 'compliance' ? version.lock.retention.untilMs : 0;
        for (const atMs of [endMs - 1, endMs]) {
          if (this.nowMs < atMs) await clock.sleep(atMs - this.nowMs);
          await this.#deleteVersion(key, released, true);
          if (model.versionsOf(await this.state(), key).every(({ id }) => id !== version.id)) break;
        }
      }
    }
    await this.must(() => this.namespace.rmdir(this.directory, DIRECTORY));
    await this.must(() => this.namespace.objects.buckets.delete(this.bucket));
  }
}

interface LockRequest {
  readonly retention?: Retention | null;
  readonly legalHold?: boolean;
  readonly bypassGovernance?: boolean;
}

/** Half of the contents are small enough to be stored inline and packed later. */
function contentOf(world: World, random: Random): Buffer {
  return world.content(random.bytes(1 + random.below(random.below(2) === 0 ? 3000 : 80_000)));
}

function patched(content: Buffer, offset: number, data: Buffer): Buffer {
  return Buffer.concat([content.subarray(0, offset), data, content.subarray(offset + data.length)]);
}
