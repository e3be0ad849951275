/**
 * Runs oidc-provider, a certified OpenID provider, with TLS and a private CA. Its name is localhost, so a browser takes
 * it for another site than a console on 127.0.0.1. Its sign-in page is replaced, because the package's own loads fonts
 * from the internet.
 */
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer, type Server } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import Provider from 'oidc-provider';
import type { Page } from 'playwright-core';
import type { Teardown } from '../../../support/pool.js';
import { run } from '../../../support/run.js';

export const CLIENT_ID = 'ostraka';
export const CLIENT_SECRET = 'a secret with +, % and : in it';
export const SCOPES = 'openid profile groups';

const GROUPS: Readonly<Record<string, readonly string[]>> = {
  alice: ['staff'],
  olga: ['storage-admins'],
  mallory: ['visitors'],
};
const FORM =
  '<!doctype html><title>Provider</title><link rel="icon" href="data:,">' +
  '<form><label>Login <input name="login"></label><button>Continue</button></form><a href="?cancel">Cancel</a>';

export interface RealProviderOptions {
  /** The origins of the consoles. */
  readonly consoles: readonly string[];
  /** If not, the groups are only at the UserInfo endpoint. */
  readonly groupsInToken: boolean;
}

export class RealProvider {
  /** The latest ID token that was issued. */
  idToken = '';
  isDown = false;
  readonly issuer: string;
  readonly caFile: string;
  readonly secretFile: string;
  #answer: (request: IncomingMessage, response: ServerResponse) => Promise<void>;

  private constructor(
    server: Server,
    folder: string,
    private readonly options: RealProviderOptions,
  ) {
    this.issuer = `https://localhost:${(server.address() as AddressInfo).port}`;
    this.caFile = join(folder, 'cert');
    this.secretFile = join(folder, 'secret');
    this.#answer = this.#create();
    server.on(
      'request',
      (request, response) => void (this.isDown ? response.destroy() : this.#answer(request, response)),
    );
  }

  static async start(t: Teardown, options: RealProviderOptions): Promise<RealProvider> {
    const folder = await mkdtemp(join(tmpdir(), 'ostraka-'));
    t.teardown(() => rm(folder, { recursive: true, force: true }));
    const key = join(folder, 'key');
    const cert = join(folder, 'cert');
    const subject = ['-subj', '/CN=localhost', '-addext', 'subjectAltName=DNS:localhost'];
    await run('openssl', [
      'req',
      '-x509',
      '-newkey',
      'rsa:2048',
      '-nodes',
      '-days',
      '2',
      ...subject,
      '-keyout',
      key,
      '-out',
      cert,
    ]);
    await writeFile(join(folder, 'secret'), `${CLIENT_SECRET}\n`);
    const server = createServer({ key: await readFile(key), cert: await readFile(cert) }).listen(0, '127.0.0.1');
    t.teardown(() => {
      server.close().closeAllConnections();
    });
    await once(server, 'listening');
    return new RealProvider(server, folder, options);
  }

  /** The options of `ostraka sso add`. */
  get arguments(): string[] {
    return [
      '--issuer',
      this.issuer,
      '--client-id',
      CLIENT_ID,
      '--secret-file',
      this.secretFile,
      '--ca-file',
      this.caFile,
      '--scope',
      SCOPES,
    ];
  }

  /** Replaces the signing key. */
  rotate(): void {
    this.#answer = this.#create();
  }

  #create(): (request: IncomingMessage, response: ServerResponse) => Promise<void> {
    const { consoles, groupsInToken } = this.options;
    const provider = new Provider(this.issuer, {
      clients: [
        {
          client_id: CLIENT_ID,
          client_secret: CLIENT_SECRET,
          redirect_uris: consoles.map((origin) => `${origin}/sso/callback`),
        },
      ],
      jwks: { keys: [generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' })] },
      cookies: { keys: ['the key of the cookies'] },
      pkce: { required: () => true },
      features: { devInteractions: { enabled: false } },
      conformIdTokenClaims: !groupsInToken,
      claims: { openid: ['sub'], profile: ['preferred_username'], groups: ['groups'] },
      ttl: { AccessToken: 3600, IdToken: 3600, Grant: 3600, Interaction: 3600, Session: 3600 },
      findAccount: (_: unknown, sub: string) => {
        const name = sub.replace('id-of-', '');
        return { accountId: sub, claims: () => ({ sub, preferred_username: name, groups: GROUPS[name] }) };
      },
    });
    provider.on('grant.success', ({ body }) => void (this.idToken = body.id_token));
    const serve = provider.callback();
    return async (request, response) => {
      const { pathname, searchParams } = new URL(request.url ?? '', this.issuer);
      if (!pathname.startsWith('/interaction/')) return serve(request, response);
      if (searchParams.has('cancel')) {
        return provider.interactionFinished(request, response, { error: 'access_denied' });
      }
      if (!searchParams.has('login')) return void response.setHeader('content-type', 'text/html').end(FORM);
      const accountId = `id-of-${searchParams.get('login')}`;
      const grant = new provider.Grant({ accountId, clientId: CLIENT_ID });
      grant.addOIDCScope(SCOPES);
      return provider.interactionFinished(request, response, {
        login: { accountId },
        consent: { grantId: await grant.save() },
      });
    };
  }
}

/** Goes from the console's sign-in page through the provider's. */
export async function signInAs(page: Page, login: string, label = 'corp'): Promise<void> {
  await page.getByRole('button', { name: `Sign in with ${label}` }).click();
  await page.getByLabel('Login').fill(login);
  await page.getByRole('button', { name: 'Continue' }).click();
}
