/** Narrows a copied bucket policy that the source has changed, for as long as the new one cannot be applied. */

interface Statement {
  readonly Effect: string;
}

interface Policy {
  readonly Statement?: Statement | Statement[];
}

/** Servers send the members of a statement, and the items of its lists, in any order. */
function canonical(value: unknown): string {
  if (typeof value !== 'object' || value === null) return JSON.stringify(value);
  const parts = Array.isArray(value)
    ? value.map(canonical)
    : Object.entries(value).map(([name, each]) => `${name}:${canonical(each)}`);
  return `[${parts.sort().join()}]`;
}

function statementsOf(text: string): Map<string, Statement> {
  return new Map([(JSON.parse(text) as Policy).Statement ?? []].flat().map((each) => [canonical(each), each]));
}

/**
 * Returns a policy with the grants that two valid policies share, and the denials of both. It allows no more than
 * either.
 */
export function commonPolicy(ours: string, theirs = '{}'): string | undefined {
  const here = statementsOf(ours);
  const there = statementsOf(theirs);
  const kept = [...new Map([...here, ...there])].filter(
    ([key, { Effect }]) => Effect !== 'Allow' || (here.has(key) && there.has(key)),
  );
  if (kept.length === 0) return undefined;
  if (kept.length === there.size && kept.every(([key]) => there.has(key))) return theirs;
  return JSON.stringify({ ...(JSON.parse(ours) as Policy), Statement: kept.map(([, statement]) => statement) });
}
