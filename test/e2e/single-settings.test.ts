/** Tests with the real command that repeated options add up, and that what a command does not name stays (I20). */
import { cp, mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { mainProgram, TestPool } from '../support/pool.js';
import { run } from '../support/run.js';

const pool = await TestPool.create(t);
await pool.mount();
const wordsOf = (line: string): string[] => line.replace('POOL', pool.name).replaceAll('HERE', pool.root).split(' ');

async function ostraka(line: string): Promise<unknown> {
  const { stdout } = await pool.ostraka([...wordsOf(line), '--json']);
  return JSON.parse(stdout);
}

async function refusal(line: string): Promise<string> {
  const { code, stderr } = await pool.ostraka(wordsOf(line), { mayFail: true });
  return code === 0 ? 'it has succeeded' : stderr;
}

async function filesIn(directory: string): Promise<string[]> {
  const paths = await readdir(pool.at(directory), { recursive: true });
  return paths.sort();
}

await writeFile(join(pool.root, 'secret'), Buffer.from('\ufeffsome long words\r\n', 'utf16le'), { mode: 0o600 });
for (const name of ['taxes', 'photos', 'films', 'Zu\u0308rich']) {
  await mkdir(pool.at(name));
  for (const file of ['a', 'b']) await writeFile(pool.at(`${name}/${file}`), name);
}

await t.test('a backup', async (t) => {
  const add = 'backup add POOL usb --to HERE/usb --backup-key-file HERE/secret';
  const added = await ostraka(
    `${add} --path taxes --path photos --keep daily=30 --keep monthly=12 --accounts --parity 10`,
  );
  t.has(added, { paths: ['/photos', '/taxes'], keep: 'daily=30,monthly=12' });
  await ostraka('backup run POOL usb');
  await rename(pool.at('films/a'), pool.at('taxes/c'));
  await rename(pool.at('photos/b'), pool.at('moved'));
  t.has(await ostraka('backup run POOL usb'), { is_full: false });
  await ostraka('backup restore POOL --from usb --into all');
  t.same(await filesIn('all'), ['photos', 'photos/a', 'taxes', 'taxes/a', 'taxes/b', 'taxes/c']);
  await ostraka('backup restore POOL --from usb --into some --path taxes/b --path taxes/c --path photos');
  t.same(await filesIn('some'), ['photos', 'photos/a', 'taxes', 'taxes/b', 'taxes/c']);
  t.match(await refusal('backup restore POOL --from usb --into none --path taxes --path films'), 'has no "films"');
  const doctor = await pool.ostraka(['doctor', pool.name, '--json'], { mayFail: true });
  t.match(doctor.stdout, 'The backups copy only /photos, /taxes.');

  await rename(join(pool.root, 'usb'), join(pool.root, 'away'));
  const kept = { paths: ['/photos', '/taxes'], keep: 'daily=7,monthly=12', accounts: true, parity_percent: 10 };
  t.has(await ostraka('backup set POOL usb --keep daily=7'), kept);
  t.match(await refusal('backup set POOL usb --to HERE/nowhere --limit 1M'), /^ostraka:/m);
  t.has(await ostraka('backup set POOL usb --to HERE/away'), { ...kept, limit_bytes_per_second: null });
  t.has(await ostraka('backup run POOL usb'), { is_full: false });

  await ostraka('backup set POOL usb --every 52w');
  const replaced = await ostraka(`${add.replace('/usb', '/away')} --replace`);
  t.has(replaced, { path: '/', keep: null, every_seconds: 52 * 7 * 86_400, accounts: true, parity_percent: 10 });
  t.match(JSON.stringify(replaced), 'dropped: --keep daily=7,monthly=12, --path /photos, --path /taxes');
  t.match(await ostraka('backup set POOL usb --every off --no-accounts'), {
    every_seconds: null,
    warnings: [/an encrypted repository always gets the S3 users/],
  });
});

await t.test('names in other spellings', async (t) => {
  const latin1 = Buffer.from(pool.at('B\xe4r'), 'latin1');
  await mkdir(latin1);
  await ostraka('snapshot create POOL before');
  await ostraka('backup run POOL usb');
  await ostraka(`quota set ${pool.at('Z\u00fcrich')} --bytes 1G`);
  await ostraka(String.raw`class show POOL /B\xe4r`);
  for (const path of [latin1, pool.at('Zu\u0308rich/a'), pool.at('taxes/a')]) await rm(path, { recursive: true });

  await ostraka('snapshot rollback POOL before --path Z\u00fcrich --path taxes --yes');
  t.same(
    [await filesIn('Zu\u0308rich'), await filesIn('taxes')],
    [
      ['a', 'b'],
      ['a', 'b', 'c'],
    ],
  );
  await ostraka('backup restore POOL --from usb --into typed --path Z\u00fcrich');
  t.same(await filesIn('typed'), ['a', 'b']);
  const restore = [process.execPath, mainProgram, ...wordsOf('snapshot restore POOL before')];
  await run('sh', ['-c', String.raw`"$@" "$(printf 'B\344r')"`, 'sh', ...restore], { env: pool.env });
  t.same(await readdir(latin1), []);

  await rm(pool.at('Zu\u0308rich/a'));
  await rename(pool.at('Zu\u0308rich'), pool.at('Z\u00fcrich'));
  t.match(await refusal('snapshot rollback POOL before --path Z\u00fcrich --yes'), /has other bytes in the snapshot/);
  await ostraka('snapshot restore POOL before Z\u00fcrich/a');
  t.same(await filesIn('Z\u00fcrich'), ['a', 'b'], 'a name has changed its spelling since the snapshot');
  await rename(pool.at('Z\u00fcrich'), pool.at('Zu\u0308rich'));
});

await t.test('a bucket', async (t) => {
  await ostraka('bucket create POOL site --object-lock --retention 1d --compliance --uid 5 --gid 6');
  const locked = (mode: string) => ({ object_lock: { default_retention: { mode, days: 2 } }, uid: 7, gid: 6 });
  t.has(await ostraka('bucket set POOL site --retention 2d --uid 7'), locked('compliance'));
  t.has(await ostraka('bucket set POOL site --retention 2d --governance'), locked('governance'));
  await ostraka('bucket create POOL other');
  t.has(await ostraka('quota set POOL --bucket site --bucket other --bytes 1K'), [
    { bytes_limit: 1024 },
    { bytes_limit: 1024 },
  ]);
  t.has(await ostraka('audit POOL --bucket site --bucket other --operation bucket-create'), [
    { details: { bucket: 'site' } },
    { details: { bucket: 'other' } },
  ]);

  await ostraka('website set POOL site --index home.html');
  t.has(await ostraka('website change POOL site --error 404.html'), {
    website: { IndexDocument: { Suffix: 'home.html' }, ErrorDocument: { Key: '404.html' } },
  });
  t.match(await ostraka('website set POOL site'), { warnings: [/dropped: --index home.html, --error 404.html/] });
});

await t.test('lifecycle rules', async (t) => {
  await ostraka('lifecycle set POOL site logs --prefix a/ --prefix b/ --expire 90d --abort-uploads 3d');
  const second = {
    ID: 'logs-b/',
    Filter: { Prefix: 'b/' },
    Expiration: { Days: 90 },
  };
  t.match(await ostraka('lifecycle set POOL site logs --expire 30d'), {
    rules: [{ Filter: { Prefix: 'a/' }, Expiration: { Days: 30 } }, second],
    warnings: [/dropped: --abort-uploads 3d/, /kept: --prefix a\//],
  });
  t.has(await ostraka('lifecycle change POOL site logs-b/ --disabled'), {
    rules: [{}, { ...second, Status: 'Disabled' }],
  });
  t.has(await ostraka('lifecycle change POOL site logs-b/ --unset disabled'), {
    rules: [{}, { ...second, Status: 'Enabled' }],
  });
});

await t.test('targets and their rules', async (t) => {
  const hook = 'http://127.0.0.1:1/hook';
  await ostraka(`target add POOL hook --webhook ${hook} --token-file HERE/secret --bucket site`);
  t.has(await ostraka('target set POOL hook --batch 5'), { buckets: ['site'] });
  t.match(await ostraka(`target add POOL hook --webhook ${hook} --replace`), {
    buckets: ['site'],
    warnings: [/dropped: --batch/, /kept: --bucket site, --token-file/],
  });
  t.match(await refusal('target set POOL hook --webhook http://127.0.0.1:2/'), 'not passed on to another server');
  await ostraka('target set POOL hook --webhook http://127.0.0.1:2/ --unset token-file');

  await ostraka('notification add POOL site hook --suffix .jpg --suffix .png --event put');
  t.has(await ostraka('notification change POOL site hook --prefix raw/'), {
    notification: [{ prefix: 'raw/', suffix: '.jpg', events: ['s3:ObjectCreated:*'] }, { suffix: '.png' }],
  });
  await ostraka('target add POOL far --s3 s3://copy?endpoint=http://127.0.0.1:1&profile=absent');
  await ostraka('replication add POOL site far --prefix public/ --skip-delete-markers');
  const rule = { prefix: 'public/', delete_markers: false, existing: false };
  t.has(await ostraka('replication add POOL site far --new-only'), { replication: [rule] });
  t.has(await ostraka('replication change POOL site far --disabled'), { replication: [{ ...rule, enabled: false }] });
});

await t.test('receivers of alerts', async (t) => {
  const stored = async (): Promise<unknown> =>
    JSON.parse(await readFile(join(pool.env.OSTRAKA_CONFIG_DIR ?? '', `${pool.name}.alerts`), 'utf8'));
  await ostraka(
    'alert add POOL --mail a@example.org --mail b@example.org --smtp me@127.0.0.1:1 --smtp-password-file HERE/secret',
  );
  await ostraka('alert set POOL 2 --level critical');
  const smtp = { port: 1, user: 'me', password: 'some long words' };
  const before = await stored();
  t.has(before, {
    receivers: [
      { level: 'warning', smtp },
      { level: 'critical', smtp },
    ],
  });

  t.match(await refusal('alert set POOL 1 --smtp 127.0.0.2:1'), 'needs its password');
  for (const server of ['', ' --smtp me@127.0.0.1:2']) {
    t.match(await refusal(`setup POOL --no-boot --yes --mail a@example.org${server}`), 'these steps are not done');
  }
  t.same(await stored(), before);
  await ostraka('alert set POOL 1 --smtp-security starttls');
  await ostraka('alert set POOL 1 --smtp 127.0.0.1:2');
  t.has(await stored(), { receivers: [{ smtp: { port: 2, security: 'starttls' } }] });
  t.match(await refusal('setup POOL --no-boot --yes --snapshots all'), 'cannot keep all');
});

await t.test("a new password keeps the name of the console's operator", async (t) => {
  await ostraka('console password POOL --user ann --password-file HERE/secret');
  t.has(await ostraka('console password POOL --password-file HERE/secret'), { name: 'ann' });
});

await t.test('the rules of several prefixes keep their names', async (t) => {
  await ostraka('lifecycle set POOL other old --prefix a/ --prefix b/ --prefix c/ --expire 30d');
  const rules = [
    { ID: 'old', Expiration: { Days: 365 } },
    { ID: 'old-b/', Expiration: { Days: 365 } },
    { ID: 'old-c/' },
  ];
  t.match(await ostraka('lifecycle set POOL other old --prefix b/ --prefix a/ --expire 1y'), [
    {},
    { rules, warnings: [/stay as they are: old-c\/\./] },
  ]);
  t.match(await ostraka('lifecycle set POOL other old --prefix d/ --prefix a/ --expire 1y'), [
    {},
    { rules: [{ ID: 'old', Filter: { Prefix: 'a/' } }, {}, {}, { ID: 'old-d/' }] },
  ]);
});

await t.test('a backup of some directories says what it lacks', async (t) => {
  for (const name of ['B\u00fcro', 'Bu\u0308ro']) await mkdir(pool.at(`other/${name}`));
  const added = JSON.stringify(
    await ostraka('backup add POOL part --to HERE/part --unencrypted --path other/B\u00fcro'),
  );
  for (const text of ['a part of the bucket', 'second Unicode spelling', '--into other/B\u00fcro']) {
    t.match(added, text);
  }
  t.match(await ostraka('backup run POOL part'), { notes: [/second Unicode spelling/] });
  t.has(await ostraka('backup set POOL part --path other/B\u00fcro --path other/Bu\\xcc\\x88ro'), {
    paths: ['/other/Bu\u0308ro', '/other/B\u00fcro'],
  });
});

await t.test('a change of a backup loses and exposes nothing in silence', async (t) => {
  const add = 'backup add POOL plain --to HERE/plain --unencrypted';
  await ostraka(`${add} --path taxes`);
  await cp(join(pool.root, 'plain'), join(pool.root, 'outdated'), { recursive: true });
  await ostraka('backup run POOL plain');
  t.has(await ostraka(`${add} --replace`), { path: '/taxes' });
  t.match(await ostraka('backup set POOL plain --keep yearly=5'), { warnings: [/next run deletes all but yearly=5/] });
  const restore = 'backup restore POOL --from plain --into drill --backup-key-file HERE/absent --path / --path nope';
  t.match(await refusal(restore), /is not read.*has no "nope"/s);
  t.hasStrict(await ostraka('backup set POOL plain --to HERE/outdated'), { last_good: null });
});

await t.test('limits and pauses do not end in silence', async (t) => {
  await ostraka('bucket create POOL aged');
  const set = 'lifecycle set POOL aged old';
  const rule = { Status: 'Disabled' };
  await ostraka(`${set} --expire-noncurrent 90d --disabled`);
  t.match(await ostraka(`${set} --keep-noncurrent 2`), { rules: [rule], warnings: [/kept: --expire-noncurrent 90d/] });
  t.match(await ostraka(`${set} --keep-noncurrent 2 --expire-noncurrent 90d`), { rules: [{ Status: 'Enabled' }] });
  t.match(await refusal('bucket set POOL aged --gid 7'), 'both --uid and --gid');

  await ostraka('group create POOL ops --policy admin');
  await ostraka('key create POOL bob --group ops --expires 7d --access-key bobkey');
  t.match(await ostraka('key rotate POOL bobkey'), { warnings: [/had an expiry/] });
  t.match(await refusal('user set POOL bob --no-admin'), 'through the group "ops"');
});

await t.test('a backup excludes what was named', async (t) => {
  for (const folder of ['work/build', 'work/cache', 'work/src']) {
    await mkdir(pool.at(folder), { recursive: true });
    for (const file of ['a', 'b.tmp']) await writeFile(pool.at(folder, file), folder);
  }
  await writeFile(pool.at('work/cache/CACHEDIR.TAG'), 'Signature: 8a477f597d28d172789f06886806bc55\n');
  await writeFile(join(pool.root, 'patterns'), Buffer.from('\ufeff# comment\r\n\r\n*.tmp\r\n', 'utf16le'));
  const add = 'backup add POOL work --to HERE/work --unencrypted --path work';
  t.match(await refusal(`${add} --exclude work`), /exclude all of \/work/);
  await ostraka(`${add} --exclude-from HERE/patterns --exclude ${pool.at('work/build')}`);
  t.hasStrict(await ostraka(`${add} --replace`), { exclude: ['*.tmp', '/work/build'] });
  t.match(await ostraka('backup set POOL work --exclude-caches --exclude src/a --exclude !work/build/a'), {
    exclude: { length: 4 },
    warnings: [/"src\/a" matches nothing/, /has no effect/],
  });
  t.match(await pool.ostraka(['backup', 'sheet', pool.name, 'work']), { stdout: '# The backup excludes "*.tmp"' });
  await ostraka('backup run POOL work');
  await ostraka('backup restore POOL --from work --into lean');
  t.same(await filesIn('lean'), ['cache', 'cache/CACHEDIR.TAG', 'src', 'src/a']);

  const typedInWork = ['backup', 'set', pool.name, 'work', '--exclude', './src/'];
  t.match(await pool.ostraka(typedInWork, { cwd: pool.at('work') }), {
    stdout: /"\*.tmp" matches \/work\/build\/b.tmp, .*\n[^]*"\/work\/src\/" matches \/work\/src\/\n/,
  });

  await ostraka('backup set POOL work --clear-excludes --no-exclude-caches');
  t.has(await ostraka('backup run POOL work'), { is_full: false });
  await ostraka('backup restore POOL --from work --into full');
  t.same(await filesIn('full'), await filesIn('work'));
});
