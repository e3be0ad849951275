/** Escapes text for XML. */

/* eslint-disable no-control-regex */
const NEEDS_ESCAPE = /[\x00-\x1f"&<>\ufffe\uffff]/;
const TO_ESCAPE = new RegExp(NEEDS_ESCAPE, 'g');
/* eslint-enable no-control-regex */
const ENTITIES: Readonly<Record<string, string>> = { '"': '&quot;', '&': '&amp;', '<': '&lt;', '>': '&gt;' };

/**
 * Escapes text for an XML document. Control characters become character references, as on AWS. XML 1.0 forbids most of
 * them even then, so a client that expects such keys asks for URL encoding.
 */
export function escapeXml(text: string): string {
  return NEEDS_ESCAPE.test(text)
    ? text.replace(TO_ESCAPE, (char) => ENTITIES[char] ?? `&#x${char.charCodeAt(0).toString(16)};`)
    : text;
}
