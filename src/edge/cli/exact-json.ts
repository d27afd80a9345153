// Parses JSON without losing the precision of numbers. TypeScript's standard library does not yet declare
// `JSON.rawJSON` or the reviver's source text.

interface ExactJson {
  rawJSON(text: string): unknown
  parse(text: string, revive: (name: string, value: unknown, context: { readonly source?: string }) => unknown): unknown
}

const exact = JSON as unknown as ExactJson

/**
 * Parses `text` and wraps each number as raw JSON. The result is suitable for `JSON.stringify`, but not for arithmetic.
 */
export function parseJsonLossless(text: string): unknown {
  return exact.parse(text, (_, value, { source }) => (typeof value === 'number' ? exact.rawJSON(source!) : value))
}
