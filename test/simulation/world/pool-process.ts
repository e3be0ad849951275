/** The state of one simulated daemon process. */
import type { Pool } from '../../../src/pool/pool.js';
import type { SimulatedDisk } from '../../support/simulated/disk.js';
import type { QuorumLog } from '../../../src/metadata/quorum/api/quorum-log.js';
import type { SimulatedWorking } from './replicas.js';
import type { VirtualTime } from './virtual-time.js';
import { ProcessClock } from './virtual-time.js';

export class PoolProcess {
  readonly disks = new Set<SimulatedDisk>();
  readonly clock: ProcessClock;
  working: SimulatedWorking | undefined;
  log: QuorumLog | undefined;
  pool: Pool | undefined;
  /** The messages that the process has logged. */
  readonly messages: string[] = [];
  /** Another one has taken over. */
  fenced = false;
  /** How much of the log that one found: what is behind it is gone. */
  leftPosition = Infinity;

  constructor(
    time: VirtualTime,
    /** Shared memory of its boot. */
    readonly journal: ArrayBuffer,
    readonly bootId: string,
    readonly host: number,
  ) {
    this.clock = new ProcessClock(time);
  }
}
