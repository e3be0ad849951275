/** Answers the two requests with which a person signs in through a provider. README.md describes the steps. */
import * as v from 'valibot';
import type { Clock, Random } from '../../base/async/clock.js';
import { refuse } from '../../base/errors.js';
import type { AccountView, Provider } from '../../engine/namespace/api/accounts.js';
import type { ProviderClaims } from '../s3/api/caller.js';
import type { S3Response } from '../s3/api/exchange.js';
import type { ApplicationRequest } from '../s3/api/application.js';
import { SIGN_IN_BYTES_MAX } from './api/limits.js';
import { SSO_CALLBACK_PATH, type ProviderChoice, type SsoReturn } from './api/messages.js';
import { readJsonBody } from './bodies.js';
import { jsonResponse } from './responses.js';
import { isRead } from './screen.js';

const beginSchema = v.strictObject({ provider: v.string(), again: v.boolean() });

/**
 * The site has checked that the origin is its own. Unlike the connection, it has the browser's scheme behind any proxy.
 */
function redirectUriOf({ headers, client }: ApplicationRequest): string {
  return (
    (headers.get('origin') ?? `${client.secure ? 'https' : 'http'}://${headers.get('host') ?? ''}`) + SSO_CALLBACK_PATH
  );
}

export class SingleSignOn {
  constructor(
    private readonly accounts: Pick<AccountView, 'provider' | 'providers'>,
    private readonly environment: { readonly clock: Clock; readonly random: Random },
  ) {}

  /** Lists the providers, or begins a sign-in. @throws OperatingError */
  async answer(request: ApplicationRequest): Promise<S3Response> {
    const wanted = isRead(request) ? undefined : await readJsonBody(request, beginSchema, SIGN_IN_BYTES_MAX);
    await request.admit(undefined);
    if (wanted === undefined) return jsonResponse(this.#choices());
    const provider = this.#provider(wanted.provider);
    const { beginCodeFlow } = await import('../s3/sso/code-flow.js');
    return jsonResponse(
      await beginCodeFlow(provider, this.environment, { redirectUri: redirectUriOf(request), again: wanted.again }),
    );
  }

  /** @throws OperatingError */
  async finish(
    request: ApplicationRequest,
    { provider: name, flow, query }: SsoReturn,
  ): Promise<{ provider: Provider; claims: ProviderClaims }> {
    const provider = this.#provider(name);
    const { finishCodeFlow } = await import('../s3/sso/code-flow.js');
    return {
      provider,
      claims: await finishCodeFlow(provider, this.environment.clock, {
        redirectUri: redirectUriOf(request),
        flow,
        query,
      }),
    };
  }

  #choices(): ProviderChoice[] {
    const offered = this.accounts.providers().filter(({ settings }) => settings.console);
    return offered
      .map(({ name, settings }) => ({ name, label: settings.label }))
      .sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  #provider(name: string): Provider {
    const provider = this.accounts.provider(name);
    return provider?.settings.console === true
      ? provider
      : refuse('ENOENT', 'the console has no such provider', 'Load this page again.');
  }
}
