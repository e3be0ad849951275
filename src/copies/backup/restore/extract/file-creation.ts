/** Creates any entry but a directory, without its data. A symbolic link that the file system refuses becomes a text. */
import type { Buffer } from 'node:buffer';
import { closeSync } from 'node:fs';
import { nativeIo } from '../../../../base/native/native-io.js';
import { fileType, isRegular, S_IFLNK, S_IFREG } from '../../../../engine/namespace/api/modes.js';
import type { NodeAttributes } from '../../../../engine/namespace/api/tree-changes.js';
import type { Described } from './attributes.js';
import { type DescriptorEntry, hasErrno, succeeded, tryToCreateFile, writeToDescriptor } from './entries.js';
import type { CreatedEntry, Names } from './names.js';

const SYMLINK_SUFFIX = '.ostraka-symlink';
/** The mode of the regular file that stands for a symbolic link which the file system refuses. */
export const SYMLINK_TEXT_MODE = S_IFREG | 0o644;

/** All that is needed to create a file, apart from its data. */
export type FileAttributes = Described['attributes'] & Pick<NodeAttributes, 'rdev' | 'target'>;

export interface CreatedFile extends CreatedEntry {
  /** The caller closes it. It is undefined for a symbolic link or a special file. */
  readonly fd?: number;
  readonly isSymlinkText?: boolean;
}

/**
 * Creates an empty regular file, a symbolic link or a special file, under the wanted name if possible.
 * @throws OperatingError
 */
export function createAnyFile(names: Names, wanted: DescriptorEntry, attributes: FileAttributes): CreatedFile {
  if (isRegular(attributes.mode)) {
    const created = names.create(wanted, tryToCreateFile);
    return { ...created, fd: created.result };
  }
  const make = (entry: DescriptorEntry): number => makeSpecial(entry, attributes);
  if (fileType(attributes.mode) !== S_IFLNK) return names.create(wanted, make);
  return names.createIfAble(wanted, make) ?? createSymlinkText(names, wanted, attributes.target);
}

function makeSpecial({ fd, name }: DescriptorEntry, { mode, rdev, target }: FileAttributes): number {
  const status = nativeIo().makeEntry(fd, name, mode, rdev, target.toString('latin1'));
  // The FUSE driver of exFAT makes an empty regular file instead, which the kernel answers with EIO.
  if (hasErrno(status, 'EIO')) nativeIo().removeEntry(fd, name, false);
  return status;
}

function createSymlinkText(names: Names, wanted: DescriptorEntry, target: Buffer): CreatedFile {
  const { entry, result: fd } = names.create({ ...wanted, name: wanted.name + SYMLINK_SUFFIX }, tryToCreateFile);
  try {
    writeToDescriptor(fd, target, 0);
  } catch (thrown) {
    closeSync(fd);
    succeeded(nativeIo().removeEntry(entry.fd, entry.name, false));
    throw thrown;
  }
  const reason = 'the file system refuses the symbolic link, so this file holds its target';
  return { entry, result: fd, reason, fd, isSymlinkText: true };
}
