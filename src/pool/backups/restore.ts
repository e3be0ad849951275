/** Restores a point in time of a target into a directory, which is writable afterwards. An interrupted restore continues when it is repeated. */
import { isErrno, refuse } from '../../base/errors.js';
import { pump } from '../../replication/pump.js';
import { choosePoint, type PointChoice } from './choose-point.js';
import { incompleteOf, type ReceiveResult } from './results.js';
import { shown, type Site, stored, type Work } from './site.js';
import type { Target } from './target.js';

export interface RestoreOptions extends PointChoice {
  readonly into: readonly string[];
  /** A directory or a file within the point's tree. */
  readonly path: readonly string[];
  readonly accounts: boolean;
}

export async function restore(site: Site, target: Target, options: RestoreOptions, work: Work): Promise<ReceiveResult> {
  const into = stored(options.into);
  // A replica would take a later state of its source in place of its files.
  const { holds, receipt } = (await site.replicas.at(into)) ?? {};
  if (holds !== undefined && receipt?.promotes !== true)
    refuse('ENOTEMPTY', `${shown(options.into)} is a replica`, 'Restore into a new directory.');
  const point = await choosePoint(target, options);
  const download = await target.download(point, options.path, options.accounts);
  const { transfer } = download.outgoing;
  if (transfer.base !== undefined) refuse('EPROTO', 'the target offers only changes, and not the whole tree');
  const incoming = await site.replicas
    .incoming({ pool: site.id, path: into, transfer, from: 'any', promote: true })
    .catch(async (thrown: unknown) => {
      if (!isErrno(thrown, 'ENOTEMPTY')) throw thrown;
      const isDone = (await site.states(options.into)).some(({ state }) => state.id === transfer.target.id);
      const why = isDone ? ', because an earlier restore of this point is complete' : '';
      return refuse(
        'ENOTEMPTY',
        `${shown(options.into)} is not empty${why}`,
        'Restore into a new directory, and move the files from there.',
      );
    });
  let accountNotes: string[] = [];
  // After a crash the pool completes a publication by itself, and the command cannot be repeated. The accounts therefore come first.
  const finish: typeof incoming.finish = async (onProgress) => {
    accountNotes = await site.importAccounts(transfer.source, await download.accounts(), options.accounts);
    return incoming.finish(onProgress);
  };
  const withAccounts = { position: incoming.position, add: incoming.add.bind(incoming), finish, close: () => incoming.close() };
  const { snapshot, notes } = await pump(download.outgoing, withAccounts, 'receiving', work);
  const lacks = incompleteOf(options.into, [download.outgoing.missing, await site.replicas.givenUp(into)], download.damaged);
  return {
    ...lacks,
    into: shown(options.into),
    snapshot: snapshot.name,
    state_at: point.at,
    is_full: true,
    notes: [...notes, ...accountNotes],
  };
}
