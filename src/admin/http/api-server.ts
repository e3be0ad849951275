/**
 * Answers the requests of the HTTP API on the console's server: it checks the token, and runs the operation that the
 * path names.
 */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import type { Clock } from '../../base/async/clock.js';
import { Semaphore } from '../../base/async/semaphore.js';
import { OperatingError } from '../../base/errors.js';
import { packageVersion } from '../../base/package-root.js';
import { ownUid } from '../../pool/config/folders.js';
import { JSON_BYTES_MAX } from '../../frontend/console/api/limits.js';
import { API_PATH } from '../../frontend/console/api/messages.js';
import { digestSecret } from '../../frontend/console/api/secrets.js';
import { readJsonBody } from '../../frontend/console/bodies.js';
import { ControlConnections } from '../../frontend/console/control-connections.js';
import { bytesResponse, errorResponse, jsonResponse } from '../../frontend/console/responses.js';
import { isRead, refuseRequest, bearerToken } from '../../frontend/console/screen.js';
import type { S3Response } from '../../frontend/s3/api/exchange.js';
import type { ApplicationRequest } from '../../frontend/s3/api/application.js';
import { parseQuery } from '../../frontend/s3/protocol/request-uri.js';
import type { IndexStore } from '../../metadata/index/api/index-store.js';
import { partitionSteps, listReachFields } from '../api/reach.js';
import { TOKEN_USER } from '../monitoring/audit/caller.js';
import { asFields } from '../monitoring/audit/filter.js';
import { type ParsedRequest, type OperationCall, type RequestFields, isChange, type Steps } from '../api/operation.js';
import type { OperationTable } from '../api/table.js';
import { CONTROL_CONNECTIONS_MAX } from '../limits.js';
import { scopeRefusal, requestRefusal } from '../tokens/scope.js';
import { readTokens, type AdminToken } from '../tokens/token-store.js';
import { openApiDocument, queryTypes } from './openapi.js';
import { TASK_HEADER, POOL_HEADER } from './protocol.js';

/**
 * The requests of the HTTP API that run at once. Further ones wait. In a cluster each takes a control connection, and
 * commands need some of those too.
 */
const API_REQUESTS_MAX = CONTROL_CONNECTIONS_MAX / 2;
/** The most items that the HTTP API gathers from the steps of one request. They take a few MiB. */
export const GATHERED_ITEMS_MAX = 10_000;

export interface ApiOptions {
  readonly table: OperationTable;
  readonly index: Pick<IndexStore, 'get'>;
  readonly clock: Clock;
  /** Runs and records a request, as if it had come over the control socket of that pool. @throws OperatingError */
  readonly control: (call: OperationCall, pool: string | undefined) => Promise<unknown>;
}

/** The name under which the audit log records a refused request. */
const REFUSED = 'AdminApi';

const userOf = ({ name }: AdminToken): string => TOKEN_USER + name;

export class ApiServer {
  readonly #options: ApiOptions;
  readonly #connections: ControlConnections;
  readonly #running = new Semaphore(API_REQUESTS_MAX);
  #document: Buffer | undefined;

  constructor(options: ApiOptions) {
    this.#options = options;
    this.#connections = new ControlConnections(options.clock);
  }

  /** Interrupts the requests in progress. */
  close(): void {
    this.#connections.close();
  }

