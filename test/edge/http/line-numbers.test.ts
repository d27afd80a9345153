import { expect, test } from 'bun:test'
import { fc } from '../../fast-check.ts'
import { RecordLineNumberMap } from '../../../src/edge/http/body/line-numbers.ts'

test('maps each record to its line number despite blank lines, even after the entries for earlier records are discarded', async () => {
  const blanksBefore = fc.array(fc.constantFrom(0, 0, 0, 1, 3), { minLength: 1, maxLength: 200 })
  await fc.assert(
    fc.property(blanksBefore, fc.nat(), (blanks, cut) => {
      const numbers = new RecordLineNumberMap()
      const lines: number[] = []
      let line = 0
      for (const [record, blank] of blanks.entries()) {
        line += blank + 1
        lines.push(line)
        numbers.note(record, line)
      }
      const from = cut % blanks.length
      numbers.forgetBelow(from)
      for (let record = from; record < blanks.length; record++) expect(numbers.lineOf(record)).toBe(lines[record])
    }),
  )
})
