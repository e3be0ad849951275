/** What each call of the mount needs. The type makes a new call of `Namespace` an error until it has a case. */
import type { AllocateMode, Namespace } from '../../src/engine/namespace/api/namespace.js';
import { O_RDONLY, O_RDWR, O_TRUNC, readAll, root } from '../engine/namespace/fixture.js';
import { CONTENT, OLD_VERSION, simply, type Case, type Cases, type Need, type Place } from './rig.js';

const NEW_INODE: readonly Need[] = ['inodes', 'space'];
/** A versioned bucket keeps a copy of the file, whose bytes take the place of the removed ones. */
const KEPT_COPY: readonly Need[] = ['inodes', 'index'];
const KEPT_AND_CHANGED: readonly Need[] = [...OLD_VERSION, 'index'];
const PLAIN_RENAME = { noReplace: false, exchange: false };

const works = (run: (place: Place) => unknown): Cases => ({ '': simply([], run) });
const withHandle = (run: (place: Place, handle: number) => unknown): Cases =>
  works((place) => place.opened(place.file, (handle) => run(place, handle), O_RDONLY));

/** Like the file systems of Linux, these calls set the times before they try the change. */
const dating = (each: Case): Case => ({ ...each, mayChange: 'the times of the file' });

const writing = (offset: number) => (place: Place) =>
  place.opened(place.file, (handle) => place.namespace.write(place.file, handle, offset, CONTENT, root));

const allocating = (offset: number, mode: Partial<AllocateMode>) => (place: Place) =>
  place.opened(place.file, (handle) =>
    place.namespace.allocate(
      place.file,
      handle,
      offset,
      CONTENT.length,
      { keepSize: false, punch: false, zero: false, ...mode },
      root,
    ),
  );

const renaming = (to: string) => (place: Place) =>
  place.namespace.rename(place.directory, 'file', place.directory, to, PLAIN_RENAME, root);

const link: Case = {
  needs: ['space'],
  // A file in a versioned bucket cannot have a second name.
  prepare: async ({ namespace, directory }) => {
    const { ino } = await namespace.symlink(directory, 'symlink', Buffer.from('file'), root);
    return () => namespace.link(ino, directory, 'second', root);
  },
};

/** `close` ends the pool, and the others only tell of the state in memory. */
type NoOperation =
  'close' | 'showsOldState' | 'forget' | 'openForWriting' | 'distrustsCache' | 'staleFile' | 'contentAtHand';

