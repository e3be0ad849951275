/** Compiles the Resource or NotResource element of a statement. */
import { ACCOUNT, resourceArn, roleArn } from './arns.js';
import { quotePolicyText } from './errors.js';
import { readJsonStrings } from './json.js';
import {
  combineTextTests,
  compileTemplate,
  parseTemplate,
  type StatementScope,
  type Template,
  type TextTest,
} from './templates.js';
import { ANY_CHARACTER, matchesShortText, parseWildcards, STAR } from './wildcards.js';

const ARN = /^arn:([^:]*):([^:]*):([^:]*):([^:]*):(.+)$/s;

/** Returns true if the template could match `name` itself, or `name`, a slash and more. */
function canBeUnder(template: Template, name: string): boolean {
  let rest = `${name}/`;
  for (const piece of template) {
    if (piece === STAR || typeof piece === 'object') return true;
    const text = piece === ANY_CHARACTER ? rest.charAt(0) : piece;
    if (text.startsWith(rest)) return true;
    if (!rest.startsWith(text)) return false;
    rest = rest.slice(text.length);
  }
  return rest === '/';
}

/** The first five fields are compared here, once, so that a star in one of them cannot match a part of a key. */
function templatesOf(text: string, bucket: string | undefined, scope: StatementScope): Template[] {
  if (text === '*') return [[STAR]];
  const [, partition = '', service = '', region = '', account = '', path = ''] = ARN.exec(text) ?? [];
  const fits = (field: string, value: string): boolean => matchesShortText(parseWildcards(field), value);
  const templates: Template[] = [];
  if (fits(partition, 'aws') && fits(region, '')) {
    const template = parseTemplate(path, 'wildcards', scope);
    if (fits(service, 's3') && fits(account, '') && (bucket === undefined || canBeUnder(template, bucket))) {
      templates.push([resourceArn(''), ...template]);
    }
    if (
      fits(service, 'iam') &&
      (account === '' || fits(account, ACCOUNT)) &&
      bucket === undefined &&
      canBeUnder(template, 'role')
    ) {
      templates.push([`arn:aws:iam::${ACCOUNT}:`, ...template]);
    }
  }
  if (templates.length > 0) return templates;
  return scope.refuse(
    bucket === undefined
      ? `${quotePolicyText(text)} is not a resource of a pool; write "*", ${resourceArn('BUCKET')}, ${resourceArn('BUCKET', 'KEY')} or ${roleArn('NAME')}`
      : `${quotePolicyText(text)} is not in this bucket; write ${resourceArn(bucket)} or ${resourceArn(bucket, 'KEY')}`,
  );
}

/**
 * Returns a test of whether an ARN matches any resource that the element lists.
 * @param bucket the bucket to which a bucket policy belongs
 */
export function parseResources(element: unknown, bucket: string | undefined, scope: StatementScope): TextTest {
  const templates = readJsonStrings(element, scope.refuse).flatMap((text) => templatesOf(text, bucket, scope));
  const matches = combineTextTests(templates.map(compileTemplate));
  if (scope.isMinio !== true) return matches;
  // In MinIO, a resource without wildcards also matches its name with a slash at the end.
  const equals = combineTextTests(
    templates.filter((template) => !template.includes(STAR) && !template.includes(ANY_CHARACTER)).map(compileTemplate),
  );
  return (text, evaluation) =>
    matches(text, evaluation) || (text.endsWith('/') && equals(text.slice(0, -1), evaluation));
}
