// Validates the files in scripts/deploy and the workflows with the tools of the systems that read them.

import { $ } from 'bun'
import { afterAll, expect, test } from 'bun:test'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { binaryPath, createScratchFolder } from '../support/broker-process.ts'
import { CHART, renderChart } from '../support/chart-pods.ts'

const ROOT = join(import.meta.dir, '../..')
const scratch = createScratchFolder('deployment-files')
afterAll(scratch.remove)

const readUnit = (name: string): string => readFileSync(join(ROOT, 'scripts/deploy/systemd', name), 'utf8')

test.each([
  ['naru.service', 'naru.service'],
  ['naru@.service', 'naru@1.service'],
])('systemd accepts the unit %s and gives it a security exposure score of 1.5 or less', async (file, unit) => {
  // `verify` requires that the executable exists.
  writeFileSync(join(scratch.folder, file), readUnit(file).replace('/usr/bin/naru', binaryPath()))
  const path = join(scratch.folder, unit)
  expect(await $`systemd-analyze verify ${path} 2>&1`.text()).toBe('')
  expect(await $`systemd-analyze security --offline=true --threshold=15 ${path}`.text()).toContain('Overall exposure')
})

test('the template unit has the same restart policy, limits and sandbox as the plain unit', () => {
  const [plain, template] = ['naru.service', 'naru@.service'].map(
    (name) => readUnit(name).split('StateDirectoryMode=')[1],
  )
  expect(template).toBe(plain)
  expect(plain).toContain('ProtectSystem=strict')
})

const ALL_OPTIONS = [
  'kafka.enabled=true',
  'tls.secretName=naru-tls,replicas=5,antiAffinity=preferred,storage.className=fast,serviceAccountName=naru',
  'hosts={queue.example},extraArgs={--drain-ms=20000},extraEnv[0].name=NARU_RACK,extraEnv[0].value=a',
  'nodeSelector.disk=ssd,tolerations[0].key=naru,podAnnotations.team=shop,image.pullSecrets[0].name=registry',
]

test.each([
  ['default values', []],
  ['every option', ALL_OPTIONS],
])('the chart with %s is valid for Kubernetes 1.30 and 1.37', async (_, values) => {
  const file = join(scratch.folder, 'manifests.yaml')
  writeFileSync(file, await renderChart(...values))
  for (const release of ['1.30', '1.37']) {
    const report = await $`kubernetes-validate --strict -k ${release} ${file}`.text()
    expect(report.match(/^INFO .* passed for resource /gm), report).toHaveLength(4)
  }
})

test('the ServiceMonitor selects the headless service and its port', async () => {
  const manifests = Bun.YAML.parse(await renderChart('serviceMonitor.enabled=true,tls.secretName=naru-tls')) as {
    kind: string
    spec: { clusterIP?: string; selector: { matchLabels: object }; endpoints: { port: string }[] }
  }[]
  const { selector, endpoints } = manifests.find(({ kind }) => kind === 'ServiceMonitor')!.spec
  expect(manifests.find(({ spec }) => spec.clusterIP === 'None')).toMatchObject({
    metadata: { labels: selector.matchLabels },
    spec: { ports: [{ name: endpoints[0].port }] },
  })
})

test('helm lints the chart, and rejects a missing image and a misspelled value', async () => {
  await $`helm lint --strict ${CHART} --set image.repository=registry.example/naru`.quiet()
  expect(await $`helm template ${CHART} 2>&1`.nothrow().text()).toContain('set image.repository')
  expect(await $`helm template ${CHART} --set image.repository=r,replica=5 2>&1`.nothrow().text()).toContain(
    "'replica'",
  )
})

test('Docker Compose accepts the example file, in which every broker is a seed and has a read-only root file system and its own volume', async () => {
  const { services } = (await $`docker-compose -f scripts/deploy/docker/compose.yaml config --format json`
    .cwd(ROOT)
    .json()) as {
    services: Record<string, object>
  }
  const names = Object.keys(services)
  expect(names).toHaveLength(3)
  for (const name of names) {
    expect(services[name]).toMatchObject({
      hostname: name,
      read_only: true,
      volumes: [{ source: name }],
      command: expect.arrayContaining([`--seeds=${names.map((seed) => `${seed}:7070`).join()}`]),
    })
  }
})

test('the chart opens a Kafka port without TLS only with consent', async () => {
  const render = (values: string) => $`helm template ${CHART} --set image.repository=r,${values} 2>&1`.nothrow().text()
  expect(await render('kafka=null')).not.toContain('kafka')
  expect(await render('kafka.enabled=true')).toContain('kafka.enabled needs tls.secretName')
  expect(await render('kafka.enabled=true,kafka.plaintext=true')).toMatch(
    /--kafka-port=9092\s+- --kafka-plaintext=true/,
  )
})

test('with the Kafka file of Docker Compose, each broker advertises its published port', async () => {
  const command = $`docker-compose -f compose.yaml -f compose.kafka.yaml config --format json`
  const { services } = await command.cwd(join(ROOT, 'scripts/deploy/docker')).json()
  expect(Object.values(services)).toMatchObject(
    ['9092', '9093', '9094'].map((published) => ({
      ports: [{ target: 7070 }, { target: 9092, published }],
      environment: { NARU_KAFKA_PORT: '9092', NARU_KAFKA_ADVERTISE: `127.0.0.1:${published}` },
    })),
  )
})

test('actionlint accepts the workflows', async () => {
  const { stdout, exitCode } = await $`actionlint`.cwd(ROOT).nothrow().quiet()
  expect([stdout.toString(), exitCode]).toEqual(['', 0])
})
