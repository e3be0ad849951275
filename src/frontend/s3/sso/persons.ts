/** Turns the claims of a verified token into a person's name, groups and policies. */
import { sha256Of } from '../../../base/crypto/sha256.js';
import { percentEncode } from '../../../base/values/percent-encoding.js';
import { policyName } from '../../../engine/objects/accounts/policy-names.js';
import { hasPolicy } from '../../../engine/objects/accounts/references.js';
import {
  BUILT_IN_POLICY_NAMES,
  type AccountView,
  type Provider,
  type User,
} from '../../../engine/namespace/api/accounts.js';
import type { ProviderClaims, Person } from '../api/caller.js';
import { S3Error } from '../protocol/errors.js';

/** A longer subject is replaced by its digest, because the name of a bucket's owner has at most 255 bytes. */
const SUBJECT_CHARS_MAX = 160;

/** The claims that protect the token or the sign-in, and say nothing about the person. */
const PROTOCOL_CLAIMS: ReadonlySet<string> = new Set(['nonce', 'at_hash', 'c_hash', 's_hash']);

/** Kubernetes nests these in a claim whose own name has a dot. */
const POD_CLAIMS = ['namespace', 'serviceaccount.name', 'serviceaccount.uid', 'pod.name', 'node.name'];

const isScalar = (value: unknown): value is string | number | boolean => /^(string|number|boolean)$/.test(typeof value);

function memberAt(payload: unknown, path: string): unknown {
  const member = (value: unknown, name: string): unknown =>
    typeof value === 'object' && value !== null ? new Map(Object.entries(value)).get(name) : undefined;
  return member(payload, path) ?? path.split('.').reduce(member, payload);
}

/**
 * Entra ID sends only a reference if a person has more than 200 groups. One of those may hold a Deny.
 * @throws S3Error
 */
function checkComplete(payload: object, claim: string): void {
  const isElsewhere =
    memberAt(memberAt(payload, '_claim_names'), claim) ??
    memberAt(payload, `_claim_names.${claim.split('.')[0] ?? ''}`);
  if (
    isElsewhere !== undefined ||
    (claim === 'groups' && [true, 'true'].some((yes) => yes === memberAt(payload, 'hasgroups')))
  ) {
    throw new S3Error(
      'AccessDenied',
      `The token leaves out values of the claim "${claim}", so the person's rights are unknown.`,
    );
  }
}

/**
 * Keeps the claims that a policy can test, and the nested ones that the provider's settings name, such as
 * realm_access.roles.
 */
export function selectClaims({ settings }: Provider, payload: object): ProviderClaims {
  for (const claim of [settings.groupsClaim, settings.policyClaim]) checkComplete(payload, claim);
  const named = [settings.nameClaim, settings.groupsClaim, settings.policyClaim].filter((name) => name !== '');
  const members: [string, unknown][] = [
    ...Object.entries(payload),
    ...named.map((name): [string, unknown] => [name, memberAt(payload, name)]),
    ...POD_CLAIMS.map((name): [string, unknown] => [
      `kubernetes.io.${name}`,
      memberAt(memberAt(payload, 'kubernetes.io'), name),
    ]),
  ];
  const claims = new Map<string, string | readonly string[]>();
  for (const [name, value] of members) {
    if (PROTOCOL_CLAIMS.has(name)) continue;
    if (isScalar(value)) claims.set(name, String(value));
    else if (Array.isArray(value)) claims.set(name, value.filter(isScalar).map(String));
  }
  return claims;
}

/** Returns the values of a claim as a list, which is empty if the claim is absent. */
export const claimValues = (claims: ProviderClaims, name: string): string[] =>
  name === '' ? [] : [claims.get(name) ?? []].flat();

export const listAudiences = ({ settings }: Provider): string[] => [settings.clientId, ...settings.audiences];

/**
 * Returns the client to which a token was issued, unless the operator has named it. The audience proves nothing then:
 * at Google, anybody's service account can choose it. Entra ID 1.0, RFC 9068 and Okta have their own names for `azp`.
 */
export function foreignClient(provider: Provider, claims: ProviderClaims): string | undefined {
  const [client] = ['azp', 'appid', 'client_id', 'cid'].flatMap((claim) => claimValues(claims, claim));
  return client === undefined || listAudiences(provider).includes(client) ? undefined : client;
}

/**
 * Keycloak writes a group as its path. Only the slash of a group at the top is dropped, so that /other/staff is not
 * staff.
 */
const groupValues = ({ settings }: Provider, claims: ProviderClaims): string[] =>
  claimValues(claims, settings.groupsClaim).flatMap((value) =>
    /^\/[^/]+$/.test(value) ? [value, value.slice(1)] : [value],
  );

export function isAdministrator(provider: Provider, claims: ProviderClaims): boolean {
  return (
    foreignClient(provider, claims) === undefined &&
    groupValues(provider, claims).some((value) => provider.settings.adminGroups.includes(value))
  );
}

export function describePerson({ name, settings }: Provider, claims: ProviderClaims): Person {
  const [shown = ''] = [settings.nameClaim, 'email', 'sub']
    .flatMap((claim) => claimValues(claims, claim))
    .filter((value) => value !== '');
  return { provider: name, shownName: `sso:${name}:${shown}`, claims };
}

/**
 * Describes the person as a user, with the mapped groups, and the named groups and policies that exist now.
 * The name of a stored user has no colon. A person's is made from the subject, because a person can change most other
 * claims, and could then take over the buckets of another.
 */
export function personToUser(
  accounts: Pick<AccountView, 'group' | 'policy'>,
  provider: Provider,
  claims: ProviderClaims,
): User {
  const { groupMap, policyClaim, uid, gid } = provider.settings;
  const [subject = ''] = claimValues(claims, 'sub');
  const plain = /\p{Surrogate}/u.test(subject) ? undefined : percentEncode(subject);
  const id =
    plain !== undefined && plain.length <= SUBJECT_CHARS_MAX
      ? plain
      : `sha256:${sha256Of(JSON.stringify(subject)).toString('hex')}`;
  const values = groupValues(provider, claims);
  const mapped = groupMap.filter(({ value }) => value === '*' || values.includes(value)).map(({ group }) => group);
  const groups = [...new Set([...values.filter((name) => accounts.group(name) !== undefined), ...mapped])];
  const named = claimValues(claims, policyClaim).flatMap((value) => value.split(',').map((name) => name.trim()));
  // An import gives MinIO's policy this prefix if its name is a spelling of a built-in one, which allows other things.
  const spellings = (name: string): string[] =>
    BUILT_IN_POLICY_NAMES.includes(policyName(name)) ? [`minio-${name}`, policyName(name)] : [name];
  const spelled = named
    .map((name) => spellings(name).find((each) => hasPolicy(accounts, each)))
    .filter((name) => name !== undefined);
  const rights =
    foreignClient(provider, claims) === undefined
      ? { groups, policies: [...new Set(spelled)] }
      : { groups: [], policies: [] };
  return { name: `sso:${provider.name}:${id}`, uid, gid, ...rights, disabled: false };
}

/**
 * Whether a person has any group or policy, and all of those groups exist. A person without any would still count as an
 * authenticated user in ACLs, and a provider may know all the world. A mapped group can be missing only after damage,
 * and may have held a Deny.
 */
export function hasRights(accounts: Pick<AccountView, 'group'>, { groups, policies }: User): boolean {
  return groups.length + policies.length > 0 && groups.every((name) => accounts.group(name) !== undefined);
}
