import { expect, test } from 'bun:test'
import { formatJob } from '../../../src/edge/cli/queues/job-report.ts'

test.each([
  [null, 'state record added value ending attempts'],
  [{ status: 'completed' }, 'state record added attempts value result ending'],
])('a completed job with the result %j keeps the lines of version 0.8.0 in their places', (result, names) => {
  const ending = { cause: 'completed', detail: '' }
  const job = { state: 'finished', partition: 0, offset: 0, appendedAt: 1, attempts: 1, value: 1, ending }
  const search = { job, result, history: [] }
  expect(formatJob(search, search).match(/^\w+/gm)!.join(' ')).toBe(names)
})
