/** What the parser refuses, and how its messages name the cause. */
import t from 'tap';
import {
  parsePolicy,
  PolicyError,
  type PolicyUse,
  SESSION_POLICY_CHARS_MAX,
  ACTION_PATTERNS_MAX,
} from '../../../../src/frontend/s3/policy/document.js';
import { POLICY_BYTES_MAX } from '../../../../src/frontend/s3/policy/limits.js';
import { BUCKET, IDENTITY, textOf } from './samples.js';

function outcome(text: string, use: PolicyUse = IDENTITY): string {
  try {
    parsePolicy(text, use);
    return 'accepted';
  } catch (error) {
    if (error instanceof PolicyError && error.code === 'EINVAL') return error.message;
    throw error;
  }
}

const when = (operator: string, value: unknown, key = 's3:prefix'): object => ({
  Condition: { [operator]: { [key]: value } },
});
const tagged = when('StringEquals', 'a', 's3:ExistingObjectTag/a');

t.test('documents', async (t) => {
  const rest = '"Action":"*","Resource":"*"';
  const allow = `{"Effect":"Allow",${rest}}`;
  const cases: [string, string][] = [
    ['{', 'not valid JSON'],
    ['[]', 'the policy: expected a JSON object'],
    ['{}', 'Statement is missing'],
    ['{"Statement":[]}', 'Statement: the list is empty'],
    [`{"Statement":[[${allow}]]}`, 'statement 1: expected a JSON object'],
    [`{"Version":"2012-10-18","Statement":${allow}}`, 'Version must be'],
    [`{"Id":1,"Statement":${allow}}`, 'Id must be a string'],
    [`{"__proto__":{},"Statement":${allow}}`, '"__proto__" is not supported'],
    [`{"Statement":${allow},"Statement":${allow}}`, 'the policy: "Statement" occurs twice'],
    [
      `{"Statement":[${allow},{"Effect":"Deny",${rest},"\\u0045ffect" : "Allow"}]}`,
      'statement 2: "Effect" occurs twice',
    ],
    [`{"Statement":{"Condition":{"Null":{},"Bool":{},"Null":{}}}}`, 'statement 1: "Null" occurs twice'],
    [`{"Id":"\\"Id\\":{[\\\\","Statement":[${allow},${allow}]}`, 'accepted'],
    ['['.repeat(10_000) + ']'.repeat(10_000), 'expected a JSON object'],
  ];
  for (const [text, expected] of cases) t.match(outcome(text), expected);
});

t.test('statements', async (t) => {
  const cases: [object, string][] = [
    [{ Conditions: {} }, 'the element "Conditions" is not supported'],
    [{ Effect: 'allow' }, 'Effect must be'],
    [{ Action: undefined }, 'Action is missing'],
    [{ Resource: undefined }, 'Resource is missing'],
    [{ NotAction: '*' }, 'Action and NotAction exclude each other'],
    [{ Principal: '*' }, 'only a bucket policy may have Principal'],
    [{ Action: undefined, NotAction: [] }, 'NotAction: the list is empty'],
    [{ Action: [1] }, 'Action: expected a string'],
    [{ Action: 's3:GetObjects' }, 'Action: "s3:GetObjects" is not a known action'],
    [{ Action: 'ec2:*' }, '"ec2:*" matches no known action'],
    [{ Action: '\u001b[2J' }, '"\\x1b[2J"'],
    ...[
      'photos/*',
      'arn:aws:s3:::',
      'arn:aws:s3:eu-west-1::a',
      'arn:aws:iam::111111111111:role/a',
      'arn:aws:iam:::user/a',
    ].map((Resource): [object, string] => [{ Resource }, `Resource: "${Resource}" is not a resource of a pool`]),
    [{ Resource: 'arn:aws:s3:::a/${aws:SourceVpc}' }, 'Resource: the condition key "aws:SourceVpc" is not supported'],
    [{ Resource: 'arn:aws:s3:::a/${aws:username' }, 'malformed variable'],
    [{ Resource: 'arn:aws:s3:::a/${s3:RequestObjectTagKeys}' }, 'cannot be a variable'],
    [{ Condition: null }, 'Condition: expected a JSON object'],
    [{ Condition: { Bool: {} } }, 'Bool has no condition key'],
    ...['StringEqual', 'NullIfExists', 'ForAllValues:Null', 'constructor'].map((name): [object, string] => [
      when(name, 'a'),
      `operator "${name}"`,
    ]),
    ...['aws:SourceVpc', 's3:prefix/a', 's3:RequestObjectTag'].map((key): [object, string] => [
      when('Null', true, key),
      `key "${key}"`,
    ]),
    [when('StringEquals', []), 'Condition: StringEquals of "s3:prefix": the list is empty'],
    [when('StringEquals', null), 'expected a string, a number'],
    [when('NumericEquals', '${aws:EpochTime}'), 'is not a number'],
    ...['tomorrow', '2030-02-30', '2030-13-01', '2030-01-01T25:00Z'].map((day): [object, string] => [
      when('DateEquals', day),
      'is not a time',
    ]),
    ...['1.2.3', '1.2.3.4/33', '1.2.3.4/', '::/129'].map((range): [object, string] => [
      when('IpAddress', range),
      'is not an IP address',
    ]),
    [when('Bool', 'yes'), '"yes" is neither true nor false'],
    [when('Null', 1), '"1" is neither true nor false'],
    [when('BinaryEquals', '!'), 'is not base64'],
    [when('ArnLike', 'alice'), 'is not an ARN'],
    [{ ...tagged, Action: ['s3:GetObject', 's3:putobject'] }, 's3:ExistingObjectTag has no value for s3:PutObject'],
    [{ ...tagged, Action: 's3:List*' }, 'has no value for any of these actions'],
    [
      { Action: 's3:DeleteObject', Resource: 'arn:aws:s3:::a/${s3:ExistingObjectTag/a}' },
      'has no value for s3:DeleteObject',
    ],
  ];
  for (const [statement, expected] of cases) {
    const message = outcome(textOf([{}, { Sid: 'Second', ...statement }]));
    t.ok(message.startsWith('statement 2 ("Second")') && message.includes(expected), `${expected} in ${message}`);
  }
  t.match(outcome(textOf([{ Sid: 'a\nb' }])), 'statement 1, Sid');
  t.equal(
    outcome(textOf([{ Condition: {} }, { ...tagged, Action: undefined, NotAction: 's3:PutObject' }])),
    'accepted',
  );
});

