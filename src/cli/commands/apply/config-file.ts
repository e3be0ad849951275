/** Reads the file of `ostraka apply`, with its secrets and policies, and makes every check that needs no pool. */
import { dirname, resolve } from 'node:path';
import { checkSecret, policyName } from '../../../admin/accounts/names.js';
import { FILE_CONTENTS_BYTES_MAX } from '../../../admin/limits.js';
import { refuse } from '../../../base/errors.js';
import { MiB } from '../../../base/limits.js';
import { isUnlimited, parseCount } from '../../../base/values/number.js';
import { parseSize } from '../../../base/values/size.js';
import { trimInvisible } from '../../../base/values/text.js';
import { ACCOUNT_LIMITS } from '../../../engine/namespace/limits.js';
import {
  checkKeyId,
  checkAccountName,
  refuseBuiltInPolicy,
} from '../../../engine/objects/accounts/account-transaction.js';
import { checkBucketName } from '../../../engine/objects/keys.js';
import { BYPASS_CHOICES } from '../../../frontend/s3/api/object-lock.js';
import { validConfiguration, type Rule } from '../../../frontend/s3/lifecycle/configuration.js';
import { parsePolicy } from '../../../frontend/s3/policy/document.js';
import { findSetting } from '../../../pool/config/settings.js';
import { parseAmount, parseHistoryLimit } from '../../../pool/jobs/snapshot-budget.js';
import { changedSchedule, NO_SCHEDULE, PERIODS } from '../../../pool/jobs/snapshot-schedule.js';
import type { Output } from '../../shared/output.js';
import { refuseValue, parseLast, parseUidOrGid, parseSwitch } from '../../shared/parameters.js';
import { refuseSecretPlaceholder, pathOfFile, readSavedText, readSecretText } from '../../input/saved-file.js';
import { expandHome } from '../../input/typed-paths.js';
import { parsePeriod } from '../s3/bucket.js';
import { readDocument } from '../s3/document.js';
import { buildRule } from '../s3/lifecycle-options.js';
import {
  readYamlItems,
  toPlainValue,
  errorSentences,
  readYamlText,
  YamlFile,
  type Located,
  type Mistake,
  type Value,
} from './yaml-file.js';

/** The mistakes that are printed. More would push the first ones off the screen. */
const PRINTED_MISTAKES_MAX = 100;

const flagOf = (value: Value, name: string): boolean => parseSwitch(readYamlText(value), name);
const textsOf = (value: Value): string[] => readYamlItems(value).map(readYamlText);
const ownerIdOf = (value: Value, name: string): number => parseUidOrGid(readYamlText(value), `--${name}`);
const isNone = ({ content }: Value): boolean => content === 'none';

function limitOf(value: Value, name: string): number | null {
  const text = readYamlText(value);
  if (isUnlimited(text)) return null;
  const limit = name === 'bytes' ? parseSize(text) : parseCount(text);
  return limit ?? refuseValue(name, text, 'Give a value such as 500k or 10G, or none.');
}

/** Returns each name with its line. */
function namesOf(value: Value, countMax: number, normalise = (name: string) => name): Map<string, number> {
  const names = new Map(readYamlItems(value).map((item) => [normalise(readYamlText(item)), item.line]));
  return names.size <= countMax ? names : refuse('EINVAL', `at most ${countMax} are allowed`);
}

const policiesOf = (value: Value): Map<string, number> => namesOf(value, ACCOUNT_LIMITS.attachedPolicies, policyName);

function bypassOf(value: Value, name: string): (typeof BYPASS_CHOICES)[number] {
  const text = readYamlText(value);
  return (
    BYPASS_CHOICES.find((choice) => choice === text) ?? refuseValue(name, text, `Give ${BYPASS_CHOICES.join(', ')}.`)
  );
}

function fileNameOf(value: Value, field: string): string {
  const name = readYamlText(value);
  return /^[\w.-]{1,64}$/.test(name)
    ? name
    : refuseValue(field, name, 'Give up to 64 letters, digits and characters of "._-".');
}

class ConfigReader {
  /** The names of the variables that hold secrets. */
  readonly variables: string[] = [];
  readonly warnings: Mistake[] = [];
  readonly #keyLines = new Map<string, number>();
  #documentChars = 0;

  /** @param folder relative paths begin there */
  constructor(
    private readonly file: YamlFile,
    private readonly folder: string,
    private readonly env: NodeJS.ProcessEnv,
  ) {}

