/**
 * Runs each command of MinIO's client that needs no admin API. clients.test.ts has those for locks, and large
 * transfers.
 */
import { chmod, mkdir, readdir, readFile, stat, symlink, utimes, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { CreateMultipartUploadCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { exists } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';
import { lacksS3Program, s3Program } from '../../support/s3-programs.js';
import { digests } from '../../support/tree.js';

const CORS =
  '<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>';

/** Each command, in order, with what it must print. */
const COMMANDS: readonly (readonly [string, RegExp])[] = [
  ['ready pool', /is ready/],
  ['ping --count 1 pool', /status=ok/],
  ['mb --with-versioning pool/kept', /created/],
  ['cp --attr colour=red --tags a=b tree/a.txt pool/box/described', /described/],
  ['put tree/d/b.csv pool/box/put', /put/],
  ['get pool/box/put got', /got/],
  ['cat --offset 4 pool/box/put', /^two\n$/],
  ['head -n 1 pool/box/put', /^one\n$/],
  ['mv pool/box/put pool/box/moved', /moved/],
  ['od if=tree/a.txt of=pool/box/measured', /Transferred: 4 B/],
  ['ls --recursive pool/box', /described\n.*measured\n.*moved\n.*tree\/a.txt/],
  ['tree --files pool/box/tree', /a.txt\n.*d\n.*b.csv/],
  ['du pool/box/tree', /12B\s+2 objects/],
  ['diff tree pool/box/tree', /^$/],
  ['find pool/box --tags a=b', /^pool\/box\/described\n$/],
  ['find pool/box --metadata colour=red', /^pool\/box\/described\n$/],
  ['stat pool/box/described', /X-Amz-Meta-Colour *: red/],
  ['stat pool/kept', /Versioning: Enabled/],
  ['anonymous set download pool/box/tree', /download/],
  ['anonymous list pool/box', /box\/tree\* => readonly/],
  ['anonymous set none pool/box/tree', /private/],
  ['cors set pool/box cors.xml', /success/],
  ['cors get pool/box', /AllowedOrigin/],
  ['cors remove pool/box', /success/],
  ['ilm rule add --expire-days 9 pool/box', /added/],
  ['ilm rule export pool/box', /"Days": ?9/],
  ['ilm rule rm --all --force pool/box', /removed/],
  ['tag set pool/box/moved c=d', /set/],
  ['tag list pool/box/moved', /c +: d/],
  ['tag remove pool/box/moved', /removed/],
  ['share download pool/box/moved', /X-Amz-Signature/],
  ['share upload pool/box/shared', /x-amz-signature/],
  ['event ls pool/box', /^$/],
  ['mirror --preserve pool/box/tree pool/kept', /b.csv/],
  ['rm pool/kept/a.txt', /delete marker/],
  ['undo pool/kept/a.txt', /reverted/],
  ['version suspend pool/kept', /suspended/],
  ['version info pool/kept', /suspended/],
  ['rb --force pool/kept', /Removed/],
];

/** These need a feature that the server lacks, and must say so. */
const REFUSED = ['replicate status pool/held', 'admin info pool'];

t.test('mc', { skip: lacksS3Program('mc') }, async (t) => {
  const s3 = await S3Pool.create(t);
  const home = s3.pool.scratch('home');
  await mkdir(join(home, 'tree/d'), { recursive: true });
  for (const [name, text] of Object.entries({
    'tree/a.txt': 'one\n',
    'tree/d/b.csv': 'one\ntwo\n',
    'cors.xml': CORS,
  })) {
    await writeFile(join(home, name), text);
    // A listing has whole seconds, as at AWS, so "mc diff" would find a file of this second newer than its copy.
    await utimes(join(home, name), 1_700_000_000, 1_700_000_000);
  }
  await chmod(join(home, 'tree/a.txt'), 0o600);
  const env = { PATH: process.env.PATH, HOME: home, MC_UPDATE: 'off' };
  const mc = (command: string, mayFail = false): ReturnType<typeof run> =>
    run(s3Program('mc'), ['--quiet', ...command.split(' ')], { env, cwd: home, mayFail, limitMs: 120_000 });

  await mc(`alias set pool ${s3.endpoint} ${s3.credentials.accessKeyId} ${s3.credentials.secretAccessKey}`);
  await mc('mb pool/box');
  await mc('mirror --preserve tree pool/box/tree');
  await mc('mirror --preserve pool/box/tree back');
  for (const copy of [s3.pool.at('box/tree'), join(home, 'back')]) {
    t.same(await digests(copy), await digests(join(home, 'tree')));
  }
  t.equal((await stat(join(home, 'back/a.txt'))).mode & 0o777, 0o600);

  for (const [command, printed] of COMMANDS) t.match((await mc(command)).stdout, printed, command);
  t.equal(await readFile(join(home, 'got'), 'utf8'), 'one\ntwo\n');
  t.notOk(await exists(s3.pool.at('kept')));

  for (const option of ['--ignore-existing', '--with-versioning', '--with-lock']) {
    await mc(`mb ${option} pool/forced`);
    for (const folder of ['empty/deep', 'd/e']) await mkdir(s3.pool.at(`forced/${folder}`), { recursive: true });
    for (const name of ['d/e/f', 'd/e/f', 'd/g', 'h\x01']) await writeFile(s3.pool.at(`forced/${name}`), name);
    await s3.client.send(new CreateMultipartUploadCommand({ Bucket: 'forced', Key: 'unfinished' }));
    await mc('rm --force --recursive pool/forced/d/e');
    await mc('rb --force pool/forced');
    t.notOk(await exists(s3.pool.at('forced')), `rb --force after mb ${option}`);
  }
  await mc('rm --force --purge pool/box/tree');
  t.notOk(await exists(s3.pool.at('box/tree')));
  await symlink('elsewhere', s3.pool.at('box/link'));
  await mc('rb --force pool/box');
  t.same(await readdir(s3.pool.at('box')), ['link'], 'what S3 cannot see stays');
  await mc('mb --with-lock pool/held');
  await mc('cp --legal-hold on tree/a.txt pool/held/a');
  t.not((await mc('rb --force pool/held', true)).code, 0);
  t.equal((await mc('cat pool/held/a')).stdout, 'one\n');

  for (const command of REFUSED) {
    t.match((await mc(command, true)).stderr, /not implemented|not supported|lacks/, command);
  }
});
