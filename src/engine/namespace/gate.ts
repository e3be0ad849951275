/** Decides what background work may do while the pool is read-only, is undecided (I14), or doubts its clock. */
import { OperatingError } from '../../base/errors.js';
import type { Effect, TaskGate } from '../../base/tasks/task.js';
import type { MetadataStore } from './transactions/metadata-store.js';

export class PoolGate implements TaskGate {
  /** The index was restored, and the operator has not accepted it yet. It may lack newer files, locks and holds. */
  undecided = false;

  constructor(
    private readonly store: Pick<MetadataStore, 'index' | 'clockWatch'>,
    private readonly readOnly: boolean,
  ) {}

  refusal(effect: Effect): OperatingError | undefined {
    if (effect === 'reads') return undefined;
    if (this.readOnly || !this.store.index.writable) return new OperatingError('EROFS', 'the pool is open read-only');
    if (effect === 'writes') return undefined;
    const waits = `nothing ${effect === 'sends' ? 'is sent' : 'expires'} until the recovery is accepted`;
    if (this.undecided) return new OperatingError('EBUSY', `${waits} with "ostraka recover --discard-unknown"`);
    return effect === 'deletes-by-age' ? this.store.clockWatch.doubt() : undefined;
  }
}
