// Holds the column names of a CSV file. An upload keeps them for as long as it is open, and a header row can have a
// million columns, so they are stored as one string instead of one object per column.

import { csvError, type CsvRow } from './csv-layout.ts'

export class CsvColumns {
  readonly length: number
  /** The number of columns up to the last one that has a name. */
  readonly requiredCount: number
  /** The prefixes of the named columns. */
  readonly #prefixes: string
  /** Where each column's prefix starts in `#prefixes`. The last entry is the end of the last prefix. */
  readonly #starts: Uint32Array

  /** Throws if two columns have the same name. */
  constructor({ line, fields }: CsvRow) {
    this.length = fields.length
    this.#starts = new Uint32Array(fields.length + 1)
    const names = new Set<string>()
    const prefixes: string[] = []
    let requiredCount = 0
    for (let i = 0; i < fields.length; i++) {
      const name = fields[i].trim()
      this.#starts[i + 1] = this.#starts[i]
      if (name === '') continue
      const isDefaultName = /^column[1-9]\d*$/.test(name) && fields[Number(name.slice(6)) - 1]?.trim() === ''
      if (isDefaultName || names.has(name))
        throw csvError(line, `the header row has two columns named ${JSON.stringify(name.slice(0, 64))}. Rename one.`)
      names.add(name)
      const prefix = `${JSON.stringify(name)}:`
      prefixes.push(prefix)
      this.#starts[i + 1] += prefix.length
      requiredCount = i + 1
    }
    this.requiredCount = requiredCount
    this.#prefixes = prefixes.join('')
  }

  /** Returns false if the column has a blank name. Such a column is omitted from each row in which its value is blank. */
  isNamed(index: number): boolean {
    return this.#starts[index + 1] > this.#starts[index]
  }

  /** Returns the column's name as a JSON string, followed by a colon. An unnamed column is named after its position. */
  prefix(index: number): string {
    return this.#prefixes.slice(this.#starts[index], this.#starts[index + 1]) || `"column${index + 1}":`
  }
}
