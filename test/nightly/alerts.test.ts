// Tests the alert rules against real faults. Prometheus scrapes three brokers while each test causes a fault and checks
// that the alert's expression returns a value. The tests depend on running in order.
//
// test/edge/metrics uses synthetic series to test how long each alert waits before firing.

import { ALL_GRANTS } from '../../src/core/foundation/access/index.ts'
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { Glob } from 'bun'
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { ALERT_RULES } from '../../scripts/generators/rules.ts'
import { runBackup, startProxy } from '../e2e/backup/support.ts'
import { createScratchFolder, pollUntilTrue } from '../support/broker-process.ts'
import { FailoverCluster } from '../support/cluster.ts'
import { TestCertificateAuthority } from '../e2e/http/certificate-authority.ts'
import { buildBinaryWithVersion, releasedBinary } from '../support/released.ts'
import { LATEST_RELEASE } from '../support/releases.ts'
import { fakeClockEnvironment, AdvanceableProcessClock } from '../support/fake-time.ts'
import { encodeBatch } from '../support/kafka/batches.ts'
import { kafkaPortOf, WireClient } from '../support/kafka/wire-client.ts'
import { SmallVolume } from '../support/small-volume.ts'
import { PrometheusProcess } from '../e2e/cluster/prometheus.ts'

type Alert = keyof typeof ALERT_RULES

/** Detecting a hot partition takes two checks, one minute apart. */
const WAIT_TIMEOUT_MS = 180_000
const TEST_TIMEOUT_MS = 600_000
const IDS = [1, 2, 3]
/**
 * The brokers first run with clocks this far in the past. After a restart with the real clock, all pending work appears
 * to be this old.
 */
const CLOCK_BACKDATE_MS = 11 * 60_000
const DAY_MS = 86_400_000
/** Alerts that a heavily loaded test host can also trigger. */
const LOAD_SENSITIVE_ALERTS: readonly Alert[] = ['sync-slow', 'produce-slow', 'loop-stalls', 'disk-full-soon']

const volume = new SmallVolume(256 << 20)
const scratch = createScratchFolder('alerts')
let cluster = new FailoverCluster()
const seen = new Set<Alert>()
let prometheus: PrometheusProcess

function start(id: number, environment: Readonly<Record<string, string>> = {}): Promise<unknown> {
  const data = id === 3 ? ['--data', join(volume.folder, 'data')] : []
  return cluster.startBroker(id, data, undefined, environment)
}

/** Sends a request to broker 1 and retries on 503 or 504. */
async function call<Answer>(method: string, path: string, body?: unknown): Promise<Answer> {
  for (const untilMs = Date.now() + WAIT_TIMEOUT_MS; ; await Bun.sleep(200)) {
    try {
      return await cluster.broker(1).call<Answer>(method, path, body)
    } catch (error) {
      if (Date.now() > untilMs || !/: 50[34] /.test(String(error))) throw error
    }
  }
}

async function findActiveAlerts(alerts: readonly Alert[]): Promise<Alert[]> {
  const values = await Promise.all(alerts.map((alert) => prometheus.valuesOf(ALERT_RULES[alert].expr)))
  return alerts.filter((_, at) => values[at].length > 0)
}

/** Calls `cause` repeatedly until the expression of each alert has returned a value. */
async function expectAlertsTriggered(
  alerts: readonly Alert[],
  cause: () => Promise<unknown> = () => Bun.sleep(300),
): Promise<void> {
  const left = (): Alert[] => alerts.filter((alert) => !seen.has(alert))
  for (const untilMs = Date.now() + WAIT_TIMEOUT_MS; left().length > 0 && Date.now() < untilMs;) {
    await cause()
    for (const alert of await findActiveAlerts(left())) seen.add(alert)
  }
  expect(left()).toEqual([])
}

async function pauseBroker(id: number, ms: number): Promise<void> {
  process.kill(cluster.broker(id).pid, 'SIGSTOP')
  await Bun.sleep(ms)
  process.kill(cluster.broker(id).pid, 'SIGCONT')
}

