/** Runs aiosmtpd, the SMTP server of Debian's Python, on the loopback interface. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import type { Teardown } from '../../../support/pool.js';
import { run } from '../../../support/run.js';

const PYTHON = '/usr/bin/python3';
const PROGRAM = `
import asyncio, email, email.policy, json, ssl, sys
from aiosmtpd.smtp import SMTP, AuthResult
how = json.loads(sys.argv[1])
class Handler:
    async def handle_RCPT(self, server, session, envelope, address, options):
        if address.startswith('nobody@'): return '550 5.1.1 no such user'
        envelope.rcpt_tos.append(address)
        return '250 OK'
    async def handle_DATA(self, server, session, envelope):
        mail = email.message_from_bytes(envelope.content, policy=email.policy.default)
        print(json.dumps({'helo': session.host_name, 'from': envelope.mail_from, 'to': envelope.rcpt_tos, 'subject': mail['subject'], 'text': mail.get_content()}), flush=True)
        return '250 OK'
def check(server, session, envelope, mechanism, data):
    return AuthResult(success=[data.login.decode(), data.password.decode()] == how['account'], handled=False)
async def main():
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    if 'file' in how: tls.load_cert_chain(how['file'], how['keyFile'])
    starts = how.get('security') == 'starttls'
    serve = lambda: SMTP(Handler(), hostname='localhost', tls_context=tls if starts else None, require_starttls=starts,
                         authenticator=check, auth_required='account' in how, auth_require_tls=False)
    server = await asyncio.get_running_loop().create_server(serve, how['host'], how['port'], ssl=tls if how.get('security') == 'tls' else None)
    print(server.sockets[0].getsockname()[1], flush=True)
    await asyncio.to_thread(sys.stdin.read)
asyncio.run(main())
`;

export interface MailServer {
  readonly port: number;
  readonly mails: { helo: string; from: string; to: string[]; subject: string; text: string }[];
}

interface MailOptions {
  readonly host?: string;
  readonly port?: number;
  readonly security?: 'tls' | 'starttls';
  readonly file?: string;
  readonly keyFile?: string;
  readonly account?: readonly [user: string, password: string];
}

export async function lacksMailServer(): Promise<string | false> {
  const found = await run(PYTHON, ['-c', 'import aiosmtpd'], { mayFail: true }).catch(() => undefined);
  return found?.code !== 0 && 'there is no aiosmtpd: run "sh native/setup.sh test"';
}

/** The server ends with its standard input, and so with this process. */
export async function startMailServer(
  t: Teardown,
  { host = '127.0.0.1', port = 0, security, file, keyFile, account }: MailOptions = {},
): Promise<MailServer> {
  const child = spawn(PYTHON, ['-c', PROGRAM, JSON.stringify({ host, port, security, file, keyFile, account })], {
    stdio: ['pipe', 'pipe', 'ignore'],
  });
  t.teardown(() => void child.kill('SIGKILL'));
  const lines = createInterface({ input: child.stdout });
  const [boundPort] = (await once(lines, 'line')) as string[];
  const server: MailServer = { port: Number(boundPort), mails: [] };
  lines.on('line', (line) => server.mails.push(JSON.parse(line) as MailServer['mails'][number]));
  return server;
}
