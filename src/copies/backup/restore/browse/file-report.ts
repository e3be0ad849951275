/** A file of a point, as `--json` and the admin API show it. */
import * as v from 'valibot';
import { about, count, type Infer, text } from '../../../../base/data/schemas.js';
import { decodeName, nameFromStored } from '../../../../base/printable.js';
import { fileType, PERMISSION_BITS, S_IFDIR, S_IFLNK, S_IFREG } from '../../../../engine/namespace/api/modes.js';
import type { NodeAttributes } from '../../../../engine/namespace/api/tree-changes.js';

export const fileReportSchema = v.object({
  path: about('From the top of what was copied. A byte B that is not UTF-8 is the code unit 0xdc00 + B.', text),
  type: v.picklist(['file', 'directory', 'symlink', 'special']),
  size: about('The size in bytes, or 0 for a directory.', count),
  mode: about('The permissions, in octal.', text),
  uid: count,
  gid: count,
  modified_at: count,
  target: about('The target of a symbolic link.', v.optional(text)),
});
export type FileReport = Infer<typeof fileReportSchema>;

/** A file or directory of a point, with its path and attributes. */
export interface PointEntry {
  /** The entry's path. It leads from the top of the point, begins with a slash, and has one character for each byte. */
  readonly path: string;
  readonly attributes: NodeAttributes;
}

const TYPES: Readonly<Record<number, FileReport['type']>> = {
  [S_IFREG]: 'file',
  [S_IFDIR]: 'directory',
  [S_IFLNK]: 'symlink',
};

export function reportPointEntry({ path, attributes }: PointEntry): FileReport {
  const { mode, size, uid, gid, mtime, target } = attributes;
  return {
    path: nameFromStored(path),
    type: TYPES[fileType(mode)] ?? 'special',
    size,
    mode: (mode & PERMISSION_BITS).toString(8).padStart(4, '0'),
    uid,
    gid,
    modified_at: mtime.seconds,
    ...(target.length > 0 && { target: decodeName(target) }),
  };
}
