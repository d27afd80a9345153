// Markdown and value formatting for the generated reference pages.

const BYTE_UNITS = [
  ['PiB', 2 ** 50],
  ['TiB', 2 ** 40],
  ['GiB', 2 ** 30],
  ['MiB', 2 ** 20],
  ['KiB', 2 ** 10],
] as const
const TIME_UNITS = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
  ['s', 1_000],
] as const

export function joinMarkdownBlocks(...parts: readonly string[]): string {
  return parts.filter((part) => part !== '').join('\n\n')
}

export function markdownTable(headings: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string =>
    `| ${cells.map((cell) => cell.replaceAll('|', '\\|').replaceAll('\n', ' ')).join(' | ')} |`
  return [line(headings), `|${'---|'.repeat(headings.length)}`, ...rows.map(line)].join('\n')
}

export function inlineCode(text: string): string {
  return text === '' ? '' : `\`${text}\``
}

/** Turns a help text into a Markdown sentence. Text in backticks is left as it is. */
export function toMarkdownSentence(text: string): string {
  const escaped = text.replaceAll(/`[^`]*`|[<*]/g, (match) => (match.length === 1 ? `\\${match}` : match))
  const capitalized = escaped.replace(/^[a-z]+\b(?![-=_])/, (word) => word[0].toUpperCase() + word.slice(1))
  return capitalized === '' || capitalized.endsWith('.') ? capitalized : `${capitalized}.`
}

/** Formats a number, followed by a readable form if it is a round size or duration: `1048576 (1 MiB)`. */
export function formatWithUnit(value: number, unit: string): string {
  const units = unit === 'bytes' ? BYTE_UNITS : unit === 'ms' ? TIME_UNITS : []
  const largest = units.find(([, size]) => value >= size && value % size === 0)
  return largest === undefined ? String(value) : `${value} (${value / largest[1]} ${largest[0]})`
}
