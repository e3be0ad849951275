/** Hands one mail to an SMTP server. It is loaded only if a receiver names such a server. */
import { isIPv6, Socket } from 'node:net';
import { hostname } from 'node:os';
import MailComposer from 'nodemailer/lib/mail-composer';
import SMTPConnection from 'nodemailer/lib/smtp-connection';
import { systemClock } from '../../../base/async/clock.js';
import { withoutOpenSslRecord } from '../../../base/crypto/authorities.js';
import { OperatingError } from '../../../base/errors.js';
import { ADDRESS_ATTEMPT_MS } from '../../../base/net/limits.js';
import { serverIdentityOptions, createTrustContext } from '../../../base/net/trust.js';
import { printable } from '../../../base/printable.js';
import { isHostName } from '../../../pool/config/s3-settings.js';
import { DELIVERY_TIMEOUT_MS } from './limits.js';
import type { SmtpServer } from './receivers.js';

/** How much of a mail server's refusal is kept. */
const SMTP_REASON_CHARACTERS_MAX = 400;

export interface Mail {
  readonly to: string;
  readonly subject: string;
  readonly date: Date;
  readonly text: string;
}

/** Installers give such names to a machine that has no domain. */
const PLACEHOLDER_NAME = /^localhost\d*\.|\.(localhost|localdomain\d*)$/;

/**
 * Returns the name with which this machine greets a mail server. RFC 5321, 4.1.4 asks for the machine's fully qualified
 * name, or else for the address from which it connects.
 */
export function greetingName(machine: string, localAddress: string): string {
  const name = machine.toLowerCase();
  if (name.includes('.') && isHostName(name) && !PLACEHOLDER_NAME.test(name)) return name;
  const address = localAddress.replace(/%.*/, '');
  return isIPv6(address) ? `[IPv6:${address}]` : `[${address}]`;
}

function sessionOn(socket: Socket, { host, port, security, helo }: SmtpServer): SMTPConnection {
  return new SMTPConnection({
    connection: socket,
    host,
    port,
    name: helo ?? greetingName(hostname(), socket.localAddress ?? ''),
    secure: security === 'tls',
    requireTLS: security === 'starttls',
    ignoreTLS: security === 'none',
    tls: security === 'none' ? undefined : { secureContext: createTrustContext(), ...serverIdentityOptions(host) },
  });
}

/** If a name has several addresses and all fail, Node's error has no message of its own. */
function reasonOf(error: Error): string {
  return error instanceof AggregateError ? (error.errors as Error[]).map(reasonOf).join(', ') : error.message;
}

/** Resolves when the server has accepted the mail. @throws OperatingError */
export async function sendBySmtp(server: SmtpServer, mail: Mail, signal: AbortSignal): Promise<void> {
  const { host, port, user, password } = server;
  // Most providers accept only the account's own address as the sender.
  const from = server.from ?? (user?.includes('@') === true ? user : mail.to);
  const headers = { 'Auto-Submitted': 'auto-generated' };
  const addresses = { from: { name: 'Ostraka', address: from }, to: { name: '', address: mail.to } };
  const message = await new MailComposer({ ...mail, ...addresses, headers }).compile().build();
  // nodemailer would ask the name server itself, and ignore /etc/hosts and nsswitch.conf.
  const socket = new Socket();
  let connection: SMTPConnection | undefined;
  let cleanUp = (): void => undefined;
  await new Promise<void>((resolve, reject) => {
    const fail = (reason: string): void => {
      const shown = password === undefined ? reason : reason.replaceAll(password, '…');
      const plain = withoutOpenSslRecord(shown).trim();
      reject(new OperatingError('EIO', printable(plain.slice(0, SMTP_REASON_CHARACTERS_MAX))));
    };
    const unlessFailed = (next: () => void) => (error?: Error | null) => (error ? fail(error.message) : next());
    const abort = (): void => fail('the delivery was interrupted');
    const cancel = systemClock.after(DELIVERY_TIMEOUT_MS, () => fail('the mail server did not answer in time'));
    cleanUp = () => {
      cancel();
      signal.removeEventListener('abort', abort);
    };
    if (signal.aborted) return abort();
    signal.addEventListener('abort', abort);
    const deliver = (session: SMTPConnection): void => {
      const send = (): void => session.send({ from, to: [mail.to] }, message, unlessFailed(resolve));
      const logIn = (): void => session.login({ user, pass: password }, unlessFailed(send));
      session.on('error', (error: Error) => fail(error.message));
      session.on('end', () => fail('the mail server closed the connection'));
      session.connect(unlessFailed(user === undefined ? send : logIn));
    };
    socket.on('error', (error) => fail(reasonOf(error)));
    socket.connect({ host, port, autoSelectFamilyAttemptTimeout: ADDRESS_ATTEMPT_MS }, () => {
      connection = sessionOn(socket, server);
      deliver(connection);
    });
  }).finally(() => {
    cleanUp();
    if (connection === undefined) socket.destroy();
    else connection.close();
  });
}
