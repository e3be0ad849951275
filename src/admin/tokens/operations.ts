/** The operations on the tokens of the HTTP API. */
import * as v from 'valibot';
import { systemRandom } from '../../base/async/clock.js';
import { type Infer, text, flag, about, integer } from '../../base/data/schemas.js';
import { OperatingError, refuse } from '../../base/errors.js';
import { newSecret, digestSecret } from '../../frontend/console/api/secrets.js';
import { alreadyExists } from '../accounts/names.js';
import { operation } from '../api/operation.js';
import { SECONDS_MAX } from '../limits.js';
import { checkScope } from './scope.js';
import { type AdminToken, tokenReportSchema, changeTokens, readTokens } from './token-store.js';

const NAME = /^[A-Za-z\d][\w.@-]{0,63}$/;

function reportOf({ name, scope, read_only, created_at, expires_at }: AdminToken): Infer<typeof tokenReportSchema> {
  return { name, scope, read_only, created_at, expires_at };
}

export const tokenOperations = [
  operation({
    name: 'token-create',
    summary: 'Create a token for this API; a token can give it only its own scope and lifetime, or less',
    access: 'named',
    changes: true,
    request: {
      name: text,
      scope: v.optional(v.pipe(tokenReportSchema.entries.scope, v.minLength(1)), ['*']),
      readOnly: v.optional(flag, false),
      expires: about('Seconds since 1970.', v.optional(integer(0, SECONDS_MAX))),
    },
    answer: v.object({
      ...tokenReportSchema.entries,
      token: about('The token itself, which is not shown again.', text),
    }),
    route: 'accounts',
    audit: { fields: ['name', 'scope', 'readOnly', 'expires'] },
    async run({ pool, clock, scopes }, { name, scope, readOnly, expires = null }) {
      if (!NAME.test(name)) {
        throw new OperatingError('EINVAL', `"${name}" is not a valid name for a token`, {
          hint: 'Begin with a letter or a digit, and use at most 64 of those, dots, dashes, underscores and @.',
        });
      }
      checkScope(scope, scopes);

      const now = clock.now().seconds;
      if (expires !== null && expires <= now) refuse('EINVAL', 'the token would have expired already');
      // The prefix lets a scanner for leaked secrets recognise the token.
      const token = `ostraka_${newSecret(systemRandom)}`;
      const made = { name, scope: [...new Set(scope)], read_only: readOnly, created_at: now, expires_at: expires };
      await changeTokens(pool.index, (tokens) => {
        if (tokens.some((each) => each.name === name)) {
          alreadyExists('token', name, 'Delete it first, or choose another name.');
        }
        return [...tokens, { ...made, sha256: digestSecret(token) }];
      });
      return { ...made, token };
    },
  }),
  operation({
    name: 'token-list',
    summary: 'List the tokens, without their secrets',
    access: 'token',
    changes: false,
    request: {},
    answer: v.object({ items: v.array(tokenReportSchema) }),
    route: 'accounts',
    run: async ({ pool }) => ({ items: (await readTokens(pool.index)).map(reportOf) }),
  }),
  operation({
    name: 'token-delete',
    summary: 'Revoke a token',
    access: 'named',
    changes: true,
    request: { name: text },
    answer: tokenReportSchema,
    route: 'accounts',
    audit: { answer: ['name'] },
    async run({ pool }, { name }) {
      const all = await readTokens(pool.index);
      const found = all.find((each) => each.name === name);
      // The message does not repeat the name, which may be a token that was pasted by mistake.
      if (found === undefined) {
        throw new OperatingError('ENOENT', 'no token has this name', { hint: '"ostraka token list" shows them.' });
      }
      await changeTokens(pool.index, (tokens) => tokens.filter(({ sha256 }) => sha256 !== found.sha256));
      return reportOf(found);
    },
  }),
];
