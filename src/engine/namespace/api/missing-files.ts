/** Lists the files that a copy of a tree lacks, wholly or in part. Names and keys have one character for each byte. */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import type { Time } from '../../../base/async/clock.js';
import { type Infer, integer, text, texts } from '../../../base/data/schemas.js';
import { KiB, MiB } from '../../../base/limits.js';

/** The list travels in one message, and a backup keeps it in one row. This has room for about a thousand files. */
const LISTED_BYTES_MAX = 96 * KiB;

export const missingFileSchema = v.object({
  /** From the top of the tree. For an older version, it is the path of the bucket's directory. */
  path: texts,
  version: v.optional(v.object({ key: text, id: integer(0) })),
  /** All missing bytes lie in this range. It is absent if attributes or entries are missing. */
  range: v.optional(v.object({ start: integer(0), end: integer(0) })),
});
export type MissingFile = Infer<typeof missingFileSchema>;

/** A bounded list of the files that a copy lacks. `count` includes the files for which the list has no room. */
export const missingFilesSchema = v.object({
  files: v.pipe(
    v.array(missingFileSchema),
    v.check((files) => JSON.stringify(files).length <= 2 * LISTED_BYTES_MAX),
  ),
  count: integer(0),
});
export type MissingFiles = Infer<typeof missingFilesSchema>;

/** The bytes of one `FileRange`. In base64, they fit in a message of an ssh session. */
export const FILE_RANGE_BYTES_MAX = 2 * MiB;

/** The missing range of a file as another copy has it, with the attributes that tell whether it is the same file. */
export interface FileRange {
  readonly size: number;
  readonly mtime: Time;
  readonly ctime: Time;
  readonly data: Buffer;
}

export const NO_FILES: MissingFiles = { files: [], count: 0 };

/** Returns the path as text. @param top the path of the tree, as text */
export function missingPath({ path, version }: MissingFile, top: readonly string[] = []): string {
  const names = [...path, ...(version === undefined ? [] : [version.key])].map((name) =>
    Buffer.from(name, 'latin1').toString(),
  );
  return `/${[...top, ...names].join('/')}${version === undefined ? '' : ' (an older version)'}`;
}

export class MissingList implements MissingFiles {
  readonly files: MissingFile[] = [];
  count = 0;
  #bytes = 0;
  #lastName = '';

  /** The ranges of one file must follow each other, in ascending order. */
  add(file: MissingFile): void {
    const name = JSON.stringify([file.path, file.version]);
    if (name !== this.#lastName) {
      this.#lastName = name;
      this.count++;
      this.#bytes += Buffer.byteLength(JSON.stringify(file));
      if (this.#bytes <= LISTED_BYTES_MAX) this.files.push(file);
      return;
    }
    const last = this.files[this.count - 1];
    if (last?.range !== undefined) {
      this.files[this.count - 1] = { ...last, range: file.range && { ...last.range, end: file.range.end } };
    }
  }
}
