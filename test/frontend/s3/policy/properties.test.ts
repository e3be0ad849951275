/** Laws that hold for any policy, checked on random ones. The environment variable SEED selects another sequence. */
import t from 'tap';
import { BlockList } from 'node:net';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { resourceArn, roleArn } from '../../../../src/frontend/s3/policy/arns.js';
import { parsePolicy, PolicyError } from '../../../../src/frontend/s3/policy/document.js';
import { evaluate, type PolicyQuestion } from '../../../../src/frontend/s3/policy/evaluate.js';
import { isPublic } from '../../../../src/frontend/s3/policy/public.js';
import { isWithin, parseNetwork } from '../../../../src/frontend/s3/policy/scalars.js';
import { matchesShortText, parseWildcards } from '../../../../src/frontend/s3/policy/wildcards.js';
import { byTier } from '../../../support/tier.js';
import { ask, BUCKET, policyOf, textOf } from './samples.js';

const random = seededRandom(Number(process.env.SEED ?? 1));
const pick = <T>(items: readonly T[]): T => items[random.below(items.length)] as T;
const several = <T>(min: number, max: number, make: () => T): T[] =>
  Array.from({ length: min + random.below(max - min + 1) }, make);

const ROUNDS = byTier(100, 2000);
const PATTERNS = ['a', 'a*', '*b', '?', '${aws:username}*', "${aws:referer, 'b'}"];
const TEXTS = ['a', 'A', 'b', 'ab', undefined];

/** Each row has an operator, its negation, a key and values for it. */
const OPPOSITES: [string, string, string, string[]][] = [
  ['StringEquals', 'StringNotEquals', 's3:prefix', PATTERNS],
  ['StringEqualsIgnoreCase', 'StringNotEqualsIgnoreCase', 'aws:referer', PATTERNS],
  ['StringLike', 'StringNotLike', 's3:RequestObjectTagKeys', PATTERNS],
  ['ForAnyValue:StringLike', 'ForAllValues:StringNotLike', 's3:RequestObjectTagKeys', PATTERNS],
  ['ForAllValues:StringEquals', 'ForAnyValue:StringNotEquals', 's3:RequestObjectTagKeys', PATTERNS],
  ['NumericEquals', 'NumericNotEquals', 's3:max-keys', ['1', '2']],
  ['DateEquals', 'DateNotEquals', 'aws:CurrentTime', ['1', '2030-01-01T00:00:00Z']],
  ['IpAddress', 'NotIpAddress', 'aws:SourceIp', ['10.0.0.0/8', '::1']],
  ['ArnLike', 'ArnNotLike', 'aws:PrincipalArn', PATTERNS.map(roleArn)],
];

const ELEMENTS = {
  Principal: () => pick(['*', { AWS: several(1, 2, () => pick(['a', 'b', roleArn('a')])) }]),
  Action: () =>
    several(1, 2, () => pick(['*', 's3:Get*', 's3:*Object', 's3:PutObject', 's3:ListBucket', 's3:RestoreObject'])),
  Resource: () => several(1, 2, () => resourceArn('photos', pick(['', '*', ...PATTERNS]))),
};

function randomStatement(Effect = pick(['Allow', 'Allow', 'Deny'])): object {
  const elements = Object.entries(ELEMENTS).flatMap(([name, make]): [string, unknown][] => {
    const negated = random.below(4) === 0 && (name !== 'Principal' || Effect === 'Deny');
    return [
      [name, undefined],
      [negated ? `Not${name}` : name, make()],
    ];
  });
  const conditions = several(0, 2, (): [string, object] => {
    const [operator, negation, key, values] = pick(OPPOSITES);
    return [pick([operator, negation]) + pick(['', 'IfExists']), { [key]: several(1, 2, () => pick(values)) }];
  });
  return { Effect, ...Object.fromEntries(elements), Condition: Object.fromEntries(conditions) };
}

function randomQuestion(): PolicyQuestion {
  const action = pick(['s3:GetObject', 's3:PutObject', 's3:ListBucket'] as const);
  const principal = pick([{ user: 'a' }, { user: 'b' }, { role: 'a', session: 'b' }, undefined]);
  const values = {
    'aws:username': pick(TEXTS),
    'aws:referer': pick(TEXTS),
    's3:prefix': pick(TEXTS),
    's3:requestobjecttagkeys': several(0, 3, () => pick(TEXTS) ?? ''),
    's3:max-keys': pick(['1', '3', 'x', undefined]),
    'aws:currenttime': pick(['1', '1893456000', '2031-01-01']),
    'aws:sourceip': pick(['10.0.0.1', '11.0.0.1', '::1', undefined]),
    'aws:principalarn': pick([roleArn('a'), roleArn('cb'), undefined]),
  };
  return ask({ action, principal, resource: resourceArn('photos', pick(TEXTS)) }, values);
}

const QUESTIONS = several(40, 40, randomQuestion);

function effects(statements: readonly object[]): (string | undefined)[] {
  const policy = policyOf(statements, BUCKET);
  return QUESTIONS.map((question) => evaluate(policy, question)?.effect);
}

