/** Runs the S3 benchmark with tiny sizes. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { run } from '../support/run.js';
import { longOnly } from '../support/tier.js';
import { leftovers, place } from './subjects/leftovers.js';

t.test('every part measures, and cleans up', { skip: longOnly }, async (t) => {
  const folder = await place(t);
  const json = join(folder, 'report.json');
  const sizes = '--rounds 1 --small 50 --large 1 --keys 1500 --put-mib 70 --parallel-mib 1'.split(' ');
  const { stdout } = await run(
    process.execPath,
    [fileURLToPath(new URL('./s3.js', import.meta.url)), ...sizes, '--json', json],
    {
      env: { ...process.env, TMPDIR: join(folder, 'tmp') },
      limitMs: 380_000,
    },
  );
  t.comment(stdout);
  const report = JSON.parse(await readFile(json, 'utf8')) as { rates: Record<string, { ostraka: number[] }> };
  t.equal(Object.values(report.rates).filter(({ ostraka: [rate = 0] }) => rate > 0).length, 11);
  t.match(report, { pages: [{ keys: 1000 }, { keys: 1500 }], memory: [{ uploads: 1 }, { uploads: 64 }] });
  t.match(stdout, /^\| PUT 64 MiB, 4 at a time, per MiB( +\| +[1-9][\d,.]*){5} +\|$/m, "the owner's processor time");
  t.match(stdout, /^\| 64 × 1 MiB +\| +[1-9]\d+ +\|/m);
  t.match(stdout, /^\| own-buckets +\| +[1-9]/m);
  t.match(stdout, /^\| --batch 100 +\| +[1-9]/m);
  t.same(await leftovers(folder), []);
});
