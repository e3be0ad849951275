/**
 * Describes the table of operations in TypeScript's notation: as a page of the manual, and as the types of the exported
 * client.
 */
import * as v from 'valibot';
import { describeOperationAccess, toApiJsonSchema, queryTypes } from '../admin/http/openapi.js';
import { isOverHttp } from '../admin/api/operation.js';
import { operations } from '../admin/operations.js';
import { API_PATH } from '../frontend/console/api/messages.js';

type Schema = ReturnType<typeof toApiJsonSchema> | boolean;

const comment = (text: string, indent: string): string =>
  text === '' ? '' : `${indent}/** ${text.replaceAll('*/', '* /')} */\n`;

function typeOf(schema: Schema, indent: string): string {
  if (typeof schema === 'boolean') return 'unknown';
  const { type, anyOf, items = true, properties, required = [], additionalProperties: rest } = schema;
  const values = schema.enum ?? (schema.const === undefined ? undefined : [schema.const]);
  const inner = `${indent}  `;
  if (values !== undefined) return values.map((each) => JSON.stringify(each)).join(' | ');
  if (anyOf !== undefined) return anyOf.map((each) => typeOf(each, indent)).join(' | ');
  if (type === 'array') return `ReadonlyArray<${typeOf(Array.isArray(items) ? { anyOf: items } : items, indent)}>`;
  if (type !== 'object') return type === 'integer' ? 'number' : String(type ?? 'unknown');
  const fields = Object.entries(properties ?? {}).map(([name, field]) => {
    const { description = '', default: usual } = typeof field === 'boolean' ? {} : field;
    const note = `${description} ${usual === undefined ? '' : `The default is ${JSON.stringify(usual)}.`}`.trim();
    return `${comment(note, inner)}${inner}${name}${required.includes(name) ? '' : '?'}: ${typeOf(field, inner)};\n`;
  });
  if (rest !== undefined && rest !== false) fields.push(`${inner}[name: string]: ${typeOf(rest, inner)};\n`);
  return fields.length === 0 ? 'Record<string, never>' : `{\n${fields.join('')}${indent}}`;
}

const requestOf = (fields: v.ObjectEntries, indent: string): string =>
  typeOf(toApiJsonSchema(v.strictObject(fields)), indent);

/** Returns the Markdown blocks of the reference page of the admin API. */
export function apiPage(): string[] {
  return [
    '# The admin API',
    "[The guide](../../guides/api.md) explains tokens, errors and long work. The types are in TypeScript's notation.",
    operations.all
      .filter(isOverHttp)
      .map(({ name, summary }) => `- [\`${name}\`](#${name}): ${summary}`)
      .join('\n'),
    ...operations.all.filter(isOverHttp).flatMap((operation) => {
      const { name, summary, request, answer, steps } = operation;
      const stepText =
        steps === undefined || steps.verb === name ? '' : `Its later steps are [\`${steps.verb}\`](#${steps.verb}).`;
      return [
        `## ${name}`,
        `\`${queryTypes(operation) === undefined ? 'POST' : 'GET'} ${API_PATH}${name}\`: ${summary}.`,
        `${describeOperationAccess(operation)} ${stepText}`.trim(),
        `\`\`\`ts\ntype Request = ${requestOf(request, '')};\ntype Answer = ${typeOf(toApiJsonSchema(answer), '')};\n\`\`\``,
      ];
    }),
  ];
}

/**
 * Returns the TypeScript declarations of the admin client. The result imports nothing, so that a program can use it
 * without this package's sources and development dependencies.
 */
export function clientDeclarations(): string {
  const entries = operations.all.filter(isOverHttp).map(({ name, summary, request, answer, closesServers }) => {
    const answerType = typeOf(toApiJsonSchema(answer), '    ').replace(
      /( \| null)?$/,
      closesServers === true ? ' | null' : '$&',
    );
    return `${comment(`${summary}.`, '  ')}  '${name}': {\n    request: ${requestOf(request, '    ')};\n    answer: ${answerType};\n  };\n`;
  });
  return `// "npm run docs" generates this file from the code. Do not edit it. docs/guides/api.md describes the client.

export declare class AdminClient {
  /** \`endpoint\` is the console's URL. The server verifies \`pool\`, which in a cluster chooses the partition. */
  constructor(options: { endpoint: string; token: string; pool?: string | undefined });
  /** Runs an operation. With \`task\`, long work is answered step by step. @throws AdminError */
  call<Name extends keyof Operations>(
    name: Name,
    request: Operations[Name]['request'],
    options?: { task?: string | undefined; signal?: AbortSignal | undefined },
  ): Promise<Operations[Name]['answer']>;
}

export interface AdminError extends Error {
  /** Such as "ENOENT". It is "ENOTCONN" if the server cannot be reached. */
  readonly code: string;
  readonly hint: string | undefined;
  /** Some refusals have one, such as "name-of-deleted-user". */
  readonly subcode: string | undefined;
}

export interface Operations {
${entries.join('')}}
`;
}
