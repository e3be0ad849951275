/**
 * Uses the API as other programs do: with a client that an outside generator makes, and with the client that the
 * package exports.
 */
import { cp, mkdir, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import SwaggerParser from '@apidevtools/swagger-parser';
import { generateSource } from 'oazapfts';
import t from 'tap';
import ts from 'typescript';
import { AdminClient } from '../../../src/admin/http/client.js';
import { packageRoot } from '../../../src/base/package-root.js';
import { run } from '../../support/run.js';
import { ApiRig } from './rig.js';

const rig = await ApiRig.create(t);
const token = await rig.token('automation', { scope: ['user-*', 'key-create', 'bucket-*'] });
const project = rig.pool.scratch();
const installed = rig.pool.scratch('node_modules/ostraka');
const document = join(project, 'openapi.json');

// The package's sources are left out, because its types must not need them.
await mkdir(installed, { recursive: true });
for (const name of ['package.json', 'types']) {
  await cp(join(packageRoot, name), join(installed, name), { recursive: true });
}
await symlink(join(packageRoot, 'dist'), join(installed, 'dist'));
await symlink(join(packageRoot, 'node_modules/@oazapfts'), join(project, 'node_modules/@oazapfts'));
await writeFile(document, await (await fetch(`${rig.url}/api/v1/openapi.json`)).text());

const sources = {
  'package.json': '{ "type": "module" }',
  'api.ts': await generateSource(document, { optimistic: true }),
  'generated.ts': `
    import * as api from './api.js';
    Object.assign(api.defaults, { baseUrl: '${rig.url}', headers: { authorization: 'Bearer ${token}' } });
    const { user } = await api.userCreate({ name: 'alice' });
    const key: string = (await api.keyCreate({ user })).secret_key;
    const { bucket } = await api.bucketCreate({ name: 'photos', owner: user });
    console.log(user, key.length, (await api.bucketShow(bucket)).owner);`,
  'exported.ts': `
    import { AdminClient, type AdminError } from 'ostraka';
    import { AdminClient as Same } from 'ostraka/client';
    const client = new AdminClient({ endpoint: '${rig.url}', token: '${token}' });
    const user: string = (await client.call('user-create', { name: 'bob', policies: ['read-only'] })).user;
    console.log(user, Same === AdminClient, await client.call('status', {}).catch((error: AdminError) => error.code));`,
  'wrong.ts': `
    import type { AdminClient } from 'ostraka';
    declare const client: AdminClient;
    await client.call('user-create', { name: 'bob', admn: true });
    (await client.call('status', {})).helth;`,
};
for (const [name, text] of Object.entries(sources)) await writeFile(join(project, name), text);

const program = ts.createProgram(
  ['generated.ts', 'exported.ts', 'wrong.ts'].map((name) => join(project, name)),
  {
    strict: true,
    module: ts.ModuleKind.NodeNext,
    target: ts.ScriptTarget.ES2022,
    types: [],
    skipDefaultLibCheck: true,
  },
);
program.emit();

function errorsIn(name: string): string[] {
  const found = ts.getPreEmitDiagnostics(program, program.getSourceFile(join(project, name)));
  return found.map(({ messageText }) => ts.flattenDiagnosticMessageText(messageText, '\n'));
}

const outputOf = async (name: string): Promise<string> =>
  (await run(process.execPath, [join(project, name)], { env: { NO_COLOR: '1' } })).stdout;

t.test('the document is valid OpenAPI 3.1', async (t) => {
  t.match(await SwaggerParser.validate(document), { openapi: '3.1.0' });
});

t.test('a generated client creates a user, a key and a bucket', async (t) => {
  t.same(errorsIn('generated.ts'), []);
  t.equal(await outputOf('generated.js'), 'alice 40 alice\n');
  t.match(await rig.socket.request({ verb: 'user-show', name: 'alice' }), { keys: { length: 1 }, buckets: ['photos'] });
});

t.test('the exported client runs, and its types refuse a wrong field', async (t) => {
  t.same([...errorsIn('node_modules/ostraka/types/client.d.ts'), ...errorsIn('exported.ts')], []);
  t.match(errorsIn('wrong.ts'), { length: 2, 0: /'admn'/, 1: /'helth'/ });
  t.equal(await outputOf('exported.js'), 'bob true EACCES\n');
});

t.test('a refusal has a subcode if its errno is ambiguous', async (t) => {
  const client = new AdminClient({ endpoint: rig.url, token });
  await client.call('user-create', { name: 'former' });
  await t.rejects(client.call('user-create', { name: 'former' }), { code: 'EEXIST', subcode: undefined });
  await client.call('user-delete', { name: 'former' });
  await t.rejects(client.call('user-create', { name: 'former' }), { code: 'EEXIST', subcode: 'name-of-deleted-user' });
});
