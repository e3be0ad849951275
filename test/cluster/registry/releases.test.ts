/** Tests which releases a node can work with. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../../src/base/package-root.js';
import { findOutdatedNodes, PREVIOUS_RELEASE, refuseOutdatedNodes } from '../../../src/cluster/registry/releases.js';

t.test('the previous release is the second in the changelog', async (t) => {
  const changelog = await readFile(join(packageRoot, 'CHANGELOG.md'), 'utf8');
  t.equal(changelog.match(/^## .*/gm)?.[1], `## ${PREVIOUS_RELEASE}`);
});

t.test('only other running nodes of older releases prevent a start', async (t) => {
  const versions = ['0.2.0', '0.5.0-dev+0123abcd', '0.6.0', '0.10.0', '1.0.0', null];
  const nodes = versions.map((version, number) => ({ name: `n${number}`, version }));
  t.same(findOutdatedNodes(nodes), ['n0', 'n1']);
  t.throws(() => refuseOutdatedNodes(nodes, 'n0'), { code: 'EPROTO', message: /: n1$/ });
  t.doesNotThrow(() => refuseOutdatedNodes(nodes.slice(1), 'n1'));
});
