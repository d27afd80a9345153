import { expect, test } from 'bun:test'
import openapi from '../../../openapi/openapi.json'
import { ACTIONS } from '../../../src/edge/frontends/sqs/sqs-api.ts'
import { repetitions } from '../../support/repetitions.ts'
import { MOVED_REQUESTS, runEveryOperation, SQS_REQUESTS, UNMOVED_OPERATIONS } from './every-operation.ts'

test('every operation of the API meets a move, or has a reason not to', () => {
  const all = Object.values(openapi.paths).flatMap((methods) =>
    Object.values(methods).map(({ operationId }) => operationId),
  )
  const unmoved = Object.values(UNMOVED_OPERATIONS).flatMap((ids) => ids.split(' '))
  expect(new Set([...MOVED_REQUESTS.map(([id]) => id), ...unmoved])).toEqual(new Set(all))
})

test('every SQS action meets a move, except those that are always rejected', () => {
  const unmoved = new Set(ACTIONS.keys()).difference(new Set(SQS_REQUESTS.map(([action]) => action)))
  expect([...unmoved]).toEqual(['AddPermission', 'RemovePermission'])
})

test.each(
  repetitions(
    Array.from({ length: 12 }, (_, n) => n + 1),
    1,
  ),
)('a planned move fails no operation (seed %d)', async (seed) => {
  expect(await runEveryOperation(seed)).toEqual([])
})
