/**
 * Operations on inodes: attributes, link targets, extended attributes, and the file system as a whole.
 *
 * A change of owner arrives with FATTR_KILL_SUIDGID but without FATTR_MODE, so we must clear the set-id bits ourselves.
 */
import { Buffer } from 'node:buffer';
import { when, type Awaitable } from '../../../base/async/awaitable.js';
import { errnoNumber, OperatingError } from '../../../base/errors.js';
import { ACCESS_ACL } from '../../../engine/namespace/api/acl.js';
import { privilegesLost, S_ISGID, XATTR_CREATE } from '../../../engine/namespace/api/modes.js';
import type { Attributes, FileCaller, Ino, Namespace } from '../../../engine/namespace/api/namespace.js';
import { unorderedValidity, type FuseContext, type FuseOperation } from './context.js';
import {
  decodeGetattr,
  decodeGetxattr,
  decodeListxattr,
  decodeSetattr,
  decodeSetxattr,
  decodeStatx,
  decodeXattrName,
} from '../wire/decode.js';
import { encodeAttrOut, encodeSize, encodeStatfs, encodeStatx } from '../wire/encode.js';
import {
  ATTR_OUT_BYTES,
  GetattrFlag,
  GETXATTR_OUT_BYTES,
  Opcode,
  STATFS_OUT_BYTES,
  STATX_OUT_BYTES,
} from '../wire/protocol.js';
import type { FuseRequest } from '../wire/request.js';
import { isVirtual, refuseVirtual, virtualValue } from '../session/virtual-attributes.js';

/**
 * Returns an inode's mode without the set-id bits that a write, truncation or change of owner by this caller must
 * clear, or undefined if there are none. HANDLE_KILLPRIV_V2 makes this our job.
 */
function modeWithoutPrivileges(namespace: Namespace, ino: Ino, caller: FileCaller): Awaitable<number | undefined> {
  return when(namespace.getattr(ino), (attributes) => {
    const lost = privilegesLost(attributes, caller);
    return lost === 0 ? undefined : attributes.mode & ~lost;
  });
}

/**
 * Clears the set-id bits before an operation whose reply carries no attributes, and tells the kernel, which would
 * otherwise keep showing its cached mode.
 */
export function clearPrivileges(context: FuseContext, request: FuseRequest, ino = request.ino): Awaitable<void> {
  const { namespace } = context;
  return when(modeWithoutPrivileges(namespace, ino, request), (mode) => {
    if (mode !== undefined) return when(namespace.setattr(ino, { mode }, request), () => context.dropAttributes(ino));
    // The previous daemon may have died between clearing the bits and telling the kernel.
    return request.isResent() ? context.dropAttributes(ino) : undefined;
  });
}

/** Returns the handlers of the operations on attributes, by opcode. */
export function attributeOperations(context: FuseContext): Map<number, FuseOperation> {
  const { namespace, outbox, validity } = context;

  function getattr(request: FuseRequest): Awaitable<void> {
    const { flags, handle } = decodeGetattr(request);
    return when(
      namespace.getattr(request.ino, (flags & GetattrFlag.HANDLE) === 0 ? undefined : handle),
      (attributes) => {
        encodeAttrOut(outbox.memory, outbox.reserve(request, ATTR_OUT_BYTES), attributes, validity);
      },
    );
  }

  function statx(request: FuseRequest): Awaitable<void> {
    decodeStatx(request);
    return when(namespace.getattr(request.ino), (attributes) => {
      encodeStatx(outbox.memory, outbox.reserve(request, STATX_OUT_BYTES), attributes, validity);
    });
  }

  function setattr(request: FuseRequest): Awaitable<void> {
    const { change: asked, handle, killPrivileges } = decodeSetattr(request);
    const kills = (killPrivileges || asked.uid !== undefined || asked.gid !== undefined) && asked.mode === undefined;
    return when(kills ? modeWithoutPrivileges(namespace, request.ino, request) : undefined, (mode) => {
      const change = mode === undefined ? asked : { ...asked, mode };
      return when(namespace.setattr(request.ino, change, request, handle), (attributes) => {
        encodeAttrOut(outbox.memory, outbox.reserve(request, ATTR_OUT_BYTES), attributes, unorderedValidity(context));
      });
    });
  }

  function readlink(request: FuseRequest): Awaitable<void> {
    request.exactly(0);
    return when(namespace.readlink(request.ino), (target) => {
      outbox.pieces(request, [target]);
    });
  }

  async function statfs(request: FuseRequest): Promise<void> {
    request.exactly(0);
    const status = await namespace.statfs(request.ino);
    encodeStatfs(outbox.memory, outbox.reserve(request, STATFS_OUT_BYTES), status);
  }

  return new Map<number, FuseOperation>([
    [Opcode.GETATTR, getattr],
    [Opcode.STATX, statx],
    [Opcode.SETATTR, setattr],
    [Opcode.READLINK, readlink],
    [Opcode.STATFS, statfs],
  ]);
}

