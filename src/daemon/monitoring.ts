/** The services through which an operator watches a running pool. `Daemon` starts and stops them, and passes their requests on. */
import { systemClock } from '../base/async/clock.js';
import { OperatingError } from '../base/errors.js';
import { EventService } from '../monitoring/alerts/event-service.js';
import { ConsoleService, type ConsoleServiceOptions } from './console-service.js';
import { ownCaller, type Caller } from '../monitoring/audit/caller.js';
import type { ControlRequest } from '../admin/control-protocol.js';
import type { PoolMetrics } from '../monitoring/metrics/pool-metrics.js';
import type { MetricsSources } from '../monitoring/metrics/sources.js';
import type { S3Service } from './s3-service.js';

const VERBS = ['console', 'console-login', 'events', 'alert-test', 'traffic-history', 'audit-search', 'cluster-report', 'metrics'] as const;

export type MonitoringRequest = Extract<ControlRequest, { verb: (typeof VERBS)[number] }>;
export type MonitoringOptions = Omit<ConsoleServiceOptions, 'metrics'> &
  Pick<MetricsSources, 'mount'> & { readonly s3: Pick<S3Service, 'counters'> };

export function isMonitoringRequest(request: ControlRequest): request is MonitoringRequest {
  return (VERBS as readonly string[]).includes(request.verb);
}

export class Monitoring {
  readonly web: ConsoleService;
  /** Unlike the others, it also runs while the pool is open for one command. */
  readonly events: EventService;
  readonly #options: MonitoringOptions;
  #metrics: Promise<PoolMetrics> | undefined;
  #starting: Promise<void> | undefined;

  constructor(options: MonitoringOptions) {
    this.#options = options;
    const metrics = async (): ReturnType<PoolMetrics['render']> => (await this.#startMetrics()).render();
    this.events = new EventService(options);
    this.web = new ConsoleService({ ...options, metrics });
  }

  /** The daemon calls this once the pool is mounted or served, and again if it could not hand its mount over. */
  async startServing(): Promise<void> {
    const start = async (): Promise<void> => {
      await this.web.start();
      if (this.web.settings !== undefined) await this.#startMetrics();
    };
    // A new leader must not keep S3 waiting while the console's code loads.
    if (this.#options.front === undefined) await start();
    else this.#starting = start();
  }

  /** When this resolves, no request of the console uses the pool. */
  async stopServing(): Promise<void> {
    await this.#starting;
    await this.web.stop();
    await this.#stopMetrics();
  }

  async handle(request: MonitoringRequest, caller: Caller | undefined): Promise<unknown> {
    switch (request.verb) {
      case 'events':
      case 'alert-test':
        return this.events.handle(request);
      case 'console':
        await this.web.configure(request.settings);
        await (this.web.server === undefined ? this.#stopMetrics() : this.#startMetrics());
        return this.web.report;
      case 'console-login':
        await this.#starting;
        return this.web.login(caller ?? ownCaller());
      case 'traffic-history':
        if (this.#metrics === undefined) throw new OperatingError('ENOTCONN', 'the traffic is sampled only while the console runs');
        return (await this.#metrics).history(request.after);
      case 'metrics':
        return (await (await this.#startMetrics()).render()).text;
      case 'cluster-report':
        throw new OperatingError('EINVAL', 'the pool is not a cluster');
      case 'audit-search':
        return this.#options.audit.search(request);
    }
  }

  #startMetrics(): Promise<PoolMetrics> {
    const { definition, pool, status, mount, s3 } = this.#options;
    const sources = { name: definition.name, pool, status, mount, clock: systemClock, s3Counters: () => s3.counters };
    return (this.#metrics ??= import('../monitoring/metrics/pool-metrics.js').then((module) => new module.PoolMetrics(sources)));
  }

  async #stopMetrics(): Promise<void> {
    const metrics = this.#metrics;
    this.#metrics = undefined;
    (await metrics)?.stop();
  }
}
