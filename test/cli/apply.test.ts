/** Tests `ostraka apply`: its checks, what it changes and keeps, and its runs after a failure. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import type { Client } from '../../src/admin/operations.js';
import { refuse } from '../../src/base/errors.js';
import { packageRoot } from '../../src/base/package-root.js';
import { applyConfig, type ApplyOptions } from '../../src/cli/commands/apply/apply-config.js';
import { readConfig } from '../../src/cli/commands/apply/config-file.js';
import { Output } from '../../src/cli/shared/output.js';
import { ApiRig } from '../admin/http/rig.js';
import { mainProgram } from '../support/pool.js';
import { run } from '../support/run.js';

const rig = await ApiRig.create(t);
const { socket } = rig;
const folder = t.testdir({ secret: Buffer.from('\ufeffdummy-secret\r\n', 'utf16le'), blank: '\ufeff\r\n' });
const file = join(folder, 'ostraka.yaml');
let printed = '';
const sink = {
  write(text: string) {
    printed += text;
    return true;
  },
};
const output = new Output(sink, sink, {});

async function apply(text: string | Buffer, options: ApplyOptions = {}, client: Client = socket) {
  printed = '';
  await writeFile(file, text);
  return applyConfig(output, client, await readConfig(output, file), options);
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

await t.test('what a file does not name stays', async (t) => {
  await actions('users: { 007: { gid: 5 } }\nsnapshots: { weekly: 1 }');
  await actions('buckets: { 007: { retention: 2d, quota: { bytes: none }, lifecycle: { more: { expire: 9d } } } }');
  t.match(printed, 'in compliance mode');
  t.match(await actions(everything('007')), { length: 2, 0: /retain for 1 year/, 1: /limit the bytes/ });
  t.same(await actions('buckets: { 007: { lifecycle: { more: none } } }'), ['remove the lifecycle rule "more"']);
});

await t.test('each mistake is named by its line, and nothing changes', async (t) => {
  const start = 'users:\n  fresh:\n';
  for (const text of [
    '\tuid: 1 #!',
    `    polices: [admin] #!
    uid: minus #!
    groups: #!
    keys:
      one: { secret-file: blank } #!
      two: { secret-env: hidden-secret } #!
      three: hidden-secret #!
      four: { secret: hidden-secret } #!
      five: #!
  fresh: #!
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
snapshots: &self [*self] #!
settings: { colour: red } #!`,
    `    policies:
      - admin
      - unknown #!
    keys: { 007: { secret-file: secret } } #!
buckets:
  007:
    object-lock: false #!
    lifecycle:
      logs: { expire: 1d } #!
      cold: { transition: '30d:NOWHERE' } #!
  fine:
    owner: nobody #!
    retention: 1d #!`,
  ]) {
    await t.rejects(apply(start + text), { code: 'EINVAL' });
    const marked = (start + text).split('\n').flatMap((line, at) => (line.endsWith('#!') ? at + 1 : []));
    const named = [...printed.matchAll(/\.yaml:(\d+): /g)].map(([, line]) => Number(line));
    t.same([...new Set(named)], marked, printed);
    t.notMatch(printed, 'hidden-secret');
  }
  await t.rejects(socket.request({ verb: 'user-show', name: 'fresh' }), { code: 'ENOENT' });
});

await t.test('a start undoes nothing that the operator has done, and follows the file', async (t) => {
  const name = 'ann';
  const atStart = { atStart: true };
  await actions(everything(name));
  await socket.request({ verb: 'key-delete', id: name });
  await socket.request({ verb: 'user-delete', name: 'ann-idle' });
  await socket.request({ verb: 'user-set', name, disabled: true, policies: ['007'] });
  await socket.request({ verb: 'group-remove', name, users: [name] });
  await socket.request({ verb: 'bucket-set', name, private: true, policy: null });
  await socket.request({ verb: 'lifecycle-set', bucket: name });
  for (const start of ['first', 'second']) {
    t.match(await apply(everything(name), atStart), { changes: { length: 0 }, skipped: { length: 8 } }, start);
  }

  const edited = everything(name).replace('readonly', 'write-only');
  t.same(await actions(edited, atStart), [
    'attach the policy "write-only"',
    'detach the policy "007"',
    'detach the policy "read-only"',
  ]);
  t.same(await actions(everything(name), atStart), ['attach the policy "read-only"', 'detach the policy "write-only"']);
  t.match(await apply(everything(name)), {
    changes: { length: 5 },
    skipped: [{ subject: 'user "ann-idle"' }, { subject: 'key "ann"' }],
  });

  const key = 'users: { ann: { keys: { ann: { secret-env: ANN_SECRET } } } }';
  process.env.ANN_SECRET = 'dummy-second';
  t.same(await actions(key, atStart), ['create for the user "ann"']);
  await socket.request({ verb: 'key-set', id: name, disabled: true });
  process.env.ANN_SECRET = 'dummy-third';
  t.same(await actions(key, atStart), ['replace the secret']);
  t.match(await apply(key), { changes: { length: 0 }, warnings: [/stays disabled/] });
});

await t.test('the next run completes one in which a change has failed', async (t) => {
  const verbs = [
    'policy-create',
    'policy-attach',
    'user-create',
    'policy-detach',
    'bucket-create',
    'bucket-set',
    'key-create',
  ];
  for (const verb of verbs) {
    const failing: Client = {
      request: async (request) => (request.verb === verb ? refuse('EIO', 'injected') : socket.request(request)),
      close: () => undefined,
    };
    t.match(await apply(everything(verb), { atStart: true }, failing), { error: { code: 'EIO' }, changes: [{}] }, verb);
    t.same((await apply(everything(verb), { atStart: true })).warnings, []);
    t.same(await actions(everything(verb)), []);
  }
});

await t.test('through --endpoint, with JSON', async (t) => {
  await writeFile(file, everything('remote'));
  const { pool } = await socket.request({ verb: 'status' });
  const env = { ...process.env, OSTRAKA_TOKEN: await rig.token('applier') };
  const { stdout } = await run(process.execPath, [mainProgram, 'apply', pool, file, '--endpoint', rig.url, '--json'], {
    env,
  });
  t.match(JSON.parse(stdout), { dry_run: false, changes: [{ line: 3, subject: 'policy "remote"', action: 'create' }] });
  t.same(await actions(everything('remote')), []);
});

await t.test('a start tells the edits of its file from the changes of commands', async (t) => {
  const start = (text: string): Promise<string[]> => actions(text, { atStart: true });
  const user = (fields: string): string => `users: { eve: { ${fields} } }`;
  await start(user('disabled: true, policies: [readonly, writeonly]'));
  await actions(user('disabled: false, policies: [readonly]'));
  await socket.request({ verb: 'policy-attach', policies: ['writeonly'], users: ['eve'] });
  t.same(await start(user('disabled: true, policies: [readonly]')), ['disable']);

  for (const secret of ['dummy-first', 'dummy-second']) {
    process.env.EVE = secret;
    await start(user('keys: { eve: { secret-env: EVE } }'));
  }
  process.env.EVE = 'dummy-first';
  t.same(await start(user('keys: { eve: { secret-env: EVE, disabled: true } }')), ['disable'], 'no old secret returns');

  const rules = (count: number): string => `
snapshots: { hourly: ${count}, daily: 7 }
buckets: { edited: { lifecycle: { paused: &rule { expire: 9d, abort-uploads: ${count}d }, longer: *rule } } }`;
  await start(rules(1));
  await socket.request({ verb: 'snapshot-schedule', counts: { daily: 365 } });
  await rig.pool.ostraka(['lifecycle', 'change', rig.pool.name, 'edited', 'paused', '--disabled']);
  await rig.pool.ostraka(['lifecycle', 'change', rig.pool.name, 'edited', 'longer', '--expire', '1y']);
  t.same(await start(rules(2)), ['set the lifecycle rule "paused"', 'keep 2 hourly']);
  t.has(await socket.request({ verb: 'lifecycle-show', bucket: 'edited' }), { rules: [{ Status: 'Disabled' }] });
});

await t.test('a Deny with accents gets a warning, unless it has both spellings', async (t) => {
  const denying = (...names: string[]): string => {
    const Resource = names.map((name) => `arn:aws:s3:::data/${name}/*`);
    return JSON.stringify({ policies: { pay: { Statement: { Effect: 'Deny', Action: 's3:*', Resource } } } });
  };
  t.match((await apply(denying('L\u00f6hne'))).warnings, [/Lo\\u0308hne/]);
  t.same((await apply(denying('L\u00f6hne', 'Lo\u0308hne'))).warnings, []);
});

await t.test('a start applies a revocation that is new in its file', async (t) => {
  const start = (fields: string) => actions(`users: { gus: { ${fields} } }`, { atStart: true });
  const document = JSON.stringify({ Statement: { Effect: 'Deny', Action: 's3:*', Resource: '*' } });
  await socket.request({ verb: 'policy-create', name: 'barred', document });
  await start('disabled: true, policies: [readonly]');
  await socket.request({ verb: 'user-set', name: 'gus', disabled: false, policies: ['read-write', 'barred'] });
  t.same(await start('policies: [readonly]'), []);
  t.same(await start('disabled: true, policies: []'), [
    'disable',
    'detach the policy "read-only"',
    'detach the policy "read-write"',
  ]);
});

await t.test('a rule keeps its age, and is known in the form of another client', async (t) => {
  const start = (rule: string) => actions(`buckets: { aged: { lifecycle: { old: { ${rule} } } } }`, { atStart: true });
  await start('expire-noncurrent: 30d');
  const { rules } = await socket.request({ verb: 'lifecycle-show', bucket: 'aged' });
  const document = JSON.stringify({ Rules: [{ ...rules[0], Filter: { Prefix: '' } }] });
  await socket.request({ verb: 'lifecycle-set', bucket: 'aged', document });
  t.same(await start('expire-noncurrent: 90d'), ['set the lifecycle rule "old"']);
  await t.rejects(start('keep-noncurrent: 2'), /has a mistake/);
  t.match(printed, 'lose its expire-noncurrent');
});