async function startScraping(caFile?: string): Promise<void> {
  const urls = IDS.map((id) => cluster.urlOf(id))
  prometheus = await PrometheusProcess.start(cluster.folder, urls, caFile)
  await pollUntilTrue(
    Date.now() + WAIT_TIMEOUT_MS,
    async () => (await prometheus.valuesOf('up == 1')).length === 3,
    200,
  )
}

/** Replaces the cluster with three new brokers and starts a new Prometheus with no history. */
async function replaceCluster(flags: readonly string[], environment = {}, caFile?: string): Promise<void> {
  await prometheus.end()
  await cluster.end()
  cluster = await FailoverCluster.start(3, flags, environment, caFile)
  await startScraping(caFile)
}

beforeAll(async () => {
  await start(1, fakeClockEnvironment(Date.now() - CLOCK_BACKDATE_MS))
  await Promise.all([2, 3].map((id) => start(id, fakeClockEnvironment(Date.now() - CLOCK_BACKDATE_MS))))
  await cluster.settled(3)
  await call('PUT', '/v1/topics/orders', { partitions: 3 })
  await call('POST', '/v1/topics/orders/partitions/0/records', { value: 1 })
  await startScraping()
}, TEST_TIMEOUT_MS)

afterAll(async () => {
  await prometheus?.end()
  await cluster.end()
  volume.end()
  scratch.remove()
})

const ALERTS = Object.keys(ALERT_RULES) as Alert[]

test(
  'only the clock skew alert fires on an idle cluster whose brokers have different clocks',
  async () => {
    await expectAlertsTriggered(['clock-off'])
    expect(await findActiveAlerts(ALERTS.filter((alert) => !LOAD_SENSITIVE_ALERTS.includes(alert)))).toEqual([
      'clock-off',
    ])
  },
  TEST_TIMEOUT_MS,
)

test(
  'no further alert fires while a fair queue delivers from 20,000 waiting jobs',
  async () => {
    const queue = '/v1/topics/exports/queues/run'
    await call('PUT', queue, { fair: true })
    const records = Array.from({ length: 2_000 }, (_, value) => ({ key: `tenant-${value}`, value }))
    for (let i = 0; i < 16; i++) await call('POST', '/v1/topics/exports/records', { records })
    for (let i = 0; i < 12; i++) await call('POST', `${queue}/receive?limit=1000&lease=1h&wait=10s`)
    const isScraped = async (): Promise<boolean> =>
      (await prometheus.valuesOf('sum(naru_queue_records{state!="backlog"}) > 10000')).length > 0
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, isScraped)
    expect(await findActiveAlerts(ALERTS.filter((alert) => !LOAD_SENSITIVE_ALERTS.includes(alert)))).toEqual([
      'clock-off',
    ])
    await call('DELETE', '/v1/topics/exports')
  },
  TEST_TIMEOUT_MS,
)

test(
  'the queue-dead and queue-full alerts fire if a queue has a dead record and reaches its capacity',
  async () => {
    const records = Array.from({ length: 2_000 }, (_, value) => ({ value }))
    for (let i = 0; i < 61; i++) await call('POST', '/v1/topics/jobs/records', { records })
    const queue = '/v1/topics/jobs/queues/mail'
    await call('PUT', queue, { deadLetter: null })
    const {
      records: [{ receipt }],
    } = await call<{ records: { receipt: string }[] }>('POST', `${queue}/receive?wait=10s`)
    await call('POST', `${queue}/nack`, { receipts: [receipt], dead: true })
    for (let i = 0; i < 120; i++) await call('POST', `${queue}/receive?limit=1000&lease=1h&wait=300ms`)
    await expectAlertsTriggered(['queue-dead', 'queue-full'], () =>
      call('POST', `${queue}/receive?limit=1000&lease=1h&wait=300ms`),
    )
    await call('DELETE', queue)
  },
  TEST_TIMEOUT_MS,
)

