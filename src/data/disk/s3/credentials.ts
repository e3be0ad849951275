/**
 * Finds the credentials of a store in the environment or in AWS's credentials and config files. The SDK's default chain
 * ends at the EC2 metadata service, so it is used only if the operator has asked for such a service.
 */
import type { S3ClientConfig } from '@aws-sdk/client-s3';
import { fromIni } from '@aws-sdk/credential-provider-ini';
import type { Clock } from '../../../base/async/clock.js';
import { OperatingError } from '../../../base/errors.js';
import { createSdkAgents } from '../../../base/net/agents.js';
import { CREDENTIALS_MARGIN_MS, CREDENTIALS_REREAD_MS } from './limits.js';

/** The time for one request to a service that issues credentials. */
const CREDENTIALS_REQUEST_MS = 30_000;

type Credentials = Awaited<ReturnType<ReturnType<typeof fromIni>>>;

/** Keys that the caller has, as a backup does. They take the place of the search. */
export interface StoreCredentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string | undefined;
}

function variable(name: string): string | undefined {
  return process.env[name] === '' ? undefined : process.env[name];
}

/**
 * Returns the `credentials` of an S3 client. Undefined selects the SDK's default chain.
 * @param subject what an error calls the server
 */
export function chooseCredentials(
  address: string,
  chosen: string | undefined,
  region: string,
  clock: Clock,
  subject = 'the store',
): S3ClientConfig['credentials'] {
  if (chosen === undefined) {
    const [accessKeyId, secretAccessKey, sessionToken] = [
      'AWS_ACCESS_KEY_ID',
      'AWS_SECRET_ACCESS_KEY',
      'AWS_SESSION_TOKEN',
    ].map(variable);
    if (accessKeyId !== undefined && secretAccessKey !== undefined) {
      return { accessKeyId, secretAccessKey, ...(sessionToken !== undefined && { sessionToken }) };
    }
    const container =
      variable('AWS_CONTAINER_CREDENTIALS_RELATIVE_URI') ?? variable('AWS_CONTAINER_CREDENTIALS_FULL_URI');
    if (container !== undefined || variable('AWS_EC2_METADATA_DISABLED') === 'false') return undefined;
  }
  const profile = chosen ?? variable('AWS_PROFILE') ?? 'default';
  const requestHandler = {
    ...createSdkAgents(region),
    requestTimeout: CREDENTIALS_REQUEST_MS,
    throwOnRequestTimeout: true,
  };
  let last: Credentials | undefined;
  return async () => {
    // A file that is being rewritten must not take the store offline, so the previous keys stay in use.
    const found = await fromIni({ profile, ignoreCache: true, clientConfig: { region, requestHandler } })().catch(
      (thrown: unknown) => {
        if (last !== undefined && last.expiration === undefined) return last;
        throw noCredentials(subject, address, profile, thrown);
      },
    );
    last = found;
    return {
      ...found,
      expiration:
        found.expiration ?? new Date(clock.now().seconds * 1000 + CREDENTIALS_MARGIN_MS + CREDENTIALS_REREAD_MS),
    };
  };
}

/** The SDK has one class of error for all failures of a profile, so only its message shows that it found nothing. */
function saysOnlyNotFound(error: Error): boolean {
  return error.message.startsWith('Could not resolve');
}

function noCredentials(subject: string, address: string, profile: string, thrown: unknown): OperatingError {
  const file = variable('AWS_SHARED_CREDENTIALS_FILE') ?? '~/.aws/credentials';
  const reason = thrown instanceof Error && !saysOnlyNotFound(thrown) ? `: ${thrown.message}` : '';
  return new OperatingError('EACCES', `no credentials for ${subject} were found in the profile "${profile}"${reason}`, {
    disk: address,
    hint: `Put aws_access_key_id and aws_secret_access_key under [${profile}] in ${file}, for the user who runs the pool.`,
  });
}
