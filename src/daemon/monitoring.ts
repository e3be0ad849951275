/** The services through which an operator watches a running pool. `Daemon` starts and stops them, and passes their requests on. */
import { OperatingError } from '../base/errors.js';
import { EventService } from './alerts/event-service.js';
import { ConsoleService, type ConsoleServiceOptions } from './console/console-service.js';
import { ownCaller, type Caller } from './control/caller.js';
import type { ControlRequest } from './control/control-protocol.js';

const VERBS = ['console', 'console-login', 'events', 'alert-test'] as const;

export type MonitoringRequest = Extract<ControlRequest, { verb: (typeof VERBS)[number] }>;
export type MonitoringOptions = Omit<ConsoleServiceOptions, 'metrics'>;

export function isMonitoringRequest(request: ControlRequest): request is MonitoringRequest {
  return (VERBS as readonly string[]).includes(request.verb);
}

export class Monitoring {
  readonly web: ConsoleService;
  /** Unlike the others, it also runs while the pool is open for one command. */
  readonly events: EventService;

  constructor(options: MonitoringOptions) {
    const metrics = (): never => {
      throw new OperatingError('ENOSYS', 'there are no metrics');
    };
    this.events = new EventService(options);
    this.web = new ConsoleService({ ...options, metrics });
  }

  /** The daemon calls this once the pool is mounted or served, and again if it could not hand its mount over. */
  async startServing(): Promise<void> {
    await this.web.start();
  }

  /** When this resolves, no request of the console uses the pool. */
  async stopServing(): Promise<void> {
    await this.web.stop();
  }

  async handle(request: MonitoringRequest, caller: Caller | undefined): Promise<unknown> {
    switch (request.verb) {
      case 'events':
      case 'alert-test':
        return this.events.handle(request);
      case 'console':
        await this.web.configure(request.settings);
        return this.web.report;
      case 'console-login':
        return this.web.login(caller ?? ownCaller());
    }
  }
}
