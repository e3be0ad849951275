/**
 * The receivers of a pool's alerts. They are in a file beside the pool's definition, which only its owner can read,
 * because URLs and passwords are secrets. The command changes the file, and the daemon reads it before it delivers. No
 * message may quote its content.
 */
import { readFile } from 'node:fs/promises';
import { isAbsolute, join } from 'node:path';
import * as v from 'valibot';
import { about, integer } from '../../../base/data/schemas.js';
import { asOperatingError, crashOnBug, OperatingError } from '../../../base/errors.js';
import { isLoopbackHost } from '../../../base/net/proxies.js';
import { printable } from '../../../base/printable.js';
import { replacePrivateFile, type Folders } from '../../../pool/config/folders.js';
import { withConfigLock } from '../../../pool/config/pool-definition.js';
import { formatListen, isHostName, s3SettingsSchema } from '../../../pool/config/s3-settings.js';
import { SEVERITIES, type ReceiverReport } from '../api/event-report.js';
import { RECEIVERS_MAX } from './limits.js';

/** The longest address, URL or path of a receiver. */
const TARGET_CHARACTERS_MAX = 2048;
/** The longest name or password of an SMTP account. Some providers use a token of several hundred characters. */
const SMTP_SECRET_CHARACTERS_MAX = 1024;
export const WEBHOOK_FORMATS = ['json', 'ntfy', 'slack'] as const;

export const SMTP_SECURITIES = ['tls', 'starttls', 'none'] as const;

export const smtpSchema = v.object({
  host: s3SettingsSchema.entries.host,
  port: integer(1, 65_535),
  security: about('`starttls` fails if the server does not offer it.', v.picklist(SMTP_SECURITIES)),
  user: v.optional(v.string()),
  password: v.optional(v.string()),
  from: about('The default is the user if that is an address, and otherwise the recipient.', v.optional(v.string())),
  helo: about(
    "The name in the greeting. The default is the machine's full name or its address.",
    v.optional(v.string()),
  ),
});
export type SmtpServer = v.InferOutput<typeof smtpSchema>;

export const newReceiverFields = {
  type: v.picklist(['mail', 'webhook', 'command']),
  /** The address, URL or path. */
  target: v.string(),
  format: v.optional(v.picklist(WEBHOOK_FORMATS)),
  /** The lowest severity that it gets. */
  level: v.picklist(SEVERITIES),
  smtp: about('The server that takes the mail. Without it, sendmail does.', v.optional(smtpSchema)),
};

const receiverSchema = v.object({
  id: integer(1),
  ...newReceiverFields,
  /** When the receiver was added, in seconds since 1970. It gets the events from this time on. */
  addedAt: integer(0),
});

/**
 * A mail address, webhook or command to which alerts are sent. A `shared` receiver belongs to a whole cluster, which
 * keeps a list of the same form in etcd and numbers it separately.
 */
export type AlertReceiver = v.InferOutput<typeof receiverSchema> & { readonly shared?: true };

export const receiverListSchema = v.object({
  version: v.literal(1),
  /** An id is never used again. */
  lastId: integer(0),
  receivers: v.pipe(
    v.array(receiverSchema),
    v.maxLength(RECEIVERS_MAX),
    v.everyItem((receiver) => faultOf(receiver) === undefined),
  ),
});

export type ReceiverList = v.InferOutput<typeof receiverListSchema>;
/** Changes a list, and returns the receiver that was added or removed. */
export type ReceiverEdit = (list: ReceiverList) => AlertReceiver;

export const noReceivers = (): ReceiverList => ({ version: 1, lastId: 0, receivers: [] });

