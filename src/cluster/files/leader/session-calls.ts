/** Carries out the calls that need a session: those about leases, locks, batches and blobs. */
import { ignoreCodes } from '../../../base/expected-errors.js';
import { opensForWrite } from '../../../engine/namespace/api/modes.js';
import { CAPABILITY } from '../../../engine/namespace/api/acl.js';
import type { Ino, OpenHandle } from '../../../engine/namespace/api/namespace.js';
import { isControlInode } from '../../../frontend/fuse/session/control-directory.js';
import { GRANT_BYTES_MAX } from '../limits.js';
import type { ChangingCalls, ReopenedFile, RepeatableCalls, Served, SessionCalls } from '../protocol.js';
import { receivedCaller, type CallContext } from './call-context.js';
import type { ChangeContext } from './changing-calls.js';
import { readOpenFile } from './reading-calls.js';
import type { FileServices } from './services.js';
import type { Session } from './session.js';
import type { StagedBlobs } from './staged-blobs.js';

/** The state of one connection. */
export interface Connected {
  readonly services: FileServices;
  readonly session: Session;
  readonly staged: StagedBlobs;
  /** The handles that the mount has named in `reopen`. */
  readonly reopened: Set<OpenHandle>;
}

const ROOT_CALLER = { uid: 0, gid: 0, pid: 0 };

async function reopen({ namespace, pool, files }: CallContext, file: ReopenedFile): Promise<void> {
  const { handle: chosen, ino, flags, isUnnamed } = file;
  if (!files.isNew(chosen)) return;
  if (flags === undefined) return files.hold(namespace, chosen, ino);
  const handle = opensForWrite(flags)
    ? await pool.remoteFiles.reopen(ino, flags, isUnnamed)
    : await namespace.open(ino, flags, ROOT_CALLER);
  await files.keep(namespace, chosen, [ino, handle], flags);
}

export function sessionCalls(
  context: CallContext,
  { services, session, staged, reopened }: Connected,
): Served<Omit<SessionCalls, 'renew'> & Pick<RepeatableCalls, 'release'>> {
  const { pool, files } = context;
  const { sessions } = services;
  const { locks } = sessions;
  return {
    reopen: async (listed) => {
      for (const file of listed) {
        reopened.add(file.handle);
        // A file that is gone fails when it is used.
        await reopen(context, file).catch(ignoreCodes('ESTALE', 'ENOENT', 'ENFILE', 'EIO'));
      }
    },
    resume: async () => {
      for (const chosen of files.handles) {
        if (!reopened.has(chosen)) await files.release(chosen);
      }
      for (const ino of locks.lockedInodes(session.id)) {
        await locks.free(session.id, ino, ({ handle }) => !reopened.has(handle));
      }
      reopened.clear();
      sessions.resumed(session);
      return locks.lockedInodes(session.id);
    },
    awaitRecalls: async () => void (await sessions.leases.recalled(session.lease)),
    leave: () => sessions.leave(session),
    release: async (chosen) => {
      const ino = files.inoOf(chosen);
      if (ino !== undefined) await locks.free(session.id, ino, ({ handle }) => handle === chosen);
      // The kernel keeps the pages.
      if (ino !== undefined) session.lease.show(ino);
      await files.release(chosen);
      return ino !== undefined && locks.hasLocks(session.id, ino);
    },
    testLock: (lock) => locks.findConflict(session.id, files.file(lock.handle)[0], lock),
    locate: async (chosen, offset, bytes) => {
      const [ino, handle] = files.file(chosen);
      const isLive = !isControlInode(ino) && pool.oldState.filesOf(ino) === undefined;
      const located = isLive ? await pool.remoteFiles.locate(ino, handle, offset, bytes) : undefined;
      return located ?? readOpenFile(context, chosen, offset, bytes);
    },
    claim: (chosen, bytes, returnedBytes) => {
      context.checkWritable();
      const grant = files.grant(pool.remoteFiles, chosen);
      grant.subtract(returnedBytes);
      return grant.add(Math.min(bytes, GRANT_BYTES_MAX));
    },
    stage: (chosen, blob, bytes) => {
      context.checkWritable();
      return staged.stage(files.file(chosen), blob, bytes);
    },
    discard: (blobs) => staged.discard(blobs),
  };
}

export function sessionChanges(
  context: ChangeContext,
  { services, session, staged }: Connected,
): Served<Pick<ChangingCalls, 'commit' | 'setLock'>> {
  const { pool, files, recordChange } = context;
  const { locks } = services.sessions;
  return {
    commit: async (chosen, sent, caller) => {
      const file = files.file(chosen);
      try {
        const batch = staged.resolve(sent);
        await context.alone(file[0], async () => {
          await removeCapabilities(context, file[0]);
          const writer = { ...receivedCaller(caller), recordChange };
          await pool.remoteFiles.write(...file, batch, writer, files.grant(pool.remoteFiles, chosen));
        });
      } finally {
        await staged.discard(sent.ranges.map(({ content }) => content).filter((each) => typeof each === 'number'));
      }
    },
    // A request that runs twice has the same effect, so it needs no receipt.
    setLock: async (request) => {
      const [ino] = files.file(request.handle);
      const isGranted = await locks.set(session.id, ino, request);
      return { isGranted, hasLocks: locks.hasLocks(session.id, ino) };
    },
  };
}

/** A write ends a file's capabilities. The kernel does not remove them for a direct write, such as an append. */
async function removeCapabilities({ pool }: ChangeContext, ino: Ino): Promise<void> {
  if ((await pool.getxattr(ino, CAPABILITY)) !== undefined) await pool.removexattr(ino, CAPABILITY);
}
