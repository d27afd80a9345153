// Starts three brokers from the rendered Helm chart. test/nightly/rollout.test.ts restarts and replaces them under load.

import { YAML } from 'bun'
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { version } from '../../../package.json'
import { pollUntilTrue } from '../../support/broker-process.ts'
import { CHART, ChartPods, renderChart } from '../../support/chart-pods.ts'
import { testRequiring } from '../../support/requirements.ts'

test('the Helm chart has the same version as the package', async () => {
  expect(YAML.parse(await Bun.file(join(CHART, 'Chart.yaml')).text())).toMatchObject({ version, appVersion: version })
})

testRequiring('helm')('the chart passes the stop notice to the broker, and allows time for it', async () => {
  expect(await renderChart()).toMatch(/NARU_STOP_NOTICE_MS\s+value: "5000"/)
  expect(await renderChart('stopNoticeMs=0')).toMatch(/NARU_STOP_NOTICE_MS\s+value: "0"/)
  for (const value of ['extraArgs[0]=--trusted-proxies=10.0.0.1', 'extraEnv[0].name=NARU_TRUSTED_PROXIES'])
    expect(await renderChart(value)).toMatch(/NARU_STOP_NOTICE_MS\s+value: "9000"/)
  expect(await renderChart('stopNoticeMs=200000').catch(({ stderr }) => String(stderr))).toContain('must exceed')
  expect(await renderChart('stopNoticeMs=200000', 'terminationGracePeriodSeconds=300')).toContain('Seconds: 300')
  expect(await renderChart()).not.toContain('--drain-ms')
  expect(await renderChart('drainMs=65000')).toContain('--drain-ms=65000')
  expect(await renderChart('drainMs=170000').catch(({ stderr }) => String(stderr))).toContain('must exceed')
})

testRequiring('helm')('the chart takes an address, a Service type, annotations, labels and volumes', async () => {
  const values = [
    'listenAddress=::',
    'service.type=LoadBalancer',
    'service.annotations.a=b',
    'podLabels.team=shop',
    'podLabels.app\\.kubernetes\\.io/name=other',
    'extraVolumes[0].name=more',
    'extraVolumeMounts[0].name=more',
  ]
  const manifests = YAML.parse(await renderChart(...values))
  const services = manifests.filter(({ kind }) => kind === 'Service')
  expect(services.map(({ metadata, spec }) => [metadata.annotations, spec.type])).toEqual([
    [{ a: 'b' }, 'LoadBalancer'],
    [undefined, undefined],
  ])
  const { selector, template } = manifests.find(({ kind }) => kind === 'StatefulSet').spec
  expect(template.metadata.labels).toMatchObject({ ...selector.matchLabels, team: 'shop' })
  const [{ args, volumeMounts }] = template.spec.containers
  expect(args).toContain('--host=::')
  expect([volumeMounts.at(-1), template.spec.volumes.at(-1)]).toEqual([{ name: 'more' }, { name: 'more' }])
})

test.each(['', '.dockerignore'])(
  'Dockerfile.hosted%s differs from the main file only by the volume',
  async (suffix) => {
    const read = async (name: string) =>
      (await Bun.file(join(CHART, '../../docker', name + suffix)).text()).replaceAll(/^#.*\n/gm, '')
    expect(await read('Dockerfile.hosted')).toBe((await read('Dockerfile')).replace(/^VOLUME .*\n/m, ''))
  },
)

testRequiring(
  'helm',
  'bubblewrap',
  'openssl',
  'dpkg',
)(
  'the pods of the chart form a cluster over TLS, and a restarted pod is ready only after it has caught up',
  async () => {
    const pods = await ChartPods.install()
    try {
      await pods.startAll()
      for (const probe of ['startupProbe', 'livenessProbe'] as const) expect(await pods.probe(0, probe)).toBe(true)
      await pods.exec(0, 'cluster', 'health', '--cluster-only', '--wait', '2m')
      expect((await pods.request(0, 'PUT', '/v1/topics/orders', { partitions: 3 })).status).toBe(201)

      expect(await pods.pod(2).stop()).toBe(0)
      const records = Array.from({ length: 3000 }, (_, n) => ({ key: `${n}`, value: 'x'.repeat(1000) }))
      await pollUntilTrue(
        Date.now() + 60_000,
        async () => (await pods.request(0, 'POST', '/v1/topics/orders/records', { records })).ok,
      )
      await pods.start(2)
      await pods.waitFor(2, 'readinessProbe')
      const topic = (await (await pods.request(2, 'GET', '/v1/topics/orders')).json()) as {
        partitions: { isr: number[] }[]
      }
      expect(topic.partitions.map(({ isr }) => isr.includes(3))).toEqual([true, true, true])
      await pods.exec(2, 'ready', '--in-sync', '--wait', '1m')
    } finally {
      await pods.uninstall()
    }
  },
  480_000,
)