t.test('bucket policies', async (t) => {
  const of = (statement: object): string => outcome(textOf([statement], BUCKET), BUCKET);
  t.match(of({ Principal: undefined }), 'Principal is missing');
  t.match(of({ Principal: undefined, NotPrincipal: { AWS: 'a' } }), 'NotPrincipal needs the Effect "Deny"');
  t.match(of({ Action: 'sts:AssumeRole' }), 'is not an action of S3');
  t.match(of({ Principal: { CanonicalUser: '*' } }), "is not a user's name");
  const strangers = [
    '111111111111',
    'arn:aws:iam::111111111111:root',
    'arn:aws:iam::111111111111:user/a',
    'arn:aws:iam:::user/*',
    'arn:aws:iam:::group/a',
  ];
  for (const Principal of ['alice', {}, { Service: 'a' }, { Federated: 'a' }, ...strangers.map((AWS) => ({ AWS }))]) {
    t.match(of({ Principal }), /Principal: .*write "\*", or \{"AWS"/);
  }
  for (const path of ['photos', 'photos/a', '*', 'p*/a', 'photo?', 'photos?a', '${aws:username}/*']) {
    t.equal(of({ Resource: `arn:aws:s3:::${path}` }), 'accepted', path);
  }
  for (const path of ['photo', 'photos2', 'photo/*', 'photos-*', 'x*', '?']) {
    t.match(of({ Resource: `arn:aws:s3:::${path}` }), 'is not in this bucket', path);
  }
  t.match(of({ Resource: 'arn:aws:iam:::role/a' }), 'is not in this bucket');
});

t.test('limits', async (t) => {
  const text = textOf([{ Sid: 'é' }]);
  t.equal(outcome(text.padEnd(POLICY_BYTES_MAX - 1)), 'accepted');
  t.match(outcome(text.padEnd(POLICY_BYTES_MAX)), 'at most 20480 bytes');
  t.equal(outcome(text.padEnd(SESSION_POLICY_CHARS_MAX), { kind: 'session' }), 'accepted');
  t.match(outcome(text.padEnd(SESSION_POLICY_CHARS_MAX + 1), { kind: 'session' }), 'at most 2048 characters');
  const patterns = Array.from({ length: ACTION_PATTERNS_MAX }, (_, i) => `s3:*${'*'.repeat(i)}`);
  t.equal(outcome(textOf([{ Action: patterns }, { Action: patterns[0] }])), 'accepted');
  t.match(outcome(textOf([{ Action: patterns }, { Action: 's3:Get*' }])), 'different actions with wildcards');
});
