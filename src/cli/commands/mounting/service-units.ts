/**
 * Generates the units that `ostraka systemd install` writes (the pool's service, a scrub service and its timer), and
 * the fstab(5) line that can replace them. These are pure functions; `systemd.ts` writes and removes the files.
 *
 * The pool's service must have no setting that gives it a mount namespace of its own (ProtectSystem=, PrivateTmp=,
 * PrivateDevices=, ReadOnlyPaths= and others), or no other process would see the mount.
 * test/long/operations/systemd.test.ts checks this.
 */
import { Buffer } from 'node:buffer';
import { dirname } from 'node:path';
import { assert } from '../../../base/assert.js';
import { DAEMON_NICE_STEPS } from '../../../base/limits.js';
import { nodeMountUnitName, unitNames } from '../../../pool/config/units.js';
import { credentialName } from '../../keys/key-context.js';
import { exitCodes } from '../../shared/exit-codes.js';
import { present } from '../../shared/values.js';

/** Where the units of an encrypted pool find its key. Without any field, they rely on the pool's definition. */
export interface UnitKey {
  readonly file?: string;
  /** The file of a credential that systemd-creds(1) has encrypted. */
  readonly credential?: string;
  /** The operator is expected to load the credential in a drop-in. */
  readonly dropIn?: true;
  /** The key may be missing at boot. */
  readonly isDoubtful?: boolean;
}

/** A mount on a node of a cluster. It has a process of its own, which needs neither disks nor a key. */
export interface NodeMountUnit {
  /** NAME for the whole cluster, or else NAME.N. */
  readonly source: string;
  readonly cluster: string;
  /** The machine is a host, so the cluster's etcd and stores do not run in its containers. */
  readonly isHost: boolean;
}

export interface UnitOptions {
  readonly pool: string;
  /** An absolute path, or undefined to serve the pool without a mount. */
  readonly mountpoint: string | undefined;
  /** As for `-o`; may be empty. */
  readonly mountOptions: string;
  /** The mount points of the file systems that hold the disks. */
  readonly diskMounts: readonly string[];
  /** Some disks are S3 stores, so the pool needs the network. */
  readonly stores?: boolean;
  /** The pool needs a directory that is mounted over NFS. */
  readonly onNfs?: boolean;
  /** If the service is a node of a cluster: the pools of all partitions. */
  readonly partitions?: readonly string[] | undefined;
  /** Present if the service is a mount on a node. */
  readonly nodeMount?: NodeMountUnit | undefined;
  /** The configuration and state directories. */
  readonly folders: readonly string[];
  /** Program and first arguments of the `ostraka` command. */
  readonly command: readonly string[];
  /**
   * The environment variables that select Ostraka's directories and the credentials and authorities of outgoing
   * connections.
   */
  readonly environment: Readonly<Record<string, string>>;
  /** The units are for a user's service manager, where mounting goes through fusermount3. */
  readonly user: boolean;
  /** Present if the pool is encrypted, or may be. */
  readonly key?: UnitKey | undefined;
}

export interface Unit {
  readonly name: string;
  readonly text: string;
}

export function serviceName({ pool, nodeMount }: UnitOptions): string {
  return nodeMount === undefined ? unitNames(pool).service : nodeMountUnitName(pool);
}

/** Returns all units of a pool, with the pool's service first. */
export function buildUnits(options: UnitOptions): Unit[] {
  if (options.nodeMount !== undefined) {
    return [{ name: serviceName(options), text: nodeMountText(options, options.nodeMount) }];
  }
  const { service, scrub, timer } = unitNames(options.pool);
  return [
    { name: service, text: serviceText(options) },
    { name: scrub, text: scrubText(options) },
    { name: timer, text: timerText(options) },
  ];
}

