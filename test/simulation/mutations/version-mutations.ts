/** The mutations that remove a defence of versions or locks. */
import { INODE_HIDDEN } from '../../../src/metadata/index/schema/inode-row.js';
import { LockedFiles } from '../../../src/engine/namespace/files/locked-files.js';
import { ActiveInode } from '../../../src/engine/namespace/inodes/active-inode.js';
import { VersionHistory } from '../../../src/engine/objects/history.js';
import { MountVersions } from '../../../src/engine/objects/mount-versions.js';
import { ObjectChanges } from '../../../src/engine/objects/object-changes.js';
import type { MetadataTransaction } from '../../../src/engine/namespace/transactions/metadata-transaction.js';
import { over } from '../world/override.js';
import type { Mutation } from './mutation.js';

/** Replaces a method of a class for one history. */
export function replacing<T extends object, K extends keyof T>(
  prototype: T,
  name: K,
  replacement: (original: T[K]) => T[K],
): Mutation {
  return {
    patch: () => {
      const original = prototype[name];
      prototype[name] = replacement(original);
      return () => {
        prototype[name] = original;
      };
    },
  };
}

/** A permanent removal judges the lock by a wrong time. It does that before its first await. */
function removingWithClockError(errorMs: number): Mutation {
  return replacing(
    VersionHistory.prototype,
    'destroy',
    (destroy) =>
      function (this: VersionHistory, at, row, bypass) {
        const { clockWatch } = at.change;
        Object.defineProperty(clockWatch, 'trustedMs', { value: clockWatch.trustedMs + errorMs, configurable: true });
        const removal = destroy.call(this, at, row, bypass);
        Reflect.deleteProperty(clockWatch, 'trustedMs');
        return removal;
      },
  );
}

/** Keeps no versions for the transactions of the mount that match. */
function unversioned(matches: (change: MetadataTransaction) => boolean): Mutation {
  return replacing(
    MountVersions.prototype,
    'finish',
    (finish) =>
      function (this: MountVersions, change, unlinked) {
        return finish.call(
          this,
          matches(change) ? over(change, { names: new Map(), inodes: new Map([[0, undefined]]) }) : change,
          unlinked,
        );
      },
  );
}

const namesOf = ({ names }: MetadataTransaction): string =>
  [...names.values()].map(({ row }) => (row === undefined ? '-' : '+')).join('');
const changesHidden = ({ inodes }: MetadataTransaction): boolean =>
  [...inodes.values()].some((row) => row && row.flags & INODE_HIDDEN);

export const versionMutations = {
  'keep a version at a PUT': replacing(
    VersionHistory.prototype,
    'retire',
    (retire) =>
      function (this: VersionHistory, at, row) {
        return retire.call(
          this,
          { ...at, bucket: over(at.bucket, { versioning: 'suspended' }) },
          { ...row, version: 0 },
        );
      },
  ),
  'keep a version at an unlink': unversioned((change) => namesOf(change) === '-'),
  'keep versions at a rename': unversioned((change) => namesOf(change).length === 2),
  'keep a version at an overwrite': unversioned((change) => namesOf(change) === '' && !changesHidden(change)),
  'copy an older version before a descriptor changes it': unversioned(
    (change) => namesOf(change) === '' && changesHidden(change),
  ),
  'end a version that is shown': replacing(MountVersions.prototype, 'shown', () => () => undefined),
  'begin a version at each open': replacing(ActiveInode.prototype, 'endVersion', () => () => undefined),
  'show an id when it is durable': replacing(MountVersions.prototype, 'settled', () => async () => undefined),
  'answer when a version is durable': replacing(ObjectChanges.prototype, 'settled', () => async () => undefined),
  'free a deleted version': replacing(VersionHistory.prototype, 'destroy', () => async () => undefined),
  'guard locks in each transaction': {
    namespace: (namespace) => {
      namespace.metadataStore.hooks.guardLocks = () => undefined;
      return namespace;
    },
  },
  // The guard would stop the removal too, except under a default retention of the mount.
  'check the lock before a permanent removal': removingWithClockError(Infinity),
  'require the bypass for governance mode': replacing(
    VersionHistory.prototype,
    'destroy',
    (destroy) =>
      function (this: VersionHistory, at, row) {
        return destroy.call(this, at, row, true);
      },
  ),
  'end a retention on time': removingWithClockError(-1000),
  'commit a write before its file is locked': replacing(LockedFiles.prototype, 'needsFlush', () => () => false),
} satisfies Readonly<Record<string, Mutation>>;
