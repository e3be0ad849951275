/**
 * `ostraka s3` and `ostraka console`: turn the two servers of a pool on and off, and give access to the console and its
 * metrics.
 */
import { systemRandom } from '../../../base/async/clock.js';
import { refuse } from '../../../base/errors.js';
import { consoleListen, type ConsoleSettings, DEFAULT_CONSOLE_LISTEN } from '../../../pool/config/console-settings.js';
import {
  s3Listen,
  DEFAULT_REGION,
  type S3Settings,
  parseListen,
  DEFAULT_LISTEN,
} from '../../../pool/config/s3-settings.js';
import { LINK_SECONDS } from '../../../frontend/console/api/limits.js';
import { digestSecret, newSecret } from '../../../frontend/console/api/secrets.js';
import { LIMIT_NAMES, resolveLimits } from '../../../frontend/s3/api/load.js';
import {
  s3Report,
  type S3Report,
  type ConsoleReport,
  consoleReport,
} from '../../../admin/monitoring/api/server-report.js';
import type { PoolDefinition } from '../../../pool/config/pool-definition.js';
import { readPassword } from '../../keys/read-secret.js';
import { noun, command, remoteCommand, type CommandSession } from '../../shared/command.js';
import { POOL } from '../../shared/parameters.js';
import { UNSET } from '../../shared/single-changes.js';
import { askDaemon } from '../../shared/with-pool.js';
import { changeServer, configure, disableServer, exclusively, type ServerKind } from './change-server.js';
import {
  CONSOLE_OPTIONS,
  consoleChange,
  S3_OPTIONS,
  s3Change,
  spelled,
  CONSOLE_REMOVALS,
  S3_REMOVALS,
  withRemovals,
} from './server-options.js';

const defaults = resolveLimits();

const S3: ServerKind<S3Settings, S3Report> = {
  verb: 's3',
  name: 'S3',
  risk: 'read the data and replay requests',
  defaults: () => ({ ...parseListen(s3Listen()), region: DEFAULT_REGION, signatureV2: false }),
  read: readS3Settings,
  apply: async (session, settings) => (await configure(session, { verb: 's3', settings })) ?? s3Report(settings),
  warnings: ({ unconfirmed = [] }) =>
    unconfirmed.map(({ node, reason }) => `node "${node}" may not obey the new options yet: ${reason}`),
};

const CONSOLE: ServerKind<ConsoleSettings, ConsoleReport> = {
  verb: 'console',
  name: 'the console',
  risk: 'read files and keys, and take over a session',
  defaults: () => parseListen(consoleListen()),
  // The certificate of `ostraka server` is for both of its ports.
  read: ({ console, server, s3 }) => console ?? { ...CONSOLE.defaults(), tls: server && s3?.tls },
  apply: async (session, settings) =>
    (await configure(session, { verb: 'console', settings })) ?? consoleReport(settings),
};

export const s3 = noun('s3', 'turn the S3 API of a pool on or off', {
  help: `
Example:
  ostraka s3 enable photos
  ostraka key create photos backup`,
}).of([
  command('enable', "serve a pool's buckets over the S3 API, now and at every later start", {
    takes: { ...POOL, ...S3_OPTIONS },
    help: `
The pool's daemon serves S3 at once, and at every later "ostraka mount" or
"ostraka serve". The default address is ${DEFAULT_LISTEN}. With port 0 the daemon
picks a free port at each start and change, and "ostraka status" shows it.

"ostraka s3 set" changes single options. A further "enable" replaces them, and
lists those that it drops. It keeps the address, HTTPS, --block-public-access,
--compat, the proxies and lowered limits, unless you name them.

--compat minio accepts any region and Signature Version 2, allows web pages of
any origin unless a bucket has CORS rules, drops the leading slashes of keys,
ignores new ACLs, and lets every user call AssumeRole for its own rights.

The limits and their defaults are below. "requests" are those in flight. "rate"
and "failures" are counted each second. A limit for an address, for a key or for
anonymous requests keeps its proportion to the total unless you give it.

${LIMIT_NAMES.map((name) => `  ${spelled(name).padEnd(22)}${defaults[name]}`).join('\n')}`,
    examples: [
      'photos',
      'photos --listen 0.0.0.0:443 --cert s3.crt --key s3.key',
      'photos --limit key-rate=500 --trusted-proxy 127.0.0.1',
    ],
  }).action(async (session, given) => {
    const report = await changeServer(session, S3, 'enable', s3Change(given));
    printS3(session, report);
  }),
  command('set', 'change some options of the S3 server, and keep the others', {
    takes: { ...POOL, ...S3_OPTIONS, ...UNSET },
    help: `
"ostraka s3 enable --help" describes --compat and the limits. Each limit is a
setting of its own. The values of --trusted-proxy replace the earlier list.`,
    examples: [
      'photos --compat minio',
      'photos --cert s3.crt --key s3.key',
      'photos --unset domain --limit key-rate=default',
    ],
  }).action(async (session, given) => {
    const report = await changeServer(session, S3, 'set', s3Change(withRemovals(given, S3_REMOVALS)));
    printS3(session, report);
  }),
  command('disable', 'stop serving S3; buckets, keys and files are kept', { takes: POOL }).action(
    async ({ context, output, pool }) => {
      await disableServer(context, S3);
      output.line(`S3 is disabled for pool "${pool}".`);
    },
  ),
]);

