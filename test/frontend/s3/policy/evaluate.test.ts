/** Tables of the rules that AWS documents for the elements of a policy, its condition operators and its variables. */
import t from 'tap';
import {
  actionNamed,
  ACTIONS,
  actionResourceKind,
  type PolicyAction,
} from '../../../../src/frontend/s3/policy/actions.js';
import {
  ACCOUNT,
  resourceArn,
  roleArn,
  parseRoleArn,
  sessionArn,
  userArn,
} from '../../../../src/frontend/s3/policy/arns.js';
import { BUILT_IN_POLICIES } from '../../../../src/frontend/s3/policy/built-in.js';
import { parsePolicy, type PolicyUse } from '../../../../src/frontend/s3/policy/document.js';
import { evaluate, type PolicyQuestion } from '../../../../src/frontend/s3/policy/evaluate.js';
import { isPublic } from '../../../../src/frontend/s3/policy/public.js';
import { readSource } from '../../../support/sources.js';
import { ask, BUCKET, IDENTITY, policyOf, textOf, type Values } from './samples.js';

const matches = (statement: object, question: PolicyQuestion, use = IDENTITY): boolean =>
  evaluate(policyOf([statement], use), question) !== undefined;
const object = (key: string, values?: Values): PolicyQuestion => ask({ resource: resourceArn('photos', key) }, values);

t.test('the first Deny wins, then the first Allow, and otherwise nothing matches', async (t) => {
  const deny = { Effect: 'Deny', Action: 's3:Delete*' };
  const policy = policyOf([{ Action: 's3:*Object' }, { Sid: 'Keep', ...deny }, deny, { Action: 's3:Get*' }]);
  t.has(evaluate(policy, ask()), { effect: 'Allow', number: 1 });
  t.has(evaluate(policy, ask({ action: 's3:DeleteObject' })), { effect: 'Deny', number: 2, sid: 'Keep' });
  t.equal(evaluate(policy, ask({ action: 's3:ListBucket' })), undefined);
});

t.test('actions ignore case, and those of absent features have no effect', async (t) => {
  const granted = (Action: unknown): PolicyAction[] => ACTIONS.filter((action) => matches({ Action }, ask({ action })));
  t.same(granted('S3:getOBJECT'), ['s3:GetObject']);
  t.same(granted('s3:???ObjectAcl'), ['s3:GetObjectAcl', 's3:PutObjectAcl']);
  t.same(granted('sts:*'), ['sts:GetSessionToken', 'sts:AssumeRole']);
  t.same(granted(['s3:RestoreObject', 's3:*AccessPoint*', 's3:PutBucketLogging']), []);
  t.same(['S3:PUTOBJECT', 's3:RestoreObject', 'constructor'].map(actionNamed), ['s3:PutObject', undefined, undefined]);
  const samples: PolicyAction[] = [
    's3:ListAllMyBuckets',
    's3:ListBucket',
    's3:ListMultipartUploadParts',
    'sts:AssumeRole',
  ];
  t.same(samples.map(actionResourceKind), ['service', 'bucket', 'object', 'role']);
});

t.test('resources', async (t) => {
  const cases: [pattern: string, resource: string, expected: boolean][] = [
    ['arn:aws:s3:::photos', resourceArn('photos'), true],
    ['arn:aws:s3:::photos', resourceArn('photos', 'a'), false],
    ['arn:aws:s3:::photos/*', resourceArn('photos'), false],
    ['arn:aws:s3:::photos*', resourceArn('photos-2', 'a'), true],
    ['arn:aws:s3:::photos/*/x/*', resourceArn('photos', '1/2/x/3/4'), true],
    ['arn:aws:s3:::photos/*/x/*', resourceArn('photos', '1-x/3'), false],
    ['arn:aws:s3:::photos/A', resourceArn('photos', 'a'), false],
    ['arn:aws:s3:::photos/?', resourceArn('photos', '😀'), true],
    ['arn:aws:s3:::photos/a.b', resourceArn('photos', 'axb'), false],
    ['arn:aws:s3:::photos/*', resourceArn('photos', 'a:b\nc'), true],
    ['arn:*:s3:*:*:photos', resourceArn('photos'), true],
    ['arn:aws:s3:*:*:photos', resourceArn('other', 'a:b:photos'), false],
    ['arn:aws:s3:::*', resourceArn('*'), true],
    ['arn:aws:s3:::*', roleArn('backup'), false],
    ['arn:aws:iam::*:role/back*', roleArn('backup'), true],
    ['arn:aws:iam:::role/backup', roleArn('backup'), true],
  ];
  for (const [Resource, resource, expected] of cases) {
    t.equal(matches({ Resource }, ask({ resource })), expected, `${Resource} ${resource}`);
  }
  t.same([roleArn('a'), 'arn:aws:iam:::role/a', 'arn:aws:iam::111111111111:role/a', userArn('a')].map(parseRoleArn), [
    'a',
    'a',
    undefined,
    undefined,
  ]);
});

