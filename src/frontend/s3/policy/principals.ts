/** Compiles the Principal or NotPrincipal element of a bucket policy. */
import { ACCOUNT, NAME, userArn } from './arns.js';
import { quotePolicyText, type Refuse } from './errors.js';
import { readJsonMembers, readJsonStrings } from './json.js';
import type { PolicyQuestion } from './question.js';

/** The callers that a Principal or NotPrincipal element names. */
export interface Principals {
  /** True if the element names everyone, which includes anonymous callers. */
  everyone: boolean;
  /** The element names the pool's account or its root. */
  account: boolean;
  readonly users: Set<string>;
  readonly roles: Set<string>;
  /** Each is ROLE/SESSION. */
  readonly sessions: Set<string>;
}

const PLAIN_NAME = new RegExp(`^${NAME}$`);
const ACCOUNT_NUMBER = /^\d{12}$/;
const ACCOUNT_ARN = new RegExp(`^arn:aws:iam::(${NAME})?:root$`);
const USER_OR_ROLE = new RegExp(`^arn:aws:iam::([^:]*):(user|role)/(${NAME})$`);
const SESSION = new RegExp(`^arn:aws:sts::([^:]*):(assumed-role)/(${NAME}/${NAME})$`);
const ADVICE = `write "*", or {"AWS": "NAME"} with a user's name or an ARN such as ${userArn('NAME')}`;

function addAws(principals: Principals, text: string, refuse: Refuse): void {
  const refuseAccount = (): never =>
    refuse(`${quotePolicyText(text)} is not in the pool's account, ${ACCOUNT}; ${ADVICE}`);
  const root = ACCOUNT_ARN.exec(text);
  const name = root === null ? text : (root[1] ?? ACCOUNT);
  if (text === '*') {
    principals.everyone = true;
  } else if (name === ACCOUNT) {
    principals.account = true;
  } else if (ACCOUNT_NUMBER.test(name)) {
    refuseAccount();
  } else if (PLAIN_NAME.test(name)) {
    principals.users.add(name);
  } else {
    const [, account, kind, path = ''] =
      USER_OR_ROLE.exec(text) ??
      SESSION.exec(text) ??
      refuse(`${quotePolicyText(text)} is not one user, role or session; ${ADVICE}`);
    if (account !== '' && account !== ACCOUNT) refuseAccount();
    if (kind === 'user') principals.users.add(path);
    else if (kind === 'role') principals.roles.add(path);
    else principals.sessions.add(path);
  }
}

export function parsePrincipals(element: unknown, refuse: Refuse): Principals {
  const principals: Principals = {
    everyone: element === '*',
    account: false,
    users: new Set(),
    roles: new Set(),
    sessions: new Set(),
  };
  if (principals.everyone) return principals;
  const members = readJsonMembers(element, () => refuse(ADVICE));
  if (members.size === 0) refuse(`the element is empty; ${ADVICE}`);
  for (const [type, value] of members) {
    if (type !== 'AWS' && type !== 'CanonicalUser') {
      refuse(`principals of the type ${quotePolicyText(type)} are not supported; ${ADVICE}`);
    }
    for (const text of readJsonStrings(value, refuse)) {
      if (type === 'AWS') {
        addAws(principals, text, refuse);
      } else {
        principals.users.add(
          PLAIN_NAME.test(text) ? text : refuse(`the CanonicalUser ${quotePolicyText(text)} is not a user's name`),
        );
      }
    }
  }
  return principals;
}

/**
 * Parses a Principal element as MinIO does. MinIO applies a bucket policy only to anonymous callers, so a principal
 * with a name matches nobody.
 */
export function parseMinioPrincipals(element: unknown, refuse: Refuse): Principals {
  const names = element === '*' ? ['*'] : readJsonStrings(readJsonMembers(element, refuse, ['AWS']).get('AWS'), refuse);
  return {
    everyone: names.some((name) => /^\**$/.test(name)),
    account: false,
    users: new Set(),
    roles: new Set(),
    sessions: new Set(),
  };
}

/** Returns true if the caller is named by itself, by its role or by a star. The account does not count. */
export function namesCaller(
  { everyone, users, roles, sessions }: Principals,
  caller: PolicyQuestion['principal'],
): boolean {
  if (everyone || caller === undefined) return everyone;
  if ('user' in caller) return users.has(caller.user);
  return roles.has(caller.role) || (sessions.size > 0 && sessions.has(`${caller.role}/${caller.session}`));
}
