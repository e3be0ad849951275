/** Describes how to reach a source, and finds its keys. The command loads this file too. */
import type { Clock } from '../base/async/clock.js';
import { asOperatingError, refuse } from '../base/errors.js';
import type { StoreCredentials } from '../disk/s3/credentials.js';

export interface SourceAccess {
  readonly from: string;
  readonly region?: string | undefined;
  /** The certificates of the authorities that the source is checked against, in PEM. */
  readonly ca?: string | undefined;
  /** Without them, the keys come from the profile or from the environment of this process. */
  readonly credentials?: StoreCredentials | undefined;
  readonly profile?: string | undefined;
}

/** Returns the keys of a profile, or those in the environment. @throws OperatingError EACCES */
export async function keysOf({ from, profile, region = 'us-east-1' }: SourceAccess, clock: Clock): Promise<StoreCredentials> {
  const { AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret, AWS_SESSION_TOKEN: token } = process.env;
  if (profile === undefined && id && secret) return { accessKeyId: id, secretAccessKey: secret, sessionToken: token || undefined };
  const { credentialsFor } = await import('../disk/s3/credentials.js');
  const found = credentialsFor(from, profile, region, clock) ?? refuse('EACCES', 'there are no keys for the source', 'Give --profile.');
  const read = async (): Promise<StoreCredentials> => (typeof found === 'function' ? found() : found);
  const { accessKeyId, secretAccessKey, sessionToken } = await read().catch((thrown: unknown) =>
    refuse(
      'EACCES',
      asOperatingError(thrown).message.replace('the store', 'the source'),
      'Put aws_access_key_id and aws_secret_access_key into that profile in ~/.aws/credentials, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.',
    ),
  );
  return { accessKeyId, secretAccessKey, sessionToken };
}
