/** `ostraka policy`: stores identity policies, and attaches them to users, groups and roles. */
import type { Command } from 'commander';
import type { PolicyDetails, PolicyReport, AttachmentReport, Holders } from '../../admin/accounts/reports.js';
import type { Context } from '../shared/context.js';
import { fetchAll, namesOption, poolCommand, send, splitNames } from './account-command.js';
import { readDocument } from './policy-document.js';
import { addPolicyTest } from './policy-test.js';

const CREATE_HELP = `
The file is an identity policy in the JSON language of AWS IAM. A policy with an
element that Ostraka does not evaluate is refused. It has no effect until it is
attached.
`;

const SHOW_HELP = `
The document goes to standard output, so that it can be saved and edited. The
users, groups and roles that it is attached to go to standard error.
`;

const ATTACH_HELP = `
The built-in policies are admin, read-write, read-only, write-only and
own-buckets. The change applies from the next request on.
`;

export function addPolicy(program: Command, context: Context): void {
  const { output } = context;
  const policies = program.command('policy').description('manage the policies of S3 users, groups and roles');
  policies.addHelpText('after', '\nExample:\n  ostraka policy attach photos read-only --user alice\n');
  poolCommand(policies, 'create', 'store a policy', ['uploads uploads.json', 'uploads --replace < uploads.json'], CREATE_HELP)
    .argument('<POLICY>', 'a name of your choice')
    .argument('[FILE]', 'the document (default: standard input)')
    .option('--replace', 'replace the policy if it exists')
    .action(async (pool: string, name: string, file: string | undefined, { replace }: { replace?: boolean }) => {
      const document = await readDocument(file);
      const stored = await send<PolicyDetails>(context, pool, { verb: 'policy-create', name, document, replace });
      output.line(`Stored the policy "${stored.policy}". ${attachments(stored)}`);
    });
  poolCommand(policies, 'list', 'list the built-in and the stored policies', ['']).action(async (pool: string) => {
    const all = await fetchAll<PolicyReport>(context, pool, 'policy');
    const rows = all.map((each) => [each.policy, each.built_in ? 'built-in' : 'stored', String(each.attachment_count)]);
    output.result(all);
    output.table(['POLICY', 'KIND', 'ATTACHED'], rows, [2]);
  });
  poolCommand(policies, 'show', "print a policy's document", ['read-only > mine.json'], SHOW_HELP)
    .argument('<POLICY>', 'the policy')
    .action(async (pool: string, name: string) => {
      const policy = await send<PolicyDetails>(context, pool, { verb: 'policy-show', name });
      output.fileText(policy.document.replaceAll('\r\n', '\n').trimEnd());
      if (!output.wantsJson) output.note(attachments(policy));
    });
  addAttachment(policies, context, 'attach');
  addAttachment(policies, context, 'detach');
  addPolicyTest(policies, context);
  poolCommand(policies, 'delete', 'delete a stored policy that is not attached', ['uploads'])
    .argument('<POLICY>', 'the policy')
    .action(async (pool: string, name: string) => {
      await send(context, pool, { verb: 'policy-delete', name });
      output.line(`Deleted the policy "${name}".`);
    });
}

function addAttachment(parent: Command, context: Context, verb: 'attach' | 'detach'): void {
  const [done, to] = verb === 'attach' ? ['Attached', 'to'] : ['Detached', 'from'];
  const examples = ['read-only --user alice', 'uploads --group staff --role ci'];
  const command = poolCommand(parent, verb, `${verb} policies ${to} users, groups or roles`, examples, ATTACH_HELP);
  for (const kind of ['user', 'group', 'role'])
    command.addOption(namesOption(`--${kind} <${kind.toUpperCase()}>`, `${verb} ${to} this ${kind}`));
  command
    .argument('<POLICY...>', 'the policies')
    .action(async (pool: string, words: string[], { user, group, role }: { user?: string[]; group?: string[]; role?: string[] }) => {
      if ((user ?? group ?? role) === undefined) command.error('error: give --user, --group or --role');
      const request = { verb: `policy-${verb}`, policies: words.flatMap(splitNames), users: user, groups: group, roles: role } as const;
      const report = await send<AttachmentReport>(context, pool, request);
      context.output.line(`${done} ${report.policies.join(', ')} ${to} ${formatHolders(report)}.`);
    });
}

function formatHolders({ users, groups, roles }: Holders): string {
  return Object.entries({ user: users, group: groups, role: roles })
    .flatMap(([kind, names]) => names.map((name) => `${kind} "${name}"`))
    .join(', ');
}

function attachments(policy: PolicyDetails): string {
  return policy.attachment_count === 0 ? 'It is not attached.' : `It is attached to ${formatHolders(policy)}.`;
}
