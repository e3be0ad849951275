/** The Amazon Resource Names of a pool's users, roles, buckets and objects. */

/** The AWS account number in ARNs. A pool is one account. */
export const ACCOUNT = '000000000000';

/** The source of a regular expression for the name of a user, a role or a session. */
export const NAME = String.raw`[\w+=,.@-]{1,64}`;

const ROLE_ARN = new RegExp(`^arn:aws:iam::(?:${ACCOUNT})?:role/(${NAME})$`);

export function userArn(name: string): string {
  return `arn:aws:iam::${ACCOUNT}:user/${name}`;
}

export function roleArn(name: string): string {
  return `arn:aws:iam::${ACCOUNT}:role/${name}`;
}

export function sessionArn(role: string, session: string): string {
  return `arn:aws:sts::${ACCOUNT}:assumed-role/${role}/${session}`;
}

export function resourceArn(bucket: string, key = ''): string {
  return key === '' ? `arn:aws:s3:::${bucket}` : `arn:aws:s3:::${bucket}/${key}`;
}

/** Returns the name in a role's ARN, whose account must be the pool's or empty. */
export function parseRoleArn(arn: string): string | undefined {
  return ROLE_ARN.exec(arn)?.[1];
}