test(
  'the queue alerts fire if most attempts fail, and if the workers that hold jobs fall silent',
  async () => {
    const queue = '/v1/topics/flaky/queues/run'
    await call('PUT', queue, { attemptsMax: 0, backoffMs: [0] })
    await call('POST', '/v1/topics/flaky/records', { records: Array.from({ length: 50 }, (_, value) => ({ value })) })
    const receive = () => call<{ records: { receipt: string }[] }>('POST', `${queue}/receive?limit=50&lease=1h&wait=5s`)
    await expectAlertsTriggered(['queue-failing'], async () => {
      const receipts = (await receive()).records.map(({ receipt }) => receipt)
      if (receipts.length > 0) await call('POST', `${queue}/nack`, { receipts })
      await Bun.sleep(300)
    })
    await receive()
    await expectAlertsTriggered(['queue-workers-silent'])
    await call('DELETE', '/v1/topics/flaky')
  },
  TEST_TIMEOUT_MS,
)

test(
  'the limit-near alert fires if a topic has 80 of its 100 webhooks',
  async () => {
    await call('PUT', '/v1/topics/hooked', {})
    for (let i = 0; i < 80; i++) await call('PUT', `/v1/topics/hooked/webhooks/w${i}`, {})
    await expectAlertsTriggered(['limit-near'])
    await call('DELETE', '/v1/topics/hooked')
  },
  TEST_TIMEOUT_MS,
)

test(
  'the stall, latency and resource alerts fire if a broker is paused or runs low on memory budget or file descriptors',
  async () => {
    await expectAlertsTriggered(['loop-stalls'], async () => {
      await pauseBroker(2, 180)
      await Bun.sleep(30)
    })
    await expectAlertsTriggered(['produce-slow'], () =>
      Promise.all([pauseBroker(2, 1_200), call('POST', '/v1/topics/orders/partitions/0/records', { value: 1 })]),
    )
    const { port } = cluster.broker(1)
    const sockets: Bun.Socket[] = []
    const connect = async (): Promise<Bun.Socket> => {
      const socket = await Bun.connect({ hostname: '127.0.0.1', port, socket: { data() {} } })
      sockets.push(socket)
      return socket
    }
    const head = `POST /v1/topics/orders/records HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000\r\n\r\n`
    await expectAlertsTriggered(['budget-full'], async () => {
      for (let i = 0; i < 20; i++) (await connect()).write(head + 'x'.repeat(990_000))
      await Bun.sleep(500)
    })
    for (const socket of sockets) socket.terminate()
    const { pid } = cluster.broker(2)
    const open = [...new Glob('*').scanSync({ cwd: `/proc/${pid}/fd`, onlyFiles: false })].length
    await Bun.$`prlimit --pid ${pid} --nofile=${Math.ceil(open * 1.15)}:`
    await expectAlertsTriggered(['descriptors-low'])
    await Bun.$`prlimit --pid ${pid} --nofile=4096:`
  },
  TEST_TIMEOUT_MS,
)

test(
  'the partition-hot alert fires if one partition receives all writes',
  async () => {
    const records = Array.from({ length: 100 }, (_, value) => ({ value }))
    await call('PUT', '/v1/topics/skewed', { partitions: 3 })
    await expectAlertsTriggered(['partition-hot'], async () => {
      await call('POST', '/v1/topics/skewed/partitions/0/records', { records })
      await Bun.sleep(500)
    })
  },
  TEST_TIMEOUT_MS,
)

