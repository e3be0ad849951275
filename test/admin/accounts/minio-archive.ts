/** Makes small archives in the format of `mc admin cluster iam export`. */
import { Buffer } from 'node:buffer';
import { zipSync } from 'fflate';

export const policy = (Effect: string, Action: string[], Condition?: object): object => ({
  Version: '2012-10-17',
  Statement: [{ Effect, Action, Resource: ['arn:aws:s3:::*'], Condition }],
});
const user = { secretKey: 'secret-8', status: 'enabled' };
export const account = (parent: string, claims: object = {}): object => ({
  parent,
  secretKey: 'secret-9',
  status: 'on',
  groups: null,
  sessionPolicy: null,
  expiration: '1970-01-01T00:00:00Z',
  claims: { 'sa-policy': 'inherited-policy', ...claims },
});
const embedded = (document: object): object => ({
  'sa-policy': 'embedded-policy',
  sessionPolicy: Buffer.from(JSON.stringify(document)).toString('base64'),
});

export const FILES = {
  policies: { readwrite: policy('Allow', ['s3:*']), keep: policy('Deny', ['s3:DeleteObject', 's3:DeleteBucket']) },
  users: { 'ann@example.com': user, bob: user },
  groups: { 'the staff': { status: 'enabled', members: ['bob'] } },
  svcaccts: { reader: account('bob', embedded(policy('Allow', ['s3:GetObject']))) },
  user_mappings: { 'ann@example.com': { policy: 'readwrite,deleted' }, bob: { policy: 'readwrite' } },
  group_mappings: { 'the staff': { policy: 'keep' } },
};

/** Returns the archive in base64. A file whose change is undefined is left out. */
export function archiveOf(changes: Record<string, object | undefined> = {}): string {
  const files = Object.entries<object | undefined>({ ...FILES, ...changes }).filter(
    ([, content]) => content !== undefined,
  );
  const entries = files.map(
    ([name, content]) => [`iam-assets/${name}.json`, Buffer.from(JSON.stringify(content))] as const,
  );
  return Buffer.from(zipSync(Object.fromEntries(entries))).toString('base64');
}
