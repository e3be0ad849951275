/** Finds the base and the checkpoint of a transfer, and writes its first record. */
import { isDeepStrictEqual } from 'node:util';
import type { IncomingTransfer } from '../../../engine/namespace/api/mirrors.js';
import { START } from '../../../engine/namespace/api/tree-changes.js';
import type { TreeTransfer } from '../../../metadata/index/schema/mirror-rows.js';
import type { PackEvidence, IncomingOptions, RestorePoint } from './api.js';
import type { RepositoryDependencies } from './dependencies.js';
import { stateAfterSweep } from './expiry.js';
import { bytesUnder, StoreIncoming } from './incoming.js';
import { expectedPoints, type RepositoryLogRecord, type RepositoryLogState } from './log.js';
import { isTreeComplete } from './marks.js';
import { packRunPrefix } from './packs/pack-format.js';

/** Returns the last run of whose packs the sender knows nothing. */
function unverifiedRunOf(
  { points, last }: RepositoryLogState,
  { source }: TreeTransfer,
  evidence: PackEvidence | undefined,
): number {
  if (evidence === undefined) return last;
  if (evidence.coversOthers) return 0;
  const [number = 0] = [...points].findLast(([, { transfer }]) => transfer.source !== source) ?? [];
  return number;
}

const identityOf = ({ source, base, target }: TreeTransfer): unknown => [source, base?.id, target.id];

/** Starts or resumes a transfer into a repository, and returns its receiving end. */
export async function beginIncoming(
  store: RepositoryDependencies,
  transfer: TreeTransfer,
  options: IncomingOptions,
): Promise<IncomingTransfer<RestorePoint>> {
  const state = await stateAfterSweep(store);
  const { head, last } = state;
  const points = [...state.points];
  if (points.some(([, point]) => point.transfer.target.id === transfer.target.id)) {
    throw store.objects.failure('EALREADY', `the backup already has the snapshot "${transfer.target.name}"`);
  }

  // The ids of nodes are those of one pool.
  const baseEntry = points.find(
    ([each, { transfer: known }]) =>
      known.target.id === transfer.base?.id && known.source === transfer.source && head?.points.includes(each),
  );
  const [baseNumber, base] = baseEntry ?? [];
  const stale = store.objects.failure(
    'ESTALE',
    `the backup lacks the snapshot "${transfer.base?.name ?? ''}"`,
    'Send a whole copy.',
  );
  if (transfer.base !== undefined && base === undefined) throw stale;

  const tree = base?.tree ?? { root: '', top: 0, nodes: 0, bytes: 0 };
  const interrupted = head?.checkpoint;
  const isSame =
    interrupted?.baseRoot === tree.root && isDeepStrictEqual(identityOf(interrupted.transfer), identityOf(transfer));
  // No check reads a checkpoint, and its packs may have gone since.
  const resumed = isSame && (await isTreeComplete(store, interrupted.tree.root));
  const from = resumed ? interrupted : { baseRoot: tree.root, tree, position: START, node: 0, base: 0, addedBytes: 0 };
  const checkpoint = { ...from, transfer, run: last + 1 };
  const record: RepositoryLogRecord = {
    checkpoint,
    points: expectedPoints(state),
    garbage: interrupted === undefined ? (head?.garbage ?? 'none') : 'leftovers',
    sweptSeconds: head?.sweptSeconds ?? store.clock.now().seconds,
    chunks: head?.chunks,
  };
  const present = await store.log.append(last, record);
  // A sweep that has missed this record may have freed the base.
  if (baseNumber !== undefined && !present.has(baseNumber)) throw stale;

  const foundBytes = await bytesUnder(store.objects, packRunPrefix(checkpoint.run));
  const firstRun = resumed ? (baseNumber ?? 0) : checkpoint.run;
  const retainedUntilSeconds = base?.retainedUntilSeconds ?? 0;
  const trees = points.map(([, point]) => point.tree);
  const earlier = base?.tree ?? trees.at(-1);
  const unverifiedRun = unverifiedRunOf(state, transfer, options.evidence);
  const begun = { record, checkpoint, firstRun, retainedUntilSeconds, foundBytes, earlier, unverifiedRun };
  const incoming = new StoreIncoming(store, begun, options);
  try {
    await incoming.prepare([...trees.map(({ root }) => root), interrupted?.tree.root ?? '']);
    return incoming;
  } catch (thrown) {
    await incoming.close();
    throw thrown;
  }
}
