// Tests that a receipt is written and parsed in the same way whichever receipts precede it.

import { expect, test } from 'bun:test'
import { fc } from '../../fast-check.ts'
import { toQueueOutputBatches } from '../../../src/edge/wire/queues/queue-record-writer.ts'
import { parseReceipts } from '../../../src/edge/wire/queues/receipt.ts'
import { Problem } from '../../../src/edge/wire/index.ts'

const PROOFS = { 'lease abc': 'aaaaaaaa', 'lease bc': '' }
const holder = {
  principal: 'worker',
  proofOf: (subject) => PROOFS[subject],
  verifyProof: (subject, proof) => PROOFS[subject] === proof,
}

test('parses a receipt after a valid one as it parses that receipt alone', () => {
  const offsets = ['0', '7', '10', '9'.repeat(15), '1'.repeat(16), '', '00', '07', '-1', '1e3', '1.2', '1/', '1:', ' 1']
  const leases = ['abc.aaaaaaaa', 'abc.bbbbbbbb', 'abc', 'bc', 'bc.aaaaaaaa', 'bc\n', '']
  const texts = ['1', '11', '01', ''].flatMap((partition) =>
    offsets.flatMap((offset) => leases.map((lease) => `${partition}.${offset}.${lease}`)),
  )
  for (const first of ['1.5.abc.aaaaaaaa', '1.5.bc', '11.50.bc']) {
    for (const text of [...texts, '1.bc', '']) {
      const alone = parseReceipts([text], holder)
      const both = parseReceipts([first, text], holder)
      if (alone instanceof Problem) expect(both.code, text).toBe(alone.code)
      else expect(both, text).toEqual([...parseReceipts([first], holder), ...alone])
    }
  }
})

test('writes the receipt and the attempt of each record of a lease', async () => {
  const offset = fc.oneof(fc.nat(120), fc.maxSafeNat())
  const deliveries = fc.array(fc.tuple(offset, fc.constantFrom(1, 2, 10)))
  await fc.assert(
    fc.property(deliveries, fc.nat(200), fc.boolean(), (entries, partition, isDone) => {
      const attempts = new Map(entries)
      const part = { partition, batches: [], lease: 'abc', leasedUntil: 5, attempts }
      const { extraFieldsAt } = toQueueOutputBatches(part, isDone, holder)
      for (const [offset, attempt] of attempts) {
        const fields = JSON.parse(`{${new TextDecoder().decode(extraFieldsAt(offset)).slice(1)}}`)
        const receipt = `${partition}.${offset}.abc.aaaaaaaa`
        expect(fields).toEqual(isDone ? { attempt } : { receipt, attempt, leasedUntil: 5 })
      }
    }),
  )
})
