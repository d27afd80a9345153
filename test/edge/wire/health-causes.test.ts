// Tests the grouping of health findings by root cause.

import { expect, test } from 'bun:test'
import { HEALTH_FINDING_CATALOGUE, type HealthFinding } from '../../../src/core/health/index.ts'
import { findingView, healthReport, type HealthReportView } from '../../../src/edge/wire/index.ts'

const SOURCE = { broker: 1, version: '1', now: '2026-01-01T00:00:00Z' }

const brokerFinding = (code: HealthFinding['code'], broker: number): HealthFinding => ({
  code,
  subject: { broker },
  what: `${code} ${broker}`,
})

function topicFinding(code: HealthFinding['code'], topic: string, ...waitingForBrokers: number[]): HealthFinding {
  return { code, subject: { topic }, what: topic, waitingForBrokers }
}

const report = (...findings: HealthFinding[]): HealthReportView => healthReport(findings.map(findingView), SOURCE)

function outline({ causes }: HealthReportView): string[] {
  return causes!.map(
    ({ severity, what, related }) => `${severity} ${what}: ${related.map((one) => one.what).join(', ')}`,
  )
}

test('the health report groups the topics affected by a stopped broker into one cause with their highest severity, and also lists each finding', () => {
  const found = report(
    topicFinding('under-replicated', 'a', 2),
    topicFinding('partitions-offline', 'b', 2),
    brokerFinding('broker-down', 2),
  )
  expect(outline(found)).toEqual(['critical broker-down 2: b, a'])
  expect(found.findings.map(({ code, severity }) => `${code} ${severity}`)).toEqual([
    'broker-down warning',
    'partitions-offline critical',
    'under-replicated warning',
  ])
})

test('the health report lists an under-replicated topic under every stopped broker that has one of its replicas', () => {
  const down = [brokerFinding('broker-down', 2), brokerFinding('broker-down', 3)]
  const found = report(...down, topicFinding('under-replicated', 'a', 2, 3), topicFinding('under-replicated', 'b', 3))
  expect(outline(found)).toEqual(['warning broker-down 2: a', 'warning broker-down 3: a, b'])
})

test('the health report does not blame a stopped broker for a topic if a running replica also lags or no broker can lead the topic', () => {
  const found = report(
    brokerFinding('broker-down', 2),
    topicFinding('under-min-isr', 'a', 2, 3),
    topicFinding('partitions-offline', 'b'),
  )
  expect(outline(found)).toEqual(['warning broker-down 2: ', 'critical a: ', 'critical b: '])
})

test("the health report attributes out-of-sync replicas to their broker's full disk, or to corruption in the same topic", () => {
  const damaged: HealthFinding = { code: 'damaged', subject: { broker: 3, topic: 'b' }, what: 'corrupt' }
  const lagging = [
    topicFinding('under-replicated', 'a', 2),
    topicFinding('under-replicated', 'b', 3),
    topicFinding('under-replicated', 'c', 3),
  ]
  expect(outline(report(brokerFinding('disk-refusing', 2), damaged, ...lagging))).toEqual([
    'critical disk-refusing 2: a',
    'critical corrupt: b',
    'warning c: ',
  ])
})

test('the health report shows one cause for several topics whose replicas are out of sync on the same running broker', () => {
  const found = report(topicFinding('under-replicated', 'a', 2), topicFinding('under-replicated', 'b', 2))
  expect(outline(found)).toEqual(['warning Several topics have out-of-sync replicas: a, b'])
})

test('the health report lists stopped brokers, unreachable brokers and affected topics as effects of a lost quorum', () => {
  const lost: HealthFinding = { code: 'no-controller', subject: {}, what: 'no controller' }
  const found = report(
    lost,
    brokerFinding('broker-down', 2),
    brokerFinding('peer-down', 3),
    topicFinding('under-replicated', 'a', 2),
  )
  expect(outline(found)).toEqual(['critical no controller: broker-down 2, peer-down 3, a'])
})

test('a dead record in a queue makes the overall health status "degraded" but leaves the cluster status "ok"', () => {
  const found = report({ code: 'queue-dead', subject: { topic: 'a', queue: 'q' }, what: 'dead' })
  expect(found).toMatchObject({ status: 'degraded', clusterStatus: 'ok', causes: [{ scope: 'queue' }] })
})

test('the health report omits topics that the caller may not see, but their problems still affect the status', () => {
  const findings = [brokerFinding('broker-down', 2), topicFinding('partitions-offline', 'secret', 2)].map(findingView)
  const found = healthReport(findings, SOURCE, ({ subject }) => subject.topic === undefined)
  expect([found.status, found.clusterStatus]).toEqual(['failing', 'failing'])
  expect(JSON.stringify(found)).not.toContain('secret')
})

test('mixed versions leave the cluster status "ok", so that a rolling upgrade can continue once the replicas are in sync', () => {
  const mixed: HealthFinding = { code: 'mixed-versions', subject: {}, what: 'mixed' }
  expect(report(mixed)).toMatchObject({
    status: 'degraded',
    clusterStatus: 'ok',
    findings: [{ code: 'mixed-versions' }],
  })
  expect(report(mixed, topicFinding('under-replicated', 'a', 2)).clusterStatus).toBe('degraded')
})

const NOTICE_CODES = Object.keys(HEALTH_FINDING_CATALOGUE).filter(
  (code) => HEALTH_FINDING_CATALOGUE[code].severity === 'notice',
)

test.each(NOTICE_CODES)('the notice %s changes no other part of the report, and is hidden like a finding', (code) => {
  const notice = topicFinding(code, 'secret')
  for (const others of [[], [brokerFinding('broker-down', 2)]])
    expect(report(notice, ...others)).toEqual({ ...report(...others), notices: [findingView(notice)] })
  expect(healthReport([findingView(notice)], SOURCE, () => false)).toEqual(report())
})
