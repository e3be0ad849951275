/** The options that say where an alert's mail goes, and through which server. */
import type { ReceiverChange } from '../../../admin/monitoring/alerts/receiver-change.js';
import { isErrno, refuse } from '../../../base/errors.js';
import { parseListen } from '../../../pool/config/s3-settings.js';
import { isOwnMachine, SMTP_SECURITIES, type SmtpServer } from '../../../admin/monitoring/alerts/receivers.js';
import type { KeyContext } from '../../keys/key-context.js';
import { readPassword } from '../../keys/read-secret.js';
import { type Given, repeated } from '../../shared/parameters.js';
import { unsetKeys } from '../../shared/single-changes.js';

export const MAIL = {
  '--mail <ADDRESS>': repeated("send mail, through the system's sendmail unless --smtp is given"),
  '--smtp <SERVER>': 'the mail server, as [USER@]HOST[:PORT]; the default port is 587',
  '--smtp-password-file <FILE>': "read the user's password from this file instead of asking",
  '--smtp-security <MODE>': {
    about: 'by default tls on port 465, none on this machine, and otherwise starttls',
    choices: SMTP_SECURITIES,
  },
  '--smtp-helo <NAME>': "the name in the greeting; by default this machine's full name, or else its address",
  '--mail-from <ADDRESS>': 'the sender, with --smtp; by default the user, or else the recipient',
} as const;

type SmtpOptions = Omit<Given<typeof MAIL>, 'mail'>;

const SUBMISSION_PORT = 587;
const TLS_PORT = 465;
/** [smtp[s]://][USER@]HOST[:PORT][/] */
const SERVER_PATTERN = /^(?:(smtps?):\/\/)?(?:(.+)@)?(\[.+\]|[^:@/]+)(?::(\d{1,5}))?\/?$/i;

function defaultSecurity({ host, port }: Pick<SmtpServer, 'host' | 'port'>): SmtpServer['security'] {
  if (port === TLS_PORT) return 'tls';
  return isOwnMachine(host) ? 'none' : 'starttls';
}

/**
 * Parses the value of `--smtp`. No message quotes the text, which may hold a password.
 * @throws OperatingError EINVAL
 */
export function parseSmtpServer(text: string, security?: SmtpServer['security']): SmtpServer {
  const [, scheme, user, host, port] = SERVER_PATTERN.exec(text.trim()) ?? [];
  if (user?.includes(':') === true) {
    refuse('EINVAL', 'other users could see a password in --smtp', 'Give it with --smtp-password-file.');
  }
  const isTls = security === 'tls' || scheme?.toLowerCase() === 'smtps';
  const defaultPort = isTls ? TLS_PORT : SUBMISSION_PORT;
  let address: Pick<SmtpServer, 'host' | 'port'> | undefined;
  try {
    if (host !== undefined) address = parseListen(`${host}:${port ?? defaultPort}`);
  } catch (thrown) {
    if (!isErrno(thrown, 'EINVAL')) throw thrown;
  }
  if (address === undefined || address.port === 0) {
    refuse('EINVAL', 'the value of --smtp is not valid', 'Give [USER@]HOST[:PORT].');
  }
  const usual = isTls ? 'tls' : defaultSecurity(address);
  return { ...address, security: security ?? usual, user: scheme === undefined ? user : user?.replaceAll('%40', '@') };
}

/**
 * Returns the mail server that the options describe, with its password. Returns undefined without `--smtp`.
 * @throws OperatingError EINVAL
 */
export async function parseSmtpOptions(context: KeyContext, given: SmtpOptions): Promise<SmtpServer | undefined> {
  const { smtp, smtpPasswordFile: file, smtpSecurity, smtpHelo: helo, mailFrom: from } = given;
  if (smtp === undefined) {
    if ((file ?? smtpSecurity ?? helo ?? from) !== undefined) refuse('EINVAL', 'this option needs --smtp');
    return undefined;
  }
  const server = parseSmtpServer(smtp, smtpSecurity);
  const hasAccount = (server.user ?? file) !== undefined;
  return {
    ...server,
    from,
    helo,
    password: hasAccount ? await readPassword(context, file, '--smtp-password-file', 'once') : undefined,
  };
}

/**
 * Converts the options into a change of a receiver's mail server. Returns undefined if no option concerns it, and null
 * if it is removed.
 * @throws OperatingError EINVAL
 */
export async function parseSmtpChange(
  context: KeyContext,
  given: SmtpOptions,
  unset: readonly string[] | undefined,
): Promise<ReceiverChange['smtp']> {
  const { smtp, smtpPasswordFile: file, smtpSecurity, smtpHelo, mailFrom } = given;
  const removed = unsetKeys(['smtp', 'smtpPasswordFile', 'smtpHelo', 'mailFrom'], given, unset);
  const isNamed = (smtp ?? file ?? smtpSecurity ?? smtpHelo ?? mailFrom) !== undefined;
  if (removed.includes('smtp')) return isNamed ? refuse('EINVAL', 'this option needs --smtp') : null;
  if (!isNamed && removed.length === 0) return undefined;

  const password = file === undefined ? undefined : await readPassword(context, file, '--smtp-password-file', 'once');
  return {
    server: smtp === undefined ? undefined : parseSmtpServer(smtp, smtpSecurity),
    security: smtpSecurity ?? (/^\s*smtps:/i.test(smtp ?? '') ? 'tls' : undefined),
    password: removed.includes('smtpPasswordFile') ? null : password,
    helo: removed.includes('smtpHelo') ? null : smtpHelo,
    from: removed.includes('mailFrom') ? null : mailFrom,
  };
}