export const webConsole = noun('console', "serve a pool's web console, metrics and health check", {
  examples: ['enable photos', 'login photos'],
}).of([
  command('enable', 'serve the console, now and at every later start', {
    takes: { ...POOL, ...CONSOLE_OPTIONS },
    help: `
The pool's daemon serves the console, /metrics and /healthz at once, and at
every later "ostraka mount" or "ostraka serve". The default address is
${DEFAULT_CONSOLE_LISTEN}.

"ostraka console set" changes single options. A further "enable" replaces the
host names, and lists those that it drops. It keeps the address, HTTPS and the
proxies, unless you name them.`,
    examples: ['photos', 'photos --listen :443 --cert nas.crt --key nas.key'],
  }).action(async (session, given) => {
    const report = await changeServer(session, CONSOLE, 'enable', consoleChange(given));
    printConsole(session, report);
  }),
  command('set', 'change some options of the console, and keep the others', {
    takes: { ...POOL, ...CONSOLE_OPTIONS, ...UNSET },
    help: `
The values of --domain, and those of --trusted-proxy, replace the earlier list.
A change of the address, or between HTTP and HTTPS, ends all sessions.`,
    examples: ['photos --domain nas.example.com', 'photos --unset trusted-proxy'],
  }).action(async (session, given) => {
    const report = await changeServer(session, CONSOLE, 'set', consoleChange(withRemovals(given, CONSOLE_REMOVALS)));
    printConsole(session, report);
  }),
  command('disable', 'stop serving the console, and revoke the token for /metrics', { takes: POOL }).action(
    async ({ context, output, pool }) => {
      await disableServer(context, CONSOLE);
      output.line(`The console is disabled for pool "${pool}".`);
    },
  ),
  remoteCommand('login', 'print a link that signs you in as the operator', {
    takes: POOL,
    help: `
The link works once, within ${LINK_SECONDS / 60} minutes. Its session can read and change every
file, and manage disks and users. S3 users sign in with their keys instead.`,
  }).action(async ({ context, output, pool }) => {
    const report = await askDaemon(context, pool, { verb: 'console-login' });
    if (report === undefined) {
      refuse('ENOTCONN', `pool "${pool}" is not running`, `Run "ostraka mount" or "ostraka serve ${pool}".`);
    }
    output.line(report.url);
    output.result({ pool, ...report });
  }),
  remoteCommand('password', 'let the operator sign in with a name and a password', {
    takes: {
      ...POOL,
      '--user <NAME>': "the operator's name; by default the present one, or admin",
      '--password-file <FILE>': 'read the password from this file instead of asking; - means standard input',
      '--remove': { about: 'remove the name and the password', conflicts: ['passwordFile'] },
    },
    help: `
A pool has one such account, and each call replaces it. That ends the sessions
which began with the old password.`,
  }).action(async ({ context, output, pool, ask }, { user: name, passwordFile, remove }) => {
    const operator = remove
      ? undefined
      : { name, password: await readPassword(context, passwordFile, '--password-file', 'twice') };
    const stored = await ask({ verb: 'console-password', operator });
    output.line(
      remove
        ? `Pool "${pool}" has no password for its console.`
        : `The operator signs in to the console as "${stored.name ?? ''}".`,
    );
  }),
  command('token', 'print a new bearer token for /metrics', {
    takes: POOL,
    help: `
From then on every request for /metrics needs it, also one from this machine. A
new token replaces the previous one, and is shown only once.`,
    examples: ['photos > /etc/prometheus/ostraka.token'],
  }).action(async ({ context, output, pool }) => {
    const token = newSecret(systemRandom);
    await exclusively(context, ({ console: settings }) => {
      if (settings === undefined) {
        refuse('EINVAL', `the console of pool "${pool}" is not enabled`, `Run "ostraka console enable ${pool}".`);
      }
      return CONSOLE.apply(context, { ...settings, metricsTokenSha256: digestSecret(token) });
    });
    output.line(token);
    output.result({ pool, token });
  }),
]);

/**
 * Returns the pool's S3 settings. This machine's definition may be older than the settings that a cluster shares, so
 * those come from etcd.
 */
async function readS3Settings({ s3: own = S3.defaults(), cluster }: PoolDefinition): Promise<S3Settings> {
  if (cluster === undefined) return own;
  const { connectEtcd } = await import('../../../cluster/etcd/connect.js');
  const { readRegistry } = await import('../../../cluster/registry/registry.js');
  const { withSharedSettings } = await import('../../../cluster/node/partition/shared-settings.js');
  const kv = await connectEtcd(cluster.etcd, cluster.name);
  const registry = await readRegistry(kv).finally(() => kv.close());
  return withSharedSettings(own, registry);
}

function printS3({ output, pool }: CommandSession, report: S3Report | null): void {
  if (typeof report?.endpoint === 'string') {
    output.line(`Pool "${pool}" serves S3 at ${report.endpoint}`);
  } else {
    output.paragraph(`S3 is enabled for pool "${pool}". It starts with "ostraka mount" or "ostraka serve ${pool}".`);
  }
}

function printConsole({ output, pool }: CommandSession, report: ConsoleReport | null): void {
  if (typeof report?.url === 'string') {
    output.line(`Pool "${pool}" serves its console at ${report.url}`);
    output.line(
      `Sign in with the link from "ostraka console login ${pool}", or run "ostraka console password ${pool}".`,
    );
  } else {
    output.paragraph(
      `The console is enabled for pool "${pool}". It starts with "ostraka mount" or "ostraka serve ${pool}".`,
    );
  }
}
