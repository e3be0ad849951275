/** Hands one mail to an SMTP server. It is loaded only if a receiver names such a server. */
import MailComposer from 'nodemailer/lib/mail-composer';
import SMTPConnection from 'nodemailer/lib/smtp-connection';
import { systemClock } from '../../../base/async/clock.js';
import { OperatingError } from '../../../base/errors.js';
import { identityOf, trustOf } from '../../../base/net/trust.js';
import { printable } from '../../../base/printable.js';
import { DELIVERY_TIMEOUT_MS, SMTP_REASON_CHARACTERS_MAX } from './limits.js';
import type { SmtpServer } from './receivers.js';

export interface Mail {
  readonly to: string;
  readonly subject: string;
  readonly date: Date;
  readonly text: string;
}

/** Resolves when the server has accepted the mail. @throws OperatingError */
export async function sendBySmtp(server: SmtpServer, mail: Mail, signal: AbortSignal): Promise<void> {
  const { host, port, security, user, password } = server;
  // Most providers accept only the account's own address as the sender.
  const from = server.from ?? (user?.includes('@') === true ? user : mail.to);
  const headers = { 'Auto-Submitted': 'auto-generated' };
  const addresses = { from: { name: 'Ostraka', address: from }, to: { name: '', address: mail.to } };
  const message = await new MailComposer({ ...mail, ...addresses, headers }).compile().build();
  const connection = new SMTPConnection({
    host,
    port,
    secure: security === 'tls',
    requireTLS: security === 'starttls',
    ignoreTLS: security === 'none',
    tls: security === 'none' ? undefined : { secureContext: trustOf(), ...identityOf(host) },
  });
  let cleanUp = (): void => undefined;
  await new Promise<void>((resolve, reject) => {
    const fail = (reason: string): void => {
      const shown = password === undefined ? reason : reason.replaceAll(password, '…');
      reject(new OperatingError('EIO', printable(shown.trim().slice(0, SMTP_REASON_CHARACTERS_MAX))));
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
    const send = (): void => connection.send({ from, to: [mail.to] }, message, unlessFailed(resolve));
    connection
      .on('error', (error: Error) => fail(error.message))
      .on('end', () => fail('the mail server closed the connection'));
    connection.connect(
      unlessFailed(user === undefined ? send : () => connection.login({ user, pass: password }, unlessFailed(send))),
    );
  }).finally(() => {
    cleanUp();
    connection.close();
  });
}
