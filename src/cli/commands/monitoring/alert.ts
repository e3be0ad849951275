/** `ostraka alert`: adds, lists, removes and tests the receivers of a pool's alerts. None of this opens the pool. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { constants } from 'node:fs';
import { access, realpath, stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import { deliverWithoutDaemon, recordServiceFailure } from '../../../admin/client/crash-report.js';
import { listPoolMounts } from '../../../admin/client/pool-mounts.js';
import { asOperatingError, OperatingError, orElse, refuse } from '../../../base/errors.js';
import { ignoreAbsent } from '../../../base/expected-errors.js';
import type { Log } from '../../../base/log.js';
import { plural } from '../../../base/plural.js';
import { readDefinition, type PoolDefinition } from '../../../pool/config/pool-definition.js';
import { deliveryReport } from '../../../admin/monitoring/alerts/dispatcher.js';
import { receiverChangeEdit } from '../../../admin/monitoring/alerts/receiver-change.js';
import {
  readReceivers,
  adding,
  changeReceivers,
  chooseReceivers,
  receiverReport,
  checkTarget,
  guessWebhookFormat,
  removing,
  shownTarget,
  WEBHOOK_FORMATS,
  type AlertReceiver,
  readReceiverList,
  type ReceiverEdit,
} from '../../../admin/monitoring/alerts/receivers.js';
import { sendTest } from '../../../admin/monitoring/alerts/send.js';
import { missingText } from '../../../admin/monitoring/api/cluster-text.js';
import {
  SEVERITIES,
  type AlertTest,
  type DeliveryReport,
  type ReceiverReport,
} from '../../../admin/monitoring/api/event-report.js';
import { readEventState } from '../../../admin/monitoring/events/event-store.js';
import { audited } from '../../shared/audited.js';
import { noun, command, remoteCommand, type CommandSession } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import type { Output } from '../../shared/output.js';
import { POOL, onlyOne, repeated } from '../../shared/parameters.js';
import { runInTurns } from '../../shared/repetitions.js';
import { readSecretText } from '../../input/saved-file.js';
import { storeOnDisks, warnOfImportedServer } from '../../shared/server-copy.js';
import { needsChange, UNSET } from '../../shared/single-changes.js';
import { nowSeconds, formatSince } from '../../shared/values.js';
import { askDaemon } from '../../shared/with-pool.js';
import { scheduleRetry } from '../mounting/service-control.js';
import { noteOwnPart, warnOfMissing, withCluster } from '../whole-cluster.js';
import { MAIL, parseSmtpOptions, parseSmtpChange } from './mail-options.js';

const TARGETS = {
  ...MAIL,
  '--webhook <URL>': repeated('send a POST request'),
  '--webhook-file <FILE>': repeated('read the URL from this file; - means standard input'),
  '--command <PATH>': repeated('run this program, without a shell or arguments'),
  '--format <FORMAT>': { about: "the form of a webhook's request", choices: WEBHOOK_FORMATS },
} as const;

export const alert = noun('alert', 'send mail, call a webhook or run a command when a pool has trouble', {
  examples: ['add photos --mail root', 'test photos'],
}).of([
  command('add', 'add a receiver of alerts', {
    clusterName: 'whole',
    takes: {
      ...POOL,
      ...TARGETS,
      '--level <LEVEL>': { about: 'the lowest severity that is sent', choices: SEVERITIES, default: 'warning' },
    },
    help: `
Each --mail, --webhook, --webhook-file and --command adds a receiver, which gets
one message when a trouble begins and one when it is over. A failed delivery is
retried for three days. With --level info it also gets jobs and health changes.

A webhook's URL is a secret, and other users can see the arguments of a command.
--webhook-file keeps it from them. The format is slack for hooks.slack.com, ntfy
for hosts that begin with "ntfy.", and otherwise json.

A command gets the event as JSON on its standard input, and in variables such as
OSTRAKA_EVENT_MESSAGE. It must exit with 0 within 30 seconds.`,
    examples: [
      'photos --mail root',
      'photos --mail me@example.org --smtp me@smtp.example.org',
      'photos --webhook https://ntfy.sh/my-secret-topic',
      'photos --command /usr/local/bin/page-me --level critical',
    ],
  }).action(async ({ context, output, pool, whole }, { level, ...given }) => {
    const targets = await targetsOf(context, given);
    if (targets.length === 0) refuse('EINVAL', 'give one of --mail, --webhook, --webhook-file and --command');
    if (given.format !== undefined && !targets.some(({ type }) => type === 'webhook')) {
      refuse('EINVAL', '--format applies only to a webhook');
    }
    if (given.smtp !== undefined && given.mail === undefined) refuse('EINVAL', 'only mail goes through an SMTP server');
    const smtp = await parseSmtpOptions(context, given);
    const wanted = targets.map(({ type, target }) => ({
      type,
      target,
      level,
      smtp: type === 'mail' ? smtp : undefined,
      format: type === 'webhook' ? (given.format ?? guessWebhookFormat(target)) : undefined,
    }));
    for (const each of wanted) checkTarget(each);

    const add = whole ? addToCluster : addToPool;
    const runs = wanted.map((each) => async (own: Output) => {
      const receiver = await add(context, each);
      own.line(`Added ${receiverText(receiver)}`);
      own.line(`Try it: ostraka alert test ${context.namesFirstPartition ? `${pool}.0` : pool} ${receiver.id}`);
      own.result(receiver);
    });
    await runInTurns(output, runs);
  }),
  command('set', 'change some options of a receiver, and keep the others', {
    clusterName: 'whole',
    takes: {
      ...POOL,
      '<ID>': { about: 'the number that "alert list" shows', parse: parseId },
      ...TARGETS,
      '--mail <ADDRESS>': onlyOne('the new address'),
      '--smtp-password-file <FILE>': 'read the new password from this file; - means standard input',
      '--webhook <URL>': onlyOne('the new URL'),
      '--webhook-file <FILE>': onlyOne('read the new URL from this file; - means standard input'),
      '--command <PATH>': onlyOne('the new program'),
      '--level <LEVEL>': { about: 'the lowest severity that is sent', choices: SEVERITIES },
      ...UNSET,
      '--test': 'send a test message first, and change nothing if that fails',
    },
    examples: ['photos 1 --level critical', 'photos 1 --smtp-password-file password --test'],
  }).action(async ({ context, output, usage, whole }, { id, test, level, format, ...given }) => {
    if (whole && test) usage('--test works only for the receivers of one pool; run "ostraka alert test" afterwards');
    const [to, another] = await targetsOf(context, given);
    if (another !== undefined) usage('a receiver has only one address');
    const change = { to, level, format, smtp: await parseSmtpChange(context, given, given.unset) };
    needsChange(context, change, '--level');
    if (test) await tryChange(context, receiverChangeEdit(id, change));
    const receiver = whole
      ? await withCluster(context, (client) => client.request({ verb: 'alert-set-all', id, ...change }))
      : await editInPool(context, 'alert-set', { id, level }, receiverChangeEdit(id, change));
    output.line(`Changed ${receiverText(receiver)}, level ${receiver.level}`);
    output.result(receiver);
  }),
  command('list', 'show the receivers, and whether alerts reach them', { clusterName: 'whole', takes: POOL }).action(
    async ({ context, output, whole }) => {
      const all = whole ? await listOfCluster(context) : await listOfPool(context);
      const rows = all.map(
        ({ id, type, format, receiver, level, pending, failures, error, delivered_at: deliveredAt, dropped }) => {
          const last = deliveredAt === null ? 'nothing delivered yet' : `last delivered ${formatSince(deliveredAt)}`;
          const text = error === null ? last : output.colours.red(`failed ${plural(failures, 'time')}: ${error}`);
          return [
            id,
            format === null ? type : `${type} (${format})`,
            receiver,
            level,
            pending,
            dropped > 0 ? `${text}; ${dropped} dropped` : text,
          ];
        },
      );
      output.result(all);
      if (rows.length === 0) {
        output.paragraph('The pool has no alert receivers. Add one with "ostraka alert add".');
      } else {
        output.table(['ID', 'TYPE', 'RECEIVER', 'LEVEL', 'PENDING', 'STATE'], rows, [0, 4], 5);
      }
    },
  ),
  command('remove', 'remove a receiver', {
    clusterName: 'whole',
    takes: { ...POOL, '<ID>': { about: 'the number that "alert list" shows', parse: parseId } },
    examples: ['photos 2'],
  }).action(async ({ context, folders, output, pool, whole }, { id }) => {
    await readDefinition(folders, pool);
    const receiver = whole
      ? await withCluster(context, (client) => client.request({ verb: 'alert-remove-all', id }))
      : await editInPool(context, 'alert-remove', { id }, removing(id));
    output.line(`Removed receiver ${id}: ${receiver.type} ${receiver.receiver}`);
    output.result(receiver);
  }),
  remoteCommand('test', 'send a test message now', {
    clusterName: 'whole',
    takes: { ...POOL, '[ID]': { about: 'only to this receiver', parse: parseId } },
    help: `
If the pool is running, its daemon sends the message, as it would an alert.
In a cluster, every node sends one.`,
  }).action(async ({ context, output, whole }, { id }) => {
    const results = whole ? await testCluster(context, id) : await testPool(context, id);
    const { red, green } = output.colours;
    for (const { id: number, receiver, node, error } of results) {
      const outcome = error === null ? green('delivered') : red(`failed: ${error}`);
      const sender = node === undefined ? '' : ` from ${node}`;
      output.line(`Receiver ${number} (${receiver})${sender}: ${outcome}`);
    }
    output.result(results);
    const failed = results.filter(({ error }) => error !== null).length;
    if (failed > 0) refuse('EIO', `the test message did not reach ${plural(failed, 'receiver')}`);
  }),
  // The next command is the ExecStopPost= command of a pool's service. It records a failure and exits at once, because
  // systemd starts the next daemon only afterwards. A second process delivers the alert, and the unit's
  // KillMode=process lets it live on.
  command('service-ended', "report the failure of a pool's service; its systemd unit runs this", {
    takes: { ...POOL, '--deliver': 'deliver the pending alerts, unless a daemon does' },
    help: `
Example:
  SERVICE_RESULT=watchdog ostraka alert service-ended photos`,
  }).action(async ({ folders, output, pool }, { deliver }) => {
    const log: Log = (_level, message) => output.warning(message);
    const failed = (process.env.SERVICE_RESULT ?? 'success') !== 'success';
    let recorded = false;
    if (deliver) {
      await deliverWithoutDaemon(folders, await readDefinition(folders, pool), log);
    } else if (failed) {
      try {
        recorded = await recordServiceFailure(folders, await readDefinition(folders, pool), process.env, log);
      } finally {
        const failure = await scheduleRetry(pool, process.env).catch(asOperatingError);
        if (failure) output.warning(`the service will not be started again later: ${failure.message}`);
      }
    }
    if (recorded) {
      const receivers = await readReceivers(folders, pool);
      if (receivers.length > 0) await startDelivery();
    }
    output.result({ recorded });
  }),
]);

type NewReceiver = Pick<AlertReceiver, 'type' | 'target' | 'format' | 'level' | 'smtp'>;
type Listed = readonly (ReceiverReport & DeliveryReport)[];
type Tested = readonly (AlertTest & { readonly node?: string })[];

async function addToPool({ context, folders, pool }: CommandSession, wanted: NewReceiver): Promise<ReceiverReport> {
  const add = (): Promise<AlertReceiver> =>
    changeReceivers(folders, pool, adding({ ...wanted, addedAt: nowSeconds() }));
  const receiver = await audited(
    context,
    pool,
    'alert-add',
    { type: wanted.type, receiver: shownTarget(wanted), level: wanted.level },
    add,
  );
  await storeOnDisks(context);
  await noteOwnPart(context);
  return receiverReport(receiver);
}

async function editInPool(
  { context, folders, pool }: CommandSession,
  action: string,
  details: Readonly<Record<string, unknown>>,
  edit: ReceiverEdit,
): Promise<ReceiverReport> {
  const receiver = await audited(context, pool, action, details, () => changeReceivers(folders, pool, edit));
  await storeOnDisks(context);
  return receiverReport(receiver);
}

async function tryChange({ folders, pool }: CommandSession, edit: ReceiverEdit): Promise<void> {
  const definition = await readDefinition(folders, pool);
  const receiver = edit(await readReceiverList(folders, pool));
  const [result] = await sendTest([receiver], definition, 'unknown', new AbortController().signal);
  if (result?.error) refuse('EIO', `the test message has failed: ${result.error}`, 'Nothing was changed.');
}

function receiverText({ id, type, receiver, format }: ReceiverReport): string {
  const formatText = format ? `, format ${format}` : '';
  return `receiver ${id}: ${type} ${receiver}${formatText}`;
}

/** The receiver is added even if some nodes cannot use it yet. */
function addToCluster({ context, output }: CommandSession, wanted: NewReceiver): Promise<ReceiverReport> {
  return withCluster(context, async (client) => {
    const receiver = await client.request({ verb: 'alert-add-all', ...wanted });
    const { missing } = await client.request({ verb: 'alert-list-all' });
    output.warnings(missing.map(missingText));
    return receiver;
  });
}

