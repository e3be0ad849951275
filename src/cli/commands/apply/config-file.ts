/** Reads the file of `ostraka apply`, with its secrets and policies, and makes every check that needs no pool. */
import { dirname, resolve } from 'node:path';
import { checkSecret, policyName } from '../../../admin/accounts/names.js';
import { refuse } from '../../../base/errors.js';
import { isUnlimited, parseCount } from '../../../base/values/number.js';
import { parseSize } from '../../../base/values/size.js';
import { trimInvisible } from '../../../base/values/text.js';
import { ACCOUNT_LIMITS } from '../../../engine/namespace/limits.js';
import { checkKeyId, checkName, checkNotBuiltIn } from '../../../engine/objects/accounts/account-transaction.js';
import { checkBucketName } from '../../../engine/objects/bucket-store.js';
import { BYPASS_CHOICES } from '../../../frontend/s3/api/object-lock.js';
import { validConfiguration, type Rule } from '../../../frontend/s3/lifecycle/configuration.js';
import { parsePolicy } from '../../../frontend/s3/policy/document.js';
import { isPublic } from '../../../frontend/s3/policy/public.js';
import { settingKey } from '../../../pool/config/settings.js';
import { type BudgetChange, parseAmount } from '../../../pool/jobs/snapshot-budget.js';
import { changedSchedule, NO_SCHEDULE, PERIODS, type ScheduleChange } from '../../../pool/jobs/snapshot-schedule.js';
import type { Output } from '../../shared/output.js';
import { invalid, parseLast, parseOwnerId, parseSwitch } from '../../shared/parameters.js';
import { pathOfFile, readSavedText, readSecretText } from '../../input/saved-file.js';
import { expandHome } from '../../input/typed-paths.js';
import { parsePeriod } from '../s3/bucket.js';
import { readDocument } from '../s3/document.js';
import { ruleOf } from '../s3/lifecycle-options.js';
import { itemsOf, plainOf, textOf, YamlFile, type Located, type Mistake, type Value } from './yaml-file.js';

const flagOf = (value: Value, name: string): boolean => parseSwitch(textOf(value), name);
const textsOf = (value: Value): string[] => itemsOf(value).map(textOf);
const ownerIdOf = (value: Value, name: string): number => parseOwnerId(textOf(value), `--${name}`);
const isNone = ({ content }: Value): boolean => content === 'none';

function limitOf(value: Value, name: string): number | null {
  const text = textOf(value);
  if (isUnlimited(text)) return null;
  const limit = name === 'bytes' ? parseSize(text) : parseCount(text);
  return limit ?? invalid(name, text, 'Give a value such as 500k or 10G, or none.');
}

/** Returns each name with its line. */
function namesOf(value: Value, countMax: number, normalise = (name: string) => name): Map<string, number> {
  const names = new Map(itemsOf(value).map((item) => [normalise(textOf(item)), item.line]));
  return names.size <= countMax ? names : refuse('EINVAL', `at most ${countMax} are allowed`);
}

const policiesOf = (value: Value): Map<string, number> => namesOf(value, ACCOUNT_LIMITS.attachedPolicies, policyName);

function bypassOf(value: Value, name: string): (typeof BYPASS_CHOICES)[number] {
  const text = textOf(value);
  return BYPASS_CHOICES.find((choice) => choice === text) ?? invalid(name, text, `Give ${BYPASS_CHOICES.join(', ')}.`);
}

class ConfigReader {
  /** The names of the variables that hold secrets. */
  readonly variables: string[] = [];
  readonly warnings: Mistake[] = [];
  readonly #keyLines = new Map<string, number>();

  /** @param folder relative paths begin there */
  constructor(
    private readonly file: YamlFile,
    private readonly folder: string,
    private readonly env: NodeJS.ProcessEnv,
  ) {}

