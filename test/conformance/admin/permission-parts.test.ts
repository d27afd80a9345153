// A permission that depends on the contents of a request is checked after the handler has parsed them. This test fails
// if the catalogue declares such a permission and no request is refused for it.

import { expect, test } from 'bun:test'
import { GROUP_ACTIONS, TOPIC_ACTIONS } from '../../../src/core/foundation/access/index.ts'
import { OPERATIONS as RULES } from '../../../src/edge/operations/index.ts'
import { AuthenticatedTarget } from '../keyed-target.ts'
import { generateRequests, OPERATIONS } from './request-variants.ts'

const PARTS = Object.entries(RULES).flatMap(([name, { parts = {} }]) => Object.keys(parts).map((part) => [name, part]))

test.each(PARTS)('%s refuses a caller that lacks the permission for its part "%s"', async (name, part) => {
  const broker = await AuthenticatedTarget.start()
  const { parts } = RULES[name]
  const declared = parts[part]
  try {
    const key = await broker.keyFor([
      { topics: ['*'], actions: TOPIC_ACTIONS },
      { groups: ['*'], actions: GROUP_ACTIONS },
      { cluster: true, actions: ['monitor', 'operate'] },
    ])
    await broker.as(key, 'PUT', '/v1/topics/own', { partitions: 1 })
    const begun = await broker.as(key, 'POST', '/v1/transactions', {})
    const listed = await broker.as(key, 'GET', '/v1/transactions')
    const transaction = [begun.json.transaction, listed.json.transactions[0].transaction]
    const fetched = await broker.as(key, 'GET', '/v1/topics/own/records')
    const known = { topic: ['own'], topics: ['own'], cursor: [fetched.json.cursor], transaction }
    const operation = OPERATIONS.find(({ operationId }) => operationId === name)
    // This is the only permission that the key lacks.
    parts[part] = ['access', 'cluster']
    let refusal
    for (const { url, body } of generateRequests(operation, known)) {
      const response = await broker.as(key, operation.method, url, body)
      if (response.status !== 403) continue
      refusal = response.json
      break
    }
    expect(refusal).toMatchObject({ code: 'not-allowed', action: 'access' })
  } finally {
    parts[part] = declared
    await broker.target.stop()
  }
})
