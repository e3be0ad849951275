/** The services through which an operator watches a running pool. `Daemon` starts and stops them. */
import type { Origin, LoginReport, ReceiverStore } from '../admin/api/operation-context.js';
import { systemClock } from '../base/async/clock.js';
import { refuse } from '../base/errors.js';
import type { ConsoleSettings } from '../pool/config/console-settings.js';
import { EventService } from '../admin/monitoring/alerts/event-service.js';
import { changeReceivers } from '../admin/monitoring/alerts/receivers.js';
import type { ConsoleReport } from '../admin/monitoring/api/server-report.js';
import type { TrafficHistory } from '../admin/monitoring/api/traffic-report.js';
import { ownCaller } from '../admin/monitoring/audit/caller.js';
import type { PoolMetrics } from '../admin/monitoring/metrics/pool-metrics.js';
import type { MetricsSources } from '../admin/monitoring/metrics/sources.js';
import { ConsoleService, type ConsoleServiceOptions } from './console-service.js';
import type { S3Service } from './s3-service.js';

export type MonitoringOptions = Omit<ConsoleServiceOptions, 'metrics'> &
  Pick<MetricsSources, 'mount'> & { readonly s3: Pick<S3Service, 'counters' | 'consoleChanged'> };

export class Monitoring {
  readonly web: ConsoleService;
  /** Unlike the others, it also runs while the pool is open for one command. */
  readonly events: EventService;
  readonly alerts: ReceiverStore = {
    receivers: async () => ({ items: await this.events.receivers() }),
    changeReceivers: (edit) => changeReceivers(this.#options.folders, this.#options.definition.name, edit),
  };
  readonly #options: MonitoringOptions;
  #metrics: Promise<PoolMetrics> | undefined;
  #starting: Promise<void> | undefined;

  constructor(options: MonitoringOptions) {
    this.#options = options;
    const metrics = (): ReturnType<PoolMetrics['render']> => this.#renderMetrics();
    this.events = new EventService({ ...options, cluster: options.front?.shared });
    this.web = new ConsoleService({ ...options, metrics });
  }

  /** The daemon calls this once the pool is mounted or served, and again if it could not hand its mount over. */
  async startServing(): Promise<void> {
    const start = async (): Promise<void> => {
      await this.web.start();
      if (this.web.settings !== undefined) await this.#startMetrics();
    };
    const { front } = this.#options;
    if (front === undefined) {
      await start();
    } else if (front.partition === 0) {
      // A new leader must not keep S3 waiting while the console's code loads.
      this.#starting = start();
    } else {
      front.openConsole = () => {
        this.#starting ??= start();
        return this.#starting;
      };
    }
  }

  /** When this resolves, no request of the console uses the pool. */
  async stopServing(): Promise<void> {
    if (this.#options.front !== undefined) this.#options.front.openConsole = undefined;
    await this.#starting;
    await this.web.stop();
    await this.#stopMetrics();
  }

  async configureConsole(settings: ConsoleSettings | undefined): Promise<ConsoleReport | null> {
    await this.web.configure(settings);
    this.#options.s3.consoleChanged();
    if (this.web.server === undefined) await this.#stopMetrics();
    else await this.#startMetrics();
    return this.web.report;
  }

  async login({ caller }: Origin): Promise<LoginReport> {
    await this.#starting;
    return this.web.login(caller ?? ownCaller());
  }

  async history(after: number | undefined): Promise<TrafficHistory> {
    await this.#options.front?.openConsole?.();
    if (this.#metrics === undefined) refuse('ENOTCONN', 'the traffic is sampled only while the console runs');
    const metrics = await this.#metrics;
    return metrics.history(after);
  }

  /** Returns the text of /metrics. */
  async text(): Promise<string> {
    const { text } = await this.#renderMetrics();
    return text;
  }

  async #renderMetrics(): ReturnType<PoolMetrics['render']> {
    const metrics = await this.#startMetrics();
    return metrics.render();
  }

  #startMetrics(): Promise<PoolMetrics> {
    const { definition, pool, status, mount, s3 } = this.#options;
    const sources = { name: definition.name, pool, status, mount, clock: systemClock, s3Counters: () => s3.counters };
    this.#metrics ??= import('../admin/monitoring/metrics/pool-metrics.js').then(
      (module) => new module.PoolMetrics(sources),
    );
    return this.#metrics;
  }

  async #stopMetrics(): Promise<void> {
    const loading = this.#metrics;
    this.#metrics = undefined;
    const metrics = await loading;
    metrics?.stop();
  }
}
