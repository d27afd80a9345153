// Runs backups and the archive against a bucket that follows Amazon's rules, with only the permissions of the manual.

import { $, YAML } from 'bun'
import { afterAll, expect, test } from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { binaryPath, BrokerProcess, createScratchFolder, pollUntilTrue } from '../../support/broker-process.ts'
import { readDocExample } from '../../support/doc-examples.ts'
import { fillArchivedTopic, readRecordNumbers, waitUntilArchived } from '../archive/archived-topic.ts'
import { STRICT_BUCKET, StrictS3 } from './strict-s3.ts'

const WAIT_MS = 90_000
const LOCATION = `s3://${STRICT_BUCKET}/naru`
const REGION = 'eu-central-1'
const RECORDS = 1_000
const NUMBERS = [...Array(RECORDS).keys()]

const { folder, remove } = createScratchFolder('amazon')
const keyFile = join(folder, 'credentials')
const shellKeyFile = join(folder, 'credentials.sh')
writeFileSync(keyFile, '[default]\naws_access_key_id = id\naws_secret_access_key = secret\n', { mode: 0o600 })
writeFileSync(shellKeyFile, 'AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=secret\n', { mode: 0o600 })
afterAll(remove)

class Stage extends AsyncDisposableStack {
  readonly s3 = this.use(new StrictS3({ region: REGION, prefix: 'naru/' }))

  async start(name: string, flags: string[] = []): Promise<BrokerProcess> {
    return this.adopt(await BrokerProcess.start({ data: join(folder, name), flags }), (broker) => broker.kill())
  }

  startArchiving(name: string, region = REGION): Promise<BrokerProcess> {
    const flags = ['--archive', LOCATION, '--archive-endpoint', this.s3.endpoint, '--archive-region', region]
    return this.start(name, [...flags, '--archive-key-file', shellKeyFile])
  }

  async backUp(args: string[], { region = REGION } = {}) {
    const flags = ['--s3-endpoint', this.s3.endpoint, '--s3-region', region, '--s3-key-file', keyFile]
    const { exitCode, stderr } = await $`${binaryPath()} backup ${args} ${flags}`.nothrow().quiet()
    return { code: exitCode, stderr: stderr.toString() }
  }
}

const waitForStatus = (broker: BrokerProcess, text: string) =>
  pollUntilTrue(Date.now() + WAIT_MS, async () => (await broker.cli('archive', 'status')).out.includes(text))

test('a backup is created, pruned, verified and restored', async () => {
  await using stage = new Stage()
  const [source, target] = await Promise.all([stage.start('source'), stage.start('target')])
  const create = () => stage.backUp(['create', LOCATION, '--server', source.url])
  await source.produce('old', [{ value: 'old' }])
  expect(await create()).toMatchObject({ code: 0 })
  const firstKeys = [...stage.s3.objects.keys()]
  await source.call('DELETE', '/v1/topics/old')
  await source.produce('new', [{ value: 'new' }])
  expect(await create()).toMatchObject({ code: 0 })
  expect(firstKeys.filter((key) => !stage.s3.objects.has(key))).not.toBeEmpty()
  expect(await stage.backUp(['verify', LOCATION])).toMatchObject({ code: 0 })
  expect(await stage.backUp(['restore', LOCATION, '--server', target.url])).toMatchObject({ code: 0 })
  expect(await target.readAll('new')).toMatchObject([{ value: 'new' }])
  expect(stage.s3.refusals).toEqual([])

  const outside = await stage.backUp(['create', `s3://${STRICT_BUCKET}/other`, '--server', source.url])
  expect(outside).toMatchObject({ code: 1, stderr: expect.stringContaining('AccessDenied') })
})

test('records are archived, read and restored into a new broker', async () => {
  await using stage = new Stage()
  const first = await stage.startArchiving('first')
  await fillArchivedTopic(first, 't', 0, RECORDS)
  await waitUntilArchived(first, 't', 750)
  expect(await readRecordNumbers(first, 't')).toEqual(NUMBERS)
  await pollUntilTrue(Date.now() + WAIT_MS, async () =>
    [...stage.s3.objects.keys()].some((key) => key.endsWith('/cluster')),
  )
  await first.kill()

  const second = await stage.startArchiving('second')
  const restore = () => second.call('POST', '/v1/archive/restore', { takeOver: true })
  await pollUntilTrue(Date.now() + WAIT_MS, async () => (await restore()).state === 'done')
  expect((await readRecordNumbers(second, 't')).slice(0, 750)).toEqual(NUMBERS.slice(0, 750))
  expect(stage.s3.refusals).toEqual([])
})

test('the error for a wrong region names the right one and the flag', async () => {
  await using stage = new Stage()
  const { code, stderr } = await stage.backUp(['verify', LOCATION], { region: 'us-east-1' })
  expect({ code, stderr }).toEqual({ code: 1, stderr: expect.stringContaining(`--s3-region ${REGION}`) })
  const broker = await stage.startArchiving('region', 'us-east-1')
  await fillArchivedTopic(broker, 't', 0, RECORDS)
  await waitForStatus(broker, `--archive-region ${REGION}`)
})

test('the backup job of the Kubernetes guide names a region', () => {
  const { args } = YAML.parse(readDocExample('kubernetes-backup')).spec.jobTemplate.spec.template.spec.containers[0]
  expect(args).toContain(`--s3-region=${REGION}`)
})
