/**
 * Defines what the declaration of an operation contains. ../operations.ts lists all of them, and ../README.md says who
 * reads what.
 */
import * as v from 'valibot';
import { about, type Infer } from '../../base/data/schemas.js';
import type { OperatingError } from '../../base/errors.js';
import type { Origin, OperationContext, ControlService } from './operation-context.js';

/** The fields of any request, by name. */
export type RequestFields = Readonly<Record<string, unknown>>;
/** A request of any operation. `verb` is the operation's name. */
export type AnyRequest = RequestFields & { readonly verb: string };

/**
 * Who may call an operation besides the control socket. A stolen session or token must not be able to run a program, or
 * to change who can reach or unlock the pool. A token may therefore call a `named` operation only if its scope has that
 * very name. A `socket` operation carries raw bytes, which only the control socket can, or is a step of a command on
 * the pool's own machine.
 */
export const ACCESS = {
  console: { console: true, named: false },
  token: { console: false, named: false },
  'console-or-named': { console: true, named: true },
  named: { console: false, named: true },
  socket: { console: false, named: true },
} as const;

export const isOverHttp = ({ access }: { readonly access: keyof typeof ACCESS }): boolean => access !== 'socket';

/**
 * How a cluster routes an operation on a definition, such as a setting, a class or a backup, of which every partition
 * has a copy. The request must have the field in `scoped`.
 */
export interface DefinitionRoute<Request, Answer> {
  /** An operation on an `existing` definition skips the partitions that lack it. */
  readonly definition: 'new' | 'existing';
  /** Returns the fields that differ in the requests for the other partitions, from the answer of partition 0. */
  readonly others?: (answer: Answer) => Partial<Request>;
  /** The option that a command needs when it is repeated. */
  readonly repeatsWith?: string;
  /** With `all_partitions`, each partition gives its own answer instead. */
  readonly otherwise?: 'each';
  /** Combines the partitions' answers. Without it, the first answer counts. */
  readonly merge?: (answers: readonly Answer[], request: Request) => Answer;
}

/** The request field that says whether a change of a definition concerns all partitions or one. */
export const scoped = {
  partitions: about(
    'In a cluster: whether it concerns all partitions, or only the one that is asked. ' +
      'The default is what the name of the pool stands for.',
    v.optional(v.picklist(['all', 'one'])),
  ),
};

/** The partitions of a cluster that answer an operation on a pool, and how their answers merge. */
type Route<Request, Answer> =
  /** The partition that was asked answers, and the others have nothing to add. */
  | 'one'
  /**
   * Each partition has an answer of its own. With `all_partitions`, the node asks all of them: together, or in turn if
   * the operation has steps.
   */
  | 'each'
  | DefinitionRoute<Request, Answer>
  /** The accounts belong to partition 0. */
  | 'accounts'
  /** Each partition gets the request in turn, with its own addresses of the stores. */
  | 'stores'
  /**
   * The bucket's partition answers. With `creates`, a bucket that does not exist is given to the emptiest partition.
   * `otherwise` is the route of a request that names no bucket.
   */
  | { readonly bucket: (request: Request) => string | undefined; readonly creates?: true; readonly otherwise?: 'each' }
  /** All partitions answer. `unanswered` stands in for one that has failed, which otherwise fails the request. */
  | {
      readonly merge: (answers: readonly Answer[], request: Request) => Answer;
      readonly unanswered?: (partition: number, error: OperatingError, request: Request) => Answer;
    };

/** The partitions of a cluster, as a request for all of them reaches them. */
export interface Partitions {
  /** Returns the number of partitions, which grows when a partition is added. */
  readonly count: () => number;
  /** The partitions in which the request runs, if not in all. Its plan may still ask the others. */
  readonly only?: readonly number[] | undefined;
  /** Asks one partition to answer by itself. */
  readonly ask: (partition: number, request: AnyRequest) => Promise<unknown>;
}

/** What the partitions must agree on before any of them gets a request. */
export interface Plan {
  /** Returns the fields that differ for a partition. @throws OperatingError if it is to get no request */
  readonly fieldsFor: (partition: number) => RequestFields;
  readonly gaps?: readonly string[];
}

/** Only the fields that a rule names are recorded, so a secret stays out of the audit log. */
interface AuditRule<Request, Answer> {
  /**
   * `name` is recorded under the operation's first word, as `bucket` for bucket-create. Take an access key from the
   * answer instead: one that does not exist may be a secret that was pasted by mistake.
   */
  readonly fields?: readonly (keyof Request & string)[];
  readonly answer?: readonly Exclude<keyof Answer & string, 'secret_key' | 'token' | 'url'>[];
  /** The name under which the action is recorded. The default is that of the operation. */
  readonly as?: (request: Request) => string;
  /** By default a request is recorded if it changes something. */
  readonly when?: (request: Request) => boolean;
  /** A node passes the request on to a leader, which records it. */
  readonly byLeader?: true;
}

