/** Reads a range of one file of a point. */
import { Buffer } from 'node:buffer';
import type { FileRange, MissingFile } from '../../../engine/namespace/api/missing-files.js';
import type { TreeReference } from './log.js';
import type { PackExtent } from './packs/pack-format.js';
import type { RepositoryDependencies } from './dependencies.js';
import * as rows from './rows.js';
import { ROW, rowKey } from './rows.js';

/**
 * Reads a range of a file from a point's tree. Returns undefined unless the point has all bytes of the range.
 * @throws OperatingError EBADMSG if its tree is damaged
 */
export async function readFileRange(
  { trees, packs }: RepositoryDependencies,
  { root, top }: TreeReference,
  file: MissingFile,
): Promise<FileRange | undefined> {
  const { path, version } = file;
  const { start, end } = file.range ?? { start: 0, end: 0 };
  /** Returns the id of the linked node, or 0 if there is none. */
  const findLink = async (
    from: string,
    to: string,
    isMeant: (link: rows.BackupLink) => boolean = () => true,
  ): Promise<number> => {
    for await (const row of trees.rows(root, from, to)) {
      const link = rows.decodeLinkRow(...row);
      if (isMeant(link)) return link.id;
    }
    return 0;
  };
  let id = top;
  for (const name of path) {
    if (id === 0) break;
    id = await findLink(rows.nameKey(id, name), rows.nameKey(id, `${name}\0`));
  }
  if (id !== 0 && version !== undefined) {
    id = await findLink(
      rowKey(id, ROW.version, version.key),
      rowKey(id, ROW.version, `${version.key}\x01`),
      ({ place }) => place.kind === 'version' && place.key === version.key && place.version === version.id,
    );
  }

  const page = await trees.page(root, rowKey(id, ROW.attributes), rowKey(id, ROW.linked));
  const [attributes] = page.values;
  if (attributes === undefined) return undefined;
  const extents: PackExtent[] = [];
  for await (const row of trees.rows(root, rows.filePieceKey(id, start + 1), rowKey(id, ROW.content + 1))) {
    const piece = rows.decodePiece(...row);
    if (piece.offset >= end) break;
    const { extent } = rows.slicePiece(piece, start, end);
    if (extent !== undefined) extents.push(extent);
  }

  const found = await packs.readAll(extents);
  const { size, mtime, ctime } = rows.decodeAttributes(attributes);
  const data = Buffer.concat(extents.flatMap((extent) => found.get(extent) ?? []).map((part) => part.data));
  return data.length === end - start ? { size, mtime, ctime, data } : undefined;
}