t.test('principals', async (t) => {
  const callers = {
    alice: { user: 'alice' },
    namesake: { user: 'backup' },
    night: { role: 'backup', session: 'night' },
    day: { role: 'backup', session: 'alice' },
    anonymous: undefined,
  };
  const who = (statement: object): string =>
    Object.entries(callers)
      .flatMap(([name, principal]) => (matches(statement, ask({ principal }), BUCKET) ? name : []))
      .join(' ');
  for (const Principal of ['*', { AWS: '*' }, { AWS: ['bob', '*'] }]) {
    t.equal(who({ Principal }), 'alice namesake night day anonymous');
  }
  for (const AWS of ['alice', userArn('alice'), 'arn:aws:iam:::user/alice', 'arn:aws:iam::alice:root']) {
    t.equal(who({ Principal: { AWS } }), 'alice');
  }
  t.equal(who({ Principal: { CanonicalUser: 'backup' } }), 'namesake');
  t.equal(who({ Principal: { AWS: 'Alice' } }), '');
  t.equal(who({ Principal: { AWS: roleArn('backup') } }), 'night day');
  t.equal(who({ Principal: { AWS: sessionArn('backup', 'night') } }), 'night');
  for (const AWS of [ACCOUNT, `arn:aws:iam::${ACCOUNT}:root`]) {
    t.equal(who({ Principal: { AWS } }), '');
    t.equal(who({ Effect: 'Deny', Principal: { AWS } }), 'alice namesake night day');
    const allButAlice = { Effect: 'Deny', Principal: undefined, NotPrincipal: { AWS: [AWS, 'alice'] } };
    t.equal(who(allButAlice), 'namesake night day anonymous', 'the account exempts none of its users');
  }
});

function holds(operator: string, given: unknown, actual: Values[string]): boolean {
  return matches({ Condition: { [operator]: { 'AWS:Referer': given } } }, ask({}, { 'aws:referer': actual }));
}

/**
 * Each row has an operator, the policy's values, values of a request for which it holds, and values for which it does
 * not.
 */
