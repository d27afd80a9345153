import { expect, test } from 'bun:test'
import { formatJob } from '../../../src/edge/cli/queues/job-report.ts'

test.each(['completed', 'discarded', 'dead-lettered'])(
  'a %s job keeps the lines of version 0.8.0 in their places',
  (cause) => {
    const job = {
      state: 'finished',
      partition: 0,
      offset: 0,
      appendedAt: 1,
      attempts: 1,
      value: 1,
      ending: { cause, detail: '' },
    }
    const namesWith = (result) => {
      const search = { job, result, history: [] }
      return formatJob(search, search).match(/^\w+/gm)!.join(' ')
    }
    expect(namesWith(null)).toBe('state record added value ending attempts')
    expect(namesWith({ status: 'completed' })).toBe('state record added attempts value result ending')
  },
)
