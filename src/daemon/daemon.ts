/**
 * The daemon of one pool: the open pool, its mount (`mount-session.ts`), its S3 server (`s3-service.ts`) and the
 * control socket. `start` resolves when they are usable. `stop` unmounts, makes everything durable and releases the
 * disks.
 *
 *   starting ──▶ serving ──stop()──▶ unmounting ──▶ closing ──▶ stopped
 *                   ▲                    │ EBUSY (not lazy)
 *                   └────────────────────┘
 *   serving ──external unmount──▶ closing
 *   serving ──the connection is aborted──▶ closing, and the next daemon mounts again
 *
 * For `ostraka serve` there is no mount, and all else is the same. For any other command, such as `ostraka check`, the
 * daemon serves only the control socket, and closes when that command has ended and no other is connected.
 */
import { collectConfiguration } from '../admin/backups/configuration.js';
import { rm } from 'node:fs/promises';
import { ControlAudit } from '../admin/api/control-audit.js';
import type { OperationContext, ControlService } from '../admin/api/operation-context.js';
import type { OperationCall } from '../admin/api/operation.js';
import { Tasks } from '../admin/api/paged-task.js';
import { settleInterruptedApply } from '../admin/apply/interrupted.js';
import { checkNewDisk } from '../admin/disks/new-disk.js';
import { operations } from '../admin/operations.js';
import { ControlServer } from '../admin/socket/control-server.js';
import { stayReachable } from '../admin/socket/reachable.js';
import { checkDelegatedCall } from '../admin/tokens/delegated.js';
import { scopeNames } from '../admin/tokens/scope.js';
import { must } from '../base/assert.js';
import { systemClock, type Cancel } from '../base/async/clock.js';
import { createCipher } from '../base/crypto/message-cipher.js';
import { asOperatingError, isErrno, OperatingError, orElse, refuse } from '../base/errors.js';
import { ensureFolder, linkSocket, poolPaths, unlinkSocket, writePid } from '../pool/config/folders.js';
import type { Mount } from '../frontend/api/mount.js';
import { cleanStaleMount } from '../frontend/fuse/stale-mount.js';
import { checkNoLeadingSlashes } from '../frontend/s3/protocol/leading-slashes.js';
import { reportFrontEnd } from '../admin/monitoring/api/front-end-report.js';
import { summariseUploads } from '../admin/monitoring/api/server-report.js';
import type { StatusReport } from '../admin/monitoring/api/status-report.js';
import { AuditLog } from '../admin/monitoring/audit/audit-log.js';
import { reportPool, reportSnapshots, reportUnwritten } from '../admin/monitoring/status/pool-report.js';
import { nativeEnvironment } from '../pool/environment.js';
import { findInodePaths } from '../pool/jobs/inode-paths.js';
import { watchStalls } from '../pool/members/stalled-disks.js';
import type { Pool } from '../pool/pool.js';
import { ABORTED_MESSAGE, endsByAbort } from '../pool/process/end-mount.js';
import { daemonCommand, SERVE, SERVED_BACKUP } from '../pool/process/launch.js';
import { loopDelay, measureLoop } from '../pool/process/loop-delay.js';
import { keepGhosts, removeMountState } from '../pool/process/takeover.js';
import { Monitoring } from './monitoring.js';
import { MountSession } from './mount-session.js';
import { openDaemonPool } from './open-local-pool.js';
import type { DaemonOptions, HandedOver } from './options.js';
import { S3Service } from './s3-service.js';
import { createSchedules, reportGivenWay, type Schedules } from './schedules.js';
import { withServer } from './server-service.js';
import { ignoreInCleanup, ignoreOptionalStep, ignoreReportedElsewhere } from '../base/expected-errors.js';