async function listOfPool({ context, folders, pool }: CommandSession): Promise<Listed> {
  const state = await readEventState(folders, await readDefinition(folders, pool));
  await noteOwnPart(context);
  await warnOfImportedServer(context);
  const receivers = await readReceivers(folders, pool);
  return receivers.map((receiver) => ({ ...receiverReport(receiver), ...deliveryReport(state, receiver) }));
}

async function listOfCluster({ context, output }: CommandSession): Promise<Listed> {
  const { items, missing } = await withCluster(context, (client) => client.request({ verb: 'alert-list-all' }));
  warnOfMissing(output, missing);
  return items;
}

async function testPool({ context, folders, pool }: CommandSession, id: number | undefined): Promise<Tested> {
  const results = await askDaemon(context, pool, { verb: 'alert-test', id });
  if (results !== undefined) return results;
  const definition = await readDefinition(folders, pool);
  const { signal } = new AbortController();
  return audited(context, pool, 'alert-test', { id }, async () => {
    const receivers = await readReceivers(folders, pool);
    return sendTest(chooseReceivers(receivers, id), definition, 'unknown', signal);
  });
}

async function testCluster({ context, output }: CommandSession, id: number | undefined): Promise<Tested> {
  const { items, missing } = await withCluster(context, (client) => client.request({ verb: 'alert-test-all', id }));
  warnOfMissing(output, missing);
  return items;
}