  /** @throws OperatingError, S3Error */
  async answer(request: ApplicationRequest): Promise<S3Response> {
    const { table, index, clock } = this.#options;
    const [path = ''] = request.url.split('?', 1);
    const name = path.slice(API_PATH.length);
    if (name === 'openapi.json' && isRead(request)) {
      await request.admit(undefined);
      if (this.#document === undefined) {
        const document = openApiDocument(table, await packageVersion());
        this.#document = Buffer.from(JSON.stringify(document));
      }
      return bytesResponse(200, 'application/json', this.#document);
    }

    const operation = table.get(name);
    const secret = bearerToken(request);
    const digest = secret && digestSecret(secret);
    const tokens = digest === undefined ? [] : await readTokens(index);
    const token = tokens.find(({ sha256 }) => sha256 === digest);
    const deny = (status: number, message: string, hint?: string): Promise<S3Response> => {
      const denied = { user: token && userOf(token), reason: message };
      request.record({
        operation: operation === undefined ? REFUSED : `${REFUSED} ${name}`,
        identity: undefined,
        failed: true,
        denied,
      });
      return refuseRequest(request, status, message, hint);
    };
    if (token === undefined) {
      return deny(401, 'the request needs a valid bearer token', 'Create one with "ostraka token create".');
    }
    if ((token.expires_at ?? Infinity) <= clock.now().seconds) {
      return deny(401, `the token "${token.name}" has expired`);
    }

    const outOfScope = operation && scopeRefusal(token, operation, table);
    if (outOfScope !== undefined) return deny(403, outOfScope);
    await request.admit(userOf(token));
    if (operation === undefined) {
      throw new OperatingError('ENOENT', 'there is no such operation', { hint: `${API_PATH}openapi.json lists them.` });
    }

    // A query cannot hold a list.
    const reach = Object.entries(listReachFields(operation)).filter(([field]) => field !== 'only_partitions');
    const types = isRead(request)
      ? queryTypes({ ...operation, request: { ...operation.request, ...Object.fromEntries(reach) } })
      : undefined;
    if (types === undefined && request.method !== 'POST') {
      return errorResponse(405, { code: 'EINVAL', message: `call "${name}" with POST` }, { allow: 'POST' });
    }

    const query = parseQuery(request.url.slice(path.length + 1));
    const fields = types === undefined ? await bodyFields(request, query) : queryFields(query, types);
    const parsed = table.parse({ ...fields, verb: name });
    const refusal = requestRefusal(token, parsed, table);
    return refusal === undefined ? this.#running.run(() => this.#run(request, token, parsed)) : deny(403, refusal);
  }

  async #run({ headers, client }: ApplicationRequest, token: AdminToken, first: ParsedRequest): Promise<S3Response> {
    const { closesServers } = first.operation;
    const steps = stepsOf(first);
    const json = first.request.all_partitions === true ? undefined : first.operation.json;
    const caller = { uid: ownUid(), user: userOf(token), address: client.address };
    const task = steps && headers.has(TASK_HEADER) ? `${token.sha256} ${headers.get(TASK_HEADER)}` : undefined;
    let begun = false;
    let continues = false;
    try {
      const answer = await this.#connections.run(task, async (connection) => {
        begun = true;
        const send = (call: ParsedRequest): Promise<unknown> =>
          this.#options.control({ ...call, connection, caller }, headers.get(POOL_HEADER));
        return task === undefined ? this.#complete(first, send, connection) : send(first);
      });
      continues = steps?.next(answer, first.request) !== undefined;
      return jsonResponse(json === undefined ? answer : json(answer));
    } catch (error) {
      if (closesServers === true && begun && this.#connections.isClosed) return { status: 202 };
      throw error;
    } finally {
      if (task !== undefined && begun && !continues) this.#connections.end(task);
    }
  }

  /** Takes all steps of long work, and joins their answers. */
  async #complete(
    first: ParsedRequest,
    send: (call: ParsedRequest) => Promise<unknown>,
    connection: AbortSignal,
  ): Promise<unknown> {
    const steps = stepsOf(first);
    let total = await send(first);
    if (steps === undefined) return total;
    // One page may have several steps of a partition.
    if (first.request.all_partitions === true) total = steps.join({ items: [] }, total);
    for (;;) {
      const next = steps.next(total, first.request);
      if (next === undefined || connection.aborted) break;
      const step = await send(this.#options.table.parse({ ...next, verb: steps.verb }));
      total = steps.join(total, step);
    }
    return total;
  }
}

/** Returns the steps of a request, whose joined answer stays within a bound. */
function stepsOf(call: ParsedRequest): Steps<RequestFields, unknown> | undefined {
  const own = call.operation.steps;
  const steps = own && { ...own, join: (total: unknown, step: unknown) => bounded(own.join(total, step), call) };
  return call.request.all_partitions === true ? (partitionSteps(steps) as Steps<RequestFields, unknown>) : steps;
}

/** @throws OperatingError E2BIG */
function bounded(answer: unknown, call: ParsedRequest): unknown {
  const overlong = overlongList(answer);
  if (overlong === undefined) return answer;
  // A change must not be abandoned for the length of its report.
  if (isChange(call)) return { ...asFields(answer), [overlong.name]: overlong.list.slice(0, GATHERED_ITEMS_MAX) };
  throw new OperatingError('E2BIG', `the answer has more than ${GATHERED_ITEMS_MAX} items`, {
    hint: `Fetch it step by step, with the header ${TASK_HEADER}.`,
  });
}

/** Returns the first field of an answer that has too many items. */
function overlongList(answer: unknown): { name: string; list: unknown[] } | undefined {
  for (const [name, list] of Object.entries(asFields(answer))) {
    if (Array.isArray(list) && list.length > GATHERED_ITEMS_MAX) return { name, list };
  }
  return undefined;
}

/** A parameter that is silently ignored could turn a dry run into a real one. */
async function bodyFields(request: ApplicationRequest, query: ReadonlyMap<string, string>): Promise<RequestFields> {
  if (query.size > 0) throw new OperatingError('EINVAL', 'a POST takes its fields in the body, and none in the URL');
  const body = request.bodyBytes === 0 ? {} : await readJsonBody(request, v.unknown(), JSON_BYTES_MAX);
  if (body !== asFields(body) || Array.isArray(body)) {
    throw new OperatingError('EINVAL', 'the body must be a JSON object');
  }
  return asFields(body);
}

/** A text that does not have its field's type is left for the schema to refuse. */
function queryFields(query: ReadonlyMap<string, string>, types: ReadonlyMap<string, unknown>): RequestFields {
  const fields = [...query].map(([name, value]) => {
    if (value.includes('\0')) throw new OperatingError('EINVAL', 'the request contains a NUL byte');
    const isValue = types.get(name) !== 'string' && /^(true|false|-?(0|[1-9]\d*)(\.\d+)?)$/i.test(value);
    return [name, isValue ? (JSON.parse(value.toLowerCase()) as unknown) : value] as const;
  });
  return Object.fromEntries(fields);
}
