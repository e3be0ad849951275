/** Runs the backup benchmark on a few files. */
import { readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { lacking } from '../../support/place.js';
import { run } from '../../support/run.js';
import { lacksS3Program } from '../../support/s3-programs.js';
import { lacksSshd } from '../../copies/backup/ssh/sshd.js';
import { longOnly } from '../../support/tier.js';
import type { BackupSample } from './backup.js';
import type { LocalSample } from './local-backup.js';
import { leftovers, noRoot, place } from '../subjects/leftovers.js';

const skip =
  longOnly || noRoot || lacksSshd || lacksS3Program('minio') || (await lacking('restic', 'rsync', '/usr/bin/time'));
const skipsLocal = longOnly || noRoot || (await lacking('restic', '/usr/bin/time'));

t.test(
  'all tools copy both trees, and Ostraka sends little more than what changed',
  { skip, timeout: 400_000 },
  async (t) => {
    const folder = await place(t);
    const program = fileURLToPath(new URL('./backup.js', import.meta.url));
    const json = join(folder, 'report.json');
    const env = { ...process.env, TMPDIR: join(folder, 'tmp') };
    const sizes = ['--files', '1500', '--large-mib', '12'];
    const { stdout } = await run(process.execPath, [program, '--only', 'small,large', ...sizes, '--json', json], {
      env,
      limitMs: 350_000,
    });
    t.equal(stdout.match(/^\| ostraka-\w+ +(\| +[\d.]+ ){3}\|/gm)?.length, 8);
    const { samples } = JSON.parse(await readFile(json, 'utf8')) as { samples: BackupSample[] };
    t.equal(samples.length, 20);
    for (const { tool, step, linkBytes, changedBytes } of samples) {
      if (changedBytes === null) t.ok(linkBytes > 1500 * 4096, `${tool}: ${step}`);
      else if (tool.startsWith('ostraka')) t.ok(linkBytes <= 2 * changedBytes + MiB, `${tool}: ${step}`);
    }
    t.same(await leftovers(folder), []);
  },
);

t.test('both tools take turns on a local repository', { skip: skipsLocal, timeout: 400_000 }, async (t) => {
  const folder = await place(t);
  const program = fileURLToPath(new URL('./backup.js', import.meta.url));
  const json = join(folder, 'report.json');
  const env = { ...process.env, TMPDIR: join(folder, 'tmp') };
  const sizes = ['--rounds', '2', '--random-mib', '1', '--small-files', dirname(program)];
  const { stdout } = await run(process.execPath, [program, '--only', 'local', ...sizes, '--json', json], {
    env,
    limitMs: 350_000,
  });
  t.equal(stdout.match(/^\| [a-z ]+(\| +[\d.]+ ){3}\|/gm)?.length, 4);
  const { local } = JSON.parse(await readFile(json, 'utf8')) as { local: LocalSample[] };
  const checks = local.filter(({ step }) => step === 'full check');
  t.same(
    checks.map(({ tool }) => tool),
    ['ostraka', 'restic', 'restic', 'ostraka'],
  );
  t.same(await leftovers(folder), []);
});
