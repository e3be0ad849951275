/** What the daemon needs to know about a bucket's lifecycle rules without loading their code. */

/** The name of the bucket setting that holds the rules. */
export const LIFECYCLE_SETTING = 'lifecycle';

/** Returns true if a rule has a transition to the class. The rules are compact JSON, in which a text cannot hold a bare quote. */
export function movesToClass(settings: ReadonlyMap<string, string>, name: string): boolean {
  return settings.get(LIFECYCLE_SETTING)?.includes(`"StorageClass":${JSON.stringify(name)}`) === true;
}
