/** Calls STS with the signer of the AWS SDK, and provides a clock that a test can shift. */
import type { S3 } from '@aws-sdk/client-s3';
import { systemClock, type Clock } from '../../../../src/base/async/clock.js';
import type { Role } from '../../../../src/engine/namespace/api/accounts.js';
import type { AccessRig } from '../access/fixture.js';

export type Parameters = Readonly<Record<string, string>>;

export interface StsReply {
  readonly status: number;
  readonly text: string;
  /** The code of the error, or "ok". */
  readonly outcome: string;
  /** Returns the text of an element. */
  readonly field: (name: string) => string;
  readonly credentials: {
    readonly accessKeyId: string;
    readonly secretAccessKey: string;
    readonly sessionToken: string;
  };
}

export interface StsOptions {
  readonly method?: 'GET' | 'POST';
  readonly service?: string;
  readonly region?: string;
  /** Changes the body after it was signed. */
  readonly alter?: (body: string) => string;
}

/**
 * A session of 900 seconds that begins at EARLY has expired at LATE. The server accepts the real time in a signature at
 * both.
 */
export const EARLY = -500;
export const LATE = 500;

export function shiftedClock(): Clock & { offsetSeconds: number } {
  return {
    ...systemClock,
    offsetSeconds: 0,
    now() {
      return { seconds: systemClock.now().seconds + this.offsetSeconds, nanoseconds: 0 };
    },
  };
}

export const assuming = (role: string): Parameters => ({
  RoleArn: `arn:aws:iam::000000000000:role/${role}`,
  RoleSessionName: 'job',
});

export function putRole(rig: AccessRig, name: string, fields: Partial<Role>): Promise<Role> {
  const role = { name, policies: [], trustedUsers: [], trustedGroups: [], sessionSecondsMax: 3600, ...fields };
  return rig.objects.store.accounts.edit((edit) => edit.putRole(role));
}

export async function replyOf(response: Response): Promise<StsReply> {
  const text = await response.text();
  const field = (name: string): string => new RegExp(`<${name}>([^<]*)</${name}>`).exec(text)?.[1] ?? '';
  const credentials = {
    accessKeyId: field('AccessKeyId'),
    secretAccessKey: field('SecretAccessKey'),
    sessionToken: field('SessionToken'),
  };
  return { status: response.status, text, outcome: response.ok ? 'ok' : field('Code'), field, credentials };
}

export async function callSts(
  rig: Pick<AccessRig, 'url'>,
  client: Pick<S3, 'config'>,
  Action: string,
  more: Parameters = {},
  options: StsOptions = {},
): Promise<StsReply> {
  const { method = 'POST', service = 'sts', region = 'us-east-1', alter = (body: string) => body } = options;
  const { host, hostname, protocol } = new URL(rig.url);
  const parameters = { Action, Version: '2011-06-15', ...more };
  const form = new URLSearchParams(parameters).toString();
  const content = method === 'GET' ? { query: parameters } : { body: form };
  const unsigned = { host, 'content-type': 'application/x-www-form-urlencoded; charset=utf-8' };
  const request = { method, protocol, hostname, path: '/', headers: unsigned, ...content };
  const { headers } = await (
    await client.config.signer()
  ).sign(request, { signingService: service, signingRegion: region });
  return replyOf(
    await (method === 'GET'
      ? fetch(`${rig.url}/?${form}`, { headers })
      : fetch(rig.url, { method, headers, body: alter(form) })),
  );
}
