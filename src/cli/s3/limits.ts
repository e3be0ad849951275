/** Parses `--limit` and `--trusted-proxy` of `ostraka s3 enable`. */
import { OperatingError } from '../../base/errors.js';
import { parseCount } from '../../base/values/number.js';
import { LIMIT_NAMES, limitMax, resolveLimits, type LimitName } from '../../frontend/s3/api/load.js';
import { parseNetwork } from '../../frontend/s3/policy/scalars.js';

const spelled = (name: string): string => name.replaceAll('_', '-');
const defaults = resolveLimits();

export const LIMITS_HELP = `
The limits and their defaults are below. "requests" are those in flight. "rate"
and "failures" are counted each second. A limit for an address, for a key or for
anonymous requests keeps its proportion to the total unless you give it.

${LIMIT_NAMES.map((name) => `  ${spelled(name).padEnd(22)}${defaults[name]}`).join('\n')}
`;

/** Parses arguments of the form NAME=COUNT. @throws OperatingError EINVAL */
export function parseLimits(texts: readonly string[]): Partial<Record<LimitName, number>> {
  const limits: Partial<Record<LimitName, number>> = {};
  for (const text of texts) {
    const [, given = '', value = ''] = /^([^=]*)=(.*)$/.exec(text) ?? [];
    const name = LIMIT_NAMES.find((each) => spelled(each) === spelled(given.trim().toLowerCase()));
    const refuse = (hint: string): OperatingError => new OperatingError('EINVAL', `"${text}" is not a valid value for --limit`, { hint });
    if (name === undefined) throw refuse(`Give NAME=COUNT, where NAME is one of ${LIMIT_NAMES.map(spelled).join(', ')}.`);
    const count = parseCount(value) ?? 0;
    if (count < 1 || count > limitMax(name)) throw refuse(`Give ${spelled(name)} a count from 1 to ${limitMax(name)}.`);
    limits[name] = count;
  }
  return limits;
}

/** @throws OperatingError EINVAL */
export function parseProxy(text: string): string {
  if (parseNetwork(text.trim()) !== undefined) return text.trim();
  throw new OperatingError('EINVAL', `"${text}" is not a valid value for --trusted-proxy`, {
    hint: 'Give an address or a network, such as 127.0.0.1, 10.0.0.0/8 or fd00::/8.',
  });
}
