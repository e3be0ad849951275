/** `ostraka demo-cluster`, which `npm run demo:cluster` runs: a cluster of three hosts on this machine. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, writeFile, readFile } from 'node:fs/promises';
import { createServer } from 'node:net';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import type { NewKeyReport, KeyReport } from '../../../admin/accounts/reports.js';
import type { LoginReport } from '../../../admin/api/operation-context.js';
import { systemClock } from '../../../base/async/clock.js';
import { asOperatingError, crashOnBug, OperatingError, allSettled, refuse } from '../../../base/errors.js';
import { ignoreAbsent, ignoreInCleanup, ignoreReportedElsewhere } from '../../../base/expected-errors.js';
import { exists } from '../../../base/owned-files.js';
import { shellWordForMessage } from '../../../base/printable.js';
import { DEFAULT_REGION, parseListen } from '../../../pool/config/s3-settings.js';
import { userFolder } from '../../../pool/config/units.js';
import { onStopSignal } from '../../../pool/process/stop-signals.js';
import { command } from '../../shared/command.js';
import type { Output } from '../../shared/output.js';
import { ownCommand } from '../mounting/system.js';

const DEMO_CLUSTER = 'demo';
/** A host's port for a service is the demo's first port plus this offset plus the host's number. */
const PORT_OFFSETS = { s3: 0, console: 10 } as const;
/** The ports of a host's own services begin at the first port plus 10, plus ten times its number. */
const PORT_SPAN = 60;

/** One of the three hosts. It has directories of its own, and uses the ordinary commands. */
class DemoHost {
  readonly name: string;
  readonly folder: string;
  /** The script that runs `ostraka` as on this host. */
  readonly command: string;

  constructor(
    root: string,
    private readonly number: number,
    private readonly firstPort: number,
  ) {
    this.name = `host${number}`;
    this.folder = join(root, this.name);
    this.command = join(this.folder, 'ostraka');
  }

  address(service: keyof typeof PORT_OFFSETS): string {
    return `127.0.0.1:${this.firstPort + PORT_OFFSETS[service] + this.number}`;
  }

  /** The options of `cluster create` and `cluster join`. */
  get options(): string[] {
    const advertised = `127.0.0.1:${this.firstPort + 10 + 10 * this.number}`;
    return [
      '--node',
      this.name,
      '--advertise',
      advertised,
      '--listen',
      this.address('s3'),
      '--disk',
      join(this.folder, 'disk'),
    ];
  }

  async prepare(): Promise<void> {
    const exports = ['config', 'state', 'run'].map(
      (name) => `export OSTRAKA_${name.toUpperCase()}_DIR=${shellWordForMessage(join(this.folder, name))}\n`,
    );
    await mkdir(join(this.folder, 'disk'), { recursive: true, mode: 0o700 });
    const ostraka = ownCommand().map(shellWordForMessage).join(' ');
    await writeFile(this.command, `#!/bin/sh\n${exports.join('')}exec ${ostraka} "$@"\n`, { mode: 0o700 });
  }

  /** Runs a command, and returns its JSON output. @throws OperatingError with the command's message */
  async run<Result>(...words: readonly string[]): Promise<Result> {
    try {
      const { stdout } = await promisify(execFile)('sh', [this.command, ...words, '--json']);
      return JSON.parse(stdout) as Result;
    } catch (thrown) {
      crashOnBug(thrown);
      const { stderr = '' } = thrown as { stderr?: string };
      const cause = stderr.trim().replace(/\s*\n\s*/g, '; ') || asOperatingError(thrown).message;
      refuse('ECANCELED', `"ostraka ${words.slice(0, 2).join(' ')}" failed on ${this.name}: ${cause}`);
    }
  }
}

const USUAL_PORT = '9500';
const PORT_MAX = 65_535;
const POLL_MS = 200;
/** The bucket and the user that the demo creates. */
const DEMO = 'demo';

type Hosts = readonly [DemoHost, DemoHost, DemoHost];

interface Started {
  readonly key: NewKeyReport;
  readonly link: string;
}

export const clusterDemo = command(
  'demo-cluster',
  'run a cluster of three nodes on this machine until Ctrl-C; the first run creates it',
  {
    takes: {
      '[DIRECTORY]': 'where it keeps its data (default: ~/.local/share/ostraka/cluster)',
      '--port <PORT>': {
        about: `at the first run: the first of the ${PORT_SPAN} ports that it may use`,
        default: USUAL_PORT,
      },
    },
    examples: ['/tmp/cluster'],
  },
).action(async ({ output }, { directory, port }) => {
  const root =
    directory === undefined
      ? join(userFolder('XDG_DATA_HOME', '.local/share'), 'ostraka', 'cluster')
      : resolve(directory);
  const hosts = await prepare(root, parseListen(port).port);
  const interrupted = new AbortController();
  onStopSignal(() => interrupted.abort());
  try {
    print(output, hosts, await start(output, root, hosts, interrupted.signal));
    while (!interrupted.signal.aborted) await systemClock.sleep(POLL_MS);
  } catch (error) {
    if (!interrupted.signal.aborted) throw error;
  } finally {
    output.note('Stopping the cluster…');
    // A node hands its partitions over while etcd still has its majority.
    for (const words of [['stop'], ['cluster', 'stop']]) {
      await Promise.all(hosts.map((host) => host.run(...words, DEMO_CLUSTER).catch(ignoreInCleanup)));
    }
  }
  output.line(`The cluster has stopped. Its data is in ${root}.`);
});