  sections() {
    const { file } = this;
    return file.fields(file.root, {
      policies: (all) => file.entries(all, (value, name) => this.#policy(value, name)),
      groups: (all) => file.entries(all, (value, name) => this.#group(value, name)),
      users: (all) => file.entries(all, (value, name) => this.user(value, name)),
      buckets: (all) => file.entries(all, (value, name) => this.bucket(value, name)),
      snapshots: (value) => this.#schedule(value),
      settings: (all) => file.entries(all, (value, name) => settingKey(name).parse(textOf(value))),
    });
  }

  user(value: Value, name: string) {
    checkName('user', name);
    return this.file.fields(value, {
      policies: policiesOf,
      groups: (list) => namesOf(list, ACCOUNT_LIMITS.groupsOfUser),
      uid: ownerIdOf,
      gid: ownerIdOf,
      disabled: flagOf,
      quota: (limits) => this.quota(limits),
      keys: (all) => this.file.entries(all, (key, id) => this.#key(key, id)),
    });
  }

  async bucket(value: Value, name: string) {
    checkBucketName(name);
    const fields = await this.file.fields(value, {
      owner: textOf,
      versioning: flagOf,
      'object-lock': flagOf,
      retention: (period, field) => parsePeriod(textOf(period), field),
      compliance: flagOf,
      bypass: bypassOf,
      private: flagOf,
      policy: (policy) => this.#bucketPolicy(policy, name),
      quota: (limits) => this.quota(limits),
      lifecycle: (all) => this.file.entries(all, (rule, id) => this.#rule(rule, id)),
    });
    if (fields.compliance !== undefined && !fields.retention?.value) {
      this.file.note(fields.compliance.line, 'compliance: it needs a retention, such as 30d.');
    }
    if (fields['object-lock']?.value === true && fields.versioning?.value === false) {
      this.file.note(fields.versioning.line, 'versioning: Object Lock needs it.');
    }
    return fields;
  }

  quota(value: Value) {
    if (typeof value.content === 'string') refuse('EINVAL', 'expected limits, as in { bytes: 10G, inodes: none }');
    return this.file.fields(value, { bytes: limitOf, inodes: limitOf });
  }

  #group(value: Value, name: string) {
    checkName('group', name);
    return this.file.fields(value, { policies: policiesOf });
  }

  /** A policy is written in YAML or JSON, or is the path of a file. */
  async #document(value: Value): Promise<string> {
    if (typeof value.content !== 'string') return JSON.stringify(plainOf(value));
    const text = textOf(value).trim();
    return text.startsWith('{') ? text : readDocument(resolve(this.folder, expandHome(text)));
  }

  async #policy(value: Value, name: string): Promise<string> {
    checkName('policy', name);
    checkNotBuiltIn(policyName(name));
    const document = await this.#document(value);
    const { warnings } = parsePolicy(document, { kind: 'identity' });
    this.warnings.push(...warnings.map((message) => ({ line: value.line, message })));
    return document;
  }

  async #bucketPolicy(value: Value, bucket: string): Promise<{ document: string | null; isPublic: boolean }> {
    if (isNone(value)) return { document: null, isPublic: false };
    const document = await this.#document(value);
    const policy = parsePolicy(document, { kind: 'bucket', bucket });
    this.warnings.push(...policy.warnings.map((message) => ({ line: value.line, message })));
    return { document, isPublic: isPublic(policy) };
  }

  async #key(value: Value, id: string): Promise<{ secret: string; disabled: Located<boolean> | undefined }> {
    checkKeyId(id);
    const earlier = this.#keyLines.get(id);
    if (earlier !== undefined) refuse('EINVAL', `it is already given in line ${earlier}`);
    this.#keyLines.set(id, value.line);

