/** Tests that the paths of directories are found without reading their neighbours. */
import t from 'tap';
import { systemClock } from '../../../src/base/async/clock.js';
import { directoryPaths } from '../../../src/pool/jobs/inode-paths.js';
import { openPool, ROOT, root } from '../../engine/namespace/fixture.js';

t.test('the path of a directory costs no scan of its parent', async (t) => {
  const { namespace, index } = await openPool(t);
  const outer = await namespace.mkdir(ROOT, 'outer', 0o755, root);
  const inner = await namespace.mkdir(outer.ino, 'inner', 0o755, root);
  let scans = 0;
  const counting: Pick<typeof index, 'get' | 'scan'> = {
    get: (key) => index.get(key),
    scan(range) {
      scans++;
      return index.scan(range);
    },
  };
  const paths = await directoryPaths(counting, systemClock, [inner.ino, ROOT, 999]);
  t.same([...paths.values()], ['outer/inner', '', undefined]);
  t.equal(scans, 0);
});