  sections() {
    const { file } = this;
    return file.fields(file.root, {
      name: fileNameOf,
      prune: flagOf,
      policies: (all) => file.entries(all, (value, name) => this.#policy(value, name)),
      groups: (all) => file.entries(all, (value, name) => this.#group(value, name)),
      users: (all) => file.entries(all, (value, name) => this.user(value, name)),
      buckets: (all) => file.entries(all, (value, name) => this.bucket(value, name)),
      snapshots: (value) => this.#schedule(value),
      settings: (all) => file.entries(all, (value, name) => findSetting(name).parse(readYamlText(value))),
    });
  }

  user(value: Value, name: string) {
    checkAccountName('user', name);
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
      owner: readYamlText,
      versioning: flagOf,
      'object-lock': flagOf,
      retention: (period, field) => parsePeriod(readYamlText(period), field),
      compliance: flagOf,
      bypass: bypassOf,
      private: flagOf,
      policy: (policy) => this.#bucketPolicy(policy, name),
      quota: (limits) => this.quota(limits),
      lifecycle: (all) => this.file.entries(all, (rule, id) => this.#rule(rule, id)),
    });
    if (fields.compliance !== undefined && !fields.retention?.value) {
      this.file.note(fields.compliance.line, 'compliance: it needs a retention, such as 30d.');
      return { ...fields, compliance: undefined };
    }
    if (fields['object-lock']?.value === true && fields.versioning?.value === false) {
      this.file.note(fields.versioning.line, 'versioning: Object Lock needs it.');
      return { ...fields, versioning: undefined, 'object-lock': undefined };
    }
    return fields;
  }

  quota(value: Value) {
    if (typeof value.content === 'string') refuse('EINVAL', 'expected limits, as in { bytes: 10G, inodes: none }');
    return this.file.fields(value, { bytes: limitOf, inodes: limitOf });
  }

  #group(value: Value, name: string) {
    checkAccountName('group', name);
    return this.file.fields(value, { policies: policiesOf });
  }

  /** Many short lines can each name a long file, so the policies have a common limit. */
  async #document(value: Value): Promise<string> {
    if (this.#documentChars > FILE_CONTENTS_BYTES_MAX) {
      refuse('EINVAL', `the policies have more than ${FILE_CONTENTS_BYTES_MAX / MiB} MiB together`);
    }
    const document = await this.#documentText(value);
    this.#documentChars += document.length;
    return document;
  }

  /** A policy is written in YAML or JSON, or is the path of a file. */
  async #documentText(value: Value): Promise<string> {
    if (typeof value.content !== 'string') return JSON.stringify(toPlainValue(value));
    const text = readYamlText(value).trim();
    return text.startsWith('{') ? text : readDocument(resolve(this.folder, expandHome(text)));
  }

  async #policy(value: Value, name: string): Promise<string> {
    checkAccountName('policy', name);
    refuseBuiltInPolicy(policyName(name));
    const document = await this.#document(value);
    const { warnings } = parsePolicy(document, { kind: 'identity' });
    this.warnings.push(...warnings.map((message) => ({ line: value.line, message })));
    return document;
  }

  async #bucketPolicy(value: Value, bucket: string): Promise<string | null> {
    if (isNone(value)) return null;
    const document = await this.#document(value);
    const { warnings } = parsePolicy(document, { kind: 'bucket', bucket });
    this.warnings.push(...warnings.map((message) => ({ line: value.line, message })));
    return document;
  }

  /** A key without a secret keeps the one that it has. */
  async #key(
    value: Value,
    id: string,
  ): Promise<{ secret: string | undefined; disabled: Located<boolean> | undefined }> {
    checkKeyId(id);
    const earlier = this.#keyLines.get(id);
    if (earlier !== undefined) refuse('EINVAL', `it is already given in line ${earlier}`);
    this.#keyLines.set(id, value.line);

    const fields = await this.file.fields(value, {
      'secret-file': readYamlText,
      'secret-env': readYamlText,
      disabled: flagOf,
    });
    const { 'secret-file': path, 'secret-env': variable, disabled } = fields;
    const source = path ?? variable;
    if (source === undefined) return { secret: undefined, disabled };
    try {
      if (path !== undefined && variable !== undefined) refuse('EINVAL', 'give either secret-file or secret-env');
      const secret = path === undefined ? this.#variable(source.value) : await this.#secretFile(path.value);
      checkSecret(secret);
      return { secret, disabled };
    } catch (thrown) {
      const field = path === undefined ? 'secret-env' : 'secret-file';
      const message = `${field}: ${errorSentences(thrown)}`;
      // A key that has leaked must be revocable after its secret was deleted.
      if (disabled?.value !== true) this.file.note(source.line, message);
      return { secret: undefined, disabled };
    }
  }

  #secretFile(path: string): Promise<string> {
    return readSecretText(resolve(this.folder, expandHome(path)), 'the file');
  }

  /** The message omits the name, which may be a secret that was written in its place. */
  #variable(name: string): string {
    const value = Object.hasOwn(this.env, name) ? this.env[name] : undefined;
    const secret = trimInvisible(value ?? '');
    if (secret === '') refuse('EINVAL', 'this variable is not set, or is blank', 'Give its name without a $.');
    this.variables.push(name);
    refuseSecretPlaceholder(secret, 'the variable');
    return secret;
  }

  /** Returns the rule as a pool stores it, null if it is to be removed, or undefined after a mistake. */
  async #rule(value: Value, id: string): Promise<{ rule: Rule | null; disabled?: Located<boolean> } | undefined> {
    if (isNone(value)) return { rule: null };
    const mistakes = this.file.mistakes.length;
    const fields = await this.file.fields(value, {
      prefix: readYamlText,
      tag: textsOf,
      'larger-than': readYamlText,
      'smaller-than': readYamlText,
      expire: readYamlText,
      transition: textsOf,
      'expire-noncurrent': readYamlText,
      'transition-noncurrent': textsOf,
      'keep-noncurrent': readYamlText,
      'expire-markers': flagOf,
      'abort-uploads': readYamlText,
      disabled: flagOf,
    });
    // A check of the remaining fields would report mistakes that are none.
    if (this.file.mistakes.length > mistakes) return undefined;
    const rule = buildRule(id, {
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
    });
    const [valid = rule] = validConfiguration({ Rules: [rule] }).Rules;
    return { rule: valid, ...(fields.disabled && { disabled: fields.disabled }) };
  }

  async #schedule(value: Value) {
    const countOf = (count: Value): number => parseLast(readYamlText(count));
    const amountOf = (amount: Value, name: string): string => parseAmount(readYamlText(amount), name);
    const fields = await this.file.fields(value, {
      hourly: countOf,
      daily: countOf,
      weekly: countOf,
      monthly: countOf,
      yearly: countOf,
      'max-history': (amount: Value, name: string) => parseHistoryLimit(readYamlText(amount), name),
      'min-free': amountOf,
      'keep-days': countOf,
      // Release 0.6.0 has written it into each export.
      'rewrite-guard': flagOf,
    });
    const guard = fields['rewrite-guard'];
    if (guard !== undefined) {
      this.warnings.push({ line: guard.line, message: 'rewrite-guard has no effect. See keep-days.' });
    }
    const counts = Object.fromEntries(PERIODS.map((period) => [period, fields[period]?.value]));
    changedSchedule(NO_SCHEDULE, counts);
    return fields;
  }
}