async function startDelivery(): Promise<void> {
  const child = spawn(process.execPath, [...process.argv.slice(1), '--deliver'], { detached: true, stdio: 'ignore' });
  child.unref();
  await once(child, 'spawn').catch((error: unknown) => {
    throw asOperatingError(error);
  });
}

/** The text is not quoted, because it may be a URL. */
function parseId(text: string): number {
  if (/^[1-9]\d{0,8}$/.test(text)) return Number(text);
  return refuse('EINVAL', 'a receiver is named by its number', '"ostraka alert list" shows the numbers.');
}

const mayExecute = (path: string): Promise<boolean> => access(path, constants.X_OK).then(() => true, orElse(false));

async function checkCommand(
  { folders, output }: CommandContext,
  definition: PoolDefinition,
  path: string,
): Promise<void> {
  const found = await stat(path).catch(ignoreAbsent);
  const hint = 'Give the path of a program or script, without arguments.';
  if (found === undefined) throw new OperatingError('ENOENT', 'the command does not exist', { path, hint });
  if (!found.isFile() || !(await mayExecute(path))) {
    throw new OperatingError('EINVAL', 'the command is not an executable file', { path, hint });
  }
  const real = await realpath(path).catch(orElse(path));
  for (const { mountpoint } of await listPoolMounts(folders, definition)) {
    if (real.startsWith(`${mountpoint}/`)) {
      const message = 'the command is on the pool, so it could not report that the pool has failed';
      throw new OperatingError('EINVAL', message, { path });
    }
  }
  if ((found.mode & 0o002) !== 0) {
    output.warning("any user can change this command, and it runs with the daemon's rights.");
  }
}

type Target = Pick<AlertReceiver, 'type' | 'target'>;
type Addresses = Readonly<Record<'mail' | 'webhook' | 'webhookFile' | 'command', string | string[] | undefined>>;

/** @throws OperatingError if one of them is not valid */
async function targetsOf(session: CommandSession, given: Addresses): Promise<Target[]> {
  const definition = await readDefinition(session.folders, session.pool);
  const valuesOf = (key: keyof Addresses): Set<string> => new Set([given[key] ?? []].flat());
  const targets: Target[] = [];
  for (const target of valuesOf('mail')) targets.push({ type: 'mail', target });
  for (const target of valuesOf('webhook')) targets.push({ type: 'webhook', target });
  for (const file of valuesOf('webhookFile')) {
    targets.push({ type: 'webhook', target: await readSecretText(file, 'the webhook file') });
  }
  for (const path of valuesOf('command')) targets.push({ type: 'command', target: resolve(path) });
  for (const each of targets) {
    checkTarget(each);
    if (each.type === 'command') await checkCommand(session, definition, each.target);
  }
  return targets;
}
