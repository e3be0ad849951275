/** The calls that a mount makes to its partition's leader, and their framing. README.md describes the design. */
import { Buffer } from 'node:buffer';
import type { Socket } from 'node:net';
import { deserialize } from 'node:v8';
import { crashOnBug, type ErrnoName } from '../../base/errors.js';
import type { AllocateMode, AttributeChange, Attributes, Caller, DirectoryEntry } from '../../namespace/api/namespace.js';
import type { FileSystemStatus, Handle, Ino, OpenPlace, RenameFlags } from '../../namespace/api/namespace.js';
import { FILE_MESSAGE_BYTES_MAX } from './limits.js';

export const FILES_SERVICE = 'files';
export const FILES_VERSION = 1;
const HEADER_BYTES = 8;

export type SentCaller = Pick<Caller, 'uid' | 'gid' | 'pid' | 'umask' | 'contexts' | 'writesFromCache'>;

/** The first call on a connection. */
export interface Hello {
  readonly version: number;
  /** The node on which the mount is. */
  readonly node: string;
  readonly readOnly: boolean;
  /** The mount options of these names, which decide what a snapshot shows. */
  readonly setId: boolean;
  readonly devices: boolean;
}

/** The calls that change nothing, or that may run twice. The mount chooses the handles, so they stay the same with the next leader. */
export interface RepeatableCalls {
  hello(hello: Hello): { readonly writable: boolean };
  lookup(parent: Ino, name: string, caller: SentCaller): Attributes | undefined;
  getattr(ino: Ino): Attributes;
  readlink(ino: Ino): Buffer;
  readdir(ino: Ino, offset: number): DirectoryEntry[];
  getxattr(ino: Ino, name: string): Buffer | undefined;
  listxattr(ino: Ino): string[];
  describe(ino: Ino, name: string): string | undefined;
  statfs(ino: Ino | undefined): FileSystemStatus;
  open(handle: Handle, ino: Ino, flags: number, caller: SentCaller): undefined;
  hold(handle: Handle, ino: Ino): undefined;
  read(handle: Handle, offset: number, bytes: number): Buffer;
  seek(handle: Handle, offset: number, whence: 'data' | 'hole'): number;
  flush(handle: Handle): undefined;
  fsync(handle: Handle): undefined;
  release(handle: Handle): undefined;
  syncAll(): undefined;
}

/** The calls that only the mount on the leader's node may make. */
export interface ChangingCalls {
  setattr(ino: Ino, change: AttributeChange, caller: SentCaller, handle: Handle | undefined): Attributes;
  symlink(parent: Ino, name: string, target: Uint8Array, caller: SentCaller): Attributes;
  mknod(parent: Ino, name: string, mode: number, rdev: number, caller: SentCaller): Attributes;
  mkdir(parent: Ino, name: string, mode: number, caller: SentCaller): Attributes;
  unlink(parent: Ino, name: string, caller: SentCaller): undefined;
  rmdir(parent: Ino, name: string, caller: SentCaller): undefined;
  rename(parent: Ino, name: string, newParent: Ino, newName: string, flags: RenameFlags, caller: SentCaller): undefined;
  link(ino: Ino, newParent: Ino, newName: string, caller: SentCaller): Attributes;
  /** Without a name, it creates an unnamed file. */
  create(handle: Handle, parent: Ino, name: string | undefined, mode: number, flags: number, caller: SentCaller): Attributes;
  write(handle: Handle, offset: number, data: Uint8Array, caller: SentCaller): number;
  allocate(handle: Handle, offset: number, bytes: number, mode: AllocateMode, caller: SentCaller): undefined;
  copyRange(source: OpenPlace, target: OpenPlace, bytes: number, caller: SentCaller): number;
  setxattr(ino: Ino, name: string, value: Uint8Array, flags: number, caller: SentCaller): undefined;
  removexattr(ino: Ino, name: string, caller: SentCaller): undefined;
}

export type FileCalls = RepeatableCalls & ChangingCalls;

export type Answer =
  | { readonly ok: unknown }
  | { readonly code: ErrnoName; readonly message: string }
  /** The leader is stopping and has not run the call, or it has run the call and could not confirm its leadership. */
  | { readonly again: string; readonly ran: boolean };

/** Sends a message: its length and the number of its call (4 bytes each, big endian), and then a value in V8's serialisation. */
export function sendMessage(socket: Socket, call: number, body: Buffer): void {
  const header = Buffer.allocUnsafe(HEADER_BYTES);
  header.writeUInt32BE(body.length);
  header.writeUInt32BE(call, 4);
  socket.cork();
  socket.write(header);
  socket.write(body);
  socket.uncork();
}

/** Passes each message to `take`. Anything that is no message ends the connection. */
export function receiveMessages(socket: Socket, take: (call: number, value: unknown) => void): void {
  let pieces: Buffer[] = [];
  let bytes = 0;
  const decode = (message: Buffer): unknown => {
    try {
      return deserialize(message.subarray(HEADER_BYTES));
    } catch (thrown) {
      crashOnBug(thrown);
      return void socket.destroy();
    }
  };
  socket.on('error', () => socket.destroy()).on('end', () => socket.destroy());
  socket.on('data', (data: Buffer) => {
    pieces.push(data);
    for (bytes += data.length; bytes >= HEADER_BYTES && !socket.destroyed;) {
      const messageBytes = HEADER_BYTES + Buffer.concat(pieces, HEADER_BYTES).readUInt32BE();
      if (messageBytes > FILE_MESSAGE_BYTES_MAX) socket.destroy();
      if (bytes < messageBytes) return;
      const all = pieces.length === 1 && pieces[0] !== undefined ? pieces[0] : Buffer.concat(pieces);
      bytes -= messageBytes;
      pieces = bytes === 0 ? [] : [all.subarray(messageBytes)];
      const value = decode(all.subarray(0, messageBytes));
      if (value !== undefined) take(all.readUInt32BE(4), value);
    }
  });
  socket.resume();
}