/** The cluster records the addresses of its stores, so later runs keep the ports of the first. */
async function prepare(root: string, wantedPort: number): Promise<Hosts> {
  const file = join(root, 'port');
  const storedPort = await readFile(file, 'utf8').catch(ignoreAbsent);
  const port = Number(storedPort ?? wantedPort);
  if (!(port > 0 && port + PORT_SPAN <= PORT_MAX)) refuse('EINVAL', `--port must be from 1 to ${PORT_MAX - PORT_SPAN}`);
  const hosts = [new DemoHost(root, 1, port), new DemoHost(root, 2, port), new DemoHost(root, 3, port)] as const;
  for (let each = port; each < port + PORT_SPAN; each++) await checkFree(each, await exists(file));
  try {
    await mkdir(root, { recursive: true, mode: 0o700 });
    await writeFile(file, `${port}\n`);
    for (const host of hosts) await host.prepare();
  } catch (error) {
    throw asOperatingError(error, { path: root });
  }
  return hosts;
}

async function checkFree(port: number, hasRun: boolean): Promise<void> {
  const server = createServer();
  try {
    await once(server.listen(port, '127.0.0.1'), 'listening');
    await once(server.close(), 'close');
  } catch (error) {
    throw new OperatingError(asOperatingError(error).code, `port ${port} cannot be used`, {
      hint: hasRun
        ? 'The demo may be running already. Stop the program that uses the port.'
        : 'Choose other ports with --port.',
    });
  }
}

/** Waits for all hosts, also if one fails, so that nothing starts after the demo has begun to stop. */
async function onAll(hosts: Hosts, step: (host: DemoHost) => Promise<unknown>): Promise<void> {
  for (const outcome of await allSettled(hosts.map(step))) {
    if (outcome.status === 'rejected') throw outcome.reason;
  }
}

async function start(output: Output, root: string, hosts: Hosts, interrupted: AbortSignal): Promise<Started> {
  const [first, ...others] = hosts;
  const announce = (text: string): void => {
    if (interrupted.aborted) refuse('ECANCELED', 'the demo was interrupted');
    output.note(text);
  };
  const created = join(root, 'created');
  if (!(await exists(created))) {
    announce('Creating the cluster…');
    // After an interruption, etcd may need the hosts that have joined.
    await onAll(hosts, (host) =>
      host.run('cluster', 'start', DEMO_CLUSTER, '--no-wait').catch(ignoreReportedElsewhere),
    );
    const { invite_file: file } = await first.run<{ invite_file: string }>(
      'cluster',
      'create',
      DEMO_CLUSTER,
      ...first.options,
    );
    for (const host of others) {
      announce(`Joining ${host.name}…`);
      await host.run('cluster', 'join', DEMO_CLUSTER, '--invite-file', file, ...host.options);
    }
    await writeFile(created, '');
  }
  announce('Starting the hosts…');
  await onAll(hosts, (host) => host.run('cluster', 'start', DEMO_CLUSTER));
  // The secret of an earlier key cannot be shown again.
  for (const { user, access_key: id } of await first.run<KeyReport[]>('key', 'list', DEMO_CLUSTER)) {
    if (user === DEMO) await first.run('key', 'delete', DEMO_CLUSTER, id);
  }

  const key = await first.run<NewKeyReport>('key', 'create', DEMO_CLUSTER, DEMO, '--admin');
  const buckets = await first.run<{ bucket: string }[]>('bucket', 'list', DEMO_CLUSTER);
  if (!buckets.some(({ bucket }) => bucket === DEMO)) await first.run('bucket', 'create', DEMO_CLUSTER, DEMO);
  await onAll(hosts, (host) => host.run('console', 'enable', DEMO_CLUSTER, '--listen', host.address('console')));
  const login = await first.run<LoginReport>('console', 'login', DEMO_CLUSTER);
  return { key, link: login.url };
}

function print(output: Output, hosts: Hosts, { key, link }: Started): void {
  const [first, second, third] = hosts;
  const suggest = (text: string): void => output.line(`    ${output.colours.cyan(text)}`);
  const endpoints = hosts.map((host) => `http://${host.address('s3')}`);
  output.line();
  output.paragraph(output.colours.bold(`Cluster "${DEMO_CLUSTER}" serves S3 at ${endpoints.join(', ')}.`));
  output.paragraph('This demo does not protect your data: its three hosts share this machine.');
  output.line();
  output.line('Open the console with this link, which works once:');
  suggest(link);
  output.line();
  output.line('Try this in another terminal:');
  suggest(
    `export AWS_ACCESS_KEY_ID=${key.access_key} AWS_SECRET_ACCESS_KEY=${key.secret_key} AWS_REGION=${DEFAULT_REGION}`,
  );
  suggest(`aws s3 cp /etc/os-release s3://${DEMO}/ --endpoint-url http://${first.address('s3')}`);
  output.line('  Then take a host away (any one may fail), and read through another:');
  suggest(`${shellWordForMessage(first.command)} cluster stop ${DEMO_CLUSTER}`);
  suggest(`aws s3 cp s3://${DEMO}/os-release - --endpoint-url http://${third.address('s3')}`);
  suggest(`${shellWordForMessage(second.command)} cluster status ${DEMO_CLUSTER}`);
  output.line();
  output.line('Ctrl-C stops the cluster. Your objects will still be there at the next start.');
  const commands = hosts.map((host) => host.command);
  output.result({
    name: DEMO_CLUSTER,
    endpoints,
    commands,
    bucket: DEMO,
    access_key: key.access_key,
    secret_key: key.secret_key,
    console: link,
  });
}
