/**
 * Renders a pool's metrics for Prometheus, and keeps its traffic history. This file loads prom-client, so the daemon
 * imports it only while the console is enabled. docs/reference/metrics.md lists the metrics.
 */
import type { TrafficHistory } from '../api/traffic-report.js';
import { SharedStatus } from '../health/shared-status.js';
import { addActivityMetrics } from './activity-metrics.js';
import { STATUS_WAIT_MS } from './limits.js';
import { HEALTH_STATES, Scrape, stateSet } from './scrape.js';
import type { MetricsSources } from './sources.js';
import { addStatusMetrics } from './status-metrics.js';
import { TrafficSampler } from './traffic-history.js';

/** A pool's metrics and traffic history. It samples the traffic from its construction until `stop`. */
export class PoolMetrics {
  readonly #sources: MetricsSources;
  readonly #sampler: TrafficSampler;
  readonly #status: SharedStatus;

  constructor(sources: MetricsSources) {
    this.#sources = sources;
    this.#status = new SharedStatus(() => sources.status(), sources.clock);
    this.#sampler = new TrafficSampler(sources);
  }

  stop(): void {
    this.#sampler.stop();
  }

  history(after?: number): TrafficHistory {
    return this.#sampler.history(after);
  }

  /** Resolves within STATUS_WAIT_MS. If no new status is ready by then, it uses the last one. */
  async render(): Promise<{ contentType: string; text: string }> {
    const fresh = (await this.#status.next(STATUS_WAIT_MS)) !== undefined;
    const { last } = this.#status;
    const scrape = new Scrape(this.#sources.name);
    // An old status cannot show that the pool is healthy now (I8).
    const health = last === undefined || (!fresh && last.status.health === 'good') ? 'unknown' : last.status.health;
    const ageSeconds = last && Math.round(this.#sources.clock.monotonicMs() - last.monotonicMs) / 1000;
    scrape.gauge(
      'health',
      'The current health of the pool has the value 1.',
      stateSet('health', HEALTH_STATES, health),
    );
    scrape.gauge('status_age_seconds', 'The age of the figures on health, space and disks.', ageSeconds);
    if (last !== undefined) addStatusMetrics(scrape, last.status);
    addActivityMetrics(scrape, this.#sources);
    return scrape.render();
  }
}