test(
  'the overdue-work, jit-off and corruption alerts fire after a broker restarts with its clock set forward and a corrupt record',
  async () => {
    await call('PUT', '/v1/groups/billing/offsets', { offsets: [{ topic: 'orders', partition: 0, nextOffset: 0 }] })
    const { transaction } = await call<{ transaction: string }>('POST', '/v1/transactions', { timeoutMs: 15 * 60_000 })
    await call('POST', `/v1/topics/orders/records?transaction=${transaction}`, { value: 1 })
    await call('POST', '/v1/topics/orders/records?delay=2m', { value: 1 })
    await call('PUT', '/v1/topics/lone', { partitions: 3, replicationFactor: 1 })
    for (const partition of [0, 1, 2])
      await call('POST', `/v1/topics/lone/partitions/${partition}/records`, { value: 'rotting' })
    await Promise.all(IDS.map((id) => cluster.stop(id)))
    for (const path of new Glob('[12]/**/*.log').scanSync({ cwd: cluster.folder, absolute: true })) {
      const bytes = readFileSync(path)
      const at = bytes.indexOf('rotting')
      if (at >= 0) writeFileSync(path, bytes.fill(0, at, at + 1))
    }
    await Promise.all(IDS.map((id) => start(id, id === 3 ? { BUN_JSC_useJIT: '0' } : {})))
    await expectAlertsTriggered(
      ['group-stuck', 'transaction-hangs', 'schedule-late', 'jit-off', 'damaged'],
      async () => {
        for (const partition of [0, 1, 2])
          await fetch(`${cluster.urlOf(1)}/v1/topics/lone/partitions/${partition}/records`, { proxy: '' })
        await Bun.sleep(300)
      },
    )
  },
  TEST_TIMEOUT_MS,
)

test(
  'the disk-low, disk-full-soon, move-blocked, disk-refusing and inodes-low alerts fire as a disk fills',
  async () => {
    await call('PUT', '/v1/topics/moved', { replicationFactor: 1 })
    await call('PUT', '/v1/topics/moved/partitions/0/replicas', { replicas: [1] })
    await Bun.sleep(3_000)
    await call('POST', '/v1/topics/moved/records', { value: 1 })
    volume.fill(20 << 20)
    await call('PUT', '/v1/topics/moved/partitions/0/replicas', { replicas: [3] })
    await expectAlertsTriggered(['disk-low', 'disk-full-soon', 'move-blocked'])
    volume.free()
    volume.fill(4 << 20)
    await expectAlertsTriggered(['disk-refusing'])
    volume.free()
    volume.leaveInodes(60)
    await expectAlertsTriggered(['inodes-low'])
    volume.leaveInodes(100_000)
  },
  TEST_TIMEOUT_MS,
)

test(
  'availability and election alerts trigger if brokers are killed and an out-of-sync replica becomes leader',
  async () => {
    await call('PUT', '/v1/topics/strict', { config: { minInSyncReplicas: 3 } })
    await call('PUT', '/v1/topics/pair', { replicationFactor: 2, config: { minInSyncReplicas: 1 } })
    await call('PUT', '/v1/topics/pair/partitions/0/replicas', { replicas: [2, 3] })
    const inSync = (brokers: string): Promise<void> =>
      pollUntilTrue(
        Date.now() + WAIT_TIMEOUT_MS,
        async () =>
          (await call<{ isr: number[] }>('GET', '/v1/topics/pair/partitions/0')).isr
            .toSorted((a, b) => a - b)
            .join() === brokers,
        200,
      )
    await inSync('2,3')
    await cluster.kill(3)
    await expectAlertsTriggered(['broker-down', 'peer-down', 'under-replicated', 'under-min-isr', 'partitions-offline'])
    await expectAlertsTriggered(['produce-errors'], async () => {
      await cluster
        .broker(1)
        .call('POST', '/v1/topics/strict/records?timeout=200ms', { value: 1 })
        .catch(() => {})
      await Bun.sleep(50)
    })
    await inSync('2')
    await call('POST', '/v1/topics/pair/records', { value: 1 })
    await cluster.kill(2)
    await expectAlertsTriggered(['no-controller'])
    await start(3)
    // Like an operator, wait until broker 3 is live again and the partition is reported as leaderless.
    const isDue = async (): Promise<boolean> => {
      const { partitions } = await call<{ partitions: { leader: number | null }[] }>('GET', '/v1/topics/pair')
      const { brokers } = await cluster.status(3)
      const states = IDS.map((id) => brokers.find((broker) => broker.id === id)?.state).join()
      const scraped = await prometheus.valuesOf('up == 1')
      return partitions[0].leader === null && states === 'live,fenced,live' && scraped.length === 2
    }
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, isDue, 200)
    await call('POST', '/v1/topics/pair/partitions/0/recover', { broker: 3, acceptDataLoss: true })
    await expectAlertsTriggered(['unclean-election', 'partition-recovered'])
    await start(2)
    await expectAlertsTriggered(['controller-changes'], async () => {
      const id = await cluster.controller()
      await cluster.stop(id)
      await start(id)
      await Bun.sleep(1_000)
    })
  },
  TEST_TIMEOUT_MS,
)

