/**
 * Describes a file with a stale size (../write/stale-sizes.ts) to the front end, which keeps readers from the lost
 * bytes.
 */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import type { IndexStore } from '../../../metadata/index/api/index-store.js';
import type { Ino, StaleFile } from '../api/namespace.js';
import type { ActiveInodes } from '../inodes/active-inodes.js';
import type { FileDataReader } from '../read/reader.js';
import { findAllNames } from '../transactions/entry-names.js';
import type { WriteBack } from '../write/write-back.js';

interface Dependencies {
  readonly index: IndexStore;
  readonly clock: Pick<Clock, 'yield'>;
  readonly activeInodes: ActiveInodes;
  readonly writeBack: WriteBack;
  readonly reader: FileDataReader;
}

/**
 * Describes a file whose size the kernel may have wrong after a failed write, or returns undefined for any other file.
 * It implements `Namespace.staleFile`.
 */
export function describeStaleFile(
  ino: Ino,
  { index, clock, activeInodes, writeBack, reader }: Dependencies,
): StaleFile | undefined {
  const { staleSizes } = writeBack;
  if (!staleSizes.has(ino)) return undefined;
  const file = activeInodes.get(ino)?.handles[0];
  return {
    uncutSize: file !== undefined && staleSizes.hasLostTruncation(file.active) ? file.active.size : undefined,
    lacks: (start, end) => file !== undefined && staleSizes.lacks(file.active, start, end),
    checkPadding(handle) {
      const writer = file?.active.handles.find((each) => each.handle === handle);
      staleSizes.checkPadding(writer ?? refuse('EBADF', `handle ${handle} is not open on inode ${ino}`));
    },
    kernelEnd: staleSizes.kernelEnd(ino),
    async byteAt(offset) {
      if (file === undefined) return undefined;
      const content = await reader.read(file, offset, 1);
      const [byte] = Buffer.concat(content.pieces);
      content.release();
      return byte;
    },
    async namesIfClosed() {
      return file === undefined ? findAllNames(index, clock, await activeInodes.row(ino)) : [];
    },
  };
}