/** One mailbox. It cannot be taken for an option, a file or a pipe, and cannot end a header. */
const ADDRESS = /^\w[\w.+='-]{0,63}(@[a-z\d][a-z\d.-]{0,252})?$/i;

function isWebUrl(text: string): boolean {
  if (!/^https?:\/\/\S+$/i.test(text) || !URL.canParse(text)) return false;
  // Node decodes the user and password, and throws if they are not UTF-8.
  const { username, password } = new URL(text);
  const credentials = new URLSearchParams(`x=${username}:${password}`.replaceAll('&', '%26')).get('x') ?? '';
  return !/%(?![\da-f]{2})/i.test(`${username}:${password}`) && !credentials.includes('\uFFFD');
}

/** Returns true if a host name or address is a loopback one. */
export const isOwnMachine = (host: string): boolean => isLoopbackHost(host.includes(':') ? `[${host}]` : host);

function smtpFault({ host, security, user, password, from, helo }: SmtpServer): string | undefined {
  if ((user === undefined) !== (password === undefined)) return 'an SMTP account needs both a user and a password';
  if (
    [user, password].some(
      (each) => each === '' || (each?.length ?? 0) > SMTP_SECRET_CHARACTERS_MAX || /\p{Cc}/u.test(each ?? ''),
    )
  ) {
    return `the user and the password must each be one line of 1 to ${SMTP_SECRET_CHARACTERS_MAX} characters`;
  }
  if (password !== undefined && security === 'none' && !isOwnMachine(host)) {
    return 'a password is not sent to another machine without TLS';
  }
  if (helo !== undefined && !isHostName(helo.toLowerCase())) {
    return 'the name for the SMTP greeting is not a host name, such as nas.example.org';
  }
  return from === undefined || ADDRESS.test(from) ? undefined : 'the sender is not one mail address';
}

type Target = Pick<AlertReceiver, 'type' | 'target' | 'smtp'>;

function faultOf({ type, target, smtp }: Target): string | undefined {
  if (target.length > TARGET_CHARACTERS_MAX) return `the receiver is longer than ${TARGET_CHARACTERS_MAX} characters`;
  if (printable(target) !== target) return 'the receiver contains a control character';
  if (type === 'mail' && !ADDRESS.test(target)) return 'this is not one mail address, such as root or ops@example.org';
  if (smtp !== undefined) return type === 'mail' ? smtpFault(smtp) : 'only mail goes through an SMTP server';
  if (type === 'webhook' && !isWebUrl(target)) {
    return 'the webhook is not a valid URL that begins with http:// or https://';
  }
  return type === 'command' && !isAbsolute(target) ? 'the path of the command is not absolute' : undefined;
}

/** Returns the receiver's address, path or the part of its URL that is no secret. */
export function shownTarget({ type, target, smtp }: Target): string {
  if (smtp !== undefined) return `${target} via ${formatListen(smtp)}`;
  return type === 'webhook' ? `${new URL(target).origin}/…` : target;
}

/** Chooses the format that the host is known to expect. */
export function guessWebhookFormat(url: string): (typeof WEBHOOK_FORMATS)[number] {
  const { hostname } = new URL(url);
  if (hostname === 'hooks.slack.com') return 'slack';
  return hostname.startsWith('ntfy.') ? 'ntfy' : 'json';
}

/** Checks that a receiver's address, URL or path is valid. @throws OperatingError EINVAL */
export function checkTarget(receiver: Target): void {
  const fault = faultOf(receiver);
  if (fault !== undefined) throw new OperatingError('EINVAL', fault);
}

export function receiversPath({ config }: Folders, pool: string): string {
  return join(config, `${pool}.alerts`);
}

/**
 * Reads the file of a pool's receivers. Without a file, the list is empty.
 * @throws OperatingError if the file exists and cannot be read
 */
export async function readReceiverList(folders: Folders, pool: string): Promise<ReceiverList> {
  const path = receiversPath(folders, pool);
  const json = await readFile(path, 'utf8').catch((thrown: unknown) => {
    const error = asOperatingError(thrown, { path });
    if (error.code !== 'ENOENT') throw error;
  });
  if (json === undefined) return noReceivers();
  try {
    return v.parse(receiverListSchema, JSON.parse(json));
  } catch (error) {
    crashOnBug(error);
    throw new OperatingError('EINVAL', 'the list of alert receivers is damaged', {
      path,
      hint: 'Remove it, and add the receivers again.',
    });
  }
}

/** Returns the receivers in a pool's file. @throws OperatingError if the file exists and cannot be read */
export async function readReceivers(folders: Folders, pool: string): Promise<AlertReceiver[]> {
  return (await readReceiverList(folders, pool)).receivers;
}

export function changeReceivers<T>(folders: Folders, pool: string, edit: (list: ReceiverList) => T): Promise<T> {
  return withConfigLock(folders, async () => {
    const file = await readReceiverList(folders, pool);
    const receiver = edit(file);
    const path = receiversPath(folders, pool);
    await replacePrivateFile(path, `${JSON.stringify(file, undefined, 2)}\n`).catch((error: unknown) => {
      throw asOperatingError(error, { path });
    });
    return receiver;
  });
}

/** Returns true if two receivers have the same destination. */
export const isSame = (a: Target, b: Target): boolean =>
  a.type === b.type && a.target === b.target && shownTarget(a) === shownTarget(b);

/** Takes over the list of another machine. The receivers that this one has besides get new ids. */
export function restoreReceivers(folders: Folders, pool: string, { lastId, receivers }: ReceiverList): Promise<void> {
  return changeReceivers(folders, pool, (list) => {
    const own = list.receivers.filter((each) => !receivers.some((other) => isSame(each, other)));
    list.lastId = Math.max(list.lastId, lastId);
    list.receivers = [...receivers, ...own.map((each) => ({ ...each, id: ++list.lastId }))].slice(0, RECEIVERS_MAX);
  });
}

/**
 * Returns the edit that adds a receiver. The edit fails with EEXIST if the list has this receiver already.
 * @throws OperatingError EINVAL
 */
export function adding(wanted: Omit<AlertReceiver, 'id'>): ReceiverEdit {
  checkTarget(wanted);
  return (list) => {
    const same = list.receivers.find((each) => isSame(each, wanted));
    if (same !== undefined) {
      throw new OperatingError('EEXIST', `this is already receiver ${same.id}`, {
        hint: '"ostraka alert set" changes it.',
      });
    }
    if (list.receivers.length >= RECEIVERS_MAX) {
      throw new OperatingError('EINVAL', `a pool can have at most ${RECEIVERS_MAX} receivers`);
    }
    list.lastId++;
    const receiver = { id: list.lastId, ...wanted };
    list.receivers.push(receiver);
    return receiver;
  };
}

export function findReceiver(receivers: readonly AlertReceiver[], id: number): AlertReceiver {
  const found = receivers.find((receiver) => receiver.id === id);
  if (found !== undefined) return found;
  throw new OperatingError('ENOENT', `there is no receiver ${id}`, {
    hint: '"ostraka alert list" shows the receivers.',
  });
}

/** Returns the edit that removes a receiver. The edit fails with ENOENT if there is no such receiver. */
export function removing(id: number): ReceiverEdit {
  return (list) => {
    const found = findReceiver(list.receivers, id);
    list.receivers = list.receivers.filter((receiver) => receiver !== found);
    return found;
  };
}

/** Returns one receiver, or without an id all of them. @throws OperatingError ENOENT if that is none */
export function chooseReceivers(all: readonly AlertReceiver[], id: number | undefined): readonly AlertReceiver[] {
  if (all.length === 0) {
    throw new OperatingError('ENOENT', 'the pool has no alert receivers', {
      hint: 'Add one with "ostraka alert add".',
    });
  }
  return id === undefined ? all : [findReceiver(all, id)];
}

export function receiverReport(receiver: AlertReceiver): ReceiverReport {
  const { id, type, format = null, level } = receiver;
  return { id, type, receiver: shownTarget(receiver), format, level };
}