test(
  'the sync-slow alert fires if fdatasync is delayed',
  async () => {
    await replaceCluster([])
    const delay = ['-e', 'trace=fdatasync', '-e', 'inject=fdatasync:delay_exit=300ms']
    const strace = Bun.spawn(['strace', '-f', '-qq', '-o', '/dev/null', ...delay, '-p', String(cluster.broker(2).pid)])
    try {
      await expectAlertsTriggered(['sync-slow'], () => call('POST', '/v1/topics/orders/records', { value: 1 }))
    } finally {
      strace.kill()
      await strace.exited
    }
  },
  TEST_TIMEOUT_MS,
)

test(
  'the mixed-versions alert fires after a partial upgrade',
  async () => {
    const newer = await buildBinaryWithVersion('99.0.0', join(scratch.folder, 'newer'))
    expect(await findActiveAlerts(['mixed-versions'])).toEqual([])
    await cluster.stop(3)
    await cluster.startBroker(3, [], newer)
    await expectAlertsTriggered(['mixed-versions'])
  },
  TEST_TIMEOUT_MS,
)

test(
  'the two-controllers alert fires if brokers run on copies of one data directory',
  async () => {
    await prometheus.end()
    await cluster.end()
    cluster = await FailoverCluster.start(1)
    await cluster.stop(1)
    for (const id of [2, 3]) await Bun.$`cp -a 1 ${id}`.cwd(cluster.folder)
    for (const id of IDS) await cluster.startBroker(id, ['--node-id', '1', '--join', ''])
    await startScraping()
    await expectAlertsTriggered(['two-controllers'])
  },
  TEST_TIMEOUT_MS,
)

test(
  'the archive-stuck alert fires if the archive stays unwritable for several minutes',
  async () => {
    const clock = new AdvanceableProcessClock(join(scratch.folder, 'clock'))
    const noFolder = join(scratch.folder, 'no-folder')
    writeFileSync(noFolder, '')
    await replaceCluster(['--archive', `file://${noFolder}/archive`], clock.environment)
    await call('PUT', '/v1/topics/kept', { partitions: 3, config: { archive: 'copy', segmentBytes: 64 * 1024 } })
    const records = Array.from({ length: 300 }, (_, i) => ({ key: `${i}`, value: crypto.randomUUID().repeat(30) }))
    const isWaiting = async (): Promise<boolean> => {
      await call('POST', '/v1/topics/kept/records', { records })
      return (await prometheus.valuesOf('naru_archive_pending_bytes > 0')).length > 0
    }
    await pollUntilTrue(Date.now() + WAIT_TIMEOUT_MS, isWaiting, 1_000)
    expect(await findActiveAlerts(['archive-stuck'])).toEqual([])
    // A clock jump can cause a leader change, which resets the timer, so keep advancing the clock.
    await expectAlertsTriggered(['archive-stuck'], async () => {
      clock.leap(11 * 60)
      await Bun.sleep(4_000)
    })
  },
  TEST_TIMEOUT_MS,
)

