/**
 * `ostraka s3` and `ostraka console`: turn the two servers of a pool on and off, and give access to the console and its
 * metrics.
 */
import { resolve } from 'node:path';
import { refuseOpenPool, refuseWaitingMount } from '../../../admin/client/pool-status.js';
import type { ControlRequest, AnswerOf } from '../../../admin/operations.js';
import { systemRandom } from '../../../base/async/clock.js';
import { asOperatingError, refuse } from '../../../base/errors.js';
import { parseCount } from '../../../base/values/number.js';
import { nodeNotRunning } from '../../../pool/config/cluster-settings.js';
import { consoleListen, type ConsoleSettings } from '../../../pool/config/console-settings.js';
import { storeS3Settings, readDefinition, storeConsoleSettings } from '../../../pool/config/pool-definition.js';
import {
  checkCertificate,
  s3Listen,
  DEFAULT_REGION,
  isExposed,
  parseDomain,
  parseRegion,
  type S3Settings,
  parseListen,
  type Listening,
  WORKERS_MAX,
} from '../../../pool/config/s3-settings.js';
import { LINK_SECONDS } from '../../../frontend/console/api/limits.js';
import { digestOf, newSecret } from '../../../frontend/console/api/secrets.js';
import { LIMIT_NAMES, limitMax, resolveLimits, type LimitName } from '../../../frontend/s3/api/load.js';
import { parseNetwork } from '../../../frontend/s3/policy/scalars.js';
import {
  s3Report,
  type S3Report,
  type ConsoleReport,
  consoleReport,
} from '../../../admin/monitoring/api/server-report.js';
import { readPassword } from '../../keys/read-secret.js';
import { audited } from '../../shared/audited.js';
import { noun, command, remoteCommand, type Session } from '../../shared/command.js';
import { repeated, POOL, type Given, invalid } from '../../shared/parameters.js';
import { present } from '../../shared/values.js';
import { askDaemon } from '../../shared/with-pool.js';

const spelled = (name: string): string => name.replaceAll('_', '-');
const defaults = resolveLimits();

export const TLS = {
  '--cert <FILE>': 'serve HTTPS with this certificate chain, in PEM; it is reloaded when it changes',
  '--key <FILE>': "the certificate's private key, in PEM",
} as const;
const PROXIES = {
  '--trusted-proxy <CIDR>': repeated('believe X-Forwarded-For and X-Forwarded-Proto from these addresses'),
} as const;

