/** `ostraka policy test`: says whether a request would be allowed, and by which statement. */
import { InvalidArgumentError, Option, type Command } from 'commander';
import type { DecisionReport } from '../../admin/access/reports.js';
import type { Context } from '../shared/context.js';
import { exitCodes } from '../shared/exit-codes.js';
import { withPool } from '../shared/with-pool.js';
import { poolCommand } from './account-command.js';
import { readDocument } from './policy-document.js';

const HELP = `
The answer is that of the S3 server, with the present policies, ACLs and tags.
No request is made, and S3 need not be enabled. The exit code is 0 if the action
is allowed, and ${exitCodes.denied.code} if it is denied. For a listing, KEY is the prefix.
`;

const EXAMPLES = [
  '--user alice s3:GetObject s3://home/alice/a.txt',
  '--anonymous s3:ListBucket home --source-ip 10.1.2.3',
  '--role ci ListBucket www --context s3:prefix=a/',
];

interface Options {
  readonly user?: string;
  readonly role?: string;
  readonly anonymous?: boolean;
  readonly sessionName?: string;
  readonly sessionPolicy?: string;
  readonly context?: [string, string][];
  readonly sourceIp?: string;
  readonly tls?: boolean;
  readonly versionId?: string;
}

function collectPair(word: string, before: [string, string][] = []): [string, string][] {
  const equals = word.indexOf('=');
  if (equals < 1) throw new InvalidArgumentError('Give KEY=VALUE, such as s3:prefix=home/.');
  return [...before, [word.slice(0, equals), word.slice(equals + 1)]];
}

export function addPolicyTest(policies: Command, context: Context): void {
  const { output } = context;
  poolCommand(policies, 'test', 'say whether a request would be allowed, and by which statement', EXAMPLES, HELP)
    .argument('<ACTION>', 'an action as a policy names it, such as s3:GetObject')
    .argument('[RESOURCE]', 's3://BUCKET/KEY, BUCKET/KEY, a bucket, a role or an ARN')
    .addOption(new Option('--user <USER>', 'the request is signed by this user').conflicts(['role', 'sessionName']))
    .option('--role <ROLE>', 'it is signed by a session of this role')
    .addOption(new Option('--anonymous', 'it is not signed').conflicts(['user', 'role', 'sessionName', 'sessionPolicy']))
    .option('--session-name <SESSION>', "the name of the role's session (default: test)")
    .option('--session-policy <FILE>', 'it has temporary credentials with this policy')
    .option('--source-ip <ADDRESS>', "the client's address (default: 127.0.0.1)")
    .option('--tls', 'the client uses TLS')
    .option('--version-id <ID>', 'the request names this version')
    .option('--context <KEY=VALUE>', 'the value of a condition key; may be repeated', collectPair)
    .action(async (pool: string, action: string, resource: string | undefined, options: Options, command: Command) => {
      const { user, role, sessionName, sourceIp, versionId, tls = false, context: pairs = [] } = options;
      if ((user ?? role ?? options.anonymous) === undefined) command.error('error: give --user, --role or --anonymous');
      const sessionPolicy = options.sessionPolicy === undefined ? undefined : await readDocument(options.sessionPolicy);
      const caller = { user, role, sessionName, sessionPolicy, sourceIp, tls };
      const request = { verb: 'policy-test', ...caller, action, resource, versionId, context: pairs } as const;
      const report = (await withPool(context, pool, 'policy test', (client) => client.request(request), { quiet: true })) as DecisionReport;
      output.result({ pool, ...report });
      output.line(`${report.allowed ? 'Allowed' : 'Denied'}: ${report.reason}.`);
      for (const line of [...(report.statement?.text.split('\n') ?? []), ...report.notes]) output.line(line);
      if (!report.allowed) process.exitCode = exitCodes.denied.code;
    });
}
