/** Runs `ostraka send` and `ostraka receive` on a mounted pool, with sound and faulty streams. */
import { copyFile, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { ControlClient } from '../../../../src/admin/socket/control-client.js';
import { must } from '../../../../src/base/assert.js';
import { MiB } from '../../../../src/base/limits.js';
import { resolveUserFolders, ownUid, poolPaths } from '../../../../src/pool/config/folders.js';
import { lacking, shell } from '../../../support/place.js';
import { mainProgram, TestPool } from '../../../support/pool.js';
import type { RunResult } from '../../../support/run.js';
import { digests, randomFile } from '../../../support/tree.js';

t.test('send and receive', { skip: await lacking() }, async (t) => {
  const pool = await TestPool.create(t, { disks: 3 });
  await pool.mount();
  const socket = must(
    await ControlClient.connect(poolPaths(resolveUserFolders(pool.env, ownUid()), pool.name).socket),
    'the daemon listens',
  );
  t.teardown(() => socket.close());
  const sh = (script: string): Promise<RunResult> =>
    shell(
      `set -o pipefail; cd "$ROOT"; send() { "$NODE" "$MAIN" send ${pool.name} "$@"; }; receive() { "$NODE" "$MAIN" receive ${pool.name} "$@"; }; ${script}`,
      [],
      {
        env: { ...pool.env, NODE_OPTIONS: '', NODE: process.execPath, MAIN: mainProgram, ROOT: pool.root },
        mayFail: true,
      },
    );
  const copy = (): Promise<Map<string, string>> => digests(pool.at('copy'));
  await sh('mkdir mnt/tree mnt/other; echo a > mnt/tree/a');
  await socket.request({ verb: 'snapshot-create', name: 'one' });
  const one = await digests(pool.at('tree'));
  await randomFile(pool.at('tree', 'large'), 4 * MiB);
  await socket.request({ verb: 'snapshot-create', name: 'two' });

  const sent = await sh('send two --since one --path tree --json > changes');
  const changes = await readFile(join(pool.root, 'changes'));
  t.same(JSON.parse(sent.stderr), {
    pool: pool.name,
    snapshot: 'two',
    since: 'one',
    path: '/tree',
    sent_bytes: changes.length,
  });
  t.match(await sh('receive --into copy < changes'), { code: 4, stderr: /does not have its base/ }, 'out of order');
  const first = await sh('send one --path tree | receive --into copy --json');
  t.match(JSON.parse(first.stdout), { pool: pool.name, into: '/copy', snapshot: String, is_full: true });

  await writeFile(join(pool.root, 'altered'), Buffer.from(changes).fill('x', 3 * MiB, 3 * MiB + 8));
  t.match(await sh('receive --into copy < altered'), { code: 4, stderr: /damaged or was altered/ });
  t.same(await socket.request({ verb: 'receive-token', into: 'copy' }), { resume: null }, 'nothing of it is kept');
  t.match(await sh('send two --path other | tee foreign | receive --into copy'), {
    code: 4,
    stderr: /is a mirror of \/tree/,
  });

  const truncate = (): Promise<RunResult> => sh(`head -c ${3.5 * MiB} changes | receive --into copy`);
  await truncate();
  t.match(JSON.parse((await sh('receive --into copy --abort --json')).stdout), { aborted: true });
  const truncated = await truncate();
  t.match(truncated, { code: 4, stderr: /is truncated/ });
  t.same(await copy(), one, 'no faulty stream has changed the copy');
  const [, token = ''] = /--resume ([\w-]+)/.exec(truncated.stderr) ?? [];
  t.match(await sh(`send --resume ${token} | tee rest | receive --into copy`), {
    code: 0,
    stdout: /\/copy now has the state of/,
  });
  t.ok((await readFile(join(pool.root, 'rest'))).length < 2 * MiB, 'only the rest was sent');
  t.same(await copy(), await digests(pool.at('tree')));

  t.match(await sh('receive --into copy --force < foreign'), { code: 0 });
  t.same(await copy(), new Map());

  t.match(await sh('send'), { code: 2, stderr: /missing required argument/ }, 'a writable pool needs a snapshot');
  await copyFile(pool.at('tree', 'large'), pool.at('tree', 'clone'));
  await socket.request({ verb: 'snapshot-create', name: 'three' });
  await sh('send three --path tree --plain > plain; send three --path tree | tee shared | receive --into clones');
  const streams = [changes, await readFile(join(pool.root, 'shared')), await readFile(join(pool.root, 'plain'))];
  t.same(
    streams.map((stream) => `version ${stream.readUInt8(15)}, ${stream.length >> 20} MiB`),
    ['version 1, 4 MiB', 'version 2, 4 MiB', 'version 1, 8 MiB'],
  );
  t.same(await digests(pool.at('clones')), await digests(pool.at('tree')));
});
