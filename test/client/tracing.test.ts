// Tests which records get a trace, and that a broken tracer fails nothing. test/client/hosts uses the real SDK.

import { afterEach, expect, test } from 'bun:test'
import { addCurrentTrace, runInConsumerSpan, runUntraced } from '../../src/client/tracing.ts'

const REGISTRY = Symbol.for('opentelemetry.js.api.1')
const SPAN = { traceId: 'a'.repeat(32), spanId: 'b'.repeat(16), traceFlags: 1 }
const traceparent = `00-${SPAN.traceId}-${SPAN.spanId}-01`
const manyHeaders = (length: number) => Object.fromEntries(Array.from({ length }, (_, n) => [`h${n}`, '']))
afterEach(() => Reflect.deleteProperty(globalThis, REGISTRY))

function activate(changes: object = {}) {
  const span = { spanContext: () => ({ ...SPAN, ...changes }) }
  Reflect.set(globalThis, REGISTRY, { context: { active: () => ({ getValue: () => span }) } })
}

test.each([
  ['', undefined],
  ['a=b', 'a=b'],
  ['x'.repeat(513), undefined],
])('adds the trace, and its state if that is short (%#)', (state, tracestate) => {
  activate({ traceState: { serialize: () => state } })
  const { value, headers } = addCurrentTrace({ value: 1, headers: Object.freeze(manyHeaders(60)) }, {})
  expect([value, headers]).toEqual([1, { ...manyHeaders(60), traceparent, tracestate }])
})

test.each([{ a: '', TraceParent: 'own' }, manyHeaders(61), { a: '茶'.repeat(2_100) }, new Map()])(
  'leaves headers that have a trace, are full or are invalid (%#)',
  (headers) => {
    activate()
    expect(addCurrentTrace({ headers: headers as never }, {}).headers).toBe(headers)
  },
)

test('adds nothing if tracing is off, or the span is invalid', () => {
  activate()
  expect(addCurrentTrace({ headers: {} }, { tracing: false }).headers).toEqual({})
  activate({ traceId: '0'.repeat(32) })
  expect(addCurrentTrace({ headers: {} }, {}).headers).toEqual({})
})

test('sends records and runs handlers although the API throws', async () => {
  Reflect.set(globalThis, REGISTRY, { context: {} })
  expect(addCurrentTrace({ headers: {} }, {}).headers).toEqual({})
  expect(runUntraced(() => 1)).toBe(1)
  expect(await runInConsumerSpan({ topic: 't', records: [], isBatch: false, attributes: {} }, () => 2)).toBe(2)
})
