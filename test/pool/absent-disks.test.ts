/** Tests that committed changes survive the daemon, even if the next daemon starts before all disks are mounted. */
import t from 'tap';
import { rename } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { must } from '../../src/base/assert.js';
import { readDefinition } from '../../src/pool/config/pool-definition.js';
import { PoolRecovery } from '../../src/pool/offline/recover-pool.js';
import { run } from '../support/run.js';
import { PoolRig } from './pool-rig.js';

const writer = fileURLToPath(new URL('../daemon/killed-writer.js', import.meta.url));

async function givenUp({ folders }: PoolRig): Promise<readonly string[]> {
  const definition = await readDefinition(folders, 'p');
  const quiet = (): void => undefined;
  const recovery = new PoolRecovery({ folders, definition, source: { kind: 'survivor' }, log: quiet, progress: quiet });
  const { givenUpPaths } = await recovery.plan();
  await recovery.forget();
  return givenUpPaths;
}

for (const away of [2, 3]) {
  t.test(`${away} of six disks are not there yet`, async (t) => {
    const rig = await PoolRig.create(t);
    const written = await run(process.execPath, [writer, rig.root], { mayFail: true });
    const names = written.stdout.trim().split(' ');
    t.equal(names.length, 21, written.stderr);
    // With a majority of the voters.
    const disks = [0, 5, 1].slice(0, away).map((at) => must(rig.disks()[at], 'a disk'));
    for (const disk of disks) await rename(disk, `${disk}.away`);
    const early = await rig.open();
    if (away > 2) t.match(early.readOnlyReason, /3 disks are offline and may hold the latest changes/);
    else t.equal(early.readOnlyReason, undefined);
    await rig.close(early);
    if (away > 2) t.same(await givenUp(rig), names.toSorted(), 'a recovery says what it would give up');
    for (const disk of disks) await rename(`${disk}.away`, disk);
    const pool = await rig.open();
    t.equal(pool.readOnlyReason, undefined);
    const lost: string[] = [];
    for (const name of names) {
      if ((await pool.namespace.lookup(1, name)) === undefined) lost.push(name);
    }
    t.same(lost, []);
    await rig.close(pool);
  });
}