const OPERATORS: [string, unknown, Values[string][], Values[string][]][] = [
  ['StringEquals', ['a*', ''], ['a*', ''], ['ab', 'A*', undefined]],
  ['StringNotEquals', ['a', 'b'], ['c', '', undefined], ['a', 'b']],
  ['StringEqualsIgnoreCase', 'Ä*', ['ä*'], ['äb', undefined]],
  ['StringNotEqualsIgnoreCase', 'Ab', ['c', undefined], ['aB']],
  ['StringLike', ['a*c', '?'], ['ac', 'abcbc', 'x'], ['acb', 'Ac', '', undefined]],
  ['StringLike', '*', [''], [undefined]],
  ['StringNotLike', ['a*', 'b*'], ['c', undefined], ['a', 'bb']],
  ['StringEqualsIfExists', 'a', ['a', undefined], ['b', '']],
  ['StringNotEqualsIfExists', 'a', ['b', undefined], ['a']],
  ['NumericEquals', [10, '1.2'], ['010', '10.0', '1.20'], ['1', '0xa', '1e1', undefined]],
  ['NumericEquals', 0, ['0'], ['', ' ']],
  ['NumericNotEquals', [1, 2], ['3', 'x', undefined], ['2']],
  ['NumericLessThan', 10, ['9', '-11'], ['10', 'x', undefined]],
  ['NumericLessThanEquals', 10, ['10'], ['11']],
  ['NumericGreaterThan', '9', ['10'], ['9']],
  ['NumericGreaterThanEquals', '9', ['9'], ['8.5']],
  [
    'DateEquals',
    '2030-01-01',
    ['1893456000', '2030-01-01T01:00+01:00', '2029-12-31T19:00:00-0500', '2030-01-01T00:00:00', '2030-01'],
    ['x'],
  ],
  ['DateNotEquals', 1893456000, ['2030-01-01T00:00:00.001Z', undefined], ['2030-01-01T00:00:00.000Z']],
  ['DateLessThan', '2028-02-29T12:00:00Z', ['2028-02-29T11:59:59Z'], ['2028-02-29T12:00:00Z', undefined]],
  ['DateLessThanEquals', '2030-01-01', ['1893456000'], ['1893456001']],
  ['DateGreaterThan', '2030-01-01', ['1893456001'], ['1893456000']],
  ['DateGreaterThanEquals', '2030-01-01', ['1893456000'], ['1893455999']],
  ['Bool', false, ['false'], ['true', undefined]],
  ['BoolIfExists', 'True', ['true', undefined], ['false']],
  ['BinaryEquals', 'YWI=', ['YWI='], ['YWM=', undefined]],
  [
    'IpAddress',
    '192.0.2.130/25',
    ['192.0.2.128', '192.0.2.255', '::ffff:192.0.2.129'],
    ['192.0.2.127', '193.0.2.130', 'x', undefined],
  ],
  ['IpAddress', ['192.0.2.1', '::1'], ['192.0.2.1', '0:0:0:0:0:0:0:1'], ['192.0.2.0', '::', '0.0.0.1']],
  [
    'IpAddress',
    '2001:DB8:8000::/33',
    ['2001:db8:ffff::1', '2001:db8:8000::1%eth0'],
    ['2001:db8:7fff::1', '32.1.13.184'],
  ],
  ['IpAddress', '0.0.0.0/0', ['203.0.113.9'], ['::1']],
  ['IpAddress', '::/0', ['::1'], ['203.0.113.9']],
  ['IpAddress', '::ffff:192.0.2.0/120', ['192.0.2.7'], ['192.0.3.7']],
  ['NotIpAddress', ['10.0.0.0/8', '192.0.2.0/24'], ['11.0.0.0', '::1', undefined], ['10.255.0.1', '192.0.2.1']],
  [
    'ArnLike',
    'arn:aws:iam::*:role/a*',
    [roleArn('ab'), 'arn:aws:iam:::role/a:b'],
    ['arn:aws:iam::1:user/x:role/a', 'arn:aws', undefined],
  ],
  ['ArnEquals', userArn('a?'), [userArn('ab')], [userArn('Ab')]],
  ['ArnNotEquals', userArn('a'), [userArn('b'), undefined], [userArn('a')]],
  ['ArnNotLike', '*', [undefined], [userArn('a')]],
  ['Null', true, [undefined, []], ['', 'a']],
  ['Null', 'false', ['', ['a']], [undefined]],
  ['ForAllValues:StringEquals', ['a', 'b'], [['a'], ['b', 'a'], 'a', [], undefined], [['a', 'c'], 'c']],
  ['ForAnyValue:StringEquals', ['a', 'b'], [['c', 'a'], 'b'], [['c'], [], undefined]],
  ['ForAllValues:StringNotLike', 'a*', [['b', 'c'], undefined], [['b', 'aa']]],
  ['ForAnyValue:StringNotEquals', ['a', 'b'], [['a', 'c']], [['a', 'b'], undefined]],
  ['ForAnyValue:StringEqualsIfExists', 'a', [undefined], [['b']]],
];

t.test('condition operators', async (t) => {
  for (const [operator, given, accepted, rejected] of OPERATORS) {
    t.strictSame(
      [...accepted, ...rejected].filter((actual) => holds(operator, given, actual)),
      accepted,
      `${operator} ${JSON.stringify(given)}`,
    );
  }
});

t.test('all operators and keys must hold, and a tag keeps its case', async (t) => {
  const Condition = {
    StringEquals: { 's3:existingOBJECTtag/Team/A': 'x', 'aws:username': 'alice' },
    Bool: { 'aws:SecureTransport': true },
  };
  const values = { 's3:existingobjecttag/Team/A': 'x', 'aws:username': 'alice', 'aws:securetransport': 'true' };
  t.ok(matches({ Condition }, ask({}, values)));
  for (const key of Object.keys(values)) t.notOk(matches({ Condition }, ask({}, { ...values, [key]: 'other' })), key);
  for (const action of ['s3:PutObject', 's3:DeleteObject', 's3:DeleteObjectVersion', 's3:ListBucket'] as const) {
    t.notOk(matches({ Condition }, ask({ action }, values)), `${action} sees no existing tags`);
  }
});

