/** `ostraka alert`: adds, lists, removes and tests the receivers of a pool's alerts. None of this opens the pool. */
import { constants } from 'node:fs';
import { access, realpath, stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import { Option, type Command } from 'commander';
import type { ControlRequest } from '../../admin/operations.js';
import { reachDaemon } from '../../admin/socket/control-client.js';
import { systemClock } from '../../base/async/clock.js';
import { asOperatingError, crashOnBug, ignoreFailure, isErrno, OperatingError, orElse } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { readDefinition, type PoolDefinition } from '../../config/pool-definition.js';
import { deliveryOf, pendingFor } from '../../monitoring/alerts/dispatcher.js';
import {
  addReceiver,
  checkTarget,
  formatFor,
  readReceivers,
  removeReceiver,
  shownTarget,
  WEBHOOK_FORMATS,
  type Receiver,
} from '../../monitoring/alerts/receivers.js';
import { sendTest } from '../../monitoring/alerts/send.js';
import { SEVERITIES, type AlertTest } from '../../monitoring/api/event-report.js';
import { readEventState } from '../../monitoring/events/event-store.js';
import { readSecretFile } from '../keys/read-secret.js';
import { audited } from '../shared/audited.js';
import type { Context } from '../shared/context.js';
import { formatSince, nowSeconds } from '../shared/watch-job.js';
import { addServiceEnded } from './service-ended.js';

interface AddArguments extends Pick<Receiver, 'level' | 'format'> {
  readonly mail?: string;
  readonly webhook?: string;
  readonly webhookFile?: string;
  readonly command?: string;
}

const ADD_HELP = `
Give one of --mail, --webhook, --webhook-file and --command. The receiver gets
one message when a trouble begins and one when it is over. A failed delivery is
retried for three days. With --level info it also gets jobs and health changes.

A webhook's URL is a secret, and other users can see the arguments of a command.
--webhook-file keeps it from them. The format is slack for hooks.slack.com, ntfy
for hosts that begin with "ntfy.", and otherwise json.

A command gets the event as JSON on its standard input, and in variables such as
OSTRAKA_EVENT_MESSAGE. It must exit with 0 within 30 seconds.

Example:
  ostraka alert add photos --mail root
  ostraka alert add photos --webhook https://ntfy.sh/my-secret-topic
  ostraka alert add photos --command /usr/local/bin/page-me --level critical
`;

const example = (words: string): string => `\nExample:\n  ostraka alert ${words}\n`;

export function addAlert(program: Command, context: Context): void {
  const alert = program.command('alert').description('send mail, call a webhook or run a command when a pool has trouble');
  alert.addHelpText('after', `${example('add photos --mail root')}  ostraka alert test photos\n`);
  const verb = (name: string, description: string): Command => alert.command(name).description(description).argument('<NAME>', 'the pool');
  verb('add', 'add a receiver of alerts')
    .option('--mail <ADDRESS>', "send mail through the system's sendmail")
    .option('--webhook <URL>', 'send a POST request')
    .option('--webhook-file <FILE>', 'read the URL from this file; - means standard input')
    .option('--command <PATH>', 'run this program, without a shell or arguments')
    .addOption(new Option('--format <FORMAT>', "the form of a webhook's request").choices(WEBHOOK_FORMATS))
    .addOption(new Option('--level <LEVEL>', 'the lowest severity that is sent').choices(SEVERITIES).default('warning'))
    .option('--json', 'print JSON')
    .addHelpText('after', ADD_HELP)
    .action((name: string, options: AddArguments) => add(context, name, options));
  verb('list', 'show the receivers, and whether alerts reach them')
    .option('--json', 'print JSON')
    .addHelpText('after', example('list photos'))
    .action((name: string) => list(context, name));
  verb('remove', 'remove a receiver')
    .argument('<ID>', 'the number that "alert list" shows')
    .option('--json', 'print JSON')
    .addHelpText('after', example('remove photos 2'))
    .action((name: string, id: string) => remove(context, name, parseId(id)));
  verb('test', 'send a test message now')
    .argument('[ID]', 'only to this receiver')
    .option('--json', 'print JSON')
    .addHelpText('after', `\nIf the pool is running, its daemon sends the message, as it would an alert.\n${example('test photos')}`)
    .action((name: string, id: string | undefined) => test(context, name, id === undefined ? undefined : parseId(id)));
  addServiceEnded(alert, context);
}

/** The text is not quoted, because it may be a URL. */
function parseId(text: string): number {
  if (/^[1-9]\d{0,8}$/.test(text)) return Number(text);
  throw new OperatingError('EINVAL', 'a receiver is named by its number', { hint: '"ostraka alert list" shows the numbers.' });
}

function reportOf(receiver: Receiver): Record<string, unknown> {
  const { id, type, format = null, level } = receiver;
  return { id, type, receiver: shownTarget(receiver), format, level };
}

async function readUrl(file: string): Promise<string> {
  const secret = await readSecretFile(file).catch((thrown: unknown) => {
    const { code, message, path } = asOperatingError(thrown);
    throw new OperatingError(code, message.replace('key file', 'webhook file'), { path });
  });
  return secret.reveal().toString().trim();
}

async function checkCommand({ output }: Context, { lastMountpoint }: PoolDefinition, path: string): Promise<void> {
  const found = await stat(path).catch(ignoreFailure);
  const hint = 'Give the path of a program or script, without arguments.';
  if (found === undefined) throw new OperatingError('ENOENT', 'the command does not exist', { path, hint });
  if (!found.isFile() || !(await access(path, constants.X_OK).then(() => true, orElse(false))))
    throw new OperatingError('EINVAL', 'the command is not an executable file', { path, hint });
  if (lastMountpoint !== null && (await realpath(path).catch(orElse(path))).startsWith(`${lastMountpoint}/`))
    throw new OperatingError('EINVAL', 'the command is on the pool, so it could not report that the pool has failed', { path });
  if ((found.mode & 0o002) !== 0) output.warning("any user can change this command, and it runs with the daemon's rights.");
}

async function targetOf({ mail, webhook, webhookFile, command, format }: AddArguments): Promise<Pick<Receiver, 'type' | 'target'>> {
  if ([mail, webhook, webhookFile, command].filter((given) => given !== undefined).length !== 1)
    throw new OperatingError('EINVAL', 'give exactly one of --mail, --webhook, --webhook-file and --command');
  if (format !== undefined && (mail ?? command) !== undefined) throw new OperatingError('EINVAL', '--format applies only to a webhook');
  if (mail !== undefined) return { type: 'mail', target: mail };
  if (command !== undefined) return { type: 'command', target: resolve(command) };
  return { type: 'webhook', target: webhook ?? (await readUrl(webhookFile ?? '')) };
}

/** Resolves with undefined if no daemon runs, or with a warning if it is of a release without alerts. */
async function askDaemon(
  { folders, output }: Context,
  pool: PoolDefinition,
  request: ControlRequest<'alert-test' | 'events'>,
): Promise<unknown> {
  const client = await reachDaemon(folders, pool);
  try {
    return await client?.request(request);
  } catch (error) {
    crashOnBug(error);
    if (!isErrno(error, 'EPROTO')) throw error;
    output.warning(`the running daemon is of an earlier version, and sends no alerts. Run "ostraka restart ${pool.name}".`);
    return undefined;
  } finally {
    client?.close();
  }
}

async function add(context: Context, name: string, given: AddArguments): Promise<void> {
  const { folders, output } = context;
  const pool = await readDefinition(folders, name);
  const wanted = await targetOf(given);
  checkTarget(wanted);
  if (wanted.type === 'command') await checkCommand(context, pool, wanted.target);
  const format = wanted.type === 'webhook' ? (given.format ?? formatFor(wanted.target)) : undefined;
  const details = { type: wanted.type, receiver: shownTarget(wanted), level: given.level };
  const receiver = await audited(context, name, 'alert-add', details, () =>
    addReceiver(folders, name, { ...wanted, format, level: given.level, addedAt: systemClock.now().seconds }),
  );
  await askDaemon(context, pool, { verb: 'events', limit: 1 }).catch(ignoreFailure);
  output.line(
    `Added receiver ${receiver.id}: ${receiver.type} ${shownTarget(receiver)}${format === undefined ? '' : `, format ${format}`}`,
  );
  output.line(`Try it: ostraka alert test ${name} ${receiver.id}`);
  output.result(reportOf(receiver));
}

async function list({ folders, output }: Context, name: string): Promise<void> {
  const state = await readEventState(folders, await readDefinition(folders, name));
  const rows = (await readReceivers(folders, name)).map((receiver) => {
    const { failures, error, deliveredAt, dropped } = deliveryOf(state, receiver);
    return { receiver, delivery: { pending: pendingFor(state, receiver).length, failures, error, deliveredAt, dropped } };
  });
  output.result(rows.map(({ receiver, delivery }) => ({ ...reportOf(receiver), ...delivery })));
  if (rows.length === 0) return output.paragraph('The pool has no alert receivers. Add one with "ostraka alert add".');
  output.table(
    ['ID', 'TYPE', 'RECEIVER', 'LEVEL', 'PENDING', 'STATE'],
    rows.map(({ receiver, delivery: { pending, failures, error, deliveredAt, dropped } }) => {
      const last = deliveredAt === null ? 'nothing delivered yet' : `last delivered ${formatSince(deliveredAt, nowSeconds())}`;
      const text = error === null ? last : output.colours.red(`failed ${plural(failures, 'time')}: ${error}`);
      const type = receiver.format === undefined ? receiver.type : `${receiver.type} (${receiver.format})`;
      return [
        String(receiver.id),
        type,
        shownTarget(receiver),
        receiver.level,
        String(pending),
        dropped > 0 ? `${text}; ${dropped} dropped` : text,
      ];
    }),
    [0, 4],
    5,
  );
}

async function remove(context: Context, name: string, id: number): Promise<void> {
  const { folders, output } = context;
  await readDefinition(folders, name);
  const receiver = await audited(context, name, 'alert-remove', { id }, () => removeReceiver(folders, name, id));
  output.line(`Removed receiver ${id}: ${receiver.type} ${shownTarget(receiver)}`);
  output.result(reportOf(receiver));
}

async function test(context: Context, name: string, id: number | undefined): Promise<void> {
  const { folders, output } = context;
  const pool = await readDefinition(folders, name);
  const results =
    ((await askDaemon(context, pool, { verb: 'alert-test', id })) as AlertTest[] | undefined) ??
    (await audited(context, name, 'alert-test', { id }, () => sendTest(folders, pool, id, 'unknown', new AbortController().signal)));
  const { red, green } = output.colours;
  for (const { id: number, receiver, error } of results)
    output.line(`Receiver ${number} (${receiver}): ${error === null ? green('delivered') : red(`failed: ${error}`)}`);
  output.result(results);
  const failed = results.filter(({ error }) => error !== null).length;
  if (failed > 0) throw new OperatingError('EIO', `the test message did not reach ${plural(failed, 'receiver')}`);
}
