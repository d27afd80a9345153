// How the earlier transactions of a producer id ended, as text, the latest first: `c` committed, `a` aborted, each followed by how many
// there were in a row, where there was more than one. A worker under a name commits nearly always, so this stays short however fast it
// works, and what it asks again about is known. Only one that commits and aborts by turns, a thousand times and more, is told that it is
// forgotten.

/** Of the text. */
const CHARS_MAX = 2_048
/** Below the feature level at which rows are counted each outcome is written on its own. */
const UNCOUNTED_MAX = 64

const ROW = /([ca])(\d*)/g

export function withOutcome(outcomes: string, isCommitted: boolean, countsRows: boolean): string {
  const outcome = isCommitted ? 'c' : 'a'
  if (!countsRows) return (outcome + outcomes).slice(0, UNCOUNTED_MAX)
  const [row = '', of = '', count = ''] = /^([ca])(\d*)/.exec(outcomes) ?? []
  const next = of === outcome ? `${outcome}${countOf(count) + 1}${outcomes.slice(row.length)}` : outcome + outcomes
  return next.length > CHARS_MAX ? next.replace(/[ca]\d*$/, '') : next
}

/** Whether the one committed that ended so many before the latest; null: that is forgotten. */
export function outcomeOf(outcomes: string, before: number): boolean | null {
  let seen = 0
  for (const [, outcome, count] of outcomes.matchAll(ROW)) {
    seen += countOf(count)
    if (before < seen) return outcome === 'c'
  }
  return null
}

function countOf(digits: string): number {
  return digits === '' ? 1 : Number(digits)
}
