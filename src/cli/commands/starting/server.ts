/**
 * `ostraka server`: creates or opens a pool, and serves S3 and the console in the foreground. It may be the first
 * process of a container.
 */
import { resolve } from 'node:path';
import { checkOperator } from '../../../admin/access/operator-account.js';
import { ROOT_USER } from '../../../admin/accounts/root.js';
import { refuseMountedPool, requestStatus } from '../../../admin/client/pool-status.js';
import type { Client } from '../../../admin/operations.js';
import { systemClock } from '../../../base/async/clock.js';
import { within } from '../../../base/async/waiting.js';
import { asOperatingError, ignoreFailure, isErrno, OperatingError, refuse } from '../../../base/errors.js';
import { parseCode } from '../../../base/values/code.js';
import { consoleListen } from '../../../pool/config/console-settings.js';
import { changeDefinition, checkPoolName, definedPools, readDefinition } from '../../../pool/config/pool-definition.js';
import { checkCertificate, isExposed, parseListen, s3Listen } from '../../../pool/config/s3-settings.js';
import { withServerOptions, type ServerOptions } from '../../../pool/config/server-settings.js';
import { foldersOfPool } from '../../../pool/config/state-on-disks.js';
import { checkBucketName } from '../../../engine/objects/bucket-store.js';
import { launchDaemon, SERVE, type Launched } from '../../../pool/process/launch.js';
import { readPassword } from '../../keys/read-secret.js';
import { unlockPool } from '../../keys/unlock-pool.js';
import { command, type Session } from '../../shared/command.js';
import { repeated } from '../../shared/parameters.js';
import { askDaemon, warnOfStart, withDaemon } from '../../shared/with-pool.js';
import { checkMount, waitInForeground } from '../mounting/mount.js';
import { listeningOf, S3_OPTIONS } from '../s3/server-options.js';
import { expandDirectories, serverPool } from './server-pool.js';

const PREFIXES = ['OSTRAKA', 'MINIO'];
/** A container's health check is ended after a few seconds more. */
const HEALTH_MS = 8000;

interface Root {
  readonly user: string;
  readonly password: string;
}

async function variable(session: Session, name: string): Promise<string | undefined> {
  const value = process.env[name];
  const file = process.env[`${name}_FILE`];
  if (!file) return value || undefined;
  if (value) refuse('EINVAL', `both ${name} and ${name}_FILE are set`, 'Set one of them.');
  return readPassword(session, file, `${name}_FILE`, 'once');
}

/** Also removes the variables, so that neither the daemon nor a program that it runs gets them. */
async function takeRoot(session: Session): Promise<Root> {
  const user = (await variable(session, 'OSTRAKA_ROOT_USER')) ?? (await variable(session, 'MINIO_ROOT_USER'));
  const password =
    (await variable(session, 'OSTRAKA_ROOT_PASSWORD')) ?? (await variable(session, 'MINIO_ROOT_PASSWORD'));
  for (const prefix of PREFIXES) Reflect.deleteProperty(process.env, `${prefix}_ROOT_PASSWORD`);
  if (user === undefined || password === undefined) {
    refuse(
      'EINVAL',
      'the server has no default credentials',
      'Set OSTRAKA_ROOT_USER and OSTRAKA_ROOT_PASSWORD, or their _FILE forms.',
    );
  }
  checkOperator(user, password);
  return { user, password };
}

/** A hint of the daemon, which is only text, names other commands for what this one sets with its own options. */
function withOwnOptions(hint: string | undefined): string | undefined {
  return hint?.replace(/--listen of "ostraka (s3|console) .*"/, '--listen or --console');
}

async function ensureBucket(client: Client, name: string): Promise<void> {
  try {
    await client.request({ verb: 'bucket-show', name });
  } catch (thrown) {
    if (!isErrno(thrown, 'ENOENT')) throw thrown;
    await client.request({ verb: 'bucket-create', name, owner: ROOT_USER });
  }
}

async function startServing(
  { output }: Session,
  client: Client,
  root: Root,
  options: ServerOptions,
  buckets: readonly string[],
) {
  const started = await client.request({ verb: 'server-start', ...root, options }).catch((thrown: unknown) => {
    const { code, message, path, hint } = asOperatingError(thrown);
    throw new OperatingError(code, message, { path, hint: withOwnOptions(hint) });
  });
  const warnings = [...started.warnings];
  for (const name of buckets) {
    await ensureBucket(client, name).catch((thrown: unknown) =>
      warnings.push(`the bucket "${name}" was not created: ${asOperatingError(thrown).message}`),
    );
  }

  const { pool, s3, console, mountpoint, health } = await requestStatus(client);
  const isS3Exposed = s3?.endpoint?.startsWith('http:') === true && isExposed(options.listen);
  const isConsoleExposed = console?.url?.startsWith('http:') === true && isExposed(options.console);
  if (isS3Exposed || isConsoleExposed) {
    warnings.push(
      'this is plain HTTP, so others on the network can read the data and the password. Use --cert and --key for HTTPS.',
    );
  }
  output.warnings(warnings);
  const mounted = mountpoint === null ? '' : ` It is mounted at ${mountpoint}.`;
  output.line(`Pool "${pool}" is ${health}.${mounted}`);
  output.line(`S3:      ${s3?.endpoint ?? ''}`);
  output.line(`Console: ${console?.url ?? ''}`);
  output.line(`The console and "ostraka doctor ${pool}" show what could still lose your files.`);
  if (output.wantsJson) {
    output.jsonLine({ pool, endpoint: s3?.endpoint, console: console?.url, mountpoint, health, warnings });
  }
}

