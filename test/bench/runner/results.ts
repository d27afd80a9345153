// The results of a comparison, as they are stored in the JSON file, and the statistics derived from them.

export interface Metric {
  /** The title of the table that contains the row. */
  readonly section: string
  readonly label: string
  readonly unit: string
  readonly better: 'higher' | 'lower'
  /** Whether the chart shows the row. */
  readonly isCharted: boolean
}

export interface Row extends Metric {
  /** The value of each round, by column title. The first column is the reference for the ratios. */
  readonly samples: Record<string, number[]>
}

export interface Results {
  readonly machine: string
  /** The time to append 4 KiB to a file in the data folder and sync it. */
  readonly syncMs: number
  readonly rounds: number
  readonly seconds: number
  /** The durability settings of each system. */
  readonly systems: readonly { readonly name: string; readonly synced: string; readonly unsynced: string }[]
  /** The title of the column for the second Naru executable. */
  readonly beside: string | null
  readonly rows: Row[]
  readonly failures: string[]
}

/** Returns the results without the column of the second Naru executable. */
export function withoutBeside(results: Results): Results {
  const rows = results.rows.map((row) => {
    const columns = Object.entries(row.samples).filter(([title]) => title !== results.beside)
    return { ...row, samples: Object.fromEntries(columns) }
  })
  return { ...results, beside: null, rows }
}

export function rateAndCpuMetrics(section: string, label: string, item: string): Metric[] {
  return [
    { section, label, unit: `${item}s/s`, better: 'higher', isCharted: false },
    { section, label, unit: `server CPU µs per ${item}`, better: 'lower', isCharted: false },
  ]
}

export function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b)
  return (sorted[Math.floor((sorted.length - 1) / 2)] + sorted[Math.floor(sorted.length / 2)]) / 2
}

/**
 * Compares the row's first column with `column`. `ratio` divides their medians, and `advantage` is the ratio or its
 * inverse, such that a value above 1 favours the first column. Returns null if there is nothing to compare.
 */
export function compareColumns(row: Row, column: string): { ratio: number; advantage: number } | null {
  const [reference] = Object.keys(row.samples)
  const ratio = median(row.samples[reference]) / median(row.samples[column] ?? [])
  if (column === reference || !Number.isFinite(ratio)) return null
  return { ratio, advantage: row.better === 'higher' ? ratio : 1 / ratio }
}