const ENODATA = errnoNumber('ENODATA');

/** Extended attributes. */
export function xattrOperations(context: FuseContext): Map<number, FuseOperation> {
  const { namespace, outbox } = context;

  function setxattr(request: FuseRequest): Awaitable<void> {
    const { name, value, flags, killSetGroup } = decodeSetxattr(request, context.kernel().extendsSetxattr);
    refuseVirtual(name);
    const copy = Buffer.from(value);
    // The kernel also sets this flag for default ACLs, which must not clear the bit.
    const cleared = killSetGroup && name === ACCESS_ACL ? clearSetGroup(request) : undefined;
    return when(cleared, () =>
      // Only XATTR_CREATE would fail if the request were resent, so only it needs a note.
      when((flags & XATTR_CREATE) === 0 ? undefined : note(request, name), () =>
        when(namespace.setxattr(request.ino, name, copy, flags, request), () => {
          outbox.done(request);
        }),
      ),
    );
  }

  function note(request: FuseRequest, name: string): Awaitable<void> {
    return when(namespace.getxattr(request.ino, name), (value) => {
      context.state.note(request.number(), value === undefined ? 0 : 1, 0);
    });
  }

  function clearSetGroup(request: FuseRequest): Awaitable<Attributes> {
    return when(namespace.getattr(request.ino), ({ mode }) =>
      namespace.setattr(request.ino, { mode: mode & ~S_ISGID }, request),
    );
  }

  /** Answers with a value for a buffer of `room` bytes. If `room` is 0, the caller wants only the length. */
  function sized(request: FuseRequest, value: Buffer, room: number): void {
    if (room === 0) {
      encodeSize(outbox.memory, outbox.reserve(request, GETXATTR_OUT_BYTES), value.length);
    } else if (value.length > room) {
      throw new OperatingError('ERANGE', `the value has ${value.length} bytes, but the buffer holds ${room}`);
    } else {
      outbox.pieces(request, [value]);
    }
  }

  function getxattr(request: FuseRequest): Awaitable<void> {
    const { name, bytes } = decodeGetxattr(request);
    const { ino } = request;
    return when(
      isVirtual(name) ? virtualValue(context.describe, ino, name) : namespace.getxattr(ino, name),
      (value) => {
        if (value === undefined) outbox.error(request, ENODATA);
        else sized(request, value, bytes);
      },
    );
  }

  function listxattr(request: FuseRequest): Awaitable<void> {
    const bytes = decodeListxattr(request);
    // Only root sees trusted.*, as on other file systems.
    const hidden = (name: string): boolean => isVirtual(name) || (request.uid !== 0 && name.startsWith('trusted.'));
    return when(namespace.listxattr(request.ino), (names) => {
      const shown = names.filter((name) => !hidden(name));
      sized(request, Buffer.from(shown.map((name) => `${name}\0`).join(''), 'latin1'), bytes);
    });
  }

  function removexattr(request: FuseRequest): Awaitable<void> {
    const name = decodeXattrName(request);
    refuseVirtual(name);
    return when(note(request, name), () =>
      when(namespace.removexattr(request.ino, name, request), () => {
        outbox.done(request);
      }),
    );
  }

  return new Map<number, FuseOperation>([
    [Opcode.SETXATTR, setxattr],
    [Opcode.GETXATTR, getxattr],
    [Opcode.LISTXATTR, listxattr],
    [Opcode.REMOVEXATTR, removexattr],
  ]);
}
