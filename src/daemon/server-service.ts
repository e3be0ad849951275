/**
 * Starts the servers for `ostraka server`, and keeps a copy of their settings and of the alert receivers in the index.
 * A machine that has only the disks takes them from there, once. From then on its own files count, and every change of
 * them is copied before it is answered.
 */
import { statfs } from 'node:fs/promises';
import * as v from 'valibot';
import type { OperatorAccount } from '../admin/access/operator-account.js';
import { setRoot } from '../admin/accounts/root.js';
import type { Service, ServerControl } from '../admin/api/host.js';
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
import type { Pool } from '../pool/pool.js';

const SCRUB_INTERVAL_MS = 30 * DAY_MS;
/** The pool leaves a fiftieth of a disk free. The audit log may take a quarter of that. */
const AUDIT_SHARE = 1 / 200;

const copySchema = v.object({
  s3: v.optional(s3SettingsSchema),
  website: v.optional(websiteSettingsSchema),
  console: v.optional(consoleSettingsSchema),
  alerts: v.optional(receiverListSchema),
});

interface Dependencies {
  readonly folders: Folders;
  readonly definition: PoolDefinition;
  readonly pool: Pool;
  readonly operator: OperatorAccount;
}

class Server implements ServerControl {
  readonly #storing = new Mutex();

  constructor(
    private readonly service: Service,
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
    const copy = isNew
      ? await this.#readCopy().catch((thrown: unknown) =>
          warn('the settings on the disks cannot be read, so the defaults apply', asOperatingError(thrown)),
        )
      : undefined;
    if (copy?.alerts !== undefined) await restoreReceivers(folders, definition.name, copy.alerts);

    const wanted = withServerOptions({ s3: own.s3 ?? copy?.s3, console: own.console ?? copy?.console }, options);
    await this.service.configureS3(wanted.s3);
    await this.service.configureConsole(wanted.console);
    const website = own.website ?? copy?.website;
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
    await this.store().catch((thrown: unknown) => {
      warnings.push(asOperatingError(thrown).message);
    });
    return warnings;
  }

  store(): Promise<void> {
    const { folders, definition, pool } = this.dependencies;
    const copy = async (): Promise<void> => {
      const { server, s3, website, console } = await readDefinition(folders, definition.name);
      if (server?.restored !== true) return;
      const alerts = await readReceiverList(folders, definition.name);
      const json = JSON.stringify({ s3, website, console, alerts });
      // A row that cannot be read is replaced.
      const stored = await this.#readRow().catch(asOperatingError);
      if (stored === json) return;

      if (!pool.index.writable) throw readOnlyError('EROFS');
      const value = encodeSetting(await pool.secrets.seal(json));
      await pool.index.transact((tx) => tx.put(serverSettingsKey(), value));
      await pool.index.durable();
    };

    if (definition.server === undefined) return Promise.resolve();
    return this.#storing.enqueue(copy).catch((thrown: unknown) => {
      const { code, message } = asOperatingError(thrown);
      throw new OperatingError(
        code,
        `the settings apply, but are not on the disks, so a new container would lack them: ${message}`,
      );
    });
  }

  async #readRow(): Promise<string | undefined> {
    const { index, secrets } = this.dependencies.pool;
    const value = await index.get(serverSettingsKey());
    return value === undefined ? undefined : secrets.open(decodeSetting(value));
  }

  async #readCopy(): Promise<v.InferOutput<typeof copySchema>> {
    const json = await this.#readRow();
    const parsed = v.safeParse(v.pipe(text, v.parseJson(), copySchema), json ?? '{}');
    if (parsed.success) return parsed.output;
    throw new OperatingError('EBADMSG', 'they are damaged, or a newer release wrote them');
  }

  async #setDefaults(): Promise<void> {
    const { folders, pool } = this.dependencies;
    const { scrubIntervalMs, auditBytes } = pool.settingsStore.stored;
    if (scrubIntervalMs !== undefined) return;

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
export function withServer(service: Service, dependencies: Dependencies): Service {
  const server = new Server(service, dependencies);
  const alerts = must(service.alerts, 'a daemon has receivers of its own');
  const thenStore = async <T>(change: Promise<T>): Promise<T> => {
    const result = await change;
    await server.store();
    return result;
  };
  return {
    ...service,
    server,
    configureS3: (settings) => thenStore(service.configureS3(settings)),
    configureWebsites: (settings) => thenStore(service.configureWebsites(settings)),
    configureConsole: (settings) => thenStore(service.configureConsole(settings)),
    alerts: { receivers: () => alerts.receivers(), changeReceivers: (edit) => thenStore(alerts.changeReceivers(edit)) },
  };
}
