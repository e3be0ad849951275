/** Describes how to reach a source, and finds its keys. The command loads this file too. */
import type { Clock } from '../../base/async/clock.js';
import { asOperatingError, refuse } from '../../base/errors.js';
import type { StoreCredentials } from '../../data/disk/s3/credentials.js';
import { CREDENTIALS_MARGIN_MS, CREDENTIALS_REREAD_MS } from '../../data/disk/s3/limits.js';
import { ignoreUntilRetry } from '../../base/expected-errors.js';

/** Matches a valid name of an AWS profile. */
export const PROFILE_NAME = /^[\w.@+-]{1,128}$/;

type Keys = StoreCredentials & { readonly expiresSeconds?: number | undefined };

/** The URL of the S3 server from which buckets are migrated, and what is needed to connect to it. */
export interface SourceAccess {
  readonly from: string;
  readonly region?: string | undefined;
  /** The certificates of the authorities that the source is checked against, in PEM. */
  readonly ca?: string | undefined;
  /** The keys for the source. Without them, the keys come from the profile or from the environment of this process. */
  readonly credentials?: Keys | undefined;
  readonly profile?: string | undefined;
}

/** Returns the keys of a profile, or those in the environment. @throws OperatingError EACCES */
export async function loadSourceKeys(
  { from, profile, region = 'us-east-1' }: SourceAccess,
  clock: Clock,
): Promise<Keys> {
  const { AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret, AWS_SESSION_TOKEN: token } = process.env;
  if (profile === undefined && id && secret) {
    return { accessKeyId: id, secretAccessKey: secret, sessionToken: token || undefined };
  }
  const { chooseCredentials } = await import('../../data/disk/s3/credentials.js');
  const found =
    chooseCredentials(from, profile, region, clock, 'the source') ??
    refuse('EACCES', 'there are no keys for the source', 'Give --profile.');
  const read = async () => (typeof found === 'function' ? found() : found);
  const { accessKeyId, secretAccessKey, sessionToken, expiration } = await read().catch((thrown: unknown) =>
    refuse(
      'EACCES',
      asOperatingError(thrown).message,
      'Put aws_access_key_id and aws_secret_access_key into that profile in ~/.aws/credentials, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.',
    ),
  );
  return {
    accessKeyId,
    secretAccessKey,
    sessionToken,
    expiresSeconds: expiration && Math.floor(expiration.getTime() / 1000),
  };
}

function checked(keys: Keys): Keys {
  if (!/[^\x21-\x7e]/.test(keys.accessKeyId + (keys.sessionToken ?? ''))) return keys;
  return refuse('EINVAL', 'the access key for the source has a space or another character that a header cannot carry');
}

/**
 * Returns the function that gives each request its keys. It renews temporary ones from the profile, and keeps them
 * while that fails.
 */
export async function renewedKeys(access: SourceAccess, clock: Clock): Promise<() => Promise<Keys>> {
  let keys = checked(access.credentials ?? (await loadSourceKeys(access, clock)));
  if (keys.sessionToken === undefined || (access.credentials && access.profile === undefined)) {
    return () => Promise.resolve(keys);
  }
  const nextSeconds = (): number => {
    const { seconds } = clock.now();
    const left = (keys.expiresSeconds ?? Infinity) - seconds;
    return (
      seconds + (left > 0 ? Math.max(left / 2, left - CREDENTIALS_MARGIN_MS / 1000) : CREDENTIALS_REREAD_MS / 1000)
    );
  };
  // The keys of a command may have expired on their way.
  let dueSeconds = Math.min(nextSeconds(), keys.expiresSeconds ?? Infinity);
  let renewing: Promise<Keys> | undefined;
  const renew = async (): Promise<Keys> => {
    const found = await loadSourceKeys(access, clock).then(checked).catch(ignoreUntilRetry);
    // Permanent keys show that the daemon has another profile of this name than the command.
    if (found?.sessionToken !== undefined) keys = found;
    dueSeconds = nextSeconds();
    renewing = undefined;
    return keys;
  };
  return () => (clock.now().seconds < dueSeconds ? Promise.resolve(keys) : (renewing ??= renew()));
}
