/**
 * A provider on the loopback address that only publishes keys. A test makes any token with it, and can make it
 * misbehave.
 */
import { generateKeyPairSync, sign, type KeyObject } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Teardown } from '../../../support/pool.js';

export const CLIENT = 'ostraka';

export const newKey = (): { publicKey: KeyObject; privateKey: KeyObject } =>
  generateKeyPairSync('ec', { namedCurve: 'P-256' });

export const signerOf =
  (key: KeyObject) =>
  (data: Buffer): Buffer =>
    sign('sha256', data, { key, dsaEncoding: 'ieee-p1363' });

const encoded = (value: unknown): string => Buffer.from(JSON.stringify(value)).toString('base64url');

export class FakeProvider {
  issuer = '';
  /** It publishes all of them, and signs with the first. */
  keys = [{ kid: 'first', ...newKey() }];
  /** The paths that were asked for. */
  readonly asked: string[] = [];
  /** Replaces members of the discovery document. */
  metadata: object = {};
  /** If it is set, it answers every request. */
  fault: ((response: ServerResponse) => void) | undefined;

  static async start(t: Teardown): Promise<FakeProvider> {
    const provider = new FakeProvider();
    const server = createServer(({ url = '' }, response) => provider.#answer(url, response)).listen(0, '127.0.0.1');
    t.teardown(() => {
      server.close().closeAllConnections();
    });
    await once(server, 'listening');
    provider.issuer = `http://127.0.0.1:${(server.address() as AddressInfo).port}/realm`;
    return provider;
  }

  /** Returns a valid token of "alice" in the group "staff", unless the arguments change that. */
  token(claims: object = {}, header: object = {}, signer = signerOf((this.keys[0] ?? newKey()).privateKey)): string {
    const now = Math.floor(Date.now() / 1000);
    const usual = {
      iss: this.issuer,
      aud: CLIENT,
      sub: 'id-1',
      iat: now,
      exp: now + 600,
      preferred_username: 'alice',
      groups: ['staff'],
    };
    const signed = `${encoded({ alg: 'ES256', kid: this.keys[0]?.kid, ...header })}.${encoded({ ...usual, ...claims })}`;
    return `${signed}.${signer(Buffer.from(signed)).toString('base64url')}`;
  }

  #answer(path: string, response: ServerResponse): void {
    this.asked.push(path);
    if (this.fault !== undefined) return this.fault(response);
    // Like Kubernetes, it offers its keys only under this type.
    if (path === '/realm/keys' && response.req.headers.accept?.includes('application/jwk-set+json') !== true) {
      return void response.writeHead(406).end();
    }
    const keys = this.keys.map(({ kid, publicKey }) => ({ ...publicKey.export({ format: 'jwk' }), kid }));
    const document =
      path === '/realm/keys' ? { keys } : { issuer: this.issuer, jwks_uri: `${this.issuer}/keys`, ...this.metadata };
    response.setHeader('content-type', 'application/json').end(JSON.stringify(document));
  }
}
