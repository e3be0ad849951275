/** `ostraka target`: defines the servers to which notifications and replication go, and shows their backlogs. */
import { targetOperations } from '../../../admin/targets/operations.js';
import { resolve } from 'node:path';
import type { DaemonClient, ControlRequest } from '../../../admin/operations.js';
import { asOperatingError, refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { formatTimeSpan } from '../../../admin/monitoring/api/copies-text.js';
import { behindText, droppedText, refusedText, lacksText } from '../../../admin/monitoring/api/targets-text.js';
import type { StoreCredentials } from '../../../data/disk/s3/credentials.js';
import { BACKLOG_DEFAULT } from '../../../copies/targets/limits.js';
import { warnOfReaders } from '../../keys/read-secret.js';
import { noun, remoteCommand, type CommandSession } from '../../shared/command.js';
import { operationCommand } from '../../shared/operation-command.js';
import { type Given, refuseValue, names, POOL, onlyOne } from '../../shared/parameters.js';
import { readSecretText } from '../../input/saved-file.js';
import { needsChange, UNSET, unsetKeys } from '../../shared/single-changes.js';
import { formatNames, present } from '../../shared/values.js';
import { ownCredentials, NEW_CREDENTIALS, newCredentials } from '../backups/places.js';

function parseCount(text: string, option: string): number {
  const digits = text.trim().replace(/[,_]/g, '');
  return /^\d{1,15}$/.test(digits) ? Number(digits) : refuseValue(option, text, 'Give a whole number.');
}

const TARGET = { ...POOL, '<TARGET>': 'the name of the target' } as const;

const OPTIONS = {
  '--webhook <URL>': onlyOne('post each event to this URL'),
  '--webhook-file <FILE>': onlyOne('read that URL from a file; - means standard input'),
  '--nats <URL>': onlyOne('publish each event to this NATS server'),
  '--s3 <ADDRESS>': onlyOne("replicate to 's3://BUCKET/PREFIX?endpoint=URL'"),
  '--token-file <FILE>': "a webhook's bearer token; for NATS a token, USER:PASSWORD or credentials",
  '--ca <FILE>': 'the certificate authority of the webhook or of NATS',
  '--batch <COUNT>': { about: 'put up to this many events into one request to the webhook', parse: parseCount },
  '--subject <SUBJECT>': 'the NATS subject (default: ostraka.events)',
  '--jetstream': 'a NATS stream must confirm each event',
  '--bucket <BUCKET,...>': names('allow only these buckets to use the target'),
  '--backlog <COUNT>': {
    about: `the most changes that wait for the target (default: ${BACKLOG_DEFAULT})`,
    parse: parseCount,
  },
} as const;

const REMOVABLE = {
  tokenFile: 'token',
  ca: 'ca',
  batch: 'batch',
  subject: 'subject',
  jetstream: 'jetstream',
  credentials: 'credentials',
  bucket: 'buckets',
  backlog: 'backlog',
} as const;

const refuseAddresses = (): never => refuse('EINVAL', 'give one of --webhook, --webhook-file, --nats and --s3');

async function readSecret(
  session: CommandSession,
  file: string | undefined,
  what: string,
): Promise<string | undefined> {
  if (file === undefined || file === '') return file;
  await warnOfReaders(session, file);
  return readSecretText(file, what);
}

async function addressOf(
  session: CommandSession,
  given: Given<typeof OPTIONS>,
): Promise<Pick<ControlRequest<'target-add'>, 'kind' | 'url'> | undefined> {
  const { webhook, webhookFile, nats, s3 } = given;
  if ([webhook, webhookFile, nats, s3].filter((each) => each !== undefined).length > 1) refuseAddresses();
  if (s3 !== undefined) return { kind: 's3', url: s3 };
  if (nats !== undefined) return { kind: 'nats', url: nats };
  const url = webhook ?? (await readSecret(session, webhookFile, 'the webhook file'));
  if (url?.includes('\n')) refuse('EINVAL', 'the webhook has several lines', 'Add a target for each URL.');
  return url === undefined ? undefined : { kind: 'webhook', url };
}

async function fieldsOf(
  session: CommandSession,
  given: Given<typeof OPTIONS>,
  credentials: StoreCredentials | undefined,
) {
  const { batch, subject, jetstream, bucket: buckets, backlog } = given;
  if (credentials?.sessionToken !== undefined) {
    session.output.warning('the keys in the environment are temporary, so the replication will fail once they expire.');
  }
  const ca = given.ca === undefined || session.remote ? given.ca : resolve(given.ca);
  const token = await readSecret(session, given.tokenFile, 'the token file');
  return { token, ca, batch, subject, jetstream, credentials, buckets, backlog };
}

async function tryTarget(
  { output }: CommandSession,
  client: DaemonClient,
  name: string,
  done: 'added' | 'changed',
): Promise<void> {
  try {
    const { warnings } = await client.request({ verb: 'target-test', name, connectOnly: true });
    output.warnings(warnings);
  } catch (thrown) {
    output.warning(`the target was ${done}, but its test failed: ${asOperatingError(thrown).message}`);
  }
}

const set = remoteCommand('set', 'change some options of a target, and keep the others', {
  takes: { ...TARGET, ...OPTIONS, ...NEW_CREDENTIALS, ...UNSET },
  help: `
The target keeps its backlog. The values of --bucket replace the earlier ones.
"--unset credentials" makes the daemon use AWS's credentials file.`,
  examples: ['photos indexer --token-file token', 'photos indexer --unset bucket'],
}).action(async (session, given) => {
  const { output, pool } = session;
  const { target: name, unset } = given;
  const credentials = given.newCredentials && newCredentials();
  const keys = Object.keys(REMOVABLE) as (keyof typeof REMOVABLE)[];
  const removed = unsetKeys(keys, { ...given, credentials }, unset).map((key) => [REMOVABLE[key], null] as const);
  const address = await addressOf(session, given);
  const fields = await fieldsOf(session, given, credentials);
  const change = { ...address, ...fields, ...Object.fromEntries(removed) };
  needsChange(session, change, '--bucket');
  await session.open(async (client) => {
    const report = await client.request({ verb: 'target-set', name, ...change });
    await tryTarget(session, client, name, 'changed');
    output.line(`Changed the target "${name}", which is ${report.address}.`);
    output.result({ pool, ...report });
  });
});

const add = remoteCommand('add', 'define a webhook, a NATS server or an S3 server as a target', {
  takes: {
    ...TARGET,
    ...OPTIONS,
    '--replace': 'replace an existing target, and keep its backlog; "target set" changes single options',
  },
  help: `
A target receives nothing until a rule of a bucket names it. S3 clients name it
by its ARN, arn:ostraka:sqs::TARGET. Without --bucket, every S3 user who may
configure a bucket can send that bucket's changes to it.

An S3 server gets its credentials from AWS_ACCESS_KEY_ID and
AWS_SECRET_ACCESS_KEY, which the pool then keeps, or from a profile in
~/.aws/credentials. Other users can see the arguments of a command, so give a
secret URL with --webhook-file.`,
  examples: [
    'photos indexer --webhook https://example.com/hook',
    'photos bus --nats nats://broker:4222 --jetstream',
    "photos far --s3 's3://copy?endpoint=https://far:9000'",
  ],
}).action(async (session, given) => {
  const { output, pool } = session;
  const { target: name, s3, replace = false } = given;
  const address = (await addressOf(session, given)) ?? refuseAddresses();
  const credentials = s3 === undefined ? undefined : ownCredentials(session, s3);
  const fields = await fieldsOf(session, given, credentials);
  await session.open(async (client, { unmounted }) => {
    const report = await client.request({ verb: 'target-add', name, ...address, ...fields, replace });
    output.warnings(report.warnings ?? []);
    await tryTarget(session, client, name, 'added');
    output.line(`Target "${name}" is ${report.address}. Its ARN is ${report.arn}.`);
    if (report.used_by.length === 0) {
      const verb = address.kind === 's3' ? 'replication' : 'notification';
      output.line(`Use it with: ostraka ${verb} add ${pool} BUCKET ${name}`);
    }
    if (unmounted) output.line('It receives changes only while the pool is mounted or served.');
    output.result({ pool, ...report });
  });
});

export const target = noun('target', 'manage the servers that receive notifications and replication', {
  examples: ['add photos indexer --webhook https://example.com/hook', 'list photos'],
}).of([
  add,
  set,
  remoteCommand('list', 'show the targets and their backlogs', { takes: POOL }).action(async ({ output, send }) => {
    const { items } = await send({ verb: 'target-list' });
    output.list(
      items,
      'There are no targets. Define one with "ostraka target add".',
      ['TARGET', 'KIND', 'BACKLOG', 'LAG', 'USED BY', 'ADDRESS'],
      (each) => {
        const withoutBacklog = each.scanning ? 'scanning' : '-';
        const lag = each.backlog > 0 ? formatTimeSpan(each.lag_seconds) : withoutBacklog;
        return [each.name, each.kind, each.backlog, lag, formatNames(each.used_by), each.address];
      },
    );
    for (const each of items) {
      const troubles = present(
        behindText(each),
        refusedText(each),
        lacksText(each),
        each.dropped > 0 && droppedText(each),
      );
      for (const text of troubles) output.paragraph(text);
    }
  }),
  operationCommand(targetOperations, 'target-test', {
    spellings: { connectOnly: false },
    examples: ['photos indexer'],
  }).prints((output, { warnings }, { name }) => {
    output.warnings(warnings);
    output.line(`Target "${name}" has answered.`);
  }),
  operationCommand(targetOperations, 'target-resync', {
    help: `
The daemon searches the bucket for versions whose replication is pending or has
failed. It trusts its own records, and does not list the target. If the target
has lost data, give --all. "ostraka target list" shows the progress.`,
    examples: ['photos far', 'photos far --all'],
  }).prints((output, _, { name }) => {
    output.line(`The bucket of target "${name}" is scanned while the pool is mounted or served.`);
  }),
  operationCommand(targetOperations, 'target-clear', {
    help: `
The events that are discarded are lost. While a rule names an S3 target, that
keeps its counts, and a scan queues the versions that it lacks again.`,
    examples: ['photos indexer --oldest 1', 'photos indexer --oldest 0'],
  }).prints((output, { discarded }, { name }) => {
    output.line(`Discarded ${plural(discarded, 'change')} of target "${name}".`);
  }),
  remoteCommand('remove|delete', 'remove a target', {
    takes: { ...TARGET, '--force': 'remove it although rules name it, and discard its backlog' },
    examples: ['photos indexer'],
  }).action(async ({ output, ask, read }, { target: name, force = false }) => {
    // Each partition of a cluster knows only its own buckets, and would remove the target while another refuses.
    const targets = force ? undefined : await read((client) => client.request({ verb: 'target-list' }));
    const report = targets?.items.find((each) => each.name === name);
    if (report !== undefined && report.used_by.length > 0) {
      refuse(
        'EBUSY',
        `the target is used by ${formatNames(report.used_by)}`,
        'Remove the rules that name it first, or give --force.',
      );
    }
    if (report !== undefined && report.backlog > 0) {
      refuse(
        'EBUSY',
        `${plural(report.backlog, 'change waits', 'changes wait')} for the target`,
        'To discard the backlog, give --force.',
      );
    }
    await ask({ verb: 'target-remove', name, force });
    output.line(`Removed the target "${name}".`);
  }),
]);
