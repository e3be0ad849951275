/** Finds the file that a typed path means, if its name looks the same but has other bytes. */
import { nameFromStored, storedName } from '../printable.js';

/**
 * Returns the name itself, both Unicode forms, the name that `printable` shows in this way, and the name in Latin-1.
 * All are in the form of `decodeName`.
 */
function spellingsOf(name: string): string[] {
  const composed = name.normalize('NFC');
  // A slash or a dot could lead to another directory, and `printable` never escapes those.
  const unescaped = storedName(name).replace(/\\x(?!00|2e|2f)([\da-f]{2})/gi, (_, digits: string) =>
    String.fromCharCode(parseInt(digits, 16)),
  );
  const spellings = [name, composed, name.normalize('NFD'), nameFromStored(unescaped)];
  if (!/[\u0100-\uffff]/.test(composed)) spellings.push(nameFromStored(composed));
  return [...new Set(spellings)];
}

/** Returns true if no name with other bytes, such as another Unicode form, could be meant by this one. */
export function hasOneSpelling(name: string): boolean {
  return spellingsOf(name).length === 1;
}

type Exists = (names: readonly string[]) => Promise<boolean>;

/** Returns undefined if the name has several spellings, and none exists. */
async function findName(above: readonly string[], name: string, exists: Exists): Promise<string | undefined> {
  if (hasOneSpelling(name)) return name;
  for (const spelling of spellingsOf(name)) {
    if (await exists([...above, spelling])) return spelling;
  }
  return undefined;
}

/** Gives each name of a path the spelling with which it exists. The typed one comes first, and stays if none exists. */
export async function respell(names: readonly string[], exists: Exists): Promise<string[]> {
  const found: string[] = [];
  for (const name of names) {
    const spelling = await findName(found, name, exists);
    // Nothing exists below an absent name.
    if (spelling === undefined) break;
    found.push(spelling);
  }
  return found.concat(names.slice(found.length));
}
