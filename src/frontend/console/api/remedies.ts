/**
 * Turns the remedies in a message of the daemon into what the console offers for them. The browser imports this file.
 *
 * Messages pass through other nodes, logs and stored events as text, so a remedy travels inside them in one of two
 * forms: a command, as in `run "ostraka disk add"`, or an option, as in `add --force`. The command line prints both as
 * they are. Here a command becomes a link to the page that does the same, and an option the label of a field.
 */

/** A place in the console that does what some commands do. */
interface Remedy {
  /** Matches the words after `ostraka`. */
  readonly commands: RegExp;
  readonly page: string;
  readonly link: string;
  /** Takes the place of "run" and the command. */
  readonly action?: string;
  /** Takes the place of the command where that is the subject or the object of a sentence. */
  readonly noun?: string;
}

const on = (page: string, link = page.toLowerCase()): Pick<Remedy, 'page' | 'link'> => ({ page, link: `#/${link}` });

/** The first match counts. */
const REMEDIES: readonly Remedy[] = [
  { commands: /^disk add/, ...on('Disks', 'disks?add'), action: 'add a disk' },
  { commands: /^disk drain/, ...on('Disks'), action: 'drain the disk', noun: 'a drain' },
  { commands: /^disk remove/, ...on('Disks'), action: 'remove the disk' },
  { commands: /^disk (list|online|replace)/, ...on('Disks') },
  { commands: /^scrub .*--/, ...on('Disks') },
  { commands: /^scrub/, ...on('Disks'), action: 'start a scrub', noun: 'a scrub' },
  { commands: /^heal/, ...on('Disks'), action: 'start heal', noun: 'heal' },
  { commands: /^rebalance/, ...on('Disks'), action: 'start a rebalance', noun: 'a rebalance' },
  { commands: /^lost list/, ...on('Overview'), noun: 'the list of unreadable files' },
  { commands: /^(status|doctor|receive .*--abort)/, ...on('Overview') },
  { commands: /^cluster status/, ...on('Cluster') },
  { commands: /^versions/, ...on('Files') },
  { commands: /^(du|snapshot (purge|exclude|include))/, ...on('Space') },
  { commands: /^snapshot schedule/, ...on('Snapshots', 'snapshots?schedule') },
  { commands: /^snapshot (create|list|restore)/, ...on('Snapshots') },
  { commands: /^backup run/, ...on('Backups'), action: 'run the backup', noun: 'a run of the backup' },
  { commands: /^backup check/, ...on('Backups'), action: 'check the backup', noun: 'a check of the backup' },
  { commands: /^backup set/, ...on('Backups'), noun: 'editing the backup' },
  { commands: /^backup confirm/, ...on('Backups'), action: 'confirm the change' },
  { commands: /^backup restore/, ...on('Backups'), action: 'choose a point to restore' },
  { commands: /^backup (add|list|sheet)/, ...on('Backups') },
  { commands: /^alert (add|list|set|test)/, ...on('Alerts') },
  { commands: /^bucket set .*--release/, ...on('Buckets'), action: 'release the bucket' },
  { commands: /^bucket set .*--versioning/, ...on('Buckets'), action: 'enable versioning' },
  { commands: /^lifecycle confirm/, ...on('Buckets'), action: 'confirm the rules' },
  { commands: /^(bucket (create|list|secure|set|show)|lifecycle (list|remove|set|show))/, ...on('Buckets') },
  { commands: /^user disable/, ...on('Users', 'access/users'), noun: 'disabling the user' },
  { commands: /^user (enable|list|set|show)/, ...on('Users', 'access/users') },
  { commands: /^group remove/, ...on('Groups', 'access/groups'), action: 'remove the user from the group' },
  { commands: /^group (add|list|show)/, ...on('Groups', 'access/groups') },
  { commands: /^key (create|delete|enable|list|rotate)/, ...on('Keys', 'access/keys') },
  { commands: /^policy (attach|detach|list|show)/, ...on('Policies', 'access/policies') },
  { commands: /^sso (list|set)/, ...on('Single sign-on', 'access/sso') },
  { commands: /^quota (list|set|show)/, ...on('Quotas') },
  { commands: /^target resync/, ...on('Targets'), action: 'copy what the target lacks' },
  { commands: /^target clear/, ...on('Targets'), action: 'reset the counts' },
  { commands: /^target (add|list|set)/, ...on('Targets') },
];

/** No page has these options, so a command with one of them stays a command. */
const SHELL_OPTIONS = / --(acls|exact|priority|rate|witness)\b/;

/** A piece of a message: words, a link to a remedy, or a command that has no place in the console. */
export type MessagePart =
  | { readonly kind: 'words' | 'command'; readonly text: string }
  | { readonly kind: 'link'; readonly text: string; readonly link: string };

/** The labels of a form's fields, by the option that each stands for. */
export type OptionLabels = ReadonlyMap<string, string>;

