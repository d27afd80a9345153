// Escapes untrusted text for display in a terminal or log. Control characters could move the cursor, rename the window
// or hide a line, and bidirectional marks could reorder the displayed text.

/** Matches control characters (C0, DEL, C1), bidirectional marks, and the line and paragraph separators. */
const UNSAFE = /[\p{Cc}\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/gu

/** Replaces each unsafe character with its JSON escape (`\u001b`), so that JSON text keeps its meaning. */
export function escapeControlChars(text: string): string {
  return text.replace(UNSAFE, (unsafe) => `\\u${unsafe.charCodeAt(0).toString(16).padStart(4, '0')}`)
}

/** Escapes unsafe characters in multi-line text and preserves the line breaks. */
export function escapeControlCharsPerLine(text: string): string {
  return text.split('\n').map(escapeControlChars).join('\n')
}
