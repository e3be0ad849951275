/** Gives the operator's commands the decisions that the S3 server would make, whether or not it runs. */
import type { Clock } from '../../base/async/clock.js';
import { DEFAULT_REGION } from '../../pool/config/s3-settings.js';
import { Authoriser } from '../../frontend/s3/access/authoriser.js';
import type { Decision, RequestSender, Wanted } from '../../frontend/s3/access/request.js';
import type { S3Report } from '../monitoring/api/server-report.js';
import { isFileForbidden, type ObjectChange, type ObjectStore } from '../../engine/namespace/api/object-store.js';
import { obeysFilePermissions } from '../../engine/namespace/api/access-settings.js';
import { actionResourceKind, type PolicyAction } from '../../frontend/s3/policy/actions.js';

/** What an access decision needs of a pool: its object store and the settings of its S3 server. */
export interface AccessContext {
  readonly store: ObjectStore;
  /** Null if S3 is not enabled. */
  readonly server: Pick<
    S3Report,
    'endpoint' | 'listen' | 'cert' | 'domain' | 'region' | 'block_public_access' | 'public_acls' | 'compat'
  > | null;
  readonly clock: Pick<Clock, 'now' | 'yield'>;
}

export function createAuthoriser({ store, server, clock }: AccessContext): Authoriser {
  return new Authoriser(store.accounts, {
    region: server?.region ?? DEFAULT_REGION,
    blockPublicAccess: server?.block_public_access,
    publicAcls: server?.public_acls,
    compat: server?.compat,
    clock,
  });
}

/** Returns undefined for an action that leaves the object as it is. */
function changeOf(action: PolicyAction): ObjectChange | undefined {
  if (action === 's3:PutObject') return 'put';
  if (action === 's3:DeleteObject' || action === 's3:DeleteObjectVersion') return 'remove';
  return /^s3:(Put|Delete)/.test(action) ? 'modify' : undefined;
}

/** Decides a request that has no headers, and reads the object's tags and ACL if the decision depends on them. */
export async function decideAccess(
  context: AccessContext,
  sender: Omit<RequestSender, 'headers' | 'query'>,
  wanted: Wanted,
): Promise<Decision> {
  const authoriser = createAuthoriser(context);
  const headers = new Map<string, string>();
  const asking = { ...sender, headers, query: new Map<string, string>() };
  const ask = (object: Wanted['object']): Decision =>
    authoriser.authorise(asking, { ...wanted, content: { headers }, object });
  const { action, bucket, key, version } = wanted;
  let decision = ask(undefined);
  if (bucket === undefined || key === undefined) return decision.needsObject === true ? ask(null) : decision;
  if (decision.needsObject === true) decision = ask((await context.store.head(bucket, key, version)) ?? null);
  if (!decision.allowed || actionResourceKind(action) !== 'object') return decision;

  const requester = authoriser.requesterOf(asking, { ...wanted, bucket, content: { headers } });
  if (!obeysFilePermissions(bucket, requester)) return decision;
  try {
    await context.store.head({ ...bucket, requester }, key, version);
    const change = changeOf(action);
    if (change !== undefined) await context.store.checkChange({ ...bucket, requester }, key, change, version);
    return decision;
  } catch (thrown) {
    if (!isFileForbidden(thrown)) throw thrown;
    return { allowed: false, by: 'file permissions' };
  }
}
