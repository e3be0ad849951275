/**
 * Handles the request of `ostraka share`: chooses an access key, checks that it may read the object, and presigns a
 * URL.
 */
import { hostname } from 'node:os';
import { OperatingError, refuse } from '../../base/errors.js';
import type { Signing } from '../../base/net/signing.js';
import { formatMoment } from '../../base/values/moment.js';
import { percentEncode, percentEncodePath } from '../../base/values/percent-encoding.js';
import { explain } from '../../frontend/s3/access/request.js';
import type { SignerIdentity } from '../../frontend/s3/api/caller.js';
import { activeUser, Keyring } from '../../frontend/s3/auth/keyring.js';
import { presignGet } from '../../frontend/s3/auth/presign.js';
import type { ConditionKey } from '../../frontend/s3/policy/keys.js';
import { storedObjectKey } from '../../frontend/s3/protocol/leading-slashes.js';
import { parseRequestUri } from '../../frontend/s3/protocol/request-uri.js';
import { openWebToken } from '../../frontend/s3/sso/web-token.js';
import { keysOfUser, keyWithId, userNamed } from '../../engine/objects/accounts/references.js';
import { ACCESS_SETTINGS } from '../../engine/namespace/api/access-settings.js';
import type { AccessKey, AccountView } from '../../engine/namespace/api/accounts.js';
import type { Bucket } from '../../engine/namespace/api/object-store.js';
import type { Parsed } from '../api/operation.js';
import { decideAccess, type AccessContext, createAuthoriser } from './authoriser.js';
import type { ShareReport, shareFields } from './reports.js';

type Request = Parsed<typeof shareFields>;
type Server = NonNullable<AccessContext['server']>;

/** The condition keys that depend on the client that opens the URL. */
const OF_CLIENT: ReadonlySet<ConditionKey> = new Set(['aws:sourceip', 'aws:referer', 'aws:useragent', 's3:tlsversion']);
/** An address that is reserved for documentation, and so stands for a stranger. */
const SOME_ADDRESS = '192.0.2.1';

type Signer = Signing['key'] & Pick<AccessKey, 'user' | 'expiresSeconds'>;

interface ChosenKey {
  readonly signer: Signer;
  readonly identity: SignerIdentity;
}

const endOf = (key: Signer): number => key.expiresSeconds ?? Number.MAX_SAFE_INTEGER;

function personsKey(accounts: AccountView, id: string, sessionToken: string, now: number): ChosenKey {
  const { expiresSeconds } =
    openWebToken(accounts, sessionToken)?.claims ?? refuse('EACCES', 'the session token is not valid');
  const { secret, identity } = new Keyring(accounts).find({ id, token: sessionToken }, now);
  return { signer: { id, secret, sessionToken, user: identity.user.name, expiresSeconds }, identity };
}

function chooseKey(
  accounts: AccountView,
  bucket: Bucket,
  { user, accessKey, sessionToken }: Request,
  now: number,
): ChosenKey {
  if (sessionToken !== undefined) return personsKey(accounts, accessKey ?? '', sessionToken, now);
  const named = accessKey === undefined ? undefined : keyWithId(accounts, accessKey);
  if (named === undefined && user === undefined && bucket.owner === '') {
    throw new OperatingError('EINVAL', `the bucket "${bucket.name}" has no owner whose key could sign the URL`, {
      hint: 'Name a user who may read the file with --user.',
    });
  }

  const { name, disabled } = userNamed(accounts, named?.user ?? user ?? bucket.owner);
  if (disabled) {
    throw new OperatingError('EACCES', `the user "${name}" is disabled`, { hint: 'Name another with --user.' });
  }

  const candidates = named === undefined ? keysOfUser(accounts, name).sort((a, b) => endOf(b) - endOf(a)) : [named];
  for (const key of candidates) {
    const holder = activeUser(accounts, key, now);
    if (holder !== undefined) return { signer: key, identity: { user: holder, keyId: key.id } };
  }

  const problem =
    named === undefined ? `the user "${name}" has no active access key` : 'the access key is disabled or has expired';
  throw new OperatingError('EACCES', problem, {
    hint: 'Create one with "ostraka key create", or name another user with --user.',
  });
}

function parseEndpoint(text: string): URL {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url !== undefined && /^https?:$/.test(url.protocol) && url.href === `${url.origin}/`) return url;
  throw new OperatingError('EINVAL', 'the endpoint is not valid', {
    field: 'endpoint',
    hint: 'Give a scheme, a host and at most a port, such as https://s3.example.com.',
  });
}

function ownEndpoint({ endpoint, listen, cert, domain }: Server, warnings: string[]): URL {
  const text = endpoint ?? `${cert === null ? 'http' : 'https'}://${listen}`;
  if (!URL.canParse(text) || text.endsWith(':0')) {
    throw new OperatingError('ENOTCONN', `the address ${listen} gives no URL`, {
      hint: 'Start the pool, or give --endpoint.',
    });
  }
  const url = new URL(text);
  if (url.hostname === '0.0.0.0' || url.hostname === '[::]') {
    url.hostname = domain ?? hostname();
    warnings.push(
      `the server listens on all addresses, so the URL has the name ${url.hostname}; --endpoint gives another`,
    );
  }
  return url;
}

