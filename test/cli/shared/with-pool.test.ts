/** Tests that a command ends when its daemon refuses a request. An open connection would keep its process alive. */
import { once } from 'node:events';
import { mkdir } from 'node:fs/promises';
import { createServer } from 'node:net';
import { createInterface } from 'node:readline';
import t from 'tap';
import { exitCodes } from '../../../src/cli/shared/exit-codes.js';
import { resolveUserFolders, ownUid, poolPaths } from '../../../src/pool/config/folders.js';
import { TestPool } from '../../support/pool.js';

t.test('a command exits if the daemon fails all its requests', async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  const folders = resolveUserFolders(pool.env, ownUid());
  const refusal = JSON.stringify({ error: { code: 'EIO', message: 'out of order' } });
  const daemon = createServer((socket) => {
    const requests = createInterface(socket);
    requests.on('line', () => socket.write(`${refusal}\n`));
    requests.on('error', () => socket.destroy());
  });
  await mkdir(folders.run, { recursive: true });
  await once(daemon.listen(poolPaths(folders, pool.name).socket), 'listening');
  t.teardown(() => daemon.close());

  for (const command of ['snapshot create', 's3 disable', 'unmount', 'restart']) {
    const result = await pool.ostraka([...command.split(' '), pool.name], { mayFail: true });
    t.match(result, { code: exitCodes.disks.code, stderr: /out of order/ }, command);
  }
});
