/**
 * Starts the servers for `ostraka server`, and keeps a copy of their settings and of the alert receivers in the index.
 * A machine that has only the disks takes them from there, once. From then on its own files count, and every change of
 * them is copied before it is made. The copy keeps the last settings of S3 and the console while those are disabled,
 * because the next start must not serve them without their protections.
 */
import { statfs } from 'node:fs/promises';
import { isDeepStrictEqual } from 'node:util';
import * as v from 'valibot';
import type { OperatorAccount } from '../admin/access/operator-account.js';
import { setRoot } from '../admin/accounts/root.js';
import type { ControlService, ServerControl } from '../admin/api/operation-context.js';
import { must } from '../base/assert.js';
import { Mutex } from '../base/async/mutex.js';
import { text } from '../base/data/schemas.js';
import { asOperatingError, OperatingError } from '../base/errors.js';
import { DAY_MS, MiB } from '../base/limits.js';
import { consoleSettingsSchema } from '../pool/config/console-settings.js';
import type { Folders } from '../pool/config/folders.js';
import { AUDIT_BYTES_DEFAULT, AUDIT_BYTES_MIN } from '../pool/config/limits.js';
import { changeDefinition, readDefinition, type PoolDefinition } from '../pool/config/pool-definition.js';
import { s3SettingsSchema, websiteSettingsSchema } from '../pool/config/s3-settings.js';
import { withServerOptions, type ServerOptions } from '../pool/config/server-settings.js';
import { isOnDisk } from '../pool/config/state-on-disks.js';
import { readOnlyError } from '../metadata/index/api/index-store.js';
import { decodeSetting, encodeSetting, serverSettingsKey } from '../metadata/index/schema/pool-rows.js';
import { readReceiverList, receiverListSchema, restoreReceivers } from '../admin/monitoring/alerts/receivers.js';
import { snakeCase } from '../base/values/snake-case.js';
import type { Pool } from '../pool/pool.js';
import { ignoreAsUnknown, ignoreInCleanup } from '../base/expected-errors.js';

const SCRUB_INTERVAL_MS = 30 * DAY_MS;
/** The pool leaves a fiftieth of a disk free. The audit log may take a quarter of that. */
const AUDIT_SHARE = 1 / 200;

const copySchema = v.object({
  s3: v.optional(s3SettingsSchema),
  website: v.optional(websiteSettingsSchema),
  console: v.optional(consoleSettingsSchema),
  alerts: v.optional(receiverListSchema),
});

type Copy = v.InferOutput<typeof copySchema>;

interface Dependencies {
  readonly folders: Folders;
  readonly definition: PoolDefinition;
  readonly pool: Pool;
  readonly operator: OperatorAccount;
  readonly listen: ServerControl['listen'];
}

/** Disabling the console revokes its token. */
const withoutToken = (settings: Copy['console']): Copy['console'] =>
  settings && { ...settings, metricsTokenSha256: undefined };

/** Returns the settings that a start begins with. */
function earlierServers(own: Copy, copy: Copy, isNew: boolean): Copy {
  if (!isNew) return { s3: own.s3 ?? copy.s3, console: own.console ?? withoutToken(copy.console) };
  // An `enable` before this machine's first start knew nothing of the copy, so it has removed no protection.
  return {
    s3: own.s3 === undefined ? copy.s3 : { ...copy.s3, ...own.s3 },
    console: own.console === undefined ? copy.console : { ...copy.console, ...own.console },
  };
}

/** An option that has always been given may undo what a command has set since. The addresses belong to each start. */
function overridden(server: string, before: object | undefined, after: object): string[] {
  const present = new Map(Object.entries(after));
  const stored = new Map(Object.entries(before ?? after));
  const names = [...new Set([...stored.keys(), ...present.keys()])].filter(
    (name) => name !== 'host' && name !== 'port',
  );
  const changed = names.filter((name) => !isDeepStrictEqual(stored.get(name), present.get(name)));
  if (changed.length === 0) return [];
  return [
    `the options of this start have changed these stored settings of ${server}: ${changed.map(snakeCase).join(', ')}.`,
  ];
}

