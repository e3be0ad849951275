/** Tests `ostraka apply`: its checks, what it changes and keeps, and `config export`. */
import { S3 } from '@aws-sdk/client-s3';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/package-root.js';
import { applyConfig, type ApplyOptions } from '../../src/cli/commands/apply/apply-config.js';
import { readConfig } from '../../src/cli/commands/apply/config-file.js';
import { Output } from '../../src/cli/shared/output.js';
import { ApiRig } from '../admin/http/rig.js';
import { mainProgram } from '../support/pool.js';
import { run } from '../support/run.js';

const rig = await ApiRig.create(t);
const { socket } = rig;
const folder = t.testdir({
  secret: Buffer.from('\ufeffdummy-secret\r\n', 'utf16le'),
  blank: '\ufeff\r\n',
  'git-crypt': Buffer.from('\0GITCRYPT\0abcdefghijklmnopqrstuvwxyz'),
  sops: 'ENC[AES256_GCM,data:aGlkZGVu,iv:aXY=,tag:dGFn,type:str]',
  template: '{{ .Values.secret }}',
  missing: '<no value>\n',
});
const file = join(folder, 'ostraka.yaml');
let printed = '';
const sink = {
  write(text: string) {
    printed += text;
    return true;
  },
};
const output = new Output(sink, sink, {});

async function apply(text: string | Buffer, options: ApplyOptions = {}) {
  printed = '';
  await writeFile(file, text);
  const { report, error } = await applyConfig(output, socket, await readConfig(output, file), options);
  return { ...report, error };
}

async function actions(text: string | Buffer, options?: ApplyOptions): Promise<string[]> {
  const { changes, error } = await apply(text, options);
  if (error !== undefined) throw error;
  return changes.map(({ action }) => action);
}

const everything = (name: string): string => `
policies:
  ${name}: { Statement: [{ Effect: Allow, Action: 's3:GetObject', Resource: '*' }] }
groups:
  ${name}: { policies: ${name} }
users:
  ${name}:
    policies: [readonly]
    groups: [${name}]
    uid: 1234
    disabled: false
    quota: &limits { bytes: 1G, inodes: 1k }
    keys:
      ${name}: { secret-file: secret, disabled: no }
  ${name}-idle: { policies: [] }
buckets:
  ${name}:
    owner: ${name}
    object-lock: true
    retention: 1y
    compliance: true
    private: false
    policy: { Statement: { Effect: Allow, Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::${name}/*' } }
    quota: *limits
    lifecycle:
      logs: { prefix: größe/, tag: a=b, expire: 2099-01-01 }
snapshots: { daily: 3 }
settings: { scrub-interval: 2w }
`;

await t.test('a file is applied once, in every usual encoding', async (t) => {
  const name = '007';
  const planned = await actions(everything(name), { dryRun: true });
  t.same(await actions(everything(name)), planned);
  t.match(await socket.request({ verb: 'user-show', name }), {
    uid: 1234,
    policies: ['read-only'],
    groups: [name],
    buckets: [name],
  });
  t.match(await socket.request({ verb: 'user-show', name: '007-idle' }), { policies: { length: 0 } });
  t.match(await socket.request({ verb: 'bucket-show', name }), {
    public: 'yes',
    object_lock: { default_retention: { mode: 'compliance', years: 1 } },
  });
  t.match(await socket.request({ verb: 'key-secret', id: name, secretKey: 'dummy-secret', dryRun: true }), {
    differs: false,
  });
  const windows = `\ufeff${everything(name).replaceAll('\n', '\r\n')}`;
  for (const saved of [
    windows,
    Buffer.from(windows, 'utf16le'),
    Buffer.from(windows, 'utf16le').swap16(),
    '# empty',
    'users: { 007: null }\nbuckets: ~',
  ]) {
    t.same(await actions(saved), []);
  }
  await t.resolves(readConfig(output, join(packageRoot, 'ostraka.yaml')), 'the file of compose.yaml is valid');
});

await t.test('a no-break space is named, unless it is a part of a value', async (t) => {
  for (const pasted of ['prune:\u00a0true\nusers: {}', 'users:\n\u00a0\u00a0007: {}', 'prune: true\u00a0']) {
    await t.rejects(actions(pasted), { code: 'EINVAL' });
    t.match(printed, /no-break space/, JSON.stringify(pasted));
  }
  t.same(await actions('# note:\u00a0none'), []);
});

await t.test('what a file does not name stays', async (t) => {
  await actions('users: { 007: { gid: 5 } }\nsnapshots: { weekly: 1 }');
  await actions('buckets: { 007: { retention: 2d, quota: { bytes: none }, lifecycle: { more: { expire: 9d } } } }');
  t.match(printed, 'in compliance mode');
  t.match(await actions(everything('007')), { length: 2, 0: /retain for 1 year/, 1: /limit the bytes/ });
  t.same(await actions('buckets: { 007: { lifecycle: { more: none } } }'), ['remove the lifecycle rule "more"']);
});

