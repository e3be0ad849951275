/** Builds the OpenAPI 3.1 document of the HTTP API from the table of operations. */
import { toJsonSchema, type JsonSchema } from '@valibot/to-json-schema';
import * as v from 'valibot';
import { API_PATH } from '../../frontend/console/api/messages.js';
import { listReachFields } from '../api/reach.js';
import { asFields } from '../monitoring/audit/filter.js';
import { uuid } from '../../base/data/schemas.js';
import { serialisedErrorSchema } from '../../base/serialised-error.js';
import { type AdminOperation, ACCESS, isOverHttp } from '../api/operation.js';
import type { OperationTable } from '../api/table.js';
import { IMPLIED } from '../tokens/implied.js';
import { POOL_HEADER, TASK_HEADER } from './protocol.js';

const SCALARS: readonly unknown[] = ['string', 'integer', 'number', 'boolean'];

/** Without a format, many generators choose 32 bits for a number. */
const FORMATS: Readonly<Partial<Record<string, string>>> = { integer: 'int64', number: 'double' };

export function toApiJsonSchema(schema: v.GenericSchema): JsonSchema {
  const converted = toJsonSchema(schema, {
    target: 'draft-2020-12',
    ignoreActions: ['check'],
    overrideSchema: ({ valibotSchema }) =>
      valibotSchema === uuid ? { type: 'string', pattern: '^[0-9a-f]{32}$' } : undefined,
  });
  return JSON.parse(JSON.stringify(converted), (name, value: unknown) => {
    const { type, prefixItems, ...rest } = asFields(value);
    // Few generators know tuples. The items of each of ours have one type.
    if (Array.isArray(prefixItems)) {
      return { type, ...rest, items: prefixItems.at(-1) as unknown, maxItems: prefixItems.length };
    }
    // Generators make a boolean constant into invalid code, or into a text.
    if (typeof rest.const === 'boolean') return { ...rest, type: 'boolean', const: undefined };
    const format = FORMATS[String(type)];
    if (name === '$schema') return undefined;
    return format === undefined ? value : { ...asFields(value), format };
  }) as JsonSchema;
}

/**
 * Returns the JSON types of an operation's fields if it is called with GET. That needs plain fields, and that nothing
 * changes.
 */
export function queryTypes({
  changes,
  request,
  steps,
  name,
}: AdminOperation): ReadonlyMap<string, unknown> | undefined {
  const { properties = {} } = toApiJsonSchema(v.object(request));
  const types = new Map(Object.entries(properties).map(([field, schema]) => [field, asFields(schema).type]));
  const arePlain = [...types.values()].every((type) => SCALARS.includes(type));
  const isLaterStep = steps?.verb === name;
  return changes === false && arePlain && !isLaterStep ? types : undefined;
}

/** Says which tokens may call an operation, and how far it can reach. */
export function describeOperationAccess(operation: AdminOperation): string {
  const { name, access, changes, discloses, extraScope } = operation;
  const sentences: string[] = [];
  if (ACCESS[access].named) sentences.push(`The token's scope must name \`${name}\`.`);
  if (extraScope !== undefined) {
    sentences.push(`For a request with a path on the server, the scope must also name \`${extraScope.name}\`.`);
  }
  for (const [other, fields] of Object.entries(IMPLIED[name] ?? {})) {
    const opening = fields.length === 0 ? 'The' : `With \`${fields.join('` or `')}\`, the`;
    sentences.push(`${opening} scope must also cover \`${other}\`.`);
  }
  if (changes === true || discloses === true) sentences.push('A read-only token is refused.');
  if (typeof changes === 'function') sentences.push('A read-only token may send only requests that change nothing.');
  const reach = Object.keys(listReachFields(operation));
  if (reach.length > 0) sentences.push(`In a cluster, it also takes \`${reach.join('` or `')}\`.`);
  return sentences.join(' ');
}

const camelCase = (name: string): string => name.replace(/-(.)/g, (_, letter: string) => letter.toUpperCase());
const reference = (kind: string, name: string): object => ({ $ref: `#/components/${kind}/${name}` });
const content = (name: string): object => ({ 'application/json': { schema: reference('schemas', name) } });
const header = (name: string, description: string): object => ({
  name,
  in: 'header',
  description,
  schema: { type: 'string' },
});

export function openApiDocument({ all }: OperationTable, version: string): object {
  const schemas: Record<string, JsonSchema> = { Failure: toApiJsonSchema(v.object({ error: serialisedErrorSchema })) };
  const paths = all.filter(isOverHttp).map((operation) => {
    const { name, summary, steps, closesServers } = operation;
    const title = camelCase(`-${name}`);
    const request = toApiJsonSchema(v.strictObject(operation.request));
    const isGet = queryTypes(operation) !== undefined;
    schemas[`${title}Answer`] = toApiJsonSchema(operation.answer);
    if (!isGet) schemas[`${title}Request`] = request;

    const query = Object.entries(isGet ? (request.properties ?? {}) : {});
    const headers = steps === undefined ? ['Pool'] : ['Pool', 'Task'];
    const described = {
      operationId: camelCase(name),
      summary,
      description: describeOperationAccess(operation) || undefined,
      parameters: [
        ...query.map(([field, schema]) => ({
          name: field,
          in: 'query',
          required: request.required?.includes(field),
          schema,
        })),
        ...headers.map((each) => reference('parameters', each)),
      ],
      requestBody: isGet ? undefined : { required: true, content: content(`${title}Request`) },
      responses: {
        200: { description: 'The operation has succeeded.', content: content(`${title}Answer`) },
        202: closesServers && { description: 'The operation has begun, and has closed this server.' },
        default: { description: 'The operation has failed or was refused.', content: content('Failure') },
      },
    };
    return [`${API_PATH}${name}`, { [isGet ? 'get' : 'post']: described }] as const;
  });
  return {
    openapi: '3.1.0',
    info: { title: 'Ostraka admin API', version },
    servers: [{ url: '/' }],
    security: [{ token: [] }],
    paths: Object.fromEntries(paths),
    components: {
      securitySchemes: { token: { type: 'http', scheme: 'bearer', description: '"ostraka token create" makes one.' } },
      parameters: {
        Pool: header(POOL_HEADER, 'The name of the pool, which is verified. In a cluster it chooses the partition.'),
        Task: header(TASK_HEADER, 'Asks for the answer step by step. The later steps must have the same value.'),
      },
      schemas,
    },
  };
}
