/**
 * Tests that applying the lines of a diff in order gives the later tree, whatever was renamed, swapped, linked or
 * replaced.
 */
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { seededRandom, systemClock, type Random } from '../../../../src/base/async/clock.js';
import { isDirectory } from '../../../../src/engine/namespace/api/modes.js';
import type { PoolNamespace } from '../../../../src/engine/filesystem/pool-namespace.js';
import { differences } from '../../../../src/engine/history/snapshots/differences.js';
import { byTier } from '../../../support/tier.js';
import { codeOf, openPool, ROOT, root, writeFile } from '../../namespace/fixture.js';
import { checkDiff } from './applied-diff.js';
import { readLive } from './trees.js';

const PLAIN = { noReplace: false, exchange: false };

/** Changes one name. There are few names, so most renames meet another file or directory. */
async function changeName(namespace: PoolNamespace, random: Random): Promise<void> {
  const place = async (): Promise<{ parent: number; name: string; ino: number | undefined; isDir: boolean }> => {
    for (let parent = ROOT; ;) {
      const name = 'abc'.charAt(random.below(3));
      const found = await namespace.lookup(parent, name);
      const isDir = found !== undefined && isDirectory(found.mode);
      if (!isDir || random.below(3) === 0) return { parent, name, ino: found?.ino, isDir };
      parent = found.ino;
    }
  };
  const { parent, name, ino, isDir } = await place();
  const other = await place();
  const mkdir = () => namespace.mkdir(parent, name, 0o755, root);
  const rename = (exchange: boolean) => () =>
    namespace.rename(parent, name, other.parent, other.name, { ...PLAIN, exchange });
  const remove = () => (isDir ? namespace.rmdir(parent, name) : namespace.unlink(parent, name));
  const choices: (() => unknown)[] =
    ino === undefined
      ? [
          mkdir,
          mkdir,
          () => namespace.mknod(parent, name, 0o644, 0, root),
          () => namespace.link(other.ino ?? 0, parent, name),
        ]
      : [
          rename(false),
          rename(false),
          rename(true),
          remove,
          remove,
          () => namespace.setattr(ino, { uid: random.below(1e6) }, root),
        ];
  await codeOf(must(choices[random.below(choices.length)], 'a choice'));
}

void t.test('random changes', async (test) => {
  let temporary = 0;
  for (let seed = 1; seed <= byTier(3, 30); seed++) {
    const random = seededRandom(seed);
    const { namespace, index } = await openPool(test);
    let before = await readLive(namespace);
    for (let round = 0; round < 10; round++) {
      const snapshot = await namespace.snapshots.create(`s${round}`);
      for (let left = random.below(50); left >= 0; left--) await changeName(namespace, random);
      const after = await readLive(namespace);
      const lines = await checkDiff(namespace.snapshots.diff(snapshot, undefined), before, after);
      temporary += lines.filter(({ path }) => path[0]?.startsWith('.ostraka-moving')).length;
      // This is a diff with more moves than it can remember.
      await checkDiff(differences(index, systemClock, snapshot, { id: Infinity }, random.below(3)), before, after);
      before = after;
    }
  }
  test.ok(temporary > 0, 'there were cycles');
});

void t.test('a rotation, a rename over a file and a changed file with two names', async (test) => {
  const { namespace } = await openPool(test);
  const inos = [];
  for (const name of ['log', 'log.1', 'log.2', 'x']) {
    inos.push(await writeFile(namespace, ROOT, name, Buffer.from(name)));
  }
  const linked = must(inos.at(-1), 'x');
  await namespace.link(linked, ROOT, 'y', root);
  const snapshot = await namespace.snapshots.create('one');
  const before = await readLive(namespace);
  await namespace.rename(ROOT, 'log.1', ROOT, 'log.2', PLAIN, root);
  await namespace.rename(ROOT, 'log', ROOT, 'log.1', PLAIN, root);
  await writeFile(namespace, ROOT, 'log', Buffer.from('new'));
  await namespace.setattr(linked, { mode: 0o600 }, root);
  const lines = await checkDiff(namespace.snapshots.diff(snapshot, undefined), before, await readLive(namespace));
  test.same(
    lines.map(({ change, from = [], path }) => [change, ...from, ...path].join(' ')),
    ['removed log.2', 'renamed log.1 log.2', 'renamed log log.1', 'added log', 'changed x', 'changed y'],
  );
});
