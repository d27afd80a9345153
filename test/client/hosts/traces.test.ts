// Checks the traces of jobs with OpenTelemetry's SDK and its instrumentation of fetch.

import { expect } from 'bun:test'
import { waitUntil } from '../../support/broker-process.ts'
import { testRequiring } from '../../support/requirements.ts'
import { FaultyProxy } from '../faulty-proxy.ts'
import { HostStage } from './host-stage.ts'

testRequiring('node', 'npm')(
  'each job runs in the trace of its sender, and traces do not defeat deduplication',
  async () => {
    await using stage = await HostStage.start('opentelemetry')
    const { broker } = stage.fixture
    const proxy = stage.adopt(new FaultyProxy(() => broker.url), (one) => one.end())
    proxy.fault = (_, nth) => (nth % 2 === 0 ? { kind: 'lose-answer' } : null)
    await broker.setUp('PUT', '/v1/topics/once', {})
    stage.write({ 'traces.js': await Bun.file(`${import.meta.dir}/traces.js`).text() })
    const { ran, failedCount, batch } = JSON.parse(
      (await stage.project.run('node', 'traces.js', broker.url, proxy.url)).stdout,
    )

    expect(ran.filter(([sender, handler]: string[]) => sender === handler)).toHaveLength(6 * 200)
    expect(new Set(ran.map(([, handler]: string[]) => handler)).size).toBe(6 * 220)
    expect([failedCount, batch]).toEqual([1, { links: 1, parent: null }])
    await waitUntil(async () => (await broker.call('GET', '/v1/topics/once/scheduled?count=true')).count === 0)
    expect(await broker.readValues('once')).toEqual(['transaction', 'send', 'stateless', 'delayed'])
    const parents = (await broker.readAll('headers')).map(({ headers }) => headers?.['traceparent'])
    expect(parents).toEqual(['own', undefined, undefined, undefined, expect.stringMatching(/^00-/)])
  },
)