export const MOUNT_CASES: Readonly<Record<Exclude<keyof Namespace, NoOperation>, Cases>> = {
  lookup: works(({ namespace, directory }) => namespace.lookup(directory, 'file', root)),
  getattr: works(({ namespace, file }) => namespace.getattr(file)),
  hold: works(async ({ namespace, file }) => (await namespace.hold(file))()),
  readdir: works(({ namespace, directory }) => namespace.readdir(directory, 0, true, () => true)),
  fsyncdir: works(({ namespace, directory }) => namespace.fsyncdir(directory)),
  getxattr: works(({ namespace, file }) => namespace.getxattr(file, 'user.s3.tags')),
  listxattr: works(({ namespace, file }) => namespace.listxattr(file)),
  statfs: works(({ namespace, file }) => namespace.statfs(file)),
  syncAll: works(({ namespace }) => namespace.syncAll()),
  read: withHandle(({ namespace, file }, handle) => readAll(namespace, file, handle, 0, 100)),
  seek: withHandle(({ namespace, file }, handle) => namespace.seek(file, handle, 0, 'hole')),
  fsync: withHandle(({ namespace, file }, handle) => namespace.fsync(file, handle, false)),
  flush: withHandle(({ namespace, file }, handle) => namespace.flush(file, handle)),
  readlink: {
    '': {
      needs: [],
      prepare: async ({ namespace, directory }) => {
        const { ino } = await namespace.symlink(directory, 'symlink', Buffer.from('file'), root);
        return () => namespace.readlink(ino);
      },
    },
  },
  release: {
    'of a deleted file': {
      needs: [],
      prepare: async ({ namespace, directory, file }) => {
        const handle = await namespace.open(file, O_RDONLY, root);
        await namespace.unlink(directory, 'file', root);
        return () => namespace.release(file, handle);
      },
    },
  },
  open: {
    'for writing': simply([], (place) => place.opened(place.file, () => undefined), ['unexceeded']),
    'with O_TRUNC': simply([], (place) => place.opened(place.file, () => undefined, O_RDWR | O_TRUNC), KEPT_COPY),
  },
  setattr: {
    mode: simply(['saved'], ({ namespace, file }) => namespace.setattr(file, { mode: 0o600 }, root)),
    'size 0': simply([], ({ namespace, file }) => namespace.setattr(file, { size: 0 }, root), KEPT_COPY),
    'a larger size': simply(
      ['saved'],
      ({ namespace, file }) => namespace.setattr(file, { size: 1e6 }, root),
      KEPT_AND_CHANGED,
    ),
  },
  symlink: {
    '': simply(NEW_INODE, ({ namespace, directory }) => namespace.symlink(directory, 'new', Buffer.from('file'), root)),
  },
  mknod: { '': simply(NEW_INODE, ({ namespace, directory }) => namespace.mknod(directory, 'new', 0o10644, 0, root)) },
  mkdir: { '': simply(NEW_INODE, ({ namespace, directory }) => namespace.mkdir(directory, 'new', 0o755, root)) },
  create: {
    '': simply(NEW_INODE, async ({ namespace, directory }) => {
      const { attributes, handle } = await namespace.create(directory, 'new', 0o644, O_RDWR, root);
      await namespace.release(attributes.ino, handle);
    }),
  },
  createUnnamed: {
    '': simply(NEW_INODE, async ({ namespace, directory }) => {
      const { attributes, handle } = await namespace.createUnnamed(directory, 0o644, O_RDWR, root);
      await namespace.release(attributes.ino, handle);
    }),
  },
  link: { '': link },
  unlink: { '': simply(['saved'], ({ namespace, directory }) => namespace.unlink(directory, 'file', root)) },
  rmdir: {
    '': simply(['saved'], ({ namespace, directory }) => namespace.rmdir(directory, 'empty', root)),
    'of an object': {
      needs: ['saved'],
      prepare: async (place) => {
        await place.put('marker/', Buffer.alloc(0));
        return () => place.namespace.rmdir(place.directory, 'marker', root);
      },
    },
  },
  rename: {
    'to a new name': simply(['saved'], renaming('new'), KEPT_AND_CHANGED),
    'over a file': simply(['saved'], renaming('other'), KEPT_AND_CHANGED),
  },
  write: {
    'at the end': simply(['bytes', 'space'], writing(CONTENT.length), OLD_VERSION),
    'in place': simply(['space'], writing(0), OLD_VERSION),
  },
  allocate: {
    'at the end': {
      ...simply(['bytes', 'space'], allocating(CONTENT.length, {}), OLD_VERSION),
      mayChange: 'the reserved space, as on ext4',
    },
    'a hole': dating(simply(['saved'], allocating(0, { punch: true, keepSize: true }), KEPT_COPY)),
  },
  copyRange: {
    '': dating(
      simply(
        ['bytes', 'space'],
        (place) =>
          place.opened(place.file, (from) =>
            place.opened(place.other, (to) => {
              const target = { ino: place.other, handle: to, offset: CONTENT.length };
              return place.namespace.copyRange(
                { ino: place.file, handle: from, offset: 0 },
                target,
                CONTENT.length,
                root,
              );
            }),
          ),
        OLD_VERSION,
      ),
    ),
  },
  setxattr: {
    '': simply(['space'], ({ namespace, file }) => namespace.setxattr(file, 'user.a', Buffer.from('b'), 0, root)),
  },
  removexattr: { '': simply(['saved'], ({ namespace, file }) => namespace.removexattr(file, 'user.s3.tags', root)) },
};