t.test('variables', async (t) => {
  const cases: [pattern: string, name: string | undefined, key: string, expected: boolean][] = [
    ['${AWS:UserName}/*', 'alice', 'alice/a', true],
    ['${aws:username}/*', 'alice', 'bob/a', false],
    ['${aws:username}/*', undefined, '/a', false],
    ['${aws:username}/*', undefined, '${aws:username}/a', false],
    ['${aws:username}/*', '*', 'bob/a', false],
    ['${aws:username}/*', '?', '?/a', true],
    ["${aws:username, 'a,}*'}/*", undefined, 'a,}*/a', true],
    ["${aws:username, '*'}/*", undefined, 'bob/a', false],
    ["${aws:username, 'guest'}/*", 'alice', 'guest/a', false],
    ['${*}${?}${$}{a}$', undefined, '*?${a}$', true],
    ['${*}', undefined, 'a', false],
    ['${?}', undefined, 'a', false],
  ];
  for (const [pattern, name, key, expected] of cases) {
    const question = object(key, { 'aws:username': name, 's3:prefix': key });
    const statements = [
      { Resource: resourceArn('photos', pattern) },
      { Resource: undefined, NotResource: resourceArn('photos', pattern) },
      { Condition: { StringLike: { 's3:prefix': pattern } } },
      { Condition: { StringNotLike: { 's3:prefix': pattern } } },
    ];
    t.same(
      statements.map((statement) => matches(statement, question)),
      [expected, !expected, expected, !expected],
      `${pattern} ${name} ${key}`,
    );
  }
  const alice = ask({}, { 'aws:username': 'alice', 's3:prefix': 'x/ALICE', 'aws:principalarn': userArn('alice') });
  t.ok(
    matches({ Condition: { StringEqualsIgnoreCase: { 's3:prefix': ['${aws:referer}', 'X/${aws:username}'] } } }, alice),
  );
  t.ok(matches({ Condition: { ArnEquals: { 'aws:PrincipalArn': userArn('${aws:username}') } } }, alice));
  t.notOk(
    matches({ Condition: { StringEquals: { 'ostraka:BucketOwner': '${aws:referer}' } } }, alice),
    'two missing values are not equal',
  );
  for (const Version of ['2008-10-17', undefined]) {
    const Statement = { Effect: 'Allow', Action: '*', Resource: resourceArn('photos', '${aws:username}') };
    const policy = parsePolicy(JSON.stringify({ Version, Statement }), IDENTITY);
    t.same(
      ['alice', '${aws:username}'].map((key) => evaluate(policy, object(key, { 'aws:username': 'alice' }))?.number),
      [undefined, 1],
    );
  }
});

t.test('values are asked for only if principal, action and resource match', async (t) => {
  const changes = [
    { Principal: { AWS: 'bob' } },
    { Action: 's3:GetObjectAcl' },
    { Resource: resourceArn('photos', 'b') },
    {},
  ];
  const policy = policyOf(
    changes.map((change, i) => ({ ...change, Condition: { Null: { [`s3:ExistingObjectTag/${i}`]: false } } })),
    BUCKET,
  );
  const asked: string[] = [];
  evaluate(policy, ask({ value: (_key, tag) => void asked.push(tag) }));
  t.same(asked, ['3']);
});

t.test('an evaluation that needs too much work fails closed', async (t) => {
  const costly = { StringNotLike: { 'aws:UserAgent': `*${'a'.repeat(1000)}b` } };
  const agent = (length: number): PolicyQuestion => ask({}, { 'aws:useragent': 'a'.repeat(length) });
  t.ok(matches({ Condition: costly }, agent(100)));
  t.notOk(matches({ Condition: costly }, agent(30_000)), 'an Allow does not match');
  const denying = policyOf([{}, { Effect: 'Deny', Condition: { StringLike: costly.StringNotLike } }]);
  t.same(
    [100, 30_000].map((length) => evaluate(denying, agent(length))?.effect),
    ['Allow', 'Deny'],
  );
  const suffixes = Array.from({ length: 100 }, (_, i) => resourceArn('photos', `*.x${i}`));
  t.ok(
    matches({ Resource: suffixes }, object(`${'k'.repeat(1020)}.x99`)),
    'a large policy and the longest key stay within the limit',
  );
});

