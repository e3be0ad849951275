/** A file of a host that cannot be read does not pass for an absent one (I15). */
import { mkdir, mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import t from 'tap';
import type { Host } from '../../../src/cluster/hosts/machine/host.js';
import { findProcess, pidFile, stopProcess } from '../../../src/cluster/hosts/machine/processes.js';
import { forgetCluster } from '../../../src/cluster/node/membership.js';
import { definitionPath } from '../../../src/pool/config/pool-definition.js';

const root = await mkdtemp(join(tmpdir(), 'ostraka-unreadable-'));
t.teardown(() => rm(root, { recursive: true }));
const folders = { config: join(root, 'config'), state: join(root, 'state'), run: join(root, 'run') };

/** Not even root can read a link to itself. */
async function makeUnreadable(path: string): Promise<void> {
  await mkdir(dirname(path), { recursive: true });
  await symlink(path, path);
}

t.test('a process whose pid file cannot be read does not count as stopped', async (t) => {
  const host = { folders, cluster: 'big' } as Host;
  t.equal(await findProcess(host, 'etcd'), undefined);

  await makeUnreadable(pidFile(host, 'etcd'));
  await t.rejects(stopProcess(host, 'etcd'), { code: 'ELOOP' });
});

t.test('a cluster with a definition that cannot be read does not count as forgotten', async (t) => {
  await makeUnreadable(definitionPath(folders, 'other'));
  await t.resolves(forgetCluster(folders, 'big', true), 'other pools do not matter');

  await makeUnreadable(definitionPath(folders, 'big.1'));
  await t.rejects(forgetCluster(folders, 'big', true), { code: 'ELOOP' });
});
