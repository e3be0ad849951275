/** Changes single settings of a receiver of alerts, and leaves those that are not named as they are (I20). */
import * as v from 'valibot';
import { about, type Infer, text } from '../../../base/data/schemas.js';
import { refuse } from '../../../base/errors.js';
import { afterChange } from '../../../base/values/change.js';
import {
  checkTarget,
  findReceiver,
  isSame,
  newReceiverFields,
  type AlertReceiver,
  type ReceiverEdit,
  smtpSchema,
  type SmtpServer,
} from './receivers.js';

const smtpChangeSchema = v.strictObject({
  server: about(
    'The mail server. Its `security` counts only if the host or the port is new. A new port never turns TLS off.',
    v.optional(v.pick(smtpSchema, ['host', 'port', 'security', 'user'])),
  ),
  security: v.optional(smtpSchema.entries.security),
  password: about('Null removes the user too.', v.nullish(text)),
  from: v.nullish(text),
  helo: v.nullish(text),
});

export const receiverChangeSchema = v.strictObject({
  to: v.optional(v.strictObject({ type: newReceiverFields.type, target: text })),
  format: newReceiverFields.format,
  level: v.optional(newReceiverFields.level),
  smtp: about('Null selects sendmail.', v.nullish(smtpChangeSchema)),
});
export type ReceiverChange = Infer<typeof receiverChangeSchema>;

function changedServer(old: SmtpServer | undefined, change: Infer<typeof smtpChangeSchema>): SmtpServer {
  const server = change.server ?? old ?? refuse('EINVAL', 'this option needs --smtp');
  const { host, port } = server;
  const isSameHost = host === old?.host;
  const keepsSecurity = isSameHost && (port === old.port || server.security === 'none');
  const usualSecurity = keepsSecurity ? old.security : server.security;
  if (change.password === null && change.server?.user !== undefined) {
    refuse('EINVAL', 'a user of the mail server needs a password');
  }
  const user = change.password === null ? undefined : (server.user ?? old?.user);
  if (user !== undefined && change.password === undefined && !(isSameHost && user === old.user)) {
    refuse(
      'EINVAL',
      'another mail server or user needs its password',
      'Give --smtp-password-file FILE. For no account, give --unset smtp-password-file.',
    );
  }
  return {
    host,
    port,
    user,
    security: change.security ?? usualSecurity,
    password: afterChange(old?.password, change.password),
    from: afterChange(old?.from, change.from),
    helo: afterChange(old?.helo, change.helo),
  };
}

/**
 * Returns the edit that changes a receiver. The receiver keeps its number and its pending alerts. The edit fails with
 * ENOENT, EEXIST or EINVAL.
 */
export function receiverChangeEdit(id: number, change: ReceiverChange): ReceiverEdit {
  return (list) => {
    const old = findReceiver(list.receivers, id);
    const { type, target } = change.to ?? old;
    if (type !== old.type) refuse('EINVAL', `receiver ${id} has the type ${old.type}`, 'Add a new receiver.');
    if (change.format !== undefined && type !== 'webhook') refuse('EINVAL', '--format applies only to a webhook');
    const smtp = afterChange(old.smtp, change.smtp && changedServer(old.smtp, change.smtp));
    const receiver: AlertReceiver = {
      ...old,
      target,
      smtp,
      format: change.format ?? old.format,
      level: change.level ?? old.level,
    };
    checkTarget(receiver);
    const same = list.receivers.find((each) => each !== old && isSame(each, receiver));
    if (same !== undefined) refuse('EEXIST', `this is already receiver ${same.id}`);
    list.receivers = list.receivers.map((each) => (each === old ? receiver : each));
    return receiver;
  };
}