await t.test('each mistake is named by its line, and nothing is changed', async (t) => {
  const start = 'users:\n  fresh:\n';
  for (const text of [
    `    polices: [admin] #!
    uid: minus #!
    groups: #!
    keys:
      one: { secret-file: blank } #!
      two: { secret-env: hidden-secret } #!
      three: hidden-secret #!
      four: { secret: hidden-secret } #!
      five: { secret-file: git-crypt } #!
      six: { secret-file: sops } #!
      seven: { secret-file: template } #!
      eight: { secret-file: missing } #!
policies:
  admin: nowhere.json #!
  odd: { Statement: { Effect: Perhaps } } #!
buckets:
  Not_One: #!
  fine:
    quota: 10G #!
    lifecycle:
      all: { prefix: '', expire: 1d } #!
      idle: { prefix: a } #!
snapshots: { daily: many } #!
settings: { colour: red } #!`,
    `    policies:
      - admin
      - unknown #!
  007-idle:
    keys: { 007: { secret-file: secret }, bare: {} } #!
buckets:
  007:
    object-lock: false #!
    lifecycle:
      logs: { expire: 1d } #!
      cold: { transition: '30d:NOWHERE' } #!
  fine:
    retention: 1d #!
  other:
    owner: nobody #!`,
  ]) {
    const { error, warnings } = await apply(start + text).catch((error: unknown) => ({ error, warnings: [] }));
    t.match(error, { code: 'EINVAL' });
    const said = printed + warnings.join('\n');
    const lines = [...said.matchAll(/\.yaml:(\d+): /g)].map(([, line]) => Number(line));
    const marked = (start + text).split('\n').flatMap((line, at) => (line.endsWith('#!') ? at + 1 : []));
    t.same([...new Set(lines.sort((a, b) => a - b))], marked, said);
    t.notMatch(said, 'hidden-secret');
  }
  for (const text of ['\tuid: 1', '  fresh:', 'snapshots: &self [*self]', 'bucket: {}', 'prune: perhaps']) {
    await t.rejects(apply(start + text), /none of it was applied/, text);
    t.match(printed, '.yaml:3: ');
  }
  await t.rejects(apply('prune: true'), /has no section/);
  await t.rejects(socket.request({ verb: 'user-show', name: 'fresh' }), { code: 'ENOENT' });
});

await t.test('a start undoes no restriction of the operator, and follows the file', async (t) => {
  const name = 'ann';
  const atStart = { atStart: true };
  await actions(everything(name));
  await socket.request({ verb: 'key-delete', id: name });
  await socket.request({ verb: 'user-delete', name: 'ann-idle' });
  await socket.request({ verb: 'user-set', name, disabled: true, policies: ['007'] });
  await socket.request({ verb: 'group-remove', name, users: [name] });
  await socket.request({ verb: 'bucket-set', name, private: true, policy: null });
  await socket.request({ verb: 'lifecycle-set', bucket: name });
  t.same(await actions(everything(name), atStart), ['detach the policy "007"']);
  t.match(await apply(everything(name), atStart), { changes: { length: 0 }, skipped: { length: 7 } });

  const edited = everything(name).replace('readonly', 'write-only');
  t.same(await actions(edited, atStart), ['attach the policy "write-only"', 'detach the policy "read-only"']);
  t.same(await actions(everything(name), atStart), ['attach the policy "read-only"', 'detach the policy "write-only"']);
  t.match(await apply(everything(name)), {
    changes: { length: 6 },
    skipped: [{ subject: 'key "ann"' }],
  });

  const key = 'users: { ann: { keys: { ann: { secret-env: ANN_SECRET } } } }';
  process.env.ANN_SECRET = 'dummy-second';
  t.same(await actions(key, atStart), ['create for the user "ann"']);
  await socket.request({ verb: 'key-set', id: name, disabled: true });
  process.env.ANN_SECRET = 'dummy-third';
  t.same(await actions(key, atStart), ['replace the secret']);
  t.match(await apply(key), { changes: { length: 0 } });
});

await t.test('through --endpoint, with JSON', async (t) => {
  await writeFile(join(folder, 'secret'), 'dummy-not-revoked');
  await writeFile(file, everything('remote'));
  const { pool } = await socket.request({ verb: 'status' });
  const env = { ...process.env, OSTRAKA_TOKEN: await rig.token('applier') };
  const { stdout } = await run(process.execPath, [mainProgram, 'apply', pool, file, '--endpoint', rig.url, '--json'], {
    env,
  });
  t.match(JSON.parse(stdout), { dry_run: false, changes: [{ line: 3, subject: 'policy "remote"', action: 'create' }] });
  t.same(await actions(everything('remote')), []);
});

