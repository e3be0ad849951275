/** Tests that the work of a check grows only with the number of directories, however deep they are nested. */
import t from 'tap';
import { FindingCollector } from '../../../../src/engine/durability/check/finding.js';
import { checkNames } from '../../../../src/engine/durability/check/names.js';
import { openPool, ROOT, root } from '../../namespace/fixture.js';

const DEPTH = 200;

t.test('a check does not walk to the root from each directory', async (t) => {
  const { namespace, index } = await openPool(t);
  let deepest = ROOT;
  for (let level = 0; level < DEPTH; level++) deepest = (await namespace.mkdir(deepest, 'd', 0o755, root)).ino;
  let reads = 0;
  const view: Pick<typeof index, 'get' | 'scan'> = {
    scan: (range) => index.scan(range),
    get(key) {
      reads++;
      return index.get(key);
    },
  };
  const findings = new FindingCollector(10);
  await checkNames({ view, pause: () => Promise.resolve() }, findings, deepest);
  t.equal(findings.total, 0);
  t.ok(reads < 20 * DEPTH, `${reads} reads`);
});
