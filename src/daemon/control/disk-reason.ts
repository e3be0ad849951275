/** Words the reason why a disk is offline. The reason is always shown next to the disk's path, so it does not repeat that path. */

export function reasonWithoutPath(message: string, directory: string): string {
  const named = new RegExp(`( on disk |(?<= )disk |^|(?<= ))${directory.replace(/[^\w/]/g, '\\$&')}(?=$|[ :,])`, 'g');
  return message.replace(named, (_found, before: string) => (before === ' on disk ' ? '' : 'its directory'));
}