export class Daemon {
  readonly #closingBegun = Promise.withResolvers<void>();
  readonly #stopped = Promise.withResolvers<void>();
  /** Resolves when the daemon has stopped serving and the pool begins to close. */
  readonly closing = this.#closingBegun.promise;
  /** Resolves when the daemon has stopped. Rejects if committed changes could not be made durable. */
  readonly stopped = this.#stopped.promise;
  readonly #options: DaemonOptions;
  readonly #session: MountSession;
  #pool: Pool | undefined;
  #control: ControlServer | undefined;
  #audit: AuditLog | undefined;
  #s3: S3Service | undefined;
  #monitoring: Monitoring | undefined;
  #schedules: Schedules | undefined;
  readonly #tasks = new Tasks();
  #stopping: Promise<void> | undefined;
  #closing: Promise<void> | undefined;
  #started = false;
  #released = false;
  #holdsPorts: boolean;
  #stopReachabilityChecks: Cancel | undefined;
  #handingOver = false;
  /** The mount is being suspended for the next daemon, or has been. */
  #suspended = false;
  #handedOver: HandedOver | undefined;

  constructor(options: DaemonOptions) {
    this.#options = options;
    this.#holdsPorts = options.holdsPorts === true;
    this.#session = new MountSession(options);
  }

  /**
   * Opens the pool and, if there is a mount point, mounts it.
   * @throws OperatingError after closing everything that it had opened
   */
  async start(): Promise<void> {
    try {
      await this.#open();
      this.#started = true;
      measureLoop();
    } catch (error) {
      await this.#close().catch(ignoreInCleanup);
      await this.#audit?.close();
      throw error;
    }
  }

  async #open(): Promise<void> {
    const { folders, definition, mountpoint, mountOptions, log, keys, workingFailed } = this.#options;
    const { readOnly } = mountOptions;
    const paths = poolPaths(folders, definition.name);
    await ensureFolder(folders.run, true);
    const environment =
      this.#options.environment ?? nativeEnvironment(folders, definition, log, { keys, workingFailed });
    const pool = await openDaemonPool(this.#options, this.#session, this.#lasting, {
      environment,
      onInvalidate: (ino) => {
        if (this.#handedOver === undefined) this.#session.mount?.forget(ino);
      },
    });
    this.#pool = pool;
    this.#options.opened?.();

