/**
 * `ostraka server`: creates or opens a pool, and serves S3 and the console in the foreground. It may be the first
 * process of a container.
 */
import { resolve } from 'node:path';
import { checkOperator } from '../../../admin/access/operator-account.js';
import { ROOT_USER } from '../../../admin/accounts/names.js';
import { refuseMountedPool } from '../../../admin/client/pool-status.js';
import type { DaemonClient } from '../../../admin/operations.js';
import { reachDaemon } from '../../../admin/socket/control-client.js';
import { systemClock } from '../../../base/async/clock.js';
import { within } from '../../../base/async/waiting.js';
import { asOperatingError, OperatingError, refuse } from '../../../base/errors.js';
import {
  ignoreCodes,
  ignoreAsUnknown,
  ignoreReportedElsewhere,
  ignoreUntilRetry,
} from '../../../base/expected-errors.js';
import { parseCode } from '../../../base/values/code.js';
import type { Folders } from '../../../pool/config/folders.js';
import {
  checkPoolName,
  definedPools,
  readDefinition,
  type PoolDefinition,
} from '../../../pool/config/pool-definition.js';
import { checkCertificate, isExposed } from '../../../pool/config/s3-settings.js';
import { withServerOptions, type ServerOptions } from '../../../pool/config/server-settings.js';
import { foldersOfPool } from '../../../pool/config/state-on-disks.js';
import { checkBucketName } from '../../../engine/objects/keys.js';
import { launchDaemon, SERVE, type Launched } from '../../../pool/process/launch.js';
import { onStopSignal, surviveHangups } from '../../../pool/process/stop-signals.js';
import { readPassword } from '../../keys/read-secret.js';
import { unlockPool } from '../../keys/unlock-pool.js';
import { command, type CommandSession } from '../../shared/command.js';
import { askDaemon, closing, warnOfStart, withDaemon } from '../../shared/with-pool.js';
import type { Config } from '../apply/config-file.js';
import { waitInForeground } from '../mounting/foreground.js';
import { checkMount } from '../mounting/mount.js';
import { ignoredVariables } from './ignored-variables.js';
import { applyAgain, applyAtStart, readServerFile } from './server-file.js';
import { SERVER_FLAGS, parseServerOptions, withVariables, type ServerFlags } from './server-flags.js';
import { expandDirectories, serverPool } from './server-pool.js';
import { SUBCODES } from '../../../base/subcodes.js';
import { listenHint } from '../../../pool/process/server-runner.js';

const PREFIXES = ['OSTRAKA', 'MINIO'];
/** A container's health check is ended after a few seconds more. */
const HEALTH_MS = 8000;
/** How often a reload looks for the daemon while that is being replaced. */
const DAEMON_POLL_MS = 200;

/** Turns the SIGHUPs that `ostraka server` gets into reloads, one at a time. */
class Reloads {
  #reload: (() => Promise<void>) | undefined;
  #isWanted = false;
  #isRunning = false;

  constructor() {
    surviveHangups();
    process.on('SIGHUP', () => {
      this.#isWanted = true;
      void this.#run();
    });
  }

  /** The server has started. It may have read its files before a signal that came during the start. */
  begin(reload: () => Promise<void>): void {
    this.#reload = reload;
    void this.#run();
  }

  /** All signals that come during a reload lead to one more. */
  async #run(): Promise<void> {
    if (this.#reload === undefined || this.#isRunning) return;
    this.#isRunning = true;
    while (this.#isWanted) {
      this.#isWanted = false;
      await this.#reload();
    }
    this.#isRunning = false;
  }
}

interface Root {
  readonly user: string;
  readonly password: string;
}

/** What the command line, the variables and the file ask for. */
interface Wanted {
  readonly flags: ServerFlags;
  readonly root: Root;
  readonly options: ServerOptions;
  readonly config: Config | OperatingError | undefined;
  /** The environment of the start, which still has the variables with secrets. */
  readonly env: NodeJS.ProcessEnv;
  readonly warnings: readonly string[];
}

/** Reads the first variable with this ending that is set, and adds its name to `used`. */
async function variable(session: CommandSession, ending: string, used: string[]): Promise<string | undefined> {
  for (const name of PREFIXES.map((prefix) => `${prefix}_${ending}`)) {
    const value = process.env[name];
    const file = process.env[`${name}_FILE`];
    if (value && file) refuse('EINVAL', `both ${name} and ${name}_FILE are set`, 'Set one of them.');
    if (!value && !file) continue;
    used.push(name, `${name}_FILE`);
    return file ? readPassword(session, file, `${name}_FILE`, 'once') : value;
  }
  return undefined;
}

