/** `ostraka console`: turns the web console of a pool on and off, and gives access to it and to its metrics. */
import type { Command } from 'commander';
import type { LoginReport } from '../../admin/api/host.js';
import { reachDaemon } from '../../admin/socket/control-client.js';
import { systemRandom } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import { DEFAULT_CONSOLE_LISTEN, type ConsoleSettings } from '../../config/console-settings.js';
import { readDefinition, storeConsoleSettings } from '../../config/pool-definition.js';
import { checkCertificate, isExposed, parseDomain } from '../../config/s3-settings.js';
import { LINK_SECONDS } from '../../frontend/console/api/limits.js';
import { digestOf, newSecret } from '../../frontend/console/api/secrets.js';
import { type ConsoleReport, consoleReport } from '../../monitoring/api/server-report.js';
import { parseProxy } from '../s3/limits.js';
import { configureServer, listeningOf, type ListenArguments } from '../s3/server-settings.js';
import type { Context } from '../shared/context.js';
import { append } from '../shared/pool-arguments.js';

interface EnableArguments extends ListenArguments {
  readonly domain?: readonly string[];
  readonly trustedProxy?: readonly string[];
}

const ENABLE_HELP = `
The pool's daemon serves the console, /metrics and /healthz at once, and at
every later "ostraka mount" or "ostraka serve". Each call replaces all earlier
options. A change of them ends all sessions.

Example:
  ostraka console enable photos
  ostraka console enable photos --listen :443 --cert nas.crt --key nas.key
`;

const LOGIN_HELP = `
The link works once, within ${LINK_SECONDS / 60} minutes. Its session can read and change every
file, and manage disks and users. S3 users sign in with their keys instead.

Example:
  ostraka console login photos
`;

const TOKEN_HELP = `
Prometheus needs the token unless it connects over the loopback interface. A
new token replaces the previous one, and is shown only once.

Example:
  ostraka console token photos > /etc/prometheus/ostraka.token
`;

export function addConsole(program: Command, context: Context): void {
  const group = program.command('console').description("serve a pool's web console, metrics and health check");
  group.addHelpText('after', '\nExample:\n  ostraka console enable photos\n  ostraka console login photos\n');
  const verb = (name: string, description: string, help: string): Command =>
    group.command(name).description(description).argument('<NAME>', 'the pool').option('--json', 'print JSON').addHelpText('after', help);
  verb('enable', 'serve the console, now and at every later start', ENABLE_HELP)
    .option('--listen <ADDRESS:PORT>', 'where to listen', DEFAULT_CONSOLE_LISTEN)
    .option('--cert <FILE>', 'serve HTTPS with this certificate chain, in PEM; it is reloaded when it changes')
    .option('--key <FILE>', "the certificate's private key, in PEM")
    .option('--domain <NAME>', 'accept this host name besides addresses and localhost; may be repeated', append)
    .option('--trusted-proxy <CIDR>', 'believe X-Forwarded-For and X-Forwarded-Proto from these addresses; may be repeated', append)
    .action((name: string, options: EnableArguments) => enable(context, name, options));
  verb('disable', 'stop serving the console, and revoke the token for /metrics', '\nExample:\n  ostraka console disable photos\n').action(
    async (name: string) => {
      await configure(context, name, undefined);
      context.output.line(`The console is disabled for pool "${name}".`);
      context.output.result({ pool: name, enabled: false });
    },
  );
  verb('login', 'print a link that signs you in as the operator', LOGIN_HELP).action((name: string) => login(context, name));
  verb('token', 'print a new bearer token for /metrics', TOKEN_HELP).action((name: string) => createToken(context, name));
}

async function configure(context: Context, name: string, settings: ConsoleSettings | undefined): Promise<ConsoleReport | null> {
  const store = (): Promise<void> => storeConsoleSettings(context.folders, name, settings);
  return ((await configureServer(context, name, { verb: 'console', settings }, store)) as ConsoleReport | null) ?? consoleReport(settings);
}

async function enable(context: Context, name: string, options: EnableArguments): Promise<void> {
  const { folders, output } = context;
  const { domain, trustedProxy } = options;
  const metricsTokenSha256 = (await readDefinition(folders, name)).console?.metricsTokenSha256;
  const settings: ConsoleSettings = {
    ...listeningOf(options),
    ...(domain !== undefined && { domains: domain.map(parseDomain) }),
    ...(trustedProxy !== undefined && { trustedProxies: trustedProxy.map(parseProxy) }),
    ...(metricsTokenSha256 !== undefined && { metricsTokenSha256 }),
  };
  await checkCertificate(settings);
  const report = await configure(context, name, settings);
  const warnings = isExposed(settings)
    ? ['this is plain HTTP, so others on the network can read files and keys, and take over a session. Use --cert and --key for HTTPS.']
    : [];
  for (const warning of warnings) output.warning(warning);
  if (typeof report?.url === 'string') {
    output.line(`Pool "${name}" serves its console at ${report.url}`);
    output.line(`Sign in with the link from "ostraka console login ${name}".`);
  } else output.paragraph(`The console is enabled for pool "${name}". It starts with "ostraka mount" or "ostraka serve ${name}".`);
  output.result({ pool: name, enabled: true, ...report, warnings });
}

async function login({ folders, output }: Context, name: string): Promise<void> {
  const client = await reachDaemon(folders, await readDefinition(folders, name));
  if (client === undefined)
    throw new OperatingError('ENOTCONN', `pool "${name}" is not running`, { hint: `Run "ostraka mount" or "ostraka serve ${name}".` });
  try {
    const report = (await client.request({ verb: 'console-login' })) as LoginReport;
    output.line(report.url);
    output.result({ pool: name, ...report });
  } finally {
    client.close();
  }
}

async function createToken(context: Context, name: string): Promise<void> {
  const { folders, output } = context;
  const settings = (await readDefinition(folders, name)).console;
  if (settings === undefined)
    throw new OperatingError('EINVAL', `the console of pool "${name}" is not enabled`, { hint: `Run "ostraka console enable ${name}".` });
  const token = newSecret(systemRandom);
  await configure(context, name, { ...settings, metricsTokenSha256: digestOf(token) });
  output.line(token);
  output.result({ pool: name, token });
}
