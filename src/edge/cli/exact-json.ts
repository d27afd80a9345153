// JSON whose numbers stay as they were sent, however many digits they have. The library of TypeScript does not describe these parts of the
// language yet.

interface ExactJson {
  rawJSON(text: string): unknown
  parse(text: string, revive: (name: string, value: unknown, context: { readonly source?: string }) => unknown): unknown
}

const exact = JSON as unknown as ExactJson

/** What it returns is to be written by `JSON.stringify` and not to be counted with. */
export function parseExactly(text: string): unknown {
  return exact.parse(text, (_, value, { source }) => (typeof value === 'number' ? exact.rawJSON(source!) : value))
}