async function readRoot(session: CommandSession, used: string[]): Promise<Root> {
  const user = await variable(session, 'ROOT_USER', used);
  const password = await variable(session, 'ROOT_PASSWORD', used);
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

/** Makes all checks that need no pool, and removes the variables with secrets, so that the daemon does not get them. */
async function takeWanted(session: CommandSession, given: ServerFlags): Promise<Wanted> {
  const { flags, warnings } = withVariables(given, process.env);
  const used: string[] = [];
  const root = await readRoot(session, used);
  const options = parseServerOptions(flags);
  const servers = withServerOptions({}, options);
  await checkCertificate(servers.s3);
  await checkCertificate(servers.console);
  for (const name of flags.bucket ?? []) checkBucketName(name);
  if (flags.name !== undefined) checkPoolName(flags.name);
  const env = { ...process.env };
  const config =
    flags.config === undefined
      ? undefined
      : await readServerFile(session.output, flags.config, env).catch(asOperatingError);

  const secrets = config instanceof OperatingError ? [] : (config?.variables ?? []);
  warnings.push(...ignoredVariables(process.env, [...used, ...secrets]));
  const passwords = PREFIXES.map((prefix) => `${prefix}_ROOT_PASSWORD`);
  for (const name of [...passwords, ...secrets]) Reflect.deleteProperty(process.env, name);
  return { flags, root, options, config, env, warnings };
}

async function ensureBucket(client: DaemonClient, name: string): Promise<void> {
  const bucket = await client.request({ verb: 'bucket-show', name }).catch(ignoreCodes('ENOENT'));
  if (bucket !== undefined) return;
  const root = await client.request({ verb: 'user-show', name: ROOT_USER }).catch(ignoreCodes('ENOENT'));
  await client.request({ verb: 'bucket-create', name, owner: root?.user }).catch((thrown: unknown) => {
    const { code, message } = asOperatingError(thrown);
    refuse(
      code,
      `the bucket "${name}" cannot be created: ${message}`,
      'Remove the cause, or start without that bucket.',
    );
  });
}

/** The ports open last, so that every probe of them also vouches for the users and the buckets. */
async function startServing(session: CommandSession, client: DaemonClient, wanted: Wanted): Promise<void> {
  const { output } = session;
  const { root, options, config, flags } = wanted;
  const started = await client.request({ verb: 'server-start', ...root, options });
  const ofConfig = config === undefined ? [] : await applyAtStart(output, client, config);
  for (const name of flags.bucket ?? []) await ensureBucket(client, name);
  await client.request({ verb: 'server-listen' }).catch((thrown: unknown) => {
    const { code, message, path, hint, subcode } = asOperatingError(thrown);
    // The daemon's hint names other commands for what this one sets with its own options.
    const ownHint = subcode === SUBCODES.cannotListen ? listenHint(code, '--listen or --console') : undefined;
    throw new OperatingError(code, message, { path, hint: ownHint ?? hint });
  });

  const warnings = [...wanted.warnings, ...started.warnings, ...ofConfig];
  const { pool, s3, console, mountpoint, health } = await client.request({ verb: 'status' });
  if (typeof s3?.website?.error === 'string') warnings.push(`the websites are not served: ${s3.website.error}`);
  const isS3Exposed = s3?.endpoint?.startsWith('http:') === true && isExposed(options.listen);
  const isConsoleExposed =
    console?.url?.startsWith('http:') === true && options.console !== null && isExposed(options.console);
  if (isS3Exposed || isConsoleExposed) {
    warnings.push(
      'this is plain HTTP, so others on the network can read the data and the password. Use --cert and --key for HTTPS.',
    );
  }
  output.warnings(warnings);
  const mounted = mountpoint === null ? '' : ` It is mounted at ${mountpoint}.`;
  output.line(`Pool "${pool}" is ${health}.${mounted}`);
  output.line(`S3:      ${s3?.endpoint ?? ''}`);
  output.line(`Console: ${console?.url ?? 'off'}`);
  output.line(`The console and "ostraka doctor ${pool}" show what could still lose your files.`);
  if (output.wantsJson) {
    output.jsonLine({ pool, endpoint: s3?.endpoint, console: console?.url, mountpoint, health, warnings });
  }
}

/** The certificates and the file do not depend on each other. A failure of either is only a warning. */
async function reload(session: CommandSession, client: DaemonClient, { flags, env }: Wanted): Promise<void> {
  const failures = await client.request({ verb: 'server-reload' }).then(
    ({ warnings }) => [...warnings],
    (thrown: unknown) => [`the certificates were not loaded again: ${asOperatingError(thrown).message}`],
  );
  try {
    if (flags.config !== undefined) await applyAgain(session.output, client, flags.config, env);
  } catch (thrown) {
    failures.push(asOperatingError(thrown).message);
  }
  session.output.warnings(failures);
  session.output.remark(
    failures.length === 0 ? 'The reload is complete.' : 'The reload has failed. The server goes on.',
  );
}

/** Runs `work` with the daemon, once there is one again after a restart or a crash. It gives up if the server ends. */
async function withNextDaemon(
  folders: Folders,
  definition: PoolDefinition,
  ending: AbortSignal,
  work: (client: DaemonClient) => Promise<void>,
): Promise<void> {
  while (!ending.aborted) {
    const client = await reachDaemon(folders, definition).catch(ignoreUntilRetry);
    if (client !== undefined) return closing(client, work);
    await systemClock.sleep(DAEMON_POLL_MS);
  }
}

export const server = command('server', 'create or open a pool in these directories, and serve S3 and the console', {
  takes: {
    '<DIR...>': 'one directory on each disk; /data{1...4} stands for four',
    ...SERVER_FLAGS,
    '--address <ADDRESS:PORT>': { about: "MinIO's name for --listen", conflicts: ['listen'] },
    '--console-address <ADDRESS:PORT>': { about: "MinIO's name for --console", conflicts: ['console'] },
  },
  help: `
OSTRAKA_ROOT_USER and OSTRAKA_ROOT_PASSWORD are the access key and the secret of
an S3 administrator, and sign in to the console as operator. Each may name a
file instead, with the suffix _FILE, or begin with MINIO_.

Each option also has a variable, such as OSTRAKA_REGION for --region. A switch
takes true or false, and a list has commas. The options of S3 and the console
stay at later starts, apart from the addresses. --cert, --key and --plain-http
apply to both. The ports open once the users and the buckets are in place.

The server stays in the foreground, logs to standard output, scrubs every 30
days, and stops on SIGTERM or Ctrl-C. On SIGHUP it loads its certificates again,
and applies the file of --config as at a start. Everything that must last is in
the directories. If any of them holds a pool, an empty one is a missing disk.

Example:
  export OSTRAKA_ROOT_USER=admin OSTRAKA_ROOT_PASSWORD_FILE=/etc/s3.password
  ostraka server /mnt/{a,b,c} --listen :9000 --bucket backups`,
}).action(async (session, given) => {
  const reloads = new Reloads();
  const stopping = new AbortController();
  // The first process of a container gets no signal for which it has no handler.
  onStopSignal(() => stopping.abort());
  const addresses = { listen: given.listen ?? given.address, console: given.console ?? given.consoleAddress };
  const wanted = await takeWanted(session, { ...given, ...addresses });
  const { flags } = wanted;
  session.keyFile = flags.keyFile;

  const definition = await serverPool(session, {
    name: flags.name,
    code: flags.code === undefined ? undefined : parseCode(flags.code),
    directories: expandDirectories(given.dir),
    witness: expandDirectories(flags.witness ?? []),
    // A new server starts only with its file, so a mistake need not leave a pool behind.
    beforeCreating: () => (wanted.config instanceof OperatingError ? Promise.reject(wanted.config) : Promise.resolve()),
  });
  const { name: pool } = definition;
  const folders = await foldersOfPool(session.folders, pool);
  const context = { ...session, folders };
  await refuseMountedPool(folders, definition, { staysOpen: true });
  const daemon =
    flags.mount === undefined
      ? {
          folders,
          pool,
          mountpoint: undefined,
          work: SERVE,
          mountOptions: '',
          keys: await unlockPool(context, definition),
        }
      : await checkMount(context, pool, resolve(flags.mount), []);

  const progress = (text: string): void => session.output.remark(text);
  let launched: Launched | undefined;
  try {
    stopping.signal.throwIfAborted();
    launched = await launchDaemon({
      ...daemon,
      foreground: true,
      logsToOutput: true,
      forServer: true,
      signal: stopping.signal,
      progress,
    });
    warnOfStart(session.output, launched);
    await withDaemon(folders, definition, (client) => {
      if (client === undefined) refuse('ECONNRESET', 'the daemon exited right after it started');
      return startServing(session, client, wanted).catch(async (thrown: unknown) => {
        const undone = await client.request({ verb: 'server-store', cancelStart: true }).catch(ignoreReportedElsewhere);
        if (undone === undefined) session.output.warning('the options of this start may apply to the next one too.');
        throw thrown;
      });
    });
  } catch (error) {
    launched?.stop();
    if (!stopping.signal.aborted) {
      await launched?.ended;
      throw error;
    }
  }
  if (launched === undefined) return;

  session.output.isLog = true;
  reloads.begin(() =>
    withNextDaemon(folders, definition, stopping.signal, (client) => reload(session, client, wanted)),
  );
  await waitInForeground(launched).finally(() => stopping.abort());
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
    pools.map((name) => within(systemClock, HEALTH_MS, ask(name).catch(ignoreAsUnknown))),
  );
  const serving = answers.includes(true);
  output.line(serving ? 'ok' : 'failing');
  output.result({ serving });
  // A container's runtime knows only 0 and 1, and a daemon that hangs keeps the connection open.
  await output.drained();
  process.exit(serving ? 0 : 1);
});
