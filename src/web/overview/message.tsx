/** Shows a message of the daemon, with the commands that it quotes set as code. */

export function OverviewMessage({ text }: { readonly text: string }) {
  return <>{text.split(/"(ostraka [^"]*)"/).map((part, i) => (i % 2 === 0 ? part : <code key={i}>{part}</code>))}</>;
}
