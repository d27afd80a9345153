// Tests which line of a command's standard error becomes the reason for a failed attempt.

import { expect, test } from 'bun:test'
import { failureReasonOf } from '../../../src/edge/cli/queues/failure-reason.ts'

test.each([
  ['', ''],
  ['first\r\nsecond \r\n\n', 'second'],
  ['Error: earlier\ngave up\n', 'gave up'],
  [
    '[eval]:1\nthrow new TypeError("refused")\n^\n\nTypeError: refused\n    at [eval]:1:7\n\nNode.js v26.15.1\n',
    'TypeError: refused',
  ],
  ['1 | throw new Error("refused")\nerror: refused\n      at a.ts:1:7\n\nBun v1.4.5 (Linux x64)\n', 'error: refused'],
  ['42\n\nNode.js v26.15.1\n', 'Node.js v26.15.1'],
])('the standard error %j has the reason %j', (stderr, reason) => {
  expect(failureReasonOf(stderr)).toBe(reason)
})