test(
  'the certificate-expires alert fires shortly before a certificate expires, and the certificate-expired alert fires afterwards',
  async () => {
    const authority = await TestCertificateAuthority.make(scratch.folder, 'authority')
    const sign = async (leftMs: number): Promise<string[]> => {
      const { cert, key } = await authority.sign(
        'broker',
        'broker',
        20,
        fakeClockEnvironment(Date.now() + leftMs - 20 * DAY_MS),
      )
      appendFileSync(cert, readFileSync(authority.path))
      return ['--tls-cert', cert, '--tls-key', key]
    }
    const renew = async (leftMs: number): Promise<void> => {
      await sign(leftMs)
      for (const id of IDS) process.kill(cluster.broker(id).pid, 'SIGHUP')
      await Bun.sleep(5_000)
    }
    await replaceCluster(await sign(19 * DAY_MS), {}, authority.path)
    expect(await findActiveAlerts(['certificate-expires', 'certificate-expired'])).toEqual([])
    await expectAlertsTriggered(['certificate-expires'], () => renew(10 * DAY_MS))
    expect(await findActiveAlerts(['certificate-expired'])).toEqual([])
    // Prometheus validates the certificate only when it connects, so it keeps scraping over the open connection.
    await expectAlertsTriggered(['certificate-expired'], () => renew(4_000))
  },
  TEST_TIMEOUT_MS,
)

test(
  'the replica-stalled alert fires if the disk of a follower hangs and the follower stays in sync',
  async () => {
    await replaceCluster([])
    // An impaired follower stays in sync only if the minimum needs it.
    const config = { replicaLagMsMax: 3_600_000, minInSyncReplicas: 3 }
    await call('PUT', '/v1/topics/patient', { partitions: 3, config })
    const produce = (partition: number): Promise<unknown> =>
      call('POST', `/v1/topics/patient/partitions/${partition}/records`, { value: 1 })
    await Promise.all([0, 1, 2].map(produce))
    const controller = await cluster.controller()
    const { pid } = cluster.broker(controller === 2 ? 3 : 2)
    const delay = ['-e', 'trace=fdatasync', '-e', 'inject=fdatasync:delay_exit=100s']
    const strace = Bun.spawn(['strace', '-f', '-qq', '-o', '/dev/null', ...delay, '-p', String(pid)])
    try {
      await expectAlertsTriggered(['replica-stalled'], async () => {
        for (const partition of [0, 1, 2]) produce(partition).catch(() => {})
        await Bun.sleep(2_000)
      })
    } finally {
      strace.kill('SIGKILL')
      await strace.exited
    }
  },
  TEST_TIMEOUT_MS,
)

test(
  'the broker-impaired alert fires when a broker is paused repeatedly',
  async () => {
    await replaceCluster([])
    await expectAlertsTriggered(['broker-impaired'], () => pauseBroker(3, 4_500).then(() => Bun.sleep(2_000)))
  },
  TEST_TIMEOUT_MS,
)

test(
  'the upgrade-unfinished alert fires while a new broker runs at the feature level of the latest release',
  async () => {
    await prometheus.end()
    await cluster.end()
    cluster = new FailoverCluster()
    await cluster.startBroker(1, [], await releasedBinary(LATEST_RELEASE.commit))
    for (const id of [2, 3]) await cluster.startBroker(id)
    await startScraping()
    await expectAlertsTriggered(['upgrade-unfinished'])
  },
  TEST_TIMEOUT_MS,
)

test(
  'the Kafka alerts fire if both APIs write keys to a topic, and if a broker has no listener',
  async () => {
    await replaceCluster(['--kafka-port', '0'])
    await call('PUT', '/v1/topics/keyed', { partitions: 3 })
    using client = WireClient.connect(kafkaPortOf(cluster.broker(1)))
    const write = (partition: number) => client.produce('keyed', encodeBatch([{ key: 'k' }]), partition)
    await pollUntilTrue(Date.now() + 30_000, async () =>
      (await Promise.all([0, 1, 2].map(write))).some(({ errorCode }) => errorCode === 0),
    )
    await cluster.broker(1).produce('keyed', [{ key: 'k', value: 1 }])
    await client.send('AlterConfigs', {
      resources: [
        { resourceType: 2, resourceName: 'keyed', configs: [{ name: 'max.message.bytes', value: '20971520' }] },
      ],
    })
    await call('PUT', '/v1/topics/ranked', { config: { priorities: 3 } })
    await cluster.stop(3)
    await cluster.startBroker(3, ['--kafka-port', 'off'])
    await expectAlertsTriggered(['kafka-key-order', 'kafka-listener-missing', 'kafka-record-size'])
    await call('POST', '/v1/topics/ranked/partitions/1/records', { records: [{ value: 1 }] })
    await expectAlertsTriggered(['priority-misplaced'])
  },
  TEST_TIMEOUT_MS,
)