t.test('adding a Deny never allows more, and adding an Allow never lifts a Deny', async (t) => {
  const changes = { Allow: new Set<string>(), Deny: new Set<string>() };
  for (let round = 0; round < ROUNDS; round++) {
    const statements = several(1, 4, () => randomStatement());
    const before = effects(statements);
    for (const effect of ['Allow', 'Deny'] as const) {
      const more = [...statements];
      more.splice(random.below(more.length + 1), 0, randomStatement(effect));
      for (const [i, after] of effects(more).entries()) {
        if (after !== before[i]) changes[effect].add(`${before[i]} to ${after}`);
      }
    }
  }
  t.same([...changes.Deny].sort(), ['Allow to Deny', 'undefined to Deny']);
  t.same([...changes.Allow], ['undefined to Allow']);
});

t.test('the order of statements is irrelevant', async (t) => {
  const differing = several(ROUNDS, ROUNDS, () => several(2, 6, () => randomStatement())).filter((statements) => {
    const rest = [...statements];
    const shuffled = statements.flatMap(() => rest.splice(random.below(rest.length), 1));
    return effects(statements).join() !== effects(shuffled).join();
  });
  t.same(differing, []);
});

t.test('an element or operator and its negation are complements', async (t) => {
  const pairs = several(ROUNDS / 10, ROUNDS / 10, (): object[][] => [
    ...Object.entries(ELEMENTS).map(([name, make]) => {
      const value = make();
      return [{ [name]: value }, { [name]: undefined, [`Not${name}`]: value }];
    }),
    ...OPPOSITES.map(([operator, negation, key, values]) => {
      const block = { [key]: several(1, 3, () => pick(values)) };
      return [{ Condition: { [operator]: block } }, { Condition: { [negation]: block } }];
    }),
  ]).flat();
  const overlapping = pairs.filter((pair) => {
    const [plain = [], negated = []] = pair.map((statement) => effects([{ Effect: 'Deny', ...statement }]));
    return plain.some((effect, i) => effect === negated[i]);
  });
  t.same(overlapping, []);
});

t.test('the wildcard matcher agrees with a naive one', async (t) => {
  const naive = ([first, ...rest]: string[], text: string[]): boolean => {
    if (first === undefined) return text.length === 0;
    if (first === '*') return naive(rest, text) || (text.length > 0 && naive([first, ...rest], text.slice(1)));
    return text.length > 0 && (first === '?' || first === text[0]) && naive(rest, text.slice(1));
  };
  const wrong: string[] = [];
  let matched = 0;
  for (let round = 0; round < 100 * ROUNDS; round++) {
    const pattern = several(0, 7, () => pick([...'aab😀?**']));
    const text = several(0, 8, () => pick([...'aaab😀*']));
    const expected = naive(pattern, text);
    if (expected) matched++;
    if (matchesShortText(parseWildcards(pattern.join('')), text.join('')) !== expected) {
      wrong.push(`${pattern.join('')} ${text.join('')}`);
    }
  }
  t.same(wrong.slice(0, 5), []);
  t.ok(matched > 5 * ROUNDS);
});

t.test("ranges of addresses agree with Node's", async (t) => {
  const makers = {
    ipv4: () => several(4, 4, () => pick([10, 10, 10, 11, 138])).join('.'),
    ipv6: () =>
      several(8, 8, () => pick(['0', '0', '0', '0', '0', '1', '8000']))
        .join(':')
        .replace(/(^|:)0(:0)+(:|$)/, '::'),
  };
  const wrong: string[] = [];
  for (let round = 0; round < 10 * ROUNDS; round++) {
    const family = pick(['ipv4', 'ipv6'] as const);
    const base = makers[family]();
    const address = makers[family]();
    const bits = random.below(family === 'ipv4' ? 33 : 129);
    const list = new BlockList();
    list.addSubnet(base, bits, family);
    const inner = parseNetwork(address);
    const outer = parseNetwork(`${base}/${bits}`);
    if ((inner && outer && isWithin(inner, outer)) !== list.check(address, family)) {
      wrong.push(`${address} ${base}/${bits}`);
    }
  }
  t.same(wrong.slice(0, 5), []);
});

t.test('a damaged document is refused with a PolicyError, or can be evaluated', async (t) => {
  const values = [
    'null',
    '1e999',
    'true',
    '[]',
    '{}',
    '[[]]',
    '[null]',
    '""',
    '"${"',
    '"\\ud800"',
    '"__proto__"',
    '{"toString":1}',
    '"*"',
  ];
  const outcomes = new Set<string>();
  for (let round = 0; round < 15 * ROUNDS; round++) {
    const text = textOf(
      several(1, 2, () => randomStatement()),
      BUCKET,
    );
    const token = pick([...text.matchAll(pick([/"[^"]*"/g, /\[[^[\]]*\]|\{[^{}]*\}/g, /./g]))]);
    const replacement = token[0].length > 1 ? pick(values) : pick(['', ...'"\\{}[]:,$*?/%\0é']);
    try {
      const policy = parsePolicy(
        text.slice(0, token.index) + replacement + text.slice(token.index + token[0].length),
        BUCKET,
      );
      evaluate(policy, pick(QUESTIONS));
      isPublic(policy);
      outcomes.add('accepted');
    } catch (error) {
      outcomes.add(error instanceof PolicyError && !/\p{Cc}/u.test(error.message) ? 'refused' : String(error));
    }
  }
  t.same([...outcomes].sort(), ['accepted', 'refused']);
});
