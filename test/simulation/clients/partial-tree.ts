/** Takes out of a committed tree what a snapshot has excluded, and what was purged from it. */
import { must } from '../../../src/base/assert.js';
import { isDirectory } from '../../../src/engine/namespace/api/modes.js';
import type { Ino } from '../../../src/engine/namespace/api/namespace.js';
import { ESCAPED_KEYS_DIRECTORY, unescapeKey } from '../../../src/engine/objects/keys.js';
import { KeyReader } from '../../../src/metadata/index/kv/keys.js';
import { decodeBucket } from '../../../src/metadata/index/schema/bucket-rows.js';
import { changedInode, hasName, ROOT_INO } from '../../../src/metadata/index/schema/inode-row.js';
import { TABLES } from '../../../src/metadata/index/schema/tables.js';
import { decodeVersion } from '../../../src/metadata/index/schema/version-rows.js';
import type { CommittedFile, CommittedTree } from './committed-tree.js';

export interface SnapshotModel {
  readonly tree: CommittedTree;
  /** As `describingRows` returns them. */
  readonly rows: readonly string[];
}

type Tree = Map<Ino, CommittedFile>;

function rowOf(text: string) {
  const [key = '', value = ''] = text.split(' ');
  return { key: Buffer.from(key, 'hex'), value: Buffer.from(value, 'hex') };
}

function unlink(tree: Tree, ino: Ino): void {
  const file = must(tree.get(ino), `inode ${ino}`);
  for (const child of file.entries.values()) unlink(tree, child);
  const isLast = isDirectory(file.row.mode) || file.row.links === 1;
  if (isLast) tree.delete(ino);
  else tree.set(ino, { ...file, row: changedInode(file.row, { links: file.row.links - 1 }) });
}

function removeName(tree: Tree, directory: Ino | undefined, name: string): void {
  const parent = tree.get(directory ?? 0);
  const ino = parent?.entries.get(name);
  if (parent === undefined || ino === undefined) return;
  const { size, links } = parent.row;
  const isSubdirectory = isDirectory(must(tree.get(ino), 'it has a name').row.mode);
  const row = changedInode(parent.row, { size: size - 1, links: links - Number(isSubdirectory) });
  const entries = new Map([...parent.entries].filter(([other]) => other !== name));
  tree.set(row.ino, { ...parent, row, entries });
  unlink(tree, ino);
}

/** Removes a bucket's escaped keys at or below a path. The clients' keys are short enough for one name each. */
function removeEscapedKeys(tree: Tree, bucket: Ino | undefined, path: readonly string[]): void {
  const directory = tree.get(bucket ?? 0)?.entries.get(ESCAPED_KEYS_DIRECTORY);
  for (const name of tree.get(directory ?? 0)?.entries.keys() ?? []) {
    if (`${unescapeKey(name)}/`.startsWith(`${path.join('/')}/`)) removeName(tree, directory, name);
  }
}

export function withoutPath(model: SnapshotModel, path: readonly string[]): SnapshotModel {
  const tree = new Map(model.tree);
  const above: (Ino | undefined)[] = [ROOT_INO];
  for (const name of path.slice(0, -1)) above.push(tree.get(above.at(-1) ?? 0)?.entries.get(name));
  for (const [depth, directory] of above.entries()) removeEscapedKeys(tree, directory, path.slice(depth));
  removeName(tree, above.at(-1), must(path.at(-1), 'the root is not purged'));
  const isPurgedVersion = (text: string): boolean => {
    if (rowOf(text).key[0] !== TABLES.version) return false;
    const { bucket, key } = decodeVersion(rowOf(text));
    const depth = above.indexOf(bucket);
    return !tree.has(bucket) || (depth >= 0 && `${key}/`.startsWith(`${path.slice(depth).join('/')}/`));
  };
  for (const text of model.rows.filter(isPurgedVersion)) tree.delete(decodeVersion(rowOf(text)).ino);
  const isOfPurgedInode = (text: string): boolean => {
    const row = rowOf(text);
    if (row.key[0] === TABLES.storageClass) return false;
    const owner = row.key[0] === TABLES.bucket ? decodeBucket(row).directory : new KeyReader(row.key).number();
    return model.tree.has(owner) && !tree.has(owner);
  };
  return { tree, rows: model.rows.filter((text) => !isPurgedVersion(text) && !isOfPurgedInode(text)) };
}

/** Returns what can be reached without entering an excluded directory, and the older versions. */
export function withoutContents(whole: CommittedTree, excluded: readonly Ino[]): CommittedTree {
  const tree: Tree = new Map([...whole].filter(([, { row }]) => !hasName(row)));
  const visit = (ino: Ino): void => {
    const file = must(whole.get(ino), `inode ${ino}`);
    const emptied = { ...file, row: changedInode(file.row, { size: 0, links: 2 }), entries: new Map<string, Ino>() };
    const shown = excluded.includes(ino) ? emptied : file;
    tree.set(ino, shown);
    for (const child of shown.entries.values()) visit(child);
  };
  visit(ROOT_INO);
  return tree;
}

/** Returns all paths of a tree, other than the root. */
export function pathsIn(tree: CommittedTree, ino = ROOT_INO): { path: string[]; file: CommittedFile }[] {
  const { entries } = must(tree.get(ino), `inode ${ino}`);
  return [...entries].flatMap(([name, child]) => [
    { path: [name], file: must(tree.get(child), 'it has a name') },
    ...pathsIn(tree, child).map(({ path, file }) => ({ path: [name, ...path], file })),
  ]);
}