export const s3 = noun('s3', 'turn the S3 API of a pool on or off', {
  help: `
Example:
  ostraka s3 enable photos
  ostraka key create photos backup`,
}).of([
  command('enable', "serve a pool's buckets over the S3 API, now and at every later start", {
    takes: {
      ...POOL,
      '--listen <ADDRESS:PORT>': { about: 'where to listen', default: s3Listen() },
      ...TLS,
      '--domain <NAME>': 'also accept requests to the host BUCKET.NAME',
      '--region <NAME>': { about: 'the region', default: DEFAULT_REGION },
      '--signature-v2': 'also accept the obsolete Signature Version 2',
      '--compat <SERVER>': 'use the defaults of "minio", until a later call gives "none"',
      '--block-public-access': 'refuse and ignore public ACLs and bucket policies in all buckets',
      '--limit <NAME=COUNT>': repeated('change a limit on connections, requests or their rate'),
      '--workers <COUNT>': 'the processes that serve requests; by default one for every two processors, and at most 8',
      ...PROXIES,
    },
    help: `
The pool's daemon serves S3 at once, and at every later "ostraka mount" or
"ostraka serve". Each call replaces all earlier options. With port 0 the daemon
picks a free port at each start, and "ostraka status" shows it.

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
  }).action(async ({ context, output, pool }, given) => {
    const { domain, region, signatureV2 = false, compat, blockPublicAccess, limit, trustedProxy, workers } = given;
    const listening = listeningOf(given);
    const address = domain === undefined ? listening : { ...listening, domain: parseDomain(domain) };
    const settings: S3Settings = { ...address, region: parseRegion(region), signatureV2 };
    const isLikeMinio = compat === undefined ? await hasCompat(context) : parseCompat(compat);
    if (isLikeMinio) settings.compat = 'minio';
    if (blockPublicAccess) settings.blockPublicAccess = true;
    if (limit) settings.limits = parseLimits(limit);
    if (trustedProxy) settings.trustedProxies = trustedProxy.map(parseProxy);
    if (workers !== undefined) settings.workers = parseWorkers(workers);

    await checkCertificate(settings);
    const report = await configureS3(context, settings);
    reportEnabled(context, settings, report, 'read the data and replay requests');
    if (typeof report?.endpoint === 'string') {
      output.line(`Pool "${pool}" serves S3 at ${report.endpoint}`);
    } else {
      output.paragraph(`S3 is enabled for pool "${pool}". It starts with "ostraka mount" or "ostraka serve ${pool}".`);
    }
  }),
  command('disable', 'stop serving S3; buckets, keys and files are kept', { takes: POOL }).action(
    async ({ context, output, pool }) => {
      await configureS3(context, undefined);
      output.line(`S3 is disabled for pool "${pool}".`);
      output.result({ pool, enabled: false });
    },
  ),
]);

export const webConsole = noun('console', "serve a pool's web console, metrics and health check", {
  examples: ['enable photos', 'login photos'],
}).of([
  command('enable', 'serve the console, now and at every later start', {
    takes: {
      ...POOL,
      '--listen <ADDRESS:PORT>': { about: 'where to listen', default: consoleListen() },
      ...TLS,
      '--domain <NAME>': repeated('accept this host name besides addresses and localhost'),
      ...PROXIES,
    },
    help: `
The pool's daemon serves the console, /metrics and /healthz at once, and at
every later "ostraka mount" or "ostraka serve". Each call replaces all earlier
options. A change of them ends all sessions.`,
    examples: ['photos', 'photos --listen :443 --cert nas.crt --key nas.key'],
  }).action(async ({ context, folders, output, pool }, { domain, trustedProxy, ...given }) => {
    const definition = await readDefinition(folders, pool);
    const metricsTokenSha256 = definition.console?.metricsTokenSha256;
    const settings: ConsoleSettings = listeningOf(given);
    if (domain) settings.domains = domain.map(parseDomain);
    if (trustedProxy) settings.trustedProxies = trustedProxy.map(parseProxy);
    if (metricsTokenSha256 !== undefined) settings.metricsTokenSha256 = metricsTokenSha256;

    await checkCertificate(settings);
    const report = await configureConsole(context, settings);
    reportEnabled(context, settings, report, 'read files and keys, and take over a session');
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
  }),
  command('disable', 'stop serving the console, and revoke the token for /metrics', { takes: POOL }).action(
    async ({ context, output, pool }) => {
      await configureConsole(context, undefined);
      output.line(`The console is disabled for pool "${pool}".`);
      output.result({ pool, enabled: false });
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
      '--user <NAME>': { about: "the operator's name", default: 'admin' },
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
    await ask({ verb: 'console-password', operator });
    output.line(
      remove ? `Pool "${pool}" has no password for its console.` : `The operator signs in to the console as "${name}".`,
    );
  }),
  command('token', 'print a new bearer token for /metrics', {
    takes: POOL,
    help: `
Prometheus needs the token unless it connects over the loopback interface. A
new token replaces the previous one, and is shown only once.`,
    examples: ['photos > /etc/prometheus/ostraka.token'],
  }).action(async ({ context, folders, output, pool }) => {
    const { console: settings } = await readDefinition(folders, pool);
    if (settings === undefined) {
      refuse('EINVAL', `the console of pool "${pool}" is not enabled`, `Run "ostraka console enable ${pool}".`);
    }
    const token = newSecret(systemRandom);
    await configureConsole(context, { ...settings, metricsTokenSha256: digestOf(token) });
    output.line(token);
    output.result({ pool, token });
  }),
]);

/** @param risk what others can do to a server without TLS */
export function reportEnabled(
  { output, pool }: Session,
  settings: Listening,
  report: object | null,
  risk: string,
): void {
  const warnings = present(
    isExposed(settings) && `this is plain HTTP, so others on the network can ${risk}. Use --cert and --key for HTTPS.`,
  );
  output.warnings(warnings);
  output.result({ pool, enabled: true, ...report, warnings });
}

async function configureS3(session: Session, settings: S3Settings | undefined): Promise<S3Report | null> {
  const { folders, pool } = session;
  const store = (): Promise<void> => storeS3Settings(folders, pool, settings);
  // Only a running node passes the shared settings on to its cluster.
  const needsNode = settings !== undefined;
  const answer = await configure(session, { verb: 's3', settings }, store, needsNode);
  return answer ?? s3Report(settings);
}

async function configureConsole(
  session: Session,
  settings: ConsoleSettings | undefined,
): Promise<ConsoleReport | null> {
  const store = (): Promise<void> => storeConsoleSettings(session.folders, session.pool, settings);
  const answer = await configure(session, { verb: 'console', settings }, store);
  return answer ?? consoleReport(settings);
}

/** Sends a server's settings to the pool's daemon. If none runs, it calls `store` and returns undefined. */
export async function configure<R extends ControlRequest<'s3' | 'console' | 'website'>>(
  { context, folders, pool }: Session,
  request: R,
  store: () => Promise<void>,
  needsNode = false,
): Promise<AnswerOf<R['verb']> | undefined> {
  const answer = await askDaemon(context, pool, request);
  if (answer !== undefined) return answer;
  const { verb, settings } = request;
  const definition = await readDefinition(folders, pool);
  if (definition.cluster !== undefined && needsNode) throw nodeNotRunning(pool, definition.cluster);
  await refuseWaitingMount(definition);
  await refuseOpenPool(definition);
  await audited(context, pool, `${verb}-${settings === undefined ? 'disable' : 'enable'}`, { settings }, store);
  // A daemon reads the settings after it opens its socket. One that has started meanwhile either sees them or is found
  // here.
  return askDaemon(context, pool, request);
}

/** @throws OperatingError EINVAL */
export function listeningOf({ listen, cert, key }: Given<typeof TLS> & { readonly listen: string }): Listening {
  if ((cert === undefined) !== (key === undefined)) {
    refuse('EINVAL', '--cert and --key must be given together', 'If one file holds both, give it twice.');
  }
  const address = parseListen(listen);
  if (cert === undefined || key === undefined) return address;
  return { ...address, tls: { cert: resolve(cert), key: resolve(key) } };
}

/** Parses arguments of the form NAME=COUNT. @throws OperatingError EINVAL */
export function parseLimits(texts: readonly string[]): Partial<Record<LimitName, number>> {
  const limits: Partial<Record<LimitName, number>> = {};
  for (const text of texts) {
    const [, given = '', value = ''] = /^([^=]*)=(.*)$/.exec(text) ?? [];
    const name = LIMIT_NAMES.find((each) => spelled(each) === spelled(given.trim().toLowerCase()));
    if (name === undefined) {
      invalid('--limit', text, `Give NAME=COUNT, where NAME is one of ${LIMIT_NAMES.map(spelled).join(', ')}.`);
    }
    const count = parseCount(value) ?? 0;
    if (count < 1 || count > limitMax(name)) {
      invalid('--limit', text, `Give ${spelled(name)} a count from 1 to ${limitMax(name)}.`);
    }
    limits[name] = count;
  }
  return limits;
}

/** Unlike the other options it stays, because uploads with a public ACL would otherwise become public unasked. */
async function hasCompat({ context, folders, pool }: Session): Promise<boolean> {
  const { s3, cluster } = await readDefinition(folders, pool);
  if (cluster === undefined) return s3?.compat !== undefined;
  const status = await askDaemon(context, pool, { verb: 'status' }).catch((thrown: unknown) => {
    // This machine's definition may be older than the cluster's settings, so it cannot stand in for them.
    const { code, message } = asOperatingError(thrown);
    return refuse(code, message, 'Try again, or give --compat minio or --compat none.');
  });
  const current = status?.s3 ?? s3;
  return current?.compat !== undefined;
}

function parseCompat(text: string): boolean {
  const name = text.trim().toLowerCase();
  if (name !== 'minio' && name !== 'none') invalid('--compat', text, 'Give "minio" or "none".');
  return name === 'minio';
}

function parseWorkers(text: string): number {
  const count = parseCount(text) ?? 0;
  return count >= 1 && count <= WORKERS_MAX
    ? count
    : invalid('--workers', text, `Give a number from 1 to ${WORKERS_MAX}.`);
}

export function parseProxy(text: string): string {
  if (parseNetwork(text.trim()) !== undefined) return text.trim();
  return invalid('--trusted-proxy', text, 'Give an address or a network, such as 127.0.0.1, 10.0.0.0/8 or fd00::/8.');
}
