/**
 * Declares a command that only passes its arguments on to an operation. Its description, its options and their parsers
 * come from the operation's declaration.
 */
import * as v from 'valibot';
import type { AdminOperation, RequestFields } from '../../admin/api/operation.js';
import type { AnswerOf, ControlRequest, InputOf, Verb } from '../../admin/operations.js';
import { must } from '../../base/assert.js';
import { describeIssue } from '../../base/data/schemas.js';
import { parseCount } from '../../base/values/number.js';
import { snakeCase } from '../../base/values/snake-case.js';
import { type Declared, type Help, remoteCommand, valueKey } from './command.js';
import type { Output } from './output.js';
import { type CommandParameter, names, POOL, refuseValue } from './parameters.js';

type Operation<V extends Verb> = Pick<AdminOperation, 'summary' | 'request' | 'route'> & { readonly name: V };

interface Choices<V extends Verb> extends Help {
  /** The command's name and aliases. The default is the operation's name after its noun. */
  readonly names?: string;
  /**
   * The spellings that differ from the default, which is an argument for a required field and an option for any other.
   * A field with `false` cannot be given.
   */
  readonly spellings?: { readonly [Field in keyof InputOf<V>]?: string | false };
}

type Print<V extends Verb> = (output: Output, answer: AnswerOf<V>, request: InputOf<V>) => void;

type FieldSchema = v.GenericSchema & { readonly wrapped?: FieldSchema; readonly options?: readonly string[] };

/** Turns a sentence of the API's reference into a phrase of the help. */
const asPhrase = (sentence: string): string => sentence.charAt(0).toLowerCase() + sentence.slice(1).replace(/\.$/, '');

/** @param word the name of the field in snake_case, or the noun for the field `name` */
function defaultSpelling(word: string, { type, wrapped }: FieldSchema): string {
  if (wrapped === undefined) return `<${word.toUpperCase()}${type === 'array' ? '...' : ''}>`;
  const option = `--${word.replaceAll('_', '-')}`;
  if (wrapped.type === 'boolean') return option;
  return `${option} <${wrapped.type === 'number' ? 'COUNT' : word.toUpperCase()}>`;
}

function describeParameter(word: string, spelling: string, schema: FieldSchema): CommandParameter {
  const placeholder = /[A-Z_]+/.exec(spelling)?.[0].toLowerCase() ?? word;
  const about = asPhrase(v.getDescription(schema) ?? `The ${placeholder.replaceAll('_', ' ')}`);
  const { type, options } = schema.wrapped ?? schema;
  if (options !== undefined) return { about, choices: options };
  if (type === 'array' && spelling.startsWith('-')) return names(about);
  if (type !== 'number') return { about };
  const parse = (text: string, option: string): unknown => {
    const { success, output, issues } = v.safeParse(schema, parseCount(text) ?? text);
    return success ? output : refuseValue(option, text, `Give another value: ${describeIssue(issues[0])}.`);
  };
  return { about, parse };
}

/** Declares the command for one of a noun's operations. `prints` shows the answer to a person. */
export function operationCommand<All extends Verb, V extends All>(
  operations: readonly Operation<All>[],
  verb: V,
  { names: given, spellings = {}, ...help }: Choices<V>,
): { prints(print: Print<V>): Declared } {
  const found = operations.find(({ name }) => name === verb);
  const { summary, request, route } = must(found, 'the list has the operation');
  const [noun = '', ...rest] = verb.split('-');
  const chosen: Partial<Record<string, string | false>> = { partitions: false, ...spellings };
  const fields = Object.entries(request as Record<string, FieldSchema>).flatMap(([field, schema]) => {
    const word = field === 'name' ? noun : snakeCase(field);
    const spelling = chosen[field] ?? defaultSpelling(word, schema);
    return spelling === false ? [] : { field, spelling, parameter: describeParameter(word, spelling, schema) };
  });
  const takes = { ...POOL, ...Object.fromEntries(fields.map(({ spelling, parameter }) => [spelling, parameter])) };
  const isDefinition = typeof route === 'object' && 'definition' in route;
  const declaration = { takes, ...help, ...(isDefinition && { clusterName: 'whole' as const }) };

  return {
    prints: (print) =>
      remoteCommand(given ?? rest.join('-'), asPhrase(summary), declaration).action(async (session, values) => {
        const valueOf = (spelling: string): unknown => (values as RequestFields)[valueKey(spelling)];
        const sent = Object.fromEntries(fields.map(({ field, spelling }) => [field, valueOf(spelling)]));
        const answer = await session.ask({ ...sent, verb } as ControlRequest);
        print(session.output, answer as AnswerOf<V>, sent as InputOf<V>);
      }),
  };
}