function pathOf(url: URL, { domain }: Server, { bucket, key }: Request): string {
  const named = parseRequestUri('/', url.host, domain ?? undefined).bucket;
  if (named !== '' && named !== bucket) {
    throw new OperatingError('EINVAL', `the server takes the host ${url.hostname} for the bucket "${named}"`, {
      hint: 'Give another host with --endpoint.',
    });
  }
  const path = named === '' ? `${bucket}/${key}` : key;
  // Clients resolve "." and ".." in a path, and proxies merge slashes, unless the slashes are encoded.
  const wouldBeNormalised = /(^|\/)\.\.?(\/|$)|(^|\/)\//.test(path);
  return `/${wouldBeNormalised ? percentEncode(path) : percentEncodePath(path)}`;
}

/**
 * Returns the bucket without the Deny statements that only some clients meet, which would hide any other reason for a
 * refusal.
 */
function forAnyClient(context: AccessContext, bucket: Bucket): Bucket {
  const { policy } = createAuthoriser(context).rulesOf(bucket);
  if (typeof policy !== 'object') return bucket;
  const document = JSON.parse(bucket.settings.get(ACCESS_SETTINGS.policy) ?? '{}') as { Statement?: unknown };
  const Statement = [document.Statement].flat().filter((_, i) => {
    const statement = policy.statements[i];
    return statement?.effect !== 'Deny' || !statement.conditions.some(({ key }) => OF_CLIENT.has(key));
  });
  const settings = new Map(bucket.settings).set(ACCESS_SETTINGS.policy, JSON.stringify({ ...document, Statement }));
  if (Statement.length === 0) settings.delete(ACCESS_SETTINGS.policy);
  return { ...bucket, settings };
}

/** Returns a warning if only some clients may use the URL. @throws OperatingError EACCES if none may */
async function checkAccess(
  context: AccessContext,
  identity: SignerIdentity,
  bucket: Bucket,
  key: string,
  url: URL,
): Promise<string[]> {
  const action = 's3:GetObject';
  const signature = {
    version: 'AWS4-HMAC-SHA256',
    type: 'REST-QUERY-STRING',
    seconds: context.clock.now().seconds,
  } as const;
  const ask = async (
    secure: boolean,
    about = bucket,
  ): Promise<{ allowed: boolean; dependsOnClient: boolean; hasStatement: boolean; reason: string }> => {
    const asked: ConditionKey[] = [];
    const client = { address: SOME_ADDRESS, secure, tlsVersion: secure ? '1.3' : undefined };
    const decision = await decideAccess(
      context,
      { identity, signature, client },
      { action, bucket: about, key, given: (name) => void asked.push(name) },
    );
    const names = decision.statement?.conditions.map((condition) => condition.key) ?? asked;
    const dependsOnClient = names.some((name) => OF_CLIENT.has(name));
    return {
      allowed: decision.allowed,
      dependsOnClient,
      hasStatement: decision.statement !== undefined,
      reason: explain(decision, action),
    };
  };
  const plain = url.protocol === 'http:' ? await ask(false) : undefined;
  if (plain?.allowed === true) return [];

  const secure = await ask(true);
  if (secure.allowed) return plain === undefined ? [] : [`the URL is refused without TLS: ${plain.reason}`];
  const best = secure.dependsOnClient ? await ask(true, forAnyClient(context, bucket)) : secure;
  if (best.allowed || best.dependsOnClient) {
    return [`the URL works only for clients that meet the conditions of the policies; for others, ${secure.reason}`];
  }

  // The statements of the reduced policy have other numbers.
  const refusal = best.hasStatement && best !== secure ? 'a policy denies it, whatever the client' : best.reason;
  throw new OperatingError('EACCES', `the user "${identity.user.name}" may not read this object: ${refusal}`, {
    hint: 'Name another user with --user.',
  });
}

export async function share(context: AccessContext, bucket: Bucket, request: Request): Promise<ShareReport> {
  const { store, server, clock } = context;
  const { key, seconds, endpoint } = request;
  if (server === null) {
    throw new OperatingError('EINVAL', 'S3 is not enabled for this pool', { hint: 'Run "ostraka s3 enable" first.' });
  }
  if (key === '' || (await store.head(bucket, key)) === undefined) {
    throw new OperatingError('ENOENT', `the bucket "${bucket.name}" has no object "${key}"`);
  }
  if (storedObjectKey(key, server.compat) !== key) {
    throw new OperatingError('EINVAL', 'with --compat minio, a URL cannot name a key that begins with a slash');
  }

  const startSeconds = clock.now().seconds;
  const { signer, identity } = chooseKey(store.accounts, bucket, request, startSeconds);
  const warnings = server.endpoint === null ? ['the S3 server is not running; the URL works only while it is'] : [];
  const url = endpoint === undefined ? ownEndpoint(server, warnings) : parseEndpoint(endpoint);
  const path = pathOf(url, server, request);
  const accessWarnings = await checkAccess(context, identity, bucket, key, url);
  warnings.push(...accessWarnings);
  if (/^(127(\.\d+){3}|\[::1\]|(.*\.)?localhost)$/.test(url.hostname)) {
    warnings.push(
      'the URL works only on this machine; see "ostraka s3 set --listen", ' +
        'or give the address of a proxy with --endpoint',
    );
  }

  const end = Math.min(startSeconds + seconds, endOf(signer));
  if (end < startSeconds + seconds) {
    warnings.push(`the access key expires at ${formatMoment(end * 1000)}, and the URL with it`);
  }
  const signed = presignGet(url, path, { key: signer, region: server.region, startSeconds, seconds });
  return { url: signed, bucket: bucket.name, key, user: signer.user, access_key: signer.id, expires_at: end, warnings };
}