/** The top-level sections of a file, parsed. */
export type Sections = Awaited<ReturnType<ConfigReader['sections']>>;
/** A user as the file describes it. */
export type WantedUser = Awaited<ReturnType<ConfigReader['user']>>;
/** A bucket as the file describes it. */
export type WantedBucket = Awaited<ReturnType<ConfigReader['bucket']>>;

/** A file of `ostraka apply` that has been read and checked. */
export interface Config extends Pick<ConfigReader, 'variables' | 'warnings'> {
  /** As it was typed. */
  readonly file: string;
  readonly sections: Sections;
}

/** Formats a mistake as "FILE:LINE: message". */
export const withPlace = (file: string, { line, message }: Mistake): string => `${file}:${line}: ${message}`;

/** Prints the first mistakes, and the number of the others. */
function printMistakes(output: Output, file: string, mistakes: readonly Mistake[]): void {
  for (const mistake of mistakes.slice(0, PRINTED_MISTAKES_MAX)) output.note(withPlace(file, mistake));
  const others = mistakes.length - PRINTED_MISTAKES_MAX;
  if (others > 0) output.note(`${file}: and at least ${others} more.`);
}

/** Nobody can tell which subjects such a mistake concerns. The schedule is a subject itself. */
/**
 * Reads and checks a file.
 * @throws OperatingError EINVAL if the file has mistakes; it has then printed them
 */
export async function readConfig(output: Output, file: string, env = process.env): Promise<Config> {
  const yaml = new YamlFile(await readSavedText(file, 'the configuration'));
  const reader = new ConfigReader(yaml, dirname(pathOfFile(file) ?? '.'), env);
  const sections = await reader.sections();
  const mistakes = yaml.mistakes.toSorted((a, b) => a.line - b.line);
  if (mistakes.length === 0) return { file, sections, variables: reader.variables, warnings: reader.warnings };

  printMistakes(output, file, mistakes);
  const first = mistakes.slice(0, PRINTED_MISTAKES_MAX);
  output.result({ file, mistakes: first.map(({ line, message }) => ({ line, message })) });
  refuse('EINVAL', `the file has ${mistakes.length === 1 ? 'a mistake' : 'mistakes'}, so none of it was applied`);
}