/** A command in quotes with the word that leads to it, or one without quotes that ends the message. */
const COMMAND = /(?:\b([Rr]un|with) )?"ostraka ([^"]+)"|(?:\b([Rr]un|with))?: ostraka (.+?)(?=\.?$)/g;
/** A quotation, which is a user's text, or else an option with the verb before it and a value after it. */
const OPTION =
  /"[^"]*"|(?:\b([Aa]dd|[Gg]ive|[Uu]se) )?(?<![\w/-])(--[a-z][a-z-]*)( [A-Z]+\b| token-file| credentials|(?: with)? always(?:, if-newer or never)?| never)?/g;
/** Stands for a command while the rest of the message is divided. */
const MARK = '\0';

/** Returns the place in the console for the words after `ostraka`. */
export function findRemedy(command: string): Remedy | undefined {
  return SHELL_OPTIONS.test(command) ? undefined : REMEDIES.find(({ commands }) => commands.test(command));
}

/** Returns the words that take the place of the one before a command, and the part for the command. */
function partFor(lead: string | undefined, command: string, isFirst: boolean): [string, MessagePart] {
  const remedy = findRemedy(command);
  const kept = lead === undefined ? '' : `${lead} `;
  if (remedy === undefined) return [kept, { kind: 'command', text: `ostraka ${command}` }];
  const { page, link, action, noun } = remedy;
  const isOrder = lead?.toLowerCase() === 'run';
  const cased = (text: string): string => (isFirst ? text.charAt(0).toUpperCase() + text.slice(1) : text);
  if (isOrder && action !== undefined) return ['', { kind: 'link', text: cased(action), link }];
  if (lead === undefined && noun !== undefined) return ['', { kind: 'link', text: cased(noun), link }];
  const preposition = isOrder ? 'go to ' : kept.replace('with', 'on');
  return [cased(`${preposition}the `), { kind: 'link', text: `${page} page`, link }];
}

/** Returns a clause with labels in place of its options, or undefined if the form lacks one of them. */
function withLabels(clause: string, labels: OptionLabels): string | undefined {
  const lacking: string[] = [];
  const labelled = clause.replace(OPTION, (all, verb?: string, option?: string, value: string = '') => {
    if (option === undefined) return all;
    const label = labels.get(option + value) ?? labels.get(option);
    if (label === undefined) lacking.push(option);
    const use = /^[A-Z]/.test(verb ?? '') ? 'Use ' : 'use ';
    return `${verb === undefined ? '' : use}"${label}"`;
  });
  return lacking.length === 0 ? labelled : undefined;
}

/**
 * Leaves out the clauses with an option that the form lacks. The cause, which comes first, always stays.
 * @param namesCommand tells a clause whose options belong to a command that stays
 */
function withoutOptions(
  sentence: string,
  labels: OptionLabels,
  isCause: boolean,
  namesCommand: (clause: string) => boolean,
): string {
  const clauses = sentence.split(/(?=; |, or |, and |, but )/);
  const [first, ...others] = clauses.map((clause) => (namesCommand(clause) ? clause : withLabels(clause, labels)));
  if (first === undefined && !isCause) return '';
  const whole = [first ?? clauses[0], ...others].join('');
  return whole.endsWith('.') || !sentence.endsWith('.') ? whole : `${whole}.`;
}

/** Divides a message into words and remedies. */
export function messageParts(message: string, labels: OptionLabels = new Map()): MessagePart[] {
  const remedies: MessagePart[] = [];
  const text = message.replaceAll(MARK, '');
  const marked = text.replace(COMMAND, (_, ...groups: [string?, string?, string?, string?, number?]) => {
    const [lead, quoted, lastLead, last = '', at] = groups;
    const isFirst = /(^|\. )$/.test(text.slice(0, at));
    const isBare = quoted === undefined && lastLead === undefined;
    const [words, part] = partFor(isBare ? 'run' : (lead ?? lastLead), quoted ?? last, isFirst);
    remedies.push(part);
    return `${isBare ? ': ' : ''}${words}${MARK}${remedies.length - 1}${MARK}`;
  });
  const namesCommand = (clause: string): boolean =>
    clause.split(MARK).some((piece, at) => at % 2 === 1 && remedies[Number(piece)]?.kind === 'command');
  const sentences = marked
    .split(/(?<=\.) /)
    .map((sentence, at) => withoutOptions(sentence, labels, at === 0, namesCommand));
  const pieces = sentences.filter(Boolean).join(' ').split(MARK);
  return pieces.flatMap((piece, at) =>
    at % 2 === 0 ? { kind: 'words', text: piece } : (remedies[Number(piece)] ?? []),
  );
}

/** Returns a message for a place that can show no links. */
export function plainMessage(message: string, labels?: OptionLabels): string {
  const texts = messageParts(message, labels).map(({ kind, text }) => (kind === 'command' ? `"${text}"` : text));
  return texts.join('');
}
