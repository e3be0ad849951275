/**
 * Applies the lines of a diff to a tree, as strictly as a file system would, and requires that they lead to the later
 * tree.
 */
import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.js';
import { fileType, isDirectory } from '../../../../src/engine/namespace/api/modes.js';
import type { Difference } from '../../../../src/engine/namespace/api/snapshots.js';
import type { File, Tree } from './trees.js';

const pathOf = (names: readonly string[]): string => names.map((name) => `/${name}`).join('');

const shown = ({ attributes: { mode, uid }, content, xattrs }: File): string =>
  JSON.stringify([mode, uid, xattrs, isDirectory(mode) || content]);

const allShown = (tree: Tree): string[] => [...tree].map(([path, file]) => `${path} ${shown(file)}`).sort();

/** Returns the lines. */
export async function checkDiff(
  differences: AsyncIterable<Difference>,
  before: Tree,
  after: Tree,
): Promise<Difference[]> {
  const tree = new Map(before);
  const lines: Difference[] = [];
  const below = (top: string): string[] => [...tree.keys()].filter((path) => `${path}/`.startsWith(`${top}/`));
  for await (const line of differences) {
    lines.push(line);
    const { change, type } = line;
    const path = pathOf(line.path);
    const from = pathOf(line.from ?? line.path);
    const what = `${change} ${from} ${path}`;
    const file = must((change === 'added' ? after : tree).get(from), what);
    assert.equal(fileType(file.attributes.mode), type, what);
    if (change === 'added' || change === 'renamed') {
      assert.ok(
        !tree.has(path) && isDirectory(must(tree.get(pathOf(line.path.slice(0, -1))), what).attributes.mode),
        what,
      );
    }
    if (change === 'removed') {
      assert.ok(below(path).length === 1 && tree.delete(path), what);
    } else if (change === 'renamed') {
      assert.ok(!path.startsWith(`${from}/`), what);
      for (const old of below(from)) {
        tree.set(path + old.slice(from.length), must(tree.get(old), old));
        tree.delete(old);
      }
    } else {
      const now = must(after.get(path), what);
      if (change === 'changed') assert.notDeepEqual(file, now, `${path} has not changed`);
      tree.set(path, now);
    }
  }
  assert.deepEqual(allShown(tree), allShown(after));
  return lines;
}
