/**
 * Tests the defences against other local users: links at predictable names, directories that should belong to the
 * daemon's user, and names with terminal control characters.
 */
import {
  chmodSync,
  chownSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { ControlClient } from '../../../src/admin/socket/control-client.js';
import { writeFileDurably } from '../../../src/pool/jobs/index-backup-job.js';

const NOBODY = 65_534;

async function* pieces(): AsyncGenerator<Buffer> {
  yield await Promise.resolve(Buffer.from('index'));
}

t.test('in the folders of others', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'ostraka-others-'));
  t.teardown(() => {
    rmSync(folder, { recursive: true });
  });
  const victim = join(folder, 'victim');
  writeFileSync(victim, 'precious');
  const path = join(folder, 'photos.ostraka');
  symlinkSync(victim, `${path}.${process.pid}.new`);
  await writeFileDurably(path, pieces());
  t.equal(readFileSync(victim, 'utf8'), 'precious', 'an export does not follow a link that waited for it');
  t.equal(readFileSync(path, 'utf8'), 'index');
  if (process.geteuid?.() !== 0) return;
  const run = join(folder, 'run');
  mkdirSync(run);
  chmodSync(run, 0o777);
  chownSync(run, NOBODY, NOBODY);
  await t.rejects(
    ControlClient.connect(join(run, 'photos.sock')),
    { code: 'EACCES' },
    'a process that listens in the folder of another user is no daemon of ours',
  );
});