export const server = command('server', 'create or open a pool in these directories, and serve S3 and the console', {
  takes: {
    '<DIR...>': 'one directory on each disk; /data{1...4} stands for four',
    '--listen <ADDRESS:PORT>': 'where to serve S3 (default: $OSTRAKA_LISTEN, or 127.0.0.1:9000)',
    '--console <ADDRESS:PORT>': 'where to serve the console (default: $OSTRAKA_CONSOLE, or 127.0.0.1:9001)',
    '--address <ADDRESS:PORT>': { about: "MinIO's name for --listen", conflicts: ['listen'] },
    '--console-address <ADDRESS:PORT>': { about: "MinIO's name for --console", conflicts: ['console'] },
    '--cert <FILE>': S3_OPTIONS['--cert <FILE>'],
    '--key <FILE>': S3_OPTIONS['--key <FILE>'],
    '--plain-http': { about: 'forget the certificate of an earlier start', conflicts: ['cert'] },
    '--bucket <NAME>': repeated('create this bucket unless it exists'),
    '--mount <DIR>': 'also mount the pool here',
    '--name <NAME>': 'the name of a new pool (default: main)',
    '--code <K+M>': { about: 'the erasure code of a new pool, as for "ostraka init"', parse: parseCode },
    '--witness <DIR>': repeated('a small directory on a further device, which holds a copy of the index'),
  },
  help: `
OSTRAKA_ROOT_USER and OSTRAKA_ROOT_PASSWORD are the access key and the secret of
an S3 administrator, and sign in to the console as operator. Each may name a
file instead, with the suffix _FILE, or begin with MINIO_.

The server stays in the foreground, logs to standard output, scrubs every 30
days, and stops on SIGTERM or Ctrl-C. Everything that must last is in the
directories. If any of them holds a pool, an empty one is a missing disk.

Example:
  export OSTRAKA_ROOT_USER=admin OSTRAKA_ROOT_PASSWORD_FILE=/etc/s3.password
  ostraka server /mnt/{a,b,c} --listen :9000 --bucket backups`,
}).action(async (session, given) => {
  const stopping = new AbortController();
  // The first process of a container gets no signal for which it has no handler.
  for (const name of ['SIGTERM', 'SIGINT', 'SIGHUP']) process.on(name, () => stopping.abort());
  const root = await takeRoot(session);
  const buckets = given.bucket ?? [];
  const { tls, ...listen } = listeningOf({ ...given, listen: given.listen ?? given.address ?? s3Listen() });
  const options = {
    listen,
    console: parseListen(given.console ?? given.consoleAddress ?? consoleListen()),
    tls: given.plainHttp ? null : tls,
  };
  await checkCertificate({ ...listen, tls });
  for (const name of buckets) checkBucketName(name);
  if (given.name !== undefined) checkPoolName(given.name);

  const directories = expandDirectories(given.dir);
  const witness = expandDirectories(given.witness ?? []);
  const definition = await serverPool(session, { ...given, directories, witness });
  const { name: pool } = definition;
  const folders = await foldersOfPool(session.folders, pool);
  const context = { ...session, folders };
  await refuseMountedPool(folders, definition, { staysOpen: true });
  const daemon =
    given.mount === undefined
      ? {
          folders,
          pool,
          mountpoint: undefined,
          work: SERVE,
          mountOptions: '',
          keys: await unlockPool(context, definition),
        }
      : await checkMount(context, pool, resolve(given.mount), []);
  // The daemon starts the servers that its definition has, and the old addresses may be taken by now.
  if (definition.s3 !== undefined) {
    await changeDefinition(folders, pool, (now) => ({ ...now, ...withServerOptions(now, options) }));
  }

  const progress = (text: string): void => session.output.remark(text);
  let launched: Launched | undefined;
  try {
    stopping.signal.throwIfAborted();
    launched = await launchDaemon({
      ...daemon,
      foreground: true,
      logsToOutput: true,
      signal: stopping.signal,
      progress,
    });
    warnOfStart(session.output, launched);
    await withDaemon(folders, definition, (client) => {
      if (client === undefined) refuse('ECONNRESET', 'the daemon exited right after it started');
      return startServing(session, client, root, options, buckets);
    });
  } catch (error) {
    launched?.stop();
    if (!stopping.signal.aborted) {
      await launched?.ended;
      throw error;
    }
  }
  if (launched !== undefined) await waitInForeground(launched);
});

export const serverHealth = command(
  'server-health',
  'exit with 0 while a pool of this machine serves S3 and is not failing',
  {
    takes: {},
    examples: [''],
  },
).action(async ({ context, folders, output }) => {
  const pools = await definedPools(folders);
  const ask = async (name: string): Promise<boolean> => {
    const definition = await readDefinition(folders, name);
    if (definition.s3 === undefined) return false;
    const status = await askDaemon(context, name, { verb: 'status' });
    return typeof status?.s3?.endpoint === 'string' && status.health !== 'failing';
  };
  const answers = await Promise.all(
    pools.map((name) => within(systemClock, HEALTH_MS, ask(name).catch(ignoreFailure))),
  );
  const serving = answers.includes(true);
  output.line(serving ? 'ok' : 'failing');
  output.result({ serving });
  // A container's runtime knows only 0 and 1, and a daemon that hangs keeps the connection open.
  await output.drained();
  process.exit(serving ? 0 : 1);
});