function failsWith(outcome: string): (thrown: unknown) => never {
  return (thrown) => {
    const { code, message } = asOperatingError(thrown);
    throw new OperatingError(code, `${outcome}: ${message}`);
  };
}

class Server implements ServerControl {
  readonly #storing = new Mutex();
  /** The settings of S3 and the console before `start`. */
  #beforeStart: Copy | undefined;

  constructor(
    private readonly service: ControlService,
    private readonly dependencies: Dependencies,
  ) {}

  async start(user: string, password: string, options: ServerOptions): Promise<string[]> {
    const { folders, definition, pool, operator } = this.dependencies;
    const warnings: string[] = [];
    const warn = (what: string, { message }: OperatingError): undefined => {
      warnings.push(`${what}: ${message}`);
    };

    const rootWarnings = await setRoot(pool.index, pool.namespace.objects.accounts, operator, user, password);
    warnings.push(...rootWarnings);
    await this.#setDefaults().catch((thrown: unknown) =>
      warn('the scrub schedule was not stored', asOperatingError(thrown)),
    );

    const own = await readDefinition(folders, definition.name);
    const isNew = own.server !== undefined && own.server.restored !== true;
    const needsCopy = isNew || own.s3 === undefined || own.console === undefined;
    const copy = needsCopy
      ? await this.#readCopy().catch((thrown: unknown) =>
          warn('the settings on the disks cannot be read, so the defaults apply', asOperatingError(thrown)),
        )
      : undefined;
    if (isNew && copy?.alerts !== undefined) await restoreReceivers(folders, definition.name, copy.alerts);

    const earlier = earlierServers(own, copy ?? {}, isNew);
    const wanted = withServerOptions(earlier, options);
    this.#beforeStart = earlier;
    warnings.push(
      ...overridden('S3', earlier.s3, wanted.s3),
      ...overridden('the console', earlier.console, wanted.console),
    );
    await this.service.configureS3(wanted.s3);
    await this.service.configureConsole(options.console === null ? undefined : wanted.console);
    const website = own.website ?? (isNew ? copy?.website : undefined);
    if (website !== undefined) {
      await this.service
        .configureWebsites(website)
        .catch((thrown: unknown) => warn('the websites are not served', asOperatingError(thrown)));
    }

    if (isNew) {
      await changeDefinition(folders, definition.name, (now) => ({
        ...now,
        website,
        server: now.server === undefined ? undefined : { ...now.server, restored: true },
      }));
    }
    await this.store(wanted).catch((thrown: unknown) => {
      warnings.push(asOperatingError(thrown).message);
    });
    return warnings;
  }

  async cancelStart(): Promise<void> {
    const { folders, definition } = this.dependencies;
    const earlier = this.#beforeStart;
    if (earlier?.s3 === undefined) return;
    await changeDefinition(folders, definition.name, (now) => ({
      ...now,
      s3: earlier.s3,
      console: now.console && earlier.console,
    }));
    await this.store(earlier);
  }

  listen(): Promise<void> {
    return this.dependencies.listen();
  }

  async reloadCertificates(): Promise<string[]> {
    // A daemon without HTTPS does not load the code for TLS.
    const { reloadKeyPairs } = await import('../frontend/s3/http/certificates.js');
    const problems = await reloadKeyPairs();
    return problems.map((problem) => `the old certificate stays in use: ${problem}`);
  }

  reportUnusableFile(): void {
    const message = 'The server could not use its configuration file. Its log says why';
    this.dependencies.pool.managed.problem = { message };
  }

  store(settings: Copy = {}): Promise<void> {
    return this.#storing
      .enqueue(() => this.#writeCopy(settings))
      .catch(failsWith('the settings apply, but are not on the disks, so a new container would lack them'));
  }

  /** Writes what `preview` returns to the disks, and then makes the change. A failure leaves both as they were. */
  change<T>(preview: () => Copy | Promise<Copy>, make: () => Promise<T>): Promise<T> {
    if (this.dependencies.definition.server === undefined) return make();
    return this.#storing.enqueue(async () => {
      const next = await preview();
      const before = await this.#readCopy().catch(ignoreAsUnknown);
      try {
        await this.#writeCopy(next).catch(
          failsWith('nothing was changed, because the disks cannot store the settings'),
        );
        return await make();
      } catch (error) {
        await this.#writeCopy({}, before).catch(ignoreInCleanup);
        throw error;
      }
    });
  }

  /** Copies this machine's settings, with `next` in place of some. */
  async #writeCopy(next: Copy, earlier?: Copy): Promise<void> {
    const { folders, definition, pool } = this.dependencies;
    const own = await readDefinition(folders, definition.name);
    if (own.server?.restored !== true) return;
    // A row that cannot be read is replaced.
    const stored = await this.#readCopy().catch(ignoreAsUnknown);
    const last = earlier ?? stored;
    const lastConsole = withoutToken(last?.console);
    const receivers = await readReceiverList(folders, definition.name);
    const { s3 = last?.s3, website, console = lastConsole, alerts = receivers } = { ...own, ...next };
    const json = JSON.stringify({ s3, website, console, alerts });
    if (isDeepStrictEqual(JSON.parse(json), stored)) return;

    if (!pool.index.writable) throw readOnlyError('EROFS');
    const value = encodeSetting(await pool.secrets.seal(json));
    await pool.index.transact((tx) => tx.put(serverSettingsKey(), value));
    await pool.index.durable();
  }

  async #readRow(): Promise<string | undefined> {
    const { index, secrets } = this.dependencies.pool;
    const value = await index.get(serverSettingsKey());
    return value === undefined ? undefined : secrets.open(decodeSetting(value));
  }

  async #readCopy(): Promise<Copy> {
    const json = await this.#readRow();
    const parsed = v.safeParse(v.pipe(text, v.parseJson(), copySchema), json ?? '{}');
    if (parsed.success) return parsed.output;
    throw new OperatingError('EBADMSG', 'they are damaged, or a newer release wrote them');
  }

  async #setDefaults(): Promise<void> {
    const { folders, pool } = this.dependencies;
    const { scrubIntervalMs, auditBytes } = pool.settingsStore.stored;
    const isChosen = scrubIntervalMs !== undefined && pool.settingsStore.scrubPresetAt === undefined;
    if (isChosen) return;

    const defaults: { scrubIntervalMs: number; auditBytes?: number } = { scrubIntervalMs: SCRUB_INTERVAL_MS };
    if (auditBytes === undefined && isOnDisk(folders.state)) {
      const { blocks, bsize } = await statfs(folders.state);
      const fittingBytes = Math.floor((blocks * bsize * AUDIT_SHARE) / MiB) * MiB;
      if (fittingBytes < AUDIT_BYTES_DEFAULT) defaults.auditBytes = Math.max(AUDIT_BYTES_MIN, fittingBytes);
    }
    await pool.changeSettings(defaults);
  }
}

/** Returns the service with `server`, and with changes that reach the disks. */
export function withServer(service: ControlService, dependencies: Dependencies): ControlService {
  const server = new Server(service, dependencies);
  const alerts = must(service.alerts, 'a daemon has receivers of its own');
  const changeReceivers: typeof alerts.changeReceivers = (edit) => {
    const preview = async (): Promise<Copy> => {
      const list = await readReceiverList(dependencies.folders, dependencies.definition.name);
      edit(list);
      return { alerts: list };
    };
    return server.change(preview, () => alerts.changeReceivers(edit));
  };
  const copying = <T>(next: Copy, make: () => Promise<T>): Promise<T> => server.change(() => next, make);
  return {
    ...service,
    server,
    configureS3: (s3) => copying({ s3 }, () => service.configureS3(s3)),
    configureWebsites: (website) => copying({ website }, () => service.configureWebsites(website)),
    configureConsole: (console) => copying({ console }, () => service.configureConsole(console)),
    alerts: { receivers: () => alerts.receivers(), changeReceivers },
  };
}