    const { objects, rangeDependencies: dependencies } = pool.namespace;
    const checkpoint = async () => pool.log.external?.renewCheckpoint();
    const store = this.#options.front?.wholeStore({ dependencies, checkpoint }) ?? objects;
    objects.changes.isMountAway = () =>
      mountpoint !== undefined && (this.#session.mount === undefined || this.#suspended);

    const audit = new AuditLog({
      folder: paths.audit,
      cipher: createCipher('audit', environment),
      clock: systemClock,
      log,
      sizeBytes: () => pool.settings.auditBytes,
      userOfKey: (id) => store.accounts.accessKey(id)?.user,
    });
    this.#audit = audit;

    const { front, table = operations, sharedS3Settings, listeners } = this.#options;
    const serverOptions = {
      folders,
      definition,
      encrypted: keys !== undefined,
      log,
      audit,
      front,
      listeners,
      handsOver: () => this.handsOver,
    };
    const s3 = new S3Service({
      ...serverOptions,
      store,
      sharedS3Settings,
      consoleSettings: () => this.#monitoring?.web.settings,
    });
    this.#s3 = s3;

    const recorder = new ControlAudit(audit.admin);
    const control = (call: OperationCall): Promise<unknown> =>
      recorder.run(call, () => {
        if (front === undefined) return runLocally(call);
        return front.control(call, (request) => runLocally({ ...call, request }));
      });
    const send: OperationContext['send'] = async (request, origin, partition) => {
      const call = { ...table.parse(request), ...origin };
      await checkDelegatedCall(pool.index, table, call);
      if (front === undefined) return control(call);
      const node = await front.node.clientOf(partition, origin);
      return node.forward(call.request);
    };
    const status = (): Promise<StatusReport> => this.status();
    const mounted = (): Mount | undefined => this.#session.mount;
    const schedules = createSchedules({ ...environment, pool, log }, audit, () => s3.settings, front);
    this.#schedules = schedules;
    const { backups } = schedules;
    const monitoring = new Monitoring({ ...serverOptions, pool, s3, backups, table, control, status, mount: mounted });
    this.#monitoring = monitoring;
    reportGivenWay(this.#options.definition.name, schedules, audit, monitoring.events);

    const server = { ...schedules, pool, events: monitoring.events, folders, name: definition.name, cluster: front };
    backups.backupContext.configuration = (withSecrets) => collectConfiguration(server, withSecrets);

    const { operator } = monitoring.web;
    // Each request adds the mount and the S3 server to these, because those two change.
    const operationServices = {
      ...schedules,
      audit,
      tasks: this.#tasks,
      events: monitoring.events,
      metrics: monitoring,
      cluster: front,
      status,
      send,
      operator,
      isServer: definition.server !== undefined,
      folders,
      name: definition.name,
      pool,
      store,
      clock: systemClock,
      log,
      scopes: scopeNames(table),
      checkNewDisk,
      hidesFiles: () => this.#session.hidesFiles(),
    };
    const host = (): OperationContext => ({ ...operationServices, mount: mounted(), server: s3.report });
    const service = withServer(this.#service(pool, s3, monitoring), {
      folders,
      definition,
      pool,
      operator,
      listen: () => this.#openPorts(s3, monitoring),
    });
    const runLocally = async ({ operation, request, ...origin }: OperationCall): Promise<unknown> => {
      if (this.#closing !== undefined && operation.whileStopping !== true) {
        throw new OperatingError('ECONNRESET', 'the daemon is shutting down');
      }
      if (request.all_partitions === true || (request.only_partitions ?? request.on_host) !== undefined) {
        refuse('EINVAL', 'the pool is not a cluster');
      }
      if (operation.on === 'service') return operation.run(service, request, origin);
      return operation.run(host(), request, origin);
    };

    const durable = (): Promise<void> => pool.index.durable();
    if (definition.cluster !== undefined) await front?.adoptMounts({ pool, status }, definition.cluster.node.name);
    if (definition.cluster !== undefined) await front?.serveLoans(pool, definition.cluster.name);
    await front?.attach({
      store: objects,
      durable,
      templates: must(this.#options.templatesOf, 'a partition has templates')(pool),
      // No further request follows that of another partition.
      control: (sent) => {
        const ended = new AbortController();
        const call = { ...table.parse(sent), connection: ended.signal, caller: undefined };
        return runLocally(call).finally(() => ended.abort());
      },
    });

    // A partition needs the node for this, which in turn waits for the partition.
    if (front === undefined) await settleInterruptedApply(host());
    else void settleInterruptedApply(host());

    const isPidOptional = readOnly || this.#session.takesOver;
    await writePid(folders, definition.name).catch(isPidOptional ? ignoreOptionalStep : undefined);

    await this.#leaveLastMountpoint();

    this.#control = await ControlServer.open(paths.socket, table, control);
    if (!this.#isPartition) await linkSocket(folders, definition).catch(ignoreOptionalStep);
    this.#stopReachabilityChecks = stayReachable(this.#control, folders, definition.name, log);

    if (mountpoint === undefined) {
      log('info', `open without a mount, for "ostraka ${this.#work}"`, { epoch: pool.log.epoch });
    } else {
      const mount = await this.#session.mountAt(mountpoint, pool, status, () => this.#tasks.runs('restore'));
      void this.#closeAfter(mount, pool).catch(ignoreReportedElsewhere);
    }

    await monitoring.events.start(this.#lasting);
    pool.namespace.losses.watch((error) => this.#recordLoss(error));
    if (!this.#lasting || this.#closing !== undefined || this.handsOver) return;
    audit.recordStart({ mountpoint, readOnly });
    schedules.scheduler.task.start(0);
    await this.#startObjectChanges();
    if (s3.failure !== undefined && this.#options.needsS3 === true) throw s3.failure;
  }

  /** After any unmount, ours or an external one, nothing is left to serve. An abort is no request to stop. */
  async #closeAfter(mount: Mount, pool: Pool): Promise<void> {
    // The servers may take seconds to stop, and the writes of a mount without DESTROY must not wait for them.
    void mount.closed.then(() => pool.namespace.syncAll().catch(ignoreReportedElsewhere));
    const isAborted = await endsByAbort(mount);
    if (isAborted && this.#stopping === undefined && !this.#isClosing() && !this.handsOver) {
      this.#options.log('error', ABORTED_MESSAGE);
      this.#monitoring?.events.record({ kind: 'mount-aborted', severity: 'warning', message: ABORTED_MESSAGE });
      this.#session.expectNextDaemon();
      this.#handedOver = { connection: undefined, command: daemonCommand() };
    }
    await this.#close();
  }

  /** A dead daemon's mount keeps programs out of the bare mount point, until the pool is mounted there or elsewhere. */
  async #leaveLastMountpoint(): Promise<void> {
    const { mountpoint, definition, log } = this.#options;
    const path = definition.lastMountpoint;
    if (mountpoint === undefined || path === null || path === mountpoint || this.#session.takesOver) return;
    // This process has locked the disks, so the mount is not that of a running daemon.
    const removed = await cleanStaleMount(path).catch(orElse(0));
    if (removed > 0) log('info', 'the mount of a dead daemon was removed', { path });
  }

  /**
   * Starts the schedules and servers that change objects. They start after the mount, because their changes must reach
   * the kernel's cache (I11).
   */
  async #startObjectChanges(): Promise<void> {
    this.#schedules?.lifecycle.task.start();
    void this.#schedules?.targets.start();
    if (!this.#options.mountOptions.readOnly) {
      this.#schedules?.backups.start();
      this.#schedules?.scrubs.start();
      this.#schedules?.undoExpiry.start(0);
    }
    this.#schedules?.migrations.start();
    if (this.#holdsPorts) return;
    await this.#s3?.start();
    await this.#monitoring?.startServing();
  }

  /** S3 comes last, because its port tells that the whole server is ready. */
  async #openPorts(s3: S3Service, monitoring: Monitoring): Promise<void> {
    this.#holdsPorts = false;
    await monitoring.startServing();
    if (monitoring.web.failure !== undefined) throw monitoring.web.failure;
    if (this.#isClosing() || this.handsOver) refuse('ECONNRESET', 'the daemon is shutting down');
    await s3.start();
    if (s3.failure !== undefined) throw s3.failure;
  }

  async #stopObjectChanges(): Promise<void> {
    await this.#schedules?.migrations.stop();
    const { lifecycle, backups, targets, scrubs, undoExpiry } = this.#schedules ?? {};
    await Promise.all([
      this.#s3?.stop(),
      this.#monitoring?.stopServing(),
      lifecycle?.stop(),
      backups?.stop(),
      targets?.stop(),
      scrubs?.stop(),
      undoExpiry?.stop(),
      this.#tasks.interrupt(),
    ]);
  }

  /** Commands reach the daemon of a partition only through a node. */
  get #isPartition(): boolean {
    return this.#options.definition.cluster !== undefined;
  }

  /** `ostraka serve` started the daemon. */
  get #served(): boolean {
    return this.#options.work === SERVE;
  }

  /** The daemon outlives the command that started it. */
  get #lasting(): boolean {
    return this.#options.mountpoint !== undefined || this.#served;
  }

  /** Why the pool is read-only, apart from a read-only mount that the operator asked for. */
  get readOnlyReason(): string | undefined {
    // An unmount can come before the start is reported, and a closed pool refuses changes too.
    return this.#isClosing() ? undefined : this.#pool?.readOnlyReason;
  }

  /** Too few data disks are online to store or read a blob. */
  get lacksDisks(): boolean {
    const { diskSet } = must(this.#pool, 'the pool is open');
    const online = diskSet.members().filter(({ member, disk }) => member.role === 'data' && disk !== undefined);
    return online.length < diskSet.membership.k;
  }

  /** Names the settings on which the pool's definition and its disks disagreed, and files in the bare mount point. */
  get notices(): readonly string[] {
    const notices = [...(this.#pool?.settingsStore.notices ?? []), this.#session.strayFilesNotice];
    return notices.filter((notice) => notice !== undefined);
  }

  async status(): Promise<StatusReport> {
    const { definition, mountOptions } = this.#options;
    const pool = must(this.#pool, 'an open pool has a status');
    const start = this.#started ? {} : { starting: true };
    const whereabouts = await this.#session.whereabouts();
    const report = await reportPool({
      pool,
      name: definition.name,
      ...whereabouts,
      ...(!this.#lasting && { work: this.#work }),
      served: this.#lasting,
      s3: this.#s3,
      audit: this.#audit,
      snapshots: this.#schedules === undefined ? undefined : await reportSnapshots(pool, this.#schedules.scheduler),
      copies: this.#schedules?.backups,
      targets: await this.#schedules?.targets.reports(),
      stateFolder: this.#options.folders.state,
      readOnly: mountOptions.readOnly,
      tooManyFiles: this.#session.state?.overfull,
      endsBecause: this.#session.endsBecause,
      frontEnd: this.#session.mount === undefined ? null : reportFrontEnd(this.#session.mount, loopDelay()),
    });

    const uploadTotals = await pool.namespace.objects.uploads.totals();
    const uploads = summariseUploads(uploadTotals.values());
    const annotated = this.#monitoring?.events.annotate(report) ?? report;
    return { ...annotated, ...start, uploads, console: this.#monitoring?.web.report ?? null };
  }

  /**
   * Sends a request through the mount, and hangs as long as that request does. Resolves at once if nothing is mounted.
   */
  async probe(): Promise<void> {
    const mount = this.#session.mount;
    const place = this.#closing === undefined ? await mount?.place() : undefined;
    // A probe in progress would make the unmount fail.
    if (place === undefined || this.#stopping !== undefined || this.handsOver) return;
    await this.#session.probe(place);
  }

  get #work(): string {
    return this.#options.work ?? 'something';
  }

  /**
   * Tells a daemon without a mount that the command that started it is finished. It closes when the last connection
   * ends.
   */
  release(): void {
    if (this.#released || this.#lasting) return;
    this.#released = true;
    void this.#control?.idle().then(() => this.#close().catch(ignoreReportedElsewhere));
  }

  /**
   * Unmounts, makes everything durable and releases the disks.
   * @param lazy unmount even if files are open: the mount disappears at once, and programs get some time to finish
   * @throws OperatingError EBUSY if files are open, in which case the daemon keeps serving; or the error that kept
   * changes from becoming durable
   */
  async stop(lazy: boolean): Promise<void> {
    if (this.handsOver) {
      throw new OperatingError('EBUSY', 'the daemon is being replaced', { hint: 'Try again in a moment.' });
    }
    // A non-lazy unmount that is in progress may still be refused.
    if (lazy) await this.#stopping?.catch(ignoreReportedElsewhere);
    this.#stopping ??= this.#session.unmount(lazy).finally(() => {
      this.#stopping = undefined;
    });
    await this.#stopping;
    await this.#close();
  }

  /**
   * Makes everything durable and releases the disks, but leaves the mount and its open files to the next daemon.
   * @param command starts the next daemon: program, options and main module
   * @throws OperatingError EBUSY or EOPNOTSUPP if the mount cannot be handed over; the daemon then keeps serving
   */
  async handOver(command: readonly string[]): Promise<void> {
    if (!this.#served) this.#needMount();
    const mount = this.#session.mount;
    const isStarting = mount === undefined && !this.#served;
    const isStopping = this.#stopping !== undefined || this.#closing !== undefined || this.handsOver;
    if (isStarting || isStopping) {
      throw new OperatingError('EBUSY', 'the daemon is starting or stopping');
    }
    if (mount === undefined) {
      this.#handedOver = { connection: undefined, command };
      return this.#close();
    }

    this.#handingOver = true;
    try {
      // The work in progress ends first, because the commit path refuses its changes once the mount is suspended.
      await this.#stopObjectChanges();
      await this.#session.probing;
      this.#suspended = true;
      // A transaction that has just passed that guard must commit before the mount sends its last notifications.
      await this.#pool?.namespace.metadataStore.exclusively(() => undefined);
      this.#handedOver = { connection: await mount.suspend(), command };
    } catch (error) {
      this.#suspended = false;
      if (!this.#isClosing()) await this.#startObjectChanges();
      throw error;
    } finally {
      this.#handingOver = false;
    }

    // Include unlinked files, because the programs that have them open continue to use them.
    const { namespace } = must(this.#pool, 'a mounted pool is open');
    await namespace.syncAll(true).catch(ignoreReportedElsewhere);
    await keepGhosts(this.#options.folders, this.#options.definition, namespace.ghosts(), this.#options.keys);
    await this.#close();
  }

  /**
   * Like `handOver`. A mount that cannot be handed over is unmounted, for the next daemon to mount it again.
   * @throws OperatingError EBUSY
   */
  async reopen(command: readonly string[]): Promise<void> {
    try {
      if (this.#served || this.#session.state !== undefined) return await this.handOver(command);
    } catch (error) {
      if (!isErrno(error, 'EOPNOTSUPP')) throw error;
    }
    if (this.#stopping !== undefined || this.#closing !== undefined) return;
    this.#handedOver = { connection: undefined, command };
    await this.#session.unmountForNextDaemon().catch((error: unknown) => {
      this.#handedOver = undefined;
      throw error;
    });
  }

  /** Would opening the pool again make it writable? Undefined for a pool that was opened with a majority. */
  worthReopening(): Promise<boolean> | undefined {
    return this.#pool?.log.worthReopening?.();
  }

  /** The daemon is handing its mount over, and serves no more requests. */
  get handsOver(): boolean {
    return this.#handingOver || this.#handedOver !== undefined;
  }

  /** What `handOver` leaves to the next daemon. */
  get handedOver(): HandedOver | undefined {
    return this.#handedOver;
  }

  /** The FUSE connection, if another daemon could take over the mount after a crash of this one. */
  get connection(): number | undefined {
    return this.#session.mount?.connectionToKeep();
  }

  #isClosing(): boolean {
    return this.#closing !== undefined;
  }

  /** Closes the pool and the socket. Later calls return the same promise. */
  #close(): Promise<void> {
    this.#closing ??= this.#closeAll();
    this.#closingBegun.resolve();
    this.#stopped.resolve(this.#closing);
    return this.#closing;
  }

  async #closeAll(): Promise<void> {
    const { folders, definition, log } = this.#options;
    const paths = poolPaths(folders, definition.name);
    this.#stopReachabilityChecks?.();
    this.#control?.stopListening();
    try {
      await Promise.all([this.#stopObjectChanges(), this.#schedules?.scheduler.stop()]);
      await this.#options.front?.drain();
      // After a handover, and in a cluster, the next daemon is waiting and writes the backup itself.
      if (this.#started && !this.handsOver && !this.#isPartition) {
        await this.#pool?.services?.renewal.finish();
        if (this.#lasting) await this.#pool?.backupSchedule?.finish();
      }
      await this.#pool?.namespace.checkNothingWaits().catch((error: unknown) => this.#recordLoss(error));
      await this.#monitoring?.events.stop();
      await this.#pool?.close();
      if (this.#pool?.log.hasUndurable === true) {
        log('warn', 'the disks are released, but the latest changes are not durable');
      } else if (this.#pool !== undefined) {
        log('info', 'everything is durable, the disks are released');
      }
    } finally {
      if (this.#pool !== undefined && this.#handedOver === undefined) {
        await rm(paths.pid, { force: true });
        if (!this.#isPartition) await unlinkSocket(folders, definition);
        // If this daemon failed before it served the inherited mount, keep the state for the next one.
        if (!this.#session.takesOver || this.#session.mount !== undefined) {
          await removeMountState(folders, definition).catch(ignoreInCleanup);
        }
      }
    }
  }

  #recordLoss(thrown: unknown): void {
    const message = `Data written through the mount is lost: ${asOperatingError(thrown).message}. The daemon's log names the inodes.`;
    this.#monitoring?.events.record({ kind: 'writes-lost', severity: 'critical', message });
  }

  /** Completes the audit log, sends the pending answers and closes the control connections. */
  async endControl(): Promise<void> {
    // The FUSE connection ends before umount(2) returns, by seconds on a busy machine. The answer to a stop waits for
    // both.
    await this.#stopping?.catch(ignoreReportedElsewhere);
    await this.#session.leaveMountpoint();
    await this.#audit?.close();
    await this.#control?.close();
    // An action that the end of its connection has aborted gets its line only now.
    await this.#audit?.close();
  }

  #service(pool: Pool, s3: S3Service, monitoring: Monitoring): ControlService {
    const served = this.#served;
    return {
      status: () => this.status(),
      writers: async () => {
        if (served) return { mountpoint: null, paths: [] };
        const mountpoint = await this.#needPlace();
        const paths = await findInodePaths(pool.index, systemClock, pool.namespace.writers());
        return { mountpoint, paths };
      },
      release: () => {
        this.release();
        return (this.#control?.connections ?? 0) > 1;
      },
      restart: async (command) => {
        await pool.namespace.checkNothingWaits();
        await this.handOver(command);
        return served;
      },
      stop: async (lazy) => {
        const stopsServedBackup = lazy && this.#work === SERVED_BACKUP;
        if (!served && !stopsServedBackup) this.#needMount();
        if (!lazy) await pool.namespace.checkNothingWaits();
        const stalled = watchStalls(pool.diskSet);
        await this.stop(lazy);
        const lost = pool.namespace.losses.takeUnreported()?.message;
        const durable = pool.log.hasUndurable !== true && lost === undefined;
        return { stalled_disks: stalled(), durable, served, ...(lost !== undefined && { lost }) };
      },
      stopProgress: () => ({
        step: this.#stopStep,
        opened_for: this.#openedFor,
        ...reportUnwritten(pool),
      }),
      configureS3: async (settings) => {
        if (settings?.compat !== undefined && s3.settings?.compat === undefined) {
          await checkNoLeadingSlashes(pool.namespace.objects);
        }
        await s3.configure(settings);
        return s3.report;
      },
      configureWebsites: (settings) => s3.configureWebsites(settings),
      configureConsole: (settings) => monitoring.configureConsole(settings),
      login: (origin) => monitoring.login(origin),
      alerts: monitoring.alerts,
      clusterReport: () => refuse('EINVAL', 'the pool is not a cluster'),
    };
  }

  get #stopStep(): 'closing' | 'unmounting' | 'serving' {
    if (this.#closing !== undefined) return 'closing';
    return this.#stopping === undefined ? 'serving' : 'unmounting';
  }

  get #openedFor(): 'mount' | 'serving' | 'reading' | 'command' {
    const { mountpoint, mountOptions } = this.#options;
    if (mountpoint !== undefined) return 'mount';
    if (this.#served) return 'serving';
    return mountOptions.readOnly ? 'reading' : 'command';
  }

  /** Returns the current path of the mount. */
  async #needPlace(): Promise<string> {
    const place = await this.#session.mount?.place();
    if (place !== undefined) return place;
    throw new OperatingError('ENOTCONN', `nothing is mounted at ${this.#needMount()} any more`, {
      hint: 'Programs may still have files open there.',
    });
  }

  #needMount(): string {
    const { mountpoint, definition } = this.#options;
    if (mountpoint !== undefined) return mountpoint;
    throw new OperatingError(
      'ENOTCONN',
      `pool "${definition.name}" is not mounted: it is open for "ostraka ${this.#work}", process ${process.pid}`,
    );
  }
}