test(
  'the stoppage alerts fire after a harmful Kafka change, refused writes, and overdue or deleted work',
  async () => {
    await replaceCluster(['--kafka-port', '0'])
    await call('PUT', '/v1/topics/held', { config: { keep: 'both', retentionMs: 1_000, overdueBytesMax: 65_536 } })
    for (const topic of ['held', 'changed']) {
      await call('PUT', `/v1/topics/${topic}/queues/q`)
      await cluster.broker(1).produce(topic, [{ value: 'x'.repeat(100_000) }])
    }
    using client = WireClient.connect(kafkaPortOf(cluster.broker(1)))
    const configs = [{ name: 'cleanup.policy', value: 'compact' }]
    await client.send('IncrementalAlterConfigs', { resources: [{ resourceType: 2, resourceName: 'changed', configs }] })
    await call('PUT', '/v1/topics/deleted/queues/q')
    await cluster.broker(1).produce('deleted', [{ value: 1 }])
    await call('DELETE', '/v1/topics/deleted')
    await expectAlertsTriggered(['harmful-change', 'writes-refused', 'work-overdue', 'work-deleted'], () =>
      cluster.broker(1).tryProduce('changed', 'no key'),
    )
  },
  TEST_TIMEOUT_MS,
)

test(
  'the restore-unfinished alert fires after a restore is interrupted',
  async () => {
    await replaceCluster([])
    await cluster.broker(1).produce('orders', [{ value: 1 }])
    const backup = `${scratch.folder}/backup`
    expect((await cluster.broker(1).cli('backup', 'create', backup)).code).toBe(0)
    await replaceCluster([])
    using proxy = startProxy(cluster.broker(1), async (_, { pathname }) =>
      pathname === '/v1/backup/batches' ? new Response('gone', { status: 500 }) : null,
    )
    expect((await runBackup('restore', backup, '--server', proxy.url.href)).code).toBe(1)
    await expectAlertsTriggered(['restore-unfinished'])
  },
  TEST_TIMEOUT_MS,
)

test(
  'the queue and webhook alerts fire if a worker, an endpoint, a results topic, a job or a signature is missing',
  async () => {
    await replaceCluster(['--push-allow', '127.0.0.1'])
    using endpoint = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: () => new Response(null, { status: 503 }) })
    const records = Array.from({ length: 20 }, (_, value) => ({ value }))
    const queues = { idle: {}, pushed: { push: { url: endpoint.url.href } }, blocked: { results: 'out' }, trimmed: {} }
    for (const [topic, settings] of Object.entries(queues)) {
      await call('PUT', `/v1/topics/${topic}`, { partitions: 1 })
      await call('PUT', `/v1/topics/${topic}/queues/q`, settings)
      await call('POST', `/v1/topics/${topic}/records`, { records })
    }
    await call('DELETE', '/v1/topics/out')
    // Prometheus must scrape the counter before it rises.
    await pollUntilTrue(
      Date.now() + WAIT_TIMEOUT_MS,
      async () => (await prometheus.valuesOf('naru_queue_lost_total{topic="trimmed"}')).length > 0,
    )
    const trim = await cluster.broker(1).cli('topic', 'trim', 'trimmed', '--partition', '0', '--before', '3', '--yes')
    expect(trim).toMatchObject({ code: 0 })
    const verify = { scheme: 'stripe', secret: crypto.randomUUID() }
    const { url } = await call<{ url: string }>('PUT', '/v1/topics/idle/webhooks/signed', { verify })
    await expectAlertsTriggered(
      ['queue-unattended', 'push-endpoint-down', 'queue-results-blocked', 'queue-records-lost', 'webhook-rejecting'],
      async () => {
        await fetch(cluster.urlOf(1) + url, { method: 'POST', body: '{}', proxy: '' })
        await Bun.sleep(1_000)
      },
    )
  },
  TEST_TIMEOUT_MS,
)

