// Lists the wrong results of the latest release that this build corrects. Empty the list after a release.

export interface Correction {
  /** Matches the lines `CASE: DIFFERENCE` that the correction explains. It must match at least one. */
  readonly difference: RegExp
  /** The start of the entry in the upgrade notes of the next version. */
  readonly note: string
}

export const CORRECTIONS: readonly Correction[] = [
  // The release dropped the header row and the first values of a file with one column, or read a comment as the header
  // row. A title above two columns of text, or above text that is separated by pipes, looks the same.
  ...[
    /^csv one column (under a comment|with decimal commas|with pipes) with \[(delimiter=comma)?\]: .* 200 became 400$/,
    /^csv spaced commented header with \[(delimiter=comma)?\]: .* 200 became 400$/,
    /^csv two text columns, title (plain|two), .* 200 became 400$/,
    /^csv (text|years), title (plain|two), pipe: .* 200 became 400$/,
  ].map((difference) => ({ difference, note: 'A CSV file is rejected if a line could be' })),
  // The release stored several events with one id.
  {
    difference: /^headers of CloudEvent (with escapes )?as \[application\/x-ndjson\]: .*count: 2 became 1$/,
    note: 'A binary-mode CloudEvent with NDJSON data',
  },
  // The release stored a source that is not a URI.
  {
    difference: /^headers of CloudEvent with escapes as .*: stored: .*example\/a b.* became .*example\/a%20b/,
    note: 'A binary-mode CloudEvent keeps the escapes',
  },
  // The release merged the rows between two stray quotes.
  {
    difference: /^csv stray quotes with .* 200 became 400$/,
    note: 'A tab-separated file is rejected if a quoted line break',
  },
]
