/**
 * Deletes versions while the daemon is being replaced. The mount must show every deletion that was acknowledged (I11).
 */
import { existsSync } from 'node:fs';
import { mkdir, stat, writeFile } from 'node:fs/promises';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { reachDaemon } from '../../../src/admin/socket/control-client.js';
import { resolveUserFolders } from '../../../src/pool/config/folders.js';
import { readDefinition } from '../../../src/pool/config/pool-definition.js';
import { sleep, TestPool } from '../../support/pool.js';
import type { VersionReport } from '../../../src/admin/versions/operations.js';

t.test('a version that is deleted during a restart leaves the mount', async (t) => {
  const pool = await TestPool.create(t);
  await pool.mount();
  await pool.ostraka(['bucket', 'create', pool.name, 'docs', '--versioning']);
  const folders = resolveUserFolders(pool.env, 0);
  const definition = await readDefinition(folders, pool.name);
  // The command would start too slowly to meet the moment in which the mount is away.
  const deleted = async ({ key, id }: VersionReport): Promise<boolean> => {
    const client = await reachDaemon(folders, definition);
    await client
      ?.request({ verb: 'version-delete', bucket: 'docs', key, id, bypassGovernance: false })
      .finally(() => client.close());
    return client !== undefined;
  };
  const keys: string[] = [];
  for (let round = 0; round < 3; round++) {
    await mkdir(pool.at(`docs/${round}`));
    for (let at = 0; at < 400; at++) await writeFile(pool.at(`docs/${round}/${at}`), 'x');
    const { stdout } = await pool.ostraka(['versions', pool.at(`docs/${round}`), '--json']);
    const { versions } = JSON.parse(stdout) as { versions: VersionReport[] };
    for (const { key } of versions) await stat(pool.at('docs', key));
    const restart = { isDone: false };
    const restarting = pool.ostraka(['restart', pool.name]).finally(() => (restart.isDone = true));
    while (!restart.isDone && versions.length > 0) {
      const last = must(versions.at(-1), 'a version');
      const isDeleted = await deleted(last).catch(() => false);
      if (isDeleted) {
        versions.pop();
        keys.push(last.key);
      } else {
        await sleep(1);
      }
    }
    await restarting;
  }
  t.ok(keys.length > 0, `${keys.length} versions were deleted`);
  t.same(
    keys.filter((key) => existsSync(pool.at('docs', key))),
    [],
  );
});
