// Maps the record indexes of an upload to line numbers, so that an error can report the first line that was not stored.
// The two numbers differ only because of blank lines, so an entry is stored only for a record that follows a blank
// line.

const ENTRIES_MAX = 4_096

export class RecordLineNumberMap {
  /**
   * The record index and line number of each record that follows a blank line. Only blank lines change the difference
   * between the two.
   */
  #drifts: { record: number; line: number }[] = []

  /**
   * Whether the map has reached its size limit. If so, the upload must wait until its pending records are stored before
   * it continues.
   */
  get isFull(): boolean {
    return this.#drifts.length > ENTRIES_MAX
  }

  note(record: number, line: number): void {
    const last = this.#drifts.at(-1)
    if (last === undefined || line - last.line !== record - last.record) this.#drifts.push({ record, line })
  }

  lineOf(record: number): number {
    const drift = this.#drifts.findLast((candidate) => candidate.record <= record)
    return drift === undefined ? record + 1 : drift.line + record - drift.record
  }

  /** Discards the entries for records before `record`, which will not be looked up again. */
  forgetBelow(record: number): void {
    const last = this.#drifts.findLastIndex((candidate) => candidate.record <= record)
    if (last > 0) this.#drifts = this.#drifts.slice(last)
  }
}