/** Long work that takes several requests on one connection. */
export interface Steps<Request, Answer> {
  /** The operation that takes the later steps. */
  readonly verb: string;
  /** Returns the fields of the next request, or undefined after the last step. */
  readonly next: (answer: Answer, request: Request) => RequestFields | undefined;
  /** Combines the answers so far with the next one. */
  readonly join: (total: Answer, step: Answer) => Answer;
  /** Returns the fields with which a step that has failed still gives its answer. */
  readonly afterError?: (error: OperatingError) => RequestFields | undefined;
}

interface Declaration<On, Request, Answer> {
  readonly summary: string;
  readonly access: keyof typeof ACCESS;
  /** Some requests name a path on the server, and need this name in the token's scope. */
  readonly extraScope?: { readonly name: string; readonly when: (request: Request) => boolean };
  /**
   * Whether a request changes the pool or its tree. If not, a read-only token may send it, and a command opens the pool
   * read-only.
   */
  readonly changes: boolean | ((request: Request) => boolean);
  /** The answer gives access to the contents of files or to wrapped keys, so a read-only token is refused. */
  readonly discloses?: true;
  /** Every token may send it, because a command needs the answer before its own requests. */
  readonly anyToken?: true;
  readonly audit?: AuditRule<Request, Answer>;
  /** Only an operation on the process may have none. */
  readonly route?: Route<Request, Answer>;
  /** Runs before a request for all partitions, and returns what they must agree on. */
  readonly plan?: (request: Request, partitions: Partitions) => Promise<Plan>;
  /**
   * If the partitions give different marks, keys may have moved to one that was already done, and all run once more.
   */
  readonly mark?: (answer: Answer, request: Request) => string | undefined;
  /** With `on_host`, a node passes it on to the store of a host. */
  readonly onStore?: true;
  /** An operation on the process has the same effect on every node of a cluster. */
  readonly anyNode?: true;
  readonly steps?: Steps<Request, Answer>;
  /** The daemon answers it even while it closes the pool. */
  readonly whileStopping?: true;
  /** Set if the operation may close the HTTP server before the answer is known. */
  readonly closesServers?: true;
  /** Converts the answer for the HTTP API. */
  readonly json?: (answer: Answer) => unknown;
  /** @throws OperatingError */
  readonly run: (on: On, request: Request, origin: Origin) => Answer | Promise<Answer>;
}

interface Signature<Name extends string, Request extends v.ObjectEntries, Answer extends v.GenericSchema> {
  readonly name: Name;
  readonly request: Request;
  readonly answer: Answer;
}

/** An operation as the code that serves all of them sees it. */
export type OperationOn<On> = Signature<string, v.ObjectEntries, v.GenericSchema> &
  Declaration<On, RequestFields, unknown>;

/** The type of a request with these fields after validation, with the defaults filled in. */
export type Parsed<Request extends v.ObjectEntries> = v.InferOutput<v.StrictObjectSchema<Request, undefined>>;

type Declare<On, Extra> = <const Name extends string, Request extends v.ObjectEntries, Answer extends v.GenericSchema>(
  declaration: Signature<Name, Request, Answer> &
    Declaration<On, NoInfer<Parsed<Request>>, NoInfer<Infer<Answer>>> &
    (On extends OperationContext ? { readonly route: unknown } : unknown),
) => Signature<Name, Request, Answer> & Declaration<On, RequestFields, unknown> & Extra;

/**
 * Returns a function that checks the parts of a declaration against its schemas. The table passes them only what those
 * accept.
 */
export function declaring<On, Extra extends object>(extra: Extra): Declare<On, Extra> {
  return ((declaration: object) => ({ ...declaration, ...extra })) as Declare<On, Extra>;
}

/** Declares an operation on an open pool. */
export const operation = declaring<OperationContext, { readonly on: 'pool' }>({ on: 'pool' });

/** Declares an operation on the process. In a cluster the node answers it. */
export const serviceOperation = declaring<ControlService, { readonly on: 'service' }>({ on: 'service' });

/** The declaration of an operation, on an open pool or on the process. */
export type AdminOperation =
  | (OperationOn<OperationContext> & { readonly on: 'pool' })
  | (OperationOn<ControlService> & { readonly on: 'service' });

/** A request that its operation's schema has accepted. */
export interface OperationCall<Op = AdminOperation> extends Origin {
  readonly operation: Op;
  readonly request: AnyRequest;
}

/** A call without its origin. */
export type ParsedRequest<Op = AdminOperation> = Pick<OperationCall<Op>, 'operation' | 'request'>;

/** Returns true if the request changes something, as its operation declares. */
export function isChange({ operation: { changes }, request }: ParsedRequest): boolean {
  return typeof changes === 'boolean' ? changes : changes(request);
}

/** The answer of an operation that has nothing to report. */
export const nothing = v.object({});

/** The route of a request that has the field `bucket`. */
export const ofBucket = { bucket: ({ bucket }: { readonly bucket: string }): string => bucket };

export const always = (): boolean => true;
export const never = (): boolean => false;
