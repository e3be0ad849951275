/** Reads the JSON of a policy, and checks the shapes of its elements. */
import { crashOnBug } from '../../../base/errors.js';
import { printable } from '../../../base/printable.js';
import { PolicyError, quotePolicyText, type Refuse } from './errors.js';

/** The tokens of valid JSON that show its structure. */
const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\]:]/g;

/** JSON.parse keeps only the last of two members with one name, which could drop a Deny or a condition. */
function refuseDuplicates(json: string): void {
  const open: { names: Set<string> | undefined; latest: string }[] = [];
  let statements = 0;
  let statementDepth = Infinity;
  let previous = '';
  for (const [token] of json.matchAll(TOKENS)) {
    const parent = open.at(-1);
    if (token === '{' || token === '[') {
      open.push({ names: token === '{' ? new Set() : undefined, latest: '' });
      if (token === '{' && open[0]?.latest === 'Statement' && open.length < statementDepth) {
        statements++;
        statementDepth = open.length;
      }
    } else if (token === '}' || token === ']') {
      if (open.length === statementDepth) statementDepth = Infinity;
      open.pop();
    } else if (token === ':' && parent?.names !== undefined) {
      parent.latest = JSON.parse(previous) as string;
      const place = statementDepth === Infinity ? 'the policy' : `statement ${statements}`;
      if (parent.names.has(parent.latest)) {
        throw new PolicyError(`${place}: ${quotePolicyText(parent.latest)} occurs twice in one JSON object`);
      }
      parent.names.add(parent.latest);
    }
    previous = token;
  }
}

export function parseJson(text: string): unknown {
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch (error) {
    crashOnBug(error);
    throw new PolicyError(`the policy is not valid JSON: ${printable((error as Error).message)}`);
  }
  refuseDuplicates(text);
  return parsed;
}

/** Returns the members of a JSON object. If `known` is given, any other member is refused. */
export function readJsonMembers(
  value: unknown,
  refuse: Refuse,
  known?: readonly string[],
): ReadonlyMap<string, unknown> {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) refuse('expected a JSON object');
  const unknown = known && Object.keys(value).find((name) => !known.includes(name));
  if (unknown !== undefined) refuse(`the element ${quotePolicyText(unknown)} is not supported`);
  return new Map(Object.entries(value));
}

/** Returns a value as a list, which must not be empty. A single item stands for a list of one. */
export function asJsonList(value: unknown, refuse: Refuse): readonly unknown[] {
  if (!Array.isArray(value)) return [value];
  return value.length > 0 ? value : refuse('the list is empty');
}

export function readJsonStrings(value: unknown, refuse: Refuse): string[] {
  return asJsonList(value, refuse).map((item) =>
    typeof item === 'string' ? item : refuse('expected a string or a list of strings'),
  );
}
