/** What the daemon needs to know about a bucket's lifecycle rules without loading their code. */

/** The name of the bucket setting that holds the rules. */
export const LIFECYCLE_SETTING = 'lifecycle';

/**
 * Returns true if a rule has a transition to the class. The rules are compact JSON, in which a text cannot hold a bare
 * quote.
 */
export function movesToClass(settings: ReadonlyMap<string, string>, name: string): boolean {
  return settings.get(LIFECYCLE_SETTING)?.includes(`"StorageClass":${JSON.stringify(name)}`) === true;
}

/**
 * Rules that wait for the operator are stored after this text. A release that does not know it cannot read them, and
 * applies none.
 */
const HELD = 'held:';

type Settings = ReadonlyMap<string, string>;

/** Returns true if the bucket's lifecycle rules are suspended until the operator decides about them. */
export const isLifecycleHeld = (settings: Settings): boolean =>
  settings.get(LIFECYCLE_SETTING)?.startsWith(HELD) === true;

/** Returns the JSON of the rules, whether they are held or not. */
export function storedLifecycleJson(settings: Settings): string | undefined {
  return settings.get(LIFECYCLE_SETTING)?.slice(isLifecycleHeld(settings) ? HELD.length : 0);
}

/** Returns the setting for changed rules. A hold stays, because clients write back all rules to change one. */
export function changedLifecycle(settings: Settings, rules: object): string {
  return (isLifecycleHeld(settings) ? HELD : '') + JSON.stringify(rules);
}

/**
 * Returns a bucket's settings with its lifecycle rules suspended. Rules that come back from an earlier state may be
 * what deleted the files, so they wait for the operator (I17).
 */
export function withHeldLifecycle(settings: Settings): Map<string, string> {
  const rules = storedLifecycleJson(settings);
  return rules === undefined ? new Map(settings) : new Map(settings).set(LIFECYCLE_SETTING, HELD + rules);
}

/** Returns the rest of a sentence that begins with "the". */
export const heldText = (bucket: string): string =>
  `lifecycle rules of the bucket "${bucket}" are held until you run "ostraka lifecycle confirm POOL ${bucket}"`;