    const mistakes = this.file.mistakes.length;
    const fields = await this.file.fields(value, {
      'secret-file': (path) => readSecretText(resolve(this.folder, expandHome(textOf(path))), 'the file'),
      'secret-env': (name) => this.#variable(textOf(name)),
      disabled: flagOf,
    });
    const secrets = [fields['secret-file'], fields['secret-env']].flatMap((field) => field?.value ?? []);
    const [secret = ''] = secrets;
    if (this.file.mistakes.length === mistakes) {
      if (secrets.length !== 1) refuse('EINVAL', 'a key needs either secret-file or secret-env');
      checkSecret(secret);
    }
    return { secret, disabled: fields.disabled };
  }

  /** The message omits the name, which may be a secret that was written in its place. */
  #variable(name: string): string {
    const value = Object.hasOwn(this.env, name) ? this.env[name] : undefined;
    const secret = trimInvisible(value ?? '');
    if (secret === '') refuse('EINVAL', 'this variable is not set, or is blank', 'Give its name without a $.');
    this.variables.push(name);
    return secret;
  }

  /** Returns the rule as a pool stores it, or null if it is to be removed. */
  async #rule(value: Value, id: string): Promise<{ rule: Rule; namesStatus: boolean } | null> {
    if (isNone(value)) return null;
    const mistakes = this.file.mistakes.length;
    const fields = await this.file.fields(value, {
      prefix: textOf,
      tag: textsOf,
      'larger-than': textOf,
      'smaller-than': textOf,
      expire: textOf,
      transition: textsOf,
      'expire-noncurrent': textOf,
      'transition-noncurrent': textsOf,
      'keep-noncurrent': textOf,
      'expire-markers': flagOf,
      'abort-uploads': textOf,
      disabled: flagOf,
    });
    // A check of the remaining fields would report mistakes that are none.
    if (this.file.mistakes.length > mistakes) return null;
    const rule = ruleOf(id, {
      prefix: fields.prefix?.value,
      tag: fields.tag?.value,
      largerThan: fields['larger-than']?.value,
      smallerThan: fields['smaller-than']?.value,
      expire: fields.expire?.value,
      transition: fields.transition?.value,
      expireNoncurrent: fields['expire-noncurrent']?.value,
      transitionNoncurrent: fields['transition-noncurrent']?.value,
      keepNoncurrent: fields['keep-noncurrent']?.value,
      expireMarkers: fields['expire-markers']?.value === true ? true : undefined,
      abortUploads: fields['abort-uploads']?.value,
      disabled: fields.disabled?.value === true ? true : undefined,
    });
    const [valid = rule] = validConfiguration({ Rules: [rule] }).Rules;
    return { rule: valid, namesStatus: fields.disabled !== undefined };
  }

  async #schedule(value: Value): Promise<{ counts: ScheduleChange; budget: BudgetChange }> {
    const countOf = (count: Value): number => parseLast(textOf(count));
    const amountOf = (amount: Value, name: string): string => parseAmount(textOf(amount), name);
    const fields = await this.file.fields(value, {
      hourly: countOf,
      daily: countOf,
      weekly: countOf,
      monthly: countOf,
      yearly: countOf,
      'max-history': amountOf,
      'min-free': amountOf,
      'rewrite-guard': flagOf,
    });
    const counts = Object.fromEntries(PERIODS.map((period) => [period, fields[period]?.value]));
    changedSchedule(NO_SCHEDULE, counts);
    const budget = {
      max_history: fields['max-history']?.value,
      min_free: fields['min-free']?.value,
      rewrite_guard: fields['rewrite-guard']?.value,
    };
    return { counts, budget };
  }
}

export type Sections = Awaited<ReturnType<ConfigReader['sections']>>;
export type WantedUser = Awaited<ReturnType<ConfigReader['user']>>;
export type WantedBucket = Awaited<ReturnType<ConfigReader['bucket']>>;
export type WantedQuota = Awaited<ReturnType<ConfigReader['quota']>>;

export interface Config extends Pick<ConfigReader, 'variables' | 'warnings'> {
  /** As it was typed. */
  readonly file: string;
  readonly sections: Sections;
}

export const withPlace = (file: string, { line, message }: Mistake): string => `${file}:${line}: ${message}`;

/** Prints the mistakes. @throws OperatingError EINVAL if there are any */
export function refuseMistakes(output: Output, file: string, found: readonly Mistake[]): void {
  if (found.length === 0) return;
  const mistakes = found.toSorted((a, b) => a.line - b.line);
  for (const mistake of mistakes) output.note(withPlace(file, mistake));
  output.result({ file, mistakes });
  refuse('EINVAL', `the file has ${mistakes.length === 1 ? 'a mistake' : 'mistakes'}, so none of it was applied`);
}

/** @throws OperatingError */
export async function readConfig(output: Output, file: string, env = process.env): Promise<Config> {
  const yaml = new YamlFile(await readSavedText(file, 'the configuration', output));
  const reader = new ConfigReader(yaml, dirname(pathOfFile(file) ?? '.'), env);
  const sections = await reader.sections();
  refuseMistakes(output, file, yaml.mistakes);
  return { file, sections, variables: reader.variables, warnings: reader.warnings };
}
