/**
 * Restores a whole pool with the real commands into one with fewer disks, and looks for what it had defined outside its
 * tree.
 */
import { readdir, rm, writeFile } from 'node:fs/promises';
import t from 'tap';
import type { TestPool } from '../../support/pool.js';
import { randomFile } from '../../support/tree.js';
import { isClean, Pair, skip } from './rig.js';

const run = async (pool: TestPool, command: string): Promise<string> =>
  (await pool.ostraka(command.replace('POOL', pool.name).split(' '))).stdout;

t.test('a full restore brings back quotas, classes and rules', { skip }, async (t) => {
  const pair = await Pair.create(t, 'store', { source: { disks: 4 } });
  const { source, other } = pair;
  for (const command of [
    'bucket create POOL docs --versioning',
    'class define POOL WIDE --code 3+1',
    'class define POOL MIRROR --code 1+1',
    'class set POOL /docs MIRROR',
    'quota set POOL --bucket docs --bytes 1G',
    'quota set POOL --uid 1234 --bytes 2G',
    'lifecycle set POOL docs old --expire 30d',
    'target add POOL hook --webhook http://127.0.0.1:1/hook',
    'notification add POOL docs hook --prefix none/',
  ]) {
    await run(source, command);
  }
  await writeFile(source.at('docs', 'thesis'), 'draft');
  await randomFile(source.at('docs', 'thesis'), 1 << 20);
  await pair.run();

  const { code, stdout, stderr } = await pair.restore('/');
  t.equal(code, 0);
  t.match(stderr, /lifecycle confirm/);
  t.match(stdout, /Not restored:[^]*WIDE \(3\+1\)[^]*needs\s+4/);
  await run(other, 'class convert POOL --watch');
  for (const [command, wanted] of Object.entries({
    'class show POOL /docs/thesis': /MIRROR/,
    'quota list POOL': /docs[^]*1234/,
    'target list POOL': /hook.*127/,
    'notification list POOL docs': /none\//,
    'status POOL': /rules of 1 bucket are held/,
    'lifecycle list POOL': /are held/,
    'lifecycle confirm POOL --all': /in effect now/,
  })) {
    t.match(await run(other, command), wanted, command);
  }
  t.notMatch(await run(other, 'status POOL'), /are held/);

  t.match(await pair.restore('drill'), { code: 0, stderr: /Older versions/ });
  t.same([await readdir(other.at('drill')), await readdir(other.at('drill', 'docs'))], [['docs'], ['thesis']]);
  await isClean(t, other);
  await t.resolves(rm(other.at('drill'), { recursive: true }));
});
