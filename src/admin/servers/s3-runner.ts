/**
 * What the S3 server of a daemon and the router of a node share: the server of websites, which runs only while S3 is
 * enabled.
 */
import { hostname } from 'node:os';
import type { Log } from '../../base/log.js';
import type { Folders } from '../../pool/config/folders.js';
import { must } from '../../base/assert.js';
import type { ConsoleSettings } from '../../pool/config/console-settings.js';
import {
  type PoolDefinition,
  readDefinition,
  storeS3Settings,
  storeWebsiteSettings,
} from '../../pool/config/pool-definition.js';
import type { S3Settings, WebsiteSettings } from '../../pool/config/s3-settings.js';
import type { S3Server, ServerFigures, WebsiteHosts } from '../../frontend/s3/api/server.js';
import {
  s3Report,
  type S3Report,
  websiteServerReport,
  type WebsiteServerReport,
} from '../monitoring/api/server-report.js';
import { ServerRunner, type ServerRunnerOptions } from '../../pool/process/server-runner.js';

export interface S3RunnerOptions {
  readonly folders: Folders;
  readonly definition: PoolDefinition;
  readonly log: Log;
  /** Returns the present settings of the console, whose host names serve no website. */
  readonly consoleSettings?: (() => ConsoleSettings | undefined) | undefined;
}

export type ServerSettings = S3Settings & { readonly websites?: WebsiteHosts };

interface Source extends Pick<ServerRunnerOptions<S3Settings, S3Server>, 'settings' | 'read' | 'fixedPart'> {
  readonly listen: (settings: ServerSettings, predecessor: S3Server | undefined) => Promise<S3Server>;
  /** A partition of a cluster stores no settings, and leaves websites to the nodes. */
  readonly isPartition?: boolean;
}

export class S3Runner extends ServerRunner<S3Settings, S3Server> {
  protected readonly websites: ServerRunner<WebsiteSettings, S3Server>;
  #started = false;
  /** The S3 settings that the server of websites follows. They stay while it closes. */
  #forWebsites: S3Settings | undefined;

  constructor(
    { folders, definition, log, consoleSettings }: S3RunnerOptions,
    { isPartition = false, ...source }: Source,
  ) {
    const { name } = definition;
    const store = (settings: S3Settings | undefined): Promise<void> =>
      isPartition ? Promise.resolve() : storeS3Settings(folders, name, settings);
    super({ name: 'S3', verb: 's3', log, store, update: (server, settings) => server.update(settings), ...source });
    const reserved = (): string[] => {
      const settings = consoleSettings?.();
      return settings === undefined ? [] : [settings.host, hostname().toLowerCase(), ...(settings.domains ?? [])];
    };
    const complete = ({ host, port, tls, domain }: WebsiteSettings): ServerSettings => ({
      ...must(this.#forWebsites, 'S3 is enabled'),
      host,
      port,
      tls,
      websites: { domain, reserved },
    });
    this.websites = new ServerRunner({
      name: 'the address of websites',
      verb: 'website',
      log,
      settings: isPartition ? undefined : definition.website,
      read: async () => (isPartition ? undefined : (await readDefinition(folders, name)).website),
      store: (settings) => storeWebsiteSettings(folders, name, settings),
      listen: (settings, predecessor) => source.listen(complete(settings), predecessor),
      update: (server, settings) => server.update(complete(settings)),
      fixedPart: () => this.#forWebsites && source.fixedPart?.(this.#forWebsites),
    });
  }

  /** The running server's figures, with the connections and the requests of the servers that it has replaced. */
  get figures(): ServerFigures | undefined {
    const { server } = this;
    if (server === undefined) return undefined;
    const { url, limits, workers } = server;
    const all = [server, ...this.retiring];
    const sum = (figure: (each: S3Server) => number): number => all.reduce((total, each) => total + figure(each), 0);
    const connections = sum(({ load }) => load.connections);
    const requests = sum(({ load }) => load.requests);
    const bytesIn = sum(({ bytesInFlight }) => bytesInFlight.bytesIn);
    const bytesOut = sum(({ bytesInFlight }) => bytesInFlight.bytesOut);
    const load = { ...server.load, connections, requests };
    return { url, limits, load, bytesInFlight: { bytesIn, bytesOut }, ...(workers && { workers }) };
  }

  get report(): S3Report | null {
    const report = s3Report(this.settings, this.figures, this.failure?.message);
    const website = this.#websiteReport();
    return report && website ? { ...report, website } : report;
  }

  override async start(): Promise<void> {
    this.#started = true;
    await super.start();
    await this.#followS3();
  }

  override async stop(): Promise<void> {
    this.#started = false;
    await Promise.all([super.stop(), this.websites.stop()]);
  }

  override async configure(settings: S3Settings | undefined): Promise<void> {
    await super.configure(settings);
    await this.#followS3();
  }

  /** Undefined disables websites. @throws OperatingError */
  async configureWebsites(settings: WebsiteSettings | undefined): Promise<WebsiteServerReport | null> {
    await this.websites.configure(settings);
    return this.#websiteReport();
  }

  /** Must follow each change of the console's settings. */
  consoleChanged(): void {
    this.websites.server?.hostsChanged?.();
  }

  #websiteReport(): WebsiteServerReport | null {
    const { settings, server } = this.websites;
    const failure = this.websites.failure ?? server?.workers?.failure;
    return websiteServerReport(settings, failure === undefined ? server?.url : undefined, failure?.message);
  }

  /** Both calls enter the runner's queue at once, so concurrent changes take effect in order. */
  async #followS3(): Promise<void> {
    const { settings, websites } = this;
    this.#forWebsites = settings ?? this.#forWebsites;
    if (this.#started && settings !== undefined) await Promise.all([websites.reapply(), websites.start()]);
    else await websites.stop();
  }
}