test(
  'alerts fire for a restored cluster whose backups fail, and for a key that expires soon',
  async () => {
    await replaceCluster([])
    const backup = `${scratch.folder}/old-backup`
    const lost = await FailoverCluster.start(1, [], fakeClockEnvironment(Date.now() - 2 * DAY_MS))
    try {
      await lost.broker(1).produce('orders', [{ value: 1 }])
      await runBackup('create', backup, '--server', lost.urlOf(1))
    } finally {
      await lost.end()
    }
    expect(await runBackup('restore', backup, '--server', cluster.urlOf(2))).toMatchObject({ code: 0 })
    expect((await runBackup('create', backup, '--server', cluster.urlOf(3))).stderr).toContain('another cluster')
    await cluster.broker(1).cli('key', 'create', 'shop', '--role', 'producer', '--topics', 'orders', '--expires', '1d')
    await expectAlertsTriggered(['backup-old', 'key-expires'])
  },
  TEST_TIMEOUT_MS,
)

test(
  'the placement alerts fire if two voters share a host or a rack, or a voter is removed',
  async () => {
    await replaceCluster([])
    const restart = async (id: number, ...flags: string[]): Promise<void> => {
      await cluster.stop(id)
      await cluster.startBroker(id, flags)
    }
    await restart(3, '--advertise', `http://localhost:${cluster.broker(3).port}`)
    await expectAlertsTriggered(['host-loss-stops-writes'])
    for (const id of [2, 3]) await restart(id, '--rack', 'shared')
    await expectAlertsTriggered(['rack-loss-stops-writes'])
    await cluster.stop(3)
    await expectAlertsTriggered(['voter-count-mismatch'], () => cluster.broker(1).cli('cluster', 'remove-voter', '3'))
  },
  TEST_TIMEOUT_MS,
)

test(
  'an alert fires if two API keys use one transactional id',
  async () => {
    await replaceCluster(['--kafka-port', '0'])
    const keys = await Promise.all(
      ['old', 'new'].map((name) => call<{ key: string }>('POST', '/v1/keys', { name, grants: ALL_GRANTS })),
    )
    await fetch(`${cluster.urlOf(1)}/v1/access`, {
      method: 'PUT',
      headers: { authorization: `Bearer ${keys[0].key}`, 'content-type': 'application/json' },
      body: JSON.stringify({ mode: 'required', anonymous: { grants: [{ actions: ['monitor'], cluster: true }] } }),
    })
    const named = { transactionalId: 'app', transactionTimeoutMs: 1_000 }
    await expectAlertsTriggered(['kafka-id-shared'], async () => {
      for (const id of IDS)
        for (const { key } of keys) {
          using client = WireClient.connect(kafkaPortOf(cluster.broker(id)))
          await client.authenticate(key)
          await client.send('AddOffsetsToTxn', {
            ...named,
            ...(await client.send('InitProducerId', named)),
            groupId: 'g',
          })
        }
      await Bun.sleep(300)
    })
  },
  TEST_TIMEOUT_MS,
)

test(
  'the memory-low alert fires as indexed keys fill a stated limit',
  async () => {
    await replaceCluster(['--memory-bytes', `${256 << 20}`])
    await call('PUT', '/v1/topics/keys', { partitions: 3, config: { keyIndex: 'on' } })
    const createRecords = () => Array.from({ length: 20_000 }, () => ({ key: crypto.randomUUID(), value: 1 }))
    await expectAlertsTriggered(['memory-low'], () => call('POST', '/v1/topics/keys/records', createRecords()))
  },
  TEST_TIMEOUT_MS,
)

test('every alert rule fired at least once during the tests in this file', () => {
  // That alert needs seven days, so test/edge/operations/erasure.test.ts raises it in virtual time.
  expect(ALERTS.filter((alert) => !seen.has(alert))).toEqual(['erasure-overdue'])
})
