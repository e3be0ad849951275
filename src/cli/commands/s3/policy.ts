/** `ostraka policy`: stores identity policies, attaches them to users, groups and roles, and tests them. */
import { policyOperations } from '../../../admin/accounts/policies.js';
import { InvalidArgumentError } from 'commander';
import type { PolicyDetails, PolicyReport, Holders } from '../../../admin/accounts/reports.js';
import { allPages } from '../../../admin/paging.js';
import { type Declared, remoteCommand, noun } from '../../shared/command.js';
import { operationCommand } from '../../shared/operation-command.js';
import { exitCodes } from '../../shared/exit-codes.js';
import type { Cell } from '../../shared/output.js';
import { POOL, repeated, names, splitNames, forEach } from '../../shared/parameters.js';
import { noneYet } from '../../shared/values.js';
import { readDocument } from './document.js';

const attachment = (verb: 'attach' | 'detach', done: string, to: string): Declared =>
  remoteCommand(verb, `${verb} policies ${to} users, groups or roles`, {
    takes: {
      ...POOL,
      '<POLICY...>': 'the policies',
      '--user <USER>': repeated(`${verb} ${to} this user`),
      '--group <GROUP>': names(`${verb} ${to} this group`),
      '--role <ROLE>': repeated(`${verb} ${to} this role`),
    },
    help: `
The built-in policies are admin, read-write, read-only, write-only and
own-buckets. The change applies from the next request on.`,
    examples: ['photos read-only --user alice', 'photos uploads --group staff --role ci'],
  }).action(async ({ output, ask, usage }, { policy: words, user: users, group: groups, role: roles }) => {
    if ((users ?? groups ?? roles) === undefined) usage('give --user, --group or --role');
    const report = await ask({ verb: `policy-${verb}`, policies: words.flatMap(splitNames), users, groups, roles });
    output.line(`${done} ${report.policies.join(', ')} ${to} ${formatHolders(report)}.`);
  });

export const policy = noun('policy', 'manage the policies of S3 users, groups and roles', {
  examples: ['attach photos read-only --user alice'],
}).of([
  remoteCommand('create', 'store a policy', {
    takes: {
      ...POOL,
      '<POLICY>': 'a name of your choice',
      '[FILE]': 'the document (default: standard input)',
      '--replace': 'replace the policy if it exists',
      '--minio': 'give the document the meaning that it has in MinIO',
    },
    help: `
The file is an identity policy in the JSON language of AWS IAM. A policy with an
element that Ostraka does not evaluate is refused. It has no effect until it is
attached.`,
    examples: ['photos uploads uploads.json', 'photos uploads --replace < uploads.json'],
  }).action(async ({ output, ask }, { policy: name, file, replace, minio }) => {
    const stored = await ask({ verb: 'policy-create', name, document: await readDocument(file), replace, minio });
    output.warnings(stored.warnings ?? []);
    output.line(`Stored the policy "${stored.policy}". ${attachments(stored)}`);
  }),
  remoteCommand('list', 'list the built-in and the stored policies', { takes: POOL }).action(
    async ({ output, read }) => {
      const all = await read((client) => allPages(client, 'policy-list'));
      const rowOf = (each: PolicyReport): Cell[] => [
        each.policy,
        each.built_in ? 'built-in' : 'stored',
        each.attachment_count,
      ];
      output.list(all, noneYet('policies', 'policy'), ['POLICY', 'KIND', 'ATTACHED'], rowOf, [2]);
    },
  ),
  operationCommand(policyOperations, 'policy-show', {
    help: `
The document goes to standard output, so that it can be saved and edited. The
users, groups and roles that it is attached to go to standard error.`,
    examples: ['photos read-only > mine.json'],
  }).prints((output, found) => {
    output.fileText(found.document.replaceAll('\r\n', '\n').trimEnd());
    if (!output.wantsJson) output.note(attachments(found));
  }),
  attachment('attach', 'Attached', 'to'),
  attachment('detach', 'Detached', 'from'),
  remoteCommand('test', 'say whether a request would be allowed, and by which statement', {
    takes: {
      ...POOL,
      '<ACTION>': 'an action as a policy names it, such as s3:GetObject',
      '[RESOURCE]': 's3://BUCKET/KEY, BUCKET/KEY, a bucket, a role or an ARN',
      '--user <USER>': {
        about: 'the request is signed by this user; may be repeated',
        repetition: 'each',
        conflicts: ['role', 'sessionName'],
      },
      '--role <ROLE>': forEach('it is signed by a session of this role'),
      '--anonymous': { about: 'it is not signed', conflicts: ['user', 'role', 'sessionName', 'sessionPolicy'] },
      '--session-name <SESSION>': "the name of the role's session (default: test)",
      '--session-policy <FILE>': 'it has temporary credentials with this policy',
      '--source-ip <ADDRESS>': "the client's address (default: 127.0.0.1)",
      '--tls': 'the client uses TLS',
      '--version-id <ID>': 'the request names this version',
      '--context <KEY=VALUE>': { about: 'the value of a condition key; may be repeated', collect: collectPair },
    },
    help: `
The answer is that of the S3 server, with the present policies, ACLs and tags.
No request is made, and S3 need not be enabled. The exit code is 0 if the action
is allowed, and ${exitCodes.denied.code} if it is denied. For a listing, KEY is the prefix.`,
    examples: [
      'photos --user alice s3:GetObject s3://home/alice/a.txt',
      'photos --anonymous s3:ListBucket home --source-ip 10.1.2.3',
      'photos --role ci ListBucket www --context s3:prefix=a/',
    ],
  }).action(async ({ output, ask, usage }, given) => {
    const { action, resource, user, role, sessionName, sourceIp, versionId, tls = false, context = [] } = given;
    if ((user ?? role ?? given.anonymous) === undefined) usage('give --user, --role or --anonymous');
    const sessionPolicy = given.sessionPolicy === undefined ? undefined : await readDocument(given.sessionPolicy);
    const caller = { user, role, sessionName, sessionPolicy, sourceIp, tls };
    const report = await ask({ verb: 'policy-test', ...caller, action, resource, versionId, context });
    output.line(`${report.allowed ? 'Allowed' : 'Denied'}: ${report.reason}.`);
    const statementLines = report.statement?.text.split('\n') ?? [];
    output.lines([...statementLines, ...report.notes]);
    if (!report.allowed) process.exitCode = exitCodes.denied.code;
  }),
  operationCommand(policyOperations, 'policy-delete', { examples: ['photos uploads'] }).prints(
    (output, _, { name }) => {
      output.line(`Deleted the policy "${name}".`);
    },
  ),
]);

function collectPair(word: string, before: [string, string][] = []): [string, string][] {
  const equals = word.indexOf('=');
  if (equals < 1) throw new InvalidArgumentError('Give KEY=VALUE, such as s3:prefix=home/.');
  return [...before, [word.slice(0, equals), word.slice(equals + 1)]];
}

function formatHolders({ users, groups, roles }: Holders): string {
  return Object.entries({ user: users, group: groups, role: roles })
    .flatMap(([kind, names]) => names.map((name) => `${kind} "${name}"`))
    .join(', ');
}

function attachments(policy: PolicyDetails): string {
  return policy.attachment_count === 0 ? 'It is not attached.' : `It is attached to ${formatHolders(policy)}.`;
}