await t.test('a token changes through a file only what it could change itself', async (t) => {
  await writeFile(file, 'name: narrow\nbuckets: { narrow: {} }\nusers: { narrow: { policies: [admin] } }');
  const token = await rig.token('narrow', { scope: ['status', 'bucket-*', 'apply-config'] });
  const words = [mainProgram, 'apply', rig.pool.name, file, '--endpoint', rig.url, '--json'];
  const { stdout, code } = await run(process.execPath, words, {
    env: { ...process.env, OSTRAKA_TOKEN: token },
    mayFail: true,
  });
  t.equal(code, 6);
  t.match(JSON.parse(stdout), {
    changes: { length: 0 },
    failed: [{ subject: 'user "narrow"', reason: /scope lacks "user-create"/ }],
  });
});

await t.test('--check exits with 7 on any difference, and the file or the option prunes', async (t) => {
  const exitCode = async (text: string, ...words: string[]): Promise<number | null> => {
    await writeFile(file, `name: checked\n${text}`);
    return (await rig.pool.ostraka(['apply', rig.pool.name, file, ...words], { mayFail: true })).code;
  };
  t.equal(await exitCode('users: { one: {}, two: {} }', '--check'), 7);
  t.equal(await exitCode('users: { one: {}, two: {} }'), 0);
  t.equal(await exitCode('users: { one: {}, two: {} }', '--check'), 0);
  t.equal(await exitCode('prune: true\nusers: { one: {} }', '--no-prune'), 0);
  t.equal(await exitCode('users: { one: {} }', '--check'), 7, 'a left-over is a difference');
  t.equal(await exitCode('prune: true\nusers: { one: {} }'), 0);
  t.equal(await exitCode('users: { one: {} }', '--check'), 0);

  await socket.request({ verb: 'user-create', name: 'deleted' });
  await socket.request({ verb: 'user-delete', name: 'deleted' });
  t.equal(await exitCode('users: { one: {}, deleted: {} }', '--dry-run'), 4, 'a dry run fails as the real one would');
  t.equal(await exitCode('users: { one: {}, deleted: {}, three: {} }'), 4);
  await t.rejects(socket.request({ verb: 'user-show', name: 'three' }), { code: 'ENOENT' });
});

await t.test("a dry run shows an operation's warning, and IAM's operator Null needs no quotes", async (t) => {
  const Statement = { Effect: 'Deny', Action: 's3:DeleteObject', Resource: 'arn:aws:s3:::data/*' };
  await socket.request({ verb: 'policy-create', name: 'minio', document: JSON.stringify({ Statement }), minio: true });
  const condition = 'Condition: { Null: { s3:x-amz-server-side-encryption: true } }';
  const text = `policies: { minio: { Statement: { Effect: Deny, Action: s3:PutObject, Resource: '*', ${condition} } } }`;
  t.match((await apply(text, { dryRun: true })).warnings.join(), "MinIO's meaning");
  await actions(text);
  t.match(await socket.request({ verb: 'policy-show', name: 'minio' }), { document: '"Null"' });
});

await t.test('a start tells the edits of its file from the changes of commands', async (t) => {
  const start = (text: string): Promise<string[]> => actions(text, { atStart: true });
  const user = (fields: string): string => `users: { eve: { ${fields} } }`;
  await start(user('disabled: true, policies: [readonly, writeonly]'));
  await actions(user('disabled: false, policies: [readonly]'));
  await socket.request({ verb: 'policy-attach', policies: ['writeonly'], users: ['eve'] });
  t.same(await start(user('disabled: true, policies: [readonly]')), ['disable', 'detach the policy "write-only"']);

  for (const secret of ['dummy-first', 'dummy-second']) {
    process.env.EVE = secret;
    await start(user('keys: { eve: { secret-env: EVE } }'));
  }
  process.env.EVE = 'dummy-first';
  t.same(await start(user('keys: { eve: { secret-env: EVE } }')), ['replace the secret'], 'no command has revoked it');

  const rules = (count: number): string => `
snapshots: { hourly: ${count}, daily: 7 }
buckets: { edited: { lifecycle: { paused: &rule { expire: 9d, abort-uploads: ${count}d }, longer: *rule } } }`;
  await start(rules(1));
  await socket.request({ verb: 'snapshot-schedule', counts: { daily: 365 } });
  await rig.pool.ostraka(['lifecycle', 'change', rig.pool.name, 'edited', 'paused', '--disabled']);
  await rig.pool.ostraka(['lifecycle', 'change', rig.pool.name, 'edited', 'longer', '--expire', '1y']);
  t.same(await start(rules(2)), ['set the lifecycle rule "paused"', 'keep 2 hourly']);
  t.match((await apply(rules(2), { dryRun: true })).warnings.join(), '"paused" stays disabled');
  t.has(await socket.request({ verb: 'lifecycle-show', bucket: 'edited' }), { rules: [{ Status: 'Disabled' }] });
});

