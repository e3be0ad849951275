/**
 * Connects the loans of a partition with those of the others, through the peer service `loans`. It also carries their
 * parity.
 */
import { asOperatingError, refuse } from '../../base/errors.js';
import type { Code } from '../../base/values/code.js';
import type { LoanService, OtherStores } from '../../engine/namespace/api/loans.js';
import { PartitionCaller, serveCalls, type CallServer } from '../partitions/calls.js';
import { type ParityService, spreadParity } from '../partitions/shared-parity.js';
import type { Peers } from '../peers/peers.js';
import { listPartitions } from '../registry/registry.js';
import type { PartitionLeadership } from '../api/leadership.js';
import { proveLoss, type LostFileOptions } from '../../engine/durability/recover/lost-file.js';

const LOAN_SERVICE = 'loans';

export interface LoanServiceOptions {
  readonly pool: Omit<LostFileOptions, 'clock'> & {
    readonly members?: (ParityService & { parityOfOthers: number | undefined }) | undefined;
  };
  readonly leadership: PartitionLeadership;
  readonly stores: OtherStores & { close(): void };
  readonly peers: Peers;
  readonly socketOf: (service: string) => string;
}

/**
 * Connects a partition's loans with the other partitions, and answers their calls.
 * @throws OperatingError if the socket cannot be created
 */
export async function serveLoans({
  pool,
  leadership,
  stores,
  peers,
  socketOf,
}: LoanServiceOptions): Promise<CallServer> {
  const { loans } = pool.namespace;
  const { partition } = leadership;
  const confirm = (): Promise<unknown> => Promise.all([pool.index.durable(), leadership.confirm()]);
  const { service } = loans;
  const caller = new PartitionCaller<LoanService>(peers, LOAN_SERVICE);
  loans.connect({
    partition,
    partitions: () => listPartitions(peers.view),
    call: (to, name, argument) => caller.call(to, name, argument),
    stores,
    proveLoss: (location) => proveLoss(pool, location),
  });
  const methods: LoanService & ParityService = {
    raiseParity: async (code) => (pool.members ?? refuse('EROFS', 'the partition is read-only')).raiseParity(code),
    origins: (blobs) => service.origins(blobs).finally(confirm),
    update: (request) => service.update(request).finally(confirm),
    lost: (borrower) => service.lost(borrower).finally(confirm),
    lacking: (borrower) => service.lacking(borrower).finally(confirm),
    examine: (request) => service.examine(request).finally(confirm),
    prove: (blob) => service.prove(blob).finally(confirm),
    // The count is only an estimate.
    uses: (origin) => service.uses(origin),
    reclaim: () => service.reclaim(undefined),
    statement: (page) => service.statement(page).finally(confirm),
    isUndecided: () => service.isUndecided(undefined).finally(confirm),
    // A blob never changes, so only a failure needs a confirmation.
    read: (range) =>
      service.read(range).catch((error: unknown) => Promise.reject(asOperatingError(error)).finally(confirm)),
  };
  const server = await serveCalls(socketOf(LOAN_SERVICE), methods);
  loans.start();
  const ownCode = (): Code | undefined =>
    pool.namespace.metadataStore.classes.areUsed ? pool.diskSet.membership : undefined;
  const parity = new PartitionCaller<ParityService>(peers, LOAN_SERVICE);
  const { members } = pool;
  const noteConfirmed = (m: number): void => {
    if (members !== undefined) members.parityOfOthers = Math.max(m, members.parityOfOthers ?? 0);
  };
  noteConfirmed(pool.diskSet.membership.m);
  const stopSpreading = spreadParity(
    peers,
    ownCode,
    async (to, code) => (to === partition ? undefined : parity.call(to, 'raiseParity', code)),
    noteConfirmed,
  );
  return {
    async close() {
      stopSpreading();
      parity.close();
      await loans.close();
      await server.close();
      caller.close();
      stores.close();
    },
  };
}
