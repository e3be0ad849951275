/** Sends trees with exclusions. A mirror that follows the changes must equal one that gets each state whole. */
import t from 'tap';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { storedName } from '../../../../src/base/printable.js';
import {
  CACHE_SIGNATURE,
  CACHE_TAG,
  checkPatterns,
  type BackupExclusions,
  PathMatcher,
} from '../../../../src/engine/namespace/api/exclusions.js';
import { isDirectory } from '../../../../src/engine/namespace/api/modes.js';
import { bySoak, byTier } from '../../../support/tier.js';
import { checkRows } from '../../namespace/check.js';
import { codeOf, O_WRONLY, openPool, type Pool, ROOT, root, writeFile } from '../../namespace/fixture.js';
import { readLive } from '../snapshots/trees.js';
import { RandomHistory, TOP } from './random-history.js';
import { assertSameTree, changesOf, describeTree, encodeStream, inoAt, receiveStream, SOURCE } from './support.js';

/** Returns a function that sends the present state, as changes to the one that it has sent before. */
function follower({ namespace: { mirrors, snapshots } }: Pool, mirror: Pool, name: string) {
  let round = 0;
  let baseExclusions: BackupExclusions | undefined;
  return async (exclusions: BackupExclusions | undefined) => {
    const since = snapshots.get(`${name}-${round}`);
    round++;
    const snapshot = await snapshots.create(`${name}-${round}`);
    const sender = await mirrors.outgoing({ pool: SOURCE, snapshot, since, path: TOP, exclusions, baseExclusions });
    await receiveStream(mirror, encodeStream(sender.transfer, await changesOf(sender, undefined, true)), ['copy']);
    baseExclusions = exclusions;
    await checkRows(mirror.index);
    return describeTree(mirror.namespace, ['copy']);
  };
}

t.test('patterns match as in git, in both Unicode forms', async (t) => {
  const matcher = new PathMatcher(['*.tmp', '!keep.tmp', '/top', 'build/', 'a/**/z', 'B\u00fcro']);
  const excludes = (path: string): boolean => matcher.excludes(storedName(path).split('/'), false);
  const excluded = ['x/y.tmp', 'top/x', 'x/build/y', 'a/z', 'a/b/c/z', 'Bu\u0308ro'];
  const kept = ['keep.tmp', 'x/top', 'x/build', 'y.TMP', 'b/a/z', '...'];
  t.same([...excluded, ...kept].filter(excludes), excluded);
  for (const pattern of ['', '/', '#x', 'a\nb', 'a\\', '**/a/**/b/**/c', 'x'.repeat(9000)]) {
    t.throws(() => checkPatterns([pattern]), /the pattern/);
  }
});

t.test('a file follows its directory, its tag and the patterns', async (t) => {
  const source = await openPool(t);
  const { namespace } = source;
  const top = await namespace.mkdir(ROOT, 'top', 0o755, root);
  const { ino } = await namespace.mkdir(top.ino, 'a', 0o755, root);
  await writeFile(namespace, ino, 'file', Buffer.from('text'));
  const send = follower(source, await openPool(t), 's');
  const hasFile = async (patterns: string[], caches = true) =>
    Object.keys(await send({ top: TOP, patterns, caches })).some((path) => path.endsWith('file'));

  t.notOk(await hasFile(['top/a/file']));
  await namespace.rename(top.ino, 'a', top.ino, 'b', { noReplace: false, exchange: false }, root);
  t.ok(await hasFile(['top/a/file']));
  t.notOk(await hasFile(['file']));
  const tag = await writeFile(namespace, ino, CACHE_TAG, Buffer.alloc(100, 'x'));
  t.ok(await hasFile([]), 'a tag needs its signature');
  const handle = await namespace.open(tag, O_WRONLY, root);
  await namespace.write(tag, handle, 0, Buffer.from(CACHE_SIGNATURE), root);
  await namespace.flush(tag, handle);
  await namespace.release(tag, handle);
  t.notOk(await hasFile([]));
  t.ok(await hasFile([], false));
  t.notOk(await hasFile([]));
  await namespace.unlink(ino, CACHE_TAG);
  t.ok(await hasFile([]));
});

const PATTERNS = ['a', 'b/', '/top/c', 'top/*/a', 'top/dir-1/b', '**/b/c', '!top/a', 'dir-2', '.*', 'top/dir-0/*'];

for (let seed = 1; seed <= byTier(2, bySoak(10, 100)); seed++) {
  void t.test(`history ${seed}`, async (t) => {
    const random = seededRandom(seed);
    const source = await openPool(t);
    const { namespace } = source;
    const history = await RandomHistory.open(source, random);
    let follow = follower(source, await openPool(t), 's');
    let exclusions: BackupExclusions | undefined;
    let compared = 0;
    for (let round = 0; round < 8; round++) {
      await history.run(round === 0 ? 150 : 50);
      for (const { attributes } of (await readLive(namespace, await inoAt(namespace, TOP))).values()) {
        const choice = isDirectory(attributes.mode) ? random.below(10) : 9;
        if (choice === 0) {
          await codeOf(() => writeFile(namespace, attributes.ino, CACHE_TAG, Buffer.from(CACHE_SIGNATURE)));
        } else if (choice < 6) {
          await codeOf(() => namespace.unlink(attributes.ino, CACHE_TAG));
        }
      }
      await history.run(0);
      if (round % 3 === 0) {
        exclusions = { top: TOP, patterns: PATTERNS.filter(() => random.below(4) === 0), caches: random.below(3) > 0 };
      }
      if (round === 7) exclusions = undefined;

      const afresh = follower(source, await openPool(t), `whole${round}`);
      const wanted = await afresh(exclusions);
      try {
        assertSameTree(await follow(exclusions), wanted);
        compared++;
      } catch (error) {
        // A mirror rightly keeps a file that is retained in compliance mode.
        if (!String(error).includes('would remove or unlock')) throw error;
        follow = afresh;
      }
    }
    t.ok(compared > 3);
  });
}