await t.test('a Deny with accents gets a warning, unless it has both spellings', async (t) => {
  const denying = (...names: string[]): string => {
    const Resource = names.map((name) => `arn:aws:s3:::data/${name}/*`);
    return JSON.stringify({
      name: 'pay',
      policies: { pay: { Statement: { Effect: 'Deny', Action: 's3:*', Resource } } },
    });
  };
  t.match((await apply(denying('L\u00f6hne'))).warnings, [/Lo\\u0308hne/]);
  t.same((await apply(denying('L\u00f6hne', 'Lo\u0308hne'))).warnings, []);
  await apply('name: pay\nusers: {}', { prune: true });
});

await t.test('a start applies a revocation that is new in its file', async (t) => {
  const start = (fields: string) => actions(`users: { gus: { ${fields} } }`, { atStart: true });
  const document = JSON.stringify({ Statement: { Effect: 'Deny', Action: 's3:*', Resource: '*' } });
  await socket.request({ verb: 'policy-create', name: 'barred', document });
  await start('disabled: true, policies: [readonly]');
  await socket.request({ verb: 'user-set', name: 'gus', disabled: false, policies: ['read-write', 'barred'] });
  t.same(await start('policies: [readonly]'), ['detach the policy "read-write"'], 'the Deny stays');
  t.same(await start('disabled: true, policies: []'), ['disable', 'detach the policy "read-only"']);
});

await t.test('a rule keeps its age, and is known in the form of another client', async (t) => {
  const start = (rule: string) => actions(`buckets: { aged: { lifecycle: { old: { ${rule} } } } }`, { atStart: true });
  await start('expire-noncurrent: 30d');
  const { rules } = await socket.request({ verb: 'lifecycle-show', bucket: 'aged' });
  const document = JSON.stringify({ Rules: [{ ...rules[0], Filter: { Prefix: '' } }] });
  await socket.request({ verb: 'lifecycle-set', bucket: 'aged', document });
  t.same(await start('expire-noncurrent: 90d'), ['set the lifecycle rule "old"']);
  await t.rejects(start('keep-noncurrent: 2'), /has a mistake/);
});

await t.test('the exported file has no secret, and changes nothing', async (t) => {
  const Condition = { Bool: { 'aws:SecureTransport': false } };
  const document = JSON.stringify({ Statement: { Effect: 'Deny', Action: 's3:*', Resource: '*', Condition } }, null, 2);
  await socket.request({ verb: 'policy-create', name: 'null', document });
  await socket.request({ verb: 'quota-set', bucket: 'aged', bytes: 1_234_567 });
  const Rules = [
    { ID: 'odd', Status: 'Enabled', Filter: { Tag: { Key: 'a=b', Value: 'c' } }, Expiration: { Days: 1 } },
  ];
  await socket.request({ verb: 'lifecycle-set', bucket: 'aged', document: JSON.stringify({ Rules }), merge: true });
  const settings = { host: '127.0.0.1', port: 0, region: 'us-east-1', signatureV2: false };
  const served = await socket.request({ verb: 's3', settings });
  const key = await socket.request({ verb: 'key-create', user: 'publisher' });
  const credentials = { accessKeyId: key.access_key, secretAccessKey: key.secret_key };
  const s3 = new S3({ region: 'us-east-1', forcePathStyle: true, endpoint: served?.endpoint ?? '', credentials });
  await s3.createBucket({ Bucket: 'by-acl' });
  await socket.request({ verb: 'bucket-set', name: 'by-acl', acls: true });
  await s3.putBucketAcl({ Bucket: 'by-acl', ACL: 'public-read' });
  s3.destroy();

  const { stdout, stderr } = await rig.pool.ostraka(['config', 'export', rig.pool.name]);
  t.notMatch(stdout, 'dummy-');
  t.match(stderr, /^warning: the file cannot describe the lifecycle rule "odd" of the bucket "aged", so it has none/);
  t.match(stderr, 'cannot describe the ACLs that give anyone access to the bucket "by-acl"');
  for (const part of ['read-only', 'compliance: true', 'prefix: größe/', 'scrub-interval', 'daily: ']) {
    t.match(stdout, part);
  }
  const { unchanged, ...rest } = await apply(stdout);
  t.match(rest, { error: undefined, changes: { length: 0 }, skipped: { length: 0 } }, JSON.stringify(rest));
  t.notMatch(rest.warnings.join(), 'rule "odd"', 'the rule is no left-over');
  t.ok(unchanged > 100);
});
