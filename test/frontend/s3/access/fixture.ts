/**
 * Provides an in-process S3 server with the bucket "photos" of the user "main", and clients for users with any
 * policies. Public ACLs take effect, unless a test gives other settings.
 */
import { DeleteObjectCommand, S3, S3ServiceException, type S3ClientConfig } from '@aws-sdk/client-s3';
import { systemClock, systemRandom } from '../../../../src/base/async/clock.js';
import type { S3ServerOptions } from '../../../../src/frontend/s3/api/server.js';
import { startS3Server } from '../../../../src/frontend/s3/server.js';
import type { PoolSettings, Test } from '../../../engine/namespace/fixture.js';
import { BucketRig, owner } from '../../../engine/objects/fixture.js';
import { LinkedStore } from '../../../support/simulated/linked-store.js';
import type { RawRequest } from '../operations/fixture.js';

export const policyOf = (...Statement: object[]): string => JSON.stringify({ Version: '2012-10-17', Statement });
export const allow = (Action: string | string[], more: object = {}): object => ({
  Effect: 'Allow',
  Action,
  Resource: '*',
  ...more,
});
export const deny = (Action: string | string[], more: object = {}): object => ({
  ...allow(Action, more),
  Effect: 'Deny',
});
/** Completes a statement for the policy of "photos". */
export const toEveryone = { Principal: '*', Resource: ['arn:aws:s3:::photos', 'arn:aws:s3:::photos/*'] };

export class AccessRig {
  readonly anonymous: S3;
  readonly #clients: S3[] = [];

  private constructor(
    readonly objects: BucketRig,
    readonly url: string,
    /** The server's side of the store, which has its own copy of the accounts. */
    readonly served: LinkedStore['remote'],
  ) {
    this.anonymous = this.client(
      { accessKeyId: 'none', secretAccessKey: 'none' },
      { signer: { sign: async (request) => request } },
    );
  }

  static async open(t: Test, settings: Partial<S3ServerOptions> = {}, pool: PoolSettings = {}): Promise<AccessRig> {
    // The pool must close last, whatever the order in which tap runs its teardowns.
    const closing: (() => Promise<void> | void)[] = [];
    t.teardown(async () => {
      for (const close of closing.reverse()) await close();
    });
    const objects = await BucketRig.open({ teardown: (close) => closing.push(close) }, pool);
    const address = { host: '127.0.0.1', port: 0, region: 'us-east-1', signatureV2: false, publicAcls: true };
    const environment = { clock: systemClock, random: systemRandom, log: () => undefined };
    const link = new LinkedStore(objects.store, systemClock);
    closing.push(() => link.kill());
    const server = await startS3Server({ store: link.remote, ...address, ...environment, ...settings });
    const rig = new AccessRig(objects, server.url, link.remote);
    closing.push(async () => {
      for (const client of rig.#clients) client.destroy();
      await server.close();
    });
    return rig;
  }

  client(credentials: S3ClientConfig['credentials'], config: S3ClientConfig = {}): S3 {
    const fixed = { region: 'us-east-1', forcePathStyle: true, maxAttempts: 1, defaultsMode: 'legacy' } as const;
    const client = new S3({ endpoint: this.url, credentials, ...fixed, ...config });
    this.#clients.push(client);
    return client;
  }

  /** Creates a user, or replaces its policies. Each is the name of a policy, or a statement. */
  async user(name: string, ...attached: (string | object)[]): Promise<S3> {
    const credentials = { accessKeyId: name.toUpperCase().padEnd(20, 'X'), secretAccessKey: `secret of ${name}` };
    const statements = attached.filter((each) => typeof each === 'object');
    await this.objects.store.accounts.edit((edit) => {
      const policies = attached.filter((each) => typeof each === 'string');
      if (statements.length > 0) {
        policies.push(edit.putPolicy({ name: `of-${name}`, document: policyOf(...statements) }).name);
      }
      edit.putUser({ name, policies, groups: [], disabled: false, ...owner });
      if (edit.accessKey(credentials.accessKeyId) === undefined) {
        edit.addKey({ id: credentials.accessKeyId, secret: credentials.secretAccessKey, user: name });
      }
    });
    return this.client(credentials);
  }

  /** Changes a setting of "photos" as the operator, whom no policy restricts. */
  async configure(name: string, value: string | undefined): Promise<void> {
    await this.objects.store.buckets.configure(this.objects.bucket, name, value);
  }
}

export interface RawReply {
  readonly status: number;
  /** The code of the error, or the status if the response has no document. */
  readonly outcome: string;
  /** All of the response that is not derived from the request or the time. */
  readonly content: string;
}

/** Signs and sends any request with a client's credentials. */
export async function sendRaw(
  client: S3,
  { method, path, query = {}, headers = {} }: RawRequest,
  body = '',
): Promise<RawReply> {
  const command = new DeleteObjectCommand({ Bucket: 'unused', Key: 'unused' });
  let response = { statusCode: 0, headers: {} };
  command.middlewareStack.add(
    (next) => (call) => {
      const request = call.request as { headers: Record<string, string> };
      const length = String(Buffer.byteLength(body));
      Object.assign(request, {
        method,
        path,
        query,
        body,
        headers: { ...request.headers, 'content-length': length, ...headers },
      });
      return next(call);
    },
    { step: 'build' },
  );
  command.middlewareStack.add(
    (next) => async (call) => {
      const result = await next(call);
      response = result.response as typeof response;
      return result;
    },
    { step: 'deserialize', priority: 'low' },
  );
  const error = await client.send(command).then(
    () => undefined,
    (thrown: unknown) => {
      if (response.statusCode === 0) throw thrown;
      return thrown instanceof S3ServiceException ? thrown : undefined;
    },
  );
  const names = Object.keys(response.headers).sort();
  const content = JSON.stringify([response.statusCode, names, error?.message, Object.keys(error ?? {})]);
  return {
    status: response.statusCode,
    outcome: (error as { Code?: string } | undefined)?.Code ?? String(response.statusCode),
    content,
  };
}