t.test('the meaning of public', async (t) => {
  const when = (operator: string, key: string, value: unknown): object => ({
    Condition: { [operator]: { [key]: value } },
  });
  const open = [
    {},
    { Principal: { AWS: ['alice', '*'] } },
    when('Bool', 'aws:SecureTransport', true),
    when('StringEquals', 'aws:Referer', 'secret'),
    ...['0.0.0.0/1', '10.0.0.0/7', '2000::/31', '::ffff:0.0.0.0/96'].map((range) =>
      when('IpAddress', 'aws:SourceIp', ['192.0.2.1', range]),
    ),
    ...['NotIpAddress', 'IpAddressIfExists', 'ForAllValues:IpAddress'].map((operator) =>
      when(operator, 'aws:SourceIp', '192.0.2.1'),
    ),
    ...['StringNotEquals', 'StringEqualsIfExists', 'ForAllValues:StringEquals'].map((operator) =>
      when(operator, 'aws:userid', 'alice'),
    ),
    ...['a*', '?', '${aws:userid}', 'anonymous'].map((value) => when('StringLike', 'aws:userid', ['alice', value])),
  ];
  const closed = [
    { Effect: 'Deny' },
    { Principal: { AWS: ['alice', ACCOUNT] } },
    when('IpAddress', 'aws:SourceIp', ['10.0.0.0/8', '2001:db8::/32']),
    when('ArnEquals', 'aws:PrincipalArn', roleArn('backup')),
    { Condition: { Bool: { 'aws:SecureTransport': true }, StringEquals: { 'aws:PrincipalAccount': ACCOUNT } } },
  ];
  for (const statement of open) t.ok(isPublic(policyOf([...closed, statement], BUCKET)), textOf([statement], BUCKET));
  t.notOk(isPublic(policyOf(closed, BUCKET)));
});

t.test('the built-in policies', async (t) => {
  const granted = (name: string, values: Values = {}): PolicyAction[] => {
    const policy = parsePolicy(BUILT_IN_POLICIES.get(name) ?? '', IDENTITY);
    t.ok(policy.statements.every(({ sid }) => sid !== undefined));
    return ACTIONS.filter((action) => evaluate(policy, ask({ action }, values))?.effect === 'Allow');
  };
  t.same(granted('admin'), ACTIONS);
  const reading = granted('read-only');
  t.ok(
    reading.includes('s3:GetObject') &&
      reading.includes('s3:ListBucket') &&
      reading.every((action) => /^s3:(Get|List)/.test(action)),
  );
  const upload = ['s3:PutObject', 's3:AbortMultipartUpload', 's3:ListMultipartUploadParts'];
  const changing = ACTIONS.filter(
    (action) => upload.includes(action) || /^s3:(DeleteObject|PutObject.*Tagging)/.test(action),
  );
  t.same(granted('read-write').sort(), [...reading, ...changing].sort());
  t.same(granted('write-only'), ['s3:GetBucketLocation', ...upload]);
  const inBucketOf = (owner?: string, user?: string): PolicyAction[] =>
    granted('own-buckets', { 'ostraka:bucketowner': owner, 'aws:username': user });
  t.same(
    inBucketOf('alice', 'alice'),
    ACTIONS.filter((action) => action.startsWith('s3:')),
  );
  for (const other of [inBucketOf('bob', 'alice'), inBucketOf(undefined, 'alice'), inBucketOf()]) {
    t.same(other, ['s3:CreateBucket']);
  }
});

t.test('the examples of the manual do what it says', async (t) => {
  const { text } = await readSource('docs/guides/policies.md');
  const [home = '', cap = ''] = [...text.matchAll(/```json([^`]*)```/g)].map(([, json]) => json);
  const effect = (
    json: string,
    use: PolicyUse,
    action: PolicyAction,
    resource: string,
    values: Values,
  ): string | undefined =>
    evaluate(parsePolicy(json, use), ask({ action, resource }, { 'aws:username': 'alice', ...values }))?.effect;
  for (const [key, expected] of [
    ['alice/a', 'Allow'],
    ['alice2/a', undefined],
  ]) {
    t.equal(effect(home, IDENTITY, 's3:PutObject', resourceArn('home', key), {}), expected);
    t.equal(effect(home, IDENTITY, 's3:ListBucket', resourceArn('home'), { 's3:prefix': key }), expected);
  }
  for (const [days, expected] of [
    ['30', undefined],
    ['31', 'Deny'],
  ]) {
    const values = { 's3:object-lock-remaining-retention-days': days };
    t.equal(
      effect(cap, { kind: 'bucket', bucket: 'backups' }, 's3:PutObjectRetention', resourceArn('backups', 'a'), values),
      expected,
    );
  }
});