/** Quotes one word of a unit setting, with C escapes and with `%` specifiers disabled. */
function quoted(word: string): string {
  const escaped = word.replace(/[\\"]/g, '\\$&').replaceAll('\n', '\\n').replaceAll('%', '%%');
  return /^[\w@/.,:=+-]+$/.test(word) ? word : `"${escaped}"`;
}

/** Quotes a command line. A dollar sign is doubled, because it would start a variable. */
function commandLine(words: readonly string[]): string {
  return words.map((word) => quoted(word).replaceAll('$', '$$$$')).join(' ');
}

/** Returns the name of the mount unit for a path, as `systemd-escape --path` does. */
export function mountUnitName(path: string): string {
  const trimmed = path.replace(/\/+/g, '/').replace(/^\/|\/$/g, '');
  if (trimmed === '') return '-.mount';
  const bytes = [...Buffer.from(trimmed)];
  const escaped = bytes.map((byte, index) => {
    const character = String.fromCharCode(byte);
    if (character === '/') return '-';
    const plain = /[A-Za-z0-9:_.]/.test(character) && !(character === '.' && index === 0);
    return plain ? character : `\\x${byte.toString(16).padStart(2, '0')}`;
  });
  return `${escaped.join('')}.mount`;
}

/**
 * Formats a list of paths. systemd removes quotes here but does not interpret escapes, so paths that would need them
 * are omitted.
 */
function pathList(paths: readonly string[]): string {
  const words = [...new Set(paths)].filter((path) => !/["\n]/.test(path)).map((path) => path.replaceAll('%', '%%'));
  return words.map((path) => (/[\s']/.test(path) ? `"${path}"` : path)).join(' ');
}

/** Joins the lines of a unit, without those whose condition is false. */
function lines(...text: (string | false | undefined | readonly string[])[]): string {
  return present(...text.flat()).join('\n') + '\n';
}

function head({ pool, mountpoint }: UnitOptions, what: string): string[] {
  const how = mountpoint === undefined ? 'served without a mount' : `mounted at ${JSON.stringify(mountpoint)}`;
  return [
    `# ${what} of the Ostraka pool "${pool}", ${how}.`,
    '# "ostraka systemd install" overwrites this file. Put your own settings in a drop-in ("systemctl edit").',
  ];
}

/** Returns the [Unit] settings that order the unit after the mounts it needs. */
function mounts({ diskMounts, folders, mountpoint, stores }: UnitOptions): string[] {
  const units = [...new Set(diskMounts.map(mountUnitName))];
  if (stores === true) units.push('network-online.target');
  const required = mountpoint === undefined ? folders : [...folders, dirname(mountpoint)];
  return [
    `RequiresMountsFor=${pathList(required)}`,
    // Unit names are already escaped, and need no quoting.
    ...units.flatMap((unit) => [`Wants=${unit}`, `After=${unit}`]),
  ];
}

/** Returns the [Service] settings with which a user's service waits for its disks. */
function userWaitLines({ diskMounts, user }: UnitOptions): string[] {
  if (!user || diskMounts.length === 0) return [];
  const script = 'while systemctl show --value -p Job -- "$@" | grep -q "[1-9]"; do sleep 2; done';
  const words = ['timeout', '9m', 'sh', '-c', script, 'sh', ...diskMounts.map(mountUnitName)];
  return [
    "# A user's service manager does not know which disks the system is still mounting, so After= does not wait for them.",
    `ExecStartPre=-${commandLine(words)}`,
  ];
}

const CONTAINER_ENGINES = ['docker', 'containerd', 'podman', 'podman-restart'];
/** Distributions have different names for Samba's service. */
const FILE_SERVERS = ['smbd', 'smb', 'nfs-ganesha'];

/**
 * Returns the services that start after the pool is mounted, and stop before it. Their sockets start too early to wait
 * for it.
 */
function laterServices({ mountpoint, stores, partitions, nodeMount, onNfs }: UnitOptions): string[] {
  if (mountpoint === undefined) return [];
  // A store or etcd may itself run in a container, and systemd starts the NFS server before it mounts anything over
  // NFS.
  const mayNeedContainers = nodeMount === undefined ? stores === true || partitions !== undefined : !nodeMount.isHost;
  const engines = mayNeedContainers ? [] : CONTAINER_ENGINES;
  const services = [...engines, ...FILE_SERVERS];
  if (onNfs !== true) services.push('nfs-server');
  return services.map((name) => `${name}.service`);
}

/** Returns NAME=VALUE, quoted for a unit file. */
export const assignment = (name: string, value: string): string => quoted(`${name}=${value}`);

function environmentLines({ environment }: UnitOptions): string[] {
  return Object.entries(environment).map(([name, value]) => `Environment=${assignment(name, value)}`);
}

/** Returns the [Service] settings that load the credential of an encrypted pool. */
function credentialLines({ pool, key }: UnitOptions): string[] {
  if (key?.credential === undefined && key?.dropIn !== true) return [];
  const name = credentialName(pool);
  const settings = [
    '# With this empty default, systemd runs the command even if the file of the credential is missing.',
    `SetCredential=${name}:\\n`,
  ];
  if (key.credential !== undefined) {
    settings.push(`LoadCredentialEncrypted=${name}:${key.credential.replaceAll('%', '%%')}`);
  }
  return settings;
}

function keyArguments({ key }: UnitOptions): string[] {
  return key?.file === undefined ? [] : ['--key-file', key.file];
}

/**
 * Returns the [Service] settings that remove the privileges the daemon does not need.
 * @param network the daemon may serve S3, which can be enabled while it runs
 */
function hardening(user: boolean, network: boolean): string[] {
  if (user) {
    return [
      '# A user mounts through the setuid program fusermount3, so NoNewPrivileges= and the settings that imply it cannot be used.',
      'UMask=0077',
      'LimitCORE=0',
    ];
  }
  return [
    '# Do not add settings that imply a mount namespace (ProtectSystem=, PrivateTmp=, ReadOnlyPaths= and the like): no other',
    '# process would see the mount. MemoryDenyWriteExecute= would stop the JavaScript engine.',
    'NoNewPrivileges=yes',
    '# Needed to mount, to access disks of any owner, to avoid deadlocks in memory reclaim, and to use the blocks reserved for root.',
    'CapabilityBoundingSet=CAP_SYS_ADMIN CAP_DAC_OVERRIDE CAP_DAC_READ_SEARCH CAP_SYS_RESOURCE',
    "# Needed to create the files of a user's pool for that user.",
    'CapabilityBoundingSet=CAP_CHOWN CAP_SETUID CAP_SETGID',
    ...(network ? ['# Needed to serve S3 on a port below 1024.', 'CapabilityBoundingSet=CAP_NET_BIND_SERVICE'] : []),
    '# The thread that answers requests runs at a higher priority than the I/O threads.',
    `LimitNICE=-${DAEMON_NICE_STEPS}`,
    '# Webhooks need the network. sendmail, smartctl and alert commands run as transient services, without these restrictions.',
    'RestrictAddressFamilies=AF_UNIX AF_INET AF_INET6',
    'RestrictNamespaces=yes',
    'RestrictRealtime=yes',
    'RestrictSUIDSGID=yes',
    'LockPersonality=yes',
    'KeyringMode=private',
    'SystemCallArchitectures=native',
    'SystemCallFilter=@system-service @mount open_by_handle_at',
    'SystemCallErrorNumber=EPERM',
    'DevicePolicy=closed',
    'DeviceAllow=/dev/fuse rw',
    'UMask=0077',
    '# A core dump would contain file data.',
    'LimitCORE=0',
  ];
}

const LOOP_MODULE = [
  '# DeviceAllow= knows only the drivers that are loaded.',
  'Wants=modprobe@loop.service',
  'After=modprobe@loop.service',
];

const MOUNT_PERMISSIONS = [
  '# Needed for the loop device through which sync and umount wait for the daemon.',
  'DeviceAllow=/dev/loop-control rw',
  'DeviceAllow=block-loop rw',
  '# Needed to lock the mount point against writes while the pool is not mounted.',
  'CapabilityBoundingSet=CAP_LINUX_IMMUTABLE CAP_FOWNER',
];

function serviceText(options: UnitOptions): string {
  const { pool, mountpoint, mountOptions, command, user } = options;
  const verb = mountpoint === undefined ? ['serve', pool] : ['mount', pool, mountpoint];
  const start = [...command, ...verb, '--foreground'];
  if (mountOptions !== '') start.push('-o', mountOptions);
  start.push(...keyArguments(options));
  const stop = [...command, options.partitions === undefined ? 'unmount' : 'stop', pool];

  return lines(
    head(options, 'The service'),
    '[Unit]',
    `Description=Ostraka pool ${pool}`,
    '# The disks are wanted, not required. systemd mounts them first if it can, but the pool still starts when one is missing',
    '# and keeps running when one is unplugged. RequiresMountsFor= on a disk would prevent both.',
    mounts(options),
    !user && mountpoint !== undefined && LOOP_MODULE,
    mountpoint !== undefined && [
      '# These would otherwise use the bare mount point.',
      `Before=${laterServices(options).join(' ')}`,
    ],
    options.partitions && [
      '# A node hands its partitions over while a local member of etcd still runs.',
      'After=etcd.service',
    ],
    !options.stores &&
      '# The pool does not wait for the network. If the address for S3 is not assigned yet, the daemon keeps trying.',
    '# After five starts in ten minutes systemd gives up. If they ended with an error, ExecStopPost= tries again later.',
    'StartLimitIntervalSec=10min',
    'StartLimitBurst=5',
    '',
    '[Service]',
    '# The command becomes the daemon, so the main process is the one that notifies systemd.',
    'Type=notify',
    'NotifyAccess=main',
    environmentLines(options),
    credentialLines(options),
    userWaitLines(options),
    '# Stop a scrub that has opened the unmounted pool. If it does not release the disks in time, the next start attempt succeeds.',
    `ExecStartPre=-sh -c "systemctl ${user ? '--user ' : ''}kill --kill-whom=main ${unitNames(pool).scrub} 2>/dev/null"`,
    `ExecStart=${commandLine(start)}`,
    '# The unmount returns when everything is durable. It fails while files are open; SIGTERM then gives programs ten seconds.',
    `ExecStop=-${commandLine(stop)}`,
    '# This reports a crash or a failed start to the receivers of "ostraka alert". It does not wait for them.',
    `ExecStopPost=-${commandLine([...command, 'alert', 'service-ended', pool])}`,
    '# The daemon extends this timeout for each slow step.',
    'TimeoutStartSec=10min',
    '# A stop makes the latest changes durable. Cutting it short can lose them only if the machine also shuts down.',
    'TimeoutStopSec=5min',
    '# The daemon pings the watchdog only after a request has passed through the mount. A hung disk can delay that by 30 seconds.',
    'WatchdogSec=3min',
    'WatchdogSignal=SIGKILL',
    '# The next start recovers from any crash. An unmount by another program is not a failure.',
    'Restart=on-failure',
    'RestartSec=1s',
    '# systemd keeps the FUSE connection, so that the mount survives a crash and programs wait for the next daemon (Linux 6.9 or later).',
    options.key === undefined
      ? 'FileDescriptorStoreMax=1'
      : [
          '# It also keeps the master key of an encrypted pool until the service stops.',
          'FileDescriptorStoreMax=2',
          '# A missing or wrong key has this exit code, and another start would not help.',
          `RestartPreventExitStatus=${exitCodes.permission.code}`,
        ],
    '# The installed version takes over, and the mount and its open files are kept.',
    `ExecReload=${commandLine([...command, 'restart', pool])}`,
    '# A helper that waits on the mount cannot be killed and exits only when the next daemon serves it, so systemd must not wait for it.',
    'KillMode=process',
    '# Three threads for each disk, plus those that hang on a dead disk.',
    'TasksMax=2048',
    !user && ['# When memory runs out, kill other processes first.', 'OOMScoreAdjust=-900'],
    '# The daemon replaces an S3 worker that the kernel has killed for lack of memory. By default, systemd would stop the service.',
    'OOMPolicy=continue',
    hardening(user, true),
    !user && mountpoint !== undefined && MOUNT_PERMISSIONS,
    '',
    '[Install]',
    `WantedBy=${user ? 'default.target' : 'multi-user.target'}`,
  );
}

export const hostUnitName = (cluster: string): string => `ostraka-host@${cluster}.service`;

/** Returns the service that runs the node beside a mount. */
function nodeService({ cluster, isHost }: NodeMountUnit): string {
  return isHost ? hostUnitName(cluster) : unitNames(cluster).service;
}

function nodeMountText(options: UnitOptions, nodeMount: NodeMountUnit): string {
  const { pool, mountpoint, mountOptions, command, user } = options;
  assert(mountpoint !== undefined, 'the service of a mount has a mount point');
  const start = [...command, 'mount', nodeMount.source, mountpoint, '--foreground'];
  if (mountOptions !== '') start.push('-o', mountOptions);

  return lines(
    head({ ...options, pool: nodeMount.source }, 'The service'),
    '[Unit]',
    `Description=Mount of Ostraka pool ${nodeMount.source}`,
    mounts(options),
    !user && LOOP_MODULE,
    '# The mount starts after the node and stops before it. A restart of the node alone leaves it in place.',
    `After=${nodeService(nodeMount)}`,
    '# These would otherwise use the bare mount point.',
    `Before=${laterServices(options).join(' ')}`,
    '# The cluster may return at any time, so systemd never gives up.',
    'StartLimitIntervalSec=0',
    '',
    '[Service]',
    'Type=notify',
    'NotifyAccess=main',
    environmentLines(options),
    `ExecStart=${commandLine(start)}`,
    '# The unmount fails while files are open; SIGTERM then gives programs ten seconds.',
    `ExecStop=-${commandLine([...command, 'unmount', pool])}`,
    '# The start waits until the cluster serves. After this time the boot goes on, and the next start waits again.',
    'TimeoutStartSec=10min',
    'TimeoutStopSec=5min',
    'WatchdogSec=3min',
    'WatchdogSignal=SIGKILL',
    'Restart=on-failure',
    'RestartSec=3s',
    '# The mount may leave its FUSE connection with systemd, for the process that follows a crash.',
    'FileDescriptorStoreMax=1',
    '# A helper that waits on the mount cannot be killed, so systemd must not wait for it.',
    'KillMode=process',
    !user && 'OOMScoreAdjust=-900',
    hardening(user, false),
    !user && MOUNT_PERMISSIONS,
    '',
    '[Install]',
    `WantedBy=${user ? 'default.target' : 'multi-user.target'}`,
  );
}

/** Returns the service of a cluster's host. @param options the options of its store, with the supervisor's command */
export function hostUnit(cluster: string, options: UnitOptions): string {
  return lines(
    `# Runs etcd, the store and the node of this host of the Ostraka cluster "${cluster}".`,
    '# "ostraka cluster start" overwrites this file. Put your own settings in a drop-in ("systemctl edit").',
    '[Unit]',
    `Description=Host of Ostraka cluster ${cluster}`,
    '# The disks are wanted, not required, so that the store starts when one is missing.',
    mounts({ ...options, stores: true }),
    '',
    '[Service]',
    'Type=notify',
    'NotifyAccess=main',
    environmentLines(options),
    credentialLines({ ...options, pool: cluster }),
    `ExecStart=${commandLine(options.command)}`,
    'Restart=on-failure',
    'RestartSec=3s',
    '# The supervisor stops the node, the store and etcd in that order. If it crashes, they keep running and the next one adopts them.',
    'KillMode=process',
    '# The node may wait three minutes for slow uploads.',
    'TimeoutStopSec=10min',
    'TasksMax=infinity',
    'LimitNOFILE=524288',
    'OOMScoreAdjust=-900',
    'OOMPolicy=continue',
    hardening(false, true),
    '',
    '[Install]',
    'WantedBy=multi-user.target',
  );
}

function scrubText(options: UnitOptions): string {
  const { pool, command, user } = options;
  const { service, timer } = unitNames(pool);
  const flags = ['--watch', '--if-due'];
  return lines(
    head(options, 'The scrub'),
    `# ${timer} starts it.`,
    '[Unit]',
    `Description=Scrub of Ostraka pool ${pool}`,
    '# At boot the pool must start first, or it would find its disks locked by the scrub.',
    `After=${service}`,
    mounts(options),
    '',
    '[Service]',
    'Type=oneshot',
    environmentLines(options),
    credentialLines(options),
    options.partitions === undefined
      ? `ExecStart=${commandLine([...command, 'scrub', pool, ...flags, ...keyArguments(options)])}`
      : [
          '# Each node scrubs the partitions that it leads. Damage in one does not keep the others from being scrubbed, and raises an alert.',
          ...options.partitions.map(
            (each) => `ExecStart=-${commandLine([...command, 'scrub', each, ...flags, '--if-leader'])}`,
          ),
        ],
    `# Stopping this unit does not stop the scrub of a mounted pool. Use "ostraka scrub ${pool} --pause" for that.`,
    'TimeoutStartSec=infinity',
    'TimeoutStopSec=5min',
    '# These apply only if the pool is not mounted. The daemon of a mounted pool runs the scrub itself, and yields to other I/O.',
    'Nice=19',
    'CPUSchedulingPolicy=idle',
    'IOSchedulingClass=idle',
    hardening(user, false),
  );
}

function timerText(options: UnitOptions): string {
  return lines(
    head(options, 'The scrub timer'),
    '[Unit]',
    `Description=Periodic scrub of Ostraka pool ${options.pool}`,
    '',
    '[Timer]',
    '# A scrub starts only if the setting scrub-interval says that it is due.',
    'OnCalendar=daily',
    '# Catch up on a run that was missed while the machine was off.',
    'Persistent=true',
    '# Spread the scrubs of different pools and machines over time.',
    'RandomizedDelaySec=6h',
    'AccuracySec=1min',
    '',
    '[Install]',
    'WantedBy=timers.target',
  );
}

/** Returns the fstab(5) line that mounts the pool at boot without a service. */
export function fstabLine(unit: UnitOptions): string {
  const { pool, mountpoint, mountOptions, diskMounts, key, stores, nodeMount } = unit;
  assert(mountpoint !== undefined, 'a line of fstab has a mount point');
  const field = (text: string): string =>
    text.replace(/[\\ \t\n]/g, (character) => `\\${character.charCodeAt(0).toString(8).padStart(3, '0')}`);
  // A comma would end the option.
  const after = [...new Set(diskMounts)].filter((path) => !path.includes(',')).map((path) => `x-systemd.after=${path}`);
  if (nodeMount !== undefined) after.push(`x-systemd.after=${nodeService(nodeMount)}`);
  const before = laterServices(unit).map((name) => `x-systemd.before=${name}`);

  const options = [mountOptions === '' ? 'defaults' : mountOptions];
  if (key?.file !== undefined) options.push(key.file.includes(',') ? `key-file="${key.file}"` : `key-file=${key.file}`);
  if (stores === true) options.push('_netdev');
  options.push('nofail', 'x-systemd.mount-timeout=10min', ...after, ...before);
  return [nodeMount?.source ?? pool, mountpoint, 'ostraka', options.join(','), '0', '0'].map(field).join(' ');
}
