/**
 * Sends one event to one receiver: as a mail, as a request to a webhook, or to a command. docs/reference/alerts.md has
 * the formats.
 */
import { setMaxListeners } from 'node:events';
import { hostname } from 'node:os';
import { systemClock } from '../../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import { printable } from '../../../base/printable.js';
import { formatMoment } from '../../../base/values/moment.js';
import type { PoolIdentity } from '../../../pool/config/folders.js';
import { NOT_FOUND_STATUS, runHelper, type HelperOptions } from '../../../pool/process/helper-program.js';
import type { AlertTest, EventReport } from '../api/event-report.js';
import { DELIVERY_TIMEOUT_MS } from './limits.js';
import { shownTarget, type AlertReceiver } from './receivers.js';
import type { Mail } from './smtp.js';

interface Alert extends EventReport {
  readonly pool: string;
  readonly pool_id: string;
  readonly host: string;
  /** One line of ASCII, which is safe in a header. */
  readonly title: string;
}

const NTFY_PRIORITIES = { info: 'default', warning: 'high', critical: 'urgent' } as const;
/** ntfy shows these tags as emoji. */
const NTFY_TAGS = { info: 'information_source', warning: 'warning', critical: 'rotating_light' } as const;
/** Breaks a mail's text at spaces, and within a word only if that is very long. */
const MAIL_LINE = /\S.{0,71}(?= |$)|\S{1,200}/gu;

function alertOf({ name, poolId }: PoolIdentity, event: EventReport): Alert {
  const host = hostname().replace(/[^\w.-]/g, '') || 'localhost';
  const subject = event.kind.replaceAll('-', ' ').replace(/^disk /, event.disk === null ? '$&' : `disk ${event.disk} `);
  return { ...event, pool: name, pool_id: poolId, host, title: `Ostraka pool ${name} on ${host}: ${subject}` };
}

function mailOf(to: string, alert: Alert): Mail {
  const lines = [
    ...(alert.message.match(MAIL_LINE) ?? []),
    '',
    `Time: ${formatMoment(alert.time * 1000)}`,
    `For details, run this on ${alert.host}: ostraka status ${alert.pool}`,
    '',
  ];
  const subject = `${alert.severity === 'info' ? '' : `[${alert.severity}] `}${alert.title}`;
  return { to, subject, date: new Date(alert.time * 1000), text: lines.join('\n') };
}

function sendmailInput({ to, subject, date, text }: Mail): string {
  return [
    `To: ${to}`,
    `Subject: ${subject}`,
    `Date: ${date.toUTCString().replace('GMT', '+0000')}`,
    'Auto-Submitted: auto-generated',
    'MIME-Version: 1.0',
    'Content-Type: text/plain; charset=utf-8',
    'Content-Transfer-Encoding: 8bit',
    '',
    text,
  ].join('\n');
}

function webhookRequest(
  format: AlertReceiver['format'],
  alert: Alert,
): { headers: Record<string, string>; body: string } {
  const { title, message, severity, resolves } = alert;
  if (format === 'ntfy') {
    const marks = {
      Priority: NTFY_PRIORITIES[severity],
      Tags: resolves === null ? NTFY_TAGS[severity] : 'white_check_mark',
    };
    return { headers: { 'Content-Type': 'text/plain; charset=utf-8', Title: title, ...marks }, body: message };
  }
  // Slack takes these three characters for links and mentions.
  const text = `${title}\n${message}`.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');
  return {
    headers: { 'Content-Type': 'application/json' },
    body: JSON.stringify(format === 'slack' ? { text } : { ...alert, text }),
  };
}

async function post({ target, format }: AlertReceiver, alert: Alert, signal: AbortSignal): Promise<void> {
  const http = new (await import('../../../base/net/http.js')).HttpClient(new URL(target));
  const { headers, body } = webhookRequest(format, alert);
  const request = {
    method: 'POST',
    headers: { ...headers, 'User-Agent': 'Ostraka' },
    body,
    signal,
    limitMs: DELIVERY_TIMEOUT_MS,
  };
  const { statusCode: status = 0 } = await http.send(request).finally(() => http.close());
  // The body of the answer is not shown, because it may repeat the URL.
  if (status < 200 || status > 299) throw new OperatingError('EIO', `it answered with HTTP status ${status}`);
}

async function run(words: readonly string[], options: Omit<HelperOptions, 'timeoutMs'>): Promise<void> {
  const { status, errors } = await runHelper(words, { ...options, timeoutMs: DELIVERY_TIMEOUT_MS });
  if (status === 0) return;
  if (status === NOT_FOUND_STATUS && words[0] === 'sendmail') {
    throw new OperatingError(
      'ENOENT',
      'sendmail is not installed. Name an SMTP server, or install a relay such as postfix or msmtp-mta',
    );
  }
  const ending = typeof status === 'string' ? `was killed by ${status}` : `exited with status ${status}`;
  throw new OperatingError('EIO', `it ${ending}${errors === '' ? '' : `: ${printable(errors)}`}`);
}

function environmentOf(alert: Alert): Record<string, string> {
  return {
    OSTRAKA_POOL: alert.pool,
    OSTRAKA_HEALTH: alert.health,
    OSTRAKA_EVENT_ID: String(alert.id),
    OSTRAKA_EVENT_TIME: String(alert.time),
    OSTRAKA_EVENT_KIND: alert.kind,
    OSTRAKA_EVENT_SEVERITY: alert.severity,
    OSTRAKA_EVENT_TITLE: alert.title,
    OSTRAKA_EVENT_MESSAGE: alert.message,
    OSTRAKA_EVENT_DISK: String(alert.disk ?? ''),
    OSTRAKA_EVENT_RESOLVES: String(alert.resolves?.id ?? ''),
  };
}

/** Resolves with the reason for a failure, or with null once the receiver has accepted the event. */
export async function sendAlert(
  receiver: AlertReceiver,
  pool: PoolIdentity,
  event: EventReport,
  signal: AbortSignal,
): Promise<string | null> {
  const { type, target, smtp } = receiver;
  const alert = alertOf(pool, event);
  try {
    if (type === 'webhook') {
      await post(receiver, alert, signal);
    } else if (smtp !== undefined) {
      const { sendBySmtp } = await import('./smtp.js');
      await sendBySmtp(smtp, mailOf(target, alert), signal);
    } else if (type === 'mail') {
      await run(['sendmail', '-i', '--', target], { input: sendmailInput(mailOf(target, alert)), signal });
    } else {
      await run([target], { input: `${JSON.stringify(alert)}\n`, environment: environmentOf(alert), signal });
    }
    return null;
  } catch (error) {
    return asOperatingError(error).message;
  }
}

/** Sends a test message to the receivers, once. It is not part of the history. */
export function sendTest(
  receivers: readonly AlertReceiver[],
  pool: PoolIdentity,
  health: string,
  signal: AbortSignal,
): Promise<AlertTest[]> {
  const message = `This is a test. The alerts of pool ${pool.name} reach you.`;
  const event = {
    id: 0,
    time: systemClock.now().seconds,
    kind: 'test',
    severity: 'info',
    message,
    health,
    disk: null,
    resolves: null,
  } as const;
  // Node would warn of more than ten listeners.
  setMaxListeners(0, signal);
  return Promise.all(
    receivers.map(async (receiver) => ({
      id: receiver.id,
      receiver: shownTarget(receiver),
      error: await sendAlert(receiver, pool, event, signal),
    })),
  );
}
